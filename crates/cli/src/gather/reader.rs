//! Reads one cluster into its folder of the bundle, within a timeout. Failures are recorded.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::anyhow;
use farshore_common::object::{name, namespace, text};
use farshore_common::{Cause, CauseKind};
use farshore_runtime::CancellationToken;
use farshore_runtime::failure::cause_of;
use jiff::Timestamp;
use kube::Client;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use super::bundle::{Bundle, Topic};
use super::findings;
use crate::cluster::reason;

pub const CORE: &str = "/api/v1";
pub const APPS: &str = "/apis/apps/v1";
pub const LEASES: &str = "/apis/coordination.k8s.io/v1";
pub const NODES: &str = "/api/v1/nodes";
pub const STORAGE_CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";
pub const OURS: &str = "/apis/siterecovery.trilio.io/v1alpha1";
pub const WEBHOOKS: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
pub const MUTATING_WEBHOOKS: &str =
    "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
/// Requests to one cluster at a time.
pub const CONCURRENCY: usize = 8;
/// Objects in one answer.
const PAGE: usize = 500;
/// Objects of one list.
const LONGEST_LIST: usize = 20_000;

/// What is collected, and within which limits.
pub struct Options {
    /// Names of zones; all of the hub if there is none.
    pub zones: Vec<String>,
    /// Clients to use in place of the zones' credentials, by zone and cluster.
    pub clients: BTreeMap<(String, String), Client>,
    /// Older lines of logs are left out.
    pub since: Option<Timestamp>,
    /// Time for each cluster. The hub is read first, then all workload clusters at once.
    pub timeout: Duration,
    /// Bytes of all collected files together.
    pub max_bytes: usize,
    /// Ends the collection early; what was read is kept.
    pub stop: CancellationToken,
}

/// Reads into one folder. A list's file or subfolder has the name of its resource.
#[derive(Clone)]
pub struct Reader<'a> {
    client: Client,
    deadline: Instant,
    /// The cluster's own folder, which is also what messages call it.
    pub cluster: String,
    pub folder: String,
    pub bundle: &'a Bundle,
    pub options: &'a Options,
}

/// The client of a site, or why there is none.
pub type Connection = Result<Client, String>;

/// Why nothing more is read of a cluster.
#[derive(Debug, thiserror::Error)]
enum Stopped {
    #[error("timed out before everything was read. Raise --timeout")]
    Time,
    #[error("interrupted before everything was read")]
    Interrupted,
}

impl<'a> Reader<'a> {
    pub fn new(client: Client, folder: String, bundle: &'a Bundle, options: &'a Options) -> Self {
        Self {
            client,
            deadline: Instant::now() + options.timeout,
            cluster: folder.clone(),
            folder,
            bundle,
            options,
        }
    }

    /// The reader of another cluster, if that reports its [version](Self::version).
    pub async fn open(
        &self,
        site: &Connection,
        folder: String,
        advice: &str,
    ) -> Result<Self, Cause> {
        let client = site.clone().map_err(|why| {
            self.bundle
                .found(Topic::Unread, &format!("{folder}: {why}. {advice}"));
            Cause::new(CauseKind::Kubeconfig, why)
        })?;
        let reader = Self::new(client, folder, self.bundle, self.options);
        let cause = |e: anyhow::Error| e.downcast_ref().map_or_else(|| why(&e).into(), cause_of);
        reader.version(advice).await.map_err(cause)?;
        Ok(reader)
    }

    /// The same cluster, into a subfolder.
    pub fn below(&self, folder: &str) -> Self {
        Self {
            folder: format!("{}/{folder}", self.folder),
            ..self.clone()
        }
    }

    /// Notes something about this folder for the summary.
    pub fn found(&self, topic: Topic, what: &str) {
        self.bundle
            .found(topic, &format!("{}: {what}", self.folder));
    }

    /// The answer to a GET.
    pub async fn text(&self, url: &str) -> anyhow::Result<String> {
        let request = http::Request::get(url).body(Vec::new())?;
        let answer = tokio::select! {
            biased;
            () = self.options.stop.cancelled() => return Err(Stopped::Interrupted.into()),
            () = sleep_until(self.deadline) => return Err(Stopped::Time.into()),
            answer = self.client.request_text(request) => answer,
        };
        let answer = match answer {
            // A log may hold any bytes.
            Err(kube::Error::FromUtf8(bytes)) => {
                Ok(String::from_utf8_lossy(bytes.as_bytes()).into())
            }
            answer => answer,
        };
        let outcome = answer
            .as_ref()
            .map_or_else(reason, |text| format!("{} bytes", text.len()));
        self.bundle
            .journal(&format!("{}: GET {url}: {outcome}", self.cluster));
        Ok(answer?)
    }

    pub async fn get(&self, url: &str) -> anyhow::Result<Value> {
        Ok(Value::Object(serde_json::from_str(&self.text(url).await?)?))
    }

