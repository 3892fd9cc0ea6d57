//! Turns `kubeObjectProtection` and its Recipe into two workflows. Whatever can be wrong with a Recipe is found here, before
//! its first hook runs.

pub mod condition;
pub mod hook;
mod parameters;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use farshore_common::inventory::Item;
use farshore_ramen_api::kube_objects::KubeObjectProtection;
use farshore_ramen_api::recipe::{self as api, RecipeSpec, RestoreStatus};
use hook::{Operation, Scale, Work};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::Serialize;
use serde_json::{Value, json};

/// Name of the Recipe for virtual machines, which needs no object in the ops namespace.
pub const VM_RECIPE: &str = "vm-recipe";

/// The namespaces that a VRG may touch.
pub struct Scope {
    /// Those that it protects.
    pub namespaces: Vec<String>,
    /// Whether its Recipe may name any other: the VRG is in the operator's own namespace, and so is its DRPC if it has one.
    pub unrestricted: bool,
    /// Its own.
    pub own: String,
}

impl Scope {
    /// Whether a Recipe may name this namespace.
    pub fn allows(&self, namespace: &str) -> bool {
        self.unrestricted || self.own == namespace || self.namespaces.iter().any(|n| n == namespace)
    }

    fn check(&self, field: &str, namespace: &str) -> Result<(), String> {
        match self.allows(namespace) {
            true => Ok(()),
            false => Err(format!(
                "{field} names namespace {namespace:?}, which the VRG does not protect. Only a DRPC in the ops namespace may name others, and it must list them in spec.protectedNamespaces"
            )),
        }
    }

    /// The namespaces of a group. Velero would take an empty list for all.
    fn of(
        &self,
        field: &str,
        group: &api::Group,
        default: &[String],
    ) -> Result<Vec<String>, String> {
        let mut all = group.included_namespaces.clone();
        all.retain(|namespace| !namespace.is_empty());
        for namespace in &all {
            self.check(&format!("{field}.includedNamespaces"), namespace)?;
        }
        if all.is_empty() {
            all = default.into();
        }
        all.retain(|namespace| !group.excluded_namespaces.contains(namespace));
        match all.is_empty() {
            true => Err(format!("{field}.excludedNamespaces leaves no namespace")),
            false => Ok(all),
        }
    }
}

/// How an application is captured and restored.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Plan {
    /// The capture.
    pub backup: Workflow,
    /// The restore.
    pub restore: Workflow,
    /// The operations of both and their inverses, by `hook/operation`.
    pub operations: BTreeMap<String, Operation>,
    /// What the Recipe asks for in vain.
    pub ignored: Vec<String>,
}

/// Steps in order.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Workflow {
    /// The steps.
    pub steps: Vec<Entry>,
    /// Which failures end it.
    pub fail_on: FailOn,
}

/// Which failures fail a workflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub enum FailOn {
    /// That of any step.
    #[default]
    Any,
    /// That of an essential step.
    Essential,
    /// That of all essential steps.
    Full,
}

/// One step.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Entry {
    /// Its index in the Recipe's sequence, which names its Restore.
    pub index: usize,
    /// See [`FailOn`].
    pub essential: bool,
    /// What it does.
    pub action: Action,
}

/// What a step does.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub enum Action {
    /// Captures or restores resources.
    Group(Box<Group>),
    /// Runs one of [`Plan::operations`].
    Hook(String),
}

/// The filters of a Backup or Restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Group {
    /// The group in the name of the Backup. Empty without a Recipe.
    pub backup: String,
    /// Never empty.
    pub namespaces: Vec<String>,
    /// Resource types; all when empty.
    pub included: Vec<String>,
    /// Resource types.
    pub excluded: Vec<String>,
    /// Selects objects.
    pub selector: Option<LabelSelector>,
    /// Whether cluster-scoped objects are included.
    pub cluster_resources: bool,
    /// Whether a restore updates what exists.
    pub overwrite: bool,
    /// Whose status is restored.
    pub restore_status: Option<RestoreStatus>,
}

