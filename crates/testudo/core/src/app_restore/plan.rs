//! The expected result of a restore, computed from the backup in the object store. Velero's own objects cannot tell: it
//! reports success for whatever part of a backup it happens to know.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use farshore_common::object::{
    annotation, has_finished, is_deleted, is_owned_by, items, matches, name, namespace, phase,
    text, volumes_of,
};
use farshore_common::{serving_certificate, storage};
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, Volume, VolumeState};
use farshore_testudo_api::restore_policy::{JsonPatch, ResourceModifierRule};
use farshore_testudo_api::velero::{COMPLETED, RestoreSpec};
use farshore_velero::stored::resource_at;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use regex::Regex;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::other_engines::OtherEngines;
use super::skeleton::{self, WORKLOADS};
use crate::application::{excludes, has_backup_hook};
use crate::kinds::{self, Kind, group_resource};
use crate::modifiers::{system, value_at};
use crate::selectors;

/// The parts of a stored backup that matter here.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// Pods, volumes, workloads and routes by their plural, such as `pods`.
    pub objects: BTreeMap<&'static str, Vec<Value>>,
    /// All other objects, by their resource with its group. Secrets and ConfigMaps have no data here.
    pub others: BTreeMap<String, Vec<Value>>,
    /// For each Secret and ConfigMap, by its path in the archive: a digest of all that `others` may lack of it.
    pub data_digests: BTreeMap<String, String>,
    /// The Secrets of OpenShift's service CA, as in `others`, each with the reference to its Service.
    pub serving_certificates: Vec<(Value, Value)>,
    /// Its PodVolumeBackups.
    pub volume_backups: Vec<Value>,
    /// Each namespaced resource in it, such as `certificates.cert-manager.io`, with its namespace.
    pub resources: BTreeSet<(String, String)>,
}

/// What a restore of data is about.
pub const DATA: [Kind; 3] = [
    kinds::POD,
    kinds::PERSISTENT_VOLUME_CLAIM,
    kinds::PERSISTENT_VOLUME,
];

/// The kinds that lead traffic to an application.
pub const ROUTES: [Kind; 2] = [kinds::SERVICE, kinds::INGRESS];

/// The kinds in [`Contents::objects`].
fn indexed() -> impl Iterator<Item = Kind> {
    DATA.into_iter().chain(WORKLOADS).chain(ROUTES)
}

fn data_digest(mut object: Value) -> String {
    for field in ["resourceVersion", "managedFields"] {
        if let Some(value) = object.pointer_mut(&format!("/metadata/{field}")) {
            value.take();
        }
    }
    farshore_common::digest::of(&object)
}

