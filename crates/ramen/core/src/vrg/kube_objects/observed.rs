//! What the decision about `kubeObjectProtection` needs, and what follows from it directly.

use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_common::meta::{self, annotation};
use farshore_common::object::{label, matches, name, namespace, phase};
use farshore_ramen_api::conditions::{CLUSTER_DATA_READY, KUBE_OBJECTS_READY};
use farshore_ramen_api::kube_objects::{Config, KubeObjectProtection, Progress, Run};
use farshore_ramen_api::meta::{annotations, labels};
use farshore_velero::stored::{backup_file, restore_file};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::{Value, json};

use super::super::{Observed, invalid_requirement, pvc};
use super::{digest, last_capture, velero};
use crate::migrate;
use crate::recipe::hook::is_name;
use crate::recipe::{Plan, Recipe, Scope, VM_RECIPE, Volumes};
use crate::stored::Pvc;

/// Read only if [`Observed::uses_kube_objects`].
#[derive(Clone, Debug)]
pub struct KubeObjects {
    /// The operator's settings.
    pub config: Config,
    /// `resources` of the ConfigMap `default-excluded-resources`.
    pub excluded: Option<String>,
    /// The Recipe of [`Observed::recipe_to_read`].
    pub recipe: Seen<Value>,
    /// The Recipe at [`Observed::captured_recipe_key`], from the first store that has it.
    pub captured_recipe: Seen<Value>,
    /// The VRG's BackupStorageLocations in all namespaces. Absent without Velero's CRDs.
    pub locations: Seen<Vec<Value>>,
    /// Its Backups, likewise.
    pub backups: Vec<Value>,
    /// Its Restores, likewise.
    pub restores: Vec<Value>,
    /// The files of [`Observed::result_files`] that could be read, by the name of their Backup or Restore.
    pub results: BTreeMap<String, Value>,
    /// The last task that this process has started for the VRG, and its key.
    pub attempt: Option<(String, Attempt)>,
    /// Why the last steps failed.
    pub error: Option<String>,
    pub(crate) plan: Option<Result<Plan, String>>,
    volumes: Result<Option<Volumes>, String>,
}

/// How far a task is.
#[derive(Clone, Debug, PartialEq)]
pub enum Attempt {
    /// It has not ended.
    Running,
    /// Its result. A success may have a warning.
    Done(Result<Option<String>, String>),
}

impl Default for KubeObjects {
    fn default() -> Self {
        Self {
            config: Config::default(),
            excluded: None,
            recipe: Seen::Absent,
            captured_recipe: Seen::Absent,
            locations: Seen::Absent,
            backups: Vec::new(),
            restores: Vec::new(),
            results: BTreeMap::new(),
            attempt: None,
            error: None,
            plan: None,
            volumes: Ok(None),
        }
    }
}

impl KubeObjects {
    /// Velero's namespace.
    pub fn namespace(&self) -> &str {
        match &*self.config.kube_object_protection.velero_namespace_name {
            "" => farshore_velero::NAMESPACE,
            other => other,
        }
    }

    pub(super) fn attempt(&self, key: &str) -> Option<&Attempt> {
        self.attempt
            .as_ref()
            .filter(|(known, _)| known == key)
            .map(|(_, attempt)| attempt)
    }
}

impl Observed {
    /// Whether [`Self::kube_objects`] must be read.
    pub fn uses_kube_objects(&self) -> bool {
        self.kube_object_protection().is_some() || self.has_started()
    }

    /// Namespace and name of its Recipe, unless that is built in.
    pub fn recipe_ref(&self) -> Option<(String, String)> {
        self.named_recipe()
            .filter(|named| !self.is_vm_recipe(named) && is_name(&named.0) && is_name(&named.1))
    }

    /// The same, if the VRG may read it.
    pub fn recipe_to_read(&self) -> Option<(String, String)> {
        self.recipe_ref()
            .filter(|(namespace, _)| self.may_read_recipes_of(namespace))
    }

    /// No protection begins with a Recipe from outside the scope. One that has begun goes on, and admission
    /// guards a later change of the reference.
    fn may_read_recipes_of(&self, namespace: &str) -> bool {
        let awaits_first_capture = self.is_primary()
            && !self.needs_recovery()
            && self.run().is_none()
            && last_capture(self.recorded()).is_none();
        self.scope().allows(namespace) || !awaits_first_capture
    }

    /// Whether a DRPC of another namespace has put its VRG into the operator's.
    fn is_beside_operator(&self) -> bool {
        let own = meta::namespace(&self.vrg.metadata);
        let of_drpc = annotation(&self.vrg.metadata, annotations::DRPC_NAMESPACE);
        own == self.operator_namespace && !["", own].contains(&of_drpc)
    }

