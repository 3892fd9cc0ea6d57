//! The workloads of a skeleton beyond the basic kinds. They are held only where the target lets a failover start them.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::label;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::restore_policy::{FieldMatch, ResourceModifierRule};
use farshore_testudo_api::velero::RestoreSpec;
use serde_json::Value;

use super::plan::{Contents, only_for, takes};
use super::skeleton;
use crate::application::{FurtherKinds, Unusable, WorkloadKind, is_derived};
use crate::kinds::{self, Kind, group_resource};
use crate::modifiers::system::{patch, rule};
use crate::selectors::require_in_restore;

/// The labels by which a Deployment, a Rollout and a DeploymentConfig mark the sets that they make.
const DERIVED_LABELS: [&str; 3] = [
    "pod-template-hash",
    "rollouts-pod-template-hash",
    "openshift.io/deployment-config.name",
];

/// The further workloads of one restore.
pub(super) struct Held<'a> {
    kinds: &'a FurtherKinds,
    template: &'a RestoreSpec,
    contents: &'a Contents,
}

impl<'a> Held<'a> {
    /// None unless the restore makes a skeleton.
    pub fn new(
        spec: &'a AppRestoreSpec,
        contents: &'a Contents,
        kinds: &'a FurtherKinds,
    ) -> Option<Self> {
        (spec.standby == Some(Part::Resources)).then_some(Self {
            kinds,
            template: &spec.template,
            contents,
        })
    }

    fn of(&self, kind: WorkloadKind) -> impl Iterator<Item = &'a Value> + use<'a> {
        let template = self.template;
        let all = self.contents.resource(&group_resource(kind.api())).iter();
        all.filter(move |object| kind.holds(object) && takes(template, kind.api(), object))
    }

    fn all(&self) -> impl Iterator<Item = (WorkloadKind, &'a Value)> {
        let kinds = self.kinds.usable.iter();
        kinds.flat_map(|&kind| self.of(kind).map(move |object| (kind, object)))
    }

    /// Each with its kind.
    pub fn workloads(&self) -> impl Iterator<Item = (Kind, &'a Value)> {
        self.all().map(|(kind, object)| (kind.api(), object))
    }

    /// Their entries in the record of replicas.
    pub fn replicas(&self) -> BTreeMap<String, i32> {
        let entries = self.all().filter_map(|(kind, object)| {
            skeleton::recorded(kind.api(), &kind.normalized(object.clone()))
        });
        entries.collect()
    }

    /// The rules under which they start no pod, and a StatefulSet at zero loses no PVC.
    pub fn rules(&self) -> Vec<ResourceModifierRule> {
        let (mut held, mut by_fields) = (BTreeSet::new(), Vec::new());
        for (kind, object) in self.all() {
            if let Some(fields) = kind.fields() {
                let stop = rule(&group_resource(kind.api()), fields.for_standby(object));
                by_fields.push(only_for(object, stop));
                continue;
            }
            let path = kind.replicas_path().unwrap_or_default();
            // A listed object without a number could not be started again.
            let only = object.pointer(path).map(Value::to_string);
            let only = only.filter(|_| matches!(kind, WorkloadKind::Listed(_)));
            held.insert((group_resource(kind.api()), path, only));
        }
        let rules = held.into_iter().map(|(resource, path, only)| {
            let mut rule = rule(&resource, vec![patch("add", path, "0")]);
            let path = path.into();
            (rule.conditions.matches).extend(only.map(|value| FieldMatch { path, value }));
            rule
        });
        let sets = self.contents.of(kinds::STATEFUL_SET);
        let rules = rules.chain(by_fields);
        rules.chain(skeleton::retain_claims(sets)).collect()
    }

