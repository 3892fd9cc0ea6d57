//! `kubectl dr check --workload`: whether a workload could be recovered now. Without that flag, `crate::check` does the work.

use farshore_common::problem::split_command;
use farshore_common::words;
use farshore_plan_api::plan;
use farshore_testudo_api::DisasterInstance;
use farshore_workloads::board::rows::Exposure;
use farshore_workloads::board::{Health, Verdict};

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object, age};
use super::scope::{Scope, Selector};
use super::status::Command;
use crate::check::finding::{Finding, Outcome, Place, Report};
use crate::check::{self, Args};
use crate::cluster::Access;
use crate::commands::readiness::{self, Entry};
use crate::exit::Exit;
use crate::wait::bounded;

#[derive(clap::Args)]
pub struct Check {
    /// Check these workloads or plans instead of the installation [default: all]
    #[arg(long, value_name = "WORKLOAD", num_args = 0.., conflicts_with_all = ["components", "pre", "site"])]
    workload: Option<Vec<Name>>,
    #[command(flatten)]
    args: Args,
}

impl Check {
    /// Whether it reads the hub's objects once, and nothing else.
    pub fn is_one_reading(&self) -> bool {
        self.workload.is_some() && !self.args.wait
    }

    pub async fn run(self, access: &Access) -> anyhow::Result<()> {
        let Some(names) = &self.workload else {
            return check::run(self.args, access).await;
        };
        let cx = Context::new(access, &Scope::everything(), &Selector::default()).await?;
        let hub = &cx.hub;
        let round = async || {
            let inventory = cx.read().await?;
            let objects = subjects(&inventory, names)?;
            if objects.is_empty() {
                let why = "no protected workload was found";
                return Err(hub.error(Exit::Error, why, "protect --help"));
            }
            let entries = bounded(&hub.cluster, readiness::entries(hub)).await?;
            let mut report = decide(&inventory, &objects, &entries, &|words| hub.command(words));
            for fix in report.checks.iter_mut().flat_map(|it| &mut it.fix) {
                *fix = hub.in_context(fix);
            }
            Ok(report)
        };
        self.args.repeat(&hub.cluster, round).await
    }
}

/// A plan or a Testudo group brings its workloads.
fn subjects<'a>(inventory: &'a Inventory, names: &[Name]) -> anyhow::Result<Vec<&'a Object>> {
    let mut named = inventory.find_all(names, |kind| !kind.is_operation())?;
    if let Some(operation) = named.iter().find(|object| object.kind.is_operation()) {
        let why = format!("{} is an operation; name a workload", operation.reference);
        return Err(Exit::Usage.because(why));
    }
    if names.is_empty() {
        inventory.ensure_complete()?;
        let wholes = inventory.selected();
        named.extend(wholes.filter(|o| o.kind.fails_over() || o.is_workload()));
    }
    let mut all = Vec::<&Object>::new();
    for root in named {
        for object in inventory.family(root) {
            let counts = object.id == root.id || object.vm.is_none();
            if counts && all.iter().all(|other| other.id != object.id) {
                all.push(object);
            }
        }
    }
    Ok(all)
}

fn decide(
    inventory: &Inventory,
    objects: &[&Object],
    entries: &[Entry],
    command: Command,
) -> Report {
    let mut checks = Vec::new();
    for object in objects {
        let judge = Judge {
            inventory,
            object,
            place: Place::new("hub", None),
            command,
        };
        checks.extend(judge.all(entries).into_iter().map(|mut finding| {
            finding.workload = Some(object.reference.clone());
            finding
        }));
    }
    let not_checked = vec![
        "Whether the application works on the standby. Only a test failover shows that.",
        "The installation and its credentials. Run: kubectl dr check",
    ];
    Report {
        checks,
        not_checked,
    }
}

struct Judge<'a> {
    inventory: &'a Inventory,
    object: &'a Object,
    place: Place,
    command: Command<'a>,
}

