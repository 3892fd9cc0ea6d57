//! The report on one screen of 80 by 24. What does not fit is counted, and `-o wide` shows it.

use console::Color;
use farshore_common::{text, words};
use farshore_workloads::board::Health;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::report::{Command, LostSite, Problem, Report};
use crate::dr::object::{Kind, Object, age};
use crate::dr::sites::Unprotected;
use crate::output::wrapped;
use crate::resources::by_cause;
use crate::table::{cell, table};

const COLUMNS: usize = 80;
/// One is left for the prompt.
pub const ROWS: usize = 23;
const PROBLEMS_SHOWN: usize = 3;
/// The workloads that are listed even if the problems then do not fit.
const WORKLOADS_SHOWN: usize = 4;
const LOST: &str = " is unreachable";

pub fn of(report: &Report, wide: bool, command: Command) -> String {
    let all = report.workloads.len() + report.plans.len();
    if wide {
        return compose(report, all, usize::MAX, true, command);
    }
    let least = WORKLOADS_SHOWN.min(all);
    let sizes = (1..=PROBLEMS_SHOWN).rev();
    let sizes = sizes.flat_map(|problems| {
        (least..=all.min(ROWS))
            .rev()
            .map(move |rows| (rows, problems))
    });
    let mut texts = sizes.map(|(rows, problems)| compose(report, rows, problems, false, command));
    let fitting = texts.find(|text| height(text) <= ROWS);
    fitting.unwrap_or_else(|| compose(report, least, 1, false, command))
}

pub fn height(text: &str) -> usize {
    let rows = |line: &str| line.chars().count().div_ceil(COLUMNS).max(1);
    let of = |line: &str| wrapped(line, COLUMNS).split('\n').map(rows).sum::<usize>();
    text.lines().map(of).sum()
}

fn compose(report: &Report, rows: usize, problems: usize, wide: bool, command: Command) -> String {
    let mut parts = Vec::from_iter(report.lost_sites.iter().map(lost_site));
    parts.push(workloads(report, rows, wide));
    parts.push(report.about_plan.join("\n"));

    parts.push(problem_lines(report, problems, "-o wide").join("\n"));

    let mut lines = Vec::new();
    if !report.operations.is_empty() {
        let one = |one: &Object| match one.kind {
            Kind::TestFailover | Kind::DisasterDrill if one.is_healthy() => {
                format!("{} (its test copy runs)", one.reference)
            }
            Kind::DrTest if one.is_healthy() => format!("{} (its test copy exists)", one.reference),
            _ => format!("{} ({})", one.reference, one.verdict.state),
        };
        lines.push(format!(
            "In progress: {}.",
            words::list_by(&report.operations, one)
        ));
    }
    lines.extend(not_protected(report, wide, command));
    lines.extend(unread(report));
    lines.extend(
        report
            .next
            .iter()
            .map(|it| format!("To {}, run: {}", it.purpose, it.command)),
    );
    parts.push(lines.join("\n"));
    paragraphs(parts)
}

