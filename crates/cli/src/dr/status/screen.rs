//! `status NAME`: one workload with its disks, on one screen. What does not fit is counted, and `-v` shows it.

use farshore_common::{text, words};

use super::detail::{Detail, Disk, Side};
use super::report::Report;
use super::text::{ROWS, height, lost_site, paragraphs, problem_lines, state, tested, unread};
use crate::dr::object::{Object, age};
use crate::table::{cell, table};

/// The disks that are listed even if the screen then overflows.
const DISKS_SHOWN: usize = 3;

/// With `verbose`, every workload of the report in full. Otherwise the first.
pub fn of(report: &Report, verbose: bool) -> String {
    let mut workloads = report.details.iter().filter_map(|detail| {
        let mut all = report.workloads.iter();
        Some((all.find(|it| it.reference == detail.reference)?, detail))
    });
    if verbose {
        let plans = report.plans.iter().map(|plan| {
            let own = state(&plan.verdict.state, plan.verdict.since.as_ref());
            text::line(&format!(
                "{}  {own}; tested: {}",
                plan.reference,
                tested(plan)
            ))
        });
        let sections = workloads.map(|(object, detail)| in_full(object, detail));
        return compose(report, plans.chain(sections).collect(), usize::MAX);
    }
    let Some((object, detail)) = workloads.next() else {
        return String::new();
    };
    let with = |rows: &[&Disk]| {
        let parts = vec![head(object, detail, false), disks(detail, rows, false)];
        compose(report, parts, 1)
    };
    let (all, worst) = (Vec::from_iter(&detail.disks), worst_of_each_vm(detail));
    let fewer = (DISKS_SHOWN..=worst.len().min(ROWS)).rev();
    let choices = [&all[..]].into_iter().chain(fewer.map(|n| &worst[..n]));
    let fitting = choices.map(with).find(|text| height(text) <= ROWS);
    fitting.unwrap_or_else(|| with(&worst[..DISKS_SHOWN.min(worst.len())]))
}

fn compose(report: &Report, workloads: Vec<String>, problems: usize) -> String {
    let mut parts = Vec::from_iter(report.lost_sites.iter().map(lost_site));
    parts.extend(workloads);
    let mut lines = problem_lines(report, problems, "-v");
    lines.extend(unread(report));
    parts.push(lines.join("\n"));
    paragraphs(parts)
}

fn side(side: &Side) -> String {
    let verdict = side.verdict.as_ref();
    let own = verdict.map_or("Unknown".into(), |it| state(&it.state, it.since.as_ref()));
    format!("{} {} is {}", side.role, side.cluster, own.to_lowercase())
}

fn head(object: &Object, detail: &Detail, verbose: bool) -> String {
    let verdict = &object.verdict;
    let epoch = detail
        .epoch
        .filter(|_| verbose)
        .map(|epoch| format!(", epoch {epoch}"));
    let mut lines = vec![format!(
        "{}  {}; {}, {}{}",
        object.reference,
        state(&verdict.state, verdict.since.as_ref()),
        object.kind.engine().title(),
        object.contents,
        epoch.unwrap_or_default()
    )];
    let mut add = |name: &str, value: String| lines.push(format!("{name:9}{value}"));
    if !detail.sides.is_empty() {
        let sides = Vec::from_iter(detail.sides.iter().map(side));
        add("Sites:", sides.join(". ") + ".");
    }
    if let Some(both) = &object.two_sites {
        add("VMs:", both.summary());
    }
    add("Replica:", object.replica());
    if detail.last_data_sync.is_some() || detail.last_resource_sync.is_some() {
        let [data, resources] = [&detail.last_data_sync, &detail.last_resource_sync]
            .map(|time| time.as_ref().map_or("never".into(), |it| age(it) + " ago"));
        add("Synced:", format!("data {data}, resources {resources}"));
    }
    if let Some(stale) = &detail.stale {
        let (age, cause) = (age(&stale.since), &stale.cause);
        add(
            "Stale:",
            format!("all values are at least {age} old: {cause}"),
        );
    }
    if let Some(witness) = &detail.witness {
        add(
            "Witness:",
            witness.summary(crate::cluster::host::clock().now()),
        );
    }
    if let Some(witness) = &detail.witness
        && !witness.vms_to_restart.is_empty()
    {
        let vms = words::list(&witness.vms_to_restart);
        add(
            "Restart:",
            format!("VM {vms}, or a pause also hangs its console and probes"),
        );
    }
    add("Tested:", tested(object));
    if let Some(next) = &detail.next {
        add("Next:", format!("{}, run: {}", next.purpose, next.command));
    }
    Vec::from_iter(lines.iter().map(|line| text::line(line))).join("\n")
}

/// The worst first.
fn worst_of_each_vm(detail: &Detail) -> Vec<&Disk> {
    let rank = |disk: &&Disk| (disk.healthy, -disk.out_of_sync_bytes.unwrap_or(0));
    let vms = detail.disks.chunk_by(|one, next| one.vm == next.vm);
    let mut all = Vec::from_iter(vms.filter_map(|disks| disks.iter().min_by_key(rank)));
    all.sort_by_key(rank);
    all
}

