//! OpenShift's [user ranges](farshore_common::users). A primary reports those of its namespaces. A secondary gives them to the
//! namespaces that Ramen has created, and names what still differs.

use std::collections::BTreeMap;

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::object::{annotation, find, is_deleted, label, namespace, uid};
use farshore_common::users::{COPIED_FROM, Pair, RangeProblem, UserRanges};
use farshore_ramen_api::inventory::Needs;
use farshore_ramen_api::meta::annotations::{DESTINATION, PRIMARY_CLUSTER};
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use serde_json::{Value, json};

use super::{Observed, Pass, pvc};
use crate::kinds::NAMESPACE;

impl Observed {
    /// Whether it must know which ranges other namespaces have.
    pub fn reads_all_namespaces(&self) -> bool {
        !self.asked_ranges().is_empty()
    }

    /// Whether it may give a namespace new ranges, by what is read so far.
    pub fn may_copy_ranges(&self) -> bool {
        let asked = self.asked_ranges();
        asked
            .iter()
            .any(|wanted| self.ranges_to_copy(wanted).is_some())
    }

    /// One of [`Self::cluster_namespaces`].
    pub(super) fn cluster_namespace(&self, name: &str) -> Option<&Value> {
        find(&self.cluster_namespaces, "", name)
    }

    /// The ranges that a namespace has when this decision's steps are done.
    pub(super) fn user_ranges(&self, name: &str) -> Option<UserRanges> {
        let asked = self.asked_ranges();
        match UserRanges::find(&asked, name) {
            Some(wanted) if self.ranges_to_copy(wanted).is_some() => Some(wanted.clone()),
            _ => UserRanges::read(self.cluster_namespace(name)?),
        }
    }

    /// Whether its cluster is OpenShift. Ramen copies no range to another.
    pub(super) fn has_user_ranges(&self) -> bool {
        let has_range = |name: &&str| {
            (self.cluster_namespace(name)).is_some_and(|found| UserRanges::read(found).is_some())
        };
        self.namespaces().iter().any(has_range)
    }

    /// The primary's ranges, for a standby.
    fn asked_ranges(&self) -> Vec<UserRanges> {
        let report = self.vrg.spec.primary_report.as_ref();
        let needs = report.and_then(|report| report.needs.as_ref());
        let mut all = needs.map_or_else(Vec::new, |needs| needs.user_ranges.clone());
        all.retain(|ranges| {
            self.is_standby() && self.namespaces().contains(&ranges.namespace.as_str())
        });
        all
    }

    /// The namespace that is to get these ranges, and its new annotations.
    fn ranges_to_copy(&self, wanted: &UserRanges) -> Option<(&Value, BTreeMap<String, String>)> {
        let found = self.cluster_namespace(&wanted.namespace)?;
        // OpenShift's allocator could overwrite what is set before it has assigned a range.
        let assigned = UserRanges::read(found)?;
        // After the one copy, the annotations are the administrator's.
        if assigned == *wanted
            || is_deleted(found)
            || !annotation(found, COPIED_FROM).is_empty()
            || label(found, CREATED_BY_RAMEN) != "true"
            || self.has_files_in(&wanted.namespace)
        {
            return None;
        }
        let annotations = wanted.annotations_if_free(&self.cluster_namespaces[..]);
        (!annotations.is_empty()).then_some((found, annotations))
    }

    /// A replica of VolSync has none until its first snapshot.
    fn has_files_in(&self, name: &str) -> bool {
        (self.claims.iter())
            .any(|claim| namespace(claim) == name && !pvc::is_for_replication(claim))
            || (self.volsync.snapshots.iter()).any(|snapshot| namespace(snapshot) == name)
    }
}

/// Puts the ranges of a primary's namespaces into its needs.
pub(super) fn report(pass: &mut Pass) {
    let o = pass.o;
    let (mut user_ranges, mut namespaces_with_volumes) = (Vec::new(), Vec::new());
    for name in o.namespaces() {
        let Some(ranges) = o.user_ranges(name) else {
            continue;
        };
        user_ranges.push(ranges);
        if o.members().any(|claim| namespace(claim) == name) {
            namespaces_with_volumes.push(name.to_owned());
        }
    }
    let needs = Needs {
        user_ranges,
        namespaces_with_volumes,
        ..pass.status.needs.take().unwrap_or_default()
    };
    pass.status.needs = (needs != Needs::default()).then_some(needs);
}

