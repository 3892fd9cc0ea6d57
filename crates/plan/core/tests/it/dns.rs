//! The step `dns`: what is refused, what readiness reports, and when a run counts it as done.

use farshore_common::admission::Change;
use farshore_common::conditions;
use farshore_plan_api::plan::CheckResult;
use farshore_plan_api::run::{State, User};
use farshore_plan_core::{Command, Settings, admission, readiness};
use serde_json::{Value, json};

use crate::world::*;

const NAME: &str = "shop.example.com";
const EAST: &str = "192.0.2.1";
const WEST: &str = "198.51.100.1";
const SERVERS: [&str; 2] = ["203.0.113.1", "203.0.113.2"];
const OWNER: &str = "heritage=external-dns,external-dns/owner=hub";
const PLAN: &str = "hub RecoveryPlan plans/shop";
const ENDPOINT: &str = "hub DNSEndpoint plans/shop";

fn traffic(after: &[&str], dns: Value) -> Value {
    let usual = json!({ "name": NAME, "targets": { "east": [EAST], "west": [WEST] } });
    step("traffic", after, json!({ "dns": with(usual, dns) }))
}

/// Both servers get these records.
fn serve(world: &mut World, name: &str, type_: &'static str, data: &[&str]) {
    for server in SERVERS {
        world.serve(server, name, type_, data);
    }
}

fn decide(world: &World) -> readiness::Decision {
    let (plan, settings) = (world.plan(), Settings::default());
    world.decide(|facts| readiness::decide(&plan, facts, &settings, None, world.now))
}

/// The name points at east and has an owner, and external-dns has read the plan's empty DNSEndpoint.
fn world(steps: impl IntoIterator<Item = Value>) -> World {
    let mut world = World::new(steps);
    world.put(
        "hub CustomResourceDefinition /dnsendpoints.externaldns.k8s.io",
        json!({}),
    );
    world.serve(
        RESOLVER,
        "example.com",
        "NS",
        &["ns2.example.net", "ns1.example.net"],
    );
    world.serve(RESOLVER, "ns1.example.net", "A", &SERVERS[..1]);
    world.serve(RESOLVER, "ns2.example.net", "A", &SERVERS[1..]);
    serve(&mut world, NAME, "A", &[EAST]);
    serve(&mut world, "a-shop.example.com", "TXT", &[OWNER]);
    for command in decide(&world).commands {
        world.execute(&command).unwrap();
    }
    world.put(ENDPOINT, json!({ "status": { "observedGeneration": 1 } }));
    world.writes.clear();
    world
}

fn behind_db(dns: Value) -> Vec<Value> {
    vec![step("db", &[], db()), traffic(&["db"], dns)]
}

#[test]
fn a_wrong_step_is_refused_with_its_field() {
    let targets = |east: Value| behind_db(json!({ "targets": { "east": east } }));
    let beside = |more: Value| vec![with(traffic(&[], json!({})), more)];
    let twice = [json!({}), json!({ "name": "again" })].map(|it| beside(it).remove(0));
    let mut told = String::new();
    for (steps, field) in [
        (
            behind_db(json!({ "name": "Shop.example.com" })),
            "[1].dns.name",
        ),
        (behind_db(json!({ "name": "shop..com" })), "[1].dns.name"),
        (
            behind_db(json!({ "name": "*.example.com" })),
            "[1].dns.name",
        ),
        (behind_db(json!({ "name": "shop" })), "[1].dns.name"),
        (behind_db(json!({ "ttlSeconds": 0 })), "[1].dns.ttlSeconds"),
        (
            behind_db(json!({ "targets": { "north": [EAST] } })),
            "[1].dns.targets.north",
        ),
        (targets(Value::Null), "[1].dns.targets.east"),
        (targets(json!([])), "[1].dns.targets.east"),
        (
            targets(json!([EAST, "192.0.2.256"])),
            "[1].dns.targets.east[1]",
        ),
        (
            targets(json!([EAST, "lb.example.net"])),
            "[1].dns.targets.east[1]",
        ),
        (targets(json!([NAME])), "[1].dns.targets.east[0]"),
        (targets(json!(["lb.example.net"])), "[1].dns.targets"),
        (targets(json!([EAST, "2001:db8::1"])), "[1].dns.targets"),
        (
            behind_db(json!({ "nameServers": ["192.0.2.53:5353"] })),
            "[1].dns.nameServers[0]",
        ),
        (
            behind_db(json!({ "nameServers": vec![EAST; 14] })),
            "[1].dns.nameServers",
        ),
        (
            behind_db(json!({ "txtPrefix": "%{type}." })),
            "[1].dns.txtPrefix",
        ),
        (beside(approval()), "[0]"),
        (beside(json!({ "modes": ["Test"] })), "[0].modes"),
        (twice.into(), "[1].dns.name"),
        (
            vec![step("db", &[], db()), traffic(&[], json!({}))],
            "[1].dependsOn",
        ),
    ] {
        let world = World::new(steps);
        let change = Change::Create { new: world.plan() };
        let refusal = world.decide(|facts| admission::plan(&change, &User::default(), facts));
        let refusal = refusal.unwrap_err();
        assert_eq!(
            refusal.field,
            Some(format!("spec.steps{field}")),
            "{}",
            refusal.message
        );
        told += &format!("{}\n", refusal.message);
    }
    insta::assert_snapshot!(told);
}

