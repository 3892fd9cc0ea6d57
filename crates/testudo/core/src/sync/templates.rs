//! What a sync or a drill asks Velero to back up and to restore.

use std::collections::BTreeMap;

use farshore_common::helm;
use farshore_common::inventory::Class;
use farshore_common::object::items;
use farshore_common::text::given;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::config::DisasterConfigSpec;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::restore_policy::{ApplyTo, ResourceModifierRule, RestorePolicy};
use farshore_testudo_api::sync::{Run, TrafficlessConfig};
use farshore_testudo_api::velero::BackupSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::{Value, json};

use crate::app_restore::{DATA, skeleton};
use crate::modifiers::{self, Direction, system};
use crate::served::Table;
use crate::settings::Settings;
use crate::sites::Sites;

fn data_resources() -> Vec<String> {
    DATA.map(|kind| kind.plural.to_owned()).into()
}

/// These are not even backed up. Each restore leaves out the other derived resources: a change of this list would make the
/// standby's earlier copies look deleted, and change the scope of every instance.
const NOT_BACKED_UP: [&str; 4] = [
    "controllerrevisions.apps",
    "events",
    "events.events.k8s.io",
    "leases.coordination.k8s.io",
];

fn outside_skeleton(more: &[String]) -> Vec<String> {
    [
        &data_resources()[..],
        &NOT_BACKED_UP.map(String::from),
        more,
    ]
    .concat()
}

/// An AppBackup has another default than its instance, and would take the instance's for a choice.
pub(crate) fn backup_timeout(instance: &DisasterInstance) -> Option<String> {
    let minutes = instance.spec.operation_timeout_minutes;
    if !Settings::default().step_timeout(minutes).is_chosen() {
        return None;
    }
    let own = timeout(instance);
    let read = Settings::default().backup_timeout(own.as_deref());
    if read.is_chosen() {
        return own;
    }
    // The reverse: this choice equals the AppBackup's default.
    Some(format!("{}s", read.limit().as_secs() + 1))
}

fn timeout(instance: &DisasterInstance) -> Option<String> {
    instance
        .spec
        .operation_timeout_minutes
        .map(|minutes| format!("{minutes}m"))
}

/// The template of a sync's AppBackup.
pub(crate) fn backup(
    part: Part,
    instance: &DisasterInstance,
    repository: &str,
    excluded: &[String],
) -> BackupSpec {
    let spec = &instance.spec;
    let common = BackupSpec {
        included_namespaces: spec.namespaces.clone(),
        excluded_namespaces: vec!["velero".into(), "kube-system".into()],
        label_selector: spec.label_selector.clone(),
        snapshot_volumes: Some(false),
        storage_location: Some(repository.into()),
        ..BackupSpec::default()
    };
    match part {
        Part::Data => BackupSpec {
            // This restore may be the one that creates a namespace, and Velero would leave out its labels.
            included_resources: [data_resources(), vec!["namespaces".into()]].concat(),
            default_volumes_to_fs_backup: Some(true),
            hooks: spec
                .velero_hooks
                .as_ref()
                .and_then(|hooks| hooks.data_backup.clone()),
            ..common
        },
        Part::Resources => {
            let mut backup = BackupSpec {
                excluded_resources: outside_skeleton(excluded),
                ..common
            };
            if let Some(records) = spec.label_selector.as_ref().and_then(helm::records_for) {
                backup.or_label_selectors = Vec::from_iter(backup.label_selector.take());
                backup.or_label_selectors.push(records);
            }
            backup
        }
    }
}

/// The instance's selector in a sync's backup. It is the first of several.
pub fn own_selector(backup: &BackupSpec) -> Option<&LabelSelector> {
    (backup.label_selector.as_ref()).or(backup.or_label_selectors.first())
}

/// A restore of one half of an instance.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Which half.
    pub part: Part,
    /// The instance.
    pub instance: &'a DisasterInstance,
    /// Its DisasterConfig.
    pub config: &'a DisasterConfigSpec,
    /// What differs between the clusters.
    pub sites: &'a Sites,
    /// The run whose backup is restored.
    pub point: &'a Run,
    /// Of the instance's DataSync.
    pub trafficless: Option<&'a TrafficlessConfig>,
    /// Whether the standby is being initialised.
    pub first: bool,
    /// Absent for a sync.
    pub drill: Option<Drill<'a>>,
}

