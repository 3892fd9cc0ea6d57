//! Workloads, plans and operations of all engines, in one shape.

use std::collections::BTreeMap;

use farshore_common::{meta, words};
use farshore_testudo_api::DisasterGroup;
pub use farshore_workloads::board::kind::Kind;
use farshore_workloads::board::rows::{Exposure, LastTest, Subject, TwoSites};
use farshore_workloads::board::{Board, Health, Verdict};
use farshore_workloads::unprotected::namespaces_of;
use serde::Serialize;

use crate::resources::Resources;
use crate::time;
pub use crate::time::age;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Object {
    /// How to name it in a command, such as `pg/shop`.
    pub reference: String,
    pub kind: Kind,
    /// On the hub.
    pub namespace: String,
    pub name: String,
    #[serde(flatten)]
    pub verdict: Verdict,
    pub active_cluster: Option<String>,
    pub standby_cluster: Option<String>,
    /// Of a group whose members are on both clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub two_sites: Option<TwoSites>,
    /// What would be lost with the active cluster.
    pub exposure: Option<Exposure>,
    /// Such as `2 VMs`.
    pub contents: String,
    pub last_test: Option<LastTest>,
    /// The namespaces on the sites that it protects, or has VMs in.
    pub protected_namespaces: Vec<String>,
    #[serde(skip)]
    pub id: String,
    /// The id of its pair of clusters.
    #[serde(skip)]
    pub pair: String,
    /// The namespace and name of a VM on the sites.
    #[serde(skip)]
    pub vm: Option<(String, String)>,
    /// The ids of the members of a group, or the workloads of a plan.
    #[serde(skip)]
    pub members: Vec<String>,
    /// The id of a VM's group, or of what an operation acts on.
    #[serde(skip)]
    pub parent: Option<String>,
    /// Whether an operation has ended.
    #[serde(skip)]
    pub ended: bool,
}

impl Object {
    fn new(kind: Kind, namespace: &str, name: &str, verdict: &Verdict) -> Self {
        Self {
            reference: String::new(),
            kind,
            namespace: namespace.into(),
            name: name.into(),
            verdict: verdict.clone(),
            active_cluster: None,
            standby_cluster: None,
            two_sites: None,
            exposure: None,
            contents: String::new(),
            last_test: None,
            protected_namespaces: Vec::new(),
            id: kind.id(namespace, name),
            pair: String::new(),
            vm: None,
            members: Vec::new(),
            parent: None,
            ended: false,
        }
    }

    fn of(kind: Kind, subject: &Subject) -> Self {
        Self {
            active_cluster: subject.active_cluster.clone(),
            standby_cluster: subject.standby_cluster.clone(),
            exposure: Some(subject.exposure.clone()),
            contents: subject.contents.clone(),
            last_test: subject.last_test.clone(),
            pair: subject.pair.clone(),
            ..Self::new(kind, &subject.namespace, &subject.name, &subject.verdict)
        }
    }

    /// A group of which only recovery points are left.
    pub fn deleted_group(namespace: &str, name: &str, pair: &str) -> Self {
        Self {
            reference: format!("pg/{namespace}/{name}"),
            pair: pair.into(),
            ..Self::new(
                Kind::ProtectionGroup,
                namespace,
                name,
                &Health::Warning.is("Deleted"),
            )
        }
    }

    pub fn is_in(&self, namespace: &str) -> bool {
        self.namespace == namespace || self.protected_namespaces.iter().any(|n| n == namespace)
    }

    /// The clusters that it is active on.
    pub fn clusters(&self) -> Vec<&str> {
        match &self.two_sites {
            Some(both) => vec![both.main_cluster.as_str(), both.other_cluster.as_str()],
            None => Vec::from_iter(self.active_cluster.as_deref()),
        }
    }

    pub fn is_healthy(&self) -> bool {
        self.verdict.health == Health::Ok
    }

    /// Whether something is wrong with it. A healthy workload has a message if a failover would leave something behind.
    pub fn has_finding(&self) -> bool {
        !self.is_healthy() || (self.is_workload() && self.verdict.message.is_some())
    }

