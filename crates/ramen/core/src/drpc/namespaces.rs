//! `spec.protectedNamespaces`: which of them the VRGs get, and their copies on the standby.

use farshore_common::meta::path;
use farshore_common::object::{is_deleted, label};
use farshore_common::users::is_range_key;
use farshore_common::{Cause, CauseKind, ObjectRef, Seen};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::drpc::Primary;
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use serde_json::{Value, json};

use super::{Namespace, Observed, Pass, Site, Step, is_namespace, namespace_of};

const MARKS: [&str; 2] = ["labels", "annotations"];
/// Keys that describe one cluster's object, not the application.
const LOCAL: [&str; 2] = [
    CREATED_BY_RAMEN,
    "kubectl.kubernetes.io/last-applied-configuration",
];

/// The namespaces in which a DRPC selects PVCs.
pub(super) fn of(drpc: &DRPlacementControl) -> Vec<&str> {
    match &drpc.spec.protected_namespaces[..] {
        [] => Vec::from_iter(namespace_of(drpc)),
        named => named.iter().map(String::as_str).collect(),
    }
}

impl Observed {
    /// The namespaces that its VRGs get. An entry that cannot be protected is left out, so that a mistaken edit does not
    /// block the failover of the rest.
    pub fn protected_namespaces(&self) -> Vec<String> {
        let named = &self.drpc.spec.protected_namespaces;
        let usable = named.iter().filter(|name| fault(self, name).is_none());
        let usable: Vec<String> = usable.cloned().collect();
        match self.sites.iter().find_map(Site::vrg) {
            Some(vrg) if usable.is_empty() && !named.is_empty() => {
                vrg.spec.protected_namespaces.clone()
            }
            _ => usable,
        }
    }

    /// Whether [`Self::neighbours`] must be read, once the sites are.
    pub fn reads_neighbours(&self) -> bool {
        let mut named = self.drpc.spec.protected_namespaces.iter();
        self.primary().is_none() || named.any(|name| !is_held(self, name))
    }
}

fn is_held(o: &Observed, name: &str) -> bool {
    let vrgs = o.sites.iter().filter_map(Site::vrg);
    vrgs.flat_map(|vrg| &vrg.spec.protected_namespaces)
        .any(|held| held == name)
}

fn fault(o: &Observed, name: &str) -> Option<String> {
    if !is_namespace(name) {
        return Some("it is not a valid namespace name".into());
    }
    let (other, _) = o.neighbours.iter().find(|(other, clusters)| {
        other.metadata.uid != o.drpc.metadata.uid
            && other.primary().is_some()
            && clusters.iter().any(|cluster| o.site(cluster).is_some())
            && of(other).contains(&name)
    })?;
    (!is_held(o, name)).then(|| format!("DRPC {} protects it", path(&other.metadata)))
}

/// The first entry that is left out, and why.
pub(super) fn left_out(o: &Observed) -> Option<String> {
    let mut named = o.drpc.spec.protected_namespaces.iter().enumerate();
    named.find_map(|(at, name)| {
        let why = fault(o, name)?;
        Some(format!(
            "spec.protectedNamespaces[{at}] is {name:?}, but {why}"
        ))
    })
}

/// Why PVCs cannot be restored into a namespace on this cluster, and whether that passes by itself.
pub(super) fn lacking(site: &Site) -> Option<(Cause, bool)> {
    site.namespaces.iter().find_map(|(name, namespace)| {
        let object = ObjectRef::new("Namespace", "", name).on(&site.name);
        let refusal = namespace.refusal.as_ref().or(namespace.sent.unknown());
        Some(match (&namespace.shown, refusal) {
            (Seen::Present(shown), _) if is_deleted(shown) => {
                (Cause::of(object, "is being deleted"), false)
            }
            (_, Some(refusal)) => (refusal.clone(), false),
            (Seen::Present(_), None) => return None,
            (Seen::Absent, None) => (Cause::of(object, "does not exist yet"), true),
            (Seen::Unknown(why), None) => (why.clone(), true),
        })
    })
}