/// What a drill does differently.
#[derive(Clone, Copy, Debug)]
pub struct Drill<'a> {
    /// The Cluster to restore on.
    pub cluster: &'a str,
    /// For a protected namespace, the one to restore it into.
    pub mapping: &'a BTreeMap<String, String>,
    /// Replaces the instance's.
    pub policy: Option<&'a RestorePolicy>,
    /// Replace the instance's.
    pub hooks: Option<&'a Value>,
}

/// The AppRestore for a request, or a sentence that says what to change in the policy.
pub fn restore(request: &Request) -> Result<AppRestoreSpec, String> {
    let Request {
        part,
        instance,
        config,
        sites,
        point,
        drill,
        ..
    } = *request;
    let backup = point.backup_name.clone().ok_or("the run took no backup")?;
    let namespaces = &instance.spec.namespaces;
    let mapping = drill.map(|drill| drill.mapping.clone()).unwrap_or_default();
    let mut template = json!({
        "backupName": backup,
        "includedNamespaces": namespaces,
        "namespaceMapping": mapping,
        "restorePVs": part == Part::Data,
        "existingResourcePolicy": if part == Part::Data && drill.is_none() { "none" } else { "update" },
    });
    // Without the field Velero keeps the node ports that the user chose. One that Kubernetes chose may be taken.
    if part == Part::Data || drill.is_some() {
        template["preserveNodePorts"] = drill.is_none().into();
    }
    let cluster = drill.map_or(&*point.target_cluster, |drill| drill.cluster);
    let clusters = (point.source_cluster.as_str(), cluster);
    let policy = drill
        .and_then(|drill| drill.policy)
        .or(instance.spec.restore_policy.as_ref());
    let (apply_to, system) = match part {
        Part::Data => {
            template["includedResources"] = json!(data_resources());
            let helper = sites.trafficless(cluster, request.trafficless, Some(config), policy);
            let (image, command) = trafficless(Some(&helper));
            let mut rules = vec![system::trafficless(image, &command, &BTreeMap::new())];
            // Velero matches the namespace in the backup, not the mapped one.
            let copies = mapping.values().filter(|to| !namespaces.contains(to));
            let rebound: Vec<String> = namespaces.iter().chain(copies).cloned().collect();
            let rebinds = request.first || drill.is_some();
            rules.extend(rebinds.then(|| system::volume_name_cleanup(&rebound)));
            let own = instance
                .spec
                .velero_hooks
                .as_ref()
                .and_then(|hooks| hooks.data_restore.as_ref());
            if let Some(hooks) = drill.and_then(|drill| drill.hooks).or(own) {
                template["hooks"] = retarget(hooks, &mut rules)?;
            }
            (ApplyTo::DataSync, rules)
        }
        Part::Resources => {
            template["excludedResources"] = json!(outside_skeleton(&[]));
            (ApplyTo::ResourceSync, skeleton::rules())
        }
    };
    let apply_to = drill.map_or(apply_to, |_| ApplyTo::Drill);
    // A recovery point may return to the cluster on which it was taken, and needs the rules that lead there.
    let from = match &point.source_cluster {
        other if *other != point.target_cluster => other,
        same if *same == config.source_cluster => &config.target_cluster,
        _ => &config.source_cluster,
    };
    let direction = Direction::in_config(config, from).map_err(|refusal| refusal.to_string())?;
    let replaced = drill
        .and_then(|drill| drill.policy)
        .and(instance.spec.restore_policy.as_ref());
    let compile = |policy: Option<&RestorePolicy>, system| {
        modifiers::compile(policy, apply_to, direction, namespaces, system)
            .map_err(|refusal| refusal.to_string())
    };
    let mut rules = sites.class_rules(clusters);
    rules.extend(compile(replaced.map(drill_rules).as_ref(), Vec::new())?);
    rules.extend(compile(policy, system)?);
    let mut image_rewrites = Vec::new();
    if let Some(policy) = policy {
        modifiers::apply_execution(policy, &mut template);
        if part == Part::Resources {
            modifiers::apply_selection(policy, &mut template);
            image_rewrites = modifiers::images::rewrites(policy, apply_to, direction)
                .map_err(|refusal| refusal.to_string())?;
        }
    }
    if part == Part::Resources {
        sites.add_rewrites(clusters, &mut image_rewrites);
    }
    if drill.is_some() {
        // Whatever the policy says. Velero would point the standby's ClusterRoleBindings, and its PVs, at the copy.
        template["includeClusterResources"] = false.into();
    }
    Ok(AppRestoreSpec {
        cluster: cluster.into(),
        backup_source: backup,
        source_cluster: Some(point.source_cluster.clone()),
        storage_repository: Some(point.storage_repository.clone()),
        template: serde_json::from_value(template)
            .map_err(|why| format!("restorePolicy yields an invalid Velero Restore: {why}"))?,
        resource_modifier_rules: rules,
        image_rewrites,
        standby: Some(part),
        action: None,
        timeout: timeout(instance),
    })
}