pub fn paragraphs(mut parts: Vec<String>) -> String {
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

/// The first problems, and the `flag` that shows the others. Without a limit, each is in full.
pub fn problem_lines(report: &Report, limit: usize, flag: &str) -> Vec<String> {
    let shown = report.problems.iter().take(limit);
    let mut lines = Vec::from_iter(shown.map(|one| problem(one, limit == usize::MAX)));
    if let Some(more @ 1..) = report.problems.len().checked_sub(limit) {
        let more = words::count(more, "more problem");
        lines.push(format!("{more}; add {flag} to see all."));
    }
    lines
}

/// A state with its age.
pub fn state(state: &str, since: Option<&Time>) -> String {
    let since = since.map(|since| format!(" (for {})", age(since)));
    format!("{state}{}", since.unwrap_or_default())
}

pub fn unread(report: &Report) -> impl Iterator<Item = String> {
    by_cause(&report.unread).map(|(kinds, cause)| format!("Not shown: {kinds}: {cause}."))
}

pub fn lost_site(site: &LostSite) -> String {
    let cluster = &site.cluster;
    let mut text = format!("Cluster {cluster}{}. ", state(LOST, site.since.as_ref()));
    let all = words::count(site.workloads.len() + site.others, "active workload");
    text += &match (site.workloads.len(), site.others) {
        (0, 0) => "No workload of this hub is active there, and replication waits for it.".into(),
        (_, 0) => format!("It has {all}."),
        (shown, _) => format!("It has {all}; {shown} shown."),
    };
    if !site.commands.is_empty() {
        text += &format!(
            "\nIf {cluster} is only disconnected, they still run. Make sure that it is down. Run:"
        );
        text.extend(site.commands.iter().map(|command| format!("\n  {command}")));
    }
    if let [first, others @ ..] = &site.blocked[..] {
        let more = (!others.is_empty()).then(|| format!(" (and {} more)", others.len()));
        text += &format!("\nCannot fail over{}: {first}", more.unwrap_or_default());
    }
    text
}

fn workloads(report: &Report, rows: usize, wide: bool) -> String {
    let mut all = Vec::from_iter(report.plans.iter().chain(&report.workloads));
    all.sort_by_key(|object| object.verdict.health);
    if all.is_empty() {
        return "No protected workload was found.".into();
    }
    let (shown, hidden) = all.split_at(rows.min(all.len()));
    let header = match wide {
        true => "NAME STATE SINCE CLUSTER RPO TESTED STANDBY ENGINE NAMESPACE CONTENTS",
        false => "NAME STATE SINCE CLUSTER RPO TESTED",
    };
    let mut text = table(header, shown.iter().map(|object| row(object)));
    if !hidden.is_empty() {
        let state = match hidden.iter().filter(|object| !object.is_healthy()).count() {
            0 => "all healthy".into(),
            bad => format!("{bad} of them not healthy"),
        };
        text += &format!("\n{} more, {state}; add -o wide to see all.", hidden.len());
    }
    text
}

pub fn tested(object: &Object) -> String {
    match &object.last_test {
        Some(test) if test.point_only => format!("{} ago, only a point", age(&test.time)),
        Some(test) if !test.passed => format!("failed {} ago", age(&test.time)),
        Some(test) if test.volumes_only => format!("{} ago, volumes only", age(&test.time)),
        Some(test) if test.powered_on => format!("{} ago, powered on", age(&test.time)),
        Some(test) if !test.changes.is_empty() => format!("{} ago, outdated", age(&test.time)),
        Some(test) => format!("{} ago", age(&test.time)),
        None if object.kind == Kind::DisasterGroup => "-".into(),
        None => "never".into(),
    }
}

fn row(object: &Object) -> Vec<String> {
    vec![
        object.reference.clone(),
        object.verdict.state.clone(),
        cell(object.verdict.since.as_ref().map(age)),
        cell(Some(object.clusters().join(",")).filter(|names| !names.is_empty())),
        object.rpo(),
        tested(object),
        cell(object.standby_cluster.as_ref()),
        object.kind.engine().title().into(),
        object.namespace.clone(),
        object.contents.clone(),
    ]
}

fn problem(problem: &Problem, wide: bool) -> String {
    // Testudo has a line for each finding.
    let mut lines = problem.message.lines();
    let mut message = text::line(lines.next().unwrap_or_default());
    match Vec::from_iter(lines).as_slice() {
        [] => {}
        more if wide => message.extend(more.iter().map(|line| format!("\n  {}", text::line(line)))),
        more => message = format!("(1 of {}) {message}", more.len() + 1),
    }
    match problem.objects.as_slice() {
        [] => message,
        objects => format!("{}: {message}", words::list(objects)),
    }
}

fn not_protected(report: &Report, wide: bool, command: Command) -> Vec<String> {
    let sites = &report.not_protected;
    let names = |names: &[String]| {
        if wide {
            names.join(", ")
        } else {
            words::list(names)
        }
    };
    let mut lines = Vec::new();
    for Unprotected {
        cluster,
        vms,
        namespaces,
        unknown,
    } in sites
    {
        let parts = [(vms, "VM"), (namespaces, "namespace")].into_iter();
        let parts = parts.filter(|(all, _)| !all.is_empty());
        let parts = Vec::from_iter(
            parts.map(|(all, one)| format!("{} ({})", words::count(all.len(), one), names(all))),
        );
        let is_lost = report
            .lost_sites
            .iter()
            .any(|lost| lost.cluster == *cluster);
        match unknown {
            Some(_) if is_lost => {}
            Some(why) => lines.push(format!("Not protected on {cluster}: unknown; {why}.")),
            None if parts.is_empty() => {}
            None => lines.push(format!("Not protected on {cluster}: {}.", parts.join(", "))),
        }
    }
    if lines.is_empty() && !sites.is_empty() && report.lost_sites.is_empty() {
        lines.push("Not protected: no VM, and no namespace with PVCs.".into());
    } else if report.workloads.is_empty() && report.unread.is_empty() {
        lines.push(format!("Run: {}", command("protect --help")));
    }
    lines
}

/// The colour of a line of the text. The words say the same without it.
pub fn color(report: &Report, line: &str) -> Option<Color> {
    let is_about = |site: &LostSite| line.starts_with(&format!("Cluster {}{LOST}", site.cluster));
    if report.lost_sites.iter().any(is_about) {
        return Some(Color::Red);
    }
    let (first, _) = line.split_once("  ")?;
    let mut all = report.workloads.iter().chain(&report.plans);
    match all.find(|object| object.reference == first)?.verdict.health {
        Health::Critical => Some(Color::Red),
        Health::Unknown | Health::Warning => Some(Color::Yellow),
        Health::Busy | Health::Ok => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::{failing, report};
    use super::*;
    use crate::dr::fixtures::*;

    #[test]
    fn a_thousand_workloads_with_many_problems_fit_one_screen() {
        let mut all = vec![config()];
        all.extend((0..990).map(|n| instance(&format!("app-{n}"))));
        let why = |n| format!("Sync {n} failed. {}", "The store is full. ".repeat(12));
        all.extend((0..10).map(|n| failing(&format!("bad-{n}"), &why(n))));
        let report = report(&all);
        let text = of(&report, false, &|words| words.into());
        assert!(height(&text) <= ROWS, "{text}");
        assert!(
            text.lines().nth(1).unwrap().starts_with("di/bad-0 "),
            "{text}"
        );
        assert!(
            text.contains("more problems") && text.contains("run: explain di/bad-0"),
            "{text}"
        );

        let wide = of(&report, true, &|words| words.into());
        assert!(wide.contains("di/app-989") && wide.contains("Sync 9 failed"));
    }

    #[test]
    fn a_lost_site_counts_the_workloads_that_were_not_named_too() {
        let mut all = [
            config_without("east"),
            instance("a"),
            instance("b"),
            instance("moved"),
        ];
        all[3]["status"]["primaryCluster"] = "west".into();
        let inventory = inventory(&all);
        for (name, shown) in [("a", 1), ("moved", 0)] {
            let named = [inventory.find(&name.parse().unwrap()).unwrap()];
            let report = Report::of(&inventory, &named, Vec::new(), "", &|words| words.into());
            let text = lost_site(&report.lost_sites[0]);
            assert!(
                text.contains(&format!("It has 2 active workloads; {shown} shown.")),
                "{text}"
            );
        }
    }

    #[test]
    fn a_lost_site_leads_with_the_warning_and_then_the_command() {
        let report = report(&[config_without("east"), instance("shop")]);
        let text = of(&report, false, &|words| words.into());
        let lines = Vec::from_iter(text.lines());
        assert!(
            lines[0].starts_with("Cluster east is unreachable"),
            "{text}"
        );
        assert!(lines[1].contains("only disconnected"), "{text}");
        assert_eq!(lines[2], "  failover --from east --type unplanned --wait");
        assert_eq!(color(&report, lines[0]), Some(Color::Red));
        assert_eq!(color(&report, lines[5]), Some(Color::Red));
    }
}
