//! The certificate of a stack's webhooks: read from its Secret, made, and written. What is to be done with
//! it, and in which order, is decided in `farshore_site_recovery_core::zone::certificate`.
//!
//! Keys are P-256 of the operating system's randomness. Ed25519 would do for every API server but those
//! whose Go runs in FIPS mode: those refuse it. In virtual time keys and signatures have to repeat
//! themselves, and ECDSA's signatures are random: there, and only there, it is Ed25519, from a seed. Serial
//! numbers are derived from the keys.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_common::{Seen, meta};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::frame::Objects;
use farshore_runtime::{Clock, secret};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_core::zone::Site;
use farshore_site_recovery_core::zone::certificate::{
    self, AUTHORITY_LIFE, Authority, BACKDATED, Certificate, Decision, Done, Held, LIFE, Leaf,
    Observed, SECRET, Service,
};
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData as _,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde_json::json;
use sha2::{Digest, Sha256};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use crate::{Result, manifests};

/// Type of the Secret.
const TYPE: &str = "kubernetes.io/tls";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
/// The authorities that are to be trusted.
const BUNDLE: &str = "ca.crt";
/// The pair that is served next.
const NEXT_CERTIFICATE: &str = "next.crt";
const NEXT_KEY: &str = "next.key";

/// What was remembered of a look: the next pair's authority, and since when it is trusted.
pub type Trusted = Option<(String, Timestamp)>;

/// Looks at the certificate of a site's stack and takes the next step. Returns what came of it, and
/// the bundle that the stack's webhooks are to be verified with, as `caBundle` has it.
pub async fn ensure(
    client: &ClusterClient,
    site: &Site,
    zone: &ProtectionZone,
    clock: &Clock,
    trusted: &mut Trusted,
) -> Result<(Certificate, String), String> {
    let (namespace, zone) = meta::namespace_and_name(&zone.metadata);
    let service = Service::of(site, namespace);
    let secrets = client.objects::<Secret>(&service.namespace);
    let secret = seen(secrets.get(SECRET).await);
    let name = certificate::configuration(site, zone);
    let configuration = seen(
        client
            .objects::<ValidatingWebhookConfiguration>("")
            .get(&name)
            .await,
    );
    let mut known = Known::default();
    let mut observed = Observed {
        secret: secret.map(|secret| known.held(secret)),
        configuration: configuration.map(|configuration| known.trusted(configuration)),
        trusted: trusted.take(),
        service,
    };
    let now = clock.now();
    observed.trusted = observed.remember(now);
    trusted.clone_from(&observed.trusted);
    let decision = certificate::decide(&observed, now);
    let bundle = match &observed.secret {
        Seen::Present(held) => held.bundle.iter().map(|a| a.id.clone()).collect(),
        _ => Vec::new(),
    };
    let good = |until, done| Certificate::Good { until, done };
    let renewing = |until, done| Certificate::Renewing { until, done };
    let (outcome, keep, pairs) = match decision {
        Decision::Leave(why) => return Err(why),
        Decision::Keep { until } => return Ok((good(until, None), known.base64(&bundle))),
        Decision::Wait { until } => return Ok((renewing(until, None), known.base64(&bundle))),
        Decision::Drop { until, keep } => (good(until, None), keep, Pairs::Same),
        Decision::Switch { until, keep } => {
            (good(until, Some(Done::Switched)), keep, Pairs::NextServed)
        }
        Decision::Issue { why, keep } => {
            let (pair, until) = made(&observed.service, site, zone, clock, now)?;
            let (done, keep) = (Some(Done::Issued(why)), known.with(&pair, keep));
            (good(until, done), keep, Pairs::Served(pair))
        }
        Decision::Stage { why, until, keep } => {
            let (pair, _) = made(&observed.service, site, zone, clock, now)?;
            let (done, keep) = (Some(Done::Staged(why)), known.with(&pair, keep));
            (renewing(until, done), keep, Pairs::Next(pair))
        }
    };
    let live = secret.present();
    let written = write(
        &secrets,
        SECRET,
        live,
        zone,
        pairs.data(live, known.pem(&keep)),
    )
    .await;
    written.map_err(|error| error.to_string())?;
    Ok((outcome, known.base64(&keep)))
}

