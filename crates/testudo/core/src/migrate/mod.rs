//! What earlier releases have stored, and how it is read today. See [`farshore_common::migrate`].

mod copies;
mod notices;
mod objects;
mod runs;

use farshore_common::migrate::Step;

pub(crate) use self::copies::open_copy;
pub use self::copies::{Runs, wrote_unsigned};
pub use self::notices::NOTICES;
pub(crate) use self::runs::{first_backup_seconds, is_adapted, prune_columns};

/// The changes of the stored objects, oldest first.
pub const STEPS: &[Step] = &[
    Step {
        kind: "Cluster",
        marks: &["\"veleroInstall\""],
        apply: objects::ignore_velero_install,
    },
    Step {
        kind: "DisasterOperation",
        marks: &["\"restore\""],
        apply: objects::drop_final_sync,
    },
    Step {
        kind: "DisasterInstance",
        marks: &objects::RETIRED_CONDITIONS,
        apply: objects::drop_retired_conditions,
    },
    Step {
        kind: "DisasterInstance",
        marks: &["\"onDemandPoints\""],
        apply: objects::name_requested_points,
    },
    Step {
        kind: "DataSync",
        marks: &[objects::LATER_OBJECTS],
        apply: objects::move_later_objects,
    },
    Step {
        kind: "ResourceSync",
        marks: &[objects::LATER_OBJECTS],
        apply: objects::move_later_objects,
    },
    Step {
        kind: "DataSync",
        marks: &[objects::SNAPSHOTS_ON],
        apply: objects::move_snapshot_clusters,
    },
    Step {
        kind: "AppBackup",
        marks: &[objects::FROZEN_PODS],
        apply: objects::move_frozen_pods,
    },
    Step {
        kind: "Cluster",
        marks: &[objects::STALE_MARKS],
        apply: objects::move_stale_marks,
    },
    Step {
        kind: "DataSync",
        marks: &[objects::IMPORT_FORBIDDEN],
        apply: objects::drop_retired_conditions,
    },
    Step {
        kind: "ResourceSync",
        marks: &[objects::IMPORT_FORBIDDEN],
        apply: objects::drop_retired_conditions,
    },
];
