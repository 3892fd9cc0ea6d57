//! The ReplicationSource and the ReplicationDestination of a PVC, with the objects that each needs.

use farshore_common::converge::Write;
use farshore_common::digest;
use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::object::{annotation, find, is_deleted, name, text, uid};
use farshore_common::users::{UserRanges, pod_user};
use farshore_common::{LABEL_LIMIT, meta};
use farshore_ramen_api::meta::annotations::DEPENDENTS;
use farshore_ramen_api::volsync::{KEY_SECRET, SUBMARINER};
use serde_json::{Value, json};

use super::objects::Mover;
use super::parts::{Parts, mover_name, replica_name};
use crate::kinds::{Kind, REPLICATION_DESTINATION, REPLICATION_SOURCE, SECRET, SERVICE_EXPORT};
use crate::policy::interval_seconds;
use crate::vrg::{Observed, Pass};

/// Annotation of a namespace: VolSync runs its pods as root there.
const PRIVILEGED_MOVERS: &str = "volsync.backube/privileged-movers";

/// RamenDR's manual trigger that ends the schedule.
pub(super) const STOP_SCHEDULE: &str = "PREPARE-FOR-FINAL-SYNC-STOP-SCHEDULING";
/// And the one that sends the last writes.
pub(super) const FINAL_SYNC: &str = "vrg-final-sync";

/// What a mover is for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Side {
    Source,
    Destination,
    /// A destination with a key that no source has. Its pod gets the replica bound, and nothing is written.
    LockedDestination,
}

/// A cron schedule that runs at least once in each interval. An error is a clause.
pub(super) fn schedule(o: &Observed) -> Result<String, String> {
    let mut specs = o.vrg.spec.async_.iter();
    let seconds = specs.find_map(|it| interval_seconds(&it.scheduling_interval));
    Ok(match seconds.unwrap_or_default() / 60 {
        ..=0 => return Err("VolSync needs a schedulingInterval above 0m".into()),
        minutes @ ..60 => format!("*/{minutes} * * * *"),
        minutes @ ..1440 => format!("0 */{} * * *", minutes / 60),
        minutes => format!("0 0 */{} * *", (minutes / 1440).min(28)),
    })
}

fn uses_submariner(o: &Observed) -> bool {
    meta::annotation(&o.vrg.metadata, SUBMARINER) == "true"
}

/// VolSync's name for the Service of a destination. It replaces a name that does not fit by its CRC-32.
fn service_name(parts: &Parts) -> String {
    const PREFIX: &str = "volsync-rsync-tls-dst-";
    let mover = mover_name(&parts.pvc);
    if PREFIX.len() + mover.len() <= LABEL_LIMIT {
        return format!("{PREFIX}{mover}");
    }
    format!("{PREFIX}{:08x}", crc32fast::hash(mover.as_bytes()))
}

/// Keeps the source as it should be, if the standby has told its address. It reads the PVC `claim`.
pub(super) fn ensure_source(
    pass: &mut Pass,
    parts: &Parts,
    class: &str,
    claim: &str,
    trigger: &Value,
) {
    let (o, pvc) = (pass.o, &parts.pvc);
    let told = (parts.peer()).and_then(|it| Some(it.rsync_tls.as_ref()?.address.as_str()));
    let known = (parts.source).map(|it| text(&it.spec["rsyncTLS"]["address"]));
    let Some(address) = told.or(known) else {
        return;
    };
    // A new source would take over the snapshot of a deleted one, and report its data as newer than they are.
    let leftover = format!("volsync-{}-src", mover_name(pvc));
    if parts.source.is_none() && find(&o.volsync.snapshots, &pvc.namespace, &leftover).is_some() {
        return pass.volsync_waits(format!(
            "VolumeSnapshot {}/{leftover} of an earlier source still exists",
            pvc.namespace
        ));
    }
    let mut spec =
        json!({"sourcePVC": claim, "trigger": trigger, "rsyncTLS": {"address": address}});
    // CephFS mounts a snapshot read-only at once, and copies all of it for any other access mode.
    let driver = (parts.storage_class()).map_or("", |it| text(&it["provisioner"]));
    if driver.ends_with("cephfs.csi.ceph.com") {
        spec["rsyncTLS"]["accessModes"] = json!(["ReadOnlyMany"]);
    }
    ensure(pass, parts, Side::Source, class, spec);
}

