//! The VMs that a preview is for.

use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::rule::{Restart, Window};
use farshore_workloads::fleet::check_selector;
use farshore_workloads::propose::Blocker;
use farshore_workloads::propose::protect::vms::{ProtectVms, Selection};
use schemars::JsonSchema;
use serde::Deserialize;

use super::rule::NewRule;
use super::{request_options, vm_refs};
use crate::error::{ApiError, Result};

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
    /// Of a rule: label selectors, in the order in which their VMs start.
    pub start_order: Option<Vec<String>>,
    /// With false, a rule is refused if its group has one for other VMs.
    pub replace_rule: Option<bool>,
    /// A rule always syncs online.
    pub sync_mode: SyncMode,
    /// With false, the objects around the VMs are not copied to the standby.
    pub copy_dependencies: Option<bool>,
}

impl VmSelection {
    /// Without its rule.
    pub fn intent(&self) -> Result<ProtectVms> {
        if self.vms.is_empty() == self.namespaces.is_empty() {
            return Err(ApiError::invalid("Set exactly one of vms and namespaces."));
        }
        if self.restart.is_some() && self.group.is_none() {
            return Err(Blocker::invalid("group", "A rule needs a group.").into());
        }
        check_selector(self.selector.as_deref().unwrap_or_default())
            .map_err(|why| Blocker::invalid("selector", format!("Shorten it: {why}.")))?;
        let selection = if self.vms.is_empty() {
            Selection::Matching {
                namespaces: self.namespaces.clone(),
                selector: self.selector.clone(),
            }
        } else if self.restart.is_some() || self.selector.is_some() {
            return Err(ApiError::invalid("restart and selector need namespaces."));
        } else {
            Selection::Named(vm_refs(&self.vms)?)
        };
        let mut options = request_options(self.sync_mode, self.copy_dependencies);
        options.online |= self.restart.is_some();
        Ok(ProtectVms {
            source: self.source_cluster.clone(),
            selection,
            group: self.group.clone(),
            options,
        })
    }

    pub fn rule(&self) -> Option<NewRule> {
        Some(NewRule {
            namespaces: self.namespaces.clone(),
            selector: self.selector.clone(),
            source_cluster: self.source_cluster.clone(),
            restart: self.restart?,
            window: self.window.clone(),
            copy_dependencies: self.copy_dependencies,
            start_order: self.start_order.clone(),
            replace_rule: self.replace_rule,
        })
    }
}
