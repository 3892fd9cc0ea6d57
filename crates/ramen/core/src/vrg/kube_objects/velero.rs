//! Velero's objects for a VRG. Names, keys and filters are the original's, so that either restores what the other captured.

use farshore_common::converge::Write;
use farshore_common::meta::{self, path};
use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::object::{find, is_deleted, items, name, namespace, phase, text};
use farshore_common::text::given;
use farshore_common::{Cause, ObjectRef, Problem, Seen};
use farshore_ramen_api::config::S3Profile;
use farshore_ramen_api::meta::{annotations, labels};
use farshore_velero::kinds::{BACKUP, BACKUP_STORAGE_LOCATION, RESTORE};
use farshore_velero::location::{Location, unavailable};
use farshore_velero::{COMPLETED, errors, has_ended};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::super::{Observed, Pass, pvc};
use super::{CAPTURE_ERROR, Step, Unprotected, last_capture, unprotected};
use crate::recipe::Group;

/// The key of the credentials file in the Secret that the operator writes.
pub const CREDENTIAL_KEY: &str = "ramengenerated";
/// Velero validates a location every minute. After this time without that, it is taken to be down.
const SILENCE: SignedDuration = SignedDuration::from_mins(5);
/// The VRG creates these itself. Restored ones would promote or demote volumes.
const NEVER_CAPTURED: [&str; 5] = [
    "volumereplicationgroups.ramendr.openshift.io",
    "volumereplications.replication.storage.openshift.io",
    "volumegroupreplications.replication.storage.openshift.io",
    "replicationsources.volsync.backube",
    "replicationdestinations.volsync.backube",
];
/// Unless the ConfigMap `default-excluded-resources` has another list.
const EXCLUDED: [&str; 6] = [
    "persistentvolumeclaims",
    "persistentvolumes",
    "endpointslices.discovery.k8s.io",
    "endpoints",
    "volumesnapshots.snapshot.storage.k8s.io",
    "volumegroupsnapshots.groupsnapshot.storage.k8s.io",
];

/// Name of the Secret that the operator writes for Velero.
pub fn credential_secret(profile: &S3Profile) -> String {
    format!("v{}", profile.s3_secret_ref.name)
}

pub(super) fn captures(o: &Observed) -> String {
    format!("{}/kube-objects/", path(&o.vrg.metadata))
}

pub(super) fn prefix(o: &Observed, number: i64) -> String {
    format!("{}{number}/velero", captures(o))
}

pub(crate) fn recipe_key(o: &Observed, number: i64) -> String {
    format!("{}{number}/recipe.json", captures(o))
}

pub(super) fn backup_name(o: &Observed, number: i64, group: &str, profile: &str) -> String {
    let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
    let full = format!("{namespace}--{name}--{number}--{group}--{profile}");
    derived(&full, "", NAME_LIMIT)
}

pub(super) fn restore_name(o: &Observed, index: usize) -> String {
    let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
    format!("{namespace}--{name}--{index}")
}

/// All groups share one location, so a secondary can have it validated without knowing the Recipe.
pub(crate) fn location(o: &Observed, number: i64, profile: &str) -> String {
    backup_name(o, number, "", profile)
}

pub(super) fn metadata(o: &Observed, namespace: &str, name: &str) -> Value {
    let mut labels = crate::vrg::pvc::owner_labels(o);
    labels[labels::CREATED_BY_RAMEN] = json!("true");
    json!({"namespace": namespace, "name": name, "labels": labels})
}

/// Whether Velero can use each location. None is known to be usable by default.
#[derive(Default)]
pub(super) struct Locations {
    usable: Vec<String>,
    /// The worst obstacle, and whether it passes by itself.
    obstacle: Option<(Cause, bool)>,
}

impl Locations {
    /// Ok if all are usable.
    pub fn all(&self, fact: &str) -> Result<(), Unprotected> {
        match &self.obstacle {
            None => Ok(()),
            Some((cause, true)) => Err(unprotected(
                "Uploading",
                Problem::new("kubeObjectProtection is starting", cause.to_string()),
            )),
            Some((cause, false)) => Err(unprotected(
                CAPTURE_ERROR,
                Problem::new(fact, cause.clone()),
            )),
        }
    }

    fn obstruct(&mut self, cause: impl Into<Cause>, passing: bool) {
        if self
            .obstacle
            .as_ref()
            .is_none_or(|(_, known)| *known && !passing)
        {
            self.obstacle = Some((cause.into(), passing));
        }
    }
}

