//! `kubectl dr events`: what happened to an object and its parts, on the hub and on its clusters, in one time order.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::object::text;
use farshore_common::words;
use farshore_site_recovery_api::RPOEvent;
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_testudo_api::DisasterInstance;
use farshore_workloads::board::findings::Finding;
use futures::future::join_all;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::sites;
use crate::cluster::reason;
use crate::output;
use crate::{rest, time};

/// In parentheses, since a site may be called `hub`.
const HUB: &str = "(hub)";
const WARNING: &str = "Warning";

#[derive(clap::Args)]
pub struct Events {
    /// Only the events of these, their members and their operations [default: all workloads and plans]
    #[arg(value_name = "NAME")]
    names: Vec<Name>,
    /// Only events newer than this, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = time::ago)]
    since: Option<Duration>,
    /// Only warnings
    #[arg(long)]
    warnings: bool,
}

#[derive(Debug, Serialize)]
struct Event {
    time: Timestamp,
    /// `(hub)`, or the name of a site.
    cluster: String,
    #[serde(rename = "type")]
    type_: String,
    reason: String,
    /// As `Kind/name`.
    object: String,
    namespace: String,
    message: String,
}

impl Event {
    fn of(cluster: &str, event: &Value) -> Option<Self> {
        let times = [
            &event["series"]["lastObservedTime"],
            &event["lastTimestamp"],
            &event["eventTime"],
            &event["metadata"]["creationTimestamp"],
        ];
        let about = &event["involvedObject"];
        Some(Self {
            time: times.into_iter().find_map(|time| text(time).parse().ok())?,
            cluster: cluster.into(),
            type_: text(&event["type"]).into(),
            reason: text(&event["reason"]).into(),
            object: format!("{}/{}", text(&about["kind"]), text(&about["name"])),
            namespace: text(&about["namespace"]).into(),
            message: text(&event["message"]).into(),
        })
    }

    fn of_rpo(event: RPOEvent) -> Self {
        let spec = event.spec;
        let is_good = spec.new_status == RpoStatus::Compliant;
        Self {
            time: spec.timestamp.0,
            cluster: HUB.into(),
            type_: if is_good { "Normal" } else { WARNING }.into(),
            reason: spec.event_type.to_string(),
            object: format!("ProtectionGroup/{}", spec.protection_group),
            namespace: event.metadata.namespace.unwrap_or_default(),
            message: spec.message,
        }
    }

    /// Kubernetes forgets an event after an hour, and a condition may have had none.
    fn of_finding(finding: &Finding) -> Self {
        let (namespace, name) = finding.name.split_once('/').unwrap_or(("", &finding.name));
        Self {
            time: finding.since.0,
            cluster: HUB.into(),
            type_: WARNING.into(),
            reason: finding.reason.clone(),
            object: format!("{}/{name}", finding.kind),
            namespace: namespace.into(),
            message: finding.message.clone(),
        }
    }

    fn line(&self) -> String {
        let Self {
            cluster,
            type_,
            reason,
            object,
            ..
        } = self;
        let (time, message) = (words::moment(self.time), self.message.replace('\n', " "));
        farshore_common::text::line(&format!(
            "{time}  {cluster:5}  {type_:7}  {object}  {reason}: {message}"
        ))
    }
}

/// Whose events are wanted.
#[derive(Default)]
struct Subjects<'a> {
    /// Objects on the hub, by id.
    ids: BTreeSet<String>,
    /// Testudo's syncs, as namespace and name.
    syncs: BTreeSet<(&'a str, &'a str)>,
    hub_namespaces: BTreeSet<&'a str>,
    /// The namespaces of the groups, which have RPOEvents.
    zones: BTreeSet<&'a str>,
    clusters: BTreeSet<&'a str>,
    /// VMs on the sites, as namespace and name.
    vms: BTreeSet<(&'a str, &'a str)>,
    /// The namespaces on the sites that are protected as a whole.
    whole: BTreeSet<&'a str>,
    /// Their conditions that are not healthy, and those of their pairs of clusters.
    findings: Vec<&'a Finding>,
}

