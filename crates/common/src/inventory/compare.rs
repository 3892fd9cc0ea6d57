//! The differences between what a workload has and what its other site has.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::links::accounts;
use super::{Id, Inventory, Item, Resource};
use crate::text::{fits, shell};
use crate::{Problem, meta};

/// On a ProtectionRequest, DisasterInstance or DRPlacementControl: the objects that may differ between the sites. It has
/// patterns `Kind/name` or `Kind/namespace/name`, with commas between them. `*` stands for any text. It also
/// accepts [doubts](crate::doubt).
pub const ACCEPT: &str = "farshore.io/accept";
/// The reason of the condition Recoverable if this comparison has its only findings. It blocks no failover.
pub const OBJECTS_NOT_CARRIED: &str = "ObjectsNotCarried";
/// The most objects in one message.
const MOST_NAMES: usize = 50;
/// Installing an application's webhook as it is can stop its neighbours on the standby.
const IDLE_WEBHOOK: &str = "A webhook with failurePolicy Fail blocks the writes of all applications that it matches until its \
    pods run. On a standby, give it failurePolicy Ignore and accept that difference";

/// An object that the other site should have. It can be stored and passed between clusters, and has no content.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(default, rename_all = "camelCase")]
pub struct Entry {
    /// Its kind.
    pub kind: String,
    /// Empty for a cluster-scoped object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The API version in which it was read.
    pub api_version: String,
    /// The resource of its kind.
    pub plural: String,
    /// A hash of its content. Empty if only its existence is compared.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// Of a binding: its role with each subject. Any binding on the other site may grant these.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<String>,
    /// Of a CRD: the fields of the application's objects that it lacks on the other site.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropped_fields: Vec<String>,
}

impl Entry {
    pub fn id(&self) -> Id {
        Id::new(&self.kind, &self.namespace, &self.name)
    }

    pub fn resource(&self) -> Resource {
        Resource {
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            plural: self.plural.clone(),
            is_namespaced: !self.namespace.is_empty(),
        }
    }

    fn describe(&self) -> String {
        match self.dropped_fields.join(", ") {
            fields if fields.is_empty() => self.id().to_string(),
            fields => format!("{} (it would drop {fields})", self.id()),
        }
    }

    /// Whether an object of its name on the other site is as good as it.
    pub fn is_met_by(&self, other: &Item) -> bool {
        // Another version has other fields.
        let is_comparable =
            !self.digest.is_empty() && other.resource.api_version == self.api_version;
        let differs = is_comparable && other.digest.as_ref().is_some_and(|it| *it != self.digest);
        !differs && self.grants.iter().all(|it| other.grants.contains(it))
    }
}

/// How an object differs on the other site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Missing,
    /// The site lacks its CRD.
    Unserved,
    Changed,
    /// Only the other site has it, and it would apply to the workload there.
    Leftover,
}

/// One object that would not be the same after a failover.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    pub state: State,
    pub entry: Entry,
}

impl Inventory {
    /// What the other site should have of these objects of this inventory: all but the derived ones.
    pub fn entries<'a>(&self, items: impl IntoIterator<Item = &'a Item>) -> Vec<Entry> {
        let own = items.into_iter().filter(|it| !it.is_derived);
        own.map(|item| self.entry(item)).collect()
    }

    fn entry(&self, item: &Item) -> Entry {
        // A ClusterRoleBinding may serve other namespaces too.
        let is_ours = |grant: &&String| {
            let subject = grant.split_once(' ').and_then(|it| accounts(it.1));
            item.resource.is_namespaced
                || subject.is_some_and(|(namespace, _)| self.namespaces.contains(namespace))
        };
        Entry {
            kind: item.id.kind.clone(),
            namespace: item.id.namespace.clone(),
            name: item.id.name.clone(),
            api_version: item.resource.api_version.clone(),
            plural: item.resource.plural.clone(),
            digest: item.digest.clone().unwrap_or_default(),
            grants: item.grants.iter().filter(is_ours).cloned().collect(),
            dropped_fields: Vec::new(),
        }
    }

    /// This site's object of an entry's kind and name.
    pub fn find(&self, entry: &Entry) -> Option<&Item> {
        let resource = entry.resource();
        (self.resolve(&entry.id())).find(|it| it.resource.group() == resource.group())
    }

    /// The entries of the other site that this one lacks or has otherwise. One of a kind that was not read is no finding.
    pub fn differences(&self, entries: &[Entry]) -> Vec<Difference> {
        let differing = entries.iter().filter_map(|entry| {
            let (state, entry) = (self.state(entry)?, entry.clone());
            Some(Difference { state, entry })
        });
        differing.collect()
    }

    fn state(&self, entry: &Entry) -> Option<State> {
        let (discovery, resource) = (&self.site.discovery, entry.resource());
        let found = self.find(entry);
        if discovery.is_unread(resource.group(), &entry.plural)
            || found.is_some_and(|it| entry.is_met_by(it))
            || self.grants(entry)
        {
            return None;
        }
        let is_it = |it: &Resource| it.group() == resource.group() && it.plural == entry.plural;
        Some(match found {
            Some(_) => State::Changed,
            None if discovery.readable.iter().any(is_it) => State::Missing,
            None => State::Unserved,
        })
    }

    /// Whether bindings of other names grant all that a binding does.
    fn grants(&self, binding: &Entry) -> bool {
        let is_granted = |grant: &String| {
            (self.items())
                .any(|it| it.id.namespace == binding.namespace && it.grants.contains(grant))
        };
        !binding.grants.is_empty() && binding.grants.iter().all(is_granted)
    }

    /// Those of this inventory's objects that the `primary` site is seen not to have.
    pub fn leftovers<'a>(
        &self,
        items: impl IntoIterator<Item = &'a Item>,
        primary: &Self,
    ) -> Vec<Difference> {
        let mut all = primary.differences(&self.entries(items));
        all.retain(|it| it.state != State::Changed);
        for difference in &mut all {
            difference.state = State::Leftover;
        }
        all
    }
}

