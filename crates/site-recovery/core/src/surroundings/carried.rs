//! The copies of what leads to a VM: its network policies, its Services, the routes to those, and their TLS Secrets.
//!
//! | primary site | standby site | what happens |
//! | --- | --- | --- |
//! | any object | none, or a copy | the copy follows |
//! | none | a copy | the copy is deleted |
//! | a copy | its original | the original follows, unless it was changed too |
//! | none, since its copy was deleted there | an unchanged original | the original is deleted |
//! | none, or your own | your own | it is left alone, and a difference is named |
//!
//! The standby site's users need have no permission on the primary site. So only the primary decides what belongs to a VM, and
//! what they write can at most have a copy deleted.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::external_dns::{self, CONTROLLER as DNS_CONTROLLER, PUBLISHED};
use farshore_common::inventory::{self, Class, Id, Inventory, Item, Resource, Rule, State};
use farshore_common::kind::{SECRET, SERVICE};
use farshore_common::merge_patch::difference;
use farshore_common::object::{annotation, is_deleted, label, name, resource_version, uid};
use farshore_common::{digest, service};
use farshore_site_recovery_api::meta::{annotations, labels};
use serde_json::{Map, Value, json};

use crate::{ownership, vm};

/// The value of [`DNS_CONTROLLER`] on the standby site, where nothing answers at the host name.
const HELD: &str = external_dns::SITE_RECOVERY_STANDBY;

/// Routes that take an address, a DNS record or a shared load balancer as soon as they exist.
const CLAIMING: [&str; 3] = ["Gateway", "DNSEndpoint", "TargetGroupBinding"];

/// The only type of Secret that a route brings. Its author need not be allowed to read the Secrets that it names.
const TLS: &str = "kubernetes.io/tls";

/// Whether an object around a VM can be copied.
pub fn is_carried(item: &Item) -> bool {
    let is_kind = match item.class {
        Class::Policy => true,
        Class::Route => !CLAIMING.contains(&&*item.id.kind),
        _ => is_service(&item.resource),
    };
    is_kind && item.resource.is_namespaced && !item.is_derived
}

/// Whether it is the kind Service.
pub fn is_service(kind: &Resource) -> bool {
    kind.api_version == SERVICE.api_version && kind.kind == SERVICE.kind
}

/// An object around a VM.
pub struct Carried {
    /// Its name.
    pub id: Id,
    /// Its kind.
    pub kind: Resource,
    /// Whether it belongs to the VM on the primary site, and not only on the standby site.
    pub is_wanted: bool,
}

/// What to keep equal for a VM: the objects that the primary or the standby site has, of the kinds that both let be read.
pub fn objects(sites: [&Inventory; 2], vm: &Item) -> Vec<Carried> {
    let is_read = |kind: &Resource| {
        let has = |site: &&Inventory| {
            (site.site.discovery.readable.iter()).any(|it| it.name() == kind.name())
        };
        sites.iter().all(has)
    };
    let mut all = BTreeMap::new();
    // The primary's come first, and keep their place.
    let [wanted, others] = sites.map(|site| super::members(site, vm).into_iter());
    for (item, is_wanted) in (wanted.map(|it| (it, true))).chain(others.map(|it| (it, false))) {
        if !is_carried(item) || !is_read(&item.resource) {
            continue;
        }
        // A route may name a Secret of another namespace, which its author need not be allowed to read.
        let is_own_secret = |it: &&Id| it.kind == SECRET.kind && it.namespace == item.id.namespace;
        let secrets = item.links.iter().filter(is_own_secret);
        // The request keeps those that the VM itself refers to.
        for id in secrets.filter(|it| item.class == Class::Route && !vm.links.contains(it)) {
            all.entry((false, id.clone(), String::new()))
                .or_insert_with(|| (super::resource(SECRET), is_wanted));
        }
        // Secrets and policies come first, so that nothing leads to the VM without them.
        let order = (
            item.class != Class::Policy,
            item.id.clone(),
            item.resource.group().into(),
        );
        all.entry(order)
            .or_insert_with(|| (Resource::clone(&item.resource), is_wanted));
    }
    all.into_iter()
        .map(|((_, id, _), (kind, is_wanted))| Carried {
            id,
            kind,
            is_wanted,
        })
        .collect()
}

