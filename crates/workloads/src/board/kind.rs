//! The kinds that the tools show, in one table.

use serde::Serialize;

use super::rows::Engine;

/// A kind of workload, plan or operation. Lists are sorted in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Kind {
    RecoveryPlan,
    ProtectionGroup,
    DisasterGroup,
    DisasterInstance,
    #[serde(rename = "DRPlacementControl")]
    Drpc,
    /// A protected VM.
    ProtectionRequest,
    FailoverRequest,
    TestFailover,
    RestoreRequest,
    DisasterOperation,
    DisasterDrill,
    #[serde(rename = "DRTest")]
    DrTest,
    RecoveryRun,
}

/// What the objects of a kind are.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// A plan, a group or a workload, which fails over as a whole.
    Whole,
    /// A VM, which fails over through its group.
    Member,
    Operation,
}

/// Each kind with its words: ours first, the plural last.
#[rustfmt::skip]
const KINDS: [(Kind, Engine, Role, &[&str]); 13] = [
    (Kind::RecoveryPlan, Engine::Plans, Role::Whole, &["plan", "recoveryplans"]),
    (Kind::ProtectionGroup, Engine::SiteRecovery, Role::Whole, &["pg", "protectiongroups"]),
    (Kind::DisasterGroup, Engine::Testudo, Role::Whole, &["dg", "disastergroups"]),
    (Kind::DisasterInstance, Engine::Testudo, Role::Whole, &["di", "disasterinstances"]),
    (Kind::Drpc, Engine::Ramen, Role::Whole, &["drpc", "drplacementcontrols"]),
    (Kind::ProtectionRequest, Engine::SiteRecovery, Role::Member, &["vm", "pr", "virtualmachines", "protectionrequests"]),
    (Kind::FailoverRequest, Engine::SiteRecovery, Role::Operation, &["fr", "failoverrequests"]),
    (Kind::TestFailover, Engine::SiteRecovery, Role::Operation, &["tf", "testfailovers"]),
    (Kind::RestoreRequest, Engine::SiteRecovery, Role::Operation, &["rr", "restorerequests"]),
    (Kind::DisasterOperation, Engine::Testudo, Role::Operation, &["do", "disasteroperations"]),
    (Kind::DisasterDrill, Engine::Testudo, Role::Operation, &["drill", "disasterdrills"]),
    (Kind::DrTest, Engine::Ramen, Role::Operation, &["drtest", "drtests"]),
    (Kind::RecoveryRun, Engine::Plans, Role::Operation, &["run", "recoveryruns"]),
];

impl Kind {
    /// Also reads what `kubectl get -o name` prints.
    pub fn parse(word: &str) -> Option<Self> {
        let word = word.split('.').next()?.to_lowercase();
        let is = |known: &&str| *known == word || known.strip_suffix('s') == Some(word.as_str());
        let found = KINDS.iter().find(|(.., words)| words.iter().any(is));
        found.map(|(kind, ..)| *kind)
    }

    /// The kind, namespace and name in an id of the board.
    pub fn split_id(id: &str) -> Option<(Self, &str, &str)> {
        let (plural, path) = id.split_once('/')?;
        let (namespace, name) = path.split_once('/')?;
        Some((Self::parse(plural)?, namespace, name))
    }

    /// The board's id of an object.
    pub fn id(self, namespace: &str, name: &str) -> String {
        format!("{}/{namespace}/{name}", self.plural())
    }

    /// Its word in commands, such as `pg`.
    pub fn short(self) -> &'static str {
        KINDS[self as usize].3[0]
    }

    pub fn plural(self) -> &'static str {
        let words = KINDS[self as usize].3;
        words[words.len() - 1]
    }

    pub fn engine(self) -> Engine {
        KINDS[self as usize].1
    }

    /// Whether it is a plan, a group or a workload: what a failover, a test or a restore is of.
    pub fn fails_over(self) -> bool {
        KINDS[self as usize].2 == Role::Whole
    }

    pub fn is_operation(self) -> bool {
        KINDS[self as usize].2 == Role::Operation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_read_as_we_and_kubectl_print_it() {
        for (kind, ..) in KINDS {
            assert_eq!(Kind::parse(kind.short()), Some(kind));
            assert_eq!(Kind::parse(kind.plural()), Some(kind));
        }
        let printed = "disasterinstance.testudo.softcdata.com";
        assert_eq!(Kind::parse(printed), Some(Kind::DisasterInstance));
        assert_eq!(Kind::parse("shop"), None);
    }
}
