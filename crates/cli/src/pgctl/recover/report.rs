//! What `pgctl recover` shows before it asks, and when it is done.

use std::collections::BTreeSet;

use farshore_common::hub::rebuild::{Command, Rebuild};
use farshore_common::text::{line, shell};
use farshore_common::words;

use crate::pgctl::session::Hub;
use crate::table::table;

pub fn summary(engines: &[Rebuild]) -> String {
    let mut parts = Vec::from_iter(engines.iter().map(engine));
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

fn engine(plan: &Rebuild) -> String {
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
    if !rows.is_empty() {
        text += &format!("\n\n{}\n", table(header, rows.clone()));
    }
    let namespaces = Vec::from_iter(plan.namespaces()).join(", ");
    let lists = [
        ("Images", plan.images.join(", ")),
        ("Namespaces", namespaces),
    ];
    let missing = plan
        .not_restored
        .iter()
        .map(|it| ("Not restored", it.clone()));
    for (label, list) in lists
        .into_iter()
        .chain(missing)
        .filter(|(_, it)| !it.is_empty())
    {
        text += &format!("\n{label}: {}", line(&list));
    }
    text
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
        Some(Command::Pgctl(words)) => line(&format!("{text}, run: {}", hub.command(words))),
        Some(Command::Kubectl(words)) => line(&format!("{text}, run: {} {words}", kubectl(hub))),
    };
    let of = |it: &Rebuild| Vec::from_iter(it.next.iter().map(sentence)).join("\n");
    let mut parts = Vec::from_iter(engines.iter().map(of));
    let all = BTreeSet::from_iter(engines.iter().flat_map(|it| &it.clusters));
    let all = Vec::from_iter(all.into_iter().map(|it| shell(it))).join(" ");
    parts.extend(lost(engines).into_iter().map(|lost| {
        let command = hub.command(&format!("recover --from {all}"));
        line(&format!(
            "This hub has not taken {lost} over. When {lost} is back, run: {command}"
        ))
    }));
    parts.join("\n\n")
}

/// The beginning of a kubectl command for the new hub.
fn kubectl(hub: &Hub) -> String {
    let access = hub.access();
    let file = access.kubeconfig.map(|file| file.display().to_string());
    let flags = [("context", access.context), ("kubeconfig", file)].into_iter();
    let flags = flags.filter_map(|(flag, value)| Some(format!(" --{flag} {}", shell(&value?))));
    format!("kubectl{}", String::from_iter(flags))
}
