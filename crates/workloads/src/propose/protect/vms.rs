//! Which VMs to protect, and the request of each.

use std::collections::BTreeSet;

use farshore_common::text::is_name;
use farshore_common::{conditions, words};
use farshore_site_recovery_api::conditions::zone::{MODULE_MISSING, READY};
use farshore_site_recovery_api::meta::annotations::REUSE_STANDBY;
use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef, names,
};
use farshore_site_recovery_core::rule::request::naming;
use farshore_site_recovery_core::rule::selector::Selector;
use serde_json::{Value, json};

use crate::board::objects::namespace_of;
use crate::propose::proposal::Blocker;
use crate::propose::request::manifest;

/// A zone's objects on the hub.
#[derive(Clone, Debug)]
pub struct ZoneObjects {
    pub zone: ProtectionZone,
    pub requests: Vec<ProtectionRequest>,
    pub groups: Vec<ProtectionGroup>,
    pub policies: Vec<DRBDReplicationPolicy>,
}

/// Why no VM of the zone can be protected: its nodes lack DRBD.
pub fn missing_module(zone: &ProtectionZone) -> Option<String> {
    let ready = conditions::get(&zone.status.as_ref()?.conditions, READY)?;
    (ready.reason == MODULE_MISSING).then(|| ready.message.clone())
}

#[derive(Clone, Debug)]
pub enum Selection {
    Named(Vec<VmRef>),
    /// Those that match now.
    Matching {
        namespaces: Vec<String>,
        selector: Option<String>,
    },
    /// Those that the group's rule would protect.
    Rule(Rule),
}

/// The fields of a request that you can choose.
#[derive(Clone, Debug, Default)]
pub struct RequestOptions {
    pub online: bool,
    pub skips_dependencies: bool,
    pub reuses_standby: bool,
    pub policy: Option<String>,
    pub source_node: Option<String>,
    pub target_node: Option<String>,
}

impl RequestOptions {
    /// The manifest of a VM's request, with a name that is not taken in the zone's namespace.
    pub fn request(
        &self,
        namespace: &str,
        (source, vm): (&str, &VmRef),
        is_taken: impl Fn(&str) -> bool,
    ) -> Value {
        let mut metadata = naming(vm, is_taken);
        metadata["namespace"] = namespace.into();
        if self.reuses_standby {
            metadata["annotations"] = json!({ REUSE_STANDBY: "true" });
        }
        let mode = if self.online {
            SyncMode::Online
        } else {
            SyncMode::Offline
        };
        let mut spec = json!({ "vmName": vm.name, "vmNamespace": vm.namespace, "sourceCluster": source, "syncMode": mode });
        if self.skips_dependencies {
            spec["copyDependencies"] = false.into();
        }
        if let Some(name) = &self.policy {
            spec["replicationPolicyRef"] = json!({ "name": name });
        }
        for (field, node) in [
            ("sourceNode", &self.source_node),
            ("targetNode", &self.target_node),
        ] {
            if let Some(node) = node {
                spec["placement"][field] = json!(node);
            }
        }
        manifest::<ProtectionRequest>(metadata, spec)
    }
}

#[derive(Clone, Debug)]
pub struct ProtectVms {
    /// The cluster that runs them.
    pub source: String,
    pub selection: Selection,
    pub group: Option<String>,
    pub options: RequestOptions,
}

impl ProtectVms {
    /// The namespaces of the VMs, each once.
    pub fn namespaces(&self) -> Vec<&str> {
        let all: BTreeSet<&str> = match &self.selection {
            Selection::Named(vms) => vms.iter().map(|vm| vm.namespace.as_str()).collect(),
            Selection::Matching { namespaces, .. } | Selection::Rule(Rule { namespaces, .. }) => {
                namespaces.iter().map(String::as_str).collect()
            }
        };
        all.into_iter().collect()
    }

    pub(super) fn selector_text(&self) -> &str {
        match &self.selection {
            Selection::Named(_) => "",
            Selection::Matching { selector, .. } | Selection::Rule(Rule { selector, .. }) => {
                selector.as_deref().unwrap_or_default()
            }
        }
    }

    pub(super) fn selector(&self) -> Result<Selector, Blocker> {
        Selector::parse(self.selector_text())
            .map_err(|why| Blocker::invalid("selector", format!("The selector is invalid: {why}.")))
    }

    /// The cluster of the standbys, or the input that is wrong.
    pub fn target<'a>(&self, zone: &'a ProtectionZone) -> Result<&'a str, Blocker> {
        check_namespaces(&self.namespaces())?;
        self.selector()?;
        match zone.spec.clusters.as_slice() {
            [source, target] | [target, source] if source.name == self.source => Ok(&target.name),
            _ => Err(Blocker::invalid(
                "sourceCluster",
                format!(
                    "The source cluster must be one of {}.",
                    words::list(&zone.cluster_names())
                ),
            )),
        }
    }

    /// The manifest of one VM's request.
    pub fn request(
        &self,
        zone: &ProtectionZone,
        vm: &VmRef,
        is_taken: impl Fn(&str) -> bool,
    ) -> Value {
        (self.options).request(namespace_of(zone), (&self.source, vm), is_taken)
    }
}

/// Refuses an empty list, and what is not the name of a namespace.
pub(super) fn check_namespaces(namespaces: &[impl AsRef<str>]) -> Result<(), Blocker> {
    if namespaces.is_empty() {
        return Err(Blocker::invalid(
            "namespaces",
            "Name at least one namespace.",
        ));
    }
    match namespaces.iter().find(|name| !is_label(name.as_ref())) {
        Some(wrong) => Err(Blocker::invalid(
            "namespaces",
            format!(
                "{:?} is not the name of a namespace, which has up to 63 lower-case letters, digits and '-'.",
                wrong.as_ref()
            ),
        )),
        None => Ok(()),
    }
}

/// Whether it can name a namespace or a group.
pub(super) fn is_label(name: &str) -> bool {
    is_name(name) && names::fits_label(name) && !name.contains('.')
}
