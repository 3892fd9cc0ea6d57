//! The hub and the zone that a command is about, and what every command does with them.

use std::cell::Cell;
use std::path::PathBuf;

use farshore_common::hub::rebuild::Command;
use farshore_common::{Cause, CauseKind, spelling, words};
use farshore_site_recovery_api::meta::ZONE_NAMESPACE_PREFIX;
use farshore_site_recovery_api::{ProtectionZone, names};
use farshore_workloads::action::Action;
use farshore_workloads::board;
use farshore_workloads::board::objects::namespace_of;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::options::{GlobalOptions, WaitOptions, program};
use super::spelling::{full_reference, pgctl_words, short_reference, words as dr_words};
use super::{config, plugin};
use crate::cluster::{Access, Cluster, host};
use crate::exit::Exit;
use crate::lookup::{self, Lookup};
use crate::output::{self, Confirmation, Format};
use crate::table::{cell, table};
use crate::wait::{self, Limit, Line, Progress, line};
use crate::{rest, time, zone_state};

const FIELD_MANAGER: &str = "?fieldManager=pgctl";

/// A kind of a zone's namespace.
pub trait Kind: Resource<DynamicType = ()> + Serialize + DeserializeOwned {}
impl<K: Resource<DynamicType = ()> + Serialize + DeserializeOwned> Kind for K {}

#[derive(Clone)]
pub struct Hub {
    pub cluster: Cluster,
    pub format: Format,
    globals: GlobalOptions,
    chosen: config::Entry,
    is_aside: bool,
}

impl Hub {
    pub async fn connect(globals: GlobalOptions) -> anyhow::Result<Self> {
        let chosen = config::choose(&globals)?;
        let cluster = chosen.access().connect("the hub").await?;
        Ok(Self {
            cluster,
            format: globals.output,
            globals,
            chosen,
            is_aside: false,
        })
    }

    /// The same connection, as if `-n` had named this namespace.
    pub fn within(&self, namespace: &str) -> Self {
        let mut hub = self.clone();
        hub.globals.namespace = Some(namespace.into());
        hub
    }

    /// The same connection, for a step whose result is not the command's: it is printed as text on stderr.
    pub fn aside(&self) -> Self {
        let mut hub = self.clone();
        hub.is_aside = true;
        hub
    }

    /// Where the hub's address and credential were found.
    pub fn access(&self) -> Access {
        self.chosen.access()
    }

    /// Whether details are left to `-o wide`. `pgctl` always prints them.
    pub fn is_brief(&self) -> bool {
        self.globals.is_dr && self.format != Format::Wide
    }

    /// Whether the tool is `kubectl dr`.
    pub fn is_dr(&self) -> bool {
        self.globals.is_dr
    }

    /// The namespace of `-n`.
    pub fn namespace(&self) -> Option<&str> {
        self.globals.namespace.as_deref()
    }

    /// A command of ours that reaches the same hub and zone when it is pasted.
    pub fn command(&self, words: &str) -> String {
        let typed = &self.globals;
        let path = |file: &Option<PathBuf>| file.as_ref().map(|file| file.display().to_string());
        let (config, kubeconfig) = (path(&typed.config), path(&typed.access.kubeconfig));
        let flags = [
            ("--config", config.as_deref()),
            ("--hub", typed.hub.as_deref()),
            ("--kubeconfig", kubeconfig.as_deref()),
            ("--context", typed.access.context.as_deref()),
            ("--zone", typed.zone.as_deref()),
            ("--namespace", typed.namespace.as_deref()),
        ];
        let is_open = |flag: &str| !words.contains(&format!("{flag} "));
        let flags = plugin::flags(flags.into_iter().filter(|it| is_open(it.0)));
        let tool = if typed.is_dr { plugin::DR } else { program() };
        format!("{tool}{flags} {words}")
    }

    /// The words of an action within this zone, if this tool has a command for it.
    fn words(&self, action: &Action) -> Option<String> {
        if self.globals.is_dr {
            return Some(dr_words(action, &short_reference));
        }
        pgctl_words(action)
    }

    /// The command of an action within this zone. It is one of `kubectl dr` if `pgctl` has none.
    pub fn spell(&self, action: &Action) -> String {
        match self.words(action) {
            Some(words) => self.command(&words),
            None => self.dr_command(&dr_words(action, &full_reference)),
        }
    }