    /// Keeps the sets that have a controller out of the Velero Restore. Velero cannot select by owner, so where a kind has
    /// both sorts, these are known by their labels.
    pub fn narrow(&self, restore: &mut RestoreSpec) {
        let mut derived: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for kind in [
            WorkloadKind::ReplicaSet,
            WorkloadKind::ReplicationController,
        ] {
            let resource = group_resource(kind.api());
            if !self.kinds.usable.contains(&kind) || self.of(kind).next().is_none() {
                if !restore.excluded_resources.contains(&resource) {
                    restore.excluded_resources.push(resource);
                }
                continue;
            }
            let sets = self.contents.resource(&resource).iter();
            for set in sets.filter(|set| is_derived(kind.api(), set)) {
                let marks = DERIVED_LABELS.map(|key| (key, label(set, key)));
                for (key, value) in marks.into_iter().filter(|(_, value)| !value.is_empty()) {
                    derived.entry(key).or_default().insert(value);
                }
            }
        }
        for (key, values) in derived {
            require_in_restore(restore, key, "NotIn", &Vec::from_iter(values));
        }
    }

    /// Why workloads of the backup are not held on this cluster, if any are not.
    pub fn not_held(&self, cluster: &str) -> Option<String> {
        let in_backup = |unusable: &&Unusable| match unusable {
            Unusable::Forbidden(kind) => self.of(*kind).next().is_some(),
            _ => !self.contents.resource(&unusable.resource()).is_empty(),
        };
        let found = self.kinds.unusable.iter().filter(in_backup);
        let sentences: Vec<_> = found.map(|unusable| unusable.on(cluster)).collect();
        (!sentences.is_empty()).then(|| sentences.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// The template, the record and the notice for a backup with these ReplicaSets, each with its hash and whether it is owned.
    fn restored(
        sets: &[(&str, bool)],
        kinds: &FurtherKinds,
        template: Value,
    ) -> (Value, Vec<String>, Option<String>) {
        let mut contents = Contents::default();
        for (hash, owned) in sets {
            let set = json!({"spec": {"replicas": 2}, "metadata": {
                "namespace": "n", "name": hash, "labels": {"pod-template-hash": hash, "app": "a"},
                "ownerReferences": [{"controller": owned}],
            }});
            let path = format!("resources/replicasets.apps/namespaces/n/{hash}.json");
            contents.add(&path, set.to_string().as_bytes()).unwrap();
        }
        let spec = json!({"cluster": "west", "backupSource": "b", "template": template, "standby": Part::Resources});
        let spec: AppRestoreSpec = from_value(spec).unwrap();
        let held = Held::new(&spec, &contents, kinds).unwrap();
        let mut template = spec.template.clone();
        held.narrow(&mut template);
        (
            json!(template),
            held.replicas().into_keys().collect(),
            held.not_held("west"),
        )
    }

    #[test]
    fn only_sets_without_a_controller_are_restored_and_only_where_they_can_be_started() {
        let (all, both) = (
            FurtherKinds::optional(),
            [("owned", true), ("orphan", false)],
        );
        let neither = json!({"excludedResources": ["replicasets.apps", "replicationcontrollers"]});
        assert_eq!(
            restored(&both[..1], &all, json!({})),
            (neither.clone(), vec![], None)
        );

        let not_owned =
            json!([{"key": "pod-template-hash", "operator": "NotIn", "values": ["owned"]}]);
        let (template, record, _) = restored(&both, &all, json!({}));
        assert_eq!(template["labelSelector"]["matchExpressions"], not_owned);
        assert_eq!(record, ["n/replicasets/orphan"]);
        let (template, ..) = restored(
            &both,
            &all,
            json!({"orLabelSelectors": [{"matchLabels": {"app": "a"}}]}),
        );
        assert_eq!(
            template["orLabelSelectors"][0]["matchExpressions"],
            not_owned
        );
        assert!(template["labelSelector"].is_null());

        let forbidden = FurtherKinds {
            usable: Vec::new(),
            unusable: WorkloadKind::OPTIONAL.map(Unusable::Forbidden).into(),
        };
        assert_eq!(restored(&both[..1], &forbidden, json!({})).2, None);
        let (template, record, notice) = restored(&both, &forbidden, json!({}));
        assert_eq!((template, record), (neither, vec![]));
        assert!(notice.unwrap().contains("replicasets.apps on cluster west"));
    }
}
