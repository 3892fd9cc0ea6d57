//! The preview for any number of VMs: totals, times and exceptions.

use farshore_client::protect::try_writes;
use farshore_common::meta;
use farshore_site_recovery_core::protection::SIDE_EFFECTS;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::fleet::preview::ByMessage;
use farshore_workloads::propose::protect::overlap;
use farshore_workloads::propose::protect::survey::Survey;
use farshore_workloads::propose::protect::vms::{Selection, missing_module};
use farshore_workloads::propose::{Blocker, BlockerKind};
use farshore_workloads::response_types;

use super::selection::VmSelection;
use super::{check_named, survey};
use crate::api::Call;
use crate::error::Result;

response_types! {
    /// What protecting the VMs would do if it started now.
    #[derive(Default)]
    pub struct ProtectionPreview {
        /// Why it would be refused as a whole.
        blockers: Vec<String>,
        /// The blockers, each with the input that it is about.
        problems: Vec<Blocker>,
        cautions: Vec<String>,
        /// Those of the cautions that suggest a typo: a namespace does not exist, or no VM matches.
        selection_warnings: Vec<String>,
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
    let mut intent = asked.intent()?;
    let zone = survey::zone_objects(&call).await?;
    let mut preview = ProtectionPreview {
        side_effects: SIDE_EFFECTS.map(String::from).into(),
        ..ProtectionPreview::default()
    };
    match (&asked.group, asked.rule()) {
        (Some(group), Some(rule)) => {
            let stored = meta::named(&zone.groups, group);
            let rule = rule.intent(group, stored);
            let mut proposal = rule.propose(&zone.zone, stored);
            try_writes(&call.hub().client, &mut proposal).await;
            preview.cautions = proposal.warnings;
            preview.problems = proposal.blockers;
            if preview
                .problems
                .iter()
                .any(|problem| problem.kind == BlockerKind::Invalid)
            {
                return Ok(preview.with_blockers());
            }
            intent.selection = Selection::Rule(rule.rule);
        }
        (None, _) => preview
            .cautions
            .push("A VM can fail over only once it is in a group.".into()),
        _ => {}
    }
    preview
        .problems
        .extend(missing_module(&zone.zone).map(Blocker::conflict));
    match Box::pin(survey::run(&call, &zone, &intent)).await? {
        Ok(survey) => preview.add(survey),
        Err(why) => {
            preview
                .cautions
                .push(format!("No preview is available. {why}"));
            preview.vms = asked.vms.clone();
        }
    }
    if let Ok(snapshot) = call.snapshot().await {
        let others = overlap::warnings(
            &snapshot.objects,
            &intent.namespaces(),
            Engine::SiteRecovery,
        );
        preview.cautions.extend(others);
    }
    if asked.restart.is_none() {
        let checked = check_named(&zone, &preview.vms, asked.group.as_deref());
        preview.problems.extend(checked.err());
    }
    Ok(preview.with_blockers())
}

impl ProtectionPreview {
    fn with_blockers(mut self) -> Self {
        self.blockers = self
            .problems
            .iter()
            .map(|problem| problem.message.clone())
            .collect();
        self
    }

    fn add(&mut self, survey: Survey) {
        let link = survey.link;
        let mut found = survey.sorted.preview;
        for vm in &survey.sorted.joining {
            let why = "It is protected already. Add it to the group afterwards.";
            found.warn(&vm.to_string(), why);
        }
        found.add(&survey.plans, &link);
        self.selection_warnings = survey.sorted.selection_warnings;
        self.cautions.extend_from_slice(&self.selection_warnings);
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