/// Keeps a location for each of the two folders in each store.
pub(super) fn locations(pass: &mut Pass) -> Locations {
    let (o, mut all) = (pass.o, Locations::default());
    let k = &o.kube_objects;
    let live = match &k.locations {
        Seen::Present(live) => live,
        Seen::Absent => {
            all.obstruct(
                format!(
                    "Velero is not installed. Install it with its AWS plugin in namespace {}",
                    k.namespace()
                ),
                false,
            );
            return all;
        }
        Seen::Unknown(cause) => {
            all.obstruct(cause.to_string(), false);
            return all;
        }
    };
    let (profiles, mut wanted) = (o.store_profiles(), Vec::new());
    if profiles.is_empty() {
        all.obstruct("spec.s3Profiles names no S3 store", false);
    }
    for named in &profiles {
        wanted.extend([0, 1].map(|number| location(o, number, named)));
        let Some(profile) = o.config.profile(named) else {
            all.obstruct(
                format!("S3 profile {named} is not in s3StoreProfiles of the operator's ConfigMap"),
                false,
            );
            continue;
        };
        let given = k
            .config
            .s3_store_profiles
            .iter()
            .find(|profile| profile.s3_profile_name == *named);
        let given = given.and_then(|profile| profile.velero_namespace_secret_key_ref.as_ref());
        let (secret, mut writes, mut usable) = (credential_secret(profile), Vec::new(), true);
        for number in [0, 1] {
            let name = location(o, number, named);
            let spec = location_spec(
                o,
                profile,
                number,
                given.map_or([&secret, CREDENTIAL_KEY], |given| [&given.name, &given.key]),
            );
            let found = find(live, k.namespace(), &name);
            let write = match found {
                None => Some(Write::create(
                    BACKUP_STORAGE_LOCATION,
                    json!({"metadata": metadata(o, k.namespace(), &name), "spec": spec}),
                )),
                Some(found) => differs(&found["spec"], &spec)
                    .then(|| Write::patch(BACKUP_STORAGE_LOCATION, found, json!({"spec": spec}))),
            };
            let obstacle = match found.filter(|_| write.is_none()) {
                Some(found) => obstacle(found, pass.report.now),
                None => Some(("it is being written".into(), true)),
            };
            writes.extend(write.map(Step::Write));
            let Some((why, passing)) = obstacle else {
                all.usable.push(name);
                continue;
            };
            usable = false;
            match &k.error {
                Some(error) => all.obstruct(
                    format!("Velero cannot use S3 profile {named}: {error}"),
                    false,
                ),
                None if passing => all.obstruct(
                    format!("Velero has not validated S3 profile {named} yet"),
                    true,
                ),
                None => {
                    let object = ObjectRef::new(BACKUP_STORAGE_LOCATION.kind, k.namespace(), &name);
                    let cluster = meta::annotation(&o.vrg.metadata, annotations::DESTINATION);
                    let object = if cluster.is_empty() {
                        object
                    } else {
                        object.on(cluster)
                    };
                    all.obstruct(Cause::of(object, format!("is not usable: {why}")), false);
                }
            }
        }
        // A rotated key shows as an unavailable location.
        if !usable && given.is_none() {
            pass.kube_step(Step::Credential(named.clone()));
        }
        writes.into_iter().for_each(|write| pass.kube_step(write));
    }
    // Those of the original's groups go only when no request can need them.
    if k.backups.is_empty() {
        delete_locations(pass, &wanted);
    }
    all
}

fn location_spec(o: &Observed, profile: &S3Profile, number: i64, credential: [&str; 2]) -> Value {
    let location = Location {
        endpoint: &profile.s3_compatible_endpoint,
        region: &profile.s3_region,
        bucket: &profile.s3_bucket,
        prefix: &format!("{}/", prefix(o, number)),
        path_style: true,
        checksum_algorithm: Some(""),
        ca: given(&profile.ca_certificates),
        credential,
    };
    let mut spec = location.spec();
    // The sync would bring back every Backup that is deleted here, and Velero would later expire it with its files.
    spec["backupSyncPeriod"] = json!("0s");
    spec["validationFrequency"] = json!("1m0s");
    spec
}

/// Whether a merge patch would change anything.
fn differs(live: &Value, patch: &Value) -> bool {
    match patch {
        Value::Object(fields) => fields.iter().any(|(key, field)| differs(&live[key], field)),
        other => live != other,
    }
}