    /// The S3 profiles and the key of the Recipe that was stored with the last capture, if that must be read.
    pub fn captured_recipe_key(&self) -> Option<(Vec<String>, String)> {
        if !self.is_beside_operator() || self.recipe_ref().is_none() || !self.may_run_workflow() {
            return None;
        }
        let key = velero::recipe_key(self, last_capture(self.recorded())?.number);
        Some((self.store_profiles(), key))
    }

    fn may_run_workflow(&self) -> bool {
        self.is_primary() || self.run().is_some()
    }

    /// Makes the workflows, once the Recipe is read and before the PVCs are.
    pub fn plan_kube_objects(&mut self) {
        // An edit of the Recipe on this cluster must neither widen a restore nor block it.
        if let Seen::Present(captured) = &self.kube_objects.captured_recipe
            && (self.needs_recovery() || self.kube_objects.recipe.is_absent())
        {
            self.kube_objects.recipe = Seen::Present(captured.clone());
        }
        let Some(spec) = self.effective_spec() else {
            return;
        };
        let (scope, named) = (self.scope(), self.named_recipe());
        let subject = named
            .as_ref()
            .map_or("kubeObjectProtection".into(), |(namespace, name)| {
                format!("Recipe {namespace}/{name}")
            });
        let invalid = |why| format!("{subject} is invalid: {why}");
        let recipe = spec.and_then(|spec| {
            let recipe = match (&named, &self.kube_objects.recipe) {
                (None, _) => Ok(Recipe::default()),
                (Some(named), _) if self.is_vm_recipe(named) => Recipe::for_vms(&spec.recipe_parameters).map_err(invalid),
                (Some((namespace, _)), _) if !self.may_read_recipes_of(namespace) => Err(format!("{subject} is outside the VRG's namespaces, so nothing is captured and no further PVC is replicated. Move it to a protected namespace, and change recipeRef")),
                (_, Seen::Present(recipe)) => Recipe::new(&recipe["spec"], &spec.recipe_parameters).map_err(invalid),
                (_, Seen::Absent) => Err(format!("{subject} does not exist on this cluster. Until it does, no further PVC is replicated")),
                (_, Seen::Unknown(cause)) => Err(format!("{subject} cannot be read: {cause}")),
            };
            Ok((spec, recipe?))
        });
        let k = &mut self.kube_objects;
        (k.volumes, k.plan) = match recipe {
            Ok((spec, recipe)) => {
                // An invalid selector selects nothing, which would release every PVC.
                let volumes = recipe.volumes(&scope).and_then(|volumes| match volumes.as_ref().and_then(|volumes| invalid_requirement(volumes.selector.as_ref()?)) {
                    Some(at) => Err(format!("spec.volumes.labelSelector.matchExpressions[{at}] needs In or NotIn with values, or Exists or DoesNotExist without")),
                    None => Ok(volumes),
                });
                let plan = volumes.clone().and_then(|_| recipe.plan(&spec, &scope));
                (volumes, Some(plan.map_err(invalid)))
            }
            Err(why) => (Err(why.clone()), Some(Err(why))),
        };
    }

    /// Name, S3 profile and key of the results of each request of the current run that has partially failed, and of each
    /// Restore with warnings.
    pub fn result_files(&self) -> Vec<(String, String, String)> {
        let (k, Some(run)) = (&self.kube_objects, self.run()) else {
            return Vec::new();
        };
        let prefix = velero::prefix(self, run.number);
        let failed = |request: &&Value| {
            phase(request) == "PartiallyFailed" && namespace(request) == k.namespace()
        };
        let profile = |backup: &Value| {
            let location = &backup["spec"]["storageLocation"];
            self.store_profiles()
                .into_iter()
                .find(|profile| *location == velero::location(self, run.number, profile))
        };
        let backups = k.backups.iter().filter(failed).filter_map(|backup| {
            let file = format!("{}-results.gz", name(backup));
            Some((
                name(backup).into(),
                profile(backup)?,
                backup_file(&prefix, name(backup), &file),
            ))
        });
        let has_results = |restore: &&Value| {
            failed(restore)
                || (phase(restore) == farshore_velero::COMPLETED && velero::has_warnings(restore))
        };
        let restores = k.restores.iter().filter(has_results).filter_map(|restore| {
            let backup = k
                .backups
                .iter()
                .find(|backup| restore["spec"]["backupName"] == name(backup))?;
            Some((
                name(restore).into(),
                profile(backup)?,
                restore_file(&prefix, name(restore), "results.gz"),
            ))
        });
        backups.chain(restores).collect()
    }

