//! What a restore of resources does for the controllers of custom resources. Their automation arrives held, and what they
//! own gets its owner back, which Velero strips.
//!
//! An owner reference needs the UID of the standby's owner: the garbage collector deletes an object with any other. So an
//! object is linked by the restore after the one that has created its owner.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::external_dns::DNS_ENDPOINTS;
use farshore_common::inventory::Resource;
use farshore_common::object::{find, is_deleted, items, name, namespace, path, text, uid};
use farshore_common::words;
use farshore_testudo_api::app_restore::{
    AUTOMATION_NOT_HELD, AppRestoreSpec, OWNERS_PENDING, OWNERS_UNREAD, Part,
};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::{Value, json};

use super::left_out::is_derived;
use super::plan::{Contents, is_drill, last_patch, mapped, only_for, patched, takes_resource};
use super::{Target, vm_routes};
use crate::application::{Automation, automation};
use crate::kinds::{group_resource, is_custom};
use crate::modifiers::system::{annotate, patch, rule};
use crate::served::{Served, Table};

/// The rules of one restore, and what it has to report.
#[derive(Default)]
pub(super) struct Controllers {
    /// These go before the user's.
    pub first_rules: Vec<ResourceModifierRule>,
    pub rules: Vec<ResourceModifierRule>,
    /// For `status.differences`.
    pub messages: BTreeMap<&'static str, String>,
}

/// An object of the backup with one of its owners, which is a restored custom resource.
struct Link<'a> {
    resource: String,
    object: &'a Value,
    reference: &'a Value,
    owner_resource: &'a str,
}

fn links<'a>(spec: &AppRestoreSpec, contents: &'a Contents, table: &Table) -> Vec<Link<'a>> {
    let is_taken = |resource: &str, object: &Value| {
        takes_resource(&spec.template, resource, object) && !is_derived(table, resource)
    };
    let mut owners = BTreeMap::new();
    for (resource, all) in contents.others.iter().filter(|it| is_custom(it.0)) {
        let taken = all.iter().filter(|it| is_taken(resource, it));
        owners.extend(taken.map(|it| (uid(it), resource.as_str())));
    }
    let mut all = Vec::new();
    for (resource, object) in contents.all() {
        // An operator takes a Job of its own for work that it has begun.
        let is_run = matches!(&*resource, "jobs.batch" | "replicasets.apps");
        if is_run || namespace(object).is_empty() || !is_taken(&resource, object) {
            continue;
        }
        for reference in items(&object["metadata"]["ownerReferences"]) {
            all.extend(
                owners
                    .get(text(&reference["uid"]))
                    .map(|&owner_resource| Link {
                        resource: resource.clone(),
                        object,
                        reference,
                        owner_resource,
                    }),
            );
        }
    }
    all
}

fn kind_of<'a>(served: &'a Served, reference: &Value) -> Option<&'a Resource> {
    let kind = served.readable(text(&reference["apiVersion"]), text(&reference["kind"]));
    kind.filter(|it| it.is_namespaced)
}

/// Whether a restore needs [`Target::served`].
pub fn needs_kinds(spec: &AppRestoreSpec, contents: &Contents, table: &Table) -> bool {
    let has_automation =
        (contents.all()).any(|(resource, it)| !table.held_fields(&resource, it).is_empty());
    spec.standby == Some(Part::Resources)
        && (has_automation || !links(spec, contents, table).is_empty())
}

/// The kinds and namespaces of [`Target::owners`].
pub fn owners_to_read(
    spec: &AppRestoreSpec,
    contents: &Contents,
    table: &Table,
    served: &Served,
) -> BTreeSet<(Resource, String)> {
    let places = links(spec, contents, table).into_iter().filter_map(|link| {
        let there = mapped(&spec.template, namespace(link.object));
        Some((kind_of(served, link.reference)?.clone(), there.into()))
    });
    places.collect()
}

impl Controllers {
    pub fn new(spec: &AppRestoreSpec, contents: &Contents, target: &Target) -> Self {
        let mut all = Self::default();
        if spec.standby == Some(Part::Resources) {
            all.hold(spec, contents, target);
            all.link(spec, contents, target);
        }
        all
    }

