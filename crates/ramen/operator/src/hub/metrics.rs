//! The hub's Prometheus metrics. A series exists for as long as what it is read from.

use farshore_common::conditions::{get, is_true};
use farshore_common::meta::{self, annotation};
use farshore_ramen_api::conditions::{GLOBAL_ACTION, PROTECTED, ROLLED_BACK, STALLED};
use farshore_ramen_api::drpc::{DRPlacementControlStatus, Progression};
use farshore_ramen_api::meta::{UNSCHEDULED, annotations};
use farshore_ramen_api::policy::DrType;
use farshore_ramen_api::test::TestPhase;
use farshore_ramen_api::{DRPlacementControl, DRPolicy, DRTest};
use farshore_ramen_core::policy::{interval_seconds, policy_of};
use farshore_runtime::frame::Frame;
use farshore_runtime::metrics::{Application, Figures, Labels, labels};
use jiff::{SignedDuration, Timestamp};

use crate::Result;

/// A DRPC that has a status, and its policy.
struct App<'a> {
    drpc: &'a DRPlacementControl,
    status: &'a DRPlacementControlStatus,
    policy: Option<&'a DRPolicy>,
    /// The alerts of RamenDR compare this with the interval, so on Ceph RBD it is later than the recovery point.
    newest_sync: Option<Timestamp>,
}

impl App<'_> {
    fn labels<const N: usize>(&self, more: [(&'static str, &str); N]) -> Labels {
        let (namespace, name) = meta::namespace_and_name(&self.drpc.metadata);
        [
            labels([
                ("obj_type", "DRPlacementControl"),
                ("obj_name", name),
                ("obj_namespace", namespace),
            ]),
            labels(more),
        ]
        .concat()
    }

    /// The sample of a gauge that is 0 or 1.
    fn flag(&self, holds: bool) -> Option<(Labels, i64)> {
        Some((self.labels([]), holds.into()))
    }

    /// Its interval, if Ramen keeps the time.
    fn interval(&self) -> Option<String> {
        let policy = self
            .policy
            .filter(|policy| dr_type(policy) != Some(DrType::Metro))?;
        Some(policy.spec.interval())
            .filter(|interval| !["", UNSCHEDULED].contains(&interval.as_str()))
    }

    fn application(&self, tests: &[DRTest], now: Timestamp) -> Application<'_> {
        let is_protected = is_true(&self.status.conditions, PROTECTED);
        let synced = self.drpc.recovery_point();
        let rpo_seconds = match self.policy.and_then(dr_type) {
            Some(DrType::Metro) => is_protected.then_some(0),
            _ => self
                .interval()
                .and(synced)
                .map(|at| now.duration_since(at.0).as_secs().max(0)),
        };
        Application {
            metadata: &self.drpc.metadata,
            is_protected,
            rpo_seconds,
            last_verified: self.last_verified(tests),
        }
    }

    /// A test of the volumes alone does not show that the application starts.
    fn last_verified(&self, tests: &[DRTest]) -> Option<Timestamp> {
        let own = meta::namespace_and_name(&self.drpc.metadata);
        let statuses = tests
            .iter()
            .filter(|it| (meta::namespace(&it.metadata), it.spec.drpc_name.as_str()) == own)
            .filter_map(|it| it.status.as_ref());
        let passed =
            statuses.filter(|it| it.phase == Some(TestPhase::Succeeded) && !it.volumes_only);
        passed
            .filter_map(|it| Some(it.completion_time.as_ref()?.0))
            .max()
    }
}

fn dr_type(policy: &DRPolicy) -> Option<DrType> {
    policy.status.as_ref()?.dr_type
}