/// Whether a relocation's final sync would begin after every other.
pub(super) fn is_stopped(parts: &Parts) -> bool {
    match parts.source {
        Some(source) => source.is_idle_after(STOP_SCHEDULE),
        None => parts.was_deleted(),
    }
}

/// Whether a destination is a [`Side::LockedDestination`].
pub(super) fn is_locked(destination: &Mover) -> bool {
    text(&destination.spec["rsyncTLS"]["keySecret"]).contains("-vs-secret-lock-")
}

/// Keeps the destination as it should be. Returns its address.
pub(super) fn ensure_destination(
    pass: &mut Pass,
    parts: &Parts,
    class: &str,
    side: Side,
) -> Option<String> {
    let (path, exported) = (parts.pvc.path(), uses_submariner(pass.o));
    let is_locked = side == Side::LockedDestination;
    let type_ = if exported || is_locked {
        "ClusterIP"
    } else {
        "LoadBalancer"
    };
    let mut spec =
        json!({"rsyncTLS": {"destinationPVC": replica_name(&parts.pvc), "serviceType": type_}});
    let settings = pass.o.volsync.spec.iter();
    let annotations = settings
        .map(|spec| &spec.service_annotations)
        .find(|all| !all.is_empty());
    // Null gives VolSync's defaults back.
    spec["rsyncTLS"]["serviceAnnotations"] = json!(annotations);
    ensure(pass, parts, side, class, spec);
    let destination = parts.destination.filter(|it| !is_deleted(*it))?;
    if let Some(why) = destination.error() {
        pass.volsync_waits(format!("ReplicationDestination {path} reports \"{why}\""));
    }
    let listener = destination.status.rsync_tls.as_ref();
    let Some(address) = listener.and_then(|it| it.address.clone()) else {
        pass.volsync_waits(format!(
            "ReplicationDestination {path} has no address (it needs a running VolSync, and a load balancer for its Service)"
        ));
        return None;
    };
    let within = &parts.pvc.namespace;
    Some(match exported {
        true => format!("{}.{within}.svc.clusterset.local", service_name(parts)),
        false => address,
    })
}

fn ensure(pass: &mut Pass, parts: &Parts, side: Side, class: &str, mut spec: Value) {
    let (o, pvc) = (pass.o, &parts.pvc);
    let Some(key) = &o.volsync.key else {
        let within = &o.operator_namespace;
        return pass.volsync_waits(format!("the hub has not sent Secret {within}/{KEY_SECRET}"));
    };
    let (sources, destinations) = (&o.volsync.sources, &o.volsync.destinations);
    let (kind, all, infix, key_suffix) = match side {
        Side::Source => (REPLICATION_SOURCE, sources, "src", ""),
        Side::Destination => (REPLICATION_DESTINATION, destinations, "dst", ""),
        Side::LockedDestination => (REPLICATION_DESTINATION, destinations, "lock", "/locked"),
    };
    // A new name makes VolSync restart its pod, which reads the key only once.
    let suffix = format!("-vs-secret-{infix}-{}", key.id());
    let secret = derived(&pvc.name, &suffix, NAME_LIMIT);
    let mut configs = o.volsync.spec.iter().flat_map(|it| &it.mover_config);
    let config = configs.find(|it| pvc.is(&it.pvc_namespace, &it.pvc_name));
    let mover = &mut spec["rsyncTLS"];
    mover["copyMethod"] = json!("Snapshot");
    mover["volumeSnapshotClassName"] = json!(class);
    mover["keySecret"] = json!(secret);
    mover["moverSecurityContext"] = json!(config.and_then(|it| it.mover_security_context.as_ref()));
    mover["moverServiceAccount"] = json!(config.and_then(|it| it.mover_service_account.as_ref()));
    // Such a mover has permissions of its own, which may allow any user.
    let is_exempt = !mover["moverServiceAccount"].is_null()
        || (o.cluster_namespace(&pvc.namespace))
            .is_some_and(|found| annotation(found, PRIVILEGED_MOVERS) == "true");
    if !is_exempt && let Some(ranges) = o.user_ranges(&pvc.namespace) {
        fit_user(&mut mover["moverSecurityContext"], &ranges);
    }
    let found = match find(all, &pvc.namespace, &mover_name(pvc)) {
        None => {
            let manifest =
                json!({"metadata": parts.metadata(&mover_name(pvc)), "spec": without_nulls(spec)});
            return pass.write([Write::create(kind, manifest)]);
        }
        Some(other) if !o.owns(other) => {
            let (kind, path) = (kind.kind, pvc.path());
            return pass.volsync_fails(format!("{kind} {path} exists, and is not this VRG's"));
        }
        Some(found) if is_deleted(found) => return,
        Some(found) => found,
    };
    for field in ["moverSecurityContext", "serviceAnnotations"] {
        if let Some(wanted) = spec["rsyncTLS"].get_mut(field) {
            remove_others(wanted, &found.spec["rsyncTLS"][field]);
        }
    }
    let content = json!({"stringData": {"psk.txt": key.for_pvc(&(pvc.path() + key_suffix))}});
    let mut dependents = vec![(SECRET, secret, content)];
    if side == Side::Destination && uses_submariner(o) {
        dependents.push((SERVICE_EXPORT, service_name(parts), json!({})));
    }
    // The operator may not read Secrets, so it records what it has created. VolSync reports one that was deleted.
    let created = digest::of(&json!(Vec::from_iter(dependents.iter().map(|it| &it.1))));
    let is_new = annotation(found, DEPENDENTS) != created;
    if is_new || found.error().is_some() {
        for (dependent, name, mut manifest) in dependents {
            manifest["metadata"] = parts.metadata(&name);
            manifest["metadata"]["ownerReferences"] = json!([owner(kind, found)]);
            pass.write([Write::create(dependent, manifest)]);
        }
    }
    if is_new || !has(&found.spec, &spec) {
        let patch = json!({"metadata": {"annotations": {DEPENDENTS: created}}, "spec": spec});
        pass.write([Write::patch(kind, found, patch)]);
    }
}