    /// All objects of a list, page by page.
    pub async fn try_list(&self, url: &str) -> anyhow::Result<Vec<Value>> {
        let first = format!(
            "{url}{}limit={PAGE}",
            if url.contains('?') { '&' } else { '?' }
        );
        let (mut all, mut next) = (Vec::new(), first.clone());
        loop {
            let mut page = self.get(&next).await?;
            let Value::Array(items) = page["items"].take() else {
                return Err(anyhow!("the response is not a list"));
            };
            for mut item in items.into_iter().filter(Value::is_object) {
                item["apiVersion"] = page["apiVersion"].clone();
                item["kind"] = text(&page["kind"]).trim_end_matches("List").into();
                all.push(slim(item));
            }
            let more = text(&page["metadata"]["continue"]);
            if more.is_empty() {
                return Ok(all);
            }
            if all.len() >= LONGEST_LIST {
                self.missed(
                    url,
                    &anyhow!("only the first {LONGEST_LIST} objects were read"),
                );
                return Ok(all);
            }
            next = format!(
                "{first}&continue={}",
                String::from_iter(form_urlencoded::byte_serialize(more.as_bytes()))
            );
        }
    }

    /// As [`Self::try_list`]; `None` is recorded.
    pub async fn list(&self, url: &str) -> Option<Vec<Value>> {
        self.try_list(url)
            .await
            .inspect_err(|e| self.missed(url, e))
            .ok()
    }

    /// As [`Self::list`], for a kind that a cluster need not serve.
    pub async fn list_served(&self, url: &str) -> Option<Vec<Value>> {
        self.optional(url, self.try_list(url).await)
    }

    /// Records an error, unless it is a 404.
    fn optional<T>(&self, url: &str, read: anyhow::Result<T>) -> Option<T> {
        if let Some(error) = read.as_ref().err().filter(|error| !is_absent(error)) {
            self.missed(url, error);
        }
        read.ok()
    }

    /// Whether the cluster has reported that it does not serve an API version.
    pub async fn lacks(&self, api: &str) -> bool {
        let discovery = self.get(&format!("/apis/{api}")).await;
        discovery.is_err_and(|error| is_absent(&error))
    }

    /// Records what could not be read.
    pub fn missed(&self, what: &str, error: &anyhow::Error) {
        self.bundle.gap(&match error.is::<Stopped>() {
            true => format!("{}: {error}", self.cluster),
            false => format!("{}: {what}: {}", self.cluster, why(error)),
        });
    }

    /// Keeps the cluster's version. One that does not even tell that is recorded, and not worth asking further.
    pub async fn version(&self, advice: &str) -> anyhow::Result<()> {
        let version = self.get("/version").await.inspect_err(|error| {
            self.found(Topic::Unread, &format!("{}. {advice}", why(error)));
        })?;
        self.keep("cluster-version.yaml", version);
        Ok(())
    }

    /// Keeps an object or a `List`, and notes for the summary what is wrong with it.
    pub fn keep(&self, file: &str, object: Value) {
        let path = format!("{}/{file}", self.folder);
        findings::examine(self.bundle, &path, &object);
        self.bundle.object(&path, object);
    }

    pub fn keep_list(&self, file: &str, items: &[Value]) {
        self.keep(
            file,
            json!({"apiVersion": "v1", "kind": "List", "items": items}),
        );
    }

    /// Reads an object into a file. There is no file of one that does not exist.
    pub async fn copy(&self, url: &str, file: &str) {
        if let Some(object) = self.optional(url, self.get(url).await) {
            self.keep(file, slim(object));
        }
    }

    /// Reads a list into one file.
    pub async fn copy_list(&self, url: &str) -> Option<Vec<Value>> {
        let all = self.list(url).await?;
        self.keep_list(&format!("{}.yaml", resource(url)), &all);
        Some(all)
    }

    /// Reads a list into a folder, a file for each object; below its namespace, if the list is of all namespaces.
    pub async fn copy_each(&self, url: &str) -> Option<Vec<Value>> {
        self.list(url).await.inspect(|all| self.keep_each(url, all))
    }

    /// As [`Self::copy_each`], for a kind that a cluster need not serve.
    pub async fn copy_served(&self, url: &str) -> Vec<Value> {
        let all = self.list_served(url).await.unwrap_or_default();
        self.keep_each(url, &all);
        all
    }

    fn keep_each(&self, url: &str, all: &[Value]) {
        let folder = resource(url);
        for object in all {
            let file = match url.contains("/namespaces/") || namespace(object).is_empty() {
                true => format!("{folder}/{}.yaml", name(object)),
                false => format!("{folder}/{}/{}.yaml", namespace(object), name(object)),
            };
            self.keep(&file, object.clone());
        }
    }
}

/// Keeps who wrote an object and when, without the lists of their fields, which are half of its size.
fn slim(mut object: Value) -> Value {
    let writers = object
        .pointer_mut("/metadata/managedFields")
        .and_then(Value::as_array_mut);
    for writer in writers
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        writer.remove("fieldsV1");
    }
    object
}

/// The plural that a list's URL names.
pub fn resource(url: &str) -> &str {
    let path = url.split_once('?').map_or(url, |(path, _)| path);
    path.rsplit('/').next().unwrap_or_default()
}

fn is_absent(error: &anyhow::Error) -> bool {
    has_code(error, 404)
}

fn has_code(error: &anyhow::Error, code: u16) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == code)
}

/// An error without the layers of the client.
pub fn why(error: &anyhow::Error) -> String {
    error
        .downcast_ref()
        .map_or_else(|| error.to_string(), reason)
        .trim()
        .into()
}
