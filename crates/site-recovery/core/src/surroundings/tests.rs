use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::inventory::{Class, Id, Inventory, Item, State};
use farshore_common::isolation::POLICY;
use farshore_common::kind::{INGRESS, Kind, SECRET, SERVICE, kind};
use farshore_common::object::annotation;
use farshore_site_recovery_api::VmRef;
use serde_json::{Value, json};

use super::capacity::Demand;
use super::carried::{self, Next, Pair};
use super::{managers, resource, rules};
use crate::kinds::VM;
use crate::placement::{Node, Running};

const DNS: &str = "external-dns.alpha.kubernetes.io/controller";

fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        *object = patch.clone();
        return;
    };
    for (key, value) in fields {
        match (value, object.as_object_mut()) {
            (Value::Null, Some(all)) => drop(all.remove(key)),
            (Value::Null, None) => {}
            _ => merge(&mut object[key], value),
        }
    }
}

/// One object on the primary site and on the standby site.
struct Sites {
    kind: Kind,
    both: [Option<Value>; 2],
    is_in_use: bool,
    has_pods: bool,
    is_accepted: bool,
    is_unguarded: bool,
    origin: Option<String>,
}

impl Sites {
    fn new(kind: Kind, mut original: Value) -> Self {
        merge(
            &mut original,
            &json!({"metadata": {"name": "web", "uid": "1", "resourceVersion": "1"}}),
        );
        let mut sites = Self {
            kind,
            both: [Some(original), None],
            is_in_use: false,
            has_pods: false,
            is_accepted: false,
            is_unguarded: false,
            origin: None,
        };
        assert_eq!(sites.settle(), None);
        sites
    }

