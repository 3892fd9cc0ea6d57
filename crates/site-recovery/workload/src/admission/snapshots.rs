//! The webhooks for KubeVirt's snapshots, clones and restores.

use farshore_common::kind::{Kind, PERSISTENT_VOLUME_CLAIM, STORAGE_CLASS};
use farshore_common::{Cause, Seen, object};
use farshore_runtime::webhook::Mutation;
use farshore_site_recovery_core::admission::snapshot::{self, Facts, Storage};
use farshore_site_recovery_core::admission::{Asked, Change, Reason, Refusal, Verdict};
use farshore_site_recovery_core::kinds::{
    SNAPSHOT_CLASS, STORAGE_PROFILE, VM_CLONE, VM_CLONE_ALPHA, VM_SNAPSHOT,
};
use serde_json::{Value, json};

use super::Look;

pub(super) async fn judge(look: &Look, asked: Asked<Value>) -> Verdict {
    let mut facts = facts(look, snapshot::subject(&asked)).await;
    // A clone that cannot be read back would stay pending for ever.
    if let Change::Create { new } = &asked.change
        && new["kind"] == VM_CLONE.kind
        && facts.resource.present().is_some()
        && let Seen::Unknown(why) = stored_clone(look, new).await
    {
        facts.storage = Err(why);
    }
    let mut verdict = snapshot::judge(&asked, &facts);
    if let Change::Create { new } = &asked.change
        && let Some(name) = new["spec"]["virtualMachineSnapshotName"].as_str()
        && verdict.is_allowed()
    {
        let snapshots = look
            .frame
            .local::<Value>(VM_SNAPSHOT, object::namespace(new));
        let restore = snapshot::judge_restore(&snapshots.look(name).await);
        verdict.refusal = restore.refusal;
        verdict.warnings.extend(restore.warnings);
    }
    verdict
}

pub(super) async fn complete(look: &Look, asked: Asked<Value>) -> Mutation {
    let Change::Create { new } = &asked.change else {
        return Mutation::default();
    };
    match snapshot::complete(new, &facts(look, snapshot::subject(&asked)).await) {
        Ok(patch) => (Verdict::default(), patch),
        Err(verdict) => (verdict, Vec::new()),
    }
}

/// The snapshot has a fixed name and belongs to the clone, so the request may fail or be repeated.
pub(super) async fn begin_clone(look: &Look, asked: Asked<Value>) -> Mutation {
    let (Change::Update { new, .. }, false) = (&asked.change, asked.dry_run) else {
        return Mutation::default();
    };
    let clone = match snapshot::pending_clone(new, stored_clone(look, new).await) {
        Ok(clone) => clone,
        Err(verdict) => return (verdict, Vec::new()),
    };
    let facts = facts(look, snapshot::vm_named_by(&clone)).await;
    let manifest = match snapshot::for_clone(&clone, &facts) {
        Ok(manifest) => manifest,
        Err(verdict) => return (verdict, Vec::new()),
    };
    let snapshots = look
        .frame
        .local::<Value>(VM_SNAPSHOT, object::namespace(&clone));
    if let Err(error) = snapshots.create(&manifest).await {
        let refusal = Some(Refusal {
            reason: Reason::Unavailable,
            message: format!("cannot create the clone's snapshot: {error}"),
            field: None,
        });
        return (
            Verdict {
                refusal,
                warnings: Vec::new(),
            },
            Vec::new(),
        );
    }
    let patch =
        json!({"op": "add", "path": "/status/snapshotName", "value": object::name(&manifest)});
    (Verdict::default(), vec![patch])
}

async fn stored_clone(look: &Look, reviewed: &Value) -> Seen<Value> {
    let kind = match reviewed["apiVersion"] == VM_CLONE_ALPHA.api_version {
        true => VM_CLONE_ALPHA,
        false => VM_CLONE,
    };
    let clones = look.frame.local::<Value>(kind, object::namespace(reviewed));
    clones.look(object::name(reviewed)).await
}

async fn facts(look: &Look, vm: Option<(&str, &str)>) -> Facts {
    let mut facts = Facts {
        vm: Seen::Absent,
        resource: Seen::Absent,
        storage: Ok(Storage::default()),
    };
    if let Some((namespace, name)) = vm {
        (facts.vm, facts.resource) = look.with_resource(namespace, name).await;
        if let Some(resource) = facts.resource.present() {
            let claims = Vec::from_iter(resource.spec.all_volumes().map(|v| v.pvc_name.clone()));
            facts.storage = storage(look, namespace, &claims).await;
        }
    }
    facts
}

async fn storage(look: &Look, namespace: &str, names: &[String]) -> Result<Storage, Cause> {
    let of_namespace = look
        .frame
        .local::<Value>(PERSISTENT_VOLUME_CLAIM, namespace);
    let mut claims = Vec::new();
    for name in names {
        claims.extend(of_namespace.look(name).await.known()?);
    }
    Ok(Storage {
        claims,
        classes: all(look, STORAGE_CLASS).await?,
        profiles: all(look, STORAGE_PROFILE).await?,
        snapshot_classes: all(look, SNAPSHOT_CLASS).await?,
    })
}

async fn all(look: &Look, kind: Kind) -> Result<Vec<Value>, Cause> {
    let found = look.frame.local::<Value>(kind, "").look_if_served("").await;
    Ok(found.known()?.unwrap_or_default())
}
