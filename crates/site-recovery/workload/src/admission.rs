//! The admission webhooks of a workload cluster: what each verdict of `farshore_site_recovery_core::admission` depends
//! on is read here, live, and nothing else. Only the search for a port or a claim among all DRBDResources uses the cache.

mod snapshots;

use std::sync::Arc;

use farshore_common::{Seen, object};
use farshore_runtime::frame::{Frame, Index, Own};
use farshore_runtime::webhook::{CERT_DIR, FACT_LIMIT, Mutation, Webhooks};
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use farshore_site_recovery_core::admission::{
    Asked, Change, OwnIdentities, Requester, Subjects, Verdict, claim, deletion, drbd_resource,
    manifest, migration, restored_volume, unasked, virtual_machine,
};
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::protection::manifest::copy;
use farshore_site_recovery_core::vm;
use kube::{CustomResourceExt, ResourceExt};
use serde_json::Value;

use crate::indexes::{BY_CLAIM, BY_PORT, BY_VM};

/// Users and groups, separated by commas, that the zone's kubeconfig authenticates as here.
const MANAGER_USERS: &str = "MANAGER_USERS";
const MANAGER_GROUPS: &str = "MANAGER_GROUPS";

/// What is asked at which path. The paths stand in the chart's webhook configurations.
pub fn webhooks(frame: &Frame) -> Webhooks {
    let process = frame.process();
    let names = |variable: &str| {
        let list = process.env.get(variable).map_or("", String::as_str);
        let names = list.split(',').map(str::trim).filter(|n| !n.is_empty());
        names.map(str::to_owned).collect()
    };
    let manager = Subjects {
        users: names(MANAGER_USERS),
        groups: names(MANAGER_GROUPS),
    };
    if manager == Subjects::default() && process.env.contains_key(CERT_DIR) {
        tracing::warn!(
            "neither {MANAGER_USERS} nor {MANAGER_GROUPS} is set, so every user is treated as the zone's manager"
        );
    }
    let look = Arc::new(Look {
        frame: frame.with_read_timeout(FACT_LIMIT),
        manager,
    });
    macro_rules! with {
        ($answer:path) => {{
            let look = look.clone();
            move |asked| {
                let look = look.clone();
                async move { $answer(&look, asked).await }
            }
        }};
    }
    let manifests = with!(apply_manifest);
    let volumes = with!(restore_volume);
    let contents = with!(snapshots::complete);
    let clones = with!(snapshots::begin_clone);
    Webhooks::new()
        .mutating("/snapshotcontents", move |asked: Asked<Value>, _| {
            contents(asked)
        })
        .mutating("/pendingclones", move |asked: Asked<Value>, _| {
            clones(asked)
        })
        .mutating("/virtualmachinemanifests", move |asked: Asked<Value>, _| {
            manifests(asked)
        })
        .mutating("/restoredvolumes", move |asked: Asked<Value>, _| {
            volumes(asked)
        })
        .on("/drbdresources", with!(resource))
        .on("/virtualmachines", with!(machine))
        .on("/virtualmachineinstancemigrations", with!(migrate))
        .on("/virtualmachinesnapshots", with!(snapshots::judge))
        .on("/persistentvolumeclaims", with!(delete_claim))
        .on("/claimsizes", with!(resize_claim))
        .on("/claimusers", with!(use_claim))
        .on("/namespaces", with!(delete_namespace))
        .on("/customresourcedefinitions", with!(delete_definition))
        .on("/evictions", with!(evict))
}

struct Look {
    frame: Frame,
    manager: Subjects,
}

impl Look {
    /// The product as far as this requester is concerned. As long as nobody has said who the manager is,
    /// whoever asks may be it, and to refuse the manager would stop protection and failover.
    fn ours(&self, by: &Requester) -> OwnIdentities {
        let mut manager = self.manager.clone();
        if manager == Subjects::default() {
            manager.users.insert(by.username.clone());
        }
        OwnIdentities::on_workload(manager)
    }

    async fn count<K: Own>(&self) -> Seen<usize> {
        let all = self.frame.own::<K>("");
        all.look_some("", |_| Some(())).await.map(Vec::len)
    }