    /// The words that follow an operation of this zone again, for [`Self::follow`].
    pub fn following<K: Kind>(&self, operation: &K) -> String {
        let id = board::objects::id_of(operation);
        self.words(&Action::Follow { id })
            .unwrap_or_else(|| "status".into())
    }

    /// How this tool's commands name a ProtectionGroup.
    pub fn group(&self, name: &str) -> String {
        let kind = if self.globals.is_dr { "pg/" } else { "" };
        format!("{kind}{name}")
    }

    /// A command that only `kubectl dr` has, for the whole hub.
    pub fn dr_command(&self, words: &str) -> String {
        format!("{}{} {words}", plugin::DR, self.kubectl_flags())
    }

    /// A command that a decision proposes.
    pub fn proposed(&self, command: &Command) -> String {
        match command {
            Command::Shared(words) => self.command(words),
            Command::Failover { group, flags } => {
                self.command(&format!("failover {} {flags}", self.group(group)))
            }
            // kubectl takes no flag before a plugin's name.
            Command::Kubectl(words) => match words.strip_prefix("dr ") {
                Some(words) => self.dr_command(words),
                None => format!("kubectl{} {words}", self.kubectl_flags()),
            },
        }
    }

    /// kubectl knows no saved hub.
    fn kubectl_flags(&self) -> String {
        let access = self.access();
        let file = access.kubeconfig.map(|file| file.display().to_string());
        let context = access.context.as_deref();
        plugin::flags([("--context", context), ("--kubeconfig", file.as_deref())])
    }

    /// Its commands reach the hub that will be rebuilt on `site`, if there is one.
    pub fn rebuilt_on(&self, site: Option<&str>) -> Self {
        let mut hub = self.clone();
        if let Some(site) = site {
            // The files of the lost hub need not have that context.
            (hub.globals.config, hub.globals.hub) = (None, None);
            (hub.globals.access.kubeconfig, hub.chosen) = (None, config::Entry::default());
            hub.globals.access.context = Some(site.into());
            hub.chosen.context = Some(site.into());
        }
        hub
    }

    /// An error that ends with the command of these words.
    pub fn error(&self, exit: Exit, why: &str, words: &str) -> anyhow::Error {
        exit.because(format!("{why}. Run: {}", self.command(words)))
    }

    /// Messages of the controllers are written for a reader whose current context is the hub's.
    pub fn in_context(&self, text: &str) -> String {
        plugin::with_context(text, self.chosen.context.as_deref())
    }

    pub fn failed(&self, error: anyhow::Error) -> anyhow::Error {
        let error = self.cluster.failed(error);
        Exit::of(&error).because(self.in_context(&format!("{error:#}")))
    }

    pub fn print(&self, value: &impl Serialize, text: &str) -> anyhow::Result<()> {
        if self.is_aside {
            output::note(&self.in_context(text));
            return Ok(());
        }
        self.format.print(value, &self.in_context(text))
    }

    /// Prints warnings, whose commands reach this hub.
    pub fn warn(&self, warnings: &[String]) {
        for warning in warnings {
            output::note(&format!("warning: {}", self.in_context(warning)));
        }
    }

    /// Prints objects as a `List`, or this text.
    pub fn print_all<K: Serialize>(&self, items: &[K], text: &str) -> anyhow::Result<()> {
        self.print(&output::list(items), text)
    }

    /// Prints objects as a table. The columns of `header` behind a `|` are those of `-o wide`.
    pub fn print_table<K: Kind>(
        &self,
        items: &[K],
        header: &str,
        row: impl Fn(&K) -> Vec<String>,
    ) -> anyhow::Result<()> {
        if items.is_empty() && self.format.is_text() {
            output::note(&format!("No {} found.", K::kind(&())));
            return Ok(());
        }
        let parts = if self.format == Format::Wide { 2 } else { 1 };
        let header = header
            .split(" | ")
            .take(parts)
            .collect::<Vec<_>>()
            .join(" ");
        self.print_all(items, &table(&header, items.iter().map(row)))
    }