/// Removes the certificate of a site's stack, if it is this zone's.
pub async fn remove(client: &ClusterClient, site: &Site, zone: &ProtectionZone) -> Result<()> {
    let namespace = Service::of(site, meta::namespace(&zone.metadata)).namespace;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": SECRET, "namespace": namespace },
    });
    manifests::uninstall(client, &[secret], &zone.name_any()).await
}

fn seen<T>(read: Result<Option<T>>) -> Seen<T> {
    read.map_or_else(
        |error| Seen::Unknown(error.0),
        |found| found.map_or(Seen::Absent, Seen::Present),
    )
}

/// A certificate and its key as PEM, and the authority that signed it.
pub(crate) struct Pair {
    certificate: String,
    key: String,
    authority: Vec<u8>,
}

/// What becomes of the pairs in a Secret.
pub(crate) enum Pairs {
    Same,
    Served(Pair),
    Next(Pair),
    NextServed,
}

impl Pairs {
    pub(crate) fn data(
        self,
        live: Option<&Secret>,
        bundle: String,
    ) -> BTreeMap<String, ByteString> {
        let bytes = |text: String| Some(ByteString(text.into_bytes()));
        let new = |pair: Pair| [pair.certificate, pair.key].map(bytes);
        let stored = |key: &str| live?.data.as_ref()?.get(key).cloned();
        let keys = [[CERTIFICATE, KEY], [NEXT_CERTIFICATE, NEXT_KEY]];
        let [served, next] = keys.map(|pair| pair.map(stored));
        let pairs = match self {
            Self::Same => [served, next],
            Self::NextServed => [next, [None, None]],
            Self::Served(pair) => [new(pair), [None, None]],
            Self::Next(pair) => [served, new(pair)],
        };
        let all = keys.into_iter().flatten().zip(pairs.into_iter().flatten());
        let all = all.chain([(BUNDLE, bytes(bundle))]);
        all.filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .collect()
    }
}

/// Writes the Secret, unless somebody else wrote it since it was read: another leader's next pair must not
/// be taken for what was decided here.
pub(crate) async fn write(
    secrets: &Objects<Secret>,
    name: &str,
    live: Option<&Secret>,
    zone: &str,
    data: BTreeMap<String, ByteString>,
) -> Result<()> {
    let mut version = live.and_then(ResourceExt::resource_version);
    if let Some(live) = live
        && (live.type_.as_deref() != Some(TYPE) || live.immutable == Some(true))
    {
        // Somebody put a Secret here that cannot be changed into what it has to be.
        secrets
            .delete_exactly(name, live.uid(), version.take())
            .await?;
    }
    let mut metadata = json!({"name": name, "labels": {labels::ZONE: zone}});
    if let Some(version) = version {
        metadata["resourceVersion"] = version.into();
    }
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": TYPE, "data": data});
    secrets.apply(&secret).await.map(drop)
}

/// The authorities that were seen, by fingerprint.
#[derive(Default)]
pub(crate) struct Known(BTreeMap<String, Vec<u8>>);

impl Known {
    pub(crate) fn held(&mut self, secret: &Secret) -> Held {
        let text = |key: &str| {
            let data = secret.data.as_ref()?.get(key)?;
            std::str::from_utf8(&data.0).ok()
        };
        let bundle = self.authorities(text(BUNDLE).unwrap_or_default().as_bytes());
        let leaf = |certificate: &str, key: &str| {
            self.leaf(text(certificate)?, text(key).unwrap_or_default(), &bundle)
        };
        Held {
            served: leaf(CERTIFICATE, KEY),
            staged: leaf(NEXT_CERTIFICATE, NEXT_KEY),
            bundle,
        }
    }