impl Contents {
    /// Takes a file of a backup's archive.
    pub fn add(&mut self, path: &str, file: impl io::Read) -> io::Result<()> {
        if let ["resources", resource, "namespaces", namespace, _] =
            path.split('/').collect::<Vec<_>>()[..]
        {
            self.resources.insert((resource.into(), namespace.into()));
        }
        let Some(resource) = resource_at(path) else {
            return Ok(());
        };
        let mut object: Value = serde_json::from_str(&io::read_to_string(file)?)?;
        if let Some(kind) = indexed().find(|kind| group_resource(*kind) == resource) {
            self.objects.entry(kind.plural).or_default().push(object);
            return Ok(());
        }
        let appliers = crate::field_managers::appliers(&object);
        if matches!(resource, "secrets" | "configmaps") {
            self.data_digests
                .insert(path.into(), data_digest(object.clone()));
            let service = serving_certificate::owner(&object);
            // An annotation can repeat the data.
            let metadata = ["name", "namespace", "uid", "labels", "ownerReferences"]
                .map(|field| (field, object["metadata"][field].clone()));
            object = json!({"apiVersion": object["apiVersion"], "kind": object["kind"], "metadata": BTreeMap::from(metadata)});
            self.serving_certificates
                .extend(service.map(|service| (object.clone(), service)));
        }
        if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("managedFields");
            if !appliers.is_empty() {
                metadata.insert("managedFields".into(), appliers.into());
            }
        }
        self.others.entry(resource.into()).or_default().push(object);
        Ok(())
    }

    /// The objects of a resource, such as `rollouts.argoproj.io`.
    pub fn resource(&self, resource: &str) -> &[Value] {
        match indexed().find(|kind| group_resource(*kind) == resource) {
            Some(kind) => self.of(kind),
            None => self.others.get(resource).map_or(&[], Vec::as_slice),
        }
    }

    /// Every object, with its resource.
    pub fn all(&self) -> impl Iterator<Item = (String, &Value)> {
        let indexed = indexed().map(|kind| (group_resource(kind), self.of(kind)));
        let others = (self.others.iter()).map(|(resource, all)| (resource.clone(), &all[..]));
        (indexed.chain(others))
            .flat_map(|(resource, all)| all.iter().map(move |object| (resource.clone(), object)))
    }

    /// The PodVolumeBackup of one of a pod's volumes.
    pub(super) fn copy(&self, pod: &Value, volume: &str) -> Option<&Value> {
        (self.volume_backups.iter()).find(|copy| is_about(copy, namespace(pod), name(pod), volume))
    }

    /// The bytes that it holds of one of a pod's volumes.
    pub(super) fn bytes(&self, pod: &Value, volume: &Value) -> i64 {
        let copy = self.copy(pod, text(&volume["name"]));
        copy.and_then(|copy| copy["status"]["progress"]["totalBytes"].as_i64())
            .unwrap_or(0)
    }

    /// The objects of a kind.
    pub fn of(&self, kind: Kind) -> &[Value] {
        self.objects.get(kind.plural).map_or(&[], Vec::as_slice)
    }
}

/// What is expected on the target.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The backup.
    pub contents: Contents,
    /// The namespaces on the target.
    pub namespaces: Vec<String>,
    /// The PersistentVolumes in it.
    pub(super) sources: Vec<storage::Volume>,
    /// Every PVC.
    pub volumes: Vec<Volume>,
    /// The workloads, as in the status of an AppRestore.
    pub replicas: BTreeMap<String, i32>,
    /// The resources to restore that not every cluster serves, as plural and group.
    pub extensions: BTreeSet<(String, String)>,
    /// What a restore of data has taken out of [`Self::contents`].
    pub(super) of_other_engines: OtherEngines,
}

impl Plan {
    /// The PVCs that are restored through a pod, which is in this namespace of the target.
    pub(super) fn volumes_through(&self, pod: &Value, there: &str) -> Vec<&Volume> {
        let is_its = |v: &&Volume| v.namespace == there && v.pod.as_deref() == Some(name(pod));
        self.volumes.iter().filter(is_its).collect()
    }

    /// [`Self::volumes`], each marked if its own pod has a hook. `backup` is the Velero Backup.
    pub(super) fn volumes_with_hooks(&self, template: &RestoreSpec, backup: &Value) -> Vec<Volume> {
        let mut volumes = self.volumes.clone();
        for pod in self.contents.of(kinds::POD) {
            if !has_backup_hook(pod, namespace(pod), &backup["spec"]["hooks"]) {
                continue;
            }
            let there = mapped(template, namespace(pod));
            for volume in &mut volumes {
                volume.backup_hook |=
                    volume.namespace == there && volume.pod.as_deref() == Some(name(pod));
            }
        }
        volumes
    }

