//! A change that has not been made: what it does, what it risks, and its writes. `submit` shows it, asks and writes.

use farshore_client::requester;
use farshore_common::object::{self, text};
use farshore_common::words;
use farshore_workloads::assess::Assessment;
use farshore_workloads::board::operations::with_requester;
use futures::{StreamExt, TryStreamExt, stream};
use kube::Resource;
use serde::Serialize;
use serde_json::{Value, json};

use super::progress::{self, CONCURRENCY, reference};
use crate::cluster::host;
use crate::commands::options::WaitOptions;
use crate::commands::session::Hub;
use crate::exit::{Exit, advise};
use crate::output::{self, Confirmation};
use crate::rest;

/// The field manager of our writes.
pub const MANAGER: &str = "kubectl-dr";

#[derive(Debug, Default, Serialize)]
pub struct Proposal {
    /// The reference of what it changes.
    pub workload: String,
    /// Such as `Fail over di/shop from east to west`.
    pub title: String,
    pub steps: Vec<String>,
    pub warnings: Vec<String>,
    /// Why it is not submitted.
    pub blockers: Vec<String>,
    pub writes: Vec<Write>,
    /// The words of the command that the user needs afterwards, and what for.
    #[serde(skip)]
    pub next: Option<(String, String)>,
}

/// One request to the hub. Each has the kind and metadata of its object.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Write {
    Create(Value),
    /// A merge patch.
    Patch(Value),
    Delete(Value),
}

/// A manifest of a kind.
pub fn manifest<K: Resource<DynamicType = ()>>(metadata: Value, spec: Value) -> Value {
    json!({ "apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata, "spec": spec })
}

/// A manifest that means this very object, not a later one of its name.
pub fn same<K: Resource<DynamicType = ()>>(object: &K, spec: Value) -> Value {
    let own = object.meta();
    manifest::<K>(
        json!({ "namespace": own.namespace, "name": own.name, "uid": own.uid }),
        spec,
    )
}

/// The metadata of a new request. Its name must stay short enough for a label.
pub fn generated(namespace: &str, name: &str, what: &str) -> Value {
    let short: String = name.chars().take(36).collect();
    let prefix = format!("{}-{what}-", short.trim_end_matches(['-', '.']));
    json!({ "namespace": namespace, "generateName": prefix })
}

impl Write {
    /// The object as it is afterwards.
    async fn send(&self, hub: &Hub, user: Option<&str>, query: &str) -> kube::Result<Value> {
        let (client, query) = (
            &hub.cluster.client,
            format!("?fieldManager={MANAGER}{query}"),
        );
        match self {
            Self::Create(new) => {
                let path = rest::collection_of(new) + &query;
                rest::create(client, &path, &with_requester(new, user)).await
            }
            Self::Patch(patch) => {
                let path = rest::path_of(patch) + &query;
                rest::patch(client, &path, &with_requester(patch, user)).await
            }
            Self::Delete(old) => {
                let only = json!({ "uid": old["metadata"]["uid"] });
                rest::delete(client, &rest::path_of(old), Some(only)).await?;
                let mut deleted = old.clone();
                deleted["metadata"]["deletionTimestamp"] =
                    json!(words::moment(host::clock().now()));
                Ok(deleted)
            }
        }
    }

    fn done(&self) -> &'static str {
        match self {
            Self::Create(_) => "created",
            Self::Patch(_) => "patched",
            Self::Delete(_) => "is being deleted",
        }
    }
}

impl Proposal {
    pub fn new(workload: &str, title: String) -> Self {
        Self {
            workload: workload.into(),
            title,
            ..Self::default()
        }
    }

    pub fn blocked(mut self, why: impl Into<String>) -> Self {
        self.blockers.push(why.into());
        self
    }

    /// Adds what was found for one of its workloads, which is named unless it is the only one.
    pub fn add(&mut self, name: &str, found: &Assessment) {
        let prefix = match name == self.workload {
            true => String::new(),
            false => format!("{name}: "),
        };
        let named = |line: String| format!("{prefix}{line}");
        let downtime = found.downtime.iter().map(|it| format!("Downtime: {it}"));
        let at_risk = found
            .data_at_risk
            .iter()
            .map(|it| format!("Data at risk: {it}"));
        self.steps.extend(downtime.chain(at_risk).map(named));
        self.blockers
            .extend(found.blockers().into_iter().map(named));
        self.warnings
            .extend(found.warnings().into_iter().map(named));
    }

    fn text(&self) -> String {
        let marked = |mark: &'static str, all: &[String]| {
            String::from_iter(all.iter().map(|line| format!("\n{mark} {line}")))
        };

        format!("{}:", self.title)
            + &marked("-", &self.steps)
            + &marked("warning:", &self.warnings)
            + &marked("refused:", &self.blockers)
    }

    /// The members of a Ramen group wait for each other, so all patches are tried as a dry run before the first counts.
    async fn write(
        &self,
        hub: &Hub,
        user: Option<&str>,
    ) -> kube::Result<Vec<(Value, &'static str)>> {
        let patches = self
            .writes
            .iter()
            .filter(|write| matches!(write, Write::Patch(_)));
        let tries = stream::iter(patches).map(|write| write.send(hub, user, "&dryRun=All"));
        let _: Vec<Value> = tries.buffered(CONCURRENCY).try_collect().await?;
        let writes = stream::iter(&self.writes)
            .map(|write| async move { Ok((write.send(hub, user, "").await?, write.done())) });
        writes.buffered(CONCURRENCY).try_collect().await
    }
}