    fn trusted(&mut self, configuration: &ValidatingWebhookConfiguration) -> Vec<Vec<Authority>> {
        let webhooks = configuration.webhooks.iter().flatten();
        webhooks
            .map(|webhook| {
                let bundle = webhook.client_config.ca_bundle.as_ref();
                self.authorities(bundle.map_or(&[][..], |bundle| &bundle.0))
            })
            .collect()
    }

    fn authorities(&mut self, pem: &[u8]) -> Vec<Authority> {
        let mut all = Vec::new();
        for der in CertificateDer::pem_slice_iter(pem).map_while(Result::ok) {
            let Some((from, until)) = validity(&der) else {
                continue;
            };
            if anchor_from_trusted_cert(&der).is_err() {
                continue;
            }
            let id = fingerprint(&der);
            self.0.insert(id.clone(), der.to_vec());
            all.push(Authority { id, from, until });
        }
        all
    }

    fn leaf(&self, certificate: &str, key: &str, bundle: &[Authority]) -> Option<Leaf> {
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
        let leaf = EndEntityCert::try_from(&der).ok()?;
        let (from, until) = validity(&der)?;
        // When it began, since what it is now shall be told apart from who signed it.
        let start = std::time::Duration::from_secs(u64::try_from(from.as_second()).ok()?);
        let signed = |authority: &&Authority| {
            let der = self
                .0
                .get(&authority.id)
                .map(|der| CertificateDer::from(der.as_slice()));
            let anchor = der
                .as_ref()
                .and_then(|der| anchor_from_trusted_cert(der).ok());
            anchor.is_some_and(|anchor| {
                leaf.verify_for_usage(
                    ALL_VERIFICATION_ALGS,
                    &[anchor],
                    &[],
                    UnixTime::since_unix_epoch(start),
                    KeyUsage::server_auth(),
                    None,
                    None,
                )
                .is_ok()
            })
        };
        let public = leaf.subject_public_key_info();
        Some(Leaf {
            from,
            until,
            names: leaf.valid_dns_names().map(str::to_owned).collect(),
            key_fits: KeyPair::from_pem(key)
                .is_ok_and(|key| key.subject_public_key_info() == public.as_ref()),
            authority: bundle.iter().find(signed).map(|a| a.id.clone()),
        })
    }

    /// The bundle with the authority of a new pair.
    pub(crate) fn with(&mut self, pair: &Pair, mut keep: Vec<String>) -> Vec<String> {
        let id = fingerprint(&pair.authority);
        self.0.insert(id.clone(), pair.authority.clone());
        keep.insert(0, id);
        keep
    }

    pub(crate) fn pem(&self, ids: &[String]) -> String {
        let all = ids.iter().filter_map(|id| self.0.get(id));
        all.map(|der| pem(der)).collect()
    }

    fn base64(&self, ids: &[String]) -> String {
        BASE64_STANDARD.encode(self.pem(ids))
    }
}

fn pem(der: &[u8]) -> String {
    let lines = String::from_iter(der.chunks(48).map(|it| BASE64_STANDARD.encode(it) + "\n"));
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

fn fingerprint(der: &[u8]) -> String {
    let digest = Sha256::digest(der);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// From when until when a certificate is good: the fifth field of what it says, after its version, its
/// serial number, its algorithm and its issuer.
fn validity(certificate: &[u8]) -> Option<(Timestamp, Timestamp)> {
    let (_, said, _) = element(certificate)?;
    let (_, mut fields, _) = element(said)?;
    for _ in 0..4 {
        (_, _, fields) = element(fields)?;
    }
    let (_, validity, _) = element(fields)?;
    let (from, begin, rest) = element(validity)?;
    let (until, end, _) = element(rest)?;
    Some((moment(from, begin)?, moment(until, end)?))
}

/// The first element of DER: its tag, what is in it, and what is behind it.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    let (length, rest) = if first < 0x80 {
        (usize::from(first), rest)
    } else {
        let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
        let length = digits.iter().try_fold(0_usize, |n, d| {
            n.checked_mul(256)?.checked_add(usize::from(*d))
        })?;
        (length, rest)
    };
    let (inside, behind) = rest.split_at_checked(length)?;
    Some((tag, inside, behind))
}

