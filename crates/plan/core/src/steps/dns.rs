//! A step that points a DNS name at the target.

use farshore_common::{Problem, Seen, meta, words};
use farshore_plan_api::dns::Dns;
use farshore_plan_api::plan::CheckResult;
use farshore_plan_api::run::Task;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use super::request::{Context, Finding, Halt, Outcome, Scope, passed, unreadable};
use crate::dns::alias::Form;
use crate::dns::endpoint::{self, Endpoint};
use crate::dns::owner;
use crate::dns::records::{CNAME, Records};
use crate::dns::servers::{self, Served, Survey};
use crate::facts::{Command, Key, PLAN, RUN};

fn key(scope: &Scope) -> Key {
    endpoint::key(scope.namespace, scope.name)
}

fn finding(name: &'static str, problem: Option<(CheckResult, String)>) -> Finding {
    problem.map_or_else(|| passed(name), |(result, message)| (name, result, message))
}

/// `home` is the site that runs the workloads behind the name, if one does.
pub(super) fn checks(scope: &Scope, dns: &Dns, home: Option<&str>) -> Vec<Finding> {
    let key = key(scope);
    let unusable = match endpoint::read(&key, scope.facts) {
        Ok(Some(found)) if found.is_read() => None,
        Ok(_) => Some((CheckResult::Unknown, not_read(&key))),
        Err(problem) => Some(problem),
    };
    let mut all = vec![finding("DNSEndpoint", unusable)];
    let (survey, unreachable) = match servers::survey(dns, scope.facts) {
        Ok(survey) => {
            let unreachable = survey.unreachable(&dns.name);
            (survey, unreachable)
        }
        Err(message) => (Survey::default(), Some(message)),
    };
    let unreachable = unreachable.map(|message| (CheckResult::Unknown, message));
    all.push(finding("NameServers", unreachable));
    if let Some(served) = survey.served.first() {
        let unowned = owner::problem(dns, served, &key, scope.facts);
        all.push(finding("RecordOwner", unowned));
        all.push(finding("Record", record_problem(scope, dns, &survey, home)));
    }
    all
}

fn not_read(key: &Key) -> String {
    format!("Waiting for external-dns to read {}.", key.object())
}

/// A record of a type that the targets lack would stay beside them.
fn stray_type(dns: &Dns, served: &Served, wanted: &Records) -> Option<String> {
    let (types, wanted) = (served.records.types(), wanted.types());
    let type_ = types.difference(&wanted).next().copied()?;
    let fact = format!(
        "{} has a record of type {type_}, and the targets have none",
        dns.name
    );
    let advice = if types.is_disjoint(&wanted) {
        let new = if wanted.contains(CNAME) {
            "a CNAME"
        } else {
            "the targets' type"
        };
        format!(
            "Clients depend on that record. Give both sites a target of its type, or replace it with {new} in one change of the zone"
        )
    } else {
        "Clients may depend on that record. Give both sites a target of its type, or remove it if none does".to_owned()
    };
    let problem = Problem::new(fact, "external-dns deletes no record").advise(advice);
    Some(problem.into())
}

fn record_problem(
    scope: &Scope,
    dns: &Dns,
    survey: &Survey,
    home: Option<&str>,
) -> Option<(CheckResult, String)> {
    let (name, wanted) = (&dns.name, Records::of_site(dns, &scope.target.name));
    let mut served = survey.served.iter();
    if let Some(message) = served.find_map(|it| stray_type(dns, it, &wanted)) {
        return Some((CheckResult::Failed, message));
    }
    if let Some(home) = home.filter(|site| dns.targets.contains_key(*site))
        && let Some(other) = survey.differing(&Records::of_site(dns, home))
    {
        let fact = format!("{name} does not point at {home}, where its workloads run");
        let cause = format!(
            "{} on {}",
            other.records.list(),
            survey.serving(&other.records)
        );
        let problem = Problem::new(fact, cause)
            .advise("A run to that site sets the name, and runs the plan's Jobs again")
            .run(format!(
                "kubectl dr -n {} run start {} --mode {} --to {home}",
                scope.namespace,
                scope.name,
                scope.plan.planned_mode(home).as_str().to_lowercase()
            ));
        return Some((CheckResult::Warning, problem.into()));
    }
    let ttl = survey.served.iter().map(|it| it.ttl).max()?;
    (ttl > dns.ttl_seconds.into()).then(|| {
        let fact = format!("Clients of {name} would follow a run only after {ttl} s");
        let problem = Problem::new(fact, "that is the TTL of its present record")
            .advise("Lower that TTL, or raise dns.ttlSeconds");
        (CheckResult::Warning, problem.into())
    })
}

