//! `preview`, `failover` and `failback`: show the plan, ask, and make the request.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use farshore_common::{CauseKind, conditions, words};
use farshore_site_recovery_api::conditions::failover::TARGET_RUNNING;
use farshore_site_recovery_api::conditions::zone::AUTHENTICATION_FAILED;
use farshore_site_recovery_api::failover_request::{
    FailoverRequestSpec, FailoverState, FailoverType,
};
use farshore_site_recovery_api::meta::annotations::FAILBACK;
use farshore_site_recovery_api::{
    FailoverRequest, LocalRef, ProtectionGroup, ProtectionZone, VmRef,
};
use farshore_site_recovery_core::failover::plan::{WHOLE, for_display};
use farshore_site_recovery_core::zone::access::only_kubeconfigs_fail;
use farshore_workloads::action::Action;
use farshore_workloads::assess::Severity;
use farshore_workloads::assess::site_recovery::assess;
use farshore_workloads::board::objects::id;
use farshore_workloads::points::parse_vm;
use kube::ResourceExt;
use serde_json::json;

use super::failover_status::{self, has_ended, history};
use super::options::WaitOptions;
use super::session::{Session, draft, title};
use crate::cluster::name;
use crate::exit::{Exit, advise};
use crate::output::{self, Confirmation};
use crate::{plan, time};

#[derive(clap::Args)]
pub struct Preview {
    /// Name of the group
    #[arg(value_parser = name)]
    pub group: String,
    /// Cluster to fail over to
    #[arg(long, value_name = "CLUSTER")]
    pub to: String,
    #[command(flatten)]
    pub options: FailoverOptions,
}

#[derive(clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Failover {
    /// Name of the group
    #[arg(required = true, value_parser = name)]
    pub group: Option<String>,
    /// Cluster to fail over to
    #[arg(long, required = true, value_name = "CLUSTER")]
    pub to: Option<String>,
    /// Fail over only this VM of the group; the others keep running. Can be repeated
    #[arg(long = "vm", value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = parse_vm)]
    vms: Vec<VmRef>,
    #[command(flatten)]
    pub start: StartOptions,
    #[command(subcommand)]
    pub verb: Option<failover_status::Verb>,
}

#[derive(clap::Args)]
pub struct Failback {
    /// Name of the group
    #[arg(value_parser = name)]
    pub group: String,
    /// Print the preview and change nothing; exits with 4 if the failback would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    pub dry_run: bool,
    #[command(flatten)]
    pub start: StartOptions,
}

#[derive(clap::Args)]
pub struct FailoverOptions {
    /// `planned` needs both sites and loses no data; `unplanned` skips a lost site and may lose its last writes
    #[arg(long = "type", value_name = "TYPE", value_parser = kind(), default_value = "planned")]
    pub kind: FailoverType,
    /// Override the safety check; if unplanned, also accept the loss that a workload needs to start, such as inconsistent disks
    #[arg(long)]
    pub force: bool,
    /// If another group blocks this one, wait for it instead of ending as Blocked
    #[arg(long)]
    pub queue: bool,
    /// Timeout of the failover itself, from 1m to 24h [default: the zone's]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    budget: Option<Duration>,
    /// Reason, recorded for audits
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// The members that fail over; empty for all. `node evacuate` shares these flags, and has no `--vm`.
    #[arg(skip)]
    pub vms: Vec<VmRef>,
}

pub fn kind() -> impl TypedValueParser<Value = FailoverType> {
    PossibleValuesParser::new(["planned", "unplanned"]).map(|typed: String| match typed.as_str() {
        "unplanned" => FailoverType::Unplanned,
        _ => FailoverType::Planned,
    })
}

#[derive(clap::Args)]
pub struct StartOptions {
    #[command(flatten)]
    pub options: FailoverOptions,
    /// Skip the preview, for example when the zone manager is down
    #[arg(long)]
    pub skip_preview: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

/// A request that has not been made yet.
pub struct Review {
    pub request: FailoverRequest,
    pub steps: Vec<String>,
    /// A warning, or why it must not be made.
    pub verdict: anyhow::Result<Option<String>>,
}

impl FailoverOptions {
    async fn request(
        &self,
        session: &Session,
        group: &str,
        to: &str,
    ) -> anyhow::Result<FailoverRequest> {
        session.get::<ProtectionGroup>(group).await?;
        session.peer_of(to)?;
        let budget = self
            .budget
            .map(|it| time::within("--budget", it, "1m", "24h"));
        let spec = FailoverRequestSpec {
            protection_group_ref: LocalRef { name: group.into() },
            target_cluster: to.into(),
            failover_type: self.kind,
            force: self.force,
            drain_timeout_seconds: None,
            hooks: None,
            queue: self.queue,
            timeout_seconds: budget.transpose()?,
            reason: self.reason.clone(),
            point: None,
            vms: (!self.vms.is_empty()).then(|| self.vms.clone()),
            skip_undo_point: None,
            fail_back: None,
            abort: false,
        };
        let metadata = json!({ "generateName": format!("{group}-to-{to}-") });
        Ok(draft(&session.namespace, metadata, json!(spec))?)
    }