    /// The mirror that keeps the VM of this resource stopped. It is only for a warning, so one that cannot be read is none.
    async fn stopped_group(&self, resource: &DRBDResource) -> Option<String> {
        let vm = resource.vm();
        let stopped = |mirror: ProtectionGroup| {
            (mirror.lists(&vm) && !mirror.runs(&vm)).then_some(mirror.metadata.name?)
        };
        let mirrors = self.frame.own("");
        mirrors
            .look_some(&mirror_selector(), stopped)
            .await
            .present()?
            .first()
            .cloned()
    }

    /// The DRBDResources that have one of these values. Each pod that starts asks this, so they are searched in the cache.
    async fn with_volume(
        &self,
        namespace: &str,
        index: Index,
        values: Vec<String>,
    ) -> Seen<Vec<DRBDResource>> {
        let cached = self.frame.cached().own::<DRBDResource>(namespace).shared();
        let place = |found: Arc<DRBDResource>| Some((found.namespace()?, found.name_any()));
        match cached.by(index, values).look_some("", place).await {
            Seen::Present(places) => {
                let live = self.frame.own(namespace).by_each(Index::NAME, places);
                live.look_all("").await
            }
            other => other.map_into(|_| Vec::new()),
        }
    }

    /// Whether a VM has the marks of a request that protects another VM.
    async fn is_copy(&self, vm: &Value, own: &Seen<DRBDResource>) -> bool {
        let request = object::label(vm, labels::PROTECTION_REQUEST).to_owned();
        if request.is_empty() || !own.is_absent() {
            return false;
        }
        let selector = format!("{}={request}", labels::PROTECTION_REQUEST);
        let resources = self.frame.own::<DRBDResource>("");
        let found = resources.look_all(&selector).await;
        let mut all = found.present().into_iter().flatten();
        all.any(|resource| resource.vm().to_string() != object::path(vm))
    }

    /// A VM without the marks that it has only inherited, and its DRBDResource.
    async fn with_resource(
        &self,
        namespace: &str,
        name: &str,
    ) -> (Seen<Value>, Seen<DRBDResource>) {
        let vms = self.frame.local(VM, namespace);
        let (mut found, resource): (Seen<Value>, _) =
            futures::join!(vms.look(name), self.resource_of(namespace, name));
        if let Seen::Present(vm) = &mut found
            && self.is_copy(vm, &resource).await
        {
            copy::release(vm);
        }
        (found, resource)
    }

    /// The DRBDResource of a VM; one that stays before one that is leaving.
    async fn resource_of(&self, namespace: &str, vm: &str) -> Seen<DRBDResource> {
        let of_vm = self.frame.own::<DRBDResource>(namespace).by(BY_VM, [vm]);
        match of_vm.look_all("").await {
            Seen::Present(mut all) => {
                all.sort_by_key(|r| r.metadata.deletion_timestamp.is_some());
                all.into_iter().next().map_or(Seen::Absent, Seen::Present)
            }
            Seen::Absent => Seen::Absent,
            Seen::Unknown(why) => Seen::Unknown(why),
        }
    }
}

async fn resource(look: &Look, asked: Asked<DRBDResource>) -> Verdict {
    let takes_ports = match &asked.change {
        Change::Create { new } => Some(new),
        Change::Update { old, new } => (old.spec.volumes != new.spec.volumes
            || old.spec.joining != new.spec.joining)
            .then_some(new),
        Change::Delete { .. } => None,
    };
    let others = if let Some(new) = takes_ports {
        let ports = new.spec.all_volumes().map(|v| v.port.to_string());
        look.with_volume("", BY_PORT, ports.collect()).await
    } else {
        unasked()
    };
    let ours = look.ours(&asked.by);
    drbd_resource::judge(&asked, &drbd_resource::Facts { ours, others })
}

async fn apply_manifest(look: &Look, asked: Asked<Value>) -> Mutation {
    let (Change::Create { new: vm } | Change::Update { old: vm, .. } | Change::Delete { old: vm }) =
        &asked.change;
    let resource = look
        .resource_of(object::namespace(vm), object::name(vm))
        .await;
    let is_copy = look.is_copy(vm, &resource).await;
    let facts = virtual_machine::Facts {
        ours: look.ours(&asked.by),
        resource,
        stopped_group: None,
    };
    manifest::admit(&asked, &facts, is_copy)
}