/// The resources that a drill leaves out, because they would claim the standby's host names: those that no rule of the
/// drill's own changes.
pub fn shared_routes<'t>(drill: &Request, table: &'t Table) -> Vec<&'t str> {
    let is_renamed = |resource: &str| match resource {
        "ingresses.networking.k8s.io" => renames_hosts(drill),
        _ => has_own_patch(drill, resource, "/spec"),
    };
    let routes = table.iter().filter(|(_, rule)| rule.class == Class::Route);
    let routes = routes.map(|(resource, _)| resource);
    routes.filter(|it| !is_renamed(it)).collect()
}

/// Whether a drill patches the rules of Ingresses in a way that the standby's sync does not.
pub(super) fn renames_hosts(drill: &Request) -> bool {
    has_own_patch(drill, "ingresses", "/spec/rules")
}

fn has_own_patch(drill: &Request, resource: &str, path: &str) -> bool {
    let patches = |request: &Request| -> Vec<_> {
        let rules = restore(request)
            .into_iter()
            .flat_map(|spec| spec.resource_modifier_rules);
        rules
            .filter(|rule| rule.conditions.group_resource.starts_with(resource))
            .flat_map(|rule| rule.patches)
            .filter(|patch| patch.path.starts_with(path))
            .collect()
    };
    let of_standby = patches(&Request {
        drill: None,
        ..*drill
    });
    patches(drill)
        .iter()
        .any(|patch| !of_standby.contains(patch))
}

/// The rules that were written for drills. They keep the copy away from production, also under a drill's own policy.
fn drill_rules(policy: &RestorePolicy) -> RestorePolicy {
    let written = if policy.modifier_rule_snapshot.is_empty() {
        &policy.modifier_rules
    } else {
        &policy.modifier_rule_snapshot
    };
    RestorePolicy {
        modifier_rules: written
            .iter()
            .filter(|rule| rule.apply_to.contains(&ApplyTo::Drill))
            .cloned()
            .collect(),
        use_unified_direction_resolver: policy.use_unified_direction_resolver,
        ..RestorePolicy::default()
    }
}

/// The image and the command of a trafficless pod.
pub(crate) fn trafficless(config: Option<&TrafficlessConfig>) -> (&str, Vec<String>) {
    let image = config.and_then(|c| given(&c.image));
    let command = config
        .map(|c| c.command.clone())
        .filter(|command| !command.is_empty());
    let command = command.unwrap_or_else(|| vec!["sleep".into(), "3600".into()]);
    (image.unwrap_or(system::DEFAULT_IMAGE), command)
}

/// Velero selects pods for init hooks before their labels are replaced, and for exec hooks after. So each hook with a
/// selector gets a twin that selects a marker, and the pods that were meant get that marker.
fn retarget(hooks: &Value, rules: &mut Vec<ResourceModifierRule>) -> Result<Value, String> {
    let mut all = Vec::new();
    for (index, hook) in items(&hooks["resources"]).enumerate() {
        let steps = items(&hook["postHooks"]);
        let (exec, init): (Vec<&Value>, Vec<&Value>) =
            steps.partition(|step| step["exec"].is_object());
        if exec.is_empty() || hook["labelSelector"].is_null() {
            all.push(hook.clone());
            continue;
        }
        let marker = format!("testudo.softcdata.com/data-restore-hook-{index}");
        let path = format!("/metadata/labels/{}", marker.replace('/', "~1"));
        let mut rule = system::rule("pods", vec![system::patch("add", &path, "true")]);
        rule.conditions.label_selector = serde_json::from_value(hook["labelSelector"].clone())
            .map_err(|why| {
                format!(
                    "veleroHooks.dataRestore.resources[{index}].labelSelector is not valid: {why}"
                )
            })?;
        rules.push(rule);
        for (steps, selector) in [
            (init, hook["labelSelector"].clone()),
            (exec, json!({"matchLabels": {marker: "true"}})),
        ] {
            if !steps.is_empty() {
                let mut twin = hook.clone();
                (twin["postHooks"], twin["labelSelector"]) = (json!(steps), selector);
                all.push(twin);
            }
        }
    }
    Ok(json!({"resources": all}))
}