/// A UTCTime, whose year has two digits and lies between 1950 and 2049, or a GeneralizedTime.
fn moment(tag: u8, text: &[u8]) -> Option<Timestamp> {
    let text = std::str::from_utf8(text).ok()?.strip_suffix('Z')?;
    let text = match tag {
        0x17 if *text.as_bytes().first()? < b'5' => format!("20{text}"),
        0x17 => format!("19{text}"),
        0x18 => text.to_owned(),
        _ => return None,
    };
    let at = jiff::civil::DateTime::strptime("%Y%m%d%H%M%S", &text).ok()?;
    Some(at.to_zoned(jiff::tz::TimeZone::UTC).ok()?.timestamp())
}

/// Where keys come from.
pub(crate) enum Keys {
    /// The operating system.
    System,
    /// In virtual time nothing is secret and everything repeats.
    Seed(String),
}

impl Keys {
    pub(crate) fn key(&self, of: &str) -> Result<KeyPair, rcgen::Error> {
        match self {
            Self::System => KeyPair::generate(),
            Self::Seed(seed) => {
                // PKCS#8 of an Ed25519 key: all but the key itself is always the same.
                let mut pkcs8 =
                    b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20".to_vec();
                pkcs8.extend(Sha256::digest(format!("{of} {seed}")));
                KeyPair::try_from(pkcs8)
            }
        }
    }
}

/// A new pair, and until when it is good.
fn made(
    service: &Service,
    site: &Site,
    zone: &str,
    clock: &Clock,
    now: Timestamp,
) -> Result<(Pair, Timestamp), String> {
    let keys = if clock.is_virtual() {
        let label = format!("{zone} {site} {} {now}", service.host());
        Keys::Seed(secret::generate(clock, &label).map_err(|e| e.to_string())?)
    } else {
        Keys::System
    };
    let from = now.as_second() - i64::try_from(BACKDATED.as_secs()).unwrap_or_default();
    let pair = issue(service, &keys, from).map_err(|error| format!("making it: {error}"))?;
    let until = from + i64::try_from(LIFE.as_secs()).unwrap_or_default();
    let until = Timestamp::from_second(until).map_err(|error| format!("making it: {error}"))?;
    Ok((pair, until))
}

/// A pair, signed by an authority of its own, whose key nobody has after this.
fn issue(service: &Service, keys: &Keys, from: i64) -> Result<Pair, rcgen::Error> {
    let signer = Signer::new(&format!("{} webhooks", service.name), keys, from)?;
    let usages = [ExtendedKeyUsagePurpose::ServerAuth];
    signer.sign(&service.names(), &usages, &keys.key("server")?)
}

/// A new authority. Its key is discarded with this.
pub(crate) struct Signer {
    issuer: Issuer<'static, KeyPair>,
    der: Vec<u8>,
    /// From the Unix epoch to the start of every validity.
    from: std::time::Duration,
}

