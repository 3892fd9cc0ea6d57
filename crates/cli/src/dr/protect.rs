//! `kubectl dr protect`. The kind of what is named chooses the engine.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::{meta, spelling, words};
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::VmRef;
use farshore_testudo_api::operation::OperationType;
use farshore_testudo_api::{self as testudo_api, DisasterInstance, StorageRepository};
use farshore_workloads::propose::protect::group::{check_joining, check_name};
use farshore_workloads::propose::protect::mappings::Mappings;
use farshore_workloads::propose::protect::namespaces::ProtectNamespaces;
use farshore_workloads::propose::protect::placement::ProtectPlacement;
use farshore_workloads::propose::workload::instance::Operate;
use farshore_workloads::propose::{Intent, Proposal};
use kube::ResourceExt;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::scope::Selector;
use super::submit::{Submission, proposer, submit};
use super::{fleet, sites};
use crate::cluster::name;
use crate::commands::protect::ProtectOptions;
use crate::commands::protect_plan::{self, refusal, with_flag};
use crate::commands::session::Hub;
use crate::commands::{self, group};
use crate::exit::{Exit, advise};
use crate::output;
use crate::rest;

const VMS: &str = "VMs (Site Recovery)";
const NAMESPACES: &str = "Namespaces (Testudo)";

#[derive(clap::Args)]
#[command(
    mut_arg("source", |arg| arg.help("Cluster that runs the VMs or the Placement's application [default for VMs: the zone's primary]")),
    mut_arg("policy", |arg| arg.help("For a Placement, the DRPolicy [default: the only one]; for VMs, the DRBDReplicationPolicy to record")),
    mut_arg("dry_run", |arg| arg.help("Print the preview and change nothing; exits with 4 if it would be refused")),
    mut_arg("selector", |arg| arg.help("Protect the VMs in -n or --namespaces that have these labels, such as tier=gold: a few at a time, and online").conflicts_with("reuse_standby")),
    mut_args(|arg| match arg.get_id().as_str() {
        "selector" | "online" | "copy_dependencies" | "no_copy_dependencies" | "reuse_standby" | "source_node" | "target_node" => arg.help_heading(VMS),
        _ => arg,
    }),
)]
pub struct Protect {
    /// NAMESPACE/VM, or VM with -n; namespace/NAME; placement/NAME with -n; or di/NAME or dg/NAME, to get a standby again after a failover
    #[arg(required_unless_present_any = ["selector", "all"], conflicts_with_all = ["selector", "all"], value_name = "WHAT", value_parser = target)]
    targets: Vec<Target>,
    #[command(flatten)]
    labels: Selector,
    /// For -l and --all: the namespaces of the VMs, separated by commas
    #[arg(long, value_name = "NAMESPACE", value_delimiter = ',', value_parser = name, conflicts_with = "targets", help_heading = VMS)]
    namespaces: Vec<String>,
    /// As -l, for all VMs of the namespaces
    #[arg(long, conflicts_with_all = ["selector", "reuse_standby"], help_heading = VMS)]
    all: bool,
    #[command(flatten)]
    options: ProtectOptions,
    /// Group to put the VMs in; it is created if it does not exist. A VM fails over only with a group
    #[arg(long, value_name = "NAME", value_parser = name, help_heading = VMS)]
    group: Option<String>,
    #[command(flatten)]
    rule: fleet::RuleOptions,
    /// DisasterConfig, which names the two clusters [default: the only one]
    #[arg(long, value_name = "NAME", help_heading = NAMESPACES)]
    disaster_config: Option<String>,
    /// DisasterPolicy that schedules the data sync [default: the config's, or every 15 minutes]
    #[arg(long, value_name = "NAME", help_heading = NAMESPACES)]
    data_sync_policy: Option<String>,
    /// DisasterPolicy that schedules the resource sync [default: the config's, or every 15 minutes]
    #[arg(long, value_name = "NAME", help_heading = NAMESPACES)]
    resource_sync_policy: Option<String>,
    /// Require CSI snapshots, and never copy live files [default: snapshots where the volumes have them]
    #[arg(long, help_heading = NAMESPACES)]
    snapshots: bool,
    /// A StorageClass of the source and its counterpart on the target, such as gp3=ceph [default: as in the Clusters' spec.site]
    #[arg(long, value_name = "SOURCE=TARGET", value_delimiter = ',', value_parser = pair, help_heading = NAMESPACES)]
    storage_class: Vec<(String, String)>,
    /// The same for an IngressClass
    #[arg(long, value_name = "SOURCE=TARGET", value_delimiter = ',', value_parser = pair, help_heading = NAMESPACES)]
    ingress_class: Vec<(String, String)>,
    /// The same for the registry of images, such as registry.east.example=registry.west.example
    #[arg(long, value_name = "SOURCE=TARGET", value_delimiter = ',', value_parser = pair, help_heading = NAMESPACES)]
    registry: Vec<(String, String)>,
    /// Labels of the PVCs to protect, such as app=shop [default: all PVCs of the namespace]
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = label, help_heading = "Placements (Ramen)")]
    pvc_selector: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq)]
