//! The request to an admission webhook and its verdict.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One request to an API server, as its webhooks are asked about it.
#[derive(Clone, Debug)]
pub struct Asked<T> {
    /// What is to happen, with the objects.
    pub change: Change<T>,
    /// Who asks.
    pub by: Requester,
    /// Whether nothing will be stored. No verdict looks at it.
    pub dry_run: bool,
}

/// An operation with the objects that it has: it cannot lack one.
#[derive(Clone, Debug)]
pub enum Change<T> {
    /// A new object, defaults filled in.
    Create { new: T },
    /// A stored object and what it shall become.
    Update { old: T, new: T },
    /// A stored object.
    Delete { old: T },
}

/// The answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Why not; `None` when it is allowed.
    pub refusal: Option<Refusal>,
    /// Sentences for the person who asks, allowed or not. Kubernetes cuts each after 256 characters.
    pub warnings: Vec<String>,
}

/// Why something is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Refusal {
    /// Kind of refusal: `status.reason` and `status.code`.
    pub reason: Reason,
    /// The sentence: `status.message`.
    pub message: String,
    /// Path of the field that it is about: the one cause in `status.details`. `None` when it is about the
    /// object as a whole, which the message then names.
    pub field: Option<String>,
}

/// Kind of a refusal, named as Kubernetes names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Reason {
    /// The object itself is wrong: 422.
    Invalid,
    /// Not by this requester, or not in this state: 403.
    Forbidden,
    /// Something else goes on with the object, and ends: 409. Only for updates and deletions.
    Conflict,
    /// Not now; clients such as `kubectl drain` retry: 429.
    TooManyRequests,
    /// A fact could not be read: 503.
    Unavailable,
}

impl Reason {
    /// HTTP status code.
    pub fn code(self) -> u16 {
        match self {
            Self::Invalid => 422,
            Self::Forbidden => 403,
            Self::Conflict => 409,
            Self::TooManyRequests => 429,
            Self::Unavailable => 503,
        }
    }

    /// The reason as it stands in a Status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "Invalid",
            Self::Forbidden => "Forbidden",
            Self::Conflict => "Conflict",
            Self::TooManyRequests => "TooManyRequests",
            Self::Unavailable => "ServiceUnavailable",
        }
    }
}

impl Verdict {
    /// Whether the request may go on.
    pub fn is_allowed(&self) -> bool {
        self.refusal.is_none()
    }
}

/// Who asks, as authentication found out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// `userInfo.username`.
    pub username: String,
    /// `userInfo.groups`.
    #[serde(default)]
    pub groups: Vec<String>,
}

impl Requester {
    /// Whether this is a part of Kubernetes that finishes what was begun elsewhere.
    pub fn is_kubernetes(&self) -> bool {
        KUBERNETES.contains(&self.username.as_str())
    }
}

/// Parts of Kubernetes that delete what is to go with something else. The last is the name of all of
/// them where they have no ServiceAccounts of their own.
const KUBERNETES: [&str; 3] = [
    "system:serviceaccount:kube-system:namespace-controller",
    "system:serviceaccount:kube-system:generic-garbage-collector",
    "system:kube-controller-manager",
];

/// What every kind under review can say of itself.
pub trait Reviewed {
    /// Whether its deletion has begun.
    fn is_leaving(&self) -> bool;
    /// Whether both have the same `spec`.
    fn same_spec(&self, other: &Self) -> bool;
}

impl<T: Reviewed> Asked<T> {
    /// Whether the request is allowed whatever the facts are: an update that leaves `spec` alone, a repeated deletion, or
    /// a deletion by Kubernetes itself. A server then need not read any facts.
    pub fn passes(&self) -> bool {
        match &self.change {
            Change::Create { .. } => false,
            Change::Update { old, new } => old.same_spec(new),
            Change::Delete { old } => old.is_leaving() || self.by.is_kubernetes(),
        }
    }
}

/// Objects of KubeVirt, which have no type here.
impl Reviewed for Value {
    fn is_leaving(&self) -> bool {
        self.pointer("/metadata/deletionTimestamp")
            .is_some_and(|t| !t.is_null())
    }

    fn same_spec(&self, other: &Self) -> bool {
        self.get("spec") == other.get("spec")
    }
}
