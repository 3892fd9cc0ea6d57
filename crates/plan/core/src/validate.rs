//! What is wrong with a plan's spec.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use farshore_common::kind::Kind;
use farshore_common::schedule::Schedule;
use farshore_common::spelling;
use farshore_common::text::is_name;
use farshore_plan_api::dns::Dns;
use farshore_plan_api::plan::{Mode, ObjectRef, Probe, RecoveryPlanSpec, Step};

use crate::dns::owner::RECORD_TYPE;
use crate::dns::records::{CNAME, Records, is_host_name, record};
use crate::facts::{DRPC, GROUP, INSTANCE, Key, LEVELS};

/// A run's status has up to four entries for each, and must fit into one object.
pub const MAX_STEPS: usize = 200;
/// Each costs several queries at every check.
const MAX_NAME_SERVERS: usize = 13;
const ONE_KIND: &str = "set exactly one of protectionGroup, disasterInstance, disasterGroup, drPlacementControls, job, probe, approval and dns";

/// A field and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    pub field: String,
    pub why: String,
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.why)
    }
}

pub(crate) fn require(
    holds: bool,
    field: impl Into<String>,
    why: impl Into<String>,
) -> Result<(), Invalid> {
    holds.then_some(()).ok_or_else(|| Invalid {
        field: field.into(),
        why: why.into(),
    })
}

fn name(text: &str, field: String) -> Result<(), Invalid> {
    let why = format!("{text:?} is not a name of lower-case letters, digits, - and .");
    require(is_name(text), field, why)
}

fn label(text: &str, field: String) -> Result<(), Invalid> {
    let why = format!("{text:?} is not a DNS label of at most 63 lower-case letters, digits and -");
    let is_label = is_name(text) && text.len() <= 63 && !text.contains('.');
    require(is_label, field, why)
}

/// The engines' objects that a step names, each with its field.
pub(crate) fn workloads(step: &Step) -> Vec<(&'static str, Key)> {
    let of = |field, kind: Kind| move |object: &ObjectRef| (field, Key::of(kind, object));
    let groups = step.protection_group.iter();
    let (instances, levels) = (step.disaster_instance.iter(), step.disaster_group.iter());
    let drpcs = step.dr_placement_controls.iter();
    (groups.map(of("protectionGroup", GROUP)))
        .chain(instances.map(of("disasterInstance", INSTANCE)))
        .chain(levels.map(of("disasterGroup", LEVELS)))
        .chain(drpcs.map(of("drPlacementControls", DRPC)))
        .collect()
}

/// The namespace on the target in which a Job or probe runs.
pub(crate) fn site_namespace(step: &Step) -> Option<&str> {
    let of_job = step.job.as_ref().and_then(|job| job.namespace.as_deref());
    of_job.or_else(|| step.probe.as_ref()?.namespace.as_deref())
}

/// The steps with workloads that a step depends on, directly or not.
pub(crate) fn workloads_before<'a>(steps: &'a [Step], step: &'a Step) -> Vec<&'a Step> {
    let (mut open, mut seen) = (vec![step], BTreeSet::new());
    let mut found = Vec::new();
    while let Some(step) = open.pop() {
        for other in steps.iter().filter(|it| step.depends_on.contains(&it.name)) {
            if seen.insert(&other.name) {
                open.push(other);
                found.extend((!workloads(other).is_empty()).then_some(other));
            }
        }
    }
    found
}

/// The first mistake.
pub fn plan(spec: &RecoveryPlanSpec) -> Result<(), Invalid> {
    structure(spec)?;
    let has_group = |it: &Step| {
        it.protection_group.is_some()
            && (it.modes.is_empty() || it.modes.contains(&Mode::Unplanned))
    };
    require(
        !spec.automatic || spec.steps.iter().any(has_group),
        "spec.automatic",
        "needs a step with protectionGroup in unplanned runs: only a group's witness can tell that a site is lost",
    )?;
    let mut names = BTreeMap::new();
    for (index, step) in spec.steps.iter().enumerate() {
        let at = format!("spec.steps[{index}]");
        // The CRD has these limits too, but an editor asks before the API server does.
        let in_range = (10..=86_400).contains(&step.timeout_seconds);
        require(
            in_range,
            format!("{at}.timeoutSeconds"),
            "must be 10 to 86400",
        )?;
        let is_port = step
            .probe
            .iter()
            .all(|probe| (1..=65_535).contains(&probe.port));
        require(is_port, format!("{at}.probe.port"), "must be 1 to 65535")?;
        let Some(own) = &step.dns else {
            continue;
        };
        dns(spec, own, &format!("{at}.dns"))?;
        if let Some(first) = names.insert(&own.name, &step.name) {
            let why = format!("step {first} has the same name");
            return require(false, format!("{at}.dns.name"), why);
        }
        let why = "must not have Test: a test would send clients away from production";
        require(
            !step.modes.contains(&Mode::Test),
            format!("{at}.modes"),
            why,
        )?;
        let has_workloads = spec.steps.iter().any(|it| !workloads(it).is_empty());
        require(
            !has_workloads || !workloads_before(&spec.steps, step).is_empty(),
            format!("{at}.dependsOn"),
            "must lead to a workload's step: else clients go to the target before anything runs there",
        )?;
    }
    Ok(())
}

