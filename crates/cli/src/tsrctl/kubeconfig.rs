//! The kubeconfig of a zone, and what its token says of itself.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_runtime::kubeconfig::Stored;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::cluster::{Cluster, host};
use crate::exit::Exit;
use crate::time;

/// Namespace of the ServiceAccount in `charts/zone-access.yaml`.
pub const NAMESPACE: &str = "site-recovery-access";

/// The content of a kubeconfig Secret. It has no `Debug`: it holds a token.
#[derive(Clone)]
pub struct Kubeconfig(pub Vec<u8>);

/// How a cluster is reached and recognized, as the `cluster` of a kubeconfig that needs no other file.
pub fn endpoint_of(cluster: &Cluster) -> Value {
    let config = &cluster.config;
    let mut endpoint = json!({ "server": cluster.server() });
    if let Some(certificates) = &config.root_cert {
        let pem = certificates.iter().map(|der| {
            let lines: String = der
                .chunks(48)
                .map(|line| BASE64_STANDARD.encode(line) + "\n")
                .collect();
            format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
        });
        endpoint["certificate-authority-data"] =
            BASE64_STANDARD.encode(pem.collect::<String>()).into();
    }
    if let Some(name) = &config.tls_server_name {
        endpoint["tls-server-name"] = json!(name);
    }
    if config.accept_invalid_certs {
        crate::output::note(&format!(
            "warning: your kubeconfig skips certificate verification for {}, so the zone will skip it too",
            cluster.name
        ));
        endpoint["insecure-skip-tls-verify"] = true.into();
    }
    endpoint
}

fn open(cluster: &str, config: kube::Config) -> anyhow::Result<Cluster> {
    Ok(Cluster {
        name: format!("cluster {cluster}"),
        client: host::client(&config, "tsrctl")?,
        config,
    })
}

impl Kubeconfig {
    pub fn new(endpoint: &Value, token: &str) -> Self {
        let file = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "zone",
            "contexts": [{ "name": "zone", "context": { "cluster": "zone", "user": "zone" } }],
            "clusters": [{ "name": "zone", "cluster": endpoint }],
            "users": [{ "name": "zone", "user": { "token": token } }],
        });
        Self(format!("{file:#}\n").into_bytes())
    }

    /// A client as the zone would make it: a kubeconfig that names a program or a file is refused.
    pub fn connect(&self, cluster: &str) -> anyhow::Result<Cluster> {
        open(cluster, Stored::parse(&self.0)?.config()?)
    }

    /// As [`Self::connect`]. For the same server as `issuer`'s it takes that one's route: this machine may need another
    /// proxy than the hub.
    pub fn connect_like(&self, cluster: &str, issuer: &Cluster) -> anyhow::Result<Cluster> {
        let mut config = Stored::parse(&self.0)?.config()?;
        if config.cluster_url == issuer.config.cluster_url {
            config.proxy_url.clone_from(&issuer.config.proxy_url);
        }
        open(cluster, config)
    }

    fn parsed(&self) -> Option<Stored> {
        Stored::parse(&self.0).ok()
    }

    pub fn endpoint(&self) -> Option<Value> {
        Some(self.parsed()?.endpoint())
    }

    pub fn server(&self) -> Option<String> {
        self.parsed()?.server().ok()
    }

    fn claims(&self) -> Option<Value> {
        self.parsed()?.claims()
    }

    pub fn user(&self) -> Option<String> {
        self.claims()?["sub"].as_str().map(Into::into)
    }

    /// The ServiceAccount of the token, if it is in the namespace of ours.
    pub fn account(&self) -> Option<String> {
        let prefix = format!("system:serviceaccount:{NAMESPACE}:");
        crate::cluster::name(self.user()?.strip_prefix(&prefix)?).ok()
    }

    pub fn expires(&self) -> Option<Timestamp> {
        self.parsed()?.expires()
    }

    /// Why a cluster does not accept it, if that is what a request failed with.
    pub fn rejected(&self, error: &anyhow::Error, cluster: &str) -> Option<anyhow::Error> {
        let why = match self.expires().filter(|at| time::since(*at) > 0) {
            Some(at) => format!("it expired at {at}"),
            None => "it was revoked or belongs to another cluster".into(),
        };
        let message = format!("cluster {cluster} rejects the stored credential: {why}");
        matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == 401)
            .then(|| Exit::Refused.because(message))
    }

    /// The expiry for a person: a moment, `never` or `unknown`.
    pub fn expiry(&self) -> String {
        let without = if self.claims().is_some() {
            "never"
        } else {
            "unknown"
        };
        self.expires().map_or(without.into(), |at| at.to_string())
    }

    /// The lifetime that the token was issued with, in seconds; 0 if it has no end.
    pub fn lifetime(&self) -> Option<u64> {
        let claims = self.claims()?;
        claims["exp"]
            .as_u64()
            .map_or(Some(0), |end| end.checked_sub(claims["iat"].as_u64()?))
    }

    /// The [`Self::secret`] of a zone's token.
    pub fn bound_to(&self) -> Option<String> {
        self.account()?;
        self.secret()
    }

    /// The Secret in its account's namespace whose deletion revokes the token.
    pub fn secret(&self) -> Option<String> {
        let claims = self.claims()?;
        let name = claims["kubernetes.io"]["secret"]["name"].as_str();
        crate::cluster::name(name.or(claims["kubernetes.io/serviceaccount/secret.name"].as_str())?)
            .ok()
    }
}