/// Whether an error only means that the hub may not label a namespace. That must not hold up an action.
pub fn lacks_permission_to_label(error: &Cause) -> bool {
    error.kind == CauseKind::Forbidden
        && (error.object.as_ref()).is_some_and(|object| object.kind == "Namespace")
}

/// Keeps the standby's namespaces like those in which the application runs.
pub(super) fn ensure(pass: &mut Pass, primary: &Primary) {
    let o = pass.o;
    let origin = Some(pass.last_placed()).filter(|name| !name.is_empty());
    let Some((origin, standby)) = o.pair(origin.unwrap_or(&primary.cluster)) else {
        return;
    };
    let (wanted, is_new) = (o.protected_namespaces(), !pass.status.knows_pvcs());
    for site in [origin, standby] {
        let held = site.vrg().map(|vrg| &vrg.spec.protected_namespaces);
        for name in held.into_iter().flatten() {
            if !wanted.contains(name) && Some(name.as_str()) != o.namespace() {
                let step = Step::ForgetNamespace(site.name.clone(), name.clone());
                pass.steps.push(step);
            }
        }
        for (name, namespace) in site.namespaces.iter().filter(|_| !site.is_retired()) {
            let manifest = if site.name == origin.name {
                on_origin(namespace, is_new)
            } else {
                let source = origin.namespaces.get(name);
                on_standby(namespace, source.and_then(|it| it.shown.present()))
            };
            pass.steps.extend(manifest.map(|manifest| Step::Namespace {
                cluster: site.name.clone(),
                name: name.clone(),
                manifest,
            }));
        }
    }
}

fn created() -> Value {
    json!({"metadata": {"labels": {CREATED_BY_RAMEN: "true"}}})
}

fn on_origin(namespace: &Namespace, is_new: bool) -> Option<Value> {
    match (&namespace.shown, &namespace.sent) {
        (Seen::Absent, Seen::Absent) if is_new => Some(created()),
        // What was sent while it was the standby would undo the user's edits.
        (Seen::Present(shown), Seen::Present(sent)) if !covers(shown, sent) => Some(json!({})),
        _ => None,
    }
}

fn on_standby(namespace: &Namespace, source: Option<&Value>) -> Option<Value> {
    let shown = match &namespace.shown {
        Seen::Present(shown) if !is_deleted(shown) => Some(shown),
        Seen::Absent => None,
        _ => return None,
    };
    // A namespace of somebody else keeps the values that it has.
    let theirs = shown.filter(|shown| label(shown, CREATED_BY_RAMEN) != "true");
    let mut wanted = theirs.map_or_else(created, |_| json!({}));
    for (part, key, value) in source.into_iter().flat_map(marks) {
        let own = theirs.and_then(|theirs| theirs["metadata"][part].get(key));
        // Only the standby's operator sees whether a user range is free there.
        let local = LOCAL.contains(&key) || is_range_key(key);
        if !local && own.is_none_or(|own| own == value) {
            wanted["metadata"][part][key] = value.clone();
        }
    }
    let is_current = match &namespace.sent {
        Seen::Present(sent) => source.is_none() || (covers(sent, &wanted) && covers(&wanted, sent)),
        Seen::Absent => shown.is_some_and(|shown| covers(shown, &wanted)),
        Seen::Unknown(_) => true,
    };
    (!is_current).then_some(wanted)
}

fn marks(object: &Value) -> impl Iterator<Item = (&'static str, &str, &Value)> {
    MARKS.into_iter().flat_map(move |part| {
        let entries = object["metadata"][part].as_object().into_iter().flatten();
        entries.map(move |(key, value)| (part, key.as_str(), value))
    })
}

fn covers(object: &Value, wanted: &Value) -> bool {
    marks(wanted).all(|(part, key, value)| object["metadata"][part][key] == *value)
}