/// The first mistake in the sites, in a step by itself, or in the order of the steps.
fn structure(spec: &RecoveryPlanSpec) -> Result<(), Invalid> {
    for (field, site) in [("primary", &spec.primary), ("recovery", &spec.recovery)] {
        name(&site.name, format!("spec.{field}.name"))?;
        if let Some(secret) = &site.kubeconfig_secret_ref {
            name(
                &secret.name,
                format!("spec.{field}.kubeconfigSecretRef.name"),
            )?;
        }
    }
    let differ = spec.primary.name != spec.recovery.name;
    require(
        differ,
        "spec.recovery.name",
        "must differ from spec.primary.name",
    )?;
    let count = (1..=MAX_STEPS).contains(&spec.steps.len());
    require(
        count,
        "spec.steps",
        format!("must have 1 to {MAX_STEPS} steps"),
    )?;
    let mut names = BTreeSet::new();
    for (index, step) in spec.steps.iter().enumerate() {
        let at = format!("spec.steps[{index}]");
        label(&step.name, format!("{at}.name"))?;
        let why = format!("another step is named {}", step.name);
        require(names.insert(&step.name), format!("{at}.name"), why)?;
        one_step(spec, step, &at)?;
    }
    for (index, step) in spec.steps.iter().enumerate() {
        for (nth, other) in step.depends_on.iter().enumerate() {
            let field = format!("spec.steps[{index}].dependsOn[{nth}]");
            let exists = names.contains(other);
            let hint = if exists {
                String::new()
            } else {
                spelling::hint(other, &names)
            };
            require(exists, field, format!("there is no step {other:?}{hint}"))?;
        }
    }
    each_workload_once(&spec.steps)?;
    in_order(&spec.steps)?;
    let Some(test) = &spec.test else {
        return Ok(());
    };
    let schedule = Schedule::parse(&test.schedule, test.time_zone.as_deref());
    schedule
        .map(drop)
        .or_else(|why| require(false, "spec.test", why))
}

/// Two requests for one workload would get in each other's way.
pub(crate) fn each_workload_once(steps: &[Step]) -> Result<(), Invalid> {
    let mut owners = BTreeMap::new();
    for step in steps {
        for (_, key) in workloads(step) {
            if let Some(first) = owners.insert(key.clone(), &step.name) {
                let why = format!("{} is in steps {first} and {}", key.object(), step.name);
                return require(false, "spec.steps", why);
            }
        }
    }
    Ok(())
}

fn one_step(spec: &RecoveryPlanSpec, step: &Step, at: &str) -> Result<(), Invalid> {
    require(step.kinds() == 1, at, ONE_KIND)?;
    for (field, key) in workloads(step) {
        label(&key.namespace, format!("{at}.{field}.namespace"))?;
        name(&key.name, format!("{at}.{field}.name"))?;
    }
    if let Some(namespace) = site_namespace(step) {
        let kind = if step.job.is_some() { "job" } else { "probe" };
        label(namespace, format!("{at}.{kind}.namespace"))?;
        let may_fail_back = step.modes.is_empty() || step.modes.contains(&Mode::Failback);
        let sites = [("recovery", &spec.recovery), ("primary", &spec.primary)];
        for (field, site) in &sites[..=usize::from(may_fail_back)] {
            require(
                site.kubeconfig_secret_ref.is_some(),
                format!("spec.{field}.kubeconfigSecretRef"),
                format!("is required, because step {} runs on that site", step.name),
            )?;
        }
    }
    if let Some(job) = &step.job {
        let field = format!("{at}.job.template.spec.template.spec.containers");
        let containers = job.template.pointer("/spec/template/spec/containers");
        let first = containers.and_then(|all| all.get(0));
        require(
            first.is_some_and(|first| first.is_object()),
            field,
            "is required",
        )?;
    }
    step.probe
        .iter()
        .try_for_each(|own| probe(own, &format!("{at}.probe")))
}

