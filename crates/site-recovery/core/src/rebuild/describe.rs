//! What the user is told about a zone's rebuild.

use farshore_common::hub::rebuild::{Command, Rebuild};
use farshore_common::object::{items, name};
use farshore_common::words;
use serde_json::Value;

use crate::recovery::Rebuilt;

/// `host` is the index of the site that becomes the hub.
pub(super) fn describe(rebuilt: &Rebuilt, host: Option<usize>, plan: &mut Rebuild) {
    let (zone, groups) = (&rebuilt.name, &rebuilt.groups);
    plan.clusters = rebuilt.found.iter().chain(&rebuilt.lost).cloned().collect();
    plan.found = format!(
        "{} in {}",
        words::count(rebuilt.requests.len(), "protected VM"),
        words::count(groups.len(), "group")
    );
    let all = [&rebuilt.zone].into_iter().chain(&rebuilt.policies);
    let all = all
        .chain(&rebuilt.requests)
        .chain(groups.iter().map(|it| &it.manifest));
    plan.manifests = all.cloned().collect();
    images(&rebuilt.controller, &mut plan.images);

    plan.stops = rebuilt.stops;
    plan.warnings.extend(rebuilt.warnings.clone());
    plan.warnings.extend(
        host.and_then(|at| rebuilt.found.get(at))
            .map(|host| format!("The new hub is cluster {host}, and would be lost with it.")),
    );

    plan.table.0 = "GROUP ACTIVE DESIRED VMS HOOKS";
    for group in groups {
        let (name, spec, from) = (
            name(&group.manifest),
            &group.manifest["spec"],
            &group.active,
        );
        let hooks = ["preFailover", "postFailover"].map(|when| items(&spec["hooks"][when]).count());
        plan.table.1.push(vec![
            name.into(),
            from.clone() + if group.is_split { " (in part)" } else { "" },
            spec["desiredState"].as_str().unwrap_or("running").into(),
            items(&spec["members"]).count().to_string(),
            (hooks[0] + hooks[1]).to_string(),
        ]);
        let to = plan.clusters.iter().find(|it| *it != from);
        if let Some(to) = to.filter(|_| group.is_split) {
            let command =
                format!("failover {name} --zone {zone} --to {to} --type unplanned --wait");
            let text = format!("Group {name} is assigned to {from}. To start it on {to}");
            plan.next.push((text, Some(Command::Pgctl(command))));
        } else if rebuilt.lost.as_ref() == Some(from) {
            plan.stranded.insert(from.clone());
        }
        if group.is_interrupted {
            let command = Command::Pgctl(format!("group start {name} --zone {zone} --wait"));
            (plan.next).push((
                format!("Group {name} is stopped. To start it"),
                Some(command),
            ));
        }
    }
}

/// The images that the values set for the manager and the sites, in place of those from the controller's registry.
fn images(values: &Value, all: &mut Vec<String>) {
    for (key, value) in values.as_object().into_iter().flatten() {
        match value.as_str() {
            Some(image) if matches!(key.as_str(), "repository" | "image") && !image.is_empty() => {
                all.push(image.into());
            }
            _ => images(value, all),
        }
    }
}
