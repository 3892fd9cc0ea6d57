//! What the user is told about a zone's rebuild.

use farshore_common::hub::rebuild::{Command, Rebuild};
use farshore_common::object::{items, name};
use farshore_common::text::shell;
use farshore_common::words;
use farshore_site_recovery_api::names;
use serde_json::Value;

use crate::hub_copy::OpenRestore;
use crate::recovery::{Group, Rebuilt};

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
    images(&rebuilt.zone["spec"], &mut plan.images);
    let clusters = items(&rebuilt.zone["spec"]["clusters"]);
    let registries = clusters.filter_map(|cluster| cluster["imageRegistry"].as_str());
    plan.images.extend(registries.map(|it| format!("{it}/*")));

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
        if let Some(restore) = &group.restore {
            plan.next.push(finish_restore(rebuilt, group, restore));
            continue;
        }
        let to = plan.clusters.iter().find(|it| *it != from);
        if let Some(to) = to.filter(|_| group.is_split) {
            let command = Command::Failover {
                group: name.into(),
                flags: format!("--zone {zone} --to {to} --type unplanned --wait"),
            };
            let text = format!("Group {name} is assigned to {from}. To start it on {to}");
            plan.next.push((text, Some(command)));
        } else if rebuilt.lost.as_ref() == Some(from) {
            plan.stranded.insert(from.clone());
        }
        if group.is_interrupted {
            let command = Command::Shared(format!("group start {name} --zone {zone} --wait"));
            (plan.next).push((
                format!("Group {name} is stopped. To start it"),
                Some(command),
            ));
        }
    }
}

/// The command that repeats a restore with its options, and the sentence before it.
fn finish_restore(
    rebuilt: &Rebuilt,
    group: &Group,
    restore: &OpenRestore,
) -> (String, Option<Command>) {
    let (name, point, site) = (name(&group.manifest), &restore.point, &restore.site);
    let mut command = format!(
        "dr restore pg/{name} -n {} --point {}",
        names::zone_namespace(&rebuilt.name),
        shell(point)
    );
    for vm in &restore.vms {
        command += &format!(" --vm {}", shell(&vm.to_string()));
    }
    let is_unplanned = group.is_split || rebuilt.lost.as_ref().is_some_and(|it| it != site);
    let flags = [
        (is_unplanned, " --type unplanned"),
        (restore.force, " --force"),
        (restore.skip_undo_point, " --skip-undo-point"),
        (true, " --wait"),
    ];
    command.extend(
        flags
            .into_iter()
            .filter_map(|(is_set, flag)| is_set.then_some(flag)),
    );
    let how = match &rebuilt.lost {
        Some(lost) if lost == site => format!(
            "That point is on {site}. Choose one on the other site, or wait for {site}. To finish it then"
        ),
        Some(lost) => format!("Make sure that {lost} is down. To finish the restore"),
        None => "To finish it".into(),
    };
    let text = format!("The restore of group {name} to point {point} has not ended. {how}");
    (text, Some(Command::Kubectl(command)))
}

/// The images that the controller's values or a zone's spec name, beside those from the controller's registry.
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
