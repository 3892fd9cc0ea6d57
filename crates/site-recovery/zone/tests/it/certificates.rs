//! The certificates of the stacks' webhooks.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde_json::json;

use crate::support::{World, condition, status};

const NAME: &str = "webhook-server-cert";
const HUB: (&str, &str, &str) = ("hub", "dr-metro1", "manager-control-plane");
const EAST: (&str, &str, &str) = ("east", WORKLOAD_NAMESPACE, "workload-control-plane");
const WEST: (&str, &str, &str) = ("west", WORKLOAD_NAMESPACE, "workload-control-plane");

async fn ready() -> World {
    let world = World::running().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    world.ready().await;
    world
}

async fn data(world: &World, place: (&str, &str, &str)) -> BTreeMap<String, String> {
    let secrets: Api<Secret> = world.api(place.0, place.1);
    let Some(secret) = secrets.get_opt(NAME).await.unwrap() else {
        return BTreeMap::new();
    };
    let data = secret.data.unwrap_or_default().into_iter();
    data.map(|(key, value)| (key, String::from_utf8(value.0).unwrap()))
        .collect()
}

/// Writes what a Secret of the east holds, as somebody else.
async fn put(world: &World, data: BTreeMap<&str, String>) {
    let secrets: Api<Secret> = world.api(EAST.0, EAST.1);
    let patch = json!({ "stringData": data });
    secrets
        .patch(NAME, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .unwrap();
}

/// A certificate for these names and its key, ending so many days after the world began.
fn pair(names: &[String], days: u64) -> BTreeMap<&'static str, String> {
    let start = rcgen::date_time_ymd(2025, 12, 31);
    let mut authority = CertificateParams::new(Vec::<String>::new()).unwrap();
    authority.distinguished_name.push(DnType::CommonName, "old");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.not_before = start;
    let authority_key = KeyPair::generate().unwrap();
    let own = authority.self_signed(&authority_key).unwrap();
    let mut params = CertificateParams::new(names.to_vec()).unwrap();
    params.not_before = start;
    params.not_after = rcgen::date_time_ymd(2026, 1, 1) + Duration::from_secs(days * 24 * 60 * 60);
    let key = KeyPair::generate().unwrap();
    let issuer = Issuer::new(authority, authority_key);
    let certificate = params.signed_by(&key, &issuer).unwrap();
    BTreeMap::from([
        ("tls.crt", certificate.pem()),
        ("tls.key", key.serialize_pem()),
        ("ca.crt", own.pem()),
    ])
}

fn names((_, namespace, service): (&str, &str, &str)) -> [String; 4] {
    [
        service.to_owned(),
        format!("{service}.{namespace}"),
        format!("{service}.{namespace}.svc"),
        format!("{service}.{namespace}.svc.cluster.local"),
    ]
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .map(Result::unwrap)
        .collect()
}

/// The bundle that the chart of the east was given.
async fn trusted(world: &World) -> String {
    use base64::Engine as _;
    let secrets: Api<Secret> = world.api(EAST.0, EAST.1);
    let mut newest = None;
    for revision in 1.. {
        let name = format!("sh.helm.release.v1.site-recovery.v{revision}");
        let Some(secret) = secrets.get_opt(&name).await.unwrap() else {
            break;
        };
        newest = Some(secret);
    }
    let secret = serde_json::to_value(newest.unwrap()).unwrap();
    let decode = |text: &[u8]| base64::prelude::BASE64_STANDARD.decode(text).unwrap();
    let packed = decode(secret["data"]["release"].as_str().unwrap().as_bytes());
    let mut text = String::new();
    std::io::Read::read_to_string(
        &mut flate2::read::GzDecoder::new(decode(&packed).as_slice()),
        &mut text,
    )
    .unwrap();
    let release: serde_json::Value = serde_json::from_str(&text).unwrap();
    let bundle = release["config"]["webhook"]["caBundle"].as_str().unwrap();
    String::from_utf8(decode(bundle.as_bytes())).unwrap()
}

