//! The argument of `explain`: an object, named as kubectl names it.

use std::str::FromStr;

use farshore_common::spelling;
use farshore_site_recovery_core::explain::ObjectKind;

/// Kinds by the names that kubectl knows them by, in full first.
const KINDS: [(ObjectKind, &[&str]); 10] = [
    (
        ObjectKind::ProtectionZone,
        &["protectionzone", "pz", "zone"],
    ),
    (ObjectKind::ProtectionGroup, &["protectiongroup", "pg"]),
    (
        ObjectKind::ProtectionRequest,
        &["protectionrequest", "pr", "protect"],
    ),
    (
        ObjectKind::FailoverRequest,
        &["failoverrequest", "fr", "failover"],
    ),
    (ObjectKind::TestFailover, &["testfailover", "tf"]),
    (
        ObjectKind::ReplicationGroupStatus,
        &["replicationgroupstatus", "rgs"],
    ),
    (ObjectKind::VirtualMachine, &["virtualmachine", "vm"]),
    (ObjectKind::DRBDResource, &["drbdresource", "drbdr"]),
    (ObjectKind::DRBDVolume, &["drbdvolume", "dv"]),
    (ObjectKind::Node, &["node", "no"]),
];

/// An object of a zone's namespace, or a VM that the zone protects.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    pub kind: ObjectKind,
    pub name: String,
}

impl FromStr for Object {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name) = text
            .split_once('/')
            .filter(|(_, name)| !name.is_empty())
            .ok_or("expected KIND/NAME, such as pg/shop")?;
        // `kubectl get -o name` prints the group too.
        let kind = kind.split('.').next().unwrap_or(kind).to_lowercase();
        let is = |known: &&str| {
            let end = kind.strip_prefix(*known);
            end.is_some_and(|end| ["", "s", "es"].contains(&end))
        };
        let found = KINDS.iter().find(|(_, names)| names.iter().any(is));
        let (kind, _) = found.ok_or_else(|| {
            format!("unknown kind {kind}; use pz, pg, pr, fr, tf, rgs, vm, drbdr, dv or node")
        })?;
        Ok(Self {
            kind: *kind,
            name: name.into(),
        })
    }
}

impl Object {
    /// The error for an object that does not exist, with the command that lists its kind.
    pub fn missing(&self, namespace: &str, known: &[String]) -> String {
        let hint = spelling::hint(&self.name, known);
        let (kind, name) = match self.kind {
            ObjectKind::VirtualMachine => (
                ObjectKind::ProtectionRequest,
                format!("for VirtualMachine {}", self.name),
            ),
            ObjectKind::DRBDResource => {
                return format!(
                    "DRBDResource {} not found on the clusters of the zone in namespace {namespace}{hint}. Run: kubectl --context CLUSTER get drbdresource -A",
                    self.name
                );
            }
            ObjectKind::Node => {
                return format!(
                    "Node {} holds no disk of a VM protected from namespace {namespace}{hint}. Run: kubectl --context CLUSTER describe node {}",
                    self.name, self.name
                );
            }
            kind => (kind, self.name.clone()),
        };
        format!(
            "{kind:?} {name} not found in namespace {namespace}{hint}. Run: kubectl -n {namespace} get {}",
            format!("{kind:?}").to_lowercase()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_that_kubectl_takes_or_prints_is_understood() {
        for (text, kind, name) in [
            ("pg/shop", ObjectKind::ProtectionGroup, "shop"),
            ("zone/metro", ObjectKind::ProtectionZone, "metro"),
            ("protect/db01", ObjectKind::ProtectionRequest, "db01"),
            ("failovers/f", ObjectKind::FailoverRequest, "f"),
            (
                "ReplicationGroupStatuses/r",
                ObjectKind::ReplicationGroupStatus,
                "r",
            ),
            (
                "protectiongroup.siterecovery.trilio.io/shop",
                ObjectKind::ProtectionGroup,
                "shop",
            ),
            ("vm/shop/db01", ObjectKind::VirtualMachine, "shop/db01"),
            ("nodes/west-1", ObjectKind::Node, "west-1"),
            ("drbdr/drbd-a", ObjectKind::DRBDResource, "drbd-a"),
        ] {
            let name = name.into();
            assert_eq!(text.parse(), Ok(Object { kind, name }), "{text}");
        }
        assert!("pod/a".parse::<Object>().unwrap_err().contains("pg, pr"));
        assert!("pg/".parse::<Object>().unwrap_err().contains("KIND/NAME"));
    }

    #[test]
    fn what_is_not_there_is_told_with_the_command_that_lists_what_is() {
        let said = |text: &str| text.parse::<Object>().unwrap().missing("dr-m", &[]);
        assert_eq!(
            said("pg/shoe"),
            "ProtectionGroup shoe not found in namespace dr-m. Run: kubectl -n dr-m get protectiongroup"
        );
        assert!(said("vm/db").contains("ProtectionRequest for VirtualMachine db not found"));
    }
}
