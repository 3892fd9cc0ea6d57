//! What the user is told about the rebuild of Ramen's hub.

use farshore_common::hub::rebuild::{Command, Rebuild};
use farshore_common::{meta, words};

use super::copied::Copied;

pub(super) fn describe(copied: &Copied, is_direct: bool, plan: &mut Rebuild) {
    let applications = &copied.applications;
    plan.clusters = copied.clusters.iter().map(|it| it.address().name).collect();
    plan.found = words::count(applications.len(), "DRPC");
    let policies = copied.policies.iter().map(|(policy, _)| policy);
    let placed = (applications.iter())
        .flat_map(|it| it.placement.iter().chain(&it.decision).chain([&it.drpc]));
    let all = copied.clusters.iter().chain(policies).chain(placed);
    plan.manifests = all.map(|it| it.manifest.clone()).collect();

    let mut next = Vec::new();
    if !is_direct {
        plan.warnings.push("The hub uses Open Cluster Management. Install it on the new hub first, and import the clusters afterwards.".into());
        next.push(format!(
            "Import {} into Open Cluster Management on this hub, with the view add-on. No action starts before that.",
            words::list_by(&plan.sites, |(_, name)| name.clone())
        ));
    }
    if applications.iter().any(|it| it.placement.is_some()) {
        next.push("Start GitOps on this hub.".into());
    }
    plan.next.extend(next.into_iter().map(|text| (text, None)));

    plan.table.0 = "DRPC POLICY PRIMARY PHASE";
    for drpc in applications.iter().map(|it| &it.typed) {
        let (own, policy) = (meta::path(&drpc.metadata), &drpc.spec.dr_policy_ref.name);
        let primary = drpc.primary().map(|it| it.cluster.clone());
        let phase = drpc.status.as_ref().and_then(|it| it.phase);
        let cells = [
            Some(own.clone()),
            policy.clone(),
            primary.clone(),
            phase.map(|it| it.to_string()),
        ];
        plan.table
            .1
            .push(cells.map(|it| it.unwrap_or("-".into())).into());

        let (namespace, name) = meta::namespace_and_name(&drpc.metadata);
        let policies = copied
            .policies
            .iter()
            .filter(|(_, it)| it.metadata.name == *policy);
        let mut pair = policies.flat_map(|(_, it)| &it.spec.dr_clusters);
        match primary {
            None => {
                let command = Command::Kubectl(format!("-n {namespace} describe drpc {name}"));
                plan.next.push((
                    format!("DRPC {own} may wait for you. To see why"),
                    Some(command),
                ));
            }
            Some(primary) if !plan.has_read(&primary) && pair.any(|it| plan.has_read(it)) => {
                plan.stranded.insert(primary);
            }
            Some(_) => {}
        }
    }
}