pub(super) async fn read(frame: Frame) -> Result<Figures> {
    let drpcs = frame.own::<DRPlacementControl>("").list("").await?;
    let policies = frame.own::<DRPolicy>("").list("").await?;
    let tests = frame.own::<DRTest>("").list_if_served("").await?;
    let apps: Vec<App> = drpcs
        .iter()
        .filter_map(|drpc| {
            let status = drpc.status.as_ref()?;
            let newest = status.newest_group_sync_time.as_ref();
            Some(App {
                drpc,
                newest_sync: newest.or(drpc.recovery_point()).map(|at| at.0),
                status,
                policy: policy_of(drpc, &policies),
            })
        })
        .collect();
    let mut figures = Figures::default();
    of_applications(&apps, &mut figures);
    let applications = apps.iter().map(|app| app.application(&tests, frame.now()));
    figures.applications("ramen", &Vec::from_iter(applications));
    super::cluster::measure(&frame, &mut figures).await?;

    let regional = policies
        .iter()
        .filter(|policy| dr_type(policy) != Some(DrType::Metro));
    let intervals = regional.filter_map(|policy| {
        Some((
            labels([("policyname", meta::name(&policy.metadata))]),
            interval_seconds(&policy.spec.scheduling_interval)?,
        ))
    });
    figures.gauge(
        "ramen_policy_schedule_interval_seconds",
        "Scheduling interval of a DRPolicy",
        intervals,
    );
    let types = [
        ("metro", Some(DrType::Metro)),
        ("regional", Some(DrType::Regional)),
        ("unknown", None),
    ];
    let types = types.map(|(name, type_)| {
        (
            labels([("dr_type", name)]),
            policies
                .iter()
                .filter(|policy| dr_type(policy) == type_)
                .count() as i64,
        )
    });
    figures.gauge(
        "ramen_dr_policy_type",
        "Number of DRPolicies by type",
        types,
    );
    let discovered = apps
        .iter()
        .filter(|app| !app.drpc.spec.protected_namespaces.is_empty())
        .count();
    let methods = [
        ("discovered", discovered),
        ("managed", apps.len() - discovered),
    ];
    figures.gauge(
        "ramen_dr_protected_apps",
        "Number of DRPCs by management method",
        methods.map(|(method, n)| (labels([("management_method", method)]), n as i64)),
    );
    let sum = |of: fn(&DRPlacementControlStatus) -> Option<i64>| {
        apps.iter().filter_map(|app| of(app.status)).sum()
    };
    let actions = [
        ("failover", sum(|status| status.failovers)),
        ("relocate", sum(|status| status.relocations)),
    ];
    figures.gauge(
        "ramen_dr_actions",
        "Failovers and relocations of the existing DRPCs",
        actions.map(|(action, n)| (labels([("action", action)]), n)),
    );
    Ok(figures)
}

fn of_applications(apps: &[App], figures: &mut Figures) {
    let mut each = |name, help, sample: fn(&App) -> Option<(Labels, i64)>| {
        figures.gauge(name, help, apps.iter().filter_map(sample))
    };
    each(
        "ramen_workload_protection_status",
        "1 if the DRPC is Protected",
        |app| app.flag(is_true(&app.status.conditions, PROTECTED)),
    );
    each(
        "ramen_global_action_consensus_status",
        "1 if all DRPCs of the group request the same action",
        |app| app.flag(get(&app.status.conditions, GLOBAL_ACTION)?.status == "True"),
    );
    each(
        "ramen_unsupported_consistency_grouping_enabled",
        "1 if the DRPC has the annotation is-cg-enabled",
        |app| app.flag(annotation(&app.drpc.metadata, annotations::IS_CG_ENABLED) == "true"),
    );
    each(
        "ramen_progression_state",
        "1 if the DRPC has this progression",
        |app| {
            let state = Progression::WaitOnUserToCleanUp;
            Some((
                app.labels([("state", state.as_str())]),
                (app.status.progression == Some(state)).into(),
            ))
        },
    );
    each(
        "ramen_action_stalled",
        "1 if the DRPC's action is past its deadline",
        |app| app.flag(is_true(&app.status.conditions, STALLED)),
    );
    each(
        "ramen_rollback_timestamp_seconds",
        "When the DRPC's relocation failed and began to roll back",
        |app| {
            let rollback = get(&app.status.conditions, ROLLED_BACK)?;
            // Deleting a DRPC rolls its relocation back too, which is no failure.
            if app.drpc.metadata.deletion_timestamp.is_some() {
                return None;
            }
            Some((app.labels([]), rollback.last_transition_time.0.as_second()))
        },
    );
    each(
        "ramen_last_sync_timestamp_seconds",
        "Time of the newest sync of all PVCs; 0 before the first sync",
        |app| {
            let labels = app.labels([
                ("policyname", meta::name(&app.policy?.metadata)),
                ("scheduling_interval", &app.interval()?),
            ]);
            Some((labels, app.newest_sync.map_or(0, Timestamp::as_second)))
        },
    );
    each(
        "ramen_last_sync_duration_seconds",
        "Duration of the last sync",
        |app| {
            let seconds = app
                .status
                .last_group_sync_duration
                .parse()
                .map_or(0, |took: SignedDuration| took.as_secs());
            Some((
                app.labels([("scheduling_interval", &app.interval()?)]),
                seconds,
            ))
        },
    );
    each(
        "ramen_last_sync_data_bytes",
        "Bytes transferred by the last sync",
        |app| {
            Some((
                app.labels([("scheduling_interval", &app.interval()?)]),
                app.status.last_group_sync_bytes.unwrap_or(0),
            ))
        },
    );
}
