//! The plan of a rebuild, as data. Each engine's `core` makes its own from what it reads; `kubectl dr recover` shows and executes
//! them all. No plan changes a role.

mod reads;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

pub use self::reads::{Address, Facts, Place, Query};
pub use self::steps::{Decision, Object, Operator, Step, Then};
use super::{Record, Refusal, Stored, portable};
pub use crate::kind::{CLUSTER_ROLE_BINDING, DEFINITION};
use crate::kind::{DEPLOYMENT, Kind, NAMESPACE, SECRET, kind};
use crate::object::{items, name, namespace, text};
use crate::text::is_name;
use crate::{ObjectRef, Seen};

const TOKEN: Kind = kind("v1", "TokenRequest", "serviceaccounts/token");
/// The manual's page.
pub const PAGE: &str = "docs/operations/losing-the-hub.md";

/// What no site has a copy of.
pub const NEVER_RESTORED: &str =
    "earlier failovers, tests and runs; your own AppBackups; GitOps objects; most Helm values";

/// The clusters of a rebuild.
#[derive(Clone, Debug)]
pub struct Situation {
    /// The identity of the cluster that becomes the hub.
    pub hub: String,
    /// Its record.
    pub record: Record,
    /// The sites that have responded.
    pub sites: Vec<Site>,
    /// The time.
    pub now: Timestamp,
}

/// A site that has responded.
#[derive(Clone, Debug)]
pub struct Site {
    /// How the user has named it.
    pub name: String,
    /// UID of its namespace kube-system.
    pub uid: String,
    /// Whether it is reached with a zone's own kubeconfig, which a hub can use as it is.
    pub has_zone_credential: bool,
}

impl Situation {
    /// Each site with its place.
    pub fn places(&self) -> impl Iterator<Item = (Place, &Site)> {
        (self.sites.iter().enumerate()).map(|(at, site)| (Place::Site(at), site))
    }
}

/// Plans one engine's rebuild. An error is about the cluster that becomes the hub, and refuses the whole command.
pub type Planner = fn(&Facts, &Situation) -> Result<Rebuild, String>;

/// A command that a rebuild proposes. The tool adds its name and the flags that reach the new hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Arguments that `kubectl dr` and `pgctl` both take.
    Shared(String),
    /// The failover of a ProtectionGroup, which the two name differently.
    Failover { group: String, flags: String },
    /// The arguments of kubectl.
    Kubectl(String),
}

/// One engine's rebuild.
#[derive(Debug, Default)]
pub struct Rebuild {
    /// What is rebuilt, such as `Testudo` or `zone metro`.
    pub name: String,
    /// The sites that have the engine, with its name for each. Without any there is nothing to rebuild.
    pub sites: Vec<(Place, String)>,
    /// All clusters that the copies name.
    pub clusters: BTreeSet<String>,
    /// The lowest epoch at which the hub may take these sites.
    pub epoch: i64,
    /// What was found, such as `2 instances`.
    pub found: String,
    /// The header of a table of the workloads, and its rows.
    pub table: (&'static str, Vec<Vec<String>>),
    /// The restored objects, for the user to see. None is a Secret.
    pub manifests: Vec<Value>,
    /// The images that the operator will run besides its own.
    pub images: Vec<String>,
    /// The clusters that were not read, and from which a failover would bring workloads back.
    pub stranded: BTreeSet<String>,
    /// What is not brought back beyond [`NEVER_RESTORED`], a phrase each.
    pub not_restored: Vec<String>,
    /// A sentence each.
    pub warnings: Vec<String>,
    /// Whether a site still runs a workload that has failed over, and will stop it.
    pub stops: bool,
    /// Why this engine cannot be rebuilt. The others still can.
    pub refusal: Option<String>,
    /// What is done, in this order.
    pub steps: Vec<Step>,
    /// What to tell the user afterwards, a sentence each.
    pub next: Vec<(String, Option<Command>)>,
}

/// Refuses a cluster that was replaced as the hub, and still has its state.
pub fn earlier_hub(engine: &str) -> String {
    format!(
        "this cluster has the {engine} objects of an earlier hub, whose roles may be outdated. Select another cluster with --context, or remove them first ({PAGE}#move-the-hub)"
    )
}

impl Rebuild {
    /// The empty plan of an engine.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    /// Whether a cluster is among the sites.
    pub fn has_read(&self, cluster: &str) -> bool {
        self.sites.iter().any(|(_, read)| read == cluster)
    }

    /// The clusters that were not read.
    pub fn lost(&self) -> impl Iterator<Item = &String> {
        self.clusters.iter().filter(|it| !self.has_read(it))
    }

    /// Refuses this engine. The first reason counts.
    pub fn refuse(&mut self, why: impl Into<String>) {
        self.refusal.get_or_insert(why.into());
    }

    /// Refuses this engine if a copy on this site has a newer format, and returns whether it has.
    pub fn refuse_newer(&mut self, site: &Site, copy: &Stored) -> bool {
        let Err(newer) = crate::migrate::check(copy.format) else {
            return false;
        };
        self.refuse(format!(
            "the hub's copy on {} {newer}. Rebuild the hub with the release that wrote it",
            site.name
        ));
        true
    }