#[test]
fn an_edit_of_the_targets_alone_is_validated() {
    let old = World::new(behind_db(json!({})));
    let new = World::new(behind_db(json!({ "targets": { "west": [] } })));
    let change = Change::Update {
        old: old.plan(),
        new: new.plan(),
    };
    let refusal = new.decide(|facts| admission::plan(&change, &User::default(), facts));
    assert_eq!(
        refusal.unwrap_err().field.unwrap(),
        "spec.steps[1].dns.targets.west"
    );
}

#[test]
fn readiness_reports_what_would_keep_clients_from_following() {
    fn unmark(world: &mut World) {
        serve(world, "a-shop.example.com", "TXT", &[]);
    }
    fn edit(world: &mut World, dns: Value) {
        world.put(PLAN, json!({ "spec": { "steps": behind_db(dns) } }));
    }
    type Case = (&'static str, fn(&mut World), &'static str);
    let cases: [Case; 17] = [
        ("all is well", |_| {}, ""),
        (
            "no CRD",
            |w| {
                w.remove_all("CustomResourceDefinition", "");
                w.remove_all("DNSEndpoint", "");
            },
            "DNSEndpoint=Failed",
        ),
        (
            "no permission",
            |w| w.forbidden = ["DNSEndpoint"].into(),
            "DNSEndpoint=Unknown",
        ),
        (
            "another's DNSEndpoint",
            |w| w.put(ENDPOINT, json!({ "metadata": { "labels": null } })),
            "DNSEndpoint=Failed",
        ),
        (
            "no external-dns",
            |w| w.put(ENDPOINT, json!({ "status": null })),
            "DNSEndpoint=Unknown",
        ),
        (
            "no resolver",
            |w| w.down = [RESOLVER].into(),
            "NameServers=Unknown",
        ),
        (
            "named servers without a resolver",
            |w| {
                w.down = [RESOLVER].into();
                edit(w, json!({ "nameServers": SERVERS }));
            },
            "",
        ),
        (
            "a server that only caches",
            |w| edit(w, json!({ "nameServers": [SERVERS[0], CACHE] })),
            "NameServers=Unknown",
        ),
        ("no owner", unmark, "RecordOwner=Failed"),
        (
            "an owner in the old format",
            |w| {
                unmark(w);
                serve(w, NAME, "TXT", &["v=spf1 -all", OWNER]);
            },
            "",
        ),
        (
            "an owner behind a prefix",
            |w| {
                unmark(w);
                edit(w, json!({ "txtPrefix": "_%{record_type}." }));
                serve(w, "_a.shop.example.com", "TXT", &[OWNER]);
            },
            "",
        ),
        (
            "published for an Ingress",
            |w| {
                let text = format!("{OWNER},external-dns/resource=ingress/shop/web");
                serve(w, "a-shop.example.com", "TXT", &[&text]);
            },
            "RecordOwner=Warning",
        ),
        (
            "away from its workloads on one server",
            |w| w.serve(SERVERS[1], NAME, "A", &[WEST]),
            "Record=Warning",
        ),
        (
            "left behind by its workloads",
            |w| {
                w.put(
                    "hub ProtectionGroup dr/db",
                    json!({ "status": { "activeCluster": "west" } }),
                )
            },
            "Record=Warning",
        ),
        (
            "no record",
            |w| {
                unmark(w);
                serve(w, NAME, "A", &[]);
            },
            "Record=Warning",
        ),
        (
            "a record that no target replaces",
            |w| {
                serve(w, NAME, "AAAA", &["2001:db8::1"]);
                serve(w, "aaaa-shop.example.com", "TXT", &[OWNER]);
            },
            "Record=Failed",
        ),
        (
            "a longer TTL",
            |w| edit(w, json!({ "ttlSeconds": 5 })),
            "Record=Warning",
        ),
    ];
    let mut told = String::new();
    for (name, change, expected) in cases {
        let mut world = world(behind_db(json!({})));
        change(&mut world);
        let decision = decide(&world);
        let open = decision
            .status
            .checks
            .iter()
            .filter(|it| it.result != CheckResult::Passed);
        let open = Vec::from_iter(open.map(|it| format!("{}={}", it.name, it.result)));
        let ready = conditions::get(&decision.status.conditions, "Ready").unwrap();
        assert_eq!(open.join(" "), expected, "{name}: {}", ready.message);
        assert_eq!(decision.commands, [], "{name}");
        told += &format!("{name}\n  {}\n", ready.message);
    }
    insta::assert_snapshot!(told);
}

