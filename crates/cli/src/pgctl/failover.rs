//! `pgctl plan`, `failover` and `failback`: show the plan, ask, and make the request.

use std::time::Duration;

use farshore_api::conditions::failover::TARGET_RUNNING;
use farshore_api::failover_request::{FailoverRequestSpec, FailoverState, FailoverType};
use farshore_api::meta::annotations::FAILBACK;
use farshore_api::{FailoverRequest, LocalRef, ProtectionGroup};
use farshore_common::conditions;
use farshore_site_recovery_core::failover::plan::{ENDS, UNDECIDED, WAITS, WHOLE};
use farshore_site_recovery_core::zone::access::only_kubeconfigs_fail;
use kube::ResourceExt;
use serde_json::json;

use super::progress;
use super::session::{Session, Waiting, title};
use crate::cluster::name;
use crate::exit::{Exit, advise};
use crate::output::{self, Consent};
use crate::{plan, time};

#[derive(clap::Args)]
pub struct Plan {
    /// Name of the group
    #[arg(value_parser = name)]
    group: String,
    /// The cluster to move to
    #[arg(long, value_name = "CLUSTER")]
    to: String,
    #[command(flatten)]
    terms: Terms,
}

#[derive(clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Failover {
    /// Name of the group
    #[arg(required = true, value_parser = name)]
    group: Option<String>,
    /// The cluster to move to
    #[arg(long, required = true, value_name = "CLUSTER")]
    to: Option<String>,
    #[command(flatten)]
    start: Start,
    #[command(subcommand)]
    pub(super) verb: Option<progress::Verb>,
}

#[derive(clap::Args)]
pub struct Failback {
    /// Name of the group
    #[arg(value_parser = name)]
    group: String,
    #[command(flatten)]
    start: Start,
}

#[derive(clap::Args)]
struct Terms {
    /// `unplanned` does not wait for a site that is lost, and may lose its last writes
    #[arg(
        long = "type",
        value_name = "TYPE",
        value_enum,
        default_value = "planned"
    )]
    kind: Kind,
    /// Override the safety check; if unplanned, also take disks that are out of date or not whole
    #[arg(long)]
    force: bool,
    /// Wait instead of ending when another group blocks this one
    #[arg(long)]
    queue: bool,
    /// Time after which the failover itself gives up [default: the zone's]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    budget: Option<Duration>,
    /// Why, for the audit trail
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Kind {
    Planned,
    Unplanned,
}

#[derive(clap::Args)]
struct Start {
    #[command(flatten)]
    terms: Terms,
    /// Make the request without a plan, as when the zone's manager is down
    #[arg(long)]
    skip_plan: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    waiting: Waiting,
}

impl Terms {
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
                .map(|budget| budget.as_secs().try_into().unwrap_or(i32::MAX)),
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

/// The sentences of the plan, and the same for a person.
async fn planned(
    session: &Session<'_>,
    request: &FailoverRequest,
) -> anyhow::Result<(Vec<String>, String)> {
    let cluster = &session.hub.cluster;
    let mut lines = plan::plan(&cluster.client, request)
        .await
        .map_err(|e| cluster.failed(e))?;
    lines.retain(|line| line != WHOLE);
    let text = format!("Plan:\n- {}", lines.join("\n- "));
    Ok((lines, text))
}

/// The line that keeps a plan from being sure to complete, and what that means.
fn obstacle(lines: &[String]) -> Option<(&String, &'static str)> {
    let find = |start: &str| lines.iter().find(|line| line.starts_with(start));
    let blocked = "the failover would not complete now; the plan says what is in its way";
    let undecided =
        "it is not known yet whether the failover would complete; plan again in some seconds";
    let certain = find(ENDS).or_else(|| find(WAITS)).zip(Some(blocked));
    certain.or_else(|| find(UNDECIDED).zip(Some(undecided)))
}

impl Plan {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let request = self.terms.request(session, &self.group, &self.to).await?;
        let (lines, text) =
            planned(session, &request)
                .await
                .map_err(|error| match Exit::of(&error) {
                    Exit::Error => advise(
                        &error,
                        "To fail over without a plan, use `pgctl failover` with --skip-plan.",
                    ),
                    _ => error,
                })?;
        let (obstacle, why) = obstacle(&lines).unzip();
        session.hub.print(
            &json!({ "plan": lines, "obstacle": obstacle }),
            &format!("{text}\n{WHOLE}"),
        )?;
        why.map_or(Ok(()), |why| Err(Exit::Refused.because(why)))
    }
}

impl Failover {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        match (self.verb, self.group, self.to) {
            (Some(verb), None, None) if !self.start.waiting.wait => verb.run(session).await,
            (None, Some(group), Some(to)) => {
                let request = self.start.terms.request(session, &group, &to).await?;
                self.start.run(session, request).await
            }
            _ => Err(Exit::Usage.because(
                "status, list and abort come right after `failover`, before names and flags",
            )),
        }
    }
}

impl Failback {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let group = &self.group;
        session.get::<ProtectionGroup>(group).await?;
        let from = way_back(&progress::history(session, Some(group)).await?).map_err(|why| {
            Exit::Refused.because(format!(
                "group {group} {why}. To move it, name the cluster: {}",
                session
                    .hub
                    .command(&format!("failover {group} --to CLUSTER"))
            ))
        })?;
        let mut request = self
            .start
            .terms
            .request(session, group, session.peer_of(&from)?)
            .await?;
        request
            .annotations_mut()
            .insert(FAILBACK.into(), "true".into());
        self.start.run(session, request).await
    }
}