impl Signer {
    pub(crate) fn new(name: &str, keys: &Keys, from: i64) -> Result<Self, rcgen::Error> {
        // A subject of its own: some who verify look for the authority by name.
        let subject = format!("{name} {from}");
        let from = std::time::Duration::from_secs(u64::try_from(from).unwrap_or_default());
        let mut params = CertificateParams::new(Vec::<String>::new())?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, subject);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + from;
        params.not_after = params.not_before + AUTHORITY_LIFE;
        let key = keys.key("authority")?;
        Ok(Self {
            der: params.self_signed(&key)?.der().to_vec(),
            issuer: Issuer::new(params, key),
            from,
        })
    }

    /// The first name is also the subject.
    pub(crate) fn sign(
        &self,
        names: &[String],
        usages: &[ExtendedKeyUsagePurpose],
        key: &KeyPair,
    ) -> Result<Pair, rcgen::Error> {
        let mut params = CertificateParams::new(names.to_vec())?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        let subject = names.first().map_or("", String::as_str);
        params.distinguished_name.push(DnType::CommonName, subject);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + self.from;
        params.not_after = params.not_before + LIFE;
        Ok(Pair {
            certificate: params.signed_by(key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
            authority: self.der.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(pair: &Pair) -> Held {
        let data = |text: &str| ByteString(text.as_bytes().to_vec());
        let secret = Secret {
            data: Some(BTreeMap::from([
                (CERTIFICATE.into(), data(&pair.certificate)),
                (KEY.into(), data(&pair.key)),
                (BUNDLE.into(), data(&pem(&pair.authority))),
            ])),
            ..Secret::default()
        };
        Known::default().held(&secret)
    }

    #[test]
    fn what_is_issued_is_read_back_as_it_was_meant_with_keys_of_either_kind() {
        let service = Service::of(&Site::Hub, "dr-metro1");
        for keys in [Keys::System, Keys::Seed("x".into())] {
            let pair = issue(&service, &keys, 1_767_225_600).unwrap();
            let held = facts(&pair);
            let leaf = held.served.unwrap();
            assert_eq!(leaf.names, service.names().into());
            assert_eq!(
                (leaf.from.to_string(), leaf.until.to_string(), leaf.key_fits),
                (
                    "2026-01-01T00:00:00Z".into(),
                    "2027-01-01T00:00:00Z".into(),
                    true
                )
            );
            assert_eq!(leaf.authority.as_ref(), Some(&held.bundle[0].id));
            assert_eq!(held.bundle[0].until.to_string(), "2035-12-30T00:00:00Z");
        }
    }

    #[test]
    fn a_pair_of_a_seed_repeats_itself_and_one_of_the_system_never_does() {
        let service = Service::of(&Site::Hub, "dr-metro1");
        let made = |keys: &Keys| issue(&service, keys, 1_767_225_600).unwrap().certificate;
        assert_eq!(made(&Keys::Seed("x".into())), made(&Keys::Seed("x".into())));
        assert_ne!(made(&Keys::Seed("x".into())), made(&Keys::Seed("y".into())));
        assert_ne!(made(&Keys::System), made(&Keys::System));
    }

    #[test]
    fn a_foreign_key_or_authority_is_noticed() {
        let service = Service::of(&Site::Hub, "dr-metro1");
        let pair = |seed: &str| issue(&service, &Keys::Seed(seed.into()), 1_767_225_600).unwrap();
        let (own, other) = (pair("own"), pair("other"));
        let foreign_key = Pair {
            key: other.key,
            ..pair("own")
        };
        assert!(!facts(&foreign_key).served.unwrap().key_fits);
        // Of the same name, yet with another key.
        let foreign = Pair {
            authority: other.authority,
            ..own
        };
        let held = facts(&foreign);
        assert_eq!(
            (held.bundle.len(), held.served.unwrap().authority),
            (1, None)
        );
    }

    #[test]
    fn moments_are_read_in_both_of_their_forms_and_what_is_no_certificate_has_none() {
        let read = |tag, text: &str| moment(tag, text.as_bytes()).map(|at| at.to_string());
        assert_eq!(read(0x17, "491231235959Z").unwrap(), "2049-12-31T23:59:59Z");
        assert_eq!(read(0x17, "500101000000Z").unwrap(), "1950-01-01T00:00:00Z");
        assert_eq!(
            read(0x18, "20500101000000Z").unwrap(),
            "2050-01-01T00:00:00Z"
        );
        for (tag, text) in [
            (0x17, "Z"),
            (0x17, "491231235959"),
            (0x18, "x"),
            (0x04, "491231235959Z"),
        ] {
            assert_eq!(read(tag, text), None, "{text}");
        }
        let der = issue(&Service::of(&Site::Hub, "n"), &Keys::Seed("x".into()), 0)
            .unwrap()
            .authority;
        assert!(validity(&der).is_some());
        let whole = der.len();
        let cut = (0..whole)
            .filter(|n| validity(&der[..*n]).is_some())
            .count();
        assert_eq!(cut, 0, "the outermost element says how long it is");
        assert_eq!(validity(&[0x30, 0x84, 0xff, 0xff, 0xff, 0xff]), None);
        assert_eq!(validity(&[0x30, 0xff]), None);
    }
}
