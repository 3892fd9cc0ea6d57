//! One HTTPS request, over a new connection or one that has just been used.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore,
    SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::clock::Clock;
use crate::connections::{Connection, Pool};
use crate::state::Server;

/// Sends a request to an address, trusting only `roots` (PEM) and expecting a certificate for `host`. HTTP/1.1, as
/// webhooks are called with. Only a `pool` reuses connections.
pub(super) async fn send(
    server: &Server,
    pool: Option<&Pool>,
    address: &str,
    host: &str,
    roots: &[u8],
    mut request: Request<Full<Bytes>>,
) -> Result<Response<Bytes>, String> {
    // HTTP/1.1 names the path alone; the host stands in its header.
    if let Some(path) = request.uri().path_and_query().cloned() {
        *request.uri_mut() = path.into();
    }
    let peer = (address.to_owned(), host.to_owned(), roots.to_vec());
    // The server may have closed an idle connection.
    let reused = match pool.and_then(|pool| pool.take(&peer)) {
        Some(idle) => idle.exchange(request.clone()).await.ok(),
        None => None,
    };
    let (response, connection) = match reused {
        Some(reused) => reused,
        None => {
            connect(server, address, host, roots)
                .await?
                .exchange(request)
                .await?
        }
    };
    if let Some(pool) = pool {
        pool.put(peer, connection);
    }
    Ok(response)
}

async fn connect(
    server: &Server,
    address: &str,
    host: &str,
    roots: &[u8],
) -> Result<Connection, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = Verifier::new(roots, provider.clone())?;
    let mut config = ClientConfig::builder_with_details(provider, Clock::of(server))
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let name = ServerName::try_from(host.to_owned()).map_err(|e| e.to_string())?;
    let stream = TcpStream::connect(address)
        .await
        .map_err(|e| format!("dial tcp {address}: connect: {}", refused(&e)))?;
    let _ = stream.set_nodelay(true);
    let stream = TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .map_err(|e| handshake(&e))?;
    let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|e| e.to_string())?;
    let driver = Box::pin(async {
        match connection.await {
            // The connection is over; the answer says how.
            Ok(()) => std::future::pending().await,
            Err(error) => error.to_string(),
        }
    });
    Ok(Connection { sender, driver })
}

/// Trusts what the roots vouch for and, as a Go client does, a server that shows one of the roots: who signs their own
/// certificate mostly makes an authority of it without knowing.
#[derive(Debug)]
struct Verifier {
    roots: Vec<CertificateDer<'static>>,
    /// `None` without any root.
    by_issuer: Option<Arc<WebPkiServerVerifier>>,
    provider: Arc<CryptoProvider>,
}

impl Verifier {
    fn new(roots: &[u8], provider: Arc<CryptoProvider>) -> Result<Self, String> {
        let (mut trusted, mut known) = (RootCertStore::empty(), Vec::new());
        for certificate in CertificateDer::pem_slice_iter(roots).flatten() {
            // What is no certificate is trusted by nobody; the call then fails on the unknown authority.
            if trusted.add(certificate.clone()).is_ok() {
                known.push(certificate);
            }
        }
        let by_issuer = match known.is_empty() {
            true => None,
            false => {
                let trusted = Arc::new(trusted);
                let made =
                    WebPkiServerVerifier::builder_with_provider(trusted, provider.clone()).build();
                Some(made.map_err(|e| e.to_string())?)
            }
        };
        Ok(Self {
            roots: known,
            by_issuer,
            provider,
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        stapled: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let unknown = || rustls::Error::from(CertificateError::UnknownIssuer);
        let by_issuer = self.by_issuer.as_ref().ok_or_else(unknown)?;
        match by_issuer.verify_server_cert(own, others, name, stapled, now) {
            // That it is valid now was seen before that it is an authority.
            Err(error) if is_authority(&error) => {
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                match self.roots.iter().any(|root| root == own) {
                    true => Ok(ServerCertVerified::assertion()),
                    false => Err(unknown()),
                }
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

/// Whether a certificate was refused because it is that of an authority.
fn is_authority(error: &rustls::Error) -> bool {
    let rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) = error
    else {
        return false;
    };
    inner.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
}

fn refused(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::ConnectionRefused => "connection refused".into(),
        _ => error.to_string(),
    }
}

/// A failed handshake in the words of a Go client.
fn handshake(error: &std::io::Error) -> String {
    let inner = error
        .get_ref()
        .and_then(|e| e.downcast_ref::<rustls::Error>());
    let why = match inner {
        Some(rustls::Error::InvalidCertificate(why)) => why,
        Some(other) => return format!("tls: {other}"),
        None if error.kind() == std::io::ErrorKind::UnexpectedEof => return "EOF".into(),
        None => return error.to_string(),
    };
    let detail = match why {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "certificate signed by unknown authority".into()
        }
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            "certificate has expired or is not yet valid".into()
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            let address = matches!(expected, ServerName::IpAddress(_));
            let (before, after) = match address {
                true => ("IpAddress(", ")"),
                false => ("DnsName(\"", "\")"),
            };
            let names = presented.iter().filter_map(|name| {
                let name = name.strip_prefix(before)?.strip_suffix(after)?;
                // An address is written as short as can be.
                let address = name.parse::<std::net::IpAddr>();
                Some(address.map_or_else(|_| name.to_owned(), |a| a.to_string()))
            });
            let (names, wanted) = (names.collect::<Vec<_>>().join(", "), expected.to_str());
            match (names.as_str(), address) {
                ("", true) => format!(
                    "cannot validate certificate for {wanted} because it doesn't contain any IP SANs"
                ),
                ("", false) => {
                    format!("certificate is not valid for any names, but wanted to match {wanted}")
                }
                (names, _) => format!("certificate is valid for {names}, not {wanted}"),
            }
        }
        other => other.to_string(),
    };
    format!("tls: failed to verify certificate: x509: {detail}")
}
