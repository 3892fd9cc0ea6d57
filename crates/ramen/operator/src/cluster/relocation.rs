//! The reads that only the source of a relocation needs. Nothing watches them: the VRG polls while it waits.

use std::collections::BTreeSet;

use farshore_common::object::namespace;
use farshore_common::projection::Pod;
use farshore_ramen_core::kinds;
use farshore_ramen_core::stored::Pvc;
use farshore_ramen_core::vrg::Observed;
use farshore_ramen_core::vrg::relocation::{self, StatefulSet};
use farshore_runtime::frame::Frame;
use serde_json::Value;

use crate::Result;

pub(super) async fn observe(frame: &Frame, o: &mut Observed) -> Result<()> {
    // The demotion reads these again, live.
    if let Some(group) = o.global().filter(|_| o.is_preparing()).map(str::to_owned) {
        o.bystanders = bystanders(&frame.cached(), &group).await?;
    }
    for namespace in BTreeSet::from_iter(o.awaited_workloads().map(|it| it.namespace.clone())) {
        let pods = frame.local::<Pod>(kinds::POD, &namespace);
        o.pods.extend(pods.list("").await?);
    }
    let mut all = Vec::new();
    for namespace in o.stateful_set_namespaces() {
        let sets = frame.local::<StatefulSet>(kinds::STATEFUL_SET, &namespace);
        all.extend(sets.list("").await?);
    }
    o.stateful_sets = Some(all);
    Ok(())
}

/// The pods that use the storage of a global group and belong to no member.
pub(super) async fn bystanders(frame: &Frame, group: &str) -> Result<Vec<String>> {
    let frame = frame.unwatched();
    let classes = frame.cached().local::<Value>(kinds::STORAGE_CLASS, "");
    let classes = classes.list("").await?;
    let affected =
        |claim: Pvc| relocation::is_on_storage_of(group, &classes, &claim).then_some(claim);
    let claims = frame.local::<Pvc>(kinds::PERSISTENT_VOLUME_CLAIM, "");
    let claims = claims.filter_map("", affected).await?;
    let namespaces: BTreeSet<String> = (claims.iter())
        .filter(|claim| !relocation::is_member_of(group, claim))
        .map(|claim| namespace(claim).to_owned())
        .collect();
    let mut pods = Vec::new();
    for namespace in &namespaces {
        pods.extend(frame.local::<Pod>(kinds::POD, namespace).list("").await?);
    }
    Ok(relocation::bystanders(group, &claims, &pods))
}