/// Why Velero would not use a location, and whether that passes by itself.
fn obstacle(location: &Value, now: Timestamp) -> Option<(String, bool)> {
    let age = |time: &Value| text(time).parse().ok().map(|time| now.duration_since(time));
    let down = "Check that Velero runs in this namespace";
    let validated = &location["status"]["lastValidationTime"];
    if age(validated).is_some_and(|age| age > SILENCE) {
        return Some((
            format!(
                "Velero has not validated it since {}. {down}",
                text(validated)
            ),
            false,
        ));
    }
    let why = unavailable(location)?;
    if phase(location).is_empty() {
        let new = age(&location["metadata"]["creationTimestamp"])
            .is_none_or(|age| age < SignedDuration::from_mins(1));
        return Some((format!("{why}. {down}"), new));
    }
    // These differ with each request, and would rewrite the status as often.
    let stable = text(&location["status"]["message"])
        .split(", ")
        .filter(|part| !part.starts_with("RequestID: ") && !part.starts_with("HostID: "));
    Some((
        format!(
            "{why}: {}",
            errors::quote(&Vec::from_iter(stable).join(", "))
        ),
        false,
    ))
}

pub(super) fn delete_locations(pass: &mut Pass, except: &[String]) {
    let k = &pass.o.kube_objects;
    for location in k.locations.present().into_iter().flatten() {
        if !is_deleted(location)
            && (namespace(location) != k.namespace()
                || !except.iter().any(|kept| kept == name(location)))
        {
            pass.kube_step(Step::Write(Write::delete(
                BACKUP_STORAGE_LOCATION,
                location,
            )));
        }
    }
}

/// Deletes the Backup and Restore objects. The backups stay in the stores.
pub(super) fn delete_requests(pass: &mut Pass) {
    let k = &pass.o.kube_objects;
    for (kind, all) in [(RESTORE, &k.restores), (BACKUP, &k.backups)] {
        for request in all.iter().filter(|request| !is_deleted(request)) {
            pass.kube_step(Step::Write(Write::delete(kind, request)));
        }
    }
}

/// The S3 profiles from which Velero can restore a capture now.
pub(super) fn sources(pass: &Pass, locations: &Locations, number: i64) -> Vec<String> {
    let o = pass.o;
    let has = |stored: &crate::stored::Stored| {
        last_capture(stored.status()) == last_capture(&pass.status)
    };
    let stores = o.stores.iter().filter(|(profile, seen)| {
        seen.present().is_some_and(has) && locations.usable.contains(&location(o, number, profile))
    });
    stores.map(|(profile, _)| profile.clone()).collect()
}

pub(super) fn excluded(o: &Observed, group: &Group) -> Vec<String> {
    let configured = o.kube_objects.excluded.as_ref().map(|list| {
        serde_json::from_str(list)
            .unwrap_or_else(|_| list.split(',').map(str::to_owned).collect::<Vec<_>>())
    });
    let defaults = configured.unwrap_or_else(|| EXCLUDED.map(Into::into).into());
    let mut all = Vec::new();
    for resource in NEVER_CAPTURED.into_iter().chain(
        defaults
            .iter()
            .chain(&group.excluded)
            .map(|resource| resource.trim()),
    ) {
        if !resource.is_empty() && !all.iter().any(|known| known == resource) {
            all.push(resource.to_owned());
        }
    }
    all
}

pub(super) fn backup(o: &Observed, group: &Group, number: i64, profile: &str) -> Value {
    let mut metadata = metadata(
        o,
        o.kube_objects.namespace(),
        &backup_name(o, number, &group.backup, profile),
    );
    // KubeVirt's plugin would otherwise insist on the disks of a VM.
    metadata["labels"]["velero.kubevirt.io/metadataBackup"] = json!("true");
    metadata["annotations"] = json!({"ramendr.openshift.io/vrg-generation": o.vrg.metadata.generation.unwrap_or_default().to_string()});
    let mut selector = json!(group.selector.clone().unwrap_or_default());
    let not_ours =
        json!({"key": labels::CREATED_BY_RAMEN, "operator": "NotIn", "values": ["true"]});
    // VolSync's Jobs and Services are useless without the objects that own them.
    let not_volsyncs = json!({"key": pvc::CREATED_BY, "operator": "NotIn", "values": ["volsync"]});
    selector["matchExpressions"] = items(&selector["matchExpressions"])
        .cloned()
        .chain([not_ours])
        .chain(o.reads_volsync().then_some(not_volsyncs))
        .collect();
    let spec = json!({
        "includedNamespaces": group.namespaces, "includedResources": group.included, "excludedResources": excluded(o, group),
        "labelSelector": selector, "includeClusterResources": group.cluster_resources,
        "snapshotVolumes": false, "defaultVolumesToFsBackup": false, "storageLocation": location(o, number, profile),
    });
    json!({"apiVersion": BACKUP.api_version, "kind": BACKUP.kind, "metadata": metadata, "spec": spec})
}

