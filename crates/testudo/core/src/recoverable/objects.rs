//! The shared rule for an instance: every object that the source has, and that would not be the same on the standby. See
//! [`farshore_common::inventory`].
//!
//! The instance compares and records. A failover only reads that record, so it needs no source and waits for no inventory.

use std::collections::BTreeSet;

use farshore_common::inventory::{self, Class, Difference, Entry, Inventory, Item, State};
use farshore_common::pod::Reference;
use farshore_common::{conditions, words};
use farshore_testudo_api::app_restore::AUTOMATION_NOT_HELD;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use farshore_testudo_api::sync::{Run, SyncStatus};
use farshore_testudo_api::velero::BACKUP_NAME;
use serde::{Deserialize, Serialize};

use super::{Observed, Report, Severity, Standby};
use crate::app_restore::left_out::could_run_twice;
use crate::served::Table;
use crate::sync::follow::{Id, Record};
use crate::sync::source_pod::EXCLUDED;
use crate::volumes::entry;

/// The most differences that are recorded. Those that are not accepted come first.
const MOST: usize = 500;

/// The result of the last comparison.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    missing: Vec<Entry>,
    unserved: Vec<Entry>,
    changed: Vec<Entry>,
    leftover: Vec<Entry>,
    /// Such as `Deployment shop/web is scaled by ScaledObject shop/queue`.
    managed: Vec<String>,
    /// The same, where Testudo holds that controller.
    held: Vec<String>,
    /// Why the user's table of kinds is not in effect.
    pub fault: Option<String>,
}

/// What is compared.
#[derive(Clone, Copy)]
pub struct Sites<'a> {
    pub instance: &'a DisasterInstance,
    pub resources: &'a SyncStatus,
    pub data: &'a SyncStatus,
    /// The resources that the last sync has taken, if that is known.
    pub taken: Option<&'a BTreeSet<String>>,
    /// The owners of workloads that another finding names.
    pub unheld_owners: &'a [String],
    /// What the syncs have restored.
    pub restored: &'a Record,
    pub table: &'a Table,
    /// The kinds of automation that the source's credential may not hold.
    pub unholdable: Option<&'a BTreeSet<String>>,
    pub source: &'a Inventory,
    pub standby: &'a Inventory,
}