enum Target {
    Vm(Name),
    Namespace(String),
    Placement(Name),
    /// A Testudo instance or group.
    Again(Name),
}

fn target(text: &str) -> Result<Target, String> {
    let (kind, rest) = text.split_once('/').unwrap_or_default();
    match kind.split('.').next() {
        Some("namespace" | "namespaces" | "ns") => return Ok(Target::Namespace(name(rest)?)),
        // The prefix keeps a namespace from being read as a kind.
        Some("placement" | "placements") => {
            return format!("drpc/{rest}").parse().map(Target::Placement);
        }
        _ => {}
    }
    let named: Name = text.parse()?;
    match named.kind {
        None | Some(Kind::ProtectionRequest) => Ok(Target::Vm(named)),
        Some(Kind::DisasterInstance | Kind::DisasterGroup) => Ok(Target::Again(named)),
        Some(Kind::ProtectionGroup | Kind::Drpc) => Err(
            "Site Recovery and Ramen protect a workload again by themselves after a failover"
                .into(),
        ),
        Some(_) => {
            Err("expected NAMESPACE/VM, namespace/NAME, placement/NAME, di/NAME or dg/NAME".into())
        }
    }
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let is_plain = |part: &str| !part.contains(['!', '=', ' ']);
    let pair = text
        .split_once('=')
        .filter(|(key, value)| !key.is_empty() && is_plain(key) && is_plain(value));
    pair.map(|(key, value)| (key.into(), value.into()))
        .ok_or("expected KEY=VALUE")
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (source, target) = text.split_once('=').ok_or("expected SOURCE=TARGET")?;
    Ok((source.into(), target.into()))
}