impl<'a> Subjects<'a> {
    fn of(inventory: &'a Inventory, roots: &[&'a Object]) -> Self {
        let mut all = Self::default();
        let mut pairs = BTreeSet::new();
        for object in roots.iter().flat_map(|root| inventory.family(root)) {
            all.ids.insert(object.id.clone());
            pairs.insert(&object.pair);
            all.hub_namespaces.insert(&object.namespace);
            let sites = [&object.active_cluster, &object.standby_cluster];
            all.clusters
                .extend(sites.into_iter().flatten().map(String::as_str));
            all.vms.extend(object.vm.iter().map(|vm| (&*vm.0, &*vm.1)));
            if object.kind == Kind::ProtectionGroup {
                all.zones.insert(&object.namespace);
            }
            if matches!(object.kind, Kind::DisasterInstance | Kind::Drpc) {
                all.whole
                    .extend(object.protected_namespaces.iter().map(String::as_str));
            }
            if let Ok(instance) = inventory.resource::<DisasterInstance>(object) {
                let names = instance
                    .status
                    .iter()
                    .flat_map(|s| [&s.data_sync_name, &s.resource_sync_name]);
                all.syncs
                    .extend(names.flatten().map(|name| (&*object.namespace, &**name)));
            }
        }
        for operation in inventory.all().iter().filter(|it| it.kind.is_operation()) {
            if operation.parent.iter().any(|id| all.ids.contains(id)) {
                all.ids.insert(operation.id.clone());
            }
        }
        let concerns = |finding: &&Finding| {
            let mut about = finding.about.iter();
            about.any(|id| all.ids.contains(id) || pairs.contains(id))
        };
        let findings = Vec::from_iter(inventory.board.findings.iter().filter(concerns));
        Self { findings, ..all }
    }

    fn has(&self, event: &Event) -> bool {
        let (namespace, (kind, name)) = (
            &*event.namespace,
            event.object.split_once('/').unwrap_or_default(),
        );
        if event.cluster != HUB {
            return self.whole.contains(namespace)
                || (kind.starts_with("VirtualMachine") && self.vms.contains(&(namespace, name)));
        }
        Kind::parse(kind).is_some_and(|kind| self.ids.contains(&kind.id(namespace, name)))
            || (kind.ends_with("Sync") && self.syncs.contains(&(namespace, name)))
    }
}

/// One list for each namespace; for many, one for the cluster.
fn paths<'a>(namespaces: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let namespaces = BTreeSet::from_iter(namespaces);
    match namespaces.len() {
        ..=10 => namespaces
            .iter()
            .map(|name| format!("{}/{name}/events", rest::NAMESPACES))
            .collect(),
        _ => vec!["/api/v1/events".into()],
    }
}

impl Events {
    /// Keeps what was asked for, the oldest first. Events of one second keep their order.
    /// The times are from each cluster's own clock, so a skew can reorder the events of different clusters.
    fn arrange(&self, events: &mut Vec<Event>, subjects: &Subjects) {
        events.retain(|event| subjects.has(event));
        let said = |event: &Event| {
            (
                event.namespace.clone(),
                event.object.clone(),
                event.message.clone(),
            )
        };
        let known = BTreeSet::from_iter(events.iter().map(said));
        let current = subjects.findings.iter().copied().map(Event::of_finding);
        events.extend(current.filter(|event| !known.contains(&said(event))));
        events.retain(|event| {
            (!self.warnings || event.type_ == WARNING)
                && self
                    .since
                    .is_none_or(|since| time::since(event.time) < since.as_secs())
        });
        events.sort_by_key(|event| event.time);
    }

    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, inventory) = (&cx.hub, cx.read_for(&self.names).await?);
        let roots = match inventory.find_all(&self.names, |_| true)? {
            named if named.is_empty() => inventory
                .selected()
                .filter(|o| !o.kind.is_operation())
                .collect(),
            named => named,
        };
        let subjects = Subjects::of(&inventory, &roots);
        let mut events = of_hub(cx, &subjects).await?;
        let vm_namespaces = subjects.vms.iter().map(|vm| vm.0);
        let on_sites = paths(subjects.whole.iter().copied().chain(vm_namespaces));
        for (cluster, lists) in
            sites::list(hub, &inventory, subjects.clusters.clone(), &on_sites).await
        {
            match lists {
                Ok(lists) => events.extend(
                    lists
                        .iter()
                        .flatten()
                        .filter_map(|e| Event::of(&cluster, e)),
                ),
                Err(why) => output::note(&format!(
                    "warning: the events of {cluster} are missing: {why}"
                )),
            }
        }
        self.arrange(&mut events, &subjects);
        if events.is_empty() && hub.format.is_text() {
            output::note("No events found.");
            return Ok(());
        }
        hub.print(
            &events,
            &Vec::from_iter(events.iter().map(Event::line)).join("\n"),
        )
    }
}