    /// Prints the preview, and changes nothing.
    pub async fn plan(&self, session: &Session, group: &str, to: &str) -> anyhow::Result<()> {
        let advice = "To fail over without a preview, add --skip-preview to the failover command.";
        let lines = match planned(session, &self.request(session, group, to).await?).await {
            Err(error) if Exit::of(&error) == Exit::Error => return Err(advise(&error, advice)),
            lines => lines?,
        };
        let (obstacle, why) = obstacle(&lines).unzip();
        let steps = Vec::from_iter(lines.iter().map(|line| for_display(line)));
        let text = format!("{}\nNothing was changed.", plan_text(&steps));
        session.print(&json!({ "plan": lines, "obstacle": obstacle }), &text)?;
        why.map_or(Ok(()), |why| Err(Exit::Refused.because(why)))
    }
}

/// The lines of the plan.
async fn planned(session: &Session, request: &FailoverRequest) -> anyhow::Result<Vec<String>> {
    let lines = plan::plan(&session.cluster.client, request).await;
    let mut lines = lines.map_err(|error| session.cluster.failed(error))?;
    lines.retain(|line| line != WHOLE);
    Ok(lines)
}

fn plan_text(steps: &[String]) -> String {
    format!("Preview:\n- {}", steps.join("\n- "))
}

/// The line that keeps a plan from being sure to complete, and what that means.
fn obstacle(lines: &[String]) -> Option<(String, &'static str)> {
    let found = assess(lines);
    let find = |severity| Some(found.first(severity)?.message.clone());
    let blocked = "the failover would not complete now; see the preview above";
    let undecided = "the outcome of the failover is not known yet; preview again in a few seconds";
    let certain = find(Severity::Refused)
        .or_else(|| find(Severity::Stalls))
        .zip(Some(blocked));
    certain.or_else(|| find(Severity::Unknown).zip(Some(undecided)))
}

impl Preview {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        self.options.plan(session, &self.group, &self.to).await
    }
}

impl Failover {
    pub async fn run(mut self, session: &Session) -> anyhow::Result<()> {
        self.start.options.vms = self.vms;
        match (self.verb, self.group, self.to) {
            (Some(verb), None, None) if !self.start.waiting.wait => verb.run(session).await,
            (None, Some(group), Some(to)) => self.start.fail_over(session, &group, &to).await,
            _ => Err(Exit::Usage.because(
                "put status, list or abort directly after `failover`, before names and flags",
            )),
        }
    }
}

/// The last of a group's requests, the oldest first, that has moved VMs.
fn last_move(history: &[FailoverRequest]) -> Option<&FailoverRequest> {
    let moved = |request: &&FailoverRequest| {
        let status = request.status.as_ref();
        let runs_there = status.is_some_and(|s| conditions::is_true(&s.conditions, TARGET_RUNNING));
        let source = status.and_then(|s| s.source_cluster.as_ref());
        let is_restore_in_place =
            request.point().is_some() && source == Some(&request.spec.target_cluster);
        // A restore and its own failback together move nothing.
        !(is_restore_in_place || request.has_failed_back() || request.follows_restore())
            && (runs_there || status.is_some_and(|s| s.state == Some(FailoverState::Completed)))
    };
    history.iter().rfind(moved)
}

/// The cluster that a failback leaves, or why there is none.
fn failback_source(history: &[FailoverRequest]) -> Result<String, String> {
    let last = last_move(history).ok_or("has no completed failover on record")?;
    if last.annotations().contains_key(FAILBACK) {
        return Err(format!(
            "has already failed back to {}",
            last.spec.target_cluster
        ));
    }
    Ok(last.spec.target_cluster.clone())
}

/// Why the hub cannot use a cluster of the zone, if the cause does not suggest a lost site.
fn access_fault(zone: &ProtectionZone) -> Option<CauseKind> {
    let mut conditions = zone.status.iter().flat_map(|status| &status.conditions);
    if conditions.any(|c| c.reason == AUTHENTICATION_FAILED) {
        return Some(CauseKind::Unauthorized);
    }
    only_kubeconfigs_fail(zone).then_some(CauseKind::Kubeconfig)
}