    fn service() -> Self {
        Self::new(
            SERVICE,
            json!({"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}),
        )
    }

    fn get(&self, site: usize) -> &Value {
        self.both[site].as_ref().unwrap()
    }

    fn edit(&mut self, site: usize, patch: &Value) {
        let object = self.both[site].as_mut().unwrap();
        merge(object, patch);
        let version = format!("{}1", farshore_common::object::resource_version(object));
        object["metadata"]["resourceVersion"] = json!(version);
    }

    fn fail_over(&mut self) -> Option<State> {
        self.both.reverse();
        self.settle()
    }

    fn settle(&mut self) -> Option<State> {
        let (kind, rules) = (resource(self.kind), rules());
        for _ in 0..4 {
            let pair = Pair {
                kind: &kind,
                rule: rules.get(&kind.name()),
                zone: "metro",
                clusters: ["a", "b"],
                primary: self.both[0].as_ref(),
                standby: self.both[1].as_ref(),
                is_accepted: self.is_accepted,
                is_unguarded: self.is_unguarded,
                origin: self.origin.as_deref(),
            };
            match pair.next(|| self.is_in_use) {
                Next::Done(state) => return state,
                Next::Create(copy) => self.both[1] = Some(copy),
                Next::PatchPrimary(patch) => self.edit(0, &patch),
                Next::PatchStandby(patch) => self.edit(1, &patch),
                Next::DeleteUnlessPods if self.has_pods => return Some(State::Leftover),
                Next::Delete | Next::DeleteUnlessPods => self.both[1] = None,
            }
        }
        panic!("the writes do not end: {:?}", self.both);
    }
}

fn port(port: u16) -> Value {
    json!({"spec": {"ports": [{"port": port}]}})
}

#[test]
fn a_copy_has_its_owners_settings_but_no_fixed_address_and_no_mark_of_a_tool() {
    let applied = json!({"spec": {"ports": [{"nodePort": 30022}]}}).to_string();
    let sites = Sites::new(
        SERVICE,
        json!({
            "metadata": {
                "labels": {"team": "a", "kustomize.toolkit.fluxcd.io/name": "shop"},
                "annotations": {
                    "example.com/internal": "true", "metallb.io/loadBalancerIPs": "192.0.2.1", "meta.helm.sh/release-name": "shop",
                    "kubectl.kubernetes.io/last-applied-configuration": applied,
                },
            },
            "spec": {
                "type": "LoadBalancer", "clusterIP": "10.0.0.1", "loadBalancerIP": "192.0.2.1",
                "ports": [{"port": 22, "nodePort": 30022}, {"port": 80, "nodePort": 31999}],
            },
        }),
    );
    let copy = sites.get(1);
    let ports = json!([{"port": 22, "nodePort": 30022}, {"port": 80}]);
    assert_eq!(
        copy["spec"],
        json!({"type": "LoadBalancer", "ports": ports})
    );
    let keys = |map: &str| {
        let all = copy["metadata"][map].as_object().unwrap().keys();
        BTreeSet::from_iter(
            all.map(String::as_str)
                .filter(|it| !it.starts_with("siterecovery.")),
        )
    };
    assert_eq!(keys("labels"), ["team"].into());
    assert_eq!(keys("annotations"), ["example.com/internal", DNS].into());
}

#[test]
fn a_copy_is_published_only_where_a_vm_runs_behind_it() {
    let mut sites = Sites::service();
    let original = sites.get(0).clone();
    assert_ne!(annotation(sites.get(1), DNS), "");
    sites.fail_over();
    assert_eq!(annotation(sites.get(0), DNS), "");
    sites.is_in_use = true;
    sites.fail_over();
    assert_eq!(annotation(sites.get(1), DNS), "");
    sites.is_in_use = false;
    sites.settle();
    assert_ne!(annotation(sites.get(1), DNS), "");
    assert_eq!(*sites.get(0), original);
}

#[test]
fn a_route_does_not_take_the_host_name_that_its_cluster_chose() {
    let route = kind("route.openshift.io/v1", "Route", "routes");
    let generated = |host: &str| json!({"metadata": {"namespace": "shop", "annotations": {"openshift.io/host.generated": "true"}}, "spec": {"host": host, "to": {"name": "web"}}});
    let mut sites = Sites::new(route, generated("web-shop.apps.east"));
    assert_eq!(sites.get(1)["spec"], json!({"to": {"name": "web"}}));
    sites.edit(1, &generated("web-shop.apps.west"));
    assert_eq!(sites.fail_over(), None);
    assert_eq!(sites.get(1)["spec"]["host"], "web-shop.apps.east");

    let edited = Sites::new(route, generated("shop.example"));
    assert_eq!(edited.get(1)["spec"]["host"], "shop.example");
}

#[test]
fn a_copy_follows_changes_and_goes_with_its_original_unless_another_vm_uses_it() {
    let mut sites = Sites::service();
    sites.edit(0, &port(81));
    assert_eq!(sites.settle(), None);
    assert_eq!(sites.get(1)["spec"], sites.get(0)["spec"]);
    (sites.both[0], sites.is_in_use) = (None, true);
    assert_eq!(sites.settle(), Some(State::Leftover));
    sites.is_in_use = false;
    assert_eq!((sites.settle(), &sites.both[1]), (None, &None));
}

#[test]
fn after_a_failover_an_original_follows_its_copy_unless_it_was_changed_too() {
    let secret = Sites::new(
        SECRET,
        json!({"type": "kubernetes.io/tls", "data": {"key": "a"}}),
    );
    let key = |text: &str| json!({"data": {"key": text}});
    for (mut sites, edits, at, named) in [
        (
            Sites::service(),
            [81, 82, 83, 84].map(port),
            "spec",
            Some(State::Changed),
        ),
        (secret, ["b", "c", "d", "e"].map(key), "data", None),
    ] {
        sites.fail_over();
        for edit in &edits[..2] {
            sites.edit(0, edit);
            assert_eq!(sites.settle(), None);
            assert_eq!(sites.get(1)[at], sites.get(0)[at]);
        }
        sites.edit(1, &edits[2]);
        sites.edit(0, &edits[3]);
        let theirs = sites.get(1).clone();
        assert_eq!((sites.settle(), sites.get(1)), (named, &theirs));
    }
}

#[test]
fn what_farshore_has_not_made_is_named_and_never_deleted() {
    let mut sites = Sites::service();
    sites.fail_over();
    sites.both[0] = None;
    assert_eq!(sites.settle(), Some(State::Leftover));

    let mut sites = Sites::service();
    sites.edit(
        1,
        &json!({"metadata": {"labels": {"helm.toolkit.fluxcd.io/name": "shop"}}}),
    );
    sites.edit(0, &port(81));
    assert_eq!(sites.settle(), Some(State::Changed));
    sites.both[0] = None;
    assert_eq!(sites.settle(), Some(State::Leftover));
}

#[test]
fn an_accepted_difference_is_not_written_to_the_original() {
    let mut sites = Sites::service();
    let original = sites.get(0).clone();
    sites.edit(1, &port(81));
    sites.is_accepted = true;
    assert_eq!(sites.fail_over(), Some(State::Changed));
    assert_eq!(*sites.get(1), original);
}

#[test]
fn nothing_leads_to_a_vm_from_outside_while_its_policy_is_missing() {
    let typed = |type_: &str| json!({"spec": {"type": type_}});
    for (kind, original, named) in [
        (SERVICE, typed("ClusterIP"), None),
        (SERVICE, typed("NodePort"), Some(State::Missing)),
        (SERVICE, typed("LoadBalancer"), Some(State::Missing)),
        (INGRESS, json!({"spec": {}}), Some(State::Missing)),
    ] {
        let mut sites = Sites::new(kind, original);
        (sites.both[1], sites.is_unguarded) = (None, true);
        assert_eq!(sites.settle(), named);
        assert_eq!(sites.both[1].is_some(), named.is_none());
    }
    let mut sites = Sites::new(SERVICE, typed("ClusterIP"));
    sites.is_unguarded = true;
    sites.edit(0, &typed("LoadBalancer"));
    assert_eq!(sites.settle(), Some(State::Changed));
    assert_eq!(sites.get(1)["spec"]["type"], "ClusterIP");
}

#[test]
fn an_original_goes_with_its_copy_only_if_nothing_else_has_a_say_in_it() {
    let is_deleted = |mut sites: Sites, change: &dyn Fn(&mut Sites)| {
        sites.fail_over();
        sites.origin = carried::origin(sites.get(0));
        sites.both[0] = None;
        change(&mut sites);
        let named = sites.settle();
        assert_eq!(named.is_none(), sites.both[1].is_none());
        named.is_none()
    };
    assert!(is_deleted(Sites::service(), &|_| {}));
    assert!(!is_deleted(Sites::service(), &|it| it.is_in_use = true));
    assert!(!is_deleted(Sites::service(), &|it| it.is_accepted = true));
    for edit in [
        port(81),
        json!({"metadata": {"uid": "2"}}),
        json!({"metadata": {"annotations": {"meta.helm.sh/release-name": "shop"}}}),
        json!({"metadata": {"ownerReferences": [{"kind": "ConfigMap", "name": "shop"}]}}),
    ] {
        assert!(
            !is_deleted(Sites::service(), &|it| it.edit(1, &edit)),
            "{edit}"
        );
    }
    let policy = |selector: Value| Sites::new(POLICY, json!({"spec": {"podSelector": selector}}));
    assert!(is_deleted(
        policy(json!({"matchLabels": {"app": "web"}})),
        &|it| it.has_pods = true
    ));
    assert!(is_deleted(policy(json!({})), &|_| {}));
    assert!(!is_deleted(policy(json!({})), &|it| it.has_pods = true));
}

#[test]
fn a_vm_that_is_no_standby_keeps_its_service_and_its_secret_in_use() {
    let item = |kind: Kind, name: &str, spec: Value| {
        let kind = Arc::new(resource(kind));
        let object = json!({"kind": kind.kind, "metadata": {"name": name, "namespace": "shop"}, "spec": spec});
        Arc::new(Item::read(&kind, rules().get(&kind.name()), &object).unwrap())
    };
    let volumes = json!([{"name": "tls", "secret": {"secretName": "tls"}}]);
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"volumes": volumes}});
    let items = vec![
        item(VM, "web", json!({"template": template})),
        item(SERVICE, "web", json!({"selector": {"app": "web"}})),
        item(SERVICE, "db", json!({"selector": {"app": "db"}})),
    ];
    let site = Inventory::new(
        Arc::default(),
        ["shop".into()].into(),
        items,
        jiff::Timestamp::UNIX_EPOCH,
    );
    for (kind, name, is_used) in [
        ("Service", "web", true),
        ("Secret", "tls", true),
        ("Service", "db", false),
    ] {
        let object = Id::new(kind, "shop", name);
        assert_eq!(
            carried::in_use(&site, |_| false).contains(&object),
            is_used,
            "{object}"
        );
    }
    assert!(carried::in_use(&site, |it| it.name == "web").is_empty());
}