    /// Notes the epoch that a site needs, given what [`super::Access::check`] has said of its claim and its copy.
    pub fn must_exceed(
        &mut self,
        claimed: i64,
        copy: Option<&Stored>,
        access: Result<(), Refusal>,
    ) {
        let seen = claimed.max(copy.map_or(0, |copy| copy.writer.epoch));
        self.epoch = (self.epoch).max(seen.saturating_add(access.is_err().into()));
    }

    /// A site that has an engine's objects must not look like one without that engine.
    pub fn warn_of_missing_copy(&mut self, site: &Site, what: &str) {
        self.warnings.push(format!(
            "{} has no readable copy of {what}, so that cannot be rebuilt from this site. See {PAGE}#what-the-sites-keep",
            site.name
        ));
    }

    /// An object of a copy, if it is of one of these kinds and in that kind's namespace. Any other is left out, with a warning.
    pub fn admit(&mut self, copied: &Value, allowed: &[(Kind, &str)]) -> Option<Object> {
        let is_allowed = |(kind, home): &&(Kind, &str)| {
            (text(&copied["apiVersion"]), text(&copied["kind"])) == (kind.api_version, kind.kind)
                && namespace(copied) == *home
                && (home.is_empty() || is_name(home))
                && is_name(name(copied))
        };
        let Some((kind, _)) = allowed.iter().find(is_allowed) else {
            let object = ObjectRef::new(text(&copied["kind"]), namespace(copied), name(copied));
            self.warnings.push(format!(
                "The copy has {object}, which does not belong there. It is left out."
            ));
            return None;
        };
        Some(Object::new(*kind, portable(copied, |_| true, |_| true)))
    }

    /// Creates CRDs, and waits until they are served.
    pub fn define(&mut self, definitions: &[CustomResourceDefinition]) {
        let objects = Vec::from_iter(
            definitions
                .iter()
                .map(|it| Object::new(DEFINITION, json!(it))),
        );
        let addresses = Vec::from_iter(objects.iter().map(Object::address));
        self.steps.push(Step::Create("CRDs", objects));
        self.steps.push(Step::wait("CRDs are served", move |facts| {
            let is_pending = |address: &&Address| {
                let stored = facts.get::<CustomResourceDefinition>(address);
                let status = stored.present().and_then(|it| it.status.as_ref());
                let mut conditions = status.into_iter().flat_map(|it| &it.conditions).flatten();
                !conditions.any(|it| it.type_ == "Established" && it.status == "True")
            };
            // All of them, so that they are read in one round.
            let pending = Vec::from_iter(addresses.iter().filter(is_pending));
            Some(format!("{} is not established", pending.first()?.name))
        }));
    }

    /// The namespace in which an operator runs on the hub. Any namespace's user can create a Deployment of its name.
    pub fn installed(facts: &Facts, operator: &str) -> Option<String> {
        let homes = facts.homes(Place::Hub, operator).unwrap_or_default();
        homes.into_iter().find(|home| {
            let deployment = Place::Hub.object(DEPLOYMENT, home, operator);
            facts.get::<IgnoredAny>(&deployment).present().is_some()
        })
    }

    /// Installs an operator unless it runs, and returns its namespace. `secrets` are namespaces on the sites that may have
    /// its pull Secrets.
    pub fn install(&mut self, facts: &Facts, operator: Operator, secrets: &[Address]) -> String {
        if let Some(home) = Self::installed(facts, operator.name) {
            return home;
        }
        let home = operator.namespace.clone();
        if !is_name(&home) {
            self.refuse(format!(
                "the copy names the namespace {home:?}, which is no valid name"
            ));
        }
        self.steps.push(Step::Namespace(home.clone()));
        self.pull_secrets(facts, &operator.values, &home, secrets);

        self.steps.push(Step::Install(operator));
        home
    }

    /// As [`Self::install`], for an operator that serves only the namespace that it runs in.
    pub fn install_in_place(&mut self, facts: &Facts, operator: Operator, secrets: &[Address]) {
        let wanted = operator.namespace.clone();
        let home = self.install(facts, operator, secrets);
        if home != wanted {
            self.refuse(format!(
                "{}'s operator serves the namespace {home}, but the lost hub used {wanted}. Install it there",
                self.name
            ));
        }
    }

    /// Copies the Secrets of the value `imagePullSecrets`: the sites pull from the same registry.
    pub fn pull_secrets(&mut self, facts: &Facts, values: &Value, home: &str, from: &[Address]) {
        for wanted in items(&values["imagePullSecrets"]) {
            let name = wanted.as_str().unwrap_or(text(&wanted["name"]));
            self.copy_secret(facts, (home, name), from, "to pull images");
        }
    }