impl Group {
    /// Whether it is certain to take an object. Velero knows more names for a type than its resource.
    pub fn selects(&self, item: &Item) -> bool {
        let names = [item.resource.plural.clone(), item.resource.name()];
        self.namespaces.contains(&item.id.namespace)
            && self.excluded.is_empty()
            && (self.included.is_empty() || self.included.iter().any(|it| names.contains(it)))
            && (self.selector.as_ref()).is_none_or(|it| item.is_selected_by(it))
    }

    /// Whether no Recipe has made it. A Recipe's group has its own field for leftovers, and its own order.
    pub fn is_default(&self) -> bool {
        self.backup.is_empty() && self.included.is_empty() && self.excluded.is_empty()
    }
}

impl Plan {
    /// A workload that was scaled down for its capture is restored without replicas.
    fn scale_up_after_restore(&mut self) {
        for step in &self.backup.steps {
            let Action::Hook(name) = &step.action else {
                continue;
            };
            let down = (self.operations.get(name))
                .filter(|it| matches!(it.work, Work::Scale(_, Scale::Down)));
            let Some(up) = down.and_then(|down| down.inverse.clone()).map(Action::Hook) else {
                continue;
            };
            if self.restore.steps.iter().all(|step| step.action != up) {
                self.restore.steps.push(Entry {
                    action: up,
                    ..step.clone()
                });
            }
        }
    }

    /// Whether the restore would fail, or miss something essential, without this group's Backup.
    pub fn needs(&self, backup: &str) -> bool {
        self.restore.steps.iter().any(|step| {
            matches!(&step.action, Action::Group(group) if group.backup == backup)
                && (step.essential || self.restore.fail_on == FailOn::Any)
        })
    }

    /// The checks of the restore.
    pub fn restore_checks(&self) -> impl Iterator<Item = (&String, &Operation)> {
        let hooks = self
            .restore
            .steps
            .iter()
            .filter_map(|step| match &step.action {
                Action::Hook(name) => self.operations.get_key_value(name),
                Action::Group(_) => None,
            });
        hooks.filter(|(_, operation)| matches!(operation.work, Work::Check { .. }))
    }
}

impl Workflow {
    /// Its groups.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.steps.iter().filter_map(|step| match &step.action {
            Action::Group(group) => Some(&**group),
            Action::Hook(_) => None,
        })
    }

    fn of(group: Group) -> Self {
        let step = Entry {
            index: 0,
            essential: true,
            action: Action::Group(Box::new(group)),
        };
        Self {
            steps: vec![step],
            fail_on: FailOn::Any,
        }
    }

    fn without_hooks(&self) -> Self {
        let groups = self
            .steps
            .iter()
            .filter(|step| matches!(step.action, Action::Group(_)));
        let steps = groups.enumerate().map(|(index, step)| Entry {
            index,
            ..step.clone()
        });
        Self {
            steps: steps.collect(),
            fail_on: self.fail_on,
        }
    }
}

/// A Recipe with its parameters filled in.
#[derive(Default)]
pub struct Recipe {
    spec: RecipeSpec,
    ignored: Vec<String>,
}

/// The PVCs that a Recipe selects.
#[derive(Clone, Debug, PartialEq)]
pub struct Volumes {
    /// Replaces `pvcSelector`.
    pub selector: Option<LabelSelector>,
    /// Their namespaces.
    pub namespaces: Vec<String>,
}

impl Recipe {
    /// Fills parameters into the spec of a Recipe.
    pub fn new(spec: &Value, values: &BTreeMap<String, Vec<String>>) -> Result<Self, String> {
        let (spec, undefined) = parameters::expand(spec, values)?;
        let spec: Option<RecipeSpec> =
            serde_json::from_value(spec).map_err(|why| format!("spec cannot be decoded: {why}"))?;
        let undefined = undefined
            .iter()
            .map(|name| format!("${name} (not in recipeParameters, so it is replaced by nothing)"));
        Ok(Self {
            spec: spec.unwrap_or_default(),
            ignored: undefined.collect(),
        })
    }

