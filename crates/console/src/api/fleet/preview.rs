//! The preview for any number of VMs: totals, times and exceptions.

use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_core::protection::SIDE_EFFECTS;
use farshore_workloads::fleet;
use farshore_workloads::fleet::preview::ByMessage;
use farshore_workloads::response_types;
use http::StatusCode;
use kube::ResourceExt;

use super::rule::{self, NewRule};
use super::selection::VmSelection;
use super::survey::{Survey, Zone};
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
    let rule = preview.check_group(&call, &zone, &asked).await?;
    preview.blockers.extend(zone.missing_module());
    match zone.survey(&call, &asked, &named, rule.as_ref()).await {
        Ok(mut survey) => {
            preview.cautions.extend(survey.validate(&call).await);
            preview.add(survey, &zone, &asked);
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
    /// Checks the group and its rule. Returns the rule that it would have, if one is asked for.
    async fn check_group(
        &mut self,
        call: &Call,
        zone: &Zone,
        asked: &VmSelection,
    ) -> Result<Option<Rule>> {
        let Some(name) = &asked.group else {
            if asked.restart.is_some() {
                return Err(ApiError::invalid("group: is required with restart."));
            }
            let why = "A VM can fail over only once it is in a group.";
            self.cautions.push(why.into());
            return Ok(None);
        };
        let group = find_group(call, name).await?;
        let Some(restart) = asked.restart else {
            self.blockers.extend(fleet::check_group_name(name).err());
            self.blockers.extend(group.map(|_| group_exists(name)));
            return Ok(None);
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
        let mut whole = new.rule()?;
        let Some(old) = group.and_then(|it| it.spec.rule) else {
            return Ok(Some(whole));
        };
        if (&old.namespaces, &old.selector) != (&new.namespaces, &new.selector) {
            self.cautions.push(format!(
                "This replaces the rule of group {name}, for {}. Its members stay.",
                fleet::selection(&old)
            ));
        }
        whole.max_concurrent_restarts = old.max_concurrent_restarts;
        Ok(Some(whole))
    }

    fn add(&mut self, survey: Survey, zone: &Zone, asked: &VmSelection) {
        let link = zone.link(&asked.source_cluster, survey.requests.first());
        let mut found = survey.sorted.preview;
        for vm in &survey.sorted.joining {
            let why = "It is protected already. Add it to the group afterwards.";
            found.warn(&vm.to_string(), why);
        }
        found.add(&survey.plans, &link);
        self.cautions.extend(survey.sorted.cautions);
        self.totals = Some(ProtectionTotals {
            matching: found.matching,
            requested: found.requested,
            restarts: found.restarts,
            at_a_time: found.at_a_time(),
            longest_downtime_seconds: found.longest_downtime_seconds,
            seconds_until_protected: found.seconds_until_protected,
            sync_bytes: found.disks.iter().copied().fold(0, i64::saturating_add),
            link_bytes_per_second: link.measured.map(|it| it.bytes_per_second),
        });
        self.vms = found.new;
        self.refused = exceptions(found.refused);
        self.warnings = exceptions(found.warnings);
    }
}

fn exceptions(all: ByMessage) -> Vec<VmException> {
    let exception = |(message, vms)| VmException { message, vms };
    all.into_iter().map(exception).collect()
}