    /// What this restore takes from this backup.
    pub fn of(spec: &AppRestoreSpec, mut contents: Contents) -> Self {
        let template = &spec.template;
        let mut of_other_engines = OtherEngines::default();
        if spec.standby == Some(Part::Data) {
            of_other_engines = OtherEngines::take_from(&mut contents.objects);
        }
        let claims = contents.of(kinds::PERSISTENT_VOLUME_CLAIM).iter();
        let mut volumes: Vec<Volume> = claims
            // The claim of an ephemeral volume goes with its pod.
            .filter(|claim| {
                takes_namespace(template, namespace(claim)) && !is_owned_by(claim, "Pod")
            })
            .map(|claim| volume(template, &contents, claim))
            .collect();
        volumes.sort_by(|a, b| (&a.namespace, &a.pvc).cmp(&(&b.namespace, &b.pvc)));
        let mut replicas = BTreeMap::new();
        if spec.standby == Some(Part::Resources) {
            for kind in WORKLOADS {
                let all = contents.of(kind).iter();
                let taken = all.filter(|w| takes(template, kind, w));
                replicas.extend(taken.filter_map(|w| skeleton::recorded(kind, w)));
            }
        }
        let named = template.included_namespaces.iter().map(String::as_str);
        let namespaces: BTreeSet<String> = (contents
            .objects
            .values()
            .flatten()
            .map(namespace)
            .chain(named))
        .filter(|ns| !ns.is_empty() && !ns.contains('*') && takes_namespace(template, ns))
        .map(|ns| mapped(template, ns).into())
        .collect();
        Self {
            extensions: extensions(template, &contents),
            sources: (contents.of(kinds::PERSISTENT_VOLUME).iter())
                .filter_map(|volume| storage::Volume::deserialize(volume).ok())
                .collect(),
            contents,
            namespaces: namespaces.into_iter().collect(),
            volumes,
            replicas,
            of_other_engines,
        }
    }
}

fn extensions(template: &RestoreSpec, contents: &Contents) -> BTreeSet<(String, String)> {
    let taken = contents
        .resources
        .iter()
        .filter_map(|(resource, namespace)| {
            let (plural, group) = resource.split_once('.')?;
            // The group of a CRD has a dot.
            (group.contains('.')
                && takes_namespace(template, namespace)
                && takes_any(template, &[plural, resource]))
            .then(|| (plural.into(), group.into()))
        });
    taken.collect()
}

/// The namespace into which one of the backup is restored.
pub(super) fn mapped<'a>(template: &'a RestoreSpec, namespace: &'a str) -> &'a str {
    template
        .namespace_mapping
        .get(namespace)
        .map_or(namespace, String::as_str)
}

fn passes(included: &[String], excluded: &[String], names: &[&str]) -> bool {
    let listed = |list: &[String]| {
        list.iter()
            .any(|pattern| names.iter().any(|name| fits(pattern, name)))
    };
    (included.is_empty() || listed(included)) && !listed(excluded)
}

/// Whether a restore takes the resource that has these names.
fn takes_any(template: &RestoreSpec, names: &[&str]) -> bool {
    passes(
        &template.included_resources,
        &template.excluded_resources,
        names,
    )
}

pub(crate) fn fits(pattern: &str, name: &str) -> bool {
    pattern.eq_ignore_ascii_case(name) || farshore_common::text::fits(pattern, name)
}

/// Whether a restore takes a namespace of the backup.
pub fn takes_namespace(template: &RestoreSpec, namespace: &str) -> bool {
    passes(
        &template.included_namespaces,
        &template.excluded_namespaces,
        &[namespace],
    )
}

pub(crate) fn takes_kind(template: &RestoreSpec, kind: Kind) -> bool {
    let short = match kind.kind {
        "Pod" => "po",
        "PersistentVolumeClaim" => "pvc",
        "PersistentVolume" => "pv",
        "Deployment" => "deploy",
        "StatefulSet" => "sts",
        "DaemonSet" => "ds",
        "ReplicaSet" => "rs",
        "ReplicationController" => "rc",
        "DeploymentConfig" => "dc",
        "Rollout" => "ro",
        "CronJob" => "cj",
        other => other,
    };
    let names = [kind.plural, kind.kind, short, &group_resource(kind)];
    takes_any(template, &names)
}

/// Whether a restore takes an object of the backup.
pub fn takes(template: &RestoreSpec, kind: Kind, object: &Value) -> bool {
    takes_kind(template, kind) && selects(template, object)
}

/// The same for an object of any resource.
pub fn takes_resource(template: &RestoreSpec, resource: &str, object: &Value) -> bool {
    let plural = resource.split('.').next().unwrap_or_default();
    let names = [resource, plural, text(&object["kind"])];
    takes_any(template, &names) && selects(template, object)
}

fn selects(template: &RestoreSpec, object: &Value) -> bool {
    let (one, any) = (&template.label_selector, &template.or_label_selectors);
    takes_namespace(template, namespace(object)) && selectors::select(one, any, object)
}

