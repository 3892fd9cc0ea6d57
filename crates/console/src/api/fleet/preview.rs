//! The preview for any number of VMs: totals, times and exceptions.

use farshore_api::protection_request::SyncMode;
use farshore_site_recovery_core::protection::SIDE_EFFECTS;
use farshore_workloads::fleet::{self, AT_A_TIME};
use farshore_workloads::response_types;
use http::StatusCode;
use kube::ResourceExt;

use super::rule::{self, NewRule};
use super::selection::VmSelection;
use super::survey::{ByMessage, Sorted, Zone};
use super::{find_group, group_exists, too_many};
use crate::api::Call;
use crate::error::{ApiError, Result};

response_types! {
    /// What protecting the VMs would do if it started now.
    #[derive(Default)]
    pub struct ProtectionPreview {
        /// Why it would be refused as a whole.
        blockers: Vec<String>,
        cautions: Vec<String>,
        /// Null if the cluster cannot be read.
        totals: Option<ProtectionTotals>,
        /// The VMs that get a request, as `namespace/name`.
        vms: Vec<String>,
        /// The VMs that are left out.
        refused: Vec<VmException>,
        warnings: Vec<VmException>,
        /// What holds for every protected VM.
        side_effects: Vec<String>,
    }

    /// The numbers of a preview.
    #[derive(Default)]
    pub struct ProtectionTotals {
        matching: usize,
        /// Those that are protected already, or have begun.
        requested: usize,
        /// Those that get a request and run.
        restarts: usize,
        at_a_time: usize,
        /// Without the guest's boot.
        longest_downtime_seconds: i64,
        /// Without any wait for a window or a stop.
        seconds_until_protected: i64,
        sync_bytes: i64,
        /// Null if the link has not been measured; the times then assume one.
        link_bytes_per_second: Option<i64>,
    }

    /// A message, with the VMs that it is about.
    pub struct VmException {
        message: String,
        vms: Vec<String>,
    }
}

pub async fn of(call: Call, asked: VmSelection) -> Result<ProtectionPreview> {
    let named = asked.named()?;
    let zone = Zone::read(&call).await?;
    let mut preview = ProtectionPreview {
        side_effects: SIDE_EFFECTS.map(String::from).into(),
        ..ProtectionPreview::default()
    };
    let at_a_time = preview.check_group(&call, &zone, &asked).await?;
    preview.blockers.extend(zone.missing_module());
    match zone.sort(&call, &asked, &named).await {
        Ok(mut sorted) => {
            preview.cautions.extend(sorted.validate(&call).await);
            preview.add(sorted, &zone, &asked, at_a_time);
        }
        Err(error) if error.is(StatusCode::BAD_REQUEST) => return Err(error),
        // A user may protect VMs without the permission to read the cluster's Secret.
        Err(error) => {
            let why = format!("No preview is available. {}", error.message);
            preview.cautions.push(why);
            preview.vms = asked.vms.clone();
        }
    }
    if asked.restart.is_none() {
        let none = || "There is no VM to protect.".to_owned();
        let why = too_many(preview.vms.len(), &zone.requests);
        let why = preview.vms.is_empty().then(none).or(why);
        preview.blockers.extend(why);
    }
    Ok(preview)
}

impl ProtectionPreview {
    /// Checks the group and its rule. Returns how many VMs would restart at a time.
    async fn check_group(
        &mut self,
        call: &Call,
        zone: &Zone,
        asked: &VmSelection,
    ) -> Result<usize> {
        let Some(name) = &asked.group else {
            if asked.restart.is_some() {
                return Err(ApiError::invalid("group: is required with restart."));
            }
            let why = "A VM can fail over only once it is in a group.";
            self.cautions.push(why.into());
            return Ok(AT_A_TIME);
        };
        let group = find_group(call, name).await?;
        let Some(restart) = asked.restart else {
            self.blockers.extend(group.map(|_| group_exists(name)));
            return Ok(AT_A_TIME);
        };
        let new = NewRule {
            namespaces: asked.namespaces.clone(),
            selector: asked.selector.clone(),
            source_cluster: asked.source_cluster.clone(),
            restart,
            window: asked.window.clone(),
            copy_dependencies: asked.copy_dependencies,
        };
        match rule::check(call, name, group.as_ref(), &new).await {
            Ok(warnings) => self.cautions.extend(warnings),
            Err(refusal) if refusal.code < 500 => self.blockers.push(refusal.message),
            Err(error) => return Err(error),
        }
        // The rule follows its group, so it would take other VMs than those of this preview.
        let own = zone.groups.iter().find(|it| it.name_any() == *name);
        let active = own.and_then(|it| it.status.as_ref()?.active_cluster.as_ref());
        if let Some(active) = active.filter(|it| **it != asked.source_cluster) {
            self.blockers.push(format!(
                "Group {name} is active on {active}. Choose that cluster, or another group."
            ));
        }
        let Some(old) = rule::stored(&group.unwrap_or_default())? else {
            return Ok(AT_A_TIME);
        };
        if (&old.namespaces, &old.selector) != (&new.namespaces, &new.selector) {
            self.cautions.push(format!(
                "This replaces the rule of group {name}, for {}. Its members stay.",
                fleet::selection(&old)
            ));
        }
        Ok(old.concurrent_restarts())
    }

    fn add(&mut self, mut sorted: Sorted, zone: &Zone, asked: &VmSelection, at_a_time: usize) {
        let example = sorted.new.first().map(|(request, _)| request);
        let link = zone.link(&asked.source_cluster, example);
        let (mut restarts, mut disks) = (Vec::new(), Vec::new());
        for (_, plan) in &sorted.new {
            if !plan.refused.is_empty() {
                sorted.refused.add(&plan.vm, plan.refused.join(" "));
                continue;
            }
            self.vms.push(plan.vm.clone());
            for warning in plan.warnings().filter(|it| !SIDE_EFFECTS.contains(it)) {
                sorted.warnings.add(&plan.vm, warning);
            }
            if let Some(sync) = &plan.sync {
                disks.extend_from_slice(&sync.disks);
                restarts.extend((!sync.is_off).then(|| sync.restart_seconds()));
            }
        }
        let sync = link.seconds(&disks);
        let stopped = match asked.mode() {
            SyncMode::Offline => sync,
            SyncMode::Online => 0,
        };
        let longest = restarts.iter().max().map(|it| it.saturating_add(stopped));
        self.totals = Some(ProtectionTotals {
            matching: sorted.matching,
            requested: sorted.requested,
            restarts: restarts.len(),
            at_a_time,
            longest_downtime_seconds: longest.unwrap_or(0),
            seconds_until_protected: fleet::seconds(&restarts, sync, at_a_time),
            sync_bytes: disks.iter().copied().fold(0, i64::saturating_add),
            link_bytes_per_second: link.measured.map(|it| it.bytes_per_second),
        });
        self.refused = exceptions(sorted.refused);
        self.warnings = exceptions(sorted.warnings);
    }
}

fn exceptions(all: ByMessage) -> Vec<VmException> {
    let exception = |(message, vms)| VmException { message, vms };
    all.0.into_iter().map(exception).collect()
}