    /// The built-in Recipe for virtual machines. It selects resources and PVCs by one label.
    pub fn for_vms(values: &BTreeMap<String, Vec<String>>) -> Result<Self, String> {
        let selector = |parameter: &str| match values
            .get(parameter)
            .filter(|values| !values.is_empty())
        {
            Some(values) => Ok(
                json!({"matchExpressions": [{"key": "ramendr.openshift.io/k8s-resource-selector", "operator": "In", "values": values}]}),
            ),
            None => Err(format!("recipeParameters lacks {parameter}")),
        };
        let group = json!({
            "name": "vm-backup", "type": "resource", "includeClusterResources": true, "labelSelector": selector("K8S_RESOURCE_SELECTOR")?,
            "excludedResourceTypes": ["events", "events.events.k8s.io", "pods", "replicasets"],
        });
        let spec = json!({
            "groups": [group], "workflows": [{"name": "backup", "sequence": [{"group": "vm-backup"}]}],
            "volumes": {"name": "vm-volumes", "type": "volume", "labelSelector": selector("PVC_RESOURCE_SELECTOR")?},
        });
        Ok(Self {
            ignored: vec!["the parameter PROTECTED_VMS (VMs are selected by their label, and you remove them from the former primary)".into()],
            ..Self::new(&spec, &BTreeMap::new())?
        })
    }

    /// Its PVCs, if it has `spec.volumes`.
    pub fn volumes(&self, scope: &Scope) -> Result<Option<Volumes>, String> {
        let Some(group) = &self.spec.volumes else {
            return Ok(None);
        };
        let namespaces = scope.of("spec.volumes", group, &scope.namespaces)?;
        match namespaces
            .iter()
            .find(|named| !scope.namespaces.contains(named))
        {
            Some(other) => Err(format!(
                "spec.volumes.includedNamespaces names {other:?}, whose PVCs the VRG cannot replicate. Use a DRPC in the ops namespace that lists it in spec.protectedNamespaces"
            )),
            None => Ok(Some(Volumes {
                selector: group.label_selector.clone(),
                namespaces,
            })),
        }
    }

    /// Its workflows. Without `backup`, all that `kubeObjectSelector` selects is captured. Without `restore`, each captured
    /// group is restored.
    pub fn plan(&self, spec: &KubeObjectProtection, scope: &Scope) -> Result<Plan, String> {
        self.volumes(scope)?;
        let mut plan = Plan {
            ignored: self.ignored(),
            ..Plan::default()
        };
        let named = |name: &str| {
            self.spec
                .workflows
                .iter()
                .find(|workflow| workflow.name == name)
        };
        plan.backup = match named("backup") {
            Some(workflow) => self.workflow(workflow, None, scope, &mut plan.operations)?,
            None => Workflow::of(Group {
                namespaces: scope.namespaces.clone(),
                selector: spec.kube_object_selector.clone(),
                ..Group::default()
            }),
        };
        plan.restore = match named("restore") {
            Some(workflow) => {
                self.workflow(workflow, Some(&plan.backup), scope, &mut plan.operations)?
            }
            None => plan.backup.without_hooks(),
        };
        plan.scale_up_after_restore();
        Ok(plan)
    }