async fn restore_volume(look: &Look, asked: Asked<Value>) -> Mutation {
    let patch = restored_volume::admit(&asked, &look.ours(&asked.by));
    (Verdict::default(), patch)
}

async fn machine(look: &Look, asked: Asked<Value>) -> Verdict {
    let ours = look.ours(&asked.by);
    let (vm, matters) = match &asked.change {
        Change::Create { new } => (new, !vm::is_halted(new)),
        Change::Update { old, .. } | Change::Delete { old } => (old, true),
    };
    let resource = if matters && !virtual_machine::passes(&asked, &ours) {
        let (namespace, name) = (object::namespace(vm), object::name(vm));
        look.resource_of(namespace, name).await
    } else {
        unasked()
    };
    if look.is_copy(vm, &resource).await {
        return Verdict::default();
    }
    let starts = matches!(&asked.change, Change::Update { old, new } if vm::is_halted(old) && !vm::is_halted(new));
    let stopped_group = match resource.present().filter(|_| starts) {
        Some(resource) => look.stopped_group(resource).await,
        None => None,
    };
    virtual_machine::judge(
        &asked,
        &virtual_machine::Facts {
            ours,
            resource,
            stopped_group,
        },
    )
}

async fn delete_claim(look: &Look, asked: Asked<Value>) -> Verdict {
    let Some(old) = deletion::judged(&asked, &look.ours(&asked.by)) else {
        return Verdict::default();
    };
    let resources = look.frame.own(object::namespace(old));
    let resources = resources.look_all("").await;
    claim::deleted(old, &resources)
}

async fn resize_claim(_: &Look, asked: Asked<Value>) -> Verdict {
    claim::resized(&asked)
}

async fn use_claim(look: &Look, asked: Asked<Value>) -> Verdict {
    let ours = look.ours(&asked.by).has(&asked.by);
    let Some((user, claims)) = claim::taken(&asked).filter(|_| !ours) else {
        return Verdict::default();
    };
    let namespace = object::namespace(user);
    let names = Vec::from_iter(claims.iter().map(ToString::to_string));
    let resources = look.with_volume(namespace, BY_CLAIM, names).await;
    let Some((backing, resource)) = resources
        .present()
        .and_then(|all| claim::backed(&claims, all))
    else {
        return Verdict::default();
    };
    let vms = look.frame.local(VM, namespace);
    claim::used(user, backing, &vms.look(&resource.spec.vm_ref.name).await)
}

async fn delete_namespace(look: &Look, asked: Asked<Value>) -> Verdict {
    let Some(old) = deletion::judged(&asked, &look.ours(&asked.by)) else {
        return Verdict::default();
    };
    let name = object::name(old);
    let resources = look.frame.own(if deletion::may_be_ours(name) {
        ""
    } else {
        name
    });
    deletion::site_namespace(old, &resources.look_all("").await)
}

async fn delete_definition(look: &Look, asked: Asked<Value>) -> Verdict {
    let Some(old) = deletion::judged(&asked, &look.ours(&asked.by)) else {
        return Verdict::default();
    };
    let objects = match object::name(old) {
        name if name == DRBDResource::crd_name() => look.count::<DRBDResource>().await,
        name if name == ProtectionGroup::crd_name() => look.count::<ProtectionGroup>().await,
        _ => return Verdict::default(),
    };
    deletion::definition(old, &objects)
}

async fn migrate(look: &Look, asked: Asked<Value>) -> Verdict {
    let mut facts = migration::Facts {
        vm: unasked(),
        resource: unasked(),
    };
    if let Change::Create { new } = &asked.change {
        let namespace = object::namespace(new);
        let instance = new.pointer("/spec/vmiName").and_then(Value::as_str);
        if let Some(instance) = instance.filter(|i| !i.is_empty()) {
            (facts.vm, facts.resource) = look.with_resource(namespace, instance).await;
        }
    }
    migration::judge(&asked, &facts)
}

async fn evict(look: &Look, asked: Asked<Value>) -> Verdict {
    crate::placement::evict(&look.frame, asked).await
}