/// How proposals are submitted.
pub struct Submission {
    /// What to ask. None if nothing is at risk.
    pub question: Option<String>,
    pub confirmation: Confirmation,
    pub waiting: WaitOptions,
    pub dry_run: bool,
    /// In a disaster, one workload that cannot fail over must not hold the others back.
    pub skips_blocked: bool,
}

/// Fails if any of them is blocked.
fn refused(proposals: &[Proposal], outcome: &str) -> anyhow::Result<()> {
    let blocked = Vec::from_iter(proposals.iter().filter(|it| !it.blockers.is_empty()));
    if blocked.is_empty() {
        return Ok(());
    }
    let names = words::list_by(&blocked, |proposal| proposal.workload.clone());
    Err(Exit::Refused.because(format!(
        "refused for {names}; see the preview above. {outcome}"
    )))
}

/// Shows the proposals, and fails if they may not be submitted.
pub fn preview(
    hub: &Hub,
    proposals: &[Proposal],
    dry_run: bool,
    skips_blocked: bool,
) -> anyhow::Result<()> {
    let text = Vec::from_iter(proposals.iter().map(Proposal::text)).join("\n\n");
    if dry_run {
        hub.print(
            &json!({ "plans": proposals }),
            &format!("{text}\nNothing was changed."),
        )?;
        return refused(proposals, "This was a dry run");
    }
    output::note(&hub.in_context(&format!("Hub {}\n{text}", hub.cluster.server())));
    if skips_blocked && proposals.iter().any(|it| it.blockers.is_empty()) {
        return Ok(());
    }
    refused(proposals, "Nothing was changed")
}

pub async fn submit(hub: &Hub, proposals: &[Proposal], how: Submission) -> anyhow::Result<()> {
    preview(hub, proposals, how.dry_run, how.skips_blocked)?;
    if how.dry_run {
        return Ok(());
    }
    let ready = Vec::from_iter(proposals.iter().filter(|it| it.blockers.is_empty()));
    if let Some(question) = &how.question {
        how.confirmation.ask(question)?;
    }

    let user = requester::name(&hub.cluster.client).await;
    let (mut written, mut failure) = (Vec::new(), None);
    for proposal in &ready {
        match proposal.write(hub, user.as_deref()).await {
            Ok(objects) => written.extend(objects),
            Err(error) => {
                let advice = format!(
                    "{} may not have been requested, or only in part. Run: {}",
                    proposal.workload,
                    hub.command("status")
                );
                if let Some(earlier) = failure.replace(advise(&hub.failed(error.into()), &advice)) {
                    output::note(&format!("error: {earlier:#}"));
                }
                if !how.skips_blocked {
                    break;
                }
            }
        }
    }
    let followed = match written.is_empty() {
        true => Ok(()),
        false => report(hub, written, how.waiting).await,
    };
    if let Some(failure) = failure {
        followed.unwrap_or_else(|error| output::note(&format!("error: {error:#}")));
        return Err(failure);
    }
    followed?;
    for (words, purpose) in ready.iter().filter_map(|proposal| proposal.next.as_ref()) {
        output::note(&format!("{purpose} Run: {}", hub.command(words)));
    }
    refused(proposals, "The others were requested")
}

async fn report(
    hub: &Hub,
    written: Vec<(Value, &str)>,
    waiting: WaitOptions,
) -> anyhow::Result<()> {
    let (objects, done): (Vec<_>, Vec<_>) = written.into_iter().unzip();
    let lines = (objects.iter().zip(done))
        .map(|(object, done)| format!("{} {done}", progress::shown(object, &objects)));
    let lines = Vec::from_iter(lines).join("\n");
    let again = again(&objects);
    if waiting.wait {
        output::note(&lines);
        return progress::follow(hub, &objects, waiting.timeout, &again).await;
    }
    hub.print_all(&objects, &lines)?;
    output::note(&format!("To follow it, run: {}", hub.command(&again)));
    Ok(())
}

/// The command that waits for what was written.
fn again(objects: &[Value]) -> String {
    if objects.len() > 10 || objects.iter().any(object::is_deleted) {
        return "status --watch".into();
    }
    let is_new = |object: &Value| match text(&object["kind"]) {
        "DisasterInstance" => true,
        "DRPlacementControl" => object["spec"]["action"].is_null(),
        _ => false,
    };
    let goal = if objects.iter().any(is_new) {
        "protected"
    } else {
        "completed"
    };
    format!(
        "wait {} --for {goal}",
        Vec::from_iter(objects.iter().map(reference)).join(" ")
    )
}
