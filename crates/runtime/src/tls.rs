//! Servers whose own certificate is configured as the CA, such as one from a plain `openssl req -x509`. Go and OpenSSL accept
//! that, so kubectl, Velero and curl do; rustls alone would not.

use std::sync::Arc;

use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use kube::Config;
use kube::client::ConfigExt;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Accepts the configured certificates that name the server, and whatever the CAs have issued.
#[derive(Debug)]
struct Pinned {
    name: ServerName<'static>,
    certificates: Vec<CertificateDer<'static>>,
    issued: Arc<WebPkiServerVerifier>,
}

impl Pinned {
    /// None unless one of the configured CAs is a certificate for the server's name.
    fn of(config: &Config) -> Option<Self> {
        let host = config.tls_server_name.as_deref();
        let host = host.or(config.cluster_url.host())?.trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).ok()?;
        let all = config.root_cert.iter().flatten().cloned();
        let all: Vec<CertificateDer<'static>> = all.map(Into::into).collect();
        let mut certificates = all.clone();
        certificates.retain(|certificate| {
            ParsedCertificate::try_from(certificate)
                .is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
        });
        if certificates.is_empty() || config.accept_invalid_certs {
            return None;
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(all);
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let issued = WebPkiServerVerifier::builder_with_provider(roots.into(), provider);
        Some(Self {
            name,
            certificates,
            issued: issued.build().ok()?,
        })
    }
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self
            .issued
            .verify_server_cert(certificate, chain, name, ocsp, now);
        // Both errors come only after the period of validity has been checked.
        verified.or_else(|error| {
            let untrusted =
                is_ca_as_server(&error) || error == CertificateError::UnknownIssuer.into();
            if untrusted && self.certificates.contains(certificate) {
                Ok(ServerCertVerified::assertion())
            } else {
                Err(error)
            }
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issued.supported_verify_schemes()
    }
}

/// Whether the server has presented a CA's certificate as its own.
pub(crate) fn is_ca_as_server(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(other))
        if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity))
}

/// TLS to the configured server, over these connections.
pub(crate) fn connector<C>(config: &Config, connections: C) -> kube::Result<HttpsConnector<C>> {
    // kube installs it only in its own builder. An error means that it is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let Some(pinned) = Pinned::of(config) else {
        return config.rustls_https_connector_with_connector(connections);
    };
    let name = Arc::new(FixedServerNameResolver::new(pinned.name.clone()));
    let mut tls = config.rustls_client_config()?;
    tls.dangerous().set_certificate_verifier(Arc::new(pinned));
    Ok(HttpsConnector::new(connections, tls, false, name))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    fn self_signed(name: &str, until: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(until, 1, 1);
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        certificate.der().clone()
    }

    fn pinned(url: &str, ca: &CertificateDer<'_>) -> Option<Pinned> {
        let mut config = Config::new(url.parse().unwrap());
        config.root_cert = Some(vec![ca.to_vec()]);
        Pinned::of(&config)
    }

    fn accepts(pinned: &Pinned, certificate: &CertificateDer<'_>) -> bool {
        let in_2027 = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
        let verified = pinned.verify_server_cert(certificate, &[], &pinned.name, &[], in_2027);
        verified.is_ok()
    }

    #[test]
    fn only_the_configured_certificate_is_accepted() {
        for (name, url) in [("store", "https://store:9000"), ("::1", "https://[::1]")] {
            let own = self_signed(name, 2030);
            let pinned = pinned(url, &own).unwrap();
            assert!(accepts(&pinned, &own));
            assert!(!accepts(&pinned, &self_signed(name, 2030)));
        }
    }

    #[test]
    fn it_must_name_the_server_and_be_valid() {
        assert!(pinned("https://other", &self_signed("store", 2030)).is_none());
        let expired = self_signed("store", 2020);
        assert!(!accepts(
            &pinned("https://store", &expired).unwrap(),
            &expired
        ));
    }
}