    /// Whether it is protected by itself: not through its members, nor as a part of a Site Recovery group.
    pub fn is_workload(&self) -> bool {
        match self.kind {
            Kind::ProtectionGroup | Kind::DisasterInstance | Kind::Drpc => true,
            Kind::ProtectionRequest => self.parent.is_none(),
            _ => false,
        }
    }

    /// The seconds of writes that would be lost, if that is known.
    pub fn rpo_seconds(&self) -> Option<u64> {
        match self.exposure.as_ref()? {
            Exposure::Nothing => Some(0),
            Exposure::Moments => Some(1),
            Exposure::Since { time } => Some(time::since(time.0)),
            _ => None,
        }
    }

    pub fn rpo(&self) -> String {
        match (self.rpo_seconds(), &self.exposure) {
            (Some(seconds), _) => time::short(seconds),
            (_, Some(Exposure::Everything)) => "no replica".into(),
            (_, Some(_)) => "unknown".into(),
            (_, None) => "-".into(),
        }
    }

    /// Which writes the standby has, as words that follow "its replica".
    pub fn replica(&self) -> String {
        match &self.exposure {
            Some(Exposure::Nothing) => "has every acknowledged write".into(),
            Some(Exposure::Moments) => "has all but the writes in flight".into(),
            Some(Exposure::Since { time }) => {
                let (moment, age) = (words::moment(time.0), age(time));
                format!("has the writes until {moment} ({age} ago)")
            }
            Some(Exposure::Everything) => "is missing or incomplete".into(),
            Some(Exposure::Untold) => "has an age that the storage does not report".into(),
            Some(Exposure::Unknown) | None => "has an unknown age".into(),
        }
    }

    /// The kubectl command that shows it.
    pub fn describe(&self) -> String {
        let (kind, name) = (self.kind.plural(), &self.name);
        format!("kubectl -n {} describe {kind} {name}", self.namespace)
    }
}

/// Everything on the board. Operations come newest first.
pub fn all(board: &Board, resources: &Resources) -> Vec<Object> {
    let mut all = site_recovery(board);
    all.extend(board.instances.iter().map(|row| Object {
        protected_namespaces: row.namespaces.clone(),
        ..Object::of(Kind::DisasterInstance, &row.subject)
    }));
    let groups = Vec::from_iter(resources.all().map(|group| disaster_group(group, &all)));
    all.extend(groups);
    all.extend(board.applications.iter().map(|row| {
        let drpc = resources.find(&row.subject.namespace, &row.subject.name);
        Object {
            protected_namespaces: drpc.map(namespaces_of).unwrap_or_default(),
            ..Object::of(Kind::Drpc, &row.subject)
        }
    }));
    all.extend(board.plans.iter().map(|row| {
        let mut sites = [&row.primary_cluster, &row.recovery_cluster].into_iter();
        let target = row.target_cluster.as_ref();
        let members = row.steps.iter().flat_map(|step| step.workloads.clone());
        Object {
            active_cluster: sites.find(|s| target.is_some_and(|t| t != *s)).cloned(),
            standby_cluster: target.cloned(),
            contents: words::count(row.steps.len(), "step"),
            last_test: row.last_verified.as_ref().map(|test| LastTest {
                id: test.run.clone(),
                time: test.time.clone(),
                passed: true,
                volumes_only: false,
                powered_on: false,
                point_only: false,
                changes: Vec::from_iter(
                    row.changes
                        .iter()
                        .map(|it| format!("Step {} has changed.", it.step)),
                ),
            }),
            members: members.collect(),
            ..Object::new(Kind::RecoveryPlan, &row.namespace, &row.name, &row.verdict)
        }
    }));
    all.extend(operations(board));
    add_references(&mut all);
    all
}

