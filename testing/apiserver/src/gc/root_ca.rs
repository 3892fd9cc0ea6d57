//! The certificate of the server's authority, in a ConfigMap of each namespace: pods trust the server by it.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{Collector, ObjectKey, Who, secrets};
use crate::meta;
use crate::request::Endpoint;
use crate::store::{Key, NAMESPACES};

pub(super) const MAPS: &str = "configmaps";
pub(super) const NAME: &str = "kube-root-ca.crt";

impl Collector {
    /// Tells everywhere who signs the server's certificate, once that is known.
    pub(super) async fn vouch(&mut self) {
        for namespace in self.server.store.list(NAMESPACES, None).objects {
            if !meta::is_deleting(&namespace.value) {
                self.root_certificate(meta::name(&namespace.value)).await;
            }
        }
        for secret in self.server.store.list(secrets::SECRETS, None).objects {
            let place = (Arc::from(secrets::SECRETS), Key::of(&secret.value));
            self.token_secret(&place, &secret.value).await;
        }
    }

    /// Brings the ConfigMap of a namespace in line.
    pub(super) async fn root_certificate(&mut self, namespace: &str) {
        let server = self.server.clone();
        let Some(authority) = server.authority.get() else {
            return;
        };
        let data = json!({"ca.crt": authority});
        let place: ObjectKey = (Arc::from(MAPS), Key::new(namespace, NAME));
        match server.store.get(MAPS, &place.1) {
            Some(map) if map.value.get("data") == Some(&data) => {}
            Some(_) => {
                let restore = |map: &mut Value| map["data"] = data.clone();
                self.update(Who::Publisher, &place, Endpoint::Main, &restore)
                    .await;
            }
            None => {
                let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME, "namespace": namespace}, "data": data});
                self.create(Who::Publisher, MAPS, namespace, map).await;
            }
        }
    }
}
