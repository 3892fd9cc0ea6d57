//! Clients follow a run by name.

use anyhow::{Context, Result};
use farshore_lab::objects::{condition, items, text};
use farshore_lab::scenario::pass;
use farshore_lab::wait::eventually;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_lab::CombinedLab;
use farshore_plan_lab::dns::{Client, EAST, NAME, SERVERS, WEST};
use farshore_plan_lab::pgctl::pgctl;
use farshore_plan_lab::plans::{PLANS, Planner, task};
use serde_json::{Value, json};

use crate::*;

fn dns(name: &str, east: &[&str], west: &[&str]) -> Value {
    json!({ "timeoutSeconds": 60, "dns": { "name": name, "targets": { "east": east, "west": west } } })
}

fn traffic(after: &[&str]) -> Value {
    step("traffic", after, dns(NAME, &[EAST], &[WEST]))
}

async fn ready(planner: &Planner) -> Result<()> {
    let holds = |plan: &Value| {
        ["Ready", "Copied"]
            .iter()
            .all(|it| condition(plan, it)["status"] == "True")
            && plan["status"]["observedGeneration"] == plan["metadata"]["generation"]
    };
    planner.plan_until("a ready plan", holds).await.map(drop)
}

/// The message of a check, when it has this result.
async fn check(planner: &Planner, name: &str, result: &str) -> Result<String> {
    let is_it = |check: &&Value| check["name"] == name && check["result"] == result;
    let holds = |plan: &Value| items(&plan["status"]["checks"]).any(|it| is_it(&it));
    let what = format!("the check {name} to be {result}");
    let status = planner.plan_until(&what, holds).await?;
    let found = items(&status["checks"]).find(is_it).context("no check")?;
    Ok(text(&found["message"]).into())
}

async fn endpoints(lab: &CombinedLab, hub: &str) -> Result<Vec<Value>> {
    Ok(lab.lab.objects(hub, "DNSEndpoint", PLANS).list("").await?)
}

async fn until_removed(lab: &CombinedLab, hub: &str) -> Result<()> {
    eventually("the DNSEndpoint to be deleted", || async {
        Ok(endpoints(lab, hub).await?.is_empty().then_some(()))
    })
    .await
}