#[test]
fn claims_are_not_listed() {
    assert_eq!(rules().get("persistentvolumeclaims").class, Class::Local);
}

#[test]
fn a_vm_of_a_pool_or_of_flux_is_named_as_such() {
    let vm = json!({"metadata": {
        "name": "web-0", "namespace": "shop",
        "labels": {"kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux"},
        "ownerReferences": [{"kind": "VirtualMachinePool", "name": "web", "controller": true}],
    }});
    assert_eq!(
        managers(&vm),
        [
            "is controlled by VirtualMachinePool shop/web",
            "is deployed by Kustomization flux/apps"
        ]
    );
}

#[test]
fn standbys_that_would_start_share_their_node_and_quota_with_what_runs_there() {
    let running = |name: &str, node: &str| {
        Arc::new(Running::from(json!({
            "metadata": {"name": name, "namespace": "shop"}, "status": {"nodeName": node},
            "spec": {"domain": {"memory": {"guest": "20Gi"}}},
        })))
    };
    let node = |name: &str| Node {
        name: name.into(),
        allocatable: [("memory".into(), "32Gi".into())].into(),
        ..Node::default()
    };
    let short = |placed: &[(&str, &'static str)], here: &[Arc<Running>], quota: &str| {
        let standbys = BTreeMap::from_iter(
            placed
                .iter()
                .map(|(vm, node)| (VmRef::new("shop", vm), *node)),
        );
        let there = [running("erp", "e1"), running("sql", "e2")];
        let quota = json!({"metadata": {"name": "team"}, "spec": {"hard": {"requests.memory": quota, "pods": "9"}}});
        let quotas = [("shop".into(), vec![serde_json::from_value(quota).unwrap()])].into();
        let found = Demand::new(&standbys, here, &there).shortages(
            "west",
            &[node("w1"), node("w2")],
            &quotas,
        );
        Vec::from_iter(found.into_keys().map(|vm| vm.name))
    };
    let apart = [("erp", "w1"), ("sql", "w2"), ("off", "w1")];
    assert_eq!(short(&apart, &[], "1Ti"), [""; 0]);
    assert_eq!(
        short(&[("erp", "w1"), ("sql", "w1")], &[], "1Ti"),
        ["erp", "sql"]
    );
    assert_eq!(short(&apart, &[running("own", "w2")], "1Ti"), ["sql"]);
    assert_eq!(short(&apart, &[], "39Gi"), ["erp", "sql"]);
}