pub(super) fn advance(cx: &mut Context, task: &mut Task, dns: &Dns) -> Outcome {
    let scope = cx.scope;
    let (name, site) = (&dns.name, &scope.target.name);
    let wanted = Records::of_site(dns, site);
    // The write comes first: clients must not wait for a server that only we cannot reach.
    let endpoint = write(cx, task, dns, &wanted, None)?;
    let survey = servers::survey(dns, scope.facts).map_err(Halt::Wait)?;
    let differing = survey.differing(&wanted);
    // external-dns can replace a record only with one of the same form.
    if let Some(form) = differing.and_then(Served::form) {
        write(cx, task, dns, &wanted, Some(form))?;
    }
    let differs = differing.map(|served| explain(&scope, dns, &endpoint, &survey, served));
    let open = Vec::from_iter(survey.unreachable(name).into_iter().chain(differs));
    if !open.is_empty() {
        return Err(Halt::Wait(open.join(" ")));
    }
    let kind = if dns.private_zone {
        "resolver"
    } else {
        "authoritative server"
    };
    let servers = words::count(survey.served.len(), kind);
    let message = format!("{name} points at {site}: {} on {servers}.", wanted.list());
    match task.requested {
        true => Ok(message),
        false => Err(Halt::Unchanged(message)),
    }
}

/// Returns the DNSEndpoint once it has the targets. Without a `form`, the name keeps that of its entry.
fn write(
    cx: &mut Context,
    task: &mut Task,
    dns: &Dns,
    wanted: &Records,
    form: Option<Form>,
) -> Outcome<Endpoint> {
    let key = key(&cx.scope);
    let found = endpoint::read(&key, cx.scope.facts).map_err(|(result, message)| match result {
        CheckResult::Failed => Halt::Fail(message),
        _ => Halt::Wait(message),
    })?;
    let form = form.or_else(|| found.as_ref()?.form(&dns.name));
    let entries = endpoint::entries(dns, wanted, form);
    let command = match found {
        Some(found) => match found.set(&key, &dns.name, &entries) {
            Some(command) => command,
            None => return Ok(found),
        },
        None => create(cx, &key, &entries)?,
    };
    cx.accepted(&key)?;
    // Of two steps' writes in one round, the second would conflict.
    let is_taken = |other: &Command| matches!(other, Command::Create(it, _) | Command::Patch(it, _) if *it == key);
    if !cx.commands.iter().any(is_taken) {
        task.requested = true;
        cx.commands.push(command);
    }
    Err(Halt::Wait(format!("Writing {}.", key.object())))
}

/// A run outlives the deletion of its plan, and then owns the DNSEndpoint itself.
fn create(cx: &Context, key: &Key, entries: &[serde_json::Value]) -> Outcome<Command> {
    #[derive(Deserialize)]
    struct Plan {
        metadata: ObjectMeta,
    }
    let plan = Key::new(PLAN, meta::namespace(&cx.run.metadata), cx.scope.name);
    match cx.scope.facts.get::<Plan>(&plan) {
        Seen::Present(found) => Ok(endpoint::create(key, (PLAN, &found.metadata), entries)),
        Seen::Absent => Ok(endpoint::create(key, (RUN, &cx.run.metadata), entries)),
        Seen::Unknown(cause) => Err(Halt::Wait(unreadable(&plan, cause))),
    }
}

/// Why a server does not have exactly the targets.
fn explain(
    scope: &Scope,
    dns: &Dns,
    endpoint: &Endpoint,
    survey: &Survey,
    served: &Served,
) -> String {
    let (name, key) = (&dns.name, key(scope));
    let wanted = Records::of_site(dns, &scope.target.name);
    if !endpoint.is_read() {
        return not_read(&key);
    }
    if let Some(message) = stray_type(dns, served, &wanted) {
        return message;
    }
    let servers = survey.serving(&served.records);
    if served.alias.is_none() && served.records.0.is_superset(&wanted.0) {
        let old = served.records.without(&wanted).list();
        let fact = format!("{name} also still has {old} on {servers}");
        let problem = Problem::new(
            fact,
            "external-dns only adds records if it cannot list the zone",
        )
        .advise("With RFC 2136, give it --rfc2136-axfr (before 0.22: --rfc2136-tsig-axfr), and allow its key to transfer the zone");
        return problem.into();
    }
    if let Some((_, message)) = owner::problem(dns, served, &key, scope.facts) {
        return message;
    }
    let advice = match survey.served.iter().any(|it| it.records == wanted) {
        true => "Other servers have the new records; check the zone's transfer.",
        false => {
            "If that lasts, read external-dns's log, and check that it has the record's owner ID."
        }
    };
    format!(
        "{name} still has {} on {servers}. {advice}",
        served.records.list()
    )
}

/// Ends an action that is cancelled. What it has written stays, because the workloads before it have started on the target.
pub(crate) fn cancel(scope: &Scope, task: &mut Task) -> String {
    task.may_still_run = task.requested;
    match task.requested {
        true => format!(
            "Not confirmed. {} is not reverted, so clients may go to {}.",
            key(scope).object(),
            scope.target.name
        ),
        false => "Cancelled.".into(),
    }
}
