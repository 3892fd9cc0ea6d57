//! `pgctl plan`, `failover` and `failback`: show the plan, ask, and make the request.

use std::time::Duration;

use farshore_api::conditions::failover::TARGET_RUNNING;
use farshore_api::conditions::zone::AUTHENTICATION_FAILED;
use farshore_api::failover_request::{FailoverRequestSpec, FailoverState, FailoverType};
use farshore_api::meta::annotations::FAILBACK;
use farshore_api::{FailoverRequest, LocalRef, ProtectionGroup, ProtectionZone};
use farshore_common::{CauseKind, conditions};
use farshore_site_recovery_core::failover::plan::{WHOLE, for_display};
use farshore_site_recovery_core::zone::access::only_kubeconfigs_fail;
use farshore_workloads::assess::Severity;
use farshore_workloads::assess::site_recovery::assess;
use kube::ResourceExt;
use serde_json::json;

use super::failover_status;
use super::options::WaitOptions;
use super::session::{Session, title};
use crate::cluster::name;
use crate::exit::{Exit, advise};
use crate::output::{self, Confirmation};
use crate::{plan, time};

#[derive(clap::Args)]
pub struct Plan {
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
    /// Print the plan and change nothing; exits with 4 if the failback would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_plan"])]
    pub dry_run: bool,
    #[command(flatten)]
    pub start: StartOptions,
}

#[derive(clap::Args)]
pub struct FailoverOptions {
    /// `planned` needs both sites and loses no data; `unplanned` skips a lost site and may lose its last writes
    #[arg(
        long = "type",
        value_name = "TYPE",
        value_enum,
        default_value = "planned"
    )]
    kind: Kind,
    /// Override the safety check; if unplanned, also accept outdated or inconsistent disks
    #[arg(long)]
    force: bool,
    /// If another group blocks this one, wait for it instead of ending as Blocked
    #[arg(long)]
    queue: bool,
    /// Timeout of the failover itself, from 1m to 1h [default: the zone's]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    budget: Option<Duration>,
    /// Reason, recorded for audits
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Kind {
    Planned,
    Unplanned,
}

#[derive(clap::Args)]
pub struct StartOptions {
    #[command(flatten)]
    pub options: FailoverOptions,
    /// Skip the plan, for example when the zone manager is down
    #[arg(long)]
    pub skip_plan: bool,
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
        session: &Session<'_>,
        group: &str,
        to: &str,
    ) -> anyhow::Result<FailoverRequest> {
        session.get::<ProtectionGroup>(group).await?;
        session.peer_of(to)?;
        let spec = FailoverRequestSpec {
            protection_group_ref: LocalRef { name: group.into() },
            target_cluster: to.into(),
            failover_type: match self.kind {
                Kind::Planned => FailoverType::Planned,
                Kind::Unplanned => FailoverType::Unplanned,
            },
            force: self.force,
            drain_timeout_seconds: None,
            hooks: None,
            queue: self.queue,
            timeout_seconds: self
                .budget
                .map(|budget| time::within("--budget", budget, "1m", "1h"))
                .transpose()?,
            reason: self.reason.clone(),
            abort: false,
        };
        let mut request = FailoverRequest::new("", spec);
        request.metadata.name = None;
        request.metadata.generate_name = Some(format!("{group}-to-{to}-"));
        request.metadata.namespace = Some(session.namespace.clone());
        Ok(request)
    }
}

/// The lines of the plan, and their text for the terminal.
async fn planned(
    session: &Session<'_>,
    request: &FailoverRequest,
) -> anyhow::Result<(Vec<String>, String)> {
    let cluster = &session.hub.cluster;
    let mut lines = plan::plan(&cluster.client, request)
        .await
        .map_err(|e| cluster.failed(e))?;
    lines.retain(|line| line != WHOLE);
    let shown = Vec::from_iter(lines.iter().map(|line| for_display(line)));
    let text = format!("Plan:\n- {}", shown.join("\n- "));
    Ok((lines, text))
}

