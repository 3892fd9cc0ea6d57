//! Pure types and functions that more than one engine uses: no I/O, no async, no clock, no client.

pub mod admission;
pub mod cause;
pub mod conditions;
pub mod converge;
pub mod crds;
pub mod credential;
pub mod digest;
pub mod doubt;
pub mod external_dns;
pub mod facts;
pub mod helm;
pub mod hold;
pub mod hub;
pub mod internal_registry;
pub mod inventory;
pub mod isolation;
pub mod kind;
pub mod kubevirt;
pub mod last_copy;
pub mod lease;
pub mod merge_patch;
pub mod meta;
pub mod migrate;
pub mod names;
pub mod needs;
pub mod note;
pub mod object;
pub mod once;
pub mod outcome;
pub mod permissions;
pub mod platform;
pub mod pod;
pub mod points;
pub mod problem;
pub mod progress;
pub mod projection;
pub mod quantity;
pub mod redact;
pub mod redirect;
pub mod retention;
pub mod route;
pub mod schedule;
pub mod scheduling;
pub mod seen;
pub mod service;
pub mod serving_certificate;
pub mod snapshot;
pub mod spelling;
pub mod status;
pub mod storage;
mod string_enum;
pub mod text;
pub mod time;
pub mod users;
pub mod verdict;
pub mod words;

pub use cause::{Cause, CauseKind, ObjectRef};
pub use note::Note;
pub use problem::Problem;
pub use seen::Seen;
pub use status::{same_but_for, status_change, status_differs};

use serde::{Deserialize, Serialize};

/// Maximum length of a label's value. It also limits every name that is put into a label.
pub const LABEL_LIMIT: usize = 63;

/// A reference to an object of the same namespace by name.
#[derive(
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
pub struct LocalRef {
    /// Name of the object.
    #[schemars(length(min = 1))]
    pub name: String,
}