fn site_recovery(board: &Board) -> Vec<Object> {
    let vm_id = |namespace: &str, request: &String| Kind::ProtectionRequest.id(namespace, request);
    let groups = board.groups.iter().map(|row| {
        let namespaces = row.members.iter().filter_map(|m| m.vm.split_once('/'));
        let mut namespaces = Vec::from_iter(namespaces.map(|(namespace, _)| namespace.to_owned()));
        namespaces.sort();
        namespaces.dedup();
        let requests = row.members.iter().filter_map(|m| m.request.as_ref());
        Object {
            protected_namespaces: namespaces,
            two_sites: row.two_sites.clone(),
            members: requests.map(|r| vm_id(&row.subject.namespace, r)).collect(),
            ..Object::of(Kind::ProtectionGroup, &row.subject)
        }
    });
    let vms = board.vms.iter().map(|row| {
        let (namespace, name) = row.vm.split_once('/').unwrap_or_default();
        let group = row.group.as_ref();
        Object {
            protected_namespaces: vec![namespace.into()],
            vm: Some((namespace.into(), name.into())),
            parent: group.map(|name| Kind::ProtectionGroup.id(&row.subject.namespace, name)),
            ..Object::of(Kind::ProtectionRequest, &row.subject)
        }
    });
    groups.chain(vms).collect()
}

/// A group is as well as its worst member.
fn disaster_group(group: &DisasterGroup, others: &[Object]) -> Object {
    let (namespace, name) = meta::namespace_and_name(&group.metadata);
    let names = group.spec.levels.iter().flatten();
    let ids = Vec::from_iter(names.map(|name| Kind::DisasterInstance.id(namespace, name)));
    let members = Vec::from_iter(others.iter().filter(|other| ids.contains(&other.id)));
    let why = group.status.as_ref().and_then(|s| s.message.clone());
    let incomplete = Health::Warning.is("Member missing").because(why);
    let verdicts = members.iter().map(|member| &member.verdict);
    let verdicts = verdicts.chain((members.len() < ids.len()).then_some(&incomplete));
    let worst = verdicts.min_by_key(|verdict| verdict.health);
    let first = members.first();
    let together = first.filter(|f| members.iter().all(|m| m.active_cluster == f.active_cluster));
    let most_exposed = members
        .iter()
        .max_by_key(|m| m.rpo_seconds().unwrap_or(u64::MAX));
    let namespaces = members.iter().flat_map(|m| m.protected_namespaces.clone());
    Object {
        active_cluster: together.and_then(|first| first.active_cluster.clone()),
        standby_cluster: together.and_then(|first| first.standby_cluster.clone()),
        exposure: most_exposed.and_then(|member| member.exposure.clone()),
        contents: words::count(ids.len(), "instance"),
        protected_namespaces: namespaces.collect(),
        members: ids,
        ..Object::new(
            Kind::DisasterGroup,
            namespace,
            name,
            worst.unwrap_or(&incomplete),
        )
    }
}

fn operations(board: &Board) -> impl Iterator<Item = Object> {
    let of_engines = board.operations.iter().filter_map(|row| {
        // A DRPC is the record of its own last action.
        let kind = Kind::parse(row.id.split('/').next()?).filter(|kind| kind.is_operation())?;
        Some(Object {
            contents: row.title.clone(),
            parent: Some(row.subject.clone()),
            ended: row.ended,
            ..Object::new(kind, &row.namespace, &row.name, &row.verdict)
        })
    });
    of_engines.chain(board.runs.iter().map(|row| Object {
        contents: row.title.clone(),
        parent: Some(row.plan.clone()),
        ended: row.ended,
        ..Object::new(Kind::RecoveryRun, &row.namespace, &row.name, &row.verdict)
    }))
}

/// The shortest name that means only that object.
fn add_references(all: &mut [Object]) {
    let short = |object: &Object| match &object.vm {
        Some((namespace, name)) => format!("vm/{namespace}/{name}"),
        None => format!("{}/{}", object.kind.short(), object.name),
    };
    let mut uses = BTreeMap::<String, usize>::new();
    for object in &*all {
        *uses.entry(short(object)).or_default() += 1;
    }
    for object in all {
        object.reference = match uses[&short(object)] {
            1 => short(object),
            _ => format!(
                "{}/{}/{}",
                object.kind.short(),
                object.namespace,
                object.name
            ),
        };
    }
}