    /// Prints what was done to an object, as kubectl does.
    pub fn done<K: Kind>(&self, object: &K, what: &str) -> anyhow::Result<()> {
        self.print(object, &format!("{} {what}", title(object)))
    }

    pub async fn zones(&self) -> kube::Result<Vec<ProtectionZone>> {
        rest::list_as(&self.cluster.client, &ProtectionZone::url_path(&(), None)).await
    }

    async fn list_in<K: Kind>(&self, namespace: &str) -> kube::Result<Vec<K>> {
        rest::list_as(&self.cluster.client, &rest::collection::<K>(namespace)).await
    }

    /// The zone of the flags, else of the named hub, else of the context's namespace, else the only one.
    pub async fn session(&self) -> anyhow::Result<Session> {
        let of_zone = |zone: &Option<String>| zone.as_deref().map(names::zone_namespace);
        let (by_zone, by_namespace) = (of_zone(&self.globals.zone), self.globals.namespace.clone());
        if by_zone.is_some() && by_namespace.is_some() && by_zone != by_namespace {
            return Err(Exit::Usage.because(
                "--zone and -n select different zones. Omit -n, and write VMs as NAMESPACE/NAME",
            ));
        }
        let of_context = Some(self.cluster.config.default_namespace.clone())
            .filter(|n| n.starts_with(ZONE_NAMESPACE_PREFIX));
        if let Some(namespace) = by_zone
            .or(by_namespace)
            .or(of_zone(&self.chosen.zone))
            .or(of_context)
        {
            return self.session_in(&namespace).await;
        }
        let zones = match self.zones().await {
            Err(kube::Error::Api(status)) if status.code == 403 => {
                return Err(Exit::Refused.because(
                    "you lack the permission to list this hub's zones. Select yours with --zone",
                ));
            }
            zones => zones?,
        };
        match zones.as_slice() {
            [zone] => Ok(Session::new(self, zone.clone())),
            [] => anyhow::bail!(
                "no zone found on {}. If that is not the hub, select the hub with --context. To create a zone, run: {}",
                self.cluster.server(),
                self.command("zone create NAME --primary CLUSTER --dr CLUSTER")
            ),
            several => Err(Exit::Usage.because(format!(
                "this hub has several zones ({}). Select one with --zone",
                words::list_by(several, ResourceExt::name_any)
            ))),
        }
    }

    pub async fn session_in(&self, namespace: &str) -> anyhow::Result<Session> {
        let zones: Vec<ProtectionZone> = self.list_in(namespace).await?;
        let Some(zone) = zones
            .into_iter()
            .find(|zone| names::zone_namespace(&zone.name_any()) == namespace)
        else {
            // A user of one zone may not list the others.
            let others = self.zones().await.unwrap_or_default();
            let typed = namespace
                .strip_prefix(farshore_site_recovery_api::meta::ZONE_NAMESPACE_PREFIX)
                .unwrap_or(namespace);
            let hint = spelling::hint(typed, others.iter().map(ResourceExt::name_any));
            anyhow::bail!(
                "no zone found in namespace {namespace} on {}{hint}. If that is not the hub, select the hub with --context. Run: {}",
                self.cluster.server(),
                self.command("zone list")
            );
        };
        Ok(Session::new(self, zone))
    }

    /// Creates an object in its own namespace.
    pub async fn submit<K: Kind>(&self, object: &K) -> anyhow::Result<K> {
        let path = rest::collection::<K>(namespace_of(object)) + FIELD_MANAGER;
        let (client, mut object) = (&self.cluster.client, serde_json::to_value(object)?);
        farshore_client::requester::record(client, &mut object).await;
        Ok(rest::typed(rest::create(client, &path, &object).await?)?)
    }

    /// Merges a change into this very object, not into a later one of its name.
    pub async fn patch<K: Kind>(&self, object: &K, mut change: Value) -> kube::Result<K> {
        change["metadata"]["uid"] = json!(object.uid());
        let path = path(object) + FIELD_MANAGER;
        rest::typed(rest::patch(&self.cluster.client, &path, &change).await?)
    }

    /// [`Self::patch`] of fields of the spec.
    pub async fn set<K: Kind>(&self, object: &K, spec: Value) -> kube::Result<K> {
        self.patch(object, json!({ "spec": spec })).await
    }