/// The policies that restrict a VM on its primary site, and that the standby site is not seen to have.
pub fn lacking_policies([primary, standby]: [&Inventory; 2], vm: &Item) -> Vec<Id> {
    let members = super::members(primary, vm).into_iter();
    let mut all = primary.entries(members.filter(|it| it.class == Class::Policy));
    all.retain(|it| standby.find(it).is_none());
    all.iter().map(|it| it.id()).collect()
}

/// The objects of this site that a workload other than a standby needs. It need not be protected.
pub fn in_use(site: &Inventory, is_standby: impl Fn(&Id) -> bool) -> BTreeSet<Id> {
    let others = (site.items()).filter(|it| it.class == Class::Workload && !is_standby(&it.id));
    let others = Vec::from_iter(others);
    // What applies to the whole namespace is a member even of no workload.
    if others.is_empty() {
        return BTreeSet::new();
    }
    let mut members = site.members(others);
    members.retain(|it| it.class != Class::Volume);
    let needed = members
        .iter()
        .flat_map(|it| it.links.iter().chain([&it.id]));
    needed.cloned().collect()
}

/// One object, as both sites have it now.
pub struct Pair<'a> {
    /// Its kind.
    pub kind: &'a Resource,
    /// The rule for that.
    pub rule: &'a Rule,
    /// The name of the zone.
    pub zone: &'a str,
    /// The names of the primary site and of the standby site.
    pub clusters: [&'a str; 2],
    /// The object on the primary site.
    pub primary: Option<&'a Value>,
    /// The object on the standby site.
    pub standby: Option<&'a Value>,
    /// Whether a request accepts that the sites differ in it.
    pub is_accepted: bool,
    /// Whether the standby site lacks a policy that restricts the VM. Nothing may lead to it from outside then.
    pub is_unguarded: bool,
    /// The [`origin`] of the copy that the primary site was seen to have while it was the primary.
    pub origin: Option<&'a str>,
}

/// The next write for a [`Pair`], or the end.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Creates this copy on the standby site.
    Create(Value),
    /// A merge patch for the standby site.
    PatchStandby(Value),
    /// A merge patch for the primary site.
    PatchPrimary(Value),
    /// Deletes the object on the standby site.
    Delete,
    /// The same, unless its namespace has pods there: it guards also those of no inventory's workload. It is then a leftover.
    DeleteUnlessPods,
    /// Nothing is to be written. This difference remains.
    Done(Option<State>),
}

/// Whether a deployment tool counts it as its own.
fn is_deployed(object: &Value) -> bool {
    let maps = ["labels", "annotations"].map(|map| object["metadata"][map].as_object());
    let mut keys = maps.into_iter().flatten().flat_map(|all| all.keys());
    keys.any(|key| ownership::is_mark(key))
}

/// Whether Farshore has made it, and no deployment tool has taken it over.
fn is_copy(object: &Value) -> bool {
    !label(object, labels::ZONE).is_empty()
        && !annotation(object, annotations::COPIED_FROM).is_empty()
        && !is_deployed(object)
}

/// The UID that a copy records of its original.
fn original_uid(copy: &Value) -> Option<&str> {
    annotation(copy, annotations::COPIED_FROM).split('/').nth(1)
}

/// Of a copy: identifies its original, and the settings that this had.
pub fn origin(object: &Value) -> Option<String> {
    let original = original_uid(object)?;
    let stamp = annotation(object, annotations::COPIED_CONTENT);
    is_copy(object).then(|| format!("{original}/{stamp}"))
}

