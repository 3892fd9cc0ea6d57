//! What may be wrong with a workload's replica, although its replication reports no error.
//!
//! A doubt is an input of the condition Recoverable, which is Unknown until the cause ends or the owner accepts it. It
//! blocks no failover.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};

use crate::inventory::{accept_command, accept_patterns};
use crate::text::fits;
use crate::{Problem, conditions};

/// A condition that is True, with what is [`Unsettled`], or absent. Recoverable has only one reason, and another finding
/// must not hide a doubt.
pub const DOUBTED: &str = "Doubted";
/// The most doubts that one message describes.
const MOST_SHOWN: usize = 20;

/// What is doubted. Its name is the reason of Recoverable, and the pattern that accepts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The replica is older than its schedule allows, or has no schedule.
    MissedSyncs,
    /// A volume is copied file by file while the application writes.
    LiveCopy,
    /// The DRBD release can leave replicas different.
    KnownDivergence,
    /// The standby's Ceph driver may not find the replicas.
    UnmappedPool,
    /// Only one site is OpenShift, so pods may run as another user than the owner of their files.
    UserRange,
    /// A PVC beside the application belongs to no protection.
    UnselectedPvc,
    /// The storage reports no syncs, so a broken link would go unnoticed.
    UnseenLink,
    /// The data crosses the link unencrypted.
    ClearText,
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::MissedSyncs,
        Self::LiveCopy,
        Self::KnownDivergence,
        Self::UnmappedPool,
        Self::UserRange,
        Self::UnselectedPvc,
        Self::UnseenLink,
        Self::ClearText,
    ];

    /// Its name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::MissedSyncs => "MissedSyncs",
            Self::LiveCopy => "LiveCopy",
            Self::KnownDivergence => "KnownDivergence",
            Self::UnmappedPool => "UnmappedPool",
            Self::UserRange => "UserRange",
            Self::UnselectedPvc => "UnselectedPVC",
            Self::UnseenLink => "UnseenLink",
            Self::ClearText => "ClearText",
        }
    }
}

/// Whether a condition Recoverable with this reason has only doubts.
pub fn is_doubt(reason: &str) -> bool {
    Kind::ALL.iter().any(|kind| kind.as_str() == reason)
}

/// Whether a workload with these conditions has a doubt that is not accepted.
pub fn is_doubted(all: &[Condition]) -> bool {
    conditions::is_true(all, DOUBTED)
        || conditions::get(all, "Recoverable").is_some_and(|it| is_doubt(&it.reason))
}

/// One doubt about one workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// What is doubted.
    pub kind: Kind,
    /// What a consent is limited to: a PVC as `namespace/name`, a namespace, or a version. Empty for the whole workload.
    pub subject: String,
    /// The fact, its cause, and as advice what ends it. Its command is not shown.
    pub problem: Problem,
}

impl Doubt {
    /// A doubt about `subject`.
    pub fn new(kind: Kind, subject: impl Into<String>, problem: Problem) -> Self {
        Self {
            kind,
            subject: subject.into(),
            problem,
        }
    }

    fn pattern(&self) -> String {
        match self.subject.as_str() {
            "" => self.kind.as_str().into(),
            subject => format!("{}/{subject}", self.kind.as_str()),
        }
    }
}

/// Whether the annotation of a workload's object on the hub accepts a doubt. A consent must name its risk, so `*` stands
/// only for subjects. A subject's namespace may be left out, as an object's may.
pub fn is_accepted(workload: &ObjectMeta, kind: Kind, subject: &str) -> bool {
    names_object(workload, kind.as_str(), subject)
}

/// Whether that annotation accepts an object by a pattern that writes out its kind.
pub fn names_object(workload: &ObjectMeta, kind: &str, path: &str) -> bool {
    let name = path.rsplit_once('/').map_or(path, |it| it.1);
    accept_patterns(workload).any(|pattern| {
        let (named, subjects) = pattern.split_once('/').unwrap_or((pattern, "*"));
        named.eq_ignore_ascii_case(kind) && (fits(subjects, path) || fits(subjects, name))
    })
}

/// The doubts that are not accepted, as the condition Recoverable reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsettled {
    /// The name of the gravest.
    pub reason: &'static str,
    /// Each of them, and last the one command that accepts them.
    pub message: String,
}

/// None if every doubt is accepted. `resource` is that of the workload's object on the hub.
pub fn unsettled(doubts: &[Doubt], resource: &str, workload: &ObjectMeta) -> Option<Unsettled> {
    let is_open = |doubt: &&Doubt| !is_accepted(workload, doubt.kind, &doubt.subject);
    let mut open = Vec::from_iter(doubts.iter().filter(is_open));
    open.sort_by_key(|doubt| (doubt.kind, doubt.subject.clone()));
    let reason = open.first()?.kind.as_str();
    let (shown, hidden) = open.split_at(open.len().min(MOST_SHOWN));
    let mut sentences = Vec::new();
    for (index, doubt) in shown.iter().enumerate() {
        let mut problem = doubt.problem.clone().run("");
        // Advice that several share follows the last of them.
        let next = shown.get(index + 1);
        if next.is_some_and(|next| next.problem.advice == problem.advice) {
            problem.advice = None;
        }
        sentences.push(problem.to_string());
    }
    if !hidden.is_empty() {
        sentences.push(format!("{} more are not shown.", hidden.len()));
    }
    let patterns = shown.iter().map(|doubt| doubt.pattern());
    let message = format!(
        "{} The command accepts the risk. Run: {}",
        sentences.join(" "),
        accept_command(resource, workload, patterns)
    );
    Some(Unsettled { reason, message })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::ACCEPT;

    fn open(accepted: &str) -> Option<Unsettled> {
        let live = |name: &str| {
            let problem = Problem::new(format!("PVC {name} may be corrupt"), "it is copied live");
            let subject = format!("shop/{name}");
            Doubt::new(Kind::LiveCopy, subject, problem.advise("Add a hook"))
        };
        let link = Problem::new("Others can read the disks", "TLS is off").run("true");
        let doubts = [Doubt::new(Kind::ClearText, "", link), live("b"), live("a")];
        let workload = ObjectMeta {
            name: Some("shop".into()),
            annotations: Some([(ACCEPT.into(), accepted.into())].into()),
            ..ObjectMeta::default()
        };
        unsettled(&doubts, "di", &workload)
    }

    #[test]
    fn one_command_accepts_all_doubts_and_keeps_what_was_accepted() {
        let found = open("Role/x").unwrap();
        let all = "Role/x,LiveCopy/shop/a,LiveCopy/shop/b,ClearText";
        assert!(found.reason == "LiveCopy" && is_doubt(found.reason));
        assert_eq!(
            found.message,
            format!(
                "PVC a may be corrupt: it is copied live. PVC b may be corrupt: it is copied live. Add a hook. \
                 Others can read the disks: TLS is off. The command accepts the risk. \
                 Run: kubectl annotate di shop --overwrite {ACCEPT}={all}"
            )
        );
        assert_eq!(open(all), None);
    }

    #[test]
    fn a_consent_names_its_risk() {
        for (accepted, left) in [
            ("*,*/*,Live*", Some("LiveCopy")),
            ("LiveCopy/a,ClearText", Some("LiveCopy")),
            ("LiveCopy/other/*,ClearText", Some("LiveCopy")),
            ("LiveCopy/a, LiveCopy/b", Some("ClearText")),
            ("livecopy,ClearText", None),
        ] {
            assert_eq!(open(accepted).map(|it| it.reason), left, "{accepted}");
        }
    }
}