    /// A standby's automation is held only where a failover can release it. A drill releases none.
    fn hold(&mut self, spec: &AppRestoreSpec, contents: &Contents, target: &Target) {
        let mut denied = BTreeSet::new();
        let of_vms = vm_routes::restored(spec, contents, target);
        for (resource, object) in contents.all() {
            let resource = &resource;
            if of_vms.iter().any(|it| std::ptr::eq(it.1, object)) {
                self.rules.push(vm_routes::keep(resource, object, target));
                continue;
            }
            let is_denied =
                (target.served.as_ref()).is_some_and(|it| it.unholdable.contains(resource));
            if resource == DNS_ENDPOINTS && takes_resource(&spec.template, resource, object) {
                self.hold_records(spec, object, &target.table, is_denied);
                denied.extend((is_denied && !is_drill(spec)).then(|| resource.clone()));
                continue;
            }
            // A drill's routes are left out or renamed instead.
            let fields = &if is_drill(spec) {
                target.table.get(resource).hold.clone()
            } else {
                target.table.held_fields(resource, object)
            };
            let mut listed = target.further_kinds.usable.iter();
            if fields.is_empty() || listed.any(|it| group_resource(it.api()) == *resource) {
                continue;
            }
            let is_users =
                (fields.iter()).any(|it| last_patch(spec, resource, object, &it.path).is_some());
            if is_users || !takes_resource(&spec.template, resource, object) {
                continue;
            }
            if is_denied && !is_drill(spec) {
                denied.insert(resource.clone());
                // A lossless failover has held it on the source.
                let released = automation::released(fields, object);
                self.rules
                    .extend(released.map(|it| only_for(object, rule(resource, it))));
                continue;
            }
            let held = rule(resource, automation::for_standby(fields, object));
            self.rules.push(only_for(object, held));
        }
        let denied = Vec::from_iter(denied.iter().map(String::as_str));
        let mut sentences = Vec::from_iter(automation::not_held(&spec.cluster, &denied));
        sentences.extend(vm_routes::shared(spec, contents, target));
        if !sentences.is_empty() {
            self.messages
                .insert(AUTOMATION_NOT_HELD, sentences.join("\n"));
        }
    }

    /// A user's rule gives a DNSEndpoint the standby's addresses. So that rule sees the owner's records, and its result is
    /// what a failover publishes.
    fn hold_records(
        &mut self,
        spec: &AppRestoreSpec,
        object: &Value,
        table: &Table,
        is_denied: bool,
    ) {
        let for_it = |patches| only_for(object, rule(DNS_ENDPOINTS, patches));
        let fields = &table.held_fields(DNS_ENDPOINTS, object);
        self.first_rules
            .extend(automation::released(fields, object).map(for_it));
        if is_denied || is_drill(spec) {
            return;
        }
        let mut own = object.clone();
        if let Some(release) = Automation::read(&Resource::default(), fields, object).release {
            json_patch::merge(&mut own, &release);
        }
        let own = patched(spec, DNS_ENDPOINTS, &own);
        self.rules
            .push(for_it(automation::for_standby(fields, &own)));
    }

    /// Velero's update leaves an owner in place, and the garbage collector would delete the object with that.
    fn unlink(
        &mut self,
        spec: &AppRestoreSpec,
        contents: &Contents,
        target: &Target,
        links: &[Link],
    ) {
        for (resource, object) in contents.all() {
            let id = format!("{resource}/{}/{}", namespace(object), name(object));
            if target.linked.contains(&id)
                && takes_resource(&spec.template, &resource, object)
                && !links.iter().any(|it| std::ptr::eq(it.object, object))
            {
                let none = patch("add", "/metadata/ownerReferences", "[]");
                self.rules
                    .push(only_for(object, rule(&resource, vec![none])));
            }
        }
    }