impl<'a> Sites<'a> {
    fn members(self, of: &'a Inventory) -> Vec<&'a Item> {
        match &self.instance.spec.label_selector {
            None => of.all_members(),
            Some(_) => of.members(of.items().filter(|it| self.selects(it))),
        }
    }

    fn selects(self, item: &Item) -> bool {
        let selector = self.instance.spec.label_selector.as_ref();
        item.resource.is_namespaced && selector.is_none_or(|it| item.is_selected_by(it))
    }

    /// The last run whose result both inventories show.
    fn last_run(self, sync: &'a SyncStatus) -> Option<&'a Run> {
        let mut runs = sync.last_success.iter().chain(&sync.history);
        let has_ended = |run: &Run| {
            run.completion_time
                .as_ref()
                .is_some_and(|at| at.0 <= self.standby.read_at)
        };
        let run = runs.rfind(|run| run.succeeded() && has_ended(run))?;
        // A later one may have carried a deletion.
        (run.backup_time.0 <= self.source.read_at).then_some(run)
    }

    /// What the standby should have of an object by now. A sync changes what it carries, so that only has to exist.
    fn expected(self, item: &'a Item) -> Option<Entry> {
        let mut entry = self.source.entries([item]).pop()?;
        let is_volume = item.class == Class::Volume;
        let is_excluded = item.labels.get(EXCLUDED).is_some_and(|it| it == "true");
        if is_excluded || !(is_volume || self.selects(item)) {
            return (!item.labels.contains_key(SNAPSHOT_OF)).then_some(entry);
        }
        let sync = if is_volume { self.data } else { self.resources };
        if item.created >= Some(self.last_run(sync)?.backup_time.0) {
            return None;
        }
        if self
            .taken
            .is_none_or(|all| all.is_empty() || all.contains(&item.resource.name()))
        {
            (entry.digest, entry.grants) = Default::default();
        }
        Some(entry)
    }

    /// Whether an object that only the standby has would act there. The sync names what it has restored itself, and the dry
    /// runs judge quotas and limits.
    fn would_act(self, item: &Item) -> bool {
        let id = id_of(item);
        let is_restored = item.resource.is_namespaced && item.labels.contains_key(BACKUP_NAME);
        // A message has told you to create it.
        let is_testudos = item.links.iter().any(|it| it.namespace == "testudo-access");
        !(is_testudos
            || matches!(item.class, Class::Object | Class::Volume | Class::Workload)
            || matches!(&*id.resource, "resourcequotas" | "limitranges")
            || is_restored
            || self.restored.has(&id))
    }

    /// Whether it is automation that the syncs copy held, and that a failover holds on the source.
    fn is_held(self, item: &Item) -> bool {
        let id = id_of(item);
        !self.table.get(&id.resource).hold.is_empty()
            && self.selects(item)
            && self.restored.has(&id)
            && self
                .unholdable
                .is_none_or(|all| !all.contains(&id.resource))
            && conditions::get(&self.resources.conditions, AUTOMATION_NOT_HELD).is_none()
    }

    /// All differences.
    pub fn differences(self) -> Vec<Difference> {
        let members = self.members(self.source).into_iter();
        let expected = Vec::from_iter(members.filter_map(|it| self.expected(it)));
        let mut all = self.standby.differences(&expected);
        let mut there = self.members(self.standby);
        there.retain(|it| self.would_act(it));
        all.extend(self.standby.leftovers(there, self.source));
        all.sort_by_key(|it| inventory::is_accepted(&self.instance.metadata, &it.entry.id()));
        all.truncate(MOST);
        all
    }

    /// The record of those [`Self::differences`] that remain.
    pub fn record(self, differences: Vec<Difference>) -> Comparison {
        let mut out = Comparison::default();
        for Difference { state, entry } in differences {
            match state {
                State::Missing => out.missing.push(entry),
                State::Unserved => out.unserved.push(entry),
                State::Changed => out.changed.push(entry),
                State::Leftover => out.leftover.push(entry),
            }
        }
        let is_named = |item: &Item| {
            (item.controller.as_ref()).is_some_and(|it| {
                it.kind == "CronJob" || self.unheld_owners.contains(&it.to_string())
            })
        };
        let workloads =
            (self.source.items()).filter(|it| it.class == Class::Workload && self.selects(it));
        let held = self.source.items().filter(|it| self.is_held(it));
        let held = Vec::from_iter(held.map(|it| format!(" by {}", it.id)));
        for workload in workloads.filter(|it| !is_named(it)) {
            let clauses = self.source.managers(workload).into_iter();
            // It rests while its workload has no replicas.
            let clauses =
                clauses.filter(|it| !it.starts_with("is scaled by HorizontalPodAutoscaler "));
            for clause in clauses {
                let named = match held.iter().any(|it| clause.ends_with(it)) {
                    true => &mut out.held,
                    false => &mut out.managed,
                };
                named.push(format!("{} {clause}", workload.id));
            }
        }
        out.held.truncate(MOST);
        out.managed.truncate(MOST);
        out
    }
}

fn id_of(item: &Item) -> Id {
    Id {
        resource: item.resource.name(),
        namespace: item.id.namespace.clone(),
        name: item.id.name.clone(),
    }
}

impl Comparison {
    /// What changes no verdict.
    pub(super) fn notes(&self) -> Vec<String> {
        let managed = (!self.managed.is_empty()).then(|| format!(
            "Other controllers manage workloads: {}. Testudo holds only objects that the instance selects. Keep any other from starting a workload on the standby, and suspend it before a planned failover.",
            words::list(&self.managed)
        ));
        let held = (!self.held.is_empty()).then(|| {
            format!(
                "{}. Testudo holds that automation on the standby, and a failover releases it.",
                words::list(&self.held)
            )
        });
        [managed, held, self.fault.clone()]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// Whether one of the other checks judges this object.
fn is_judged(seen: &Observed, standby: Option<&Standby>, state: State, it: &Entry) -> bool {
    let (resource, needs) = (it.resource().name(), seen.needs);
    let is_it = |other: &Reference| {
        (other.kind.kind, &other.namespace, &other.name) == (&it.kind, &it.namespace, &it.name)
    };
    let mut bindings = needs.source.iter().flat_map(|source| &source.bindings);
    if could_run_twice(&resource) || bindings.any(|binding| is_it(&binding.reference())) {
        return true;
    }
    let backup = needs.backup.as_ref();
    let is_recorded = |kind: &str| {
        let key = format!("{}/{kind}/{}", it.namespace, it.name);
        seen.record.and_then(|all| all.get(&key)) > Some(&0)
    };
    match state {
        State::Unserved => backup.is_some_and(|backup| backup.resources.contains(&resource)),
        State::Missing if standby.is_some_and(|standby| standby.absent.iter().any(is_it)) => true,
        State::Missing => match &*resource {
            "services" => backup.is_some_and(|backup| {
                backup
                    .services
                    .contains_key(&format!("{}/{}", it.namespace, it.name))
            }),
            "persistentvolumeclaims" => {
                entry(&seen.data.volumes, &it.namespace, &it.name).is_some()
            }
            _ => is_recorded(&it.plural) || is_recorded(&resource),
        },
        State::Changed | State::Leftover => false,
    }
}

pub(super) fn judge(seen: &Observed, standby: Option<&Standby>, report: &mut Report) {
    // The record may be from after the point that the standby holds.
    if seen.resources.has_gone_back() {
        return;
    }
    let found = &seen.needs.comparison;
    let mut all = Vec::new();
    for (state, entries) in [
        (State::Missing, &found.missing),
        (State::Unserved, &found.unserved),
        (State::Changed, &found.changed),
        (State::Leftover, &found.leftover),
    ] {
        let own = entries
            .iter()
            .filter(|it| !is_judged(seen, standby, state, it));
        all.extend(own.cloned().map(|entry| Difference { state, entry }));
    }
    let instance = &seen.instance.metadata;
    if let Some(problem) = inventory::problem(&all, seen.target, "disasterinstance", instance) {
        report.add(Severity::NotCarried, problem);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use farshore_common::inventory::{Discovery, Resource, Site};
    use serde_json::json;

    use super::*;
    use crate::typed;

    /// NetworkPolicies, each with its name, the hour of its creation and its content, read at 12:00.
    fn inventory(policies: &[(&str, u8, &str)]) -> Inventory {
        let resource = Arc::new(Resource {
            api_version: "networking.k8s.io/v1".into(),
            kind: "NetworkPolicy".into(),
            plural: "networkpolicies".into(),
            is_namespaced: true,
        });
        let items = policies.iter().filter_map(|(name, hour, content)| {
            let labels = json!({EXCLUDED: (*name == "excluded").to_string()});
            let created = format!("2030-01-01T{hour:02}:00:00Z");
            let metadata = json!({"namespace": "shop", "name": name, "labels": labels, "creationTimestamp": created});
            let object = json!({"metadata": metadata, "spec": {"policyTypes": [content]}});
            Item::read(&resource, Table::default().get(&resource.name()), &object).map(Arc::new)
        });
        let discovery = Discovery {
            readable: vec![Resource::clone(&resource)],
            ..Discovery::default()
        };
        let (site, at) = (Site::new(discovery, []), "2030-01-01T12:00:00Z");
        Inventory::new(
            Arc::new(site),
            ["shop".into()].into(),
            items.collect(),
            at.parse().unwrap(),
        )
    }

    #[test]
    fn what_a_sync_carries_only_has_to_exist_once_a_sync_has_had_the_chance() {
        let at = "2030-01-01T10:00:00Z";
        let synced: SyncStatus = typed(json!({"lastSuccess": {
            "trigger": "Manual", "sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3",
            "startTime": at, "backupTime": at, "completionTime": at, "status": "Completed",
        }}));
        let sites = Sites {
            instance: &typed(
                json!({"metadata": {}, "spec": {"config": "c", "namespaces": ["shop"]}}),
            ),
            resources: &synced,
            data: &synced,
            taken: None,
            unheld_owners: &[],
            restored: &Record::default(),
            table: &Table::default(),
            unholdable: None,
            source: &inventory(&[
                ("lost", 9, "a"),
                ("new", 11, "a"),
                ("modified", 9, "a"),
                ("excluded", 9, "a"),
            ]),
            standby: &inventory(&[("modified", 9, "b"), ("excluded", 9, "b"), ("own", 9, "b")]),
        };
        let found = sites.differences().into_iter();
        assert_eq!(
            Vec::from_iter(found.map(|it| format!("{:?} {}", it.state, it.entry.name))),
            ["Changed excluded", "Missing lost", "Leftover own"]
        );
    }
}