/// One `moverConfig` serves both sites, and OpenShift refuses a user or a group outside the namespace's ranges.
fn fit_user(context: &mut Value, ranges: &UserRanges) {
    let configured = context["runAsUser"].as_i64();
    let user = pod_user(Some(ranges), configured);
    if configured != Some(user) {
        let mut fields = context.as_object().cloned().unwrap_or_default();
        fields.insert("runAsUser".into(), user.into());
        fields.remove("fsGroup");
        *context = fields.into();
    }
}

fn owner(kind: Kind, mover: &Mover) -> Value {
    json!({"apiVersion": kind.api_version, "kind": kind.kind, "name": name(mover), "uid": uid(mover)})
}

/// Whether a merge patch would change nothing.
fn has(live: &Value, patch: &Value) -> bool {
    match patch {
        Value::Object(fields) => fields.iter().all(|(key, value)| has(&live[key], value)),
        value => live == value,
    }
}

/// Makes a merge patch remove the fields that it does not have.
fn remove_others(patch: &mut Value, live: &Value) {
    if let (Value::Object(wanted), Value::Object(live)) = (patch, live) {
        for (key, value) in live {
            remove_others(wanted.entry(key).or_insert(Value::Null), value);
        }
    }
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let set = fields.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(set.map(|(key, it)| (key, without_nulls(it))).collect())
        }
        value => value,
    }
}

/// Deletes a source or a destination. Returns whether there is none.
pub(super) fn delete(pass: &mut Pass, kind: Kind, mover: Option<&Mover>) -> bool {
    let live = mover.filter(|it| !is_deleted(*it));
    pass.write(live.map(|it| Write::delete(kind, it)));
    mover.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mover_runs_as_a_user_that_its_namespace_allows() {
        let ranges = UserRanges {
            users: "5000/100".into(),
            ..UserRanges::default()
        };
        let allowed = json!({"runAsUser": 5001, "fsGroup": 5001});
        for (mut context, fitted) in [
            (Value::Null, json!({"runAsUser": 5000})),
            (
                json!({"runAsUser": 999, "runAsGroup": 999, "fsGroup": 999}),
                json!({"runAsUser": 5000, "runAsGroup": 999}),
            ),
            (allowed.clone(), allowed),
        ] {
            fit_user(&mut context, &ranges);
            assert_eq!(context, fitted);
        }
    }
}