    /// The selector of its Recipe's volumes.
    pub(in crate::vrg) fn recipe_selector(&self) -> Option<&LabelSelector> {
        self.kube_objects
            .volumes
            .as_ref()
            .ok()?
            .as_ref()?
            .selector
            .as_ref()
    }

    /// Whether a PVC is among its volumes. While its Recipe cannot tell, no PVC joins and none leaves.
    pub(in crate::vrg) fn has_volume(&self, claim: &Pvc) -> bool {
        match &self.kube_objects.volumes {
            Err(_) => self.owns(claim) && pvc::is_protected(claim),
            Ok(Some(volumes))
                if !volumes
                    .namespaces
                    .iter()
                    .any(|named| named == namespace(claim)) =>
            {
                false
            }
            Ok(_) => matches(self.selector(), claim),
        }
    }

    /// The field, unless it is absent.
    pub(super) fn kube_object_protection(&self) -> Option<Result<KubeObjectProtection, String>> {
        let spec = self.vrg.spec.kube_object_protection.as_ref()?;
        Some(
            serde_json::from_value(json!(spec))
                .map_err(|why| format!("spec.kubeObjectProtection is invalid: {why}")),
        )
    }

    /// A run ends under the spec with which it began, so that its inverse operations are known.
    fn effective_spec(&self) -> Option<Result<KubeObjectProtection, String>> {
        self.run()
            .map(|run| Ok(run.spec.clone()))
            .or_else(|| self.kube_object_protection())
    }

    fn named_recipe(&self) -> Option<(String, String)> {
        let named = self.effective_spec()?.ok()?.recipe_ref?;
        let own = || meta::namespace(&self.vrg.metadata).into();
        Some((
            Some(named.namespace)
                .filter(|namespace| !namespace.is_empty())
                .unwrap_or_else(own),
            named.name,
        ))
    }

    fn is_vm_recipe(&self, (namespace, name): &(String, String)) -> bool {
        *namespace == self.config.ramen_ops_namespace && name == VM_RECIPE
    }

    /// Whether a capture is running. It must end under the Recipe that has quiesced the application.
    pub fn is_capturing(&self) -> bool {
        self.run().is_some_and(|run| !run.restores)
    }

    pub(super) fn has_ramendrs_recipe(&self) -> bool {
        self.kube_objects.recipe.present().is_some_and(|recipe| {
            label(recipe, labels::CREATED_BY_RAMEN) == "true"
                && label(recipe, labels::OWNER_NAME).is_empty()
        })
    }

    pub(super) fn may_copy_recipe(&self) -> bool {
        self.recipe_ref()
            .is_some_and(|(namespace, _)| self.scope().allows(&namespace))
    }

    fn scope(&self) -> Scope {
        let own = meta::namespace(&self.vrg.metadata);
        // A DRPC's annotation can put its VRG into any namespace, which must not lift the limits.
        let k = &self.kube_objects;
        let keeps_reach = migrate::recipe_keeps_reach(&k.recipe, &k.captured_recipe);
        let is_limited = self.is_beside_operator() && self.may_run_workflow() && !keeps_reach;
        Scope {
            namespaces: self.namespaces().into_iter().map(Into::into).collect(),
            unrestricted: own == self.operator_namespace && !is_limited,
            own: own.into(),
        }
    }

    /// Changes when a new capture is needed. Warnings are not part of it.
    pub(super) fn plan_digest(&self, plan: &Plan) -> String {
        digest(&(
            &plan.backup,
            &plan.restore,
            &plan.operations,
            self.store_profiles(),
        ))
    }

    fn progress(&self) -> Option<&Progress> {
        Some(&self.recorded().kube_object_protection.as_ref()?.progress)
    }

    pub(super) fn run(&self) -> Option<&Run> {
        self.progress()?.run.as_ref()
    }

    pub(super) fn has_started(&self) -> bool {
        self.progress().is_some_and(|progress| progress.started)
    }

    pub(super) fn has_restored_volumes(&self) -> bool {
        self.vrg
            .condition(CLUSTER_DATA_READY)
            .is_some_and(|old| old.reason == "Restored")
    }

    /// Whether a restore is owed. The condition remembers that from the promotion on.
    pub(in crate::vrg) fn is_recovering(&self) -> bool {
        self.is_primary()
            && self
                .vrg
                .condition(KUBE_OBJECTS_READY)
                .is_some_and(|old| old.status == "False")
    }

    pub(super) fn needs_recovery(&self) -> bool {
        let arrives = self.vrg.spec.action.is_some()
            && (!self.has_restored_volumes() || self.awaits_application());
        self.is_primary() && !self.is_vacated() && (arrives || self.is_recovering())
    }
}