#[test]
fn a_step_completes_only_when_every_server_has_exactly_the_targets() {
    let mut world = world([traffic(&[], json!({}))]);
    world.start("Unplanned");
    let entry = json!({ "dnsName": NAME, "recordType": "A", "recordTTL": 10, "targets": [WEST] });
    assert_eq!(world.get(ENDPOINT)["spec"]["endpoints"], json!([entry]));
    let changes: [fn(&mut World); 8] = [
        |w| w.put(ENDPOINT, json!({ "metadata": { "generation": 2 } })),
        |w| w.put(ENDPOINT, json!({ "status": { "observedGeneration": 2 } })),
        |w| serve(w, "a-shop.example.com", "TXT", &[]),
        |w| serve(w, NAME, "A", &[EAST, WEST]),
        |w| {
            w.serve(SERVERS[0], NAME, "A", &[WEST]);
            w.serve(SERVERS[1], NAME, "A", &[]);
        },
        |w| {
            serve(w, NAME, "A", &[WEST]);
            w.down = [SERVERS[1]].into();
        },
        |w| w.down = [RESOLVER].into(),
        |w| w.down.clear(),
    ];
    let mut told = String::new();
    for change in changes {
        assert_eq!(world.states(), "Running dns/traffic=Running", "{told}");
        change(&mut world);
        world.pass(2);
        told += &format!("{}\n", world.task("dns/traffic").message.as_ref().unwrap());
    }
    assert_eq!(world.states(), "Completed dns/traffic=Completed");
    assert_eq!(world.writes, ["patch DNSEndpoint on hub"]);
    insta::assert_snapshot!(told);
}

const EAST_BALANCER: &str = "shop-1.eu-west-1.elb.amazonaws.com";
const WEST_BALANCER: &str = "shop-2.eu-west-2.elb.amazonaws.com";

/// The name has one of the addresses of east's load balancer, as an alias of Route 53 would.
fn behind_balancers(west: &str) -> World {
    let targets = json!({ "targets": { "east": [EAST_BALANCER], "west": [west] } });
    let mut world = world([traffic(&[], targets)]);
    world.serve(RESOLVER, EAST_BALANCER, "A", &[EAST, "192.0.2.2"]);
    world.serve(RESOLVER, west, "A", &[WEST, "198.51.100.2"]);
    world
}

fn open_checks(world: &World) -> Vec<String> {
    let mut checks = decide(world).status.checks;
    checks.retain(|check| check.result != CheckResult::Passed);
    Vec::from_iter(
        checks
            .iter()
            .map(|check| format!("{}: {}", check.result, check.message)),
    )
}

#[test]
fn a_name_for_load_balancers_of_aws_keeps_its_form_and_is_confirmed() {
    for (type_, before, after, is_alias) in [
        ("A", EAST, WEST, "true"),
        ("CNAME", EAST_BALANCER, WEST_BALANCER, "false"),
    ] {
        let mut world = behind_balancers(WEST_BALANCER);
        serve(&mut world, NAME, "A", &[]);
        serve(&mut world, NAME, type_, &[before]);
        serve(&mut world, "a-shop.example.com", "TXT", &[]);
        serve(&mut world, "cname-shop.example.com", "TXT", &[OWNER]);
        // As an earlier release has left it.
        let mut entry = json!({ "dnsName": NAME, "recordType": "CNAME", "recordTTL": 10, "targets": [EAST_BALANCER] });
        world.put(ENDPOINT, json!({ "spec": { "endpoints": [entry] } }));
        assert_eq!(open_checks(&world), [""; 0], "{type_}");

        world.start("Unplanned");
        world.pass(2);
        assert_eq!(world.states(), "Running dns/traffic=Running", "{type_}");
        entry["targets"] = json!([WEST_BALANCER]);
        entry["providerSpecific"] = json!([{ "name": "alias", "value": is_alias }]);
        assert_eq!(world.get(ENDPOINT)["spec"]["endpoints"], json!([entry]));

        serve(&mut world, NAME, type_, &[after]);
        world.pass(2);
        assert_eq!(world.states(), "Completed dns/traffic=Completed", "{type_}");
        assert_eq!(world.get(ENDPOINT)["spec"]["endpoints"], json!([entry]));
    }
}