/// The line that keeps a plan from being sure to complete, and what that means.
fn obstacle(lines: &[String]) -> Option<(String, &'static str)> {
    let found = assess(lines);
    let find = |severity| Some(found.first(severity)?.message.clone());
    let blocked = "the failover would not complete now; see the plan above";
    let undecided = "the outcome of the failover is not known yet; plan again in a few seconds";
    let certain = find(Severity::Refused)
        .or_else(|| find(Severity::Stalls))
        .zip(Some(blocked));
    certain.or_else(|| find(Severity::Unknown).zip(Some(undecided)))
}

impl Plan {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let request = self.options.request(session, &self.group, &self.to).await?;
        let (lines, text) =
            planned(session, &request)
                .await
                .map_err(|error| match Exit::of(&error) {
                    Exit::Error => advise(
                        &error,
                        "To fail over without a plan, add --skip-plan to the failover command.",
                    ),
                    _ => error,
                })?;
        let (obstacle, why) = obstacle(&lines).unzip();
        session.hub.print(
            &json!({ "plan": lines, "obstacle": obstacle }),
            &format!("{text}\nNothing was changed."),
        )?;
        why.map_or(Ok(()), |why| Err(Exit::Refused.because(why)))
    }
}

impl Failover {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        match (self.verb, self.group, self.to) {
            (Some(verb), None, None) if !self.start.waiting.wait => verb.run(session).await,
            (None, Some(group), Some(to)) => {
                let request = self.start.options.request(session, &group, &to).await?;
                self.start.run(session, request).await
            }
            _ => Err(Exit::Usage.because(
                "put status, list or abort directly after `failover`, before names and flags",
            )),
        }
    }
}

impl Failback {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let group = &self.group;
        session.get::<ProtectionGroup>(group).await?;
        let from = failback_source(&failover_status::history(session, Some(group)).await?)
            .map_err(|why| {
                Exit::Refused.because(format!(
                    "cannot fail back: group {group} {why}. Choose the target yourself. Run: {}",
                    session
                        .hub
                        .command(&format!("failover {group} --to CLUSTER"))
                ))
            })?;
        let to = session.peer_of(&from)?;
        if self.dry_run {
            let plan = Plan {
                group: self.group,
                to: to.into(),
                options: self.start.options,
            };
            return plan.run(session).await;
        }
        let mut request = self.start.options.request(session, group, to).await?;
        request
            .annotations_mut()
            .insert(FAILBACK.into(), "true".into());
        self.start.run(session, request).await
    }
}

/// The cluster that a failback leaves, by the group's requests, the oldest first; or why there is none.
fn failback_source(history: &[FailoverRequest]) -> Result<String, String> {
    let moved = |request: &&FailoverRequest| {
        let runs_there = request
            .status
            .as_ref()
            .is_some_and(|s| conditions::is_true(&s.conditions, TARGET_RUNNING));
        runs_there || failover_status::state(request) == FailoverState::Completed
    };
    let last = history
        .iter()
        .rfind(moved)
        .ok_or("has no completed failover on record")?;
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
                "Nothing was changed. To fail over without a plan, add --skip-plan.",
            ));
        }
    };
    let found = assess(&lines);
    let advice = match zone_fault {
        Some(CauseKind::Unauthorized) => {
            " A cluster rejects the zone's credential, so it is up and its VMs still run. Renew the credential first with `tsrctl zone-credential rotate`."
        }
        Some(_) => {
            " The hub cannot use a cluster's kubeconfig or certificate, so its VMs may still run. Fix that first; `pgctl status` shows how."
        }
        None if unplanned => "",
        None => " If the source site is lost, add --type unplanned.",
    };
    if found.first(Severity::Refused).is_some() {
        return Err(Exit::Refused.because(format!(
            "the failover would not complete, so it was not requested; see the plan above.{advice} To request it anyway, add --skip-plan."
        )));
    }
    Ok(found
        .first(Severity::Stalls)
        .map(|_| format!("the failover would not complete now.{advice}")))
}

impl StartOptions {
    pub fn is_planned(&self) -> bool {
        matches!(self.options.kind, Kind::Planned)
    }

    pub fn queues(&self) -> bool {
        self.options.queue
    }

