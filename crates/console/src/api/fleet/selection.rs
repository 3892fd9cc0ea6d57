//! The VMs that a preview is for.

use farshore_common::text::is_name;
use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::rule::{Restart, Window};
use farshore_site_recovery_api::zone_settings::annotations::VALIDATE;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::vm_refs;
use crate::api::protection::Protection;
use crate::error::{ApiError, Result};
use crate::hub;

/// The VMs to protect: either `vms`, or those of `namespaces` that match `selector`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VmSelection {
    pub source_cluster: String,
    /// Each as `namespace/name`.
    #[serde(default)]
    pub vms: Vec<String>,
    #[serde(default)]
    pub namespaces: Vec<String>,
    pub selector: Option<String>,
    pub group: Option<String>,
    /// Set for a rule, which needs `namespaces` and `group`.
    pub restart: Option<Restart>,
    pub window: Option<Window>,
    /// A rule always syncs online.
    pub sync_mode: SyncMode,
    /// With false, the objects around the VMs are not copied to the standby.
    pub copy_dependencies: Option<bool>,
}

impl VmSelection {
    /// The VMs that it names; none if it selects by namespace.
    pub fn named(&self) -> Result<Vec<VmRef>> {
        if self.vms.is_empty() == self.namespaces.is_empty() {
            return Err(ApiError::invalid("Set exactly one of vms and namespaces."));
        }
        if let Some(index) = self.namespaces.iter().position(|it| !is_name(it)) {
            return Err(ApiError::invalid(format!(
                "namespaces[{index}]: {:?} is not the name of a namespace.",
                self.namespaces[index]
            )));
        }
        if self.vms.is_empty() {
            return Ok(Vec::new());
        }
        if self.restart.is_some() || self.selector.is_some() {
            return Err(ApiError::invalid("restart and selector need namespaces."));
        }
        vm_refs(&self.vms)
    }

    pub fn mode(&self) -> SyncMode {
        match self.restart {
            Some(_) => SyncMode::Online,
            None => self.sync_mode,
        }
    }

    /// The request of a VM, for a dry run.
    pub fn request(&self, vm: &VmRef) -> Result<ProtectionRequest> {
        let one = Protection {
            vm_namespace: vm.namespace.clone(),
            vm_name: vm.name.clone(),
            source_cluster: self.source_cluster.clone(),
            sync_mode: self.mode(),
            copy_dependencies: self.copy_dependencies,
        };
        let metadata = json!({"generateName": "vm-", "annotations": {VALIDATE: "true"}});
        hub::parse(json!({"metadata": metadata, "spec": one.spec()}))
    }
}
