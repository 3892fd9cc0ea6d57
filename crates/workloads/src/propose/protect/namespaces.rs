//! Protecting namespaces with Testudo.

use std::collections::BTreeSet;

use farshore_common::kind::NAMESPACE;
use farshore_common::{meta, object, spelling, text, words};
use farshore_site_recovery_core::kinds::VM;
use farshore_testudo_api::instance::DEFAULT_SCHEDULE;
use farshore_testudo_api::policy::{PolicyState, PolicyType};
use farshore_testudo_api::{Cluster, DisasterConfig, DisasterInstance, DisasterPolicy};
use farshore_testudo_core::modifiers::Direction;
use farshore_testudo_core::sites::Sites;
use kube::Resource;
use serde::Deserialize;
use serde_json::{Value, json};

use super::mappings::Mappings;
use super::vms::{check_namespaces, is_label};
use super::{overlap, snapshots};
use crate::board::HubObjects;
use crate::board::objects::{id, namespace_of};
use crate::board::rows::Engine;
use crate::propose::context::Context;
use crate::propose::proposal::{Blocker, BlockerKind, Proposal, Write};
use crate::propose::request::manifest;
use crate::site_lists::{Listing, SiteLists};
use crate::unprotected::is_workload;

const INSTEAD: &str =
    "To protect the rest of the namespace, write a DisasterInstance with a labelSelector.";

/// A DisasterInstance to create.
#[derive(Clone, Debug, Default)]
pub struct ProtectNamespaces {
    /// Where it is created.
    pub hub_namespace: String,
    pub name: String,
    pub namespaces: Vec<String>,
    /// None for the only one.
    pub config: Option<String>,
    pub data_sync_policy: Option<String>,
    pub resource_sync_policy: Option<String>,
    /// Rules out a live copy.
    pub needs_snapshots: bool,
    /// They go over those that follow from the Clusters' `spec.site`.
    pub mappings: Mappings,
    /// The answers to [`Self::listings`].
    pub sites: SiteLists,
}

impl ProtectNamespaces {
    /// What is read of the sites. Nothing if the input is wrong.
    pub fn listings(&self, objects: &HubObjects) -> Vec<Listing> {
        let (Ok(config), Ok(())) = (self.config(objects), check_namespaces(&self.namespaces))
        else {
            return Vec::new();
        };
        let (source, target) = (&config.spec.source_cluster, &config.spec.target_cluster);
        let namespaces = Vec::from_iter(self.namespaces.iter().map(String::as_str));
        let mut all = snapshots::listings(source, &namespaces);
        all.push(Listing::all(source, NAMESPACE));
        all.extend(self.mappings.listings(source, target, &namespaces));
        for cluster in [source, target] {
            all.extend(Listing::within(cluster, VM, &namespaces));
        }
        all
    }