    /// [`Self::patch`] of one annotation.
    pub async fn annotate<K: Kind>(&self, object: &K, key: &str, value: &str) -> kube::Result<K> {
        let change = json!({ "metadata": { "annotations": { key: value } } });
        self.patch(object, change).await
    }

    /// With `--wait`, the object when `poll` has found it at its end; else as it is. `again` is the command that shows it.
    pub async fn follow<K: Kind>(
        &self,
        object: K,
        waiting: WaitOptions,
        again: &str,
        poll: impl Fn(&K) -> (Vec<Line>, bool),
    ) -> anyhow::Result<K> {
        if !waiting.wait {
            return Ok(object);
        }
        self.until(waiting.timeout, again, async || {
            let now = rest::find::<K>(&self.cluster.client, &path(&object)).await?;
            let Some(now) = now.filter(|now| now.uid() == object.uid()) else {
                let why = format!("{} was deleted during the wait", title(&object));
                return Err(self.error(Exit::Error, &why, "status"));
            };
            let (mut lines, ended) = poll(&now);
            if let (Some(first), false) = (lines.first_mut(), ended) {
                *first = first.clone().showing(&now);
            }
            let end = ended.then_some(now);
            Ok(Progress { lines, end })
        })
        .await
    }

    /// [`wait::until`], for an operation that continues without this program. The command `again` follows it again.
    pub async fn until<T>(
        &self,
        limit: Limit,
        again: &str,
        poll: impl AsyncFn() -> anyhow::Result<Progress<T>>,
    ) -> anyhow::Result<T> {
        let again = self.command(again);
        let hint =
            format!("Ctrl-C ends the wait, not the operation. To follow it again, run: {again}");
        // A host has its own keyboard.
        let hint = Cell::new((!host::is_present()).then_some(hint));
        let next = format!("Nothing was cancelled. Run: {again}");
        wait::until(&self.cluster, limit, &next, async || {
            let (seen, hint) = (poll().await, hint.take());
            let has_ended = seen.as_ref().is_ok_and(|progress| progress.end.is_some());
            if let Some(hint) = hint.filter(|_| !has_ended) {
                output::note(&hint);
            }
            let mut progress = seen?;
            for why in progress.lines.iter_mut().flat_map(|line| &mut line.why) {
                *why = self.in_context(why);
            }
            Ok(progress)
        })
        .await
    }
}

/// The hub, narrowed to one zone.
pub struct Session {
    hub: Hub,
    pub zone: ProtectionZone,
    pub namespace: String,
}

impl std::ops::Deref for Session {
    type Target = Hub;

    fn deref(&self) -> &Hub {
        &self.hub
    }
}

impl Session {
    fn new(hub: &Hub, zone: ProtectionZone) -> Self {
        Self {
            hub: hub.clone(),
            namespace: zone.namespace().unwrap_or_default(),
            zone,
        }
    }

    pub async fn get_opt<K: Kind>(&self, name: &str) -> kube::Result<Option<K>> {
        let path = rest::path::<K>(&self.namespace, name);
        rest::find(&self.cluster.client, &path).await
    }

    /// Prints where the command acts: hub and zone may come from an old configuration file.
    pub fn announce(&self) {
        output::note(&format!(
            "Zone {} on hub {}",
            self.zone.name_any(),
            self.cluster.server()
        ));
    }

    /// Asks a question about this zone.
    pub fn ask(&self, confirmation: &Confirmation, question: &str) -> anyhow::Result<()> {
        self.announce();
        confirmation.ask(question)
    }

    /// The zone's cluster that is not this one. Fails with [`Exit::Usage`] if the zone has no such cluster.
    pub fn peer_of(&self, cluster: &str) -> anyhow::Result<&str> {
        match self.zone.spec.clusters.as_slice() {
            [one, other] | [other, one] if one.name == cluster => Ok(&other.name),
            all => Err(Exit::Usage.because(format!(
                "zone {} has no cluster {cluster} {}",
                self.zone.name_any(),
                spelling::choices(cluster, all.iter().map(|c| &c.name))
            ))),
        }
    }