#[track_caller]
fn assert_says(message: &str, words: &str) {
    assert!(message.contains(words), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_client_follows_a_failover_when_its_cache_expires_and_returns_with_the_failback()
-> Result<()> {
    let (lab, planner) = lab(VMS).await?;
    let mut slow = traffic(&["db"]);
    slow["dns"]["ttlSeconds"] = 300.into();
    lab.dns.set(NAME, "A", 300, &[EAST]);
    planner.plan(json!([step("db", &[], db()), slow])).await?;
    ready(&planner).await?;
    assert_eq!(
        states(&planner.run("Test").await?),
        "test/db=Completed cleanup/db=Completed"
    );

    let mut client = Client::new(&lab.dns);
    assert_eq!(client.site(NAME), Some("east"));
    lab.lab.fault("east down").await?;
    let run = planner.run("Unplanned").await?;
    assert_order(&run, &["failover/db", "dns/traffic"])?;
    assert_eq!(Client::new(&lab.dns).site(NAME), Some("west"));
    assert_eq!(client.site(NAME), Some("east"));
    pass(300).await;
    assert_eq!(client.site(NAME), Some("west"));

    lab.lab.fault("east up").await?;
    ready(&planner).await?;
    let back = planner.run("Failback").await?;
    assert_order(&back, &["stop/db", "start/db", "dns/traffic"])?;
    assert_eq!(lab.dns.get(NAME, "A"), [EAST]);
    let (first, second) = (task(&run, "dns/traffic")?, task(&back, "dns/traffic")?);
    assert_eq!(second.predicted_milliseconds, first.milliseconds);

    pass(60).await;
    ready(&planner).await?;
    let idle = (
        planner.plans.get("shop").await?,
        endpoints(&lab, "hub").await?,
    );
    pass(150).await;
    assert_eq!(
        (
            planner.plans.get("shop").await?,
            endpoints(&lab, "hub").await?
        ),
        idle
    );
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn several_names_share_one_endpoint_which_follows_the_plans_edits() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    let both = dns(
        "api.example.com",
        &[EAST, "2001:db8::1"],
        &[WEST, "2001:DB8:0::2"],
    );
    let alias = dns(
        "www.example.com",
        &["east.example.net"],
        &["west.example.net"],
    );
    planner
        .plan(json!([
            traffic(&[]),
            step("api", &[], both),
            step("www", &[], alias)
        ]))
        .await?;
    planner.run("Planned").await?;
    let mut client = Client::new(&lab.dns);
    assert_eq!(client.resolve("api.example.com"), [WEST, "2001:db8::2"]);
    assert_eq!(client.resolve("www.example.com"), ["west.example.net"]);
    ready(&planner).await?;
    assert_eq!(
        states(&planner.run("Unplanned").await?),
        "dns/traffic=Unchanged dns/api=Unchanged dns/www=Unchanged"
    );

    let edit = |steps| {
        planner
            .plans
            .patch("shop", json!({ "spec": { "steps": [steps] } }))
    };
    edit(traffic(&[])).await?;
    ready(&planner).await?;
    let entry = json!({ "dnsName": NAME, "recordType": "A", "recordTTL": 10, "targets": [WEST] });
    let stored = endpoints(&lab, "hub").await?;
    assert_eq!(
        Value::from_iter(stored.iter().map(|it| it["spec"]["endpoints"].clone())),
        json!([[entry]])
    );
    edit(step("ask", &[], approval())).await?;
    until_removed(&lab, "hub").await?;
    edit(traffic(&[])).await?;
    ready(&planner).await?;
    planner.plans.delete("shop").await?;
    until_removed(&lab, "hub").await?;
    assert_eq!(lab.dns.get(NAME, "A"), [WEST]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_record_without_an_owner_is_reported_and_no_run_completes_on_it() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    lab.dns.set(&format!("a-{NAME}"), "TXT", 0, &[]);
    planner.plan(json!([traffic(&[])])).await?;
    assert_says(
        &check(&planner, "RecordOwner", "Failed").await?,
        "a-shop.example.com",
    );
    let refused = planner
        .ends(&planner.start("Planned").await?, Phase::Failed)
        .await?;
    assert_says(message(&refused), "Nothing was changed.");

    let run = planner
        .ends(&planner.start("Unplanned").await?, Phase::Failed)
        .await?;
    assert_says(message(&run), "its A record has no owner");
    let endpoint = endpoints(&lab, "hub").await?.remove(0);
    assert_eq!(endpoint["status"]["observedGeneration"], 2);
    assert_eq!(lab.dns.get(NAME, "A"), [EAST]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_step_waits_while_the_old_address_is_served_too_or_a_server_is_unreachable() -> Result<()>
{
    let (lab, planner) = lab(NONE).await?;
    let mut patient = traffic(&[]);
    patient["timeoutSeconds"] = 600.into();
    planner.plan(json!([patient])).await?;
    ready(&planner).await?;
    lab.dns.set_axfr(false);
    let name = planner.start("Unplanned").await?;
    let waits_for = async |words: &str| {
        pass(70).await;
        let run = planner
            .reaches(&name, "dns/traffic", State::Running)
            .await?;
        assert_says(
            task(&run, "dns/traffic")?.message.as_deref().unwrap(),
            words,
        );
        anyhow::Ok(())
    };
    waits_for("--rfc2136-axfr").await?;
    assert_eq!(lab.dns.get(NAME, "A"), [EAST, WEST]);

    lab.dns.set_axfr(true);
    lab.dns.set_server(SERVERS[1].0, false);
    waits_for("Cannot read shop.example.com from ns2.example.com (203.0.113.2): timed out").await?;
    assert_says(&check(&planner, "NameServers", "Unknown").await?, "ns2");
    assert_eq!(lab.dns.get(NAME, "A"), [WEST]);
    lab.dns.set_server(SERVERS[1].0, true);
    planner.ends(&name, Phase::Completed).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn named_servers_replace_those_of_the_zone() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    lab.dns.set("example.com", "NS", 0, &[]);
    let mut named = traffic(&[]);
    planner.plan(json!([named])).await?;
    assert_says(
        &check(&planner, "NameServers", "Unknown").await?,
        "dns.nameServers",
    );
    named["dns"]["nameServers"] = json!([SERVERS[0].1]);
    planner
        .plans
        .patch("shop", json!({ "spec": { "steps": [named] } }))
        .await?;
    lab.dns.set_server(SERVERS[1].0, false);
    planner.run("Planned").await?;
    assert_eq!(lab.dns.get(NAME, "A"), [WEST]);

    // With load balancers of AWS as its targets, the name becomes an alias.
    let (east, west) = ("east.elb.amazonaws.com", "west.elb.amazonaws.com");
    lab.dns.set(east, "A", 60, &[EAST]);
    lab.dns.set(west, "A", 60, &[WEST]);
    named["dns"]["targets"] = json!({ "east": [east], "west": [west] });
    let edit = json!({ "spec": { "steps": [named] } });
    planner.plans.patch("shop", edit).await?;
    planner.run("Failback").await?;
    assert_eq!(lab.dns.get(NAME, "A"), [EAST]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_hub_without_the_crd_is_reported() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    let definitions = lab.lab.objects("hub", "CustomResourceDefinition", "");
    definitions
        .delete("dnsendpoints.externaldns.k8s.io")
        .await?;
    planner.plan(json!([traffic(&[])])).await?;
    assert_says(
        &check(&planner, "DNSEndpoint", "Failed").await?,
        "Install external-dns",
    );
    let run = planner
        .ends(&planner.start("Unplanned").await?, Phase::Failed)
        .await?;
    assert_says(message(&run), "the hub has no CRD");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_hub_restores_no_target_and_the_old_hub_deletes_its_endpoint() -> Result<()> {
    let (lab, old) = lab(NONE).await?;
    old.plan(json!([traffic(&[])])).await?;
    old.run("Failback").await?;
    ready(&old).await?;
    lab.lab.fault("hub down").await?;
    pgctl(
        &lab.lab,
        "west",
        &["recover", "--from", "east", "west", "--yes"],
    )
    .await?;
    let new = Planner::on(&lab.lab, "west");
    ready(&new).await?;
    assert_eq!(
        endpoints(&lab, "west").await?[0]["spec"]["endpoints"],
        json!([])
    );
    new.run("Unplanned").await?;

    lab.lab.fault("hub up").await?;
    until_removed(&lab, "hub").await?;
    // The old hub's external-dns may have been faster than its operator. The new hub's next sync undoes that.
    pass(60).await;
    for _ in 0..30 {
        assert_eq!(lab.dns.get(NAME, "A"), [WEST]);
        pass(5).await;
    }
    assert_eq!(endpoints(&lab, "hub").await?, [Value::Null; 0]);
    Ok(())
}