    fn config<'a>(&self, objects: &'a HubObjects) -> Result<&'a DisasterConfig, Blocker> {
        let all = Vec::from_iter(objects.all::<DisasterConfig>());
        let names = Vec::from_iter(all.iter().map(|config| meta::name(&config.metadata)));
        let missing = |why: String| Blocker::new(BlockerKind::NotFound, why).at("config");
        match (&self.config, all.as_slice()) {
            (Some(given), _) => objects.find("", given).ok_or_else(|| {
                let choices = spelling::choices(given, &names);
                missing(format!("There is no DisasterConfig {given} {choices}."))
            }),
            (None, [only]) => Ok(*only),
            (None, []) => Err(missing(
                "This hub has no DisasterConfig. Create one first, as in docs/testudo/protect.md."
                    .into(),
            )),
            (None, _) => Err(Blocker::invalid(
                "config",
                format!("Choose the DisasterConfig: {}.", words::list(&names)),
            )),
        }
    }

    fn check_input(&self) -> Result<(), Blocker> {
        check_namespaces(&self.namespaces)?;
        if BTreeSet::from_iter(&self.namespaces).len() < self.namespaces.len() {
            return Err(Blocker::invalid(
                "namespaces",
                "Name each namespace only once.",
            ));
        }
        if !text::is_name(&self.name) || !is_label(&self.hub_namespace) {
            let why = "The name of an instance has lower-case letters, digits, '-' and '.', with a letter or digit at both ends.";
            return Err(Blocker::invalid("name", why));
        }
        self.mappings.check_input()
    }

    /// Adds the step of each sync, and the policies that were chosen.
    fn add_syncs(
        &self,
        policies: &[DisasterPolicy],
        config: &DisasterConfig,
        proposal: &mut Proposal,
        spec: &mut Value,
    ) {
        let config = &config.spec;
        for (type_, field, given, default) in [
            (
                PolicyType::DataSync,
                "dataSyncPolicy",
                &self.data_sync_policy,
                &config.data_sync_policy,
            ),
            (
                PolicyType::ResourceSync,
                "resourceSyncPolicy",
                &self.resource_sync_policy,
                &config.resource_sync_policy,
            ),
        ] {
            let mut schedule = format!("{DEFAULT_SCHEDULE:?}");
            if let Some(name) = given.as_deref().or(text::given(default)) {
                let usable = policies.iter().filter(|policy| {
                    // The config's own policy is no input of this request.
                    policy.spec.type_ == type_
                        && (policy.spec.state == PolicyState::Enabled || given.is_none())
                });
                let usable = Vec::from_iter(usable);
                let Some(policy) = usable
                    .iter()
                    .find(|policy| meta::name(&policy.metadata) == name)
                else {
                    let names = usable.iter().map(|policy| meta::name(&policy.metadata));
                    let why = format!(
                        "Namespace {} has no enabled DisasterPolicy {name} of the type {type_} {}.",
                        self.hub_namespace,
                        spelling::choices(name, names)
                    );
                    proposal.blockers.push(Blocker::invalid(field, why));
                    continue;
                };
                schedule = format!("{:?} ({name})", policy.spec.schedule);
                if policy.spec.state != PolicyState::Enabled {
                    let warning =
                        format!("DisasterPolicy {name} is disabled, so it starts no {type_}.");
                    proposal.warnings.push(warning);
                }
            }
            if let Some(given) = given {
                spec[field] = json!(given);
            }
            proposal.steps.push(format!(
                "Run a {type_} to {} now, and then at {schedule}.",
                config.target_cluster
            ));
        }
    }

    /// Why a namespace cannot be protected. The hub would accept it, and the instance would never sync.
    fn obstacle(
        &self,
        objects: &HubObjects,
        instances: &[DisasterInstance],
        config: &DisasterConfig,
        namespace: &str,
    ) -> Option<String> {
        let is_rival = |other: &&DisasterInstance| {
            let is_this = namespace_of(*other) == self.hub_namespace
                && meta::name(&other.metadata) == self.name
                && other.spec.namespaces == self.namespaces;
            !is_this
                && other.spec.config == meta::name(&config.metadata)
                && other.spec.namespaces.iter().any(|name| name == namespace)
        };
        let elsewhere = objects.all::<DisasterInstance>();
        let elsewhere = elsewhere.filter(|other| namespace_of(*other) != self.hub_namespace);
        if let Some(other) = instances.iter().chain(elsewhere).find(is_rival) {
            let other = meta::name(&other.metadata);
            return Some(format!(
                "DisasterInstance {other} already protects namespace {namespace}."
            ));
        }
        if let Some((engine, names)) = overlap::others(objects, namespace, Engine::Testudo).first()
        {
            return Some(format!(
                "{} protects {names} in namespace {namespace}, and the syncs would fail rather than overwrite that standby. {INSTEAD}",
                engine.title()
            ));
        }
        let (source, target) = (&config.spec.source_cluster, &config.spec.target_cluster);
        for cluster in [source, target] {
            let vms = self
                .sites
                .index(cluster, VM)
                .unwrap_or_default()
                .into_values();
            let own = vms.filter(|vm| object::namespace(*vm) == namespace && is_workload(vm));
            let own = Vec::from_iter(own.map(object::path));
            if !own.is_empty() {
                return Some(format!(
                    "Testudo cannot protect VMs, and would leave out {} of {cluster}. {INSTEAD}",
                    words::list(&own)
                ));
            }
        }
        self.sites.missing(source, NAMESPACE, namespace)
    }
}