    /// Copies a Secret to the hub from the first of these namespaces that has one of its name.
    pub fn copy_secret(
        &mut self,
        facts: &Facts,
        (home, name): (&str, &str),
        from: &[Address],
        purpose: &str,
    ) {
        let found = from.iter().find_map(|all| {
            let secret = facts.get::<Secret>(&all.place.object(SECRET, &all.namespace, name));
            let secret = secret.present()?;
            Some(json!({ "type": secret.type_, "data": secret.data }))
        });
        self.secret(facts, (home, name), found, purpose);
    }

    /// Creates a Secret with these fields, unless the hub has it. Without them, it is named as not restored.
    pub fn secret(
        &mut self,
        facts: &Facts,
        (home, name): (&str, &str),
        fields: Option<Value>,
        purpose: &str,
    ) {
        let address = Place::Hub.object(SECRET, home, name);
        if !is_name(name) || facts.get::<IgnoredAny>(&address).present().is_some() {
            return;
        }
        let Some(mut secret) = fields else {
            let reference = address.reference();
            return (self.not_restored)
                .push(format!("{reference}, which is needed {purpose}: create it"));
        };
        secret["metadata"] = json!({ "name": name, "namespace": home });
        let secret = Object::new(SECRET, secret);
        self.steps.push(Step::Create("Secrets", vec![secret]));
    }

    /// Issues a token of a site's ServiceAccount, unless the hub's Secret has this key. Returns whether it does.
    pub fn token(&mut self, facts: &Facts, account: Address, secret: Value, key: &str) -> bool {
        let secret = Object::new(SECRET, secret);
        let stored = facts.get::<Secret>(&secret.address());
        let data = stored.present().and_then(|it| it.data.as_ref());
        if data.is_some_and(|data| data.contains_key(key)) {
            return false;
        }
        if facts.get::<IgnoredAny>(&account) == Seen::Absent {
            let site = self.sites.iter().find(|(place, _)| *place == account.place);
            let missing = account.reference().on(site.map_or("", |(_, name)| name));
            self.refuse(format!(
                "{missing} does not exist, so no token can be issued. Create it, or store a kubeconfig in the key {key} of {}",
                secret.address().reference()
            ));
        }
        let key = key.into();
        self.steps.push(Step::Token {
            account,
            secret,
            key,
        });
        true
    }

    /// The hub's namespaces that the steps write to.
    pub fn namespaces(&self) -> BTreeSet<&str> {
        let all = self.steps.iter().flat_map(|step| match step {
            Step::Namespace(name) => vec![name.as_str()],
            Step::Install(operator) => vec![operator.namespace.as_str()],
            Step::Create(_, all) => all.iter().map(|it| namespace(&it.manifest)).collect(),
            Step::Hold { object, .. } | Step::Token { secret: object, .. } => {
                vec![namespace(&object.manifest)]
            }
            _ => Vec::new(),
        });
        all.filter(|name| !name.is_empty()).collect()
    }

    /// Refuses the engine if the caller lacks a permission for its steps, so that a dry run ends as the real one.
    pub fn check_permissions(&mut self, facts: &Facts, situation: &Situation) {
        let needed = self.steps.iter().flat_map(|step| match step {
            Step::Install(_) => vec![("create", Place::Hub.all(CLUSTER_ROLE_BINDING, ""))],
            Step::Namespace(name) => {
                let namespace = Place::Hub.object(NAMESPACE, "", name);
                let is_new = facts.get::<IgnoredAny>(&namespace).is_absent();
                Vec::from_iter(is_new.then(|| ("create", namespace.collection())))
            }
            Step::Create(_, all) => (all.iter().take(1))
                .map(|it| ("create", it.address().collection()))
                .collect(),
            Step::Hold { object, .. } => vec![("create", object.address().collection())],
            Step::ZoneCredential { site, secret, .. } => {
                let is_given = situation
                    .sites
                    .get(*site)
                    .is_some_and(|it| it.has_zone_credential);
                let is_issued = !is_given && facts.get::<IgnoredAny>(secret).is_absent();
                Vec::from_iter(
                    is_issued.then(|| ("create", Place::Site(*site).all(CLUSTER_ROLE_BINDING, ""))),
                )
            }
            Step::Epoch { object, .. } => vec![("patch", object.clone())],
            Step::Token { account, .. } => {
                let kind = TOKEN;
                vec![(
                    "create",
                    Address {
                        kind,
                        ..account.clone()
                    },
                )]
            }
            _ => Vec::new(),
        });
        // One object stands for its kind: a hub may have hundreds of namespaces.
        let needed = BTreeMap::from_iter(needed.map(|(verb, it)| ((it.place, it.kind, verb), it)));
        let denied =
            (needed.iter()).filter(|((.., verb), address)| !facts.may(None, verb, address));
        if let Some(((place, kind, verb), _)) = Vec::from_iter(denied).first() {
            let cluster = situation.places().find(|(at, _)| at == place);
            self.refuse(format!(
                "you may not {verb} {} on {}. Use an administrator's context",
                kind.plural,
                cluster.map_or("the hub", |(_, site)| &site.name)
            ));
        }
    }
}
