//! Dumping a server's state and loading it into a new one, as with a backup of etcd.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::auth::{Bound, Grant, User};
use crate::builtin::crd;
use crate::handlers::crd_lifecycle;
use crate::meta;
use crate::server::ApiServer;
use crate::store::{Key, Stored};

/// Takes the place of a resource in the keys of tokens.
const TOKENS: &str = "tokens";
const SECRETS: &str = "secrets";

impl ApiServer {
    /// Every object as it is stored, by `<resource>/<namespace>/<name>` or `<resource>/<name>`, and under `tokens/` the
    /// ServiceAccount tokens that are bound to no pod or node. The tokens of users are left out.
    pub fn dump(&self) -> BTreeMap<String, Value> {
        let mut dump = BTreeMap::new();
        for (table, object) in self.server.store.all() {
            let key = match (meta::namespace(&object.value), meta::name(&object.value)) {
                ("", name) => format!("{table}/{name}"),
                (namespace, name) => format!("{table}/{namespace}/{name}"),
            };
            dump.insert(key, object.value.clone());
        }
        for (number, (token, grant)) in self.server.tokens.all().into_iter().enumerate() {
            if let Some((namespace, name)) = grant.account
                && grant.bound.iter().all(|bound| bound.table == SECRETS)
            {
                let mut entry = json!({
                    "token": token, "namespace": namespace, "name": name, "uid": grant.user.uid,
                    "expires": grant.expires, "audiences": grant.audiences,
                });
                if let Some(secret) = grant.bound {
                    entry["secret"] = json!({ "name": secret.key.name, "uid": secret.uid });
                }
                dump.insert(format!("{TOKENS}/{namespace}/{name}/{number}"), entry);
            }
        }
        dump
    }

    /// Stores the entries of a [`Self::dump`] unchanged and unchecked, over what a new server holds.
    ///
    /// Call it before the first request and before [`Self::run_background`] runs. The server needs another seed than
    /// the dumped one, or it will issue the same uids again.
    pub fn load(&self, dump: BTreeMap<String, Value>) {
        let server = &self.server;
        for (key, entry) in dump {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let table = key.split('/').next().unwrap_or_default();
            if table == TOKENS {
                let (namespace, name) = (text(&entry["namespace"]), text(&entry["name"]));
                let audiences = entry["audiences"].as_array().into_iter().flatten();
                let bound = entry.get("secret").map(|secret| Bound {
                    table: SECRETS,
                    key: Key::new(&namespace, &text(&secret["name"])),
                    uid: text(&secret["uid"]),
                });
                let grant = Grant {
                    user: User::service_account(&namespace, &name, &text(&entry["uid"])),
                    expires: entry["expires"].as_i64(),
                    account: Some((namespace, name)),
                    bound,
                    audiences: audiences.map(text).collect(),
                };
                server.tokens.insert(text(&entry["token"]), grant);
            } else {
                let revision = text(&entry["metadata"]["resourceVersion"]).parse();
                // Schema generation 0: a custom resource is pruned and defaulted whenever it is read.
                let object = Stored::new(entry, revision.unwrap_or(1), 0);
                server.store.load(table, object);
            }
        }
        server.store.compact();
        for definition in server.store.list(crd::TABLE, None).objects {
            crd_lifecycle::changed(server, meta::name(&definition.value));
        }
    }
}