#[test]
fn an_address_that_is_no_alias_of_a_target_is_to_be_replaced_and_not_deleted() {
    let mut unrelated = behind_balancers(WEST_BALANCER);
    serve(&mut unrelated, NAME, "A", &["192.0.2.99"]);
    for world in [unrelated, behind_balancers("lb.example.net")] {
        let open = open_checks(&world);
        assert_eq!(open.len(), 1, "{open:?}");
        assert!(open[0].starts_with("Failed"), "{open:?}");
        assert!(open[0].contains("replace it with a CNAME"), "{open:?}");
    }
}

#[test]
fn a_private_zone_is_confirmed_by_the_resolvers_that_the_plan_names() {
    let unnamed = World::new(behind_db(json!({ "privateZone": true })));
    let change = Change::Create {
        new: unnamed.plan(),
    };
    let refusal = unnamed.decide(|facts| admission::plan(&change, &User::default(), facts));
    assert_eq!(
        refusal.unwrap_err().field.unwrap(),
        "spec.steps[1].dns.nameServers"
    );

    let private = json!({ "privateZone": true, "nameServers": [CACHE] });
    let mut world = world([traffic(&[], private)]);
    world.serve(CACHE, NAME, "A", &[EAST]);
    world.start("Unplanned");
    assert_eq!(world.states(), "Running dns/traffic=Running");
    world.serve(CACHE, NAME, "A", &[WEST]);
    world.pass(2);
    assert_eq!(world.states(), "Completed dns/traffic=Completed");
}

#[test]
fn neither_an_abort_nor_a_timeout_reverts_the_name() {
    type End = (fn(&mut World), State);
    let ends: [End; 2] = [
        (World::abort, State::Skipped),
        (|w| w.pass(900), State::Failed),
    ];
    let mut told = String::new();
    for (end, state) in ends {
        let mut world = world([traffic(&[], json!({}))]);
        world.start("Planned");
        end(&mut world);
        let task = world.task("dns/traffic");
        assert_eq!((task.state, task.may_still_run), (state, true));
        assert_eq!(
            world.get(ENDPOINT)["spec"]["endpoints"][0]["targets"],
            json!([WEST])
        );
        assert_eq!(decide(&world).commands, []);
        told += &world.record();
    }
    insta::assert_snapshot!(told);
}

#[test]
fn a_run_keeps_its_targets_when_its_plan_is_deleted() {
    let mut world = world([step("ask", &[], approval()), traffic(&["ask"], json!({}))]);
    world.start("Unplanned");
    world.remove_all("RecoveryPlan", "");
    world.remove_all("DNSEndpoint", "");
    let approval = serde_json::from_value(json!({ "step": "ask", "by": "ann" })).unwrap();
    world.run.as_mut().unwrap().spec.approvals.push(approval);
    world.pass(0);
    let endpoint = world.get(ENDPOINT);
    assert_eq!(endpoint["spec"]["endpoints"][0]["targets"], json!([WEST]));
    assert_eq!(
        endpoint["metadata"]["ownerReferences"][0]["kind"],
        "RecoveryRun"
    );
}

#[test]
fn another_ones_endpoint_is_neither_changed_nor_deleted() {
    let mut world = world([traffic(&[], json!({}))]);
    let without_dns = json!({ "spec": { "steps": [step("ask", &[], approval())] } });
    world.put(ENDPOINT, json!({ "metadata": { "labels": null } }));
    world.start("Unplanned");
    assert_eq!(world.states(), "Failed dns/traffic=Failed");
    assert_eq!(world.writes, [""; 0]);
    world.put(PLAN, without_dns);
    assert_eq!(decide(&world).commands, []);
    world.put(
        ENDPOINT,
        json!({ "metadata": { "labels": { farshore_plan_api::DNS: "true" } } }),
    );
    assert!(matches!(decide(&world).commands[..], [Command::Delete(_)]));
}