/// The patch that lets external-dns publish a copy on the site where its VM runs.
pub fn release(object: &Value) -> Option<Value> {
    let mut released = object.clone();
    if annotation(object, DNS_CONTROLLER) == HELD {
        released["metadata"]["annotations"]
            .as_object_mut()?
            .remove(DNS_CONTROLLER);
    }
    vm::patch(object, &released)
}

impl Pair<'_> {
    /// `is_in_use` tells whether another workload runs behind the object on the standby site.
    pub fn next(&self, is_in_use: impl Fn() -> bool) -> Next {
        let primary = self.primary.filter(|it| !is_deleted(*it));
        // A token is valid on its own cluster only.
        if primary.is_some_and(|it| it["type"] == "kubernetes.io/service-account-token") {
            return Next::Done(None);
        }
        if let Some(secret) = primary.filter(|it| self.kind.is_secret() && it["type"] != TLS) {
            return Next::Done(match self.standby {
                None => Some(State::Missing),
                Some(it) if is_copy(it) && it["data"] != secret["data"] => Some(State::Changed),
                Some(_) => None,
            });
        }
        if let Some(patch) = primary.and_then(release) {
            return Next::PatchPrimary(patch);
        }
        match (primary, self.standby) {
            (None, None) => Next::Done(None),
            (_, Some(standby)) if is_deleted(standby) => {
                Next::Done(primary.map(|_| State::Missing))
            }
            (None, Some(standby))
                if (is_copy(standby) || self.is_revoked(standby)) && !is_in_use() =>
            {
                if is_copy(standby) || !self.guards_all_pods(standby) {
                    Next::Delete
                } else {
                    Next::DeleteUnlessPods
                }
            }
            (None, Some(_)) => Next::Done((!self.kind.is_secret()).then_some(State::Leftover)),
            (Some(primary), None) if self.is_unguarded && self.exposes(primary) => {
                Next::Done(Some(State::Missing))
            }
            (Some(primary), Some(standby))
                if self.is_unguarded && self.exposes(primary) && !self.exposes(standby) =>
            {
                Next::Done(Some(State::Changed))
            }
            (Some(primary), None) => Next::Create(self.new_copy(primary)),
            (Some(primary), Some(copy)) if is_copy(copy) => self.follow(primary, copy, is_in_use),
            (Some(copy), Some(original)) if is_copy(copy) => self.write_back(copy, original),
            (Some(primary), Some(standby)) => self.compare(primary, standby),
        }
    }

    /// As [`Self::next`], for an object that belongs to the VM only on the standby site.
    ///
    /// A Service, route or policy that no longer applies on the primary site has to change on the standby site too. Any user
    /// can mark an object as a copy, so the proof that it was carried is its original's UID.
    pub fn next_unwanted(&self, is_in_use: impl Fn() -> bool) -> Next {
        let Some(primary) = self.primary.filter(|it| !is_deleted(*it)) else {
            return self.next(is_in_use);
        };
        match self.standby {
            Some(standby) if !self.kind.is_secret() => {
                if is_copy(primary) || original_uid(standby) == Some(uid(primary)) {
                    self.next(is_in_use)
                } else {
                    self.compare(primary, standby)
                }
            }
            _ => Next::Done(None),
        }
    }

    /// Whether it leads to the VM from outside its cluster.
    fn exposes(&self, object: &Value) -> bool {
        let type_ = &object["spec"]["type"];
        self.rule.class == Class::Route
            || is_service(self.kind) && (*type_ == "LoadBalancer" || *type_ == "NodePort")
    }

    /// Whether it is a policy for its whole namespace.
    fn guards_all_pods(&self, object: &Value) -> bool {
        let selectors = ["podSelector", "endpointSelector", "selector"];
        let is_empty = |at: &&str| object["spec"][*at].as_object().is_none_or(Map::is_empty);
        self.rule.class == Class::Policy && selectors.iter().all(is_empty)
    }

    /// Whether the user has deleted this original's copy where the VM runs, and nothing else has a say in it.
    fn is_revoked(&self, original: &Value) -> bool {
        let identity = format!("{}/{}", uid(original), self.stamp(original));
        self.origin == Some(identity.as_str())
            && !self.is_accepted
            && !self.kind.is_secret()
            && !is_deployed(original)
            && original["metadata"]["ownerReferences"][0].is_null()
    }

    fn new_copy(&self, original: &Value) -> Value {
        let mut copy = self.settings(original);
        self.mark(&mut copy, self.clusters[0], original);
        if self.is_published(&copy) {
            vm::annotate(&mut copy, DNS_CONTROLLER, Some(HELD));
        }
        copy["metadata"]["name"] = json!(name(original));
        (copy["apiVersion"], copy["kind"]) = (json!(self.kind.api_version), json!(self.kind.kind));
        copy
    }

    fn follow(&self, primary: &Value, copy: &Value, is_in_use: impl Fn() -> bool) -> Next {
        let (wanted, found) = (self.settings(primary), self.settings(copy));
        // A copy that differs although it is current was changed there. It is named, and not fought over. Two equal copies
        // must not mark each other for ever.
        let is_current = self.is_made_from(copy, primary) || is_copy(primary) && wanted == found;
        let mut patch = Value::Null;
        if !is_current {
            patch = difference(&found, &wanted).unwrap_or_default();
            self.mark(&mut patch, self.clusters[0], primary);
        }
        let is_held = annotation(copy, DNS_CONTROLLER) == HELD;
        let after = if is_current { &found } else { &wanted };
        if !is_held && self.is_published(after) && !is_in_use() {
            vm::annotate(&mut patch, DNS_CONTROLLER, Some(HELD));
        }
        match patch.is_null() {
            true => self.compare(primary, copy),
            false => Next::PatchStandby(guarded(patch, copy)),
        }
    }

    fn write_back(&self, copy: &Value, original: &Value) -> Next {
        let (wanted, found) = (self.settings(copy), self.settings(original));
        match (wanted == found, self.is_made_from(copy, original)) {
            // An accepted difference is each site's own setting.
            (false, true) if !self.is_accepted => Next::PatchStandby(guarded(
                difference(&found, &wanted).unwrap_or_default(),
                original,
            )),
            (true, false) => {
                let mut patch = Value::Null;
                self.mark(&mut patch, self.clusters[1], original);
                Next::PatchPrimary(guarded(patch, copy))
            }
            _ => self.compare(copy, original),
        }
    }

    fn compare(&self, primary: &Value, standby: &Value) -> Next {
        let differs = !self.rule.per_site && self.content(primary) != self.content(standby);
        Next::Done(differs.then_some(State::Changed))
    }

    fn content(&self, object: &Value) -> Value {
        inventory::content(self.rule, object)
    }

    /// What its owner chose, as far as that holds on both sites.
    fn settings(&self, object: &Value) -> Value {
        let mut settings = self.content(object);
        settings["metadata"] = ownership::portable_metadata(object);
        if [HELD, PUBLISHED].contains(&annotation(object, DNS_CONTROLLER))
            && let Some(all) = settings["metadata"]["annotations"].as_object_mut()
        {
            all.remove(DNS_CONTROLLER);
        }
        if is_service(self.kind) {
            let chosen = service::chosen_ports(object);
            let is_chosen = |port: &&Value| port.as_i64().is_some_and(|it| chosen.contains(&it));
            let (spec, health) = (&mut settings["spec"], "healthCheckNodePort");
            if let Some(port) = object["spec"].get(health).filter(is_chosen) {
                spec[health] = port.clone();
            }
            let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
            for (index, port) in ports.into_iter().flatten().enumerate() {
                if let Some(own) = object["spec"]["ports"][index]
                    .get("nodePort")
                    .filter(is_chosen)
                {
                    port["nodePort"] = own.clone();
                }
            }
        }
        settings
    }

    /// Whether external-dns could publish an object with these settings.
    fn is_published(&self, settings: &Value) -> bool {
        external_dns::is_source(&self.kind.name(), self.rule.class)
            && external_dns::may_hold(settings, HELD)
    }

    /// Identifies the settings of an object. A status changes its resourceVersion, and a hash could give a Secret away.
    fn stamp(&self, object: &Value) -> String {
        match self.kind.is_secret() {
            true => format!("{}/{}", uid(object), resource_version(object)),
            false => digest::of(&self.settings(object)),
        }
    }

    fn is_made_from(&self, copy: &Value, original: &Value) -> bool {
        annotation(copy, annotations::COPIED_CONTENT) == self.stamp(original)
    }

    fn mark(&self, copy: &mut Value, cluster: &str, original: &Value) {
        let origin = format!("{cluster}/{}/{}", uid(original), resource_version(original));
        vm::label(copy, labels::ZONE, Some(self.zone));
        vm::annotate(copy, annotations::COPIED_FROM, Some(&origin));
        vm::annotate(
            copy,
            annotations::COPIED_CONTENT,
            Some(&self.stamp(original)),
        );
    }
}

