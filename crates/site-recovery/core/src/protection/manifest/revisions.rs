//! A VM keeps the instance type and preference that it was created with, in ControllerRevisions of its cluster. The
//! standby is created later, perhaps from other ones, and then gets the primary's.

use farshore_common::Seen;
use serde_json::{Value, json};

use super::blueprint::MATCHERS;
use crate::protection::Step;
use crate::protection::context::RequestContext;

/// The revisions of a VM: the field that each belongs to, and its name.
pub fn names(vm: &Value) -> Vec<(&'static str, &str)> {
    let named = |field: &'static str| {
        // KubeVirt before 1.5 writes it into the spec.
        let status = &vm["status"][format!("{field}Ref")]["controllerRevisionRef"]["name"];
        let name = vm["spec"][field]["revisionName"]
            .as_str()
            .or(status.as_str());
        Some((field, name.filter(|_| vm["spec"][field].is_object())?))
    };
    MATCHERS.into_iter().filter_map(named).collect()
}

/// Makes the standby name copies of the primary's revisions where its own differ. Returns the steps that create them.
pub(crate) fn follow(ctx: &RequestContext, standby: &mut Value) -> Vec<Step> {
    let mut steps = Vec::new();
    for field in MATCHERS {
        let (Some(Seen::Present(wanted)), Some(found)) =
            (ctx.s.revisions.get(field), ctx.t.revisions.get(field))
        else {
            continue;
        };
        // After a change of the matcher, the revisions are still those of the old one.
        let before = ctx.t.vm.present().map(|vm| &vm["spec"][field]["name"]);
        let unchanged = before == Some(&standby["spec"][field]["name"]);
        if unchanged
            && found.unknown().is_none()
            && found.present().is_none_or(|f| f.digest != wanted.digest)
        {
            let name = format!("{}-{field}-{}", ctx.resource, wanted.digest);
            standby["spec"][field]["revisionName"] = json!(name);
            steps.push(Step::CopyRevision {
                cluster: ctx.target.into(),
                original: wanted.name.clone(),
                name,
            });
        }
    }
    steps
}
