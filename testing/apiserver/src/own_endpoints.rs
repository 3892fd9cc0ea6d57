//! What a server that listens tells in its own cluster: where it is, and who signs its certificate.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::builtin::service;
use crate::error::ApiResult;
use crate::handlers::write::Managed;
use crate::request::Endpoint;
use crate::state::Server;
use crate::store::Key;

impl Server {
    /// Notes who signs the certificate, and makes the address the endpoint of the server's own Service.
    pub async fn announce(&self, address: Option<SocketAddr>, authority: Option<String>) {
        if let Some(authority) = authority {
            // Of several listeners the first one counts.
            let _ = self.authority.set(authority);
            self.vouched.notify_one();
        }
        let Some(address) = address.filter(|a| !a.ip().is_unspecified()) else {
            return;
        };
        let (ip, family) = (
            address.ip(),
            if address.is_ipv4() { "IPv4" } else { "IPv6" },
        );
        let ports = json!([{"name": "https", "port": address.port(), "protocol": "TCP"}]);
        let endpoints = json!({
            "metadata": {"labels": {"endpointslice.kubernetes.io/skip-mirror": "true"}},
            "subsets": [{"addresses": [{"ip": ip}], "ports": ports}],
        });
        let slice = json!({
            "metadata": {"labels": {"kubernetes.io/service-name": service::OWN.1}},
            "addressType": family, "ports": ports,
            "endpoints": [{"addresses": [ip], "conditions": {"ready": true}}],
        });
        for (group, plural, object) in [
            ("", "endpoints", endpoints),
            ("discovery.k8s.io", "endpointslices", slice),
        ] {
            if let Err(error) = self.put_own(group, plural, object).await {
                tracing::warn!(
                    server = self.name,
                    error = error.message(),
                    "cannot write the {plural} of the server's own Service"
                );
            }
        }
    }

    async fn put_own(&self, group: &str, plural: &str, mut object: Value) -> ApiResult<()> {
        let resource = self.builtin(group, plural);
        let mut writer = self.writer(&resource);
        writer.manager = "kube-apiserver";
        object["kind"] = json!(resource.kind);
        object["apiVersion"] = json!(resource.api_version(&resource.storage_version));
        object["metadata"]["name"] = json!(service::OWN.1);
        let made = writer.create(object.clone(), service::OWN.0, Managed::Track);
        match made.await {
            Err(error) if error.is_already_exists() => {}
            made => return made.map(drop),
        }
        let mut next = |old: &Value| {
            let mut new = object.clone();
            new["metadata"] = old["metadata"].clone();
            Ok(new)
        };
        let key = Key::new(service::OWN.0, service::OWN.1);
        let put = writer.update(&key, Endpoint::Main, Managed::Track, &mut next);
        put.await.map(drop)
    }
}