/// A patch that holds only while the object is as it was read.
fn guarded(mut patch: Value, object: &Value) -> Value {
    vm::set(
        &mut patch,
        &["metadata", "resourceVersion"],
        json!(resource_version(object)),
    );
    patch
}

#[cfg(test)]
mod tests {
    use farshore_common::kind::{INGRESS, Kind};

    use super::*;
    use crate::surroundings::{resource, rules};

    /// The next write for an object that is wanted, and for one that is not.
    fn next(kind: Kind, primary: Option<&Value>, standby: Option<&Value>) -> [Next; 2] {
        let (kind, rules) = (resource(kind), rules());
        let pair = Pair {
            kind: &kind,
            rule: rules.get(&kind.name()),
            zone: "metro",
            clusters: ["east", "west"],
            primary,
            standby,
            is_accepted: false,
            is_unguarded: false,
            origin: None,
        };
        [pair.next(|| false), pair.next_unwanted(|| false)]
    }

    fn marked_as_copy_of(uid: &str) -> Value {
        let annotations = json!({annotations::COPIED_FROM: format!("east/{uid}/1")});
        json!({"metadata": {"labels": {labels::ZONE: "metro"}, "annotations": annotations}})
    }

    #[test]
    fn a_secret_leaves_the_primary_only_if_it_is_wanted_there_and_has_the_type_tls() {
        let secret =
            |type_: &str| json!({"metadata": {"uid": "7"}, "type": type_, "data": {"key": "eA=="}});
        let (tls, opaque, copy) = (secret(TLS), secret("Opaque"), marked_as_copy_of("7"));
        let nothing = || Next::Done(None);
        assert!(matches!(
            next(SECRET, Some(&tls), None),
            [Next::Create(_), Next::Done(None)]
        ));
        assert!(matches!(
            next(SECRET, Some(&tls), Some(&copy)),
            [Next::PatchStandby(_), Next::Done(None)]
        ));
        assert_eq!(
            next(SECRET, Some(&opaque), None),
            [Next::Done(Some(State::Missing)), nothing()]
        );
        assert_eq!(
            next(SECRET, Some(&opaque), Some(&copy)),
            [Next::Done(Some(State::Changed)), nothing()]
        );
        assert_eq!(
            next(SECRET, None, Some(&copy)),
            [Next::Delete, Next::Delete]
        );
    }

    #[test]
    fn a_route_that_is_not_wanted_is_followed_only_by_a_real_copy() {
        let route = json!({"metadata": {"uid": "7"}, "spec": {"ingressClassName": "private"}});
        let unwanted = |standby: Option<&Value>| next(INGRESS, Some(&route), standby)[1].clone();
        assert_eq!(unwanted(None), Next::Done(None));
        assert_eq!(
            unwanted(Some(&marked_as_copy_of("guess"))),
            Next::Done(Some(State::Changed))
        );
        assert!(matches!(
            unwanted(Some(&marked_as_copy_of("7"))),
            Next::PatchStandby(_)
        ));
    }
}