    /// A restore reads from `captured`.
    fn workflow(
        &self,
        workflow: &api::Workflow,
        captured: Option<&Workflow>,
        scope: &Scope,
        operations: &mut BTreeMap<String, Operation>,
    ) -> Result<Workflow, String> {
        let mut steps = Vec::new();
        for (index, step) in workflow.sequence.iter().enumerate() {
            let field = format!("spec.workflows[{}].sequence[{index}]", workflow.name);
            let (essential, action) = match step.first_key_value().filter(|_| step.len() == 1) {
                Some((kind, name)) if kind == "hook" => {
                    let hook = hook::resolve(&self.spec, &field, name, scope, operations)?;
                    (hook.essential, Action::Hook(name.clone()))
                }
                Some((kind, name)) if kind == "group" => {
                    match self.spec.groups.iter().find(|group| group.name == *name) {
                        Some(group) => (
                            group.essential,
                            Action::Group(Box::new(filters(group, captured, scope)?)),
                        ),
                        // The storage replicates these all the time.
                        None if self
                            .spec
                            .volumes
                            .as_ref()
                            .is_some_and(|volumes| volumes.name == *name) =>
                        {
                            continue;
                        }
                        None => {
                            return Err(format!(
                                "{field} names group {name:?}, which is not in spec.groups"
                            ));
                        }
                    }
                }
                _ => return Err(format!("{field} must have one key, group or hook")),
            };
            steps.push(Entry {
                index,
                essential: essential.unwrap_or(true),
                action,
            });
        }
        let fail_on = match &*workflow.fail_on {
            "essential-error" => FailOn::Essential,
            "full-error" => FailOn::Full,
            _ => FailOn::Any,
        };
        let resolved = Workflow { steps, fail_on };
        if resolved.groups().next().is_none() {
            return Err(format!(
                "spec.workflows[{}].sequence has no group of resources",
                workflow.name
            ));
        }
        Ok(resolved)
    }

    fn ignored(&self) -> Vec<String> {
        let mut ignored = self.ignored.clone();
        let groups = self
            .spec
            .groups
            .iter()
            .map(|group| (format!("spec.groups[{}]", group.name), group, true));
        let volumes = self
            .spec
            .volumes
            .iter()
            .map(|group| ("spec.volumes".into(), group, false));
        for (path, group, of_resources) in groups.chain(volumes) {
            let fields = [
                ("parent", !group.parent.is_empty()),
                ("nameSelector", !group.name_selector.is_empty()),
                (
                    "selectResource",
                    !matches!(&*group.select_resource, "" | "pvc"),
                ),
                (
                    "includedNamespacesByLabel",
                    group.included_namespaces_by_label.is_some(),
                ),
                (
                    "type (only spec.volumes selects PVCs)",
                    of_resources && group.type_ == "volume",
                ),
            ];
            ignored.extend(
                fields
                    .iter()
                    .filter(|(_, set)| *set)
                    .map(|(field, _)| format!("{path}.{field}")),
            );
        }
        let unused = self
            .spec
            .workflows
            .iter()
            .filter(|workflow| !matches!(&*workflow.name, "backup" | "restore"));
        ignored.extend(unused.map(|workflow| {
            format!(
                "spec.workflows[{}] (only backup and restore are run)",
                workflow.name
            )
        }));
        ignored
    }
}

fn filters(
    group: &api::Group,
    captured: Option<&Workflow>,
    scope: &Scope,
) -> Result<Group, String> {
    let field = format!("spec.groups[{}]", group.name);
    let (backup, namespaces) = match captured {
        None => (&group.name, &scope.namespaces),
        Some(captured) => {
            let wanted = if group.backup_ref.is_empty() {
                &group.name
            } else {
                &group.backup_ref
            };
            let source = captured
                .groups()
                .find(|source| source.backup == *wanted || source.backup.is_empty());
            let source = source.ok_or_else(|| {
                format!("{field} is restored from group {wanted:?}, which the workflow backup does not capture. Set its backupRef")
            })?;
            (&source.backup, &source.namespaces)
        }
    };
    Ok(Group {
        backup: backup.clone(),
        namespaces: scope.of(&field, group, namespaces)?,
        included: group.included_resource_types.clone(),
        excluded: group.excluded_resource_types.clone(),
        selector: group.label_selector.clone(),
        cluster_resources: group.include_cluster_resources == Some(true),
        overwrite: group.restore_overwrite_resources,
        restore_status: group.restore_status.clone(),
    })
}