/// Whether the request may be made, and with which warning. In a disaster, a plan that is missing, late or too long
/// does not keep it out: the manager checks everything again when it carries it out.
fn check_plan(
    plan: anyhow::Result<Vec<String>>,
    kind: FailoverType,
    zone_fault: Option<CauseKind>,
) -> anyhow::Result<Option<String>> {
    let unplanned = kind == FailoverType::Unplanned;
    let lines = match plan {
        Ok(lines) => lines,
        Err(error) if Exit::of(&error) != Exit::Error => return Err(error),
        Err(error) if unplanned => {
            return Ok(Some(format!(
                "{error:#}\nYou can still request the failover. If the zone manager is down, the failover starts when the manager is back, unless you abort it."
            )));
        }
        Err(error) => {
            return Err(advise(
                &error,
                "Nothing was changed. To fail over without a preview, add --skip-preview.",
            ));
        }
    };
    let found = assess(&lines);
    let advice = match zone_fault {
        Some(CauseKind::Unauthorized) => {
            " A cluster rejects the zone's credential, so it is up and its VMs still run. Renew the credential first with `tsrctl zone-credential rotate`."
        }
        Some(_) => {
            " The hub cannot use a cluster's kubeconfig or certificate, so its VMs may still run. Fix that first; the `status` command shows how."
        }
        None if unplanned => "",
        None => " If the source site is lost, add --type unplanned.",
    };
    if found.first(Severity::Refused).is_some() {
        return Err(Exit::Refused.because(format!(
            "the failover would not complete, so it was not requested; see the preview above.{advice} To request it anyway, add --skip-preview."
        )));
    }
    Ok(found
        .first(Severity::Stalls)
        .map(|_| format!("the failover would not complete now.{advice}")))
}

impl StartOptions {
    pub fn is_planned(&self) -> bool {
        self.options.kind == FailoverType::Planned
    }

