//! What `recover` shows before it asks, and when it is done.

use std::collections::BTreeSet;

use farshore_common::hub::rebuild::{Command, NEVER_RESTORED, Rebuild};
use farshore_common::text::{line, shell};
use farshore_common::words;

use crate::commands::session::Hub;
use crate::table::table;

/// `is_new`: the hub gets a new epoch. When it only takes over a site that has returned, the tables would repeat its status.
pub fn summary(engines: &[Rebuild], is_new: bool, is_dry_run: bool) -> String {
    let with_tables = is_new || is_dry_run || !lost(engines).is_empty();
    let mut parts = Vec::from_iter(engines.iter().map(|it| engine(it, with_tables)));
    parts.push(changes(engines, is_new));
    parts.retain(|part| !part.is_empty());
    let warnings = engines.iter().flat_map(|it| it.warnings.iter().cloned());
    let lost = lost(engines).into_iter().map(|lost| {
        format!("Cluster {lost} was not read. If it and the earlier hub are only cut off from here, they keep running its workloads.")
    });
    let warnings = Vec::from_iter(
        warnings
            .chain(lost)
            .map(|it| format!("warning: {}", line(&it))),
    );
    parts.extend((!warnings.is_empty()).then(|| warnings.join("\n")));
    parts.join("\n\n")
}

fn engine(plan: &Rebuild, with_table: bool) -> String {
    let sites = BTreeSet::from_iter(plan.sites.iter().map(|(_, name)| name));
    let mut text = line(&format!(
        "Found {} on {}",
        plan.name,
        words::list(&Vec::from_iter(sites))
    ));
    text += &match plan.found.as_str() {
        "" => ".".into(),
        found => format!(": {found}."),
    };
    let (header, rows) = &plan.table;
    if with_table && !rows.is_empty() {
        text += &format!("\n{}", table(header, rows.clone()));
    }
    text
}

fn changes(engines: &[Rebuild], is_new: bool) -> String {
    let images = engines.iter().flat_map(|it| &it.images).map(String::as_str);
    let namespaces = BTreeSet::from_iter(engines.iter().flat_map(Rebuild::namespaces));
    let lists = [
        ("Images", Vec::from_iter(images).join(", ")),
        ("Namespaces", Vec::from_iter(namespaces).join(", ")),
    ];
    let missing = engines.iter().flat_map(|it| it.not_restored.clone());
    let missing = is_new
        .then(|| NEVER_RESTORED.to_owned())
        .into_iter()
        .chain(missing);
    let all = lists
        .into_iter()
        .chain(missing.map(|it| ("Not restored", it)));
    let all = all.filter(|(_, list)| !list.is_empty());
    Vec::from_iter(all.map(|(label, list)| format!("{label}: {}", line(&list)))).join("\n")
}

/// The clusters that no engine has read.
fn lost(engines: &[Rebuild]) -> BTreeSet<&String> {
    let all = engines.iter().flat_map(Rebuild::lost);
    all.filter(|lost| !engines.iter().any(|it| it.has_read(lost)))
        .collect()
}

/// What to do after these engines were rebuilt.
pub fn next_steps(hub: &Hub, engines: &[Rebuild]) -> String {
    let sentence = |(text, command): &(String, Option<Command>)| match command {
        None => line(text),
        Some(command) => line(&format!("{text}, run: {}", hub.proposed(command))),
    };
    let names = Vec::from_iter(engines.iter().map(|it| it.name.as_str())).join(", ");
    let mut parts = Vec::from_iter(
        (!engines.is_empty()).then(|| line(&format!("The hub is rebuilt: {names}."))),
    );
    parts.extend(engines.iter().flat_map(|it| &it.next).map(sentence));
    for lost in BTreeSet::from_iter(engines.iter().flat_map(|it| &it.stranded)) {
        let words = format!("failover --from {} --type unplanned --wait", shell(lost));
        let command = hub.dr_command(&words);
        parts.push(line(&format!(
            "Make sure that {lost} is down. To start its workloads, run: {command}"
        )));
    }
    let all = BTreeSet::from_iter(engines.iter().flat_map(|it| &it.clusters));
    let all = Vec::from_iter(all.into_iter().map(|it| shell(it))).join(" ");
    parts.extend(lost(engines).into_iter().map(|lost| {
        let command = hub.command(&format!("recover --from {all}"));
        line(&format!("When {lost} is back, run: {command}"))
    }));
    parts.join("\n")
}
