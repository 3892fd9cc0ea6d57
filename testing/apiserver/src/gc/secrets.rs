//! Tokens of ServiceAccounts that are kept in Secrets: filled in once the Secret is there, and gone with the account.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{Collector, ObjectKey, SERVICE_ACCOUNTS, Who};
use crate::auth::{Bound, Grant, User};
use crate::jwt;
use crate::meta;
use crate::request::Endpoint;
use crate::store::Key;

pub(super) const SECRETS: &str = "secrets";
const KIND: &str = "kubernetes.io/service-account-token";
const NAME: &str = "kubernetes.io/service-account.name";
const UID: &str = "kubernetes.io/service-account.uid";

fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    let annotations = meta::get(object, "annotations");
    let value = annotations.and_then(|a| a.get(key));
    value.and_then(Value::as_str).unwrap_or_default()
}

impl Collector {
    /// Brings a Secret that is to hold a token in line with its account.
    pub(super) async fn token_secret(&mut self, place: &ObjectKey, secret: &Value) {
        if secret.get("type").is_none_or(|t| t != KIND) || meta::is_deleting(secret) {
            return;
        }
        let namespace = &place.1.namespace;
        let name = annotation(secret, NAME).to_owned();
        let key = Key::new(namespace, &name);
        let account = self.server.store.get(SERVICE_ACCOUNTS, &key);
        let claimed = annotation(secret, UID);
        let uid = account.as_ref().map(|a| meta::uid(&a.value).to_owned());
        let Some(uid) = uid.filter(|uid| claimed.is_empty() || claimed == uid) else {
            self.delete(Who::Accounts, place, meta::uid(secret), None)
                .await;
            return;
        };
        let holds = |field: &str| secret.pointer(&format!("/data/{field}")).is_some();
        let authority = self.server.authority.get().cloned();
        let vouched = authority.is_none() || holds("ca.crt");
        if !claimed.is_empty() && holds("token") && holds("namespace") && vouched {
            return;
        }
        let token = (!holds("token")).then(|| {
            let grant = Grant {
                user: User::service_account(namespace, &name, &uid),
                expires: None,
                account: Some((namespace.clone(), name)),
                bound: Some(Bound {
                    table: SECRETS,
                    key: place.1.clone(),
                    uid: meta::uid(secret).to_owned(),
                }),
                audiences: Vec::new(),
            };
            let claims = jwt::kept(&grant, &place.1.name);
            let token = jwt::signed(&claims, &self.server.ident.signing_key());
            self.server.tokens.insert(token.clone(), grant);
            token
        });
        let missing = [
            ("ca.crt", authority),
            ("namespace", Some(namespace.clone())),
            ("token", token),
        ];
        let fill = |object: &mut Value| {
            // Another Secret may have taken the name meanwhile.
            if meta::uid(object) != meta::uid(secret)
                || annotation(object, NAME) != annotation(secret, NAME)
            {
                return;
            }
            object["metadata"]["annotations"][UID] = json!(uid);
            for (field, text) in &missing {
                let held = object.pointer(&format!("/data/{field}")).is_some();
                if let Some(text) = text.as_ref().filter(|_| !held) {
                    object["data"][field] = json!(STANDARD.encode(text));
                }
            }
        };
        self.update(Who::Accounts, place, Endpoint::Main, &fill)
            .await;
    }

    /// Looks again at the Secrets with tokens of an account that is gone.
    pub(super) async fn tokens_of(&mut self, account: &Key) {
        for (table, secret) in self.server.store.in_namespace(&account.namespace) {
            if &*table == SECRETS && annotation(&secret.value, NAME) == account.name {
                let place = (Arc::from(SECRETS), Key::of(&secret.value));
                self.token_secret(&place, &secret.value).await;
            }
        }
    }
}