/// Limits a rule to one object of the backup.
pub(crate) fn only_for(object: &Value, mut rule: ResourceModifierRule) -> ResourceModifierRule {
    rule.conditions.namespaces = vec![namespace(object).into()];
    rule.conditions.resource_name_regex = Some(format!("^{}$", regex::escape(name(object))));
    rule
}

/// Gives these pods a label, after the rule that replaces all labels, and lets no restore hook select a pod with that.
pub(crate) fn spare_from_hooks(spec: &mut AppRestoreSpec, key: &str, pods: &[&Value]) {
    let path = format!("/metadata/labels/{}", key.replace('/', "~1"));
    for pod in pods {
        let labelled = system::rule("pods", vec![system::patch("add", &path, "true")]);
        spec.resource_modifier_rules.push(only_for(pod, labelled));
    }
    let hooks =
        (spec.template.hooks.as_mut()).and_then(|it| it.get_mut("resources")?.as_array_mut());
    for hook in hooks.into_iter().flatten().filter(|hook| hook.is_object()) {
        if let Ok(selector) = Option::<LabelSelector>::deserialize(&hook["labelSelector"]) {
            let mut selector = selector.unwrap_or_default();
            selectors::require(&mut selector, key, "DoesNotExist", &[]);
            hook["labelSelector"] = json!(selector);
        }
    }
}

/// Whether this is a restore of a drill, which maps every namespace, if only to itself.
pub(super) fn is_drill(spec: &AppRestoreSpec) -> bool {
    spec.standby.is_some() && !spec.template.namespace_mapping.is_empty()
}

fn applies(rule: &ResourceModifierRule, resource: &str, object: &Value) -> bool {
    let has = |path: &str, value: &str| object.pointer(path) == Some(&value_at(path, value));
    let only = &rule.conditions;
    let has_name = |pattern: &String| Regex::new(pattern).is_ok_and(|it| it.is_match(name(object)));
    let mut tests = rule.patches.iter().filter(|it| it.operation == "test");
    fits(&only.group_resource, resource)
        && passes(&only.namespaces, &[], &[namespace(object)])
        && only.resource_name_regex.iter().all(has_name)
        && only.label_selector.iter().all(|it| matches(it, object))
        && only.matches.iter().all(|it| has(&it.path, &it.value))
        && tests.all(|it| has(&it.path, it.value.as_deref().unwrap_or_default()))
}

/// The last patch of a restore's rules for an object of the backup, at or below a path.
pub(super) fn last_patch<'a>(
    spec: &'a AppRestoreSpec,
    resource: &str,
    object: &Value,
    path: &str,
) -> Option<&'a JsonPatch> {
    let changes = |patch: &&JsonPatch| {
        let rest = patch.path.strip_prefix(path);
        patch.operation != "test" && rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
    };
    spec.resource_modifier_rules.iter().rev().find_map(|rule| {
        let patch = rule.patches.iter().rfind(changes)?;
        applies(rule, resource, object).then_some(patch)
    })
}

/// An object of the backup after a restore's rules.
pub(super) fn patched(spec: &AppRestoreSpec, resource: &str, object: &Value) -> Value {
    let mut changed = object.clone();
    for rule in &spec.resource_modifier_rules {
        if !applies(rule, resource, object) {
            continue;
        }
        for it in &rule.patches {
            let value = value_at(&it.path, it.value.as_deref().unwrap_or_default());
            let one =
                json!([{"op": it.operation, "path": it.path, "from": it.from, "value": value}]);
            if let Ok(one) = json_patch::Patch::deserialize(one) {
                // Velero reports a patch that fails.
                _ = json_patch::patch(&mut changed, &one);
            }
        }
    }
    changed
}

/// The StorageClass that a PVC of the backup asks for on the target. None is the default class.
pub(super) fn mapped_class<'a>(spec: &'a AppRestoreSpec, claim: &'a Value) -> Option<&'a str> {
    match last_patch(
        spec,
        "persistentvolumeclaims",
        claim,
        "/spec/storageClassName",
    ) {
        Some(patch) if patch.operation == "remove" => None,
        Some(patch) => Some(patch.value.as_deref().unwrap_or_default().trim_matches('"')),
        None => claim["spec"]["storageClassName"].as_str(),
    }
}