async fn of_hub(cx: &Context, subjects: &Subjects<'_>) -> anyhow::Result<Vec<Event>> {
    let hub = &cx.hub.cluster;
    let paths = paths(subjects.hub_namespaces.iter().copied());
    let mut listed = Vec::new();
    for list in join_all(paths.iter().map(|path| rest::list(&hub.client, path))).await {
        listed.extend(list?);
    }
    // Times have whole seconds, and the names of our events go on with the microseconds.
    listed.sort_by_key(|event| {
        text(&event["metadata"]["name"])
            .rsplit('.')
            .next()
            .map(String::from)
    });
    let mut events = Vec::from_iter(listed.iter().filter_map(|event| Event::of(HUB, event)));

    for zone in &subjects.zones {
        match rest::list_as(&hub.client, &rest::collection::<RPOEvent>(zone)).await {
            Ok(all) => events.extend(all.into_iter().map(Event::of_rpo)),
            Err(error) => output::note(&format!(
                "warning: the RPOEvents of {zone} are missing: {}",
                reason(&error)
            )),
        }
    }
    Ok(events)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn an_instance_has_the_events_of_its_syncs_and_of_its_namespace_on_the_sites() {
        let mut shop = instance("shop");
        shop["status"]["dataSyncName"] = json!("shop-data");
        let inventory = inventory(&[config(), shop, instance("wiki")]);
        let subjects = Subjects::of(
            &inventory,
            &[inventory.find(&"shop".parse().unwrap()).unwrap()],
        );
        for (cluster, kind, namespace, name, is_own) in [
            (HUB, "DisasterInstance", "disaster-system", "shop", true),
            (HUB, "DisasterInstance", "disaster-system", "wiki", false),
            (HUB, "DataSync", "disaster-system", "shop-data", true),
            (HUB, "Pod", "shop", "web", false),
            ("west", "Pod", "shop", "web", true),
            ("west", "Pod", "wiki", "web", false),
        ] {
            let about = json!({ "kind": kind, "namespace": namespace, "name": name });
            let event = json!({ "involvedObject": about, "lastTimestamp": "2026-01-01T00:00:00Z" });
            let event = Event::of(cluster, &event).unwrap();
            assert_eq!(subjects.has(&event), is_own, "{event:?}");
        }
    }

    #[test]
    fn a_groups_events_have_the_conditions_of_its_members_that_are_not_healthy() {
        let mut all = group("shop", 1);
        all[3]["status"]["conditions"] =
            json!([condition("AddedLater", "True", "Why", "It is so.")]);
        let inventory = inventory(&all);
        let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
        let command = Events {
            names: Vec::new(),
            since: None,
            warnings: true,
        };
        let mut events = Vec::new();
        command.arrange(&mut events, &Subjects::of(&inventory, &[shop]));
        let found = Vec::from_iter(events.iter().map(|event| (&*event.object, &*event.message)));
        assert_eq!(found, [("ProtectionRequest/vm-0", "It is so.")]);
    }

    #[test]
    fn the_events_of_the_hub_and_of_both_sites_come_in_one_time_order() {
        let inventory = inventory(&group("shop", 1));
        let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
        let (own, vm) = (
            ("ProtectionGroup", "dr-metro", "shop"),
            ("VirtualMachineInstance", "shop", "vm-0"),
        );
        let listed = [
            (HUB, own, "lastTimestamp", "01Z"),
            (HUB, own, "lastTimestamp", "09Z"),
            ("east", vm, "lastTimestamp", "03Z"),
            ("east", (vm.0, "shop", "other"), "lastTimestamp", "04Z"),
            ("west", vm, "eventTime", "05.250000Z"),
            ("west", vm, "lastTimestamp", "00Z"),
        ];
        let mut events = Vec::from(listed.map(
            |(cluster, (kind, namespace, name), field, second)| {
                let about = json!({ "kind": kind, "namespace": namespace, "name": name });
                let event =
                    json!({ "involvedObject": about, field: format!("2026-01-01T00:00:{second}") });
                Event::of(cluster, &event).unwrap()
            },
        ));
        let command = Events {
            names: Vec::new(),
            since: None,
            warnings: false,
        };
        command.arrange(&mut events, &Subjects::of(&inventory, &[shop]));
        let order = Vec::from_iter(events.iter().map(|event| &*event.cluster));
        assert_eq!(order, ["west", HUB, "east", "west", HUB]);
    }
}