    fn link(&mut self, spec: &AppRestoreSpec, contents: &Contents, target: &Target) {
        let (mut pending, mut unread) = (Vec::new(), Vec::new());
        let all = links(spec, contents, &target.table);
        self.unlink(spec, contents, target, &all);
        for own in all.chunk_by(|a, b| std::ptr::eq(a.object, b.object)) {
            let (resource, object) = (&own[0].resource, own[0].object);
            let there = mapped(&spec.template, namespace(object));
            let (mut references, mut patches) = (Vec::new(), Vec::new());
            for link in own {
                let kind = (target.served.as_ref()).and_then(|it| kind_of(it, link.reference));
                let listed = kind.and_then(|it| target.owners.get(&it.name()));
                let owner = listed.and_then(|all| find(all, there, text(&link.reference["name"])));
                if let Some(owner) = owner.filter(|it| !is_deleted(*it)) {
                    let mut reference = link.reference.clone();
                    reference["uid"] = uid(owner).into();
                    references.push(reference);
                    continue;
                }
                let adopt = &target.table.get(link.owner_resource).adopt;
                patches.extend(adopt.iter().map(|key| annotate(key, "true")));
                let named = format!("{} {}", text(&object["kind"]), path(object));
                if listed.is_some() {
                    pending.push(named);
                } else if adopt.is_none() {
                    unread.push(format!("{named} (of {})", link.owner_resource));
                }
            }
            if !references.is_empty() {
                let all = json!(references).to_string();
                patches.push(patch("add", "/metadata/ownerReferences", &all));
            }
            if !patches.is_empty() {
                self.rules.push(only_for(object, rule(resource, patches)));
            }
        }
        if !pending.is_empty() {
            self.messages.insert(OWNERS_PENDING, words::list(&pending));
        }
        if !unread.is_empty() {
            let message = format!(
                "These objects have no owner on cluster {}, because Testudo cannot list the owner's kind: {}. Their controllers may refuse to update them. For the role that it needs, run: kubectl dr check",
                spec.cluster,
                words::list(&unread)
            );
            self.messages.insert(OWNERS_UNREAD, message);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::typed;

    /// The patches of a restore of one object, as `operation path value`.
    fn patches(resource: &str, object: &Value, target: &Target) -> Vec<String> {
        let mut contents = Contents::default();
        let path = format!("resources/{resource}/namespaces/shop/web.json");
        contents.add(&path, object.to_string().as_bytes()).unwrap();
        let template = json!({"includedNamespaces": ["shop"]});
        let mut spec: AppRestoreSpec =
            typed(json!({"cluster": "west", "backupSource": "b", "template": template}));
        spec.standby = Some(Part::Resources);
        let rules = json!(Controllers::new(&spec, &contents, target).rules);
        let all = items(&rules).flat_map(|it| items(&it["patches"]));
        all.map(|it| {
            format!(
                "{} {} {}",
                text(&it["operation"]),
                text(&it["path"]),
                text(&it["value"])
            )
        })
        .collect()
    }

    #[test]
    fn an_object_that_has_lost_its_owner_on_the_source_loses_it_on_the_standby() {
        let secret = json!({"metadata": {"namespace": "shop", "name": "web"}});
        let mut target = Target::default();
        assert_eq!(patches("secrets", &secret, &target), [""; 0]);
        target.linked.insert("secrets/shop/web".into());
        assert_eq!(
            patches("secrets", &secret, &target),
            ["add /metadata/ownerReferences []"]
        );
    }

    #[test]
    fn a_standby_publishes_no_host_name() {
        let named = json!({"external-dns.alpha.kubernetes.io/hostname": "shop.test"});
        let foreign = json!({"external-dns.alpha.kubernetes.io/controller": "other"});
        let hold = "add /metadata/annotations/external-dns.alpha.kubernetes.io~1controller testudo-standby";
        for (resource, type_, annotations, is_held) in [
            ("ingresses.networking.k8s.io", "", json!({}), true),
            ("httproutes.gateway.networking.k8s.io", "", json!({}), true),
            ("services", "LoadBalancer", json!({}), true),
            ("services", "ClusterIP", named, true),
            ("services", "ClusterIP", json!({}), false),
            ("services", "LoadBalancer", foreign, false),
        ] {
            let metadata = json!({"namespace": "shop", "name": "web", "annotations": annotations});
            let object = json!({"metadata": metadata, "spec": {"type": type_}});
            let found = patches(resource, &object, &Target::default());
            assert_eq!(
                found.first().map(String::as_str),
                is_held.then_some(hold),
                "{object}"
            );
        }
    }

    #[test]
    fn what_the_source_has_held_arrives_released_where_no_failover_could_release_it() {
        let resource = "helmreleases.helm.toolkit.fluxcd.io";
        let served = Served {
            unholdable: [resource.into()].into(),
            ..Served::default()
        };
        let target = Target {
            served: Some(Arc::new(served)),
            ..Target::default()
        };
        for (spec, wanted) in [
            (json!({}), "remove /spec/suspend "),
            (json!({"suspend": false}), "add /spec/suspend false"),
        ] {
            let mut object =
                json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec});
            assert_eq!(patches(resource, &object, &target), [""; 0]);
            let read = Automation::read(
                &Resource::default(),
                &target.table.get(resource).hold,
                &object,
            );
            json_patch::merge(&mut object, &read.hold.unwrap());
            let note = "remove /metadata/annotations/testudo.softcdata.com~1original-fields ";
            assert_eq!(patches(resource, &object, &target), [wanted, note]);
        }
    }
}