/// Makes a standby's ranges equal to the primary's where it may. Returns what is wrong with the others.
pub(super) fn follow(pass: &mut Pass) -> Vec<RangeProblem> {
    let o = pass.o;
    let with_volumes = o.asked_needs().unwrap_or_default().namespaces_with_volumes;
    let mut problems = Vec::new();
    for wanted in &o.asked_ranges() {
        if let Some((found, annotations)) = o.ranges_to_copy(wanted) {
            // Without a resourceVersion, because the hub may be labelling the namespace.
            let metadata =
                json!({"name": wanted.namespace, "uid": uid(found), "annotations": annotations});
            pass.write([Write::Patch(NAMESPACE, json!({"metadata": metadata}))]);
            if o.last_error.is_none() {
                continue;
            }
        }
        let pair = Pair {
            source: meta::annotation(&o.vrg.metadata, PRIMARY_CLUSTER),
            target: meta::annotation(&o.vrg.metadata, DESTINATION),
            wanted,
            cluster: &o.cluster_namespaces[..],
            has_volumes: with_volumes.contains(&wanted.namespace),
        };
        problems.extend(pair.problem(&o.vrg.metadata));
    }
    problems
}

#[cfg(test)]
mod tests {
    use farshore_common::conditions;
    use farshore_common::users::UID_RANGE;
    use farshore_ramen_api::conditions::RECOVERABLE;
    use jiff::Timestamp;

    use super::*;
    use crate::vrg::tests::typed;
    use crate::vrg::{Step, decide};

    const NOW: &str = "2030-01-01T00:00:00Z";

    /// As old as the VRG, which does not make it Ramen's.
    fn with_range(name: &str, users: &str) -> Value {
        json!({"metadata": {"name": name, "creationTimestamp": NOW, "annotations": {UID_RANGE: users}}})
    }

    fn observed(role: &str, namespaces: Vec<Value>) -> Observed {
        let needs = json!({"userRanges": [{"namespace": "shop", "users": "5000/100"}], "namespacesWithVolumes": ["shop"]});
        let vrg = json!({
            "metadata": {"namespace": "shop", "name": "shop", "creationTimestamp": NOW},
            "spec": {"pvcSelector": {}, "replicationState": role, "s3Profiles": [], "sync": {}, "primaryReport": {"needs": needs}},
        });
        let mut o = Observed::new(typed(vrg), "ramen-system", Default::default());
        o.cluster_namespaces = namespaces;
        o
    }

    #[test]
    fn a_primary_reports_its_ranges() {
        let o = observed("primary", vec![with_range("shop", "6000/100")]);
        let status = decide(&o, Timestamp::UNIX_EPOCH).status;
        assert!(status.has_user_ranges);
        assert_eq!(status.needs.unwrap().user_ranges[0].users, "6000/100");
    }

    #[test]
    fn only_a_namespace_of_ours_gets_a_free_range_and_every_other_difference_is_named() {
        let mut ours = with_range("shop", "7000/100");
        ours["metadata"]["labels"][CREATED_BY_RAMEN] = json!("true");
        let other = with_range("other", "5000/100");
        for (namespaces, is_copied, recoverable) in [
            (vec![ours.clone()], true, None),
            (vec![with_range("shop", "5000/100")], false, None),
            (vec![with_range("shop", "7000/100")], false, Some("False")),
            (vec![ours, other.clone()], false, Some("False")),
            (
                vec![with_range("shop", "5000/100"), other],
                false,
                Some("Unknown"),
            ),
        ] {
            let o = observed("secondary", namespaces);
            let decision = decide(&o, Timestamp::UNIX_EPOCH);
            let copies = decision.steps.iter().any(|step| {
                matches!(step, Step::Write(Write::Patch(_, patch)) if patch["metadata"]["annotations"][UID_RANGE] == "5000/100")
            });
            let condition = conditions::get(&decision.status.conditions, RECOVERABLE);
            assert_eq!(
                (copies, condition.map(|found| found.status.as_str())),
                (is_copied, recoverable),
                "{:?}",
                o.cluster_namespaces
            );
        }
    }
}
