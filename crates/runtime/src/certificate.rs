//! The certificate of a TLS listener. It is read anew for every connection, so that a renewed one is served without a
//! restart and nothing has to watch the files.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

/// `tls.crt` and `tls.key` of a directory, and what they were when they were last good.
pub(crate) struct Certificate {
    dir: PathBuf,
    last: Mutex<Last>,
}

/// The bytes of `tls.crt` and of `tls.key`.
type Pair = (Vec<u8>, Vec<u8>);

#[derive(Default)]
struct Last {
    /// The files as they were last looked at, or why they could not be read.
    files: Option<Result<Pair, String>>,
    /// From the last good ones.
    good: Option<Arc<ServerConfig>>,
}

impl Certificate {
    pub fn at(dir: PathBuf) -> Self {
        Self {
            dir,
            last: Mutex::default(),
        }
    }

    /// What to serve now: the files if they are good, else what they were before. Tells once of each
    /// change of the files.
    pub fn current(&self) -> Option<Arc<ServerConfig>> {
        let read = |name: &str| {
            let path = self.dir.join(name);
            std::fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))
        };
        let files = read("tls.crt").and_then(|cert| Ok((cert, read("tls.key")?)));
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.files.as_ref() == Some(&files) {
            return last.good.clone();
        }
        let config = match &files {
            Ok((cert, key)) => configure(cert, key),
            Err(why) => Err(why.clone()),
        };
        let dir = self.dir.display();
        match config {
            Ok(config) => {
                tracing::info!(%dir, "serving the certificate in tls.crt");
                last.good = Some(Arc::new(config));
            }
            Err(why) if last.good.is_some() => {
                tracing::error!(%dir, why, "the certificate cannot be used; the one before stays in use");
            }
            // As in the first moments of a new control plane, whose Secret is not mounted yet.
            Err(why) if files.is_err() => {
                tracing::warn!(%dir, why, "no caller is answered until the Secret that is mounted there holds tls.crt and tls.key");
            }
            Err(why) => {
                tracing::error!(%dir, why, "the certificate cannot be used: no caller is answered until the Secret that is mounted there holds tls.crt and tls.key");
            }
        }
        last.files = Some(files);
        last.good.clone()
    }
}

fn configure(cert: &[u8], key: &[u8]) -> Result<ServerConfig, String> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(cert)
        .collect::<Result<_, _>>()
        .map_err(|e| format!("tls.crt: {e}"))?;
    if chain.is_empty() {
        return Err("tls.crt: there is no certificate in it".into());
    }
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| format!("tls.key: {e}"))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(|e| format!("tls.crt and tls.key: {e}"))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}