fn dns(spec: &RecoveryPlanSpec, dns: &Dns, at: &str) -> Result<(), Invalid> {
    let is_full_name = |text: &str| is_host_name(text) && text.contains('.');
    let name = &dns.name;
    let why =
        format!("{name:?} is not a full DNS name in lower case, without a final dot or a wildcard");
    require(is_full_name(name), format!("{at}.name"), why)?;
    let in_range = (1..=86_400).contains(&dns.ttl_seconds);
    require(in_range, format!("{at}.ttlSeconds"), "must be 1 to 86400")?;
    let address_or_host = |text: &str, field: String| {
        let why = format!(
            "{text:?} is neither an IP address nor a full host name in lower case, without a final dot"
        );
        require(
            text.parse::<IpAddr>().is_ok() || is_full_name(text),
            field,
            why,
        )
    };
    let sites = [&spec.primary.name, &spec.recovery.name];
    for site in dns.targets.keys() {
        let why = format!("the plan's sites are {} and {}", sites[0], sites[1]);
        require(sites.contains(&site), format!("{at}.targets.{site}"), why)?;
    }
    for site in sites {
        let field = format!("{at}.targets.{site}");
        let targets = dns.targets.get(site).map_or(&[][..], Vec::as_slice);
        require(!targets.is_empty(), &field, "needs at least one target")?;
        for (index, target) in targets.iter().enumerate() {
            let field = format!("{field}[{index}]");
            address_or_host(target, field.clone())?;
            require(target != name, &field, "must differ from the name")?;
            let is_alone = record(target).0 != CNAME || targets.len() == 1;
            require(
                is_alone,
                field,
                "a host name must be the site's only target",
            )?;
        }
    }
    let [first, second] = sites.map(|site| Vec::from_iter(Records::of_site(dns, site).types()));
    let why = format!(
        "both sites need the same record types, because external-dns deletes no record: {} has {}, and {} has {}",
        sites[0],
        first.join(" and "),
        sites[1],
        second.join(" and ")
    );
    require(first == second, format!("{at}.targets"), why)?;
    let why = format!("must have at most {MAX_NAME_SERVERS} servers");
    require(
        dns.name_servers.len() <= MAX_NAME_SERVERS,
        format!("{at}.nameServers"),
        why,
    )?;
    for (index, server) in dns.name_servers.iter().enumerate() {
        address_or_host(server, format!("{at}.nameServers[{index}]"))?;
    }
    require(
        !dns.private_zone || !dns.name_servers.is_empty(),
        format!("{at}.nameServers"),
        "must list the zone's resolvers, because privateZone is true",
    )?;
    let prefix = dns.txt_prefix.as_deref().unwrap_or_default();
    // Unlike a host, a TXT record may have underscores.
    let sample = prefix.replace(RECORD_TYPE, "a").replace('_', "a") + "a";
    let why = format!("{prefix:?} cannot begin a DNS name in lower case");
    require(is_host_name(&sample), format!("{at}.txtPrefix"), why)
}

fn probe(probe: &Probe, at: &str) -> Result<(), Invalid> {
    let one = probe.host.is_some() != probe.vm.is_some();
    require(one, at, "set exactly one of host and vm")?;
    if let Some(vm) = &probe.vm {
        name(vm, format!("{at}.vm"))?;
        let field = format!("{at}.namespace");
        require(probe.namespace.is_some(), field, "is required with vm")?;
    }
    if let Some(host) = &probe.host {
        let is_host =
            is_name(host.to_lowercase().trim_end_matches('.')) || host.parse::<IpAddr>().is_ok();
        let why = format!("{host:?} is not a host name or an IP address");
        require(is_host, format!("{at}.host"), why)?;
    }
    let path = probe.http.as_ref().map_or("/", |http| &http.path);
    let is_path = path.starts_with('/') && path.chars().all(|c| c.is_ascii_graphic());
    let why = "must begin with / and have no spaces; percent-encode other characters";
    require(is_path, format!("{at}.http.path"), why)
}

/// The steps, each after those that it depends on. The error prints a cycle.
pub(crate) fn in_order(steps: &[Step]) -> Result<Vec<&Step>, Invalid> {
    fn visit<'a>(
        step: &'a Step,
        all: &BTreeMap<&str, &'a Step>,
        path: &mut Vec<&'a str>,
        done: &mut Vec<&'a Step>,
    ) -> Result<(), Invalid> {
        if done.iter().any(|other| other.name == step.name) {
            return Ok(());
        }
        let seen_at = path.iter().position(|name| *name == step.name);
        path.push(&step.name);
        if let Some(start) = seen_at {
            let why = format!("dependsOn has a cycle: {}", path[start..].join(" -> "));
            return require(false, "spec.steps", why);
        }
        for other in step.depends_on.iter().filter_map(|n| all.get(n.as_str())) {
            visit(other, all, path, done)?;
        }
        path.pop();
        done.push(step);
        Ok(())
    }
    let all = steps
        .iter()
        .map(|step| (step.name.as_str(), step))
        .collect();
    let mut done = Vec::new();
    for step in steps {
        visit(step, &all, &mut Vec::new(), &mut done)?;
    }
    Ok(done)
}