pub(super) fn restore(o: &Observed, group: &Group, index: usize, backup: &str) -> Value {
    // Velero refuses a type that is in both lists.
    let mut excluded = excluded(o, group);
    excluded.retain(|type_| NEVER_CAPTURED.contains(&&**type_) || !group.included.contains(type_));
    // With the namespaces, whoever can write to the store cannot have objects created anywhere else.
    let mut spec = json!({
        "backupName": backup, "includedNamespaces": group.namespaces, "includedResources": group.included,
        "excludedResources": excluded, "includeClusterResources": group.cluster_resources,
    });
    let optional = [
        ("labelSelector", json!(group.selector)),
        ("restoreStatus", json!(group.restore_status)),
        (
            "existingResourcePolicy",
            json!(group.overwrite.then_some("update")),
        ),
    ];
    for (field, value) in optional.into_iter().filter(|(_, value)| !value.is_null()) {
        spec[field] = value;
    }
    let metadata = metadata(o, o.kube_objects.namespace(), &restore_name(o, index));
    json!({"apiVersion": RESTORE.api_version, "kind": RESTORE.kind, "metadata": metadata, "spec": spec})
}

/// The warnings of a complete Restore. They name the objects that keep their old content. `own` are objects, as
/// `Kind:name`, that exist because the same workflow has created them.
pub(super) fn warnings(
    o: &Observed,
    restore: &Value,
    group: &Group,
    own: &[String],
) -> Option<String> {
    let subject = format!("Velero's Restore {}", name(restore));
    let Some(results) = o.kube_objects.results.get(name(restore)) else {
        return has_warnings(restore)
            .then(|| format!("the warnings of {subject} could not be read from the S3 store"));
    };
    let mut all = errors::warnings(results, &group.namespaces);
    // These differ between any two clusters.
    let expected = [
        "kube-root-ca.crt",
        "openshift-service-ca.crt",
        "Pod \"",
        "Pod:",
    ];
    all.retain(|warning| !expected.iter().any(|object| warning.contains(object)));
    all.retain(|it| {
        !own.iter()
            .any(|object| it.contains(&format!(" {object} already exists")))
    });
    // Velero looks in the capture for the PVCs of each pod. The VRG has restored those.
    all.retain(|it| !(it.starts_with("stat ") && it.contains("/resources/persistentvolume")));
    (!all.is_empty()).then(|| format!("{subject} reports: {}", errors::quote_all(&all)))
}

pub(super) fn has_warnings(request: &Value) -> bool {
    request["status"]["warnings"].as_u64() > Some(0)
}

/// How a Backup or Restore has ended, if it has. An error quotes Velero.
pub(super) fn result(o: &Observed, request: &Value) -> Option<Result<(), String>> {
    let (status, phase) = (&request["status"], phase(request));
    if phase == COMPLETED || !has_ended(phase) {
        return (phase == COMPLETED).then_some(Ok(()));
    }
    let own = items(&status["validationErrors"])
        .chain([&status["failureReason"]])
        .map(text);
    let mut all: Vec<String> = own
        .filter(|message| !message.is_empty())
        .map(Into::into)
        .collect();
    all.extend(
        o.kube_objects
            .results
            .get(name(request))
            .into_iter()
            .flat_map(errors::of),
    );
    let quoted = if all.is_empty() {
        "its errors could not be read from the S3 store".into()
    } else {
        errors::quote_all(&all)
    };
    let (kind, home, own) = (text(&request["kind"]), namespace(request), name(request));
    Some(Err(format!(
        "Velero's {kind} {home}/{own} is {phase}: {quoted} (details on that cluster: velero -n {home} {} describe {own} --details)",
        kind.to_lowercase()
    )))
}