pub(in crate::propose) fn propose(cx: &Context, asked: &ProtectNamespaces) -> Proposal {
    let (place, names) = (asked.hub_namespace.as_str(), words::list(&asked.namespaces));
    let subject = id::<DisasterInstance>(place, &asked.name);
    let mut proposal = Proposal::new(&subject, format!("Protect namespace {names} with Testudo"));
    let config = match asked.check_input().and_then(|()| asked.config(cx.objects)) {
        Ok(config) => config,
        Err(blocker) => return proposal.blocked(blocker),
    };
    // The board may lack an instance that was created a moment ago.
    let listed = (
        cx.answers
            .list::<DisasterPolicy>(&DisasterPolicy::url_path(&(), Some(place))),
        cx.answers
            .list::<DisasterInstance>(&DisasterInstance::url_path(&(), Some(place))),
    );
    let (policies, instances) = match listed {
        (Ok(policies), Ok(instances)) => (policies, instances),
        (Err(blocker), _) | (_, Err(blocker)) => return proposal.blocked(blocker),
    };
    let (source, target) = (&config.spec.source_cluster, &config.spec.target_cluster);
    proposal.title = format!("Protect namespace {names} of {source} with Testudo");
    let chosen = meta::name(&config.metadata);
    let mut spec = json!({ "config": chosen, "namespaces": asked.namespaces });
    let plain = DisasterInstance::deserialize(json!({ "metadata": {}, "spec": spec }));
    if asked.needs_snapshots {
        spec["syncFromSnapshots"] = json!(true);
    }
    asked.add_syncs(&policies, config, &mut proposal, &mut spec);
    proposal.steps.push(format!(
        "Delete an object on {target} when it is deleted on {source}, except PVCs (spec.propagateDeletions)."
    ));
    proposal.warnings.push(format!(
        "The syncs write into namespace {names} on {target}, and overwrite its volumes there. Its load balancers are created there too."
    ));
    for namespace in &asked.namespaces {
        let obstacle = asked.obstacle(cx.objects, &instances, config, namespace);
        proposal
            .blockers
            .extend(obstacle.map(|why| Blocker::conflict(why).at("namespaces")));
    }
    if meta::named(&instances, &asked.name)
        .is_some_and(|other| other.spec.namespaces != asked.namespaces)
    {
        let why = format!(
            "DisasterInstance {} exists, for other namespaces.",
            asked.name
        );
        proposal.blockers.push(Blocker::conflict(why).at("name"));
    }
    let mut pairs = cx.board.pairs.iter();
    let pair = pairs.find(|pair| pair.engine == Engine::Testudo && pair.name == chosen);
    for cluster in pair
        .map(|pair| cx.board.unreachable(&pair.id))
        .unwrap_or_default()
    {
        proposal.warnings.push(format!(
            "Cluster {cluster} is unreachable, so the first sync waits."
        ));
    }
    for (cluster, doubt) in [(source, "exists and has"), (target, "has")] {
        if let Err(why) = asked.sites.index(cluster, VM) {
            proposal.warnings.push(format!(
                "Make sure that the namespace {doubt} no VM on {cluster}, which was not read: {why}."
            ));
        }
    }
    if let Ok(plain) = &plain {
        snapshots::add(
            &mut proposal,
            (&asked.sites, source),
            plain,
            asked.needs_snapshots,
        );
    }
    let sites = Sites::new(cx.objects.all::<Cluster>());
    let direction = Direction {
        source,
        target,
        forward: true,
    };
    asked
        .mappings
        .add(&mut proposal, &asked.sites, &sites, direction);
    if let Some(policy) = asked.mappings.policy() {
        spec["restorePolicy"] = policy;
    }
    let metadata = json!({ "namespace": place, "name": asked.name });
    let write = Write::Create(manifest::<DisasterInstance>(metadata, spec));
    if proposal.blockers.is_empty() {
        match cx.answers.dry_run(&write) {
            Ok(warnings) => proposal.warnings.extend(warnings),
            Err(blocker) => proposal.blockers.push(blocker),
        }
    }
    proposal.writes.push(write);
    proposal
}