    /// The first flag that was given and that only Site Recovery has.
    pub fn site_recovery_flag(&self) -> Option<&'static str> {
        let options = &self.options;
        let flags = [
            ("--force", options.force),
            ("--queue", options.queue),
            ("--budget", options.budget.is_some()),
        ];
        flags.into_iter().find(|flag| flag.1).map(|flag| flag.0)
    }

    /// The request for a group with its plan, for a caller that shows several plans together.
    pub async fn review(
        &self,
        session: &Session<'_>,
        group: &str,
        to: &str,
    ) -> anyhow::Result<Review> {
        let request = self.options.request(session, group, to).await?;
        let (mut steps, mut verdict) = (Vec::new(), Ok(None));
        if !self.skip_plan {
            let plan = planned(session, &request).await.map(|(lines, _)| lines);
            steps.extend(plan.iter().flatten().map(|line| for_display(line)));
            let kind = request.spec.failover_type;
            verdict = check_plan(plan, kind, access_fault(&session.zone));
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
        session: &Session<'_>,
        group: &str,
        to: &str,
    ) -> anyhow::Result<FailoverRequest> {
        let request = self.options.request(session, group, to).await?;
        self.show_plan(session, &request).await?;
        Ok(request)
    }

    async fn show_plan(
        &self,
        session: &Session<'_>,
        request: &FailoverRequest,
    ) -> anyhow::Result<()> {
        let (hub, spec) = (session.hub, &request.spec);
        if !self.skip_plan {
            let plan = planned(session, request).await;
            if let Ok((_, text)) = &plan {
                output::note(&hub.in_context(text));
            }
            if let Some(warning) = check_plan(
                plan.map(|(lines, _)| lines),
                spec.failover_type,
                access_fault(&session.zone),
            )? {
                output::note(&hub.in_context(&format!("warning: {warning}")));
            }
        }
        Ok(())
    }

    async fn run(&self, session: &Session<'_>, request: FailoverRequest) -> anyhow::Result<()> {
        let (hub, spec) = (session.hub, &request.spec);
        let (group, to) = (&spec.protection_group_ref.name, &spec.target_cluster);
        session.announce();
        self.show_plan(session, &request).await?;
        if spec.failover_type == FailoverType::Unplanned {
            output::note(&format!(
                "warning: if {} is only disconnected, its VMs keep running and both sites write (split brain).",
                session.peer_of(to)?
            ));
        }
        // Only advice: a list that cannot be read keeps no failover out.
        let earlier = failover_status::history(session, Some(group))
            .await
            .unwrap_or_default();
        for other in earlier
            .iter()
            .filter(|other| !failover_status::has_ended(other))
        {
            output::note(&format!(
                "warning: {} ({}) is unfinished and runs first. If it was a mistake, abort it. Run: {}",
                title(other),
                other.spec.failover_type,
                hub.command(&format!("abort {}", other.name_any()))
            ));
        }
        let forced = if spec.force { ", forced" } else { "" };
        self.confirmation.ask(&format!(
            "Fail over group {group} to {to} ({}{forced})?",
            spec.failover_type
        ))?;
        let made = session
            .create(json!(request.metadata), json!(spec))
            .await
            .map_err(|e| hub.cluster.failed(e));
        let made: FailoverRequest = made.map_err(|error| match Exit::of(&error) {
            Exit::Unreachable => advise(
                &error,
                &format!(
                    "The request may have been created. Check before you retry. Run: {}",
                    hub.command(&format!("failover list {group}"))
                ),
            ),
            _ => error,
        })?;
        if self.waiting.wait {
            output::note(&format!("{} created", title(&made)));
            return failover_status::report(session, made, self.waiting).await;
        }
        hub.done(&made, "created")?;
        output::note(&format!(
            "To follow it, run: {}",
            hub.command(&failover_status::again(&made))
        ));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_core::failover::plan::{ENDS, UNDECIDED, WAITS};

    use super::*;

    #[test]
    fn the_lack_of_a_plan_does_not_keep_an_unplanned_failover_out_but_a_refusal_does() {
        let none = || Err(anyhow::anyhow!("the plan is incomplete"));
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
    fn a_plan_whose_end_is_not_known_yet_is_no_success() {
        let mut lines = vec!["Expected downtime: 5 s".to_owned()];
        assert_eq!(obstacle(&lines), None);
        lines.insert(0, format!("{UNDECIDED} east is lost is not known yet"));
        assert!(obstacle(&lines).unwrap().1.contains("plan again"));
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
        assert!(refusal.contains("--skip-plan"), "{refusal}");
    }
}