/// The name of the StorageClass that a PVC gets if it asks for `given`.
pub(super) fn class_or_default<'a>(given: Option<&'a str>, classes: &'a [Value]) -> &'a str {
    let is_default =
        |it: &&Value| annotation(*it, "storageclass.kubernetes.io/is-default-class") == "true";
    let default = classes.iter().find(is_default);
    given.or(default.map(name)).unwrap_or_default()
}

/// Twelve hexadecimal digits that stand for a text.
pub fn digest(text: &str) -> String {
    let hash = Sha256::digest(text);
    hash.iter().take(6).map(|b| format!("{b:02x}")).collect()
}

fn volume(template: &RestoreSpec, contents: &Contents, claim: &Value) -> Volume {
    let users: Vec<(&Value, &str)> = (contents.of(kinds::POD).iter())
        .filter(|pod| namespace(pod) == namespace(claim) && !has_finished(pod))
        .flat_map(|pod| volumes_of(pod, name(claim)).map(move |volume| (pod, volume)))
        .collect();
    let copy = (users.iter()).find_map(|&user| Some((user, contents.copy(user.0, user.1)?)));
    let status = copy.map_or(&Value::Null, |(_, backup)| &backup["status"]);
    let user = copy.map(|(user, _)| user).or(users.first().copied());
    // Velero restores files only together with the pod, the PVC and the PV.
    let taken = |pod| {
        takes(template, kinds::POD, pod) && DATA.iter().all(|kind| takes_kind(template, *kind))
    };
    let state = match copy {
        Some(((pod, _), _)) if !taken(pod) => VolumeState::Excluded,
        Some((_, backup)) if phase(backup) == COMPLETED => VolumeState::Pending,
        Some(_) => VolumeState::Failed,
        // It waits for its first pod, such as that of a CronJob, and has no data yet.
        None if users.is_empty() && phase(claim) == "Pending" => VolumeState::Excluded,
        None => why_skipped(&users),
    };
    let snapshot_id = Some(text(&status["snapshotID"])).filter(|id| !id.is_empty());
    Volume {
        namespace: mapped(template, namespace(claim)).into(),
        pvc: name(claim).into(),
        state,
        pod: user.map(|(pod, _)| name(pod).into()),
        volume: user.map(|(_, volume)| volume.into()),
        backup_hook: false,
        snapshot_id: snapshot_id.map(Into::into),
        bytes: snapshot_id
            .and(status["progress"]["totalBytes"].as_i64())
            .unwrap_or(0),
        bytes_done: 0,
        backup_time: None,
        files: None,
        removed_files: None,
        message: (state == VolumeState::Failed)
            .then(|| format!("its backup did not complete ({})", text(&status["message"]))),
    }
}

/// Whether a PodVolumeBackup or PodVolumeRestore is of this volume of this pod.
pub(super) fn is_about(copy: &Value, namespace: &str, pod: &str, volume: &str) -> bool {
    let spec = &copy["spec"];
    spec["pod"]["namespace"] == namespace && spec["pod"]["name"] == pod && spec["volume"] == volume
}

fn why_skipped(users: &[(&Value, &str)]) -> VolumeState {
    let opts_out = |(pod, volume): &(&Value, &str)| excludes(pod, volume);
    let mounts = |(pod, volume): &(&Value, &str)| {
        items(&pod["spec"]["containers"])
            .flat_map(|c| items(&c["volumeMounts"]).chain(items(&c["volumeDevices"])))
            .any(|mount| mount["name"] == *volume)
    };
    if !users.is_empty() && users.iter().all(opts_out) {
        VolumeState::Excluded
    } else if !users.iter().any(mounts) {
        VolumeState::NotMounted
    } else if users
        .iter()
        .any(|(pod, _)| phase(pod) != "Running" || is_deleted(pod))
    {
        VolumeState::PodNotRunning
    } else {
        VolumeState::Unsupported
    }
}