impl Judge<'_> {
    fn all(&self, entries: &[Entry]) -> Vec<Finding> {
        let object = self.object;
        let mut findings = self.operators();
        // The statuses are stale without their operator, which is the one cause.
        if findings.iter().any(Finding::is_problem) {
            return findings;
        }
        let pairs = self.inventory.board.pairs.iter();
        for pair in pairs.filter(|pair| pair.id == object.pair) {
            let sites = pair.sites.iter();
            findings.extend(sites.map(|site| {
                self.verdict("cluster", &format!("cluster {}", site.name), &site.verdict)
            }));
        }
        let is_own = |entry: &&Entry| {
            let is_it = (&entry.namespace, &entry.name) == (&object.namespace, &object.name);
            // An entry without a name is a kind that cannot be listed.
            Kind::parse(entry.kind) == Some(object.kind) && (is_it || entry.name.is_empty())
        };
        let checks = Vec::from_iter(entries.iter().filter(is_own).flat_map(|it| &it.checks));
        findings.extend(checks.iter().map(|check| self.readiness(check)));

        let mut verdict = object.verdict.clone();
        if object.is_workload() && verdict.message.is_some() {
            verdict.health = verdict.health.min(Health::Warning);
        }
        let state = self.verdict("state", "state", &verdict);
        let message = object.verdict.message.as_deref().unwrap_or_default();
        let (cause, _) = split_command(message.lines().next().unwrap_or_default());
        let cause = cause.trim_end_matches('.');
        let has_cause = |it: &Finding| it.is_problem() && it.message.contains(cause);
        // A plan's state quotes its first check that does not pass.
        let is_quoted = |it: &&plan::Check| {
            it.result == Outcome::Failed && !it.message.is_empty() && message.contains(&it.message)
        };
        if cause.is_empty() || !(findings.iter().any(has_cause) || checks.iter().any(is_quoted)) {
            findings.push(state);
        }
        findings.extend(self.replica());
        findings.extend(self.test());
        findings
    }

    fn operators(&self) -> Vec<Finding> {
        let operators = self.inventory.operators(self.object);
        operators
            .map(|it| self.verdict("operator", &format!("operator {}", it.name), &it.verdict))
            .collect()
    }

    fn explain(&self) -> String {
        match self.object.has_finding() {
            true => self.run("explain", ""),
            false => format!("Run: {}", self.object.describe()),
        }
    }

    /// The advice to run a verb on the object.
    fn run(&self, verb: &str, flags: &str) -> String {
        let words = format!("{verb} {}{flags}", self.object.reference);
        format!("Run: {}", (self.command)(&words))
    }

    fn verdict(&self, check: &'static str, title: &str, verdict: &Verdict) -> Finding {
        let result = match verdict.health {
            Health::Ok => Outcome::Passed,
            Health::Busy | Health::Warning => Outcome::Warning,
            Health::Unknown => Outcome::Unknown,
            Health::Critical => Outcome::Failed,
        };
        let mut message = format!("{title}: {}", verdict.state);
        if result != Outcome::Passed {
            message.extend(verdict.since.iter().map(|it| format!(" (for {})", age(it))));
            message.extend(verdict.message.iter().map(|why| format!(". {why}")));
        }
        let message = message.replace('\n', " ");
        self.place
            .check(check)
            .told(result, &message, self.explain())
    }

    /// A check that a plan makes before a planned failover.
    fn readiness(&self, check: &plan::Check) -> Finding {
        let title = match check.step.as_str() {
            "" => check.name.clone(),
            step => format!("{} of step {step}", check.name),
        };
        let message = format!("{title}: {}", check.message.replace('\n', " "));
        let readiness = self.place.check("readiness");
        // A plan can be ready and still have a warning, of which `explain` knows nothing.
        let next = match self.object.kind {
            Kind::RecoveryPlan if self.object.is_healthy() => {
                let words = format!("run start {} --mode planned --dry-run", self.object.name);
                format!(
                    "A dry run checks every step. Run: {}",
                    (self.command)(&words)
                )
            }
            _ => self.explain(),
        };
        readiness.told(check.result, &message, next)
    }

    fn replica(&self) -> Option<Finding> {
        let object = self.object;
        let exposure = object.exposure.as_ref()?;
        let members = self.inventory.family(object);
        let lacks_standby = |member: &Object| {
            let instance = self.inventory.resource(member);
            instance.is_ok_and(DisasterInstance::lacks_standby)
        };
        let lacks_standby = members.into_iter().any(lacks_standby);
        let (result, fix) = match exposure {
            _ if lacks_standby => (Outcome::Failed, self.run("protect", " --wait")),
            Exposure::Everything => (Outcome::Failed, self.explain()),
            Exposure::Unknown => (Outcome::Unknown, self.explain()),
            Exposure::Untold => (Outcome::Warning, "Check the storage's own report".into()),
            _ => (Outcome::Passed, String::new()),
        };
        let message = format!("replica: {}", object.replica());
        Some(self.place.check("replica").finding(result, message, fix))
    }

    /// A plan reports its test among its own checks, and a Testudo group is tested through its members.
    fn test(&self) -> Option<Finding> {
        let (object, check) = (self.object, self.place.check("test"));
        let fix = match object.kind {
            Kind::ProtectionGroup | Kind::DisasterInstance => self.run("test", " --wait"),
            Kind::Drpc => format!(
                "A test needs VolSync and captured resources. Otherwise relocate it in a maintenance window. {}",
                self.run("test", " --dry-run")
            ),
            _ => return None,
        };
        Some(match &object.last_test {
            None => check.warning("test: it was never tested", fix),
            Some(test) => match (age(&test.time), test.passed, &test.changes[..]) {
                (age, ..) if test.point_only => check.warning(
                    format!("test: only a recovery point was tested, {age} ago"),
                    fix,
                ),
                (age, false, _) => check.failed(format!("test: it failed {age} ago"), fix),
                (age, true, _) if test.volumes_only => {
                    check.warning(format!("test: it passed {age} ago, with volumes only"), fix)
                }
                (age, true, _) if test.powered_on => check.warning(
                    format!("test: that of {age} ago only powered the VMs on"),
                    format!("Give each VM a readinessProbe or the guest agent. {fix}"),
                ),
                (age, true, []) => check.passed(format!("test: it passed {age} ago")),
                (age, true, changes) => check.warning(
                    format!(
                        "test: that of {age} ago is outdated. {}",
                        words::list(changes)
                    ),
                    fix,
                ),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::fixtures::*;
    use super::*;

    fn report(manifests: &[Value], name: &str) -> Report {
        let inventory = inventory(manifests);
        let objects = subjects(&inventory, &[name.parse().unwrap()]).unwrap();
        decide(&inventory, &objects, &[], &command)
    }

    fn open(report: &Report) -> Vec<(&str, Outcome)> {
        let open = report.checks.iter().filter(|it| it.fix.is_some());
        let open = open.inspect(|it| assert!(it.sentence().contains("Run: kubectl "), "{it:?}"));
        open.map(|it| (it.check, it.result)).collect()
    }

    #[test]
    fn an_untested_workload_warns_and_one_without_a_replica_fails() {
        let mut all = [config(), instance("shop"), instance("wiki")];
        all[2]["status"]["rpo"] = Value::Null;
        let shop = report(&all, "shop");
        assert_eq!(open(&shop), [("test", Outcome::Warning)]);
        assert_eq!(shop.exit(), None);
        assert_eq!(shop.totals(), "4 passed, 1 warning, 0 failed, 0 unknown");
        assert!(shop.text().starts_with("di/shop\n  ok "), "{}", shop.text());

        let wiki = report(&all, "wiki");
        assert_eq!(open(&wiki)[0], ("replica", Outcome::Failed));
        assert_eq!(wiki.exit(), Some(Exit::Error));
    }

    #[test]
    fn a_lost_cluster_or_operator_is_reported_once() {
        let lost = report(&[config_without("east"), instance("shop")], "shop");
        assert_eq!(
            open(&lost),
            [("cluster", Outcome::Failed), ("test", Outcome::Warning)]
        );
        let mut all = group("shop", 2);
        all.push(expired_manager());
        assert_eq!(open(&report(&all, "shop")), [("operator", Outcome::Failed)]);
    }

    #[test]
    fn a_plan_that_is_not_ready_reports_its_cause_once() {
        let why = "DisasterInstance disaster-system/shop is not Protected. Run: kubectl get di";
        let mut site = plan("site", "shop");
        site["status"]["conditions"] = json!([condition(
            "Ready",
            "False",
            "CheckFailed",
            &format!("Step web: {why}")
        )]);
        let inventory = inventory(&[config(), instance("shop"), site]);
        let object = inventory.find(&"site".parse().unwrap()).unwrap();
        let check =
            json!({ "name": "Protected", "step": "web", "result": "Failed", "message": why });
        let entry = Entry {
            kind: "RecoveryPlan",
            namespace: object.namespace.clone(),
            name: object.name.clone(),
            checks: vec![serde_json::from_value(check).unwrap()],
        };
        assert_eq!(
            open(&decide(&inventory, &[object], &[], &command))[0].0,
            "state"
        );
        assert_eq!(
            open(&decide(&inventory, &[object], &[entry], &command)),
            [("readiness", Outcome::Failed)]
        );
    }

    #[test]
    fn a_plan_is_checked_with_its_workloads() {
        let all = [config(), instance("shop"), plan("site", "shop")];
        let checked = report(&all, "site");
        let titles = Vec::from_iter(checked.sections().into_iter().map(|(title, _)| title));
        assert_eq!(titles, ["plan/site", "di/shop"]);
        assert_eq!(json!(checked)["checks"][0]["workload"], "plan/site");
    }

    fn command(words: &str) -> String {
        format!("kubectl dr {words}")
    }
}
