//! Carries out the steps of a rebuild.

use std::time::Duration;

use farshore_common::hub::Record;
use farshore_common::hub::rebuild::{Address, Object, Place, Step, Then};
use farshore_common::object::annotation;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use super::read::{AT_ONCE, Clusters, path};
use crate::exit::Exit;
use crate::tsrctl::{Credential, account, store_credential};
use crate::wait::{self, Progress, line};
use crate::{install, rest};

/// The query for what is copied from a site. A field that the hub does not know must not keep it from being rebuilt.
const AS_COPIED: &str = "?fieldManager=pgctl&fieldValidation=Ignore";
/// Objects that one poll creates: few enough for its timeout.
const BATCH: usize = 8 * AT_ONCE;

pub struct Writer<'a> {
    pub clusters: Clusters<'a>,
    /// The new hub's epoch.
    pub epoch: i64,
    /// For each wait.
    pub timeout: Duration,
}

/// Whether a kind is not served yet, or its webhook has not started.
fn is_early(error: &anyhow::Error) -> Option<String> {
    match error.downcast_ref() {
        Some(kube::Error::Api(status)) if status.code == 404 || status.code >= 500 => {
            Some(status.message.clone())
        }
        _ => None,
    }
}

impl Writer<'_> {
    fn hub(&self) -> &kube::Client {
        &self.clusters.hub.client
    }

    /// Stores the hub's epoch. A conflict if another rebuild has changed it since it was read.
    pub async fn record(&self, record: &Record) -> anyhow::Result<()> {
        let address = Record::address();
        let lease = json!(record.lease());
        match record.version {
            Some(_) => rest::patch(self.hub(), &path(&address)?, &lease).await?,
            None => rest::create(self.hub(), &path(&address.collection())?, &lease).await?,
        };
        Ok(())
    }

    pub async fn run(&self, steps: &[Step]) -> anyhow::Result<()> {
        for step in steps {
            Box::pin(self.step(step)).await?;
        }
        Ok(())
    }

    async fn step(&self, step: &Step) -> anyhow::Result<()> {
        let hub = self.clusters.hub;
        match step {
            Step::Namespace(name) => install::namespace(hub, name).await?,
            Step::Install(it) => install::chart(hub, it).await?,
            Step::Create(what, objects) => self.create_all(what, objects).await?,
            Step::Hold {
                object,
                marker,
                adopt,
            } => self.hold(object, marker, *adopt).await?,
            Step::Release(address, marker) => {
                let path = path(address)?;
                if !annotation(&rest::get(self.hub(), &path).await?, marker).is_empty() {
                    let done = json!({ "metadata": { "annotations": { *marker: null } } });
                    rest::patch(self.hub(), &path, &done).await?;
                }
            }
            Step::Status(object) => {
                let status = json!({ "status": object.manifest["status"] });
                let path = path(&object.address())? + "/status" + AS_COPIED;
                rest::patch(self.hub(), &path, &status).await?;
            }
            Step::Patch(address, patch) => {
                drop(rest::patch(self.hub(), &path(address)?, patch).await?)
            }
            Step::Delete(address, uid) => {
                rest::delete(self.hub(), &path(address)?, Some(json!({ "uid": uid }))).await?;
            }
            Step::Epoch {
                object,
                annotation,
                create,
            } => {
                let written = self.write_epoch(object, annotation, create.as_ref()).await;
                written.map_err(|error| self.clusters.at(object.place).failed(error))?;
            }
            Step::Token {
                account,
                secret,
                key,
            } => {
                let site = self.clusters.at(account.place);
                let file = account::kubeconfig(site, &account.namespace, &account.name).await?;
                let mut secret = secret.clone();
                secret.manifest["data"] = json!({ key: file });
                // Both sites may share one Secret, each with its own key.
                if self.create(&secret).await?["data"][key].is_null() {
                    rest::patch(self.hub(), &path(&secret.address())?, &secret.manifest).await?;
                }
            }
            Step::ZoneCredential {
                site,
                zone,
                cluster,
                secret,
                key,
            } => {
                let site = &self.clusters.sites[*site];
                let (uid, secret) = (&site.uid, &secret.name);
                let wanted = Credential {
                    zone,
                    cluster,
                    uid,
                    secret,
                    key,
                };
                store_credential(hub, &site.cluster, site.file.as_deref(), &wanted).await?;
            }
            Step::Then(Then { what, decide }) => {
                let steps = self
                    .until(what, async || self.clusters.decide(decide).await)
                    .await?;
                self.run(&steps).await?;
            }
        }
        Ok(())
    }

    /// Polls until `poll` has a result in place of something that it waits for.
    async fn until<T>(
        &self,
        what: &str,
        poll: impl AsyncFn() -> anyhow::Result<Result<T, String>>,
    ) -> anyhow::Result<T> {
        wait::until(self.clusters.hub, self.timeout, "", async || {
            let (end, lines) = match poll().await? {
                Ok(end) => (Some(end), Vec::new()),
                Err(why) => (None, vec![line(what, "Waiting", Some(why))]),
            };
            Ok(Progress { lines, end })
        })
        .await
    }

    /// Returns the object, whether it is new or not. It is read first, because a webhook may refuse what exists already.
    async fn create(&self, object: &Object) -> anyhow::Result<Value> {
        let address = object.address();
        let own = path(&address)?;
        if let Some(stored) = rest::get_opt(self.hub(), &own).await? {
            return Ok(stored);
        }
        let mut new = object.manifest.clone();
        if let Some(fields) = new.as_object_mut() {
            fields.remove("status");
        }
        if let Some(owner) = &object.owner {
            let uid = rest::get(self.hub(), &path(owner)?).await?["metadata"]["uid"].take();
            new["metadata"]["ownerReferences"] = json!([{
                "apiVersion": owner.kind.api_version, "kind": owner.kind.kind, "name": owner.name, "uid": uid, "controller": true,
            }]);
        }
        let all = path(&address.collection())? + AS_COPIED;
        Ok(match rest::create(self.hub(), &all, &new).await {
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
                rest::get(self.hub(), &own).await?
            }
            created => created?,
        })
    }

    async fn create_all(&self, what: &str, objects: &[Object]) -> anyhow::Result<()> {
        for batch in objects.chunks(BATCH) {
            let create = async || {
                let all = Vec::from_iter(batch.iter().map(|object| self.create(object)));
                match stream::iter(all)
                    .buffered(AT_ONCE)
                    .try_collect::<Vec<_>>()
                    .await
                {
                    Ok(_) => Ok(Ok(())),
                    Err(error) => is_early(&error).map(Err).ok_or(error),
                }
            };
            self.until(what, create).await?;
        }
        Ok(())
    }

    async fn hold(&self, object: &Object, marker: &str, adopt: bool) -> anyhow::Result<()> {
        let (mut marked, path) = (object.clone(), path(&object.address())?);
        marked.manifest["metadata"]["annotations"][marker] = "true".into();
        if annotation(&self.create(&marked).await?, marker).is_empty() {
            if !adopt {
                return Ok(());
            }
            let mark = json!({ "metadata": { "annotations": { marker: "true" } } });
            rest::patch(self.hub(), &path, &mark).await?;
        }
        if let Some(status) = object.manifest.get("status") {
            rest::replace_status(self.hub(), &path, status).await?;
        }
        Ok(())
    }

    async fn write_epoch(
        &self,
        object: &Address,
        key: &str,
        labels: Option<&Value>,
    ) -> anyhow::Result<()> {
        let (client, own) = (&self.clusters.at(object.place).client, path(object)?);
        let mut change = json!({ "metadata": { "annotations": { key: self.epoch.to_string() } } });
        // The old hub may be rewriting its copy in the same object.
        let mut tries = 0..5;
        loop {
            let written = match (rest::get_opt(client, &own).await?, labels) {
                (Some(stored), _) => {
                    let epoch: i64 = annotation(&stored, key).parse().unwrap_or(0);
                    if epoch == self.epoch {
                        return Ok(());
                    }
                    if epoch > self.epoch && object.place != Place::Hub {
                        let why = format!(
                            "another hub has just claimed {} (epoch {epoch})",
                            object.reference()
                        );
                        return Err(Exit::Refused.because(why));
                    }
                    change["metadata"]["resourceVersion"] =
                        stored["metadata"]["resourceVersion"].clone();
                    rest::patch(client, &own, &change).await
                }
                (None, Some(labels)) => {
                    let mut new = Object::new(object.kind, change.clone()).manifest;
                    (new["metadata"]["name"], new["metadata"]["labels"]) =
                        (json!(object.name), labels.clone());
                    rest::create(client, &path(&object.collection())?, &new).await
                }
                (None, None) => anyhow::bail!("{} has just been deleted", object.reference()),
            };
            match written {
                Err(kube::Error::Api(status)) if status.code == 409 && tries.next().is_some() => {}
                written => return Ok(written.map(drop)?),
            }
        }
    }
}
