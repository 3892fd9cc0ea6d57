//! `summary.md`: what is wrong, and the file that shows it.

use std::collections::BTreeMap;

use farshore_common::words::count;
use farshore_site_recovery_core::explain::{Explanation, ObjectKind, explain};
use jiff::Timestamp;
use kube::ResourceExt;

use super::bundle::{Bundle, Topic};
use super::engines::Engines;
use super::hub::Zone;

/// Findings that are shown of one topic.
const SHOWN: usize = 25;

/// Notes the causes that `pgctl explain` would name for the objects of a zone.
pub fn causes(bundle: &Bundle, name: &str, zone: &Zone) {
    let Some(objects) = &zone.objects else {
        return bundle.gap(&format!("zone {name}: causes were not analysed, because some of its objects on the hub could not be read"));
    };
    for (kind, names) in [
        (ObjectKind::ProtectionZone, names(&objects.zones)),
        (ObjectKind::ProtectionGroup, names(&objects.groups)),
        (
            ObjectKind::ReplicationGroupStatus,
            names(&objects.replication),
        ),
        (ObjectKind::ProtectionRequest, names(&objects.requests)),
    ] {
        for object in names {
            if let Explanation::Unhealthy(chains) = explain(objects, kind, &object) {
                for cause in chains.iter().filter_map(|chain| chain.last()) {
                    let what = format!("zone {name}: {cause} (`{}`)", cause.look);
                    bundle.found(Topic::Cause, &what);
                }
            }
        }
    }
}

fn names(objects: &[impl ResourceExt]) -> Vec<String> {
    objects.iter().map(ResourceExt::name_any).collect()
}

pub fn render(
    bundle: &Bundle,
    zones: &BTreeMap<String, Zone>,
    engines: &Engines,
    begun: Timestamp,
) -> String {
    let others = engines
        .installed
        .iter()
        .map(|it| it.component.name().to_owned());
    let of_zones = (!zones.is_empty() || !engines.any()).then(|| count(zones.len(), "zone"));
    let covered = Vec::from_iter(of_zones.into_iter().chain(others)).join(", ");
    let mut page = format!("# Farshore at {begun:.0}\n\nThis bundle covers {covered}.\n\n");
    for (name, zone) in zones {
        page += &format!(
            "- {name}: {}",
            Vec::from_iter(zone.clients.keys().cloned()).join(" and ")
        );
        if let Some(objects) = &zone.objects {
            page += &format!(
                ", {}, {}",
                count(objects.requests.len(), "VM"),
                count(objects.groups.len(), "group")
            );
        }
        page.push('\n');
    }
    for installed in engines.installed.iter().filter(|it| !it.objects.is_empty()) {
        let kinds = installed
            .objects
            .iter()
            .map(|(kind, all)| format!("{kind} ({})", all.len()));
        page += &format!(
            "- {}: {}\n",
            installed.component.name(),
            Vec::from_iter(kinds).join(", ")
        );
    }
    let findings = bundle.findings();
    if findings.is_empty() {
        page += "\nEverything was read. No problems found.\n";
    }
    for (topic, all) in findings {
        page += &format!("\n## {}\n\n", topic.heading());
        page.extend(
            all.iter()
                .take(SHOWN)
                .map(|what| format!("- {}\n", farshore_common::text::markdown(what))),
        );
        if all.len() > SHOWN {
            page += &format!("- and {} more\n", all.len() - SHOWN);
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use farshore_runtime::Clock;

    use super::*;

    #[test]
    fn no_text_of_a_bundle_acts_on_a_terminal_or_a_markdown_viewer() {
        let (bundle, hostile) = (Bundle::new(100_000, Clock::system()), "\x1b[2J\n# <img>");
        bundle.text("a.log", hostile);
        bundle.gap(hostile);
        bundle.journal(hostile);
        let summary = render(&bundle, &BTreeMap::new(), &Engines::default(), bundle.now());
        bundle.close(bundle.now(), &summary);
        let files = bundle.into_files();
        assert!(files.values().all(|text| !text.contains('\x1b')));
        assert_eq!(files["errors.txt"].lines().count(), 1);
        assert_eq!(files["gather.log"].lines().count(), 1);
        assert!(summary.contains(r"\\u001b\[2J\\n# \<img>"), "{summary}");
    }
}