impl Protect {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        self.check_flags(&cx.hub)?;
        if let Some(group) = &self.group {
            check_name("group", group).map_err(|why| refusal(&cx.hub, &why))?;
        }
        if self.all || self.labels.selector.is_some() {
            let (selector, group) = (self.labels.selector.as_deref(), self.group.as_deref());
            return Box::pin(fleet::protect(
                cx,
                (self.namespaces.as_slice(), selector),
                group,
                &self.rule,
                self.options,
            ))
            .await;
        }
        if let Target::Vm(_) = self.targets[0] {
            return self.protect_vms(cx).await;
        }
        let (inventory, mut proposals) = (cx.read().await?, Vec::<Proposal>::new());
        for target in &self.targets {
            let Some(intent) = self.intent(cx, &inventory, target).await? else {
                continue;
            };
            let mut proposal = proposer(&cx.hub, &inventory).propose(&intent).await;
            // Its object does not exist yet, so it is shown under the name that was typed.
            match &intent {
                Intent::ProtectNamespaces(asked) => {
                    proposal.subject = format!("namespace/{}", asked.name)
                }
                Intent::ProtectPlacement(asked) => {
                    proposal.subject = format!("placement/{}/{}", asked.namespace, asked.name)
                }
                _ => {}
            }
            for blocker in &mut proposal.blockers {
                blocker.message = with_flag(blocker);
            }
            if proposals
                .iter()
                .all(|other| other.subject != proposal.subject)
            {
                proposals.push(proposal);
            }
        }
        if proposals.is_empty() {
            return Ok(());
        }
        let names = words::list_by(&proposals, |proposal| {
            inventory.reference(&proposal.subject)
        });
        let how = Submission {
            question: Some(format!("Protect {names}?")),
            confirmation: self.options.confirmation,
            waiting: self.options.waiting,
            dry_run: self.options.dry_run,
            skips_blocked: false,
        };
        submit(&cx.hub, &inventory, &proposals, how).await
    }

    /// A flag of another engine would silently do nothing.
    fn check_flags(&self, hub: &Hub) -> anyhow::Result<()> {
        let (first, options) = (self.targets.first(), &self.options);
        let kind = std::mem::discriminant::<Target>;
        if self
            .targets
            .iter()
            .any(|other| Some(kind(other)) != first.map(kind))
        {
            return Err(Exit::Usage.because("protect one kind of thing at a time"));
        }
        // Without a name, -l or --all selects VMs.
        let is_vm = matches!(first, None | Some(Target::Vm(_)));
        let is_namespace = matches!(first, Some(Target::Namespace(_)));
        let is_placement = matches!(first, Some(Target::Placement(_)));
        let flags = [
            ("--source", options.source.is_some(), is_vm || is_placement),
            ("--policy", options.policy.is_some(), is_vm || is_placement),
            ("--group", self.group.is_some(), is_vm),
            ("--follow", self.rule.follow, first.is_none()),
            ("--online", options.online, is_vm),
            ("--copy-dependencies", options.copy_dependencies, is_vm),
            (
                "--no-copy-dependencies",
                options.no_copy_dependencies,
                is_vm,
            ),
            ("--reuse-standby", options.reuse_standby, is_vm),
            ("--source-node", options.source_node.is_some(), is_vm),
            ("--target-node", options.target_node.is_some(), is_vm),
            (
                "--disaster-config",
                self.disaster_config.is_some(),
                is_namespace,
            ),
            (
                "--data-sync-policy",
                self.data_sync_policy.is_some(),
                is_namespace,
            ),
            (
                "--resource-sync-policy",
                self.resource_sync_policy.is_some(),
                is_namespace,
            ),
            ("--snapshots", self.snapshots, is_namespace),
            (
                "--storage-class",
                !self.storage_class.is_empty(),
                is_namespace,
            ),
            (
                "--ingress-class",
                !self.ingress_class.is_empty(),
                is_namespace,
            ),
            ("--registry", !self.registry.is_empty(), is_namespace),
            (
                "--pvc-selector",
                !self.pvc_selector.is_empty(),
                is_placement,
            ),
        ];
        for (flag, is_given, applies) in flags {
            if is_given && !applies {
                let why = format!("{flag} does not apply to what you named");
                return Err(hub.error(Exit::Usage, &why, "protect --help"));
            }
        }
        Ok(())
    }

    async fn protect_vms(self, cx: &Context) -> anyhow::Result<()> {
        let names = self.targets.into_iter().filter_map(|target| match target {
            Target::Vm(vm) => Some(VmRef::new(&vm.namespace.unwrap_or_default(), &vm.name)),
            _ => None,
        });
        let mut protect = commands::protect::Protect {
            vms: names.collect(),
            options: self.options,
            asks: true,
        };
        let mut globals = cx.scope.globals(&cx.hub.access());
        protect.take_namespace(&mut globals)?;
        let vms = Vec::from_iter(protect.vms.iter().map(VmRef::to_string));
        let (waiting, dry_run) = (protect.options.waiting, protect.options.dry_run);
        let hub = Hub::connect(globals).await?;
        let namespaces = BTreeSet::from_iter(protect.vms.iter().map(|vm| vm.namespace.as_str()));
        fleet::warn_of_other_engines(cx, &Vec::from_iter(namespaces)).await;
        let session = hub.session().await?;
        let mut exists = false;
        if let Some(group) = &self.group {
            let zone = protect_plan::zone_objects(&session).await?;
            let joining = check_joining(&zone, group, &protect.vms, protect.source(&session));
            joining.map_err(|why| refusal(&session, &why))?;
            exists = meta::named(&zone.groups, group).is_some();
            let hint = spelling::hint(group, zone.groups.iter().map(ResourceExt::name_any));
            if !exists && !hint.is_empty() {
                output::note(&format!("warning: {group} would be a new group{hint}."));
            }
            // A member that is not protected yet would keep the others from failing over.
            protect.options.waiting.wait |= exists;
        }
        if let Err(error) = protect.run(&session).await {
            // The engine continues with the VMs, but only this command would group them.
            let (Some(group), Exit::Timeout | Exit::Interrupted) = (&self.group, Exit::of(&error))
            else {
                return Err(error);
            };
            let advice = format!(
                "The VMs are not in the group {group} yet. To add them, repeat this command"
            );
            return Err(advise(&error, &advice));
        }
        if dry_run {
            return Ok(());
        }
        let Some(group) = self.group else {
            let create = hub.command(&format!("group create NAME --vm {}", vms.join(",")));
            output::note(&format!(
                "A VM fails over only with a group. If it has none, run: {create}"
            ));
            return Ok(());
        };
        let members = group::Members {
            group,
            vms,
            waiting,
        };
        match exists {
            true => members.add(&session, None).await,
            false => members.create(&session, false, Duration::ZERO).await,
        }
    }

    /// None if it is protected already.
    async fn intent(
        &self,
        cx: &Context,
        inventory: &Inventory,
        target: &Target,
    ) -> anyhow::Result<Option<Intent>> {
        let unchanged = |why: String| {
            output::note(&format!("{why}; nothing was changed."));
            Ok(None)
        };
        match target {
            Target::Vm(_) => Ok(None),
            Target::Again(name) => {
                let object = inventory.find(name)?;
                if !lacks_standby(inventory, object) {
                    return unchanged(format!("{} has a standby", object.reference));
                }
                let again = Operate::new(&object.id, OperationType::Reprotect);
                Ok(Some(Intent::Operate(again)))
            }
            Target::Namespace(namespace) => {
                let mut instances = inventory
                    .all()
                    .iter()
                    .filter(|o| o.kind == Kind::DisasterInstance);
                if let Some(there) = instances.find(|o| o.protected_namespaces.contains(namespace))
                {
                    return unchanged(format!(
                        "Namespace {namespace} belongs to {}",
                        there.reference
                    ));
                }
                let asked = self.of_namespace(cx, inventory, namespace).await?;
                Ok(Some(Intent::ProtectNamespaces(asked)))
            }
            Target::Placement(Name {
                namespace, name, ..
            }) => {
                let missing = || {
                    Exit::Usage.because(format!(
                        "the namespace of Placement {name} is missing; add -n"
                    ))
                };
                let namespace = namespace
                    .as_deref()
                    .or(cx.scope.namespace())
                    .ok_or_else(missing)?;
                let mut drpcs = inventory.resources.all::<DRPlacementControl>();
                let is_own = |drpc: &DRPlacementControl| {
                    drpc.metadata.namespace.as_deref() == Some(namespace)
                        && drpc.spec.placement_ref.name.as_ref() == Some(name)
                };
                if drpcs.any(is_own) {
                    return unchanged(format!("Placement {namespace}/{name} has a DRPC"));
                }
                Ok(Some(Intent::ProtectPlacement(ProtectPlacement {
                    namespace: namespace.into(),
                    name: name.clone(),
                    policy: self.options.policy.clone(),
                    source: self.options.source.clone(),
                    pvc_labels: self.pvc_selector.iter().cloned().collect(),
                })))
            }
        }
    }

    async fn of_namespace(
        &self,
        cx: &Context,
        inventory: &Inventory,
        namespace: &str,
    ) -> anyhow::Result<ProtectNamespaces> {
        let hub_namespace = cx.scope.namespace().unwrap_or(testudo_api::meta::NAMESPACE);
        let path = rest::collection::<StorageRepository>(hub_namespace);
        let stores = rest::found(rest::list(&cx.hub.cluster.client, &path).await);
        if let Ok(None) = stores {
            anyhow::bail!("Testudo is not installed on this hub");
        }
        if hub_namespace != testudo_api::meta::NAMESPACE && stores?.unwrap_or_default().is_empty() {
            return Err(Exit::Usage.because(format!(
                "the hub's namespace {hub_namespace} has no StorageRepository. Here -n names the namespace for the instance on the hub; leave it out for {}",
                testudo_api::meta::NAMESPACE
            )));
        }
        let mut asked = ProtectNamespaces {
            hub_namespace: hub_namespace.into(),
            name: namespace.into(),
            namespaces: vec![namespace.into()],
            config: self.disaster_config.clone(),
            data_sync_policy: self.data_sync_policy.clone(),
            resource_sync_policy: self.resource_sync_policy.clone(),
            needs_snapshots: self.snapshots,
            mappings: Mappings {
                storage_classes: self.storage_class.clone(),
                ingress_classes: self.ingress_class.clone(),
                registries: self.registry.clone(),
            },
            ..ProtectNamespaces::default()
        };
        let listings = asked.listings(&inventory.resources.objects);
        asked.sites = sites::read(&cx.hub, inventory, listings).await;
        Ok(asked)
    }
}

/// Whether an instance, or a member of a group of instances, has failed over and has no standby yet.
fn lacks_standby(inventory: &Inventory, object: &Object) -> bool {
    let lacks = |member: &Object| {
        let instance = inventory.resource::<DisasterInstance>(member);
        instance.is_ok_and(DisasterInstance::lacks_standby)
    };
    inventory.members(object).chain([object]).any(lacks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_chooses_the_engine() {
        assert!(matches!(target("db01"), Ok(Target::Vm(_))));
        assert!(
            matches!(target("vm/ns/db01"), Ok(Target::Vm(vm)) if vm.namespace.as_deref() == Some("ns"))
        );
        assert_eq!(target("ns/shop"), Ok(Target::Namespace("shop".into())));
        assert!(
            matches!(target("placement/plan/a"), Ok(Target::Placement(p)) if p.namespace.as_deref() == Some("plan"))
        );
        assert!(matches!(target("di/shop"), Ok(Target::Again(_))));
        for wrong in ["pg/shop", "plan/shop", "namespace/a/b", "placement/"] {
            assert!(target(wrong).is_err(), "{wrong}");
        }
        assert!(label("app!=x").is_err() && label("app").is_err());
    }
}