    /// The first flag that was given and that only a group of VMs has.
    pub fn group_flag(&self) -> Option<&'static str> {
        let options = &self.options;
        let flags = [
            ("--queue", options.queue),
            ("--budget", options.budget.is_some()),
        ];
        flags.into_iter().find(|flag| flag.1).map(|flag| flag.0)
    }

    /// The request for a group with its plan, for a caller that shows several plans together.
    pub async fn review(&self, session: &Session, group: &str, to: &str) -> anyhow::Result<Review> {
        let request = self.options.request(session, group, to).await?;
        let (mut steps, mut verdict) = (Vec::new(), Ok(None));
        if !self.skip_preview {
            let plan = planned(session, &request).await;
            steps.extend(plan.iter().flatten().map(|line| for_display(line)));
            verdict = check_plan(plan, self.options.kind, access_fault(&session.zone));
        }
        Ok(Review {
            request,
            steps,
            verdict,
        })
    }

    /// The request for a group, after its plan was shown and checked.
    pub(super) async fn prepare(
        &self,
        session: &Session,
        group: &str,
        to: &str,
    ) -> anyhow::Result<FailoverRequest> {
        let review = self.review(session, group, to).await?;
        if !review.steps.is_empty() {
            output::note(&session.in_context(&plan_text(&review.steps)));
        }
        if let Some(warning) = review.verdict? {
            output::note(&session.in_context(&format!("warning: {warning}")));
        }
        Ok(review.request)
    }

    pub async fn fail_over(&self, session: &Session, group: &str, to: &str) -> anyhow::Result<()> {
        session.announce();
        let request = self.prepare(session, group, to).await?;
        self.submit(session, &request).await
    }

    pub async fn fail_back(
        &self,
        session: &Session,
        group: &str,
        dry_run: bool,
    ) -> anyhow::Result<()> {
        let found: ProtectionGroup = session.get(group).await?;
        let earlier: Vec<FailoverRequest> = history(session, Some(group)).await?;
        let divided = found.status.filter(|status| !status.away_vms.is_empty());
        let from = match (failback_source(&earlier), divided) {
            // The rest follows the VMs that have failed back. Without any record, the VMs that are away return.
            (Err(why), Some(status)) => {
                let last = last_move(&earlier).map(|it| it.spec.target_cluster.clone());
                match last.or(status.active_cluster) {
                    Some(home) => Ok(session.peer_of(&home)?.to_owned()),
                    None => Err(why),
                }
            }
            (from, _) => from,
        };
        let from = from.map_err(|why| {
            let why = format!("cannot fail back: group {group} {why}. Choose the target yourself");
            let next = format!("failover {} --to CLUSTER", session.group(group));
            session.error(Exit::Refused, &why, &next)
        })?;
        let to = session.peer_of(&from)?;
        if dry_run {
            return self.options.plan(session, group, to).await;
        }
        session.announce();
        let mut request = self.prepare(session, group, to).await?;
        request.metadata.annotations = Some([(FAILBACK.to_owned(), "true".to_owned())].into());
        self.submit(session, &request).await
    }

    pub(super) fn confirm(&self, what: &str, to: &str, is_forced: bool) -> anyhow::Result<()> {
        let forced = if is_forced { ", forced" } else { "" };
        let question = format!("Fail over {what} to {to} ({}{forced})?", self.options.kind);
        self.confirmation.ask(&question)
    }

    async fn submit(&self, session: &Session, request: &FailoverRequest) -> anyhow::Result<()> {
        let spec = &request.spec;
        let (group, to) = (&*spec.protection_group_ref.name, &spec.target_cluster);
        if spec.failover_type == FailoverType::Unplanned {
            output::note(&format!(
                "warning: if {} is only disconnected, its VMs keep running and both sites write (split brain).",
                session.peer_of(to)?
            ));
        }
        // Only advice: a list that cannot be read keeps no failover out.
        let earlier = history::<FailoverRequest>(session, Some(group)).await;
        for other in earlier.iter().flatten().filter(|it| !has_ended(*it)) {
            output::note(&format!(
                "warning: {} ({}) is unfinished and runs first. If it was a mistake, abort it. Run: {}",
                title(other),
                other.spec.failover_type,
                session.command(&format!("abort {}", other.name_any()))
            ));
        }
        let what = match &spec.vms {
            Some(vms) => format!(
                "VM {} of group {group}",
                words::list_by(vms, VmRef::to_string)
            ),
            None => format!("group {group}"),
        };
        self.confirm(&what, to, spec.force)?;
        let made = session.submit(request).await;
        let made = match made.map_err(|error| session.cluster.failed(error)) {
            Err(error) if Exit::of(&error) == Exit::Unreachable => {
                let why =
                    format!("{error:#}\nThe request may have been created. Check before you retry");
                let id = Some(id::<ProtectionGroup>(&session.namespace, group));
                let next = session.spell(&Action::History { id });
                return Err(Exit::Unreachable.because(format!("{why}. Run: {next}")));
            }
            made => made?,
        };
        if self.waiting.wait {
            output::note(&format!("{} created", title(&made)));
            return failover_status::report(session, made, self.waiting).await;
        }
        session.done(&made, "created")?;
        let again = session.command(&session.following(&made));
        output::note(&format!("To follow it, run: {again}"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_core::failover::plan::{ENDS, UNDECIDED, WAITS};

    use super::*;

    #[test]
    fn the_lack_of_a_plan_does_not_keep_an_unplanned_failover_out_but_a_refusal_does() {
        let none = || Err(anyhow::anyhow!("the preview is incomplete"));
        let warning = check_plan(none(), FailoverType::Unplanned, None)
            .unwrap()
            .unwrap();
        assert!(warning.contains("incomplete"), "{warning}");
        assert!(check_plan(none(), FailoverType::Planned, None).is_err());
        assert!(
            check_plan(
                Err(Exit::Refused.because("no")),
                FailoverType::Unplanned,
                None
            )
            .is_err()
        );
    }

    #[test]
    fn a_failback_returns_a_restore_only_if_that_has_changed_the_site() {
        let restored = json!({"type": "PointRestored", "status": "True", "reason": "PointRestored", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        for (source, expected) in [("east", Some("west")), ("west", None)] {
            let request = json!({
                "metadata": {}, "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
                "status": {"state": "Completed", "sourceCluster": source, "point": "one", "conditions": [restored]},
            });
            let found = failback_source(&[serde_json::from_value(request).unwrap()]);
            assert_eq!(found.ok().as_deref(), expected);
        }
    }

    #[test]
    fn a_plan_whose_end_is_not_known_yet_is_no_success() {
        let mut lines = vec!["Expected downtime: 5 s".to_owned()];
        assert_eq!(obstacle(&lines), None);
        lines.insert(0, format!("{UNDECIDED} east is lost is not known yet"));
        assert!(obstacle(&lines).unwrap().1.contains("preview again"));
    }

    #[test]
    fn a_cluster_that_refuses_the_credential_is_not_taken_for_lost() {
        let usable = json!({"type": "ClusterUsable.east", "status": "False", "reason": AUTHENTICATION_FAILED, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let zone =
            json!({"metadata": {}, "spec": {"clusters": []}, "status": {"conditions": [usable]}});
        let fault = access_fault(&serde_json::from_value(zone).unwrap());
        let advice = check_plan(Ok(vec![WAITS.into()]), FailoverType::Planned, fault)
            .unwrap()
            .unwrap();
        assert!(
            advice.contains("rotate") && !advice.contains("unplanned"),
            "{advice}"
        );
    }

    #[test]
    fn only_a_plan_that_is_sure_to_fail_is_refused_and_the_way_past_it_is_named() {
        let of = |line: &str| check_plan(Ok(vec![line.into()]), FailoverType::Unplanned, None);
        assert!(of(&format!("{UNDECIDED} east: {ENDS}Failed")).is_ok());
        let refusal = of(ENDS).unwrap_err().to_string();
        assert!(refusal.contains("--skip-preview"), "{refusal}");
    }
}