    /// A client of a workload cluster, for reads. It takes the permission to read the zone's kubeconfigs.
    pub async fn site(&self, cluster: &str) -> Result<Client, Cause> {
        let spec = self.zone.cluster(cluster).ok_or("it is not in the zone")?;
        zone_state::connect(&self.cluster.client, &host::connector(), &self.zone, spec).await
    }

    /// [`lookup::on_site`] on a cluster of the zone.
    pub async fn look_up(&self, cluster: &str, kind: &str, name: &str) -> Lookup {
        let site = self.site(cluster).await;
        let site = site.map_err(|cause| words::unavailable(cluster, &cause));
        lookup::on_site(site, cluster, kind, name).await
    }

    pub async fn list<K: Kind>(&self) -> anyhow::Result<Vec<K>> {
        Ok(self.list_in(&self.namespace).await?)
    }

    /// An object, or an error that names those that there are.
    pub async fn get<K: Kind>(&self, name: &str) -> anyhow::Result<K> {
        if let Some(found) = self.get_opt(name).await? {
            return Ok(found);
        }
        let others = spelling::choices(
            name,
            self.list::<K>().await?.iter().map(ResourceExt::name_any),
        );
        anyhow::bail!(
            "zone {} has no {} {name} {others}",
            self.zone.name_any(),
            K::kind(&())
        )
    }

    /// Deletes objects and says so; with `--wait`, when they are gone. `why` tells what one still waits for.
    pub async fn delete<K: Kind>(
        &self,
        objects: &[K],
        waiting: WaitOptions,
        again: &str,
        why: impl Fn(&K) -> Option<String>,
    ) -> anyhow::Result<()> {
        for object in objects {
            let only = json!({ "uid": object.uid() });
            rest::delete(&self.cluster.client, &path(object), Some(only)).await?;
        }
        let poll = async || {
            let left = self.again(objects).await?;
            let deleting = |one: &K| line(&title(one), "Deleting", why(one)).showing(one);
            Ok(Progress {
                lines: left.iter().map(deleting).collect(),
                end: left.is_empty().then_some(()),
            })
        };
        if waiting.wait {
            self.until(waiting.timeout, again, poll).await?;
        }
        let what = waiting.outcome("deleted", "is being deleted");
        let lines = Vec::from_iter(objects.iter().map(|one| format!("{} {what}", title(one))));
        self.print_all(objects, &lines.join("\n"))
    }

    /// Those of the objects that still exist, as they are now.
    pub async fn again<K: Kind>(&self, objects: &[K]) -> anyhow::Result<Vec<K>> {
        let mut now: Vec<K> = match objects {
            [one] => Vec::from_iter(rest::find(&self.cluster.client, &path(one)).await?),
            _ => self.list().await?,
        };
        now.retain(|now| objects.iter().any(|one| one.meta().uid == now.meta().uid));
        Ok(now)
    }
}

/// An object to create. The rest of its spec has the defaults.
pub fn draft<K: Kind>(namespace: &str, mut metadata: Value, spec: Value) -> kube::Result<K> {
    metadata["namespace"] = json!(namespace);
    rest::typed(json!({ "metadata": metadata, "spec": spec }))
}

fn path<K: Kind>(object: &K) -> String {
    rest::path::<K>(namespace_of(object), &object.name_any())
}

/// `protectiongroup/shop`.
pub fn title<K: Kind>(object: &K) -> String {
    format!("{}/{}", K::kind(&()).to_lowercase(), object.name_any())
}

pub fn age<K: Kind>(object: &K) -> String {
    cell(object.creation_timestamp().as_ref().map(time::age))
}

/// The message of a condition that is there and not true.
pub fn unmet(all: &[Condition], type_: &str) -> Option<String> {
    board::unmet(all, &[type_]).map(|c| c.message.clone())
}

/// The message of a condition that is true.
pub fn met(all: &[Condition], type_: &str) -> Option<String> {
    board::met(all, &[type_]).map(|c| c.message.clone())
}

/// The error of a workload cluster that cannot be read.
pub fn unreadable(cluster: &str, cause: &Cause) -> anyhow::Error {
    let exit = match cause.kind {
        CauseKind::Unreachable | CauseKind::InvalidCertificate => Exit::Unreachable,
        _ => Exit::Error,
    };
    exit.because(words::unavailable(cluster, cause))
}