fn disks(detail: &Detail, shown: &[&Disk], wide: bool) -> String {
    if detail.disks.is_empty() {
        return String::new();
    }
    let header = match wide {
        true => "VM DISK EPOCH LINK STANDBY LAG PRIMARY PRIMARY-NODE STANDBY-NODE",
        false => "VM DISK EPOCH LINK STANDBY LAG",
    };
    let row = |disk: &&Disk| {
        vec![
            disk.vm.clone(),
            cell(disk.name.as_ref()),
            cell(disk.epoch),
            cell(disk.connection.as_ref()),
            cell(disk.standby_state.as_ref()),
            cell(disk.out_of_sync_bytes.map(words::bytes)),
            cell(disk.primary_state.as_ref()),
            format!(
                "{}/{}",
                disk.primary_cluster,
                cell(disk.primary_node.as_ref())
            ),
            cell(disk.standby_node.as_ref()),
        ]
    };
    let mut text = table(header, shown.iter().map(row));
    if let more @ 1.. = detail.disks.len() - shown.len() {
        let bad = detail.disks.iter().filter(|disk| !disk.healthy).count();
        let state = match bad - shown.iter().filter(|disk| !disk.healthy).count() {
            0 => "all healthy".into(),
            bad => format!("{bad} not healthy"),
        };
        let more = words::count(more, "more disk");
        text += &format!("\n{more}, {state}; add -v to see all.");
    }
    text
}

fn in_full(object: &Object, detail: &Detail) -> String {
    let all = Vec::from_iter(&detail.disks);
    let mut parts = vec![head(object, detail, true), disks(detail, &all, true)];
    if !detail.conditions.is_empty() {
        let rows = detail.conditions.iter().map(|it| {
            let age = age(&it.last_transition_time);
            vec![it.type_.clone(), it.status.clone(), it.reason.clone(), age]
        });
        parts.push(table("CONDITION STATUS REASON SINCE", rows));
    }
    if !detail.operations.is_empty() {
        let rows = detail.operations.iter().map(|it| {
            let state = it.verdict.state.clone();
            vec![it.reference.clone(), state, it.contents.clone()]
        });
        parts.push(table("OPERATION STATE WHAT", rows));
    }
    paragraphs(parts)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::dr::fixtures::*;

    fn screen(manifests: &[Value], verbose: bool) -> String {
        let inventory = inventory(manifests);
        let named = [inventory.find(&"pg/shop".parse().unwrap()).unwrap()];
        let command = |words: &str| format!("kubectl dr {words}");
        let text = of(
            &Report::of(&inventory, &named, Vec::new(), "", &command),
            verbose,
        );
        println!("{text}\n");
        text
    }

    fn rows(text: &str) -> Vec<&str> {
        Vec::from_iter(text.lines().filter(|line| line.starts_with("shop/vm-")))
    }

    #[test]
    fn a_group_shows_both_sides_the_epoch_the_lag_of_each_disk_and_the_next_action() {
        assert_eq!(
            screen(&group("shop", 1), false),
            "pg/shop  Protected; Site Recovery, 1 VM
Sites:   Primary east is reachable. Standby west is reachable.
Replica: has every acknowledged write
Tested:  never
Next:    test a failover, run: kubectl dr test pg/shop --wait

VM         DISK  EPOCH  LINK       STANDBY   LAG
shop/vm-0  root  3      Connected  UpToDate  0 B
shop/vm-0  data  3      Connected  UpToDate  0 B"
        );
    }

    #[test]
    fn ten_vms_fit_80_by_24_also_when_all_are_behind_or_their_site_is_lost() {
        let mut all = group("shop", 10);
        let fits = |all: &[Value]| {
            let text = screen(all, false);
            assert!(height(&text) <= ROWS);
            assert!(rows(&text).iter().all(|row| row.len() <= 80));
            assert_eq!(rows(&text).len(), 10);
            text
        };
        assert!(fits(&all).contains("10 more disks, all healthy"));

        for (n, vm) in all[3..].iter_mut().enumerate() {
            degrade(vm, (n as i64 + 1) << 20);
        }
        let text = fits(&all);
        assert!(rows(&text)[0].ends_with("data  3      Connecting  Outdated  10 MiB"));
        assert!(text.contains("has the writes until 2026-01-01T00:00:00Z"));
        assert!(text.contains("run: kubectl dr explain pg/shop"));

        all[0]["status"]["clusters"][0]["reachable"] = json!(false);
        let text = fits(&all);
        assert!(text.starts_with("Cluster east is unreachable"));
        assert!(text.contains("all values are at least "));
    }

    #[test]
    fn a_thousand_vms_are_counted_and_verbose_lists_all_with_nodes_and_conditions() {
        let mut all = group("shop", 1000);
        degrade(&mut all[700], 4096);
        let text = screen(&all, false);
        assert!(height(&text) <= ROWS && rows(&text)[0].starts_with("shop/vm-697 "));
        let text = screen(&all, true);
        assert_eq!(rows(&text).len(), 2000);
        assert!(text.contains("east/e1 ") && text.contains("\nReady "));
    }
}