pub(crate) fn accept_patterns(workload: &ObjectMeta) -> impl Iterator<Item = &str> {
    let all = meta::annotation(workload, ACCEPT).split(',').map(str::trim);
    all.filter(|pattern| !pattern.is_empty())
}

/// The command that adds patterns to the annotation [`ACCEPT`].
pub(crate) fn accept_command(
    resource: &str,
    workload: &ObjectMeta,
    new: impl Iterator<Item = String>,
) -> String {
    let accepted = Vec::from_iter(accept_patterns(workload).map(String::from).chain(new)).join(",");
    let scope = match meta::namespace(workload) {
        "" => String::new(),
        namespace => format!("-n {} ", shell(namespace)),
    };
    format!(
        "kubectl {scope}annotate {resource} {} --overwrite {}",
        shell(meta::name(workload)),
        shell(&format!("{ACCEPT}={accepted}")),
    )
}

/// Whether the annotation [`ACCEPT`] of a workload's object on the hub names this object.
pub fn is_accepted(workload: &ObjectMeta, object: &Id) -> bool {
    accept_patterns(workload).any(|pattern| {
        let (kind, rest) = pattern.split_once('/').unwrap_or((pattern, "*"));
        let (namespace, name) = rest.split_once('/').unwrap_or(("*", rest));
        fits(
            &kind.to_ascii_lowercase(),
            &object.kind.to_ascii_lowercase(),
        ) && fits(namespace, &object.namespace)
            && fits(name, &object.name)
    })
}

/// The differences on cluster `target` that are not accepted, with the command that accepts them. `resource` is that of
/// the workload's object on the hub. The engine adds the advice that names its own settings.
pub fn problem(
    differences: &[Difference],
    target: &str,
    resource: &str,
    workload: &ObjectMeta,
) -> Option<Problem> {
    let all = (differences.iter()).map(|it| ((it.state, it.entry.id()), &it.entry));
    let open = BTreeMap::from_iter(all.filter(|((_, id), _)| !is_accepted(workload, id)));
    if open.is_empty() {
        return None;
    }
    let shown = Vec::from_iter(open.keys().take(MOST_NAMES));
    let clauses = shown.chunk_by(|a, b| a.0 == b.0).map(|same| {
        let names = Vec::from_iter(same.iter().map(|key| open[*key].describe())).join(", ");
        match same[0].0 {
            State::Missing => format!("cluster {target} lacks {names}"),
            State::Unserved => format!("cluster {target} lacks the CRD of {names}"),
            State::Changed => format!("cluster {target} has another {names}"),
            State::Leftover => format!("only cluster {target} has {names}"),
        }
    });
    let mut cause = Vec::from_iter(clauses).join("; ");
    if open.len() > shown.len() {
        cause += &format!("; {} more differ", open.len() - shown.len());
    }
    let new = shown
        .iter()
        .map(|(_, id)| format!("{}/{}", id.kind, id.name));
    let command = accept_command(resource, workload, new);
    let mut problem = Problem::new("A failover would not carry every object", cause);
    let lacks_webhook = (shown.iter())
        .any(|(state, id)| *state == State::Missing && id.kind.ends_with("WebhookConfiguration"));
    if lacks_webhook {
        problem = problem.advise(IDLE_WEBHOOK);
    }
    let advice = "Make the sites equal, or accept the difference with the command";
    Some(problem.advise(advice).run(command))
}