/// The cluster that a failback leaves, by the group's requests, the oldest first; or why there is none.
fn way_back(history: &[FailoverRequest]) -> Result<String, String> {
    let moved = |request: &&FailoverRequest| {
        let runs_there = request
            .status
            .as_ref()
            .is_some_and(|s| conditions::is_true(&s.conditions, TARGET_RUNNING));
        runs_there || progress::state(request) == FailoverState::Completed
    };
    let last = history
        .iter()
        .rfind(moved)
        .ok_or("has no failover on record that moved it")?;
    if last.annotations().contains_key(FAILBACK) {
        return Err(format!(
            "has failed back to cluster {} already",
            last.spec.target_cluster
        ));
    }
    Ok(last.spec.target_cluster.clone())
}

/// Whether the request may be made, and with which warning. In a disaster, a plan that is missing, late or too long
/// does not keep it out: the manager checks everything again when it carries it out.
fn judge(
    plan: anyhow::Result<Vec<String>>,
    kind: FailoverType,
    kubeconfig_fault: bool,
) -> anyhow::Result<Option<String>> {
    let unplanned = kind == FailoverType::Unplanned;
    let lines = match plan {
        Ok(lines) => lines,
        Err(error) if Exit::of(&error) != Exit::Error => return Err(error),
        Err(error) if unplanned => {
            return Ok(Some(format!(
                "{error:#}\nThe failover can be requested all the same. If the manager is down, it begins when that is back, unless you abort it."
            )));
        }
        Err(error) => {
            return Err(advise(
                &error,
                "Nothing was changed. To make the request without a plan, add --skip-plan.",
            ));
        }
    };
    let says = |words| lines.iter().any(|line| line.starts_with(words));
    let lost = if lines.iter().any(|line| line.contains("(401 ")) {
        " A cluster that refuses the zone's credential is not lost, and its VMs still run. Renew the credential first (tsrctl zone-credential rotate)."
    } else if kubeconfig_fault {
        " The hub cannot use a cluster's kubeconfig or certificate, so its VMs may still run. Fix that first; `pgctl status` shows how."
    } else if unplanned {
        ""
    } else {
        " A site that is lost is left with --type unplanned."
    };
    if says(ENDS) {
        return Err(Exit::Refused.because(format!(
            "the failover would not complete, so it was not requested; the plan says what is in its way.{lost} To request it all the same, add --skip-plan."
        )));
    }
    Ok(says(WAITS).then(|| format!("this failover would not complete now.{lost}")))
}

impl Start {
    async fn run(&self, session: &Session<'_>, request: FailoverRequest) -> anyhow::Result<()> {
        let (hub, spec) = (session.hub, &request.spec);
        let (group, to) = (&spec.protection_group_ref.name, &spec.target_cluster);
        session.announce();
        if !self.skip_plan {
            let plan = planned(session, &request).await;
            if let Ok((_, text)) = &plan {
                output::note(&hub.in_context(text));
            }
            if let Some(warning) = judge(
                plan.map(|(lines, _)| lines),
                spec.failover_type,
                only_kubeconfigs_fail(&session.zone),
            )? {
                output::note(&hub.in_context(&format!("warning: {warning}")));
            }
        }
        if spec.failover_type == FailoverType::Unplanned {
            output::note(&format!(
                "warning: if cluster {} is only cut off, its VMs still run, and both sides will write.",
                session.peer_of(to)?
            ));
        }
        // Only advice: a list that cannot be read keeps no failover out.
        let earlier = progress::history(session, Some(group))
            .await
            .unwrap_or_default();
        for other in earlier.iter().filter(|other| !progress::has_ended(other)) {
            output::note(&format!(
                "warning: {} ({}) has not ended and goes first. If it was a mistake: {}",
                title(other),
                other.spec.failover_type,
                hub.command(&format!("abort {}", other.name_any()))
            ));
        }
        let forced = if spec.force { ", forced" } else { "" };
        self.consent.ask(&format!(
            "Move group {group} to cluster {to} ({}{forced})?",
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
                    "The request may have arrived. Look first with: {}",
                    hub.command(&format!("failover list {group}"))
                ),
            ),
            _ => error,
        })?;
        if self.waiting.wait {
            output::note(&format!("{} created", title(&made)));
            return progress::report(session, made, self.waiting).await;
        }
        hub.done(&made, "created")?;
        output::note(&format!(
            "Follow it with: {}",
            hub.command(&progress::again(&made))
        ));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lack_of_a_plan_does_not_keep_an_unplanned_failover_out_but_a_refusal_does() {
        let none = || Err(anyhow::anyhow!("this is not a whole plan"));
        let warning = judge(none(), FailoverType::Unplanned, false)
            .unwrap()
            .unwrap();
        assert!(warning.contains("not a whole plan"), "{warning}");
        assert!(judge(none(), FailoverType::Planned, false).is_err());
        assert!(
            judge(
                Err(Exit::Refused.because("no")),
                FailoverType::Unplanned,
                false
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
        let plan = vec!["It waits in Validating: Unauthorized (401 Unauthorized)".into()];
        let advice = judge(Ok(plan), FailoverType::Planned, false)
            .unwrap()
            .unwrap();
        assert!(
            advice.contains("rotate") && !advice.contains("unplanned"),
            "{advice}"
        );
    }

    #[test]
    fn only_a_plan_that_is_sure_to_fail_is_refused_and_the_way_past_it_is_named() {
        let of = |line: &str| judge(Ok(vec![line.into()]), FailoverType::Unplanned, false);
        assert!(
            of("Whether cluster east is lost is not known yet: the failover ends Failed").is_ok()
        );
        let refusal = of("It ends Failed: why").unwrap_err().to_string();
        assert!(refusal.contains("--skip-plan"), "{refusal}");
    }
}
