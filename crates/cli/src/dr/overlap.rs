//! What is protected already, and stands in the way of a new protection.

use farshore_common::{object, words};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use farshore_workloads::board::is_in;
use farshore_workloads::unprotected::is_workload;
use kube::ResourceExt;

use super::inventory::Inventory;
use super::object::{Kind, Object};
use super::proposal::Proposal;
use super::sites::{BySite, Contents};

/// The workloads of other engines than that of `own` in a namespace of the sites.
fn of_other_engines<'a>(inventory: &'a Inventory, namespace: &str, own: Kind) -> Vec<&'a Object> {
    let is_there = |object: &&Object| {
        object.is_workload()
            && object.kind.engine() != own.engine()
            && object.protected_namespaces.iter().any(|it| it == namespace)
    };
    inventory.all().iter().filter(is_there).collect()
}

/// For VMs and Placements, which can share a namespace with a workload that selects other volumes.
pub fn warnings(inventory: &Inventory, namespace: &str, own: Kind) -> Vec<String> {
    let warning = |other: &Object| {
        format!(
            "{} ({}) protects namespace {namespace} too. Make sure that it selects other volumes: two engines would overwrite each other's replicas.",
            other.reference,
            other.kind.engine().title()
        )
    };
    let others = of_other_engines(inventory, namespace, own);
    others.into_iter().map(warning).collect()
}

fn own_vms(contents: &Contents) -> Vec<String> {
    let own = contents.vms.iter().filter(|vm| is_workload(vm));
    own.map(object::path).collect()
}

/// Predicts what Testudo's operator would refuse or leave out at each restore.
pub fn check_namespace(
    inventory: &Inventory,
    sites: &BySite<Contents>,
    namespace: &str,
    proposal: &mut Proposal,
) {
    let instead =
        "To protect the rest of the namespace, write a DisasterInstance with a labelSelector.";
    let others = of_other_engines(inventory, namespace, Kind::DisasterInstance);
    if !others.is_empty() {
        proposal.blockers.push(format!(
            "The syncs would fail rather than overwrite the standby of {}. {instead}",
            words::list_by(&others, |other| other.reference.clone())
        ));
    }
    for (cluster, contents) in sites {
        match contents.as_ref().map(own_vms) {
            Ok(vms) if vms.is_empty() || !others.is_empty() => {}
            Ok(vms) => proposal.blockers.push(format!(
                "Testudo cannot protect VMs, and would leave out {} of {cluster}. {instead}",
                words::list(&vms)
            )),
            Err(why) => proposal.warnings.push(format!(
                "Make sure that the namespace has no VM on {cluster}, which was not read: {why}."
            )),
        }
    }
}

/// Why these VMs cannot be in a group. Those without a request will be protected from `source`.
pub fn with_groups(
    groups: &[ProtectionGroup],
    requests: &[ProtectionRequest],
    group: &str,
    vms: &[VmRef],
    source: &str,
    command: impl Fn(&str) -> String,
) -> Option<String> {
    let (own, others): (Vec<_>, Vec<_>) = groups.iter().partition(|it| it.name_any() == group);
    let members = requests.iter().filter(|r| own.iter().any(|g| is_in(g, r)));
    let mut places = Vec::from_iter(members.map(|r| (r.vm(), &*r.spec.source_cluster)));
    for vm in vms {
        let request = requests.iter().find(|request| request.vm() == *vm);
        if let Some(other) = request.and_then(|r| others.iter().find(|g| is_in(g, r))) {
            let other = other.name_any();
            let remove = command(&format!("group remove {other} --vm {vm}"));
            return Some(format!(
                "{vm} is in group {other}, and can be in only one. Take it out first: {remove}"
            ));
        }
        places.push((
            vm.clone(),
            request.map_or(source, |r| &r.spec.source_cluster),
        ));
    }
    let (first, here) = places.first()?;
    let (vm, there) = places.iter().find(|(_, cluster)| cluster != here)?;
    Some(format!(
        "the VMs of group {group} must be active on one cluster, but {first} is on {here} and {vm} on {there}. Choose another group or --source"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::*;
    use super::*;

    fn blockers(inventory: &Inventory, namespace: &str, vms: &[serde_json::Value]) -> String {
        let sites = BySite::from([(
            "east".into(),
            Ok(Contents {
                vms: vms.to_vec(),
                pvcs: Vec::new(),
            }),
        )]);
        let mut proposal = Proposal::default();
        check_namespace(inventory, &sites, namespace, &mut proposal);
        proposal.blockers.concat()
    }

    #[test]
    fn testudo_takes_no_namespace_with_vms_or_with_another_engine() {
        let all = [group("db", 1), vec![policy(), drpc("pay")]].concat();
        let all = inventory(&all);
        let vm = json!({ "metadata": { "namespace": "crm", "name": "web" } });
        assert!(blockers(&all, "shop", &[]).contains("pg/db"));
        assert!(blockers(&all, "pay", &[]).contains("drpc/pay"));
        assert!(blockers(&all, "crm", &[vm]).contains("crm/web"));
        assert_eq!(blockers(&all, "wiki", &[]), "");
        assert_eq!(warnings(&all, "pay", Kind::ProtectionRequest).len(), 1);
        assert_eq!(warnings(&all, "shop", Kind::ProtectionRequest), [""; 0]);
    }

    #[test]
    fn a_vm_joins_only_one_group_and_only_on_its_cluster() {
        let all = inventory(&group("db", 1));
        let groups = Vec::from_iter(all.resources.all::<ProtectionGroup>().cloned());
        let requests = Vec::from_iter(all.resources.all::<ProtectionRequest>().cloned());
        let why = |group: &str, name: &str, source: &str| {
            let (namespace, name) = ("shop".into(), name.into());
            with_groups(
                &groups,
                &requests,
                group,
                &[VmRef { namespace, name }],
                source,
                |words| words.into(),
            )
        };
        assert_eq!(why("db", "new", "east"), None);
        assert_eq!(why("db", "vm-0", "west"), None);
        assert_eq!(why("other", "new", "west"), None);
        assert!(why("db", "new", "west").unwrap().contains("one cluster"));
        assert!(why("other", "vm-0", "east").unwrap().contains("group db"));
    }
}
