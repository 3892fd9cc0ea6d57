//! The admission webhooks of a workload cluster: what each verdict of `farshore_site_recovery_core::admission` depends
//! on is read here, live, and nothing else.

use std::sync::Arc;

use farshore_common::Seen;
use farshore_runtime::frame::Frame;
use farshore_runtime::webhook::{CERT_DIR, FACT_LIMIT, Webhooks};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::admission::{
    Asked, Change, OwnIdentities, Requester, Subjects, Verdict, drbd_resource, eviction, migration,
    virtual_machine,
};
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::vm;
use serde_json::Value;

/// Users and groups, separated by commas, that the zone's kubeconfig authenticates as here.
const MANAGER_USERS: &str = "MANAGER_USERS";
const MANAGER_GROUPS: &str = "MANAGER_GROUPS";

/// What is asked at which path. The paths stand in the chart's ValidatingWebhookConfiguration.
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
    Webhooks::new()
        .on("/drbdresources", with!(resource))
        .on("/virtualmachines", with!(machine))
        .on("/virtualmachineinstancemigrations", with!(migrate))
        .on("/evictions", with!(evict))
}

/// A fact that the verdict does not depend on.
fn unasked<T>() -> Seen<T> {
    Seen::Unknown("it was not read".into())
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

    /// The DRBDResource of a VM; one that stays before one that is leaving.
    async fn resource_of(&self, namespace: &str, vm: &str) -> Seen<DRBDResource> {
        let of_vm = |r: DRBDResource| (r.spec.vm_ref.name == vm).then_some(r);
        match self.frame.own(namespace).look_some("", of_vm).await {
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
        let ports: Vec<i32> = new.spec.all_volumes().map(|v| v.port).collect();
        let rival = |r: DRBDResource| {
            let shares = r.spec.all_volumes().any(|v| ports.contains(&v.port));
            shares.then_some(r)
        };
        look.frame.own("").look_some("", rival).await
    } else {
        unasked()
    };
    let ours = look.ours(&asked.by);
    drbd_resource::judge(&asked, &drbd_resource::Facts { ours, others })
}

async fn machine(look: &Look, asked: Asked<Value>) -> Verdict {
    let ours = look.ours(&asked.by);
    let (vm, matters) = match &asked.change {
        Change::Create { new } => (new, !vm::is_halted(new)),
        Change::Update { old, .. } | Change::Delete { old } => (old, true),
    };
    let resource = if matters && !asked.passes() && !ours.has(&asked.by) {
        let (namespace, name) = (metadata(vm, "namespace"), metadata(vm, "name"));
        look.resource_of(namespace, name).await
    } else {
        unasked()
    };
    virtual_machine::judge(&asked, &virtual_machine::Facts { ours, resource })
}

async fn migrate(look: &Look, asked: Asked<Value>) -> Verdict {
    let mut facts = migration::Facts {
        vm: unasked(),
        resource: unasked(),
    };
    if let Change::Create { new } = &asked.change {
        let namespace = metadata(new, "namespace");
        let instance = new.pointer("/spec/vmiName").and_then(Value::as_str);
        if let Some(instance) = instance.filter(|i| !i.is_empty()) {
            let vms = look.frame.local(VM, namespace);
            (facts.vm, facts.resource) =
                futures::join!(vms.look(instance), look.resource_of(namespace, instance));
        }
    }
    migration::judge(&asked, &facts)
}

async fn evict(look: &Look, asked: Asked<Value>) -> Verdict {
    let mut facts = eviction::Facts {
        pod: Seen::Absent,
        resources: unasked(),
    };
    if let Change::Create { new } = &asked.change {
        let (namespace, name) = (metadata(new, "namespace"), metadata(new, "name"));
        facts.resources = look.frame.own(namespace).look_all("").await;
        if facts.resources.present().is_some_and(|all| !all.is_empty()) {
            facts.pod = look.frame.own(namespace).look(name).await;
        }
    }
    eviction::judge(&asked, &facts)
}

fn metadata<'a>(object: &'a Value, field: &str) -> &'a str {
    let metadata = object.get("metadata").and_then(|m| m.get(field));
    metadata.and_then(Value::as_str).unwrap_or_default()
}