/// A webhook configuration of the east, as the chart would make it, that trusts this.
async fn configure(world: &World, bundle: &str) {
    let api: Api<ValidatingWebhookConfiguration> = Api::all(world.client("east"));
    let mut configuration: ValidatingWebhookConfiguration = serde_json::from_value(json!({
        "metadata": {"name": "site-recovery-workload"},
        "webhooks": [{
            "name": "guard.siterecovery.trilio.io",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "failurePolicy": "Ignore",
            "clientConfig": {"service": {"name": "workload-control-plane", "namespace": WORKLOAD_NAMESPACE}},
            "rules": [{"apiGroups": ["nobody.example"], "apiVersions": ["v1"], "resources": ["none"], "operations": ["CREATE"]}],
        }],
    }))
    .unwrap();
    configuration.webhooks.as_mut().unwrap()[0]
        .client_config
        .ca_bundle = Some(ByteString(bundle.as_bytes().to_vec()));
    let _none = api
        .delete("site-recovery-workload", &DeleteParams::default())
        .await;
    api.create(&PostParams::default(), &configuration)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn c8_every_stack_has_a_certificate_for_all_names_of_its_service() {
    let world = ready().await;
    for place in [HUB, EAST, WEST] {
        let data = data(&world, place).await;
        let keys: Vec<&str> = data.keys().map(String::as_str).collect();
        assert_eq!(keys, ["ca.crt", "tls.crt", "tls.key"], "{place:?}");
        let authorities = certificates(&data["ca.crt"]);
        assert_eq!(authorities.len(), 1, "{place:?}");
        let authority = webpki::anchor_from_trusted_cert(&authorities[0]).unwrap();
        let leaf = certificates(&data["tls.crt"]).remove(0);
        let leaf = webpki::EndEntityCert::try_from(&leaf).unwrap();
        let verified = |day: u64| {
            let at = Duration::from_secs(1_767_225_600 + day * 24 * 60 * 60);
            let result = leaf.verify_for_usage(
                webpki::ALL_VERIFICATION_ALGS,
                std::slice::from_ref(&authority),
                &[],
                UnixTime::since_unix_epoch(at),
                webpki::KeyUsage::server_auth(),
                None,
                None,
            );
            result.is_ok()
        };
        assert_eq!(
            (verified(0), verified(364), verified(366)),
            (true, true, false)
        );
        let sans: Vec<&str> = leaf.valid_dns_names().collect();
        assert_eq!(sans, names(place), "{place:?}");
        let key = KeyPair::from_pem(&data["tls.key"]).unwrap();
        assert_eq!(
            rcgen::PublicKeyData::subject_public_key_info(&key),
            leaf.subject_public_key_info().as_ref()
        );
    }
    assert_eq!(trusted(&world).await, data(&world, EAST).await["ca.crt"]);
    // Three stacks, three authorities.
    assert_ne!(data(&world, EAST).await, data(&world, WEST).await);
    let told = world.event("dr-metro1", "WebhookCertificateIssued").await;
    assert!(told.ends_with(": there was none."), "{told}");
}

#[tokio::test(start_paused = true)]
async fn the_certificate_is_there_before_its_stack() {
    let world = ready().await;
    for (cluster, namespace, deployment) in [HUB, EAST, WEST] {
        let log = world.servers[cluster].request_log().entries();
        let first = |resource: &str, name: &str| {
            log.iter()
                .position(|e| {
                    e.is_write() && e.resource == resource && e.to_string().contains(name)
                })
                .unwrap_or_else(|| panic!("{resource} {name} of {namespace}"))
        };
        assert!(
            first("secrets", NAME) < first("deployments", deployment),
            "{cluster}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn c8_what_no_request_can_be_served_with_is_replaced_at_once_and_trust_is_kept() {
    let world = ready().await;
    let foreign_key = KeyPair::generate().unwrap().serialize_pem();
    for (key, value) in [
        ("tls.crt", "no PEM at all".to_owned()),
        ("tls.key", foreign_key),
    ] {
        let before = data(&world, EAST).await;
        put(&world, BTreeMap::from([(key, value.clone())])).await;
        let after = world
            .until("a new certificate", || async {
                let now = data(&world, EAST).await;
                (now["tls.crt"] != before["tls.crt"] && now[key] != value).then_some(now)
            })
            .await;
        // Servers may still show what they had read.
        assert!(after["ca.crt"].contains(&before["ca.crt"]));
        assert_eq!(
            certificates(&after["ca.crt"]).len(),
            certificates(&before["ca.crt"]).len() + 1
        );
        world
            .until("the chart follows", || async {
                (trusted(&world).await == after["ca.crt"]).then_some(())
            })
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn c8_a_missing_name_or_29_days_left_are_renewed_with_overlap() {
    let world = ready().await;
    let short = names(EAST)[1..].to_vec();
    for pair in [pair(&names(EAST), 29), pair(&short, 300)] {
        // Nobody but the bundle's authority is trusted while the next pair is staged.
        configure(&world, &pair["ca.crt"]).await;
        put(&world, pair.clone()).await;
        let zone = world
            .zone_until("dr-metro1", "metro1", "Renewing", |zone| {
                condition(zone, "WebhookCertificatesReady").is_some_and(|c| c.reason == "Renewing")
            })
            .await;
        let told = condition(&zone, "WebhookCertificatesReady").unwrap();
        assert!(
            told.message.contains("cluster east")
                && told.message.contains("site-recovery-workload"),
            "{}",
            told.message
        );
        let staged = data(&world, EAST).await;
        assert_eq!(staged["tls.crt"], pair["tls.crt"]);
        assert!(staged["ca.crt"].ends_with(&pair["ca.crt"]));
        assert_eq!(certificates(&staged["ca.crt"]).len(), 2);
        world
            .until("the chart follows", || async {
                (trusted(&world).await == staged["ca.crt"]).then_some(())
            })
            .await;

        // As long as the configuration has not followed, nothing new is served.
        world.pass(Duration::from_secs(400)).await;
        assert_eq!(data(&world, EAST).await, staged);
        configure(&world, &staged["ca.crt"]).await;
        let served = world
            .until("the next certificate is served", || async {
                let now = data(&world, EAST).await;
                (now["tls.crt"] == staged["next.crt"]).then_some(now)
            })
            .await;
        assert_eq!(served["tls.key"], staged["next.key"]);
        assert_eq!(served["ca.crt"], staged["ca.crt"]);
        assert_eq!(served.len(), 3, "{:?}", served.keys());
        world
            .zone_until("dr-metro1", "metro1", "ready certificates", |zone| {
                status(zone, "WebhookCertificatesReady") == "True"
            })
            .await;
    }
    for reason in ["WebhookCertificateStaged", "WebhookCertificateRenewed"] {
        world.event("dr-metro1", reason).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_certificate_comes_back_and_one_of_the_wrong_kind_is_put_right() {
    let world = ready().await;
    let secrets: Api<Secret> = world.api(EAST.0, EAST.1);
    let before = secrets.get(NAME).await.unwrap();
    secrets
        .delete(NAME, &DeleteParams::default())
        .await
        .unwrap();
    let opaque = json!({
        "apiVersion": "v1", "kind": "Secret", "immutable": true,
        "metadata": {"name": NAME, "namespace": WORKLOAD_NAMESPACE},
        "stringData": {"tls.crt": "x"},
    });
    world.make(EAST.0, opaque).await;
    let after = world
        .until("the certificate is back", || async {
            let live = secrets.get_opt(NAME).await.unwrap()?;
            (live.type_.as_deref() == Some("kubernetes.io/tls")).then_some(live)
        })
        .await;
    assert_ne!(before.uid(), after.uid());
    assert!(after.data.unwrap().contains_key("tls.key"));
}

#[tokio::test(start_paused = true)]
async fn no_key_is_told_in_status_events_or_helm_values() {
    let world = ready().await;
    let zone = world.get_zone("dr-metro1", "metro1").await;
    let told = serde_json::to_string(&zone).unwrap();
    let events = serde_json::to_string(&world.events("dr-metro1").await).unwrap();
    for text in [told, events, trusted(&world).await] {
        assert!(!text.contains("PRIVATE KEY"), "{text}");
    }
    assert_eq!(status(&zone, "WebhookCertificatesReady"), "True");
}

#[tokio::test(start_paused = true)]
async fn a_deleted_zone_takes_its_certificates_with_it() {
    let world = ready().await;
    let zones: Api<farshore_site_recovery_api::ProtectionZone> = world.api("hub", "dr-metro1");
    zones
        .delete("metro1", &DeleteParams::default())
        .await
        .unwrap();
    for place in [HUB, EAST, WEST] {
        world
            .until("the certificate is gone", || async {
                data(&world, place).await.is_empty().then_some(())
            })
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_certificate_that_cannot_be_written_keeps_no_stack_from_being_put_back() {
    let world = ready().await;
    let refuses: ValidatingWebhookConfiguration = serde_json::from_value(json!({
        "metadata": {"name": "refuses"},
        "webhooks": [{
            "name": "nobody.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": "https://127.0.0.1:1/nobody"},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["secrets"]}],
            "matchConditions": [{"name": "it", "expression": format!("object.metadata.name == '{NAME}'")}],
        }],
    }))
    .unwrap();
    let configurations: Api<ValidatingWebhookConfiguration> = Api::all(world.client(EAST.0));
    configurations
        .create(&PostParams::default(), &refuses)
        .await
        .unwrap();
    let secrets: Api<Secret> = world.api(EAST.0, EAST.1);
    let stacks: Api<Deployment> = world.api(EAST.0, EAST.1);
    let all = || async {
        let all = stacks.list(&Default::default()).await.unwrap();
        all.iter().map(ResourceExt::name_any).collect::<Vec<_>>()
    };
    let before = all().await;
    assert!(!before.is_empty());
    secrets
        .delete(NAME, &DeleteParams::default())
        .await
        .unwrap();
    world
        .zone_until("dr-metro1", "metro1", "the refusal is told", |zone| {
            condition(zone, "WebhookCertificatesReady").is_some_and(|c| c.reason == "IssueFailed")
        })
        .await;
    for name in &before {
        stacks.delete(name, &DeleteParams::default()).await.unwrap();
    }
    world
        .until("the stack is put back", || async {
            (all().await == before).then_some(())
        })
        .await;
    assert!(secrets.get_opt(NAME).await.unwrap().is_none());
}
