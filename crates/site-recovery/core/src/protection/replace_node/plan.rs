//! Whether a replica can leave its node now, how, and for which node. Nothing stops before this has passed.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use farshore_common::last_copy::{self, Discard, OtherCopy};
use farshore_common::progress::rounded;
use farshore_common::{Cause, Problem, Seen, conditions, meta, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::resource::STRICT_MODE;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::protection_request::ProtectionPhase;

use super::{PRIMARY, STANDBY, claims, current, may_be_replaced, named_node, node, resync};
use crate::activity::{Activities, Activity, Running};
use crate::drbd::link_test;
use crate::drbd::node_move::{NodeMove, Place, Stage};
use crate::drbd::sync::Link;
use crate::placement::{self, Load, Misfit, Node, OUT_OF_SERVICE, Topology};
use crate::protection::context::RequestContext;
use crate::protection::manifest::originals::Originals;
use crate::protection::pair::health::{self, Health};
use crate::protection::pair::{backing, marks, shared_storage};
use crate::protection::{Side, Site, roles};
use crate::zone::network::Cidr;

/// How a replica leaves its node.
pub(super) enum Plan {
    /// By these stages.
    Move(Box<NodeMove>),
    /// A standby is discarded with its lost node, and placed like a new one.
    Abandon,
}

/// Why it does not.
pub(super) enum Obstacle {
    /// The request stays, and is tried again.
    Wait(Problem),
    /// The request is dropped: it must not stop a VM at some later time.
    Refuse(Problem),
}

/// The plan for this value of the annotation.
pub(super) fn of(
    ctx: &RequestContext,
    value: &str,
    health: &Health,
    epoch: i64,
) -> Result<Plan, Obstacle> {
    let named = named_node(value);
    let (role, cluster) = match value.starts_with(PRIMARY) {
        true => ("primary", ctx.source),
        false => ("standby", ctx.target),
    };
    let side = ctx.side(cluster);
    let fact = format!("The {role} of VM {} cannot leave node {named}", ctx.vm);
    if let Some(bound) = health::node(side).filter(|bound| *bound != named) {
        let mut problem = Problem::new(
            format!("The {role} is not on node {named}"),
            format!("it is on node {bound}"),
        );
        if health::node(ctx.s) == Some(named) {
            problem = problem
                .advise("That node has the primary, whose move restarts the VM")
                .run(ctx.annotate_command(annotations::REPLACE_NODE, &format!("{PRIMARY}{named}")));
        }
        return Err(Obstacle::Refuse(problem));
    }
    if let Some(cause) = side.unknown() {
        return Err(Obstacle::Wait(ctx.unreachable(fact, cluster, cause)));
    }
    let site = side.site.present();
    let bound = side
        .resource
        .present()
        .and_then(|it| Some((it, place(it)?)));
    let (Some(site), Some((resource, from))) = (site, bound) else {
        return Err(Obstacle::Wait(Problem::new(
            fact,
            "it is not bound to a node yet",
        )));
    };
    let replica = Replica {
        ctx,
        side,
        site,
        resource,
        from,
        fact,
        wanted: super::activity(value),
    };
    // After a split brain, each replica holds what the other lacks.
    if health.split_brain && !(ctx.t.is_node_lost() && ctx.keeps().as_deref() == Some(ctx.source)) {
        return replica.refuse(
            "the VM is in split brain",
            "Choose which data to keep first",
        );
    }
    // A name without its role is for a node that is lost or retired, and must not move a healthy standby.
    let phase = ctx.seen.request.status.as_ref().and_then(|it| it.phase);
    let is_retired = phase == Some(ProtectionPhase::Protected)
        && node(side, named).is_some_and(|it| it.cordoned);
    if value == named && !side.is_node_lost() && !is_retired {
        let problem = replica
            .problem("the node is neither reported lost, nor cordoned with its replica in sync")
            .advise("To move it anyway, name its role")
            .run(ctx.annotate_command(annotations::REPLACE_NODE, &format!("{STANDBY}{named}")));
        return Err(match health.connected {
            Some(true) => Obstacle::Refuse(problem),
            _ => Obstacle::Wait(problem),
        });
    }
    match cluster == ctx.source {
        true => replica.primary(health),
        false => {
            let plan = replica.standby(epoch)?;
            replica.check_last_copy(&plan)?;
            Ok(plan)
        }
    }
}

fn place(resource: &DRBDResource) -> Option<Place> {
    Some(Place {
        node: resource.spec.node_name.clone()?,
        hostname: placement::hostname(resource)?.into(),
        address: resource.spec.local.as_ref()?.address.clone(),
    })
}

/// The replica that is to move.
struct Replica<'a> {
    ctx: &'a RequestContext<'a>,
    side: &'a Side,
    site: &'a Site,
    resource: &'a DRBDResource,
    from: Place,
    /// How each refusal begins.
    fact: String,
    wanted: Activity,
}

/// Why each of the other nodes is not eligible.
type Misfits<'a> = Vec<(&'a Node, Misfit)>;

impl<'a> Replica<'a> {
    fn primary(&self, health: &Health) -> Result<Plan, Obstacle> {
        let ctx = self.ctx;
        let instead = match self.side.is_node_lost() {
            true => format!(
                "Use an unplanned failover to {}, then replace the node",
                ctx.target
            ),
            false => format!(
                "Fail its group over to {}, move the standby off this node, and fail back",
                ctx.target
            ),
        };
        let to = match self.choose(&self.topologies(|_| true)) {
            Ok(to) => to,
            Err(_) if self.choose(&[]).is_ok() => {
                return self.refuse("no other eligible node can attach its volumes", &instead);
            }
            Err(misfits) => return self.no_node(misfits),
        };
        let originals = self.side.vm.present().and_then(Originals::of);
        if originals.is_some_and(|it| it.hostname.as_ref() == Some(&self.from.hostname)) {
            return self.refuse(
                "the VM's own spec.template.spec.nodeSelector names this node",
                &instead,
            );
        }
        if self.is_silent() {
            let taint = format!(
                "kubectl --context {} taint node {} {OUT_OF_SERVICE}=nodeshutdown:NoExecute",
                ctx.source, self.from.node
            );
            let problem = self
                .problem("the node or its agent is not reporting, and may still write to the disks")
                .advise("Repair the node. Or make sure that it is powered off, declare that, and try again");
            return Err(Obstacle::Refuse(problem.run(taint)));
        }
        self.check_movable()?;
        // If the move fails, the standby is the VM's other way back.
        if self.side.runs() && !self.is_off() && (!health.in_sync || health::is_agent_down(ctx.t)) {
            return self.refuse(
                "its standby is not in sync",
                "Try again when the request is Protected",
            );
        }
        Ok(self.start(to, Stage::Stopping, BTreeSet::new()))
    }

    fn standby(&self, epoch: i64) -> Result<Plan, Obstacle> {
        let ctx = self.ctx;
        if !resync::primary_has_the_data(ctx, epoch) {
            return self.wait(format!(
                "the disks on {} are not Primary and UpToDate",
                ctx.source
            ));
        }
        let attachable = self.choose(&self.topologies(|_| true));
        if self.side.is_node_lost() {
            if let Some(other) = self.discard_blocker() {
                return Err(Obstacle::Wait(
                    self.problem(other.cause()).advise(other.advice()),
                ));
            }
            let lacks_port = |(_, misfit): &(&Node, Misfit)| matches!(misfit, Misfit::PortTaken(_));
            return match (attachable, self.choose(&[])) {
                (Ok(to), _) if self.is_off() && self.check_movable().is_ok() => {
                    Ok(self.start(to, Stage::Stopping, BTreeSet::new()))
                }
                // The replica would be discarded for nothing. Placement waits for the end of other causes.
                (_, Err(misfits)) if misfits.iter().any(lacks_port) => self.no_node(misfits),
                (_, Err(_)) => Ok(Plan::Abandon),
                (_, Ok(_)) => self
                    .choose_with_originals(Vec::new())
                    .map(|_| Plan::Abandon),
            };
        }
        if self.is_silent() {
            return self.wait("the node or its agent is not reporting");
        }
        self.check_movable()?;
        let plan = match attachable {
            Ok(to) => self.start(to, Stage::Stopping, BTreeSet::new()),
            Err(_) => self.resync()?,
        };
        if ctx.seen.is_strict() && !ctx.allows_single_site() {
            let problem = self
                .problem("strict mode would suspend the VM's writes")
                .advise("Allow one copy for the time of the move, and try again")
                .run(ctx.annotate_command(annotations::ALLOW_SINGLE_SITE, "true"));
            return Err(Obstacle::Refuse(problem));
        }
        if ctx.s.options().strict || conditions::is_true(ctx.s.conditions(), STRICT_MODE) {
            return self.wait("strict mode has not ended yet");
        }
        Ok(plan)
    }

    /// New claims need the names of the old ones, and only those that were created for this request are ours to delete.
    fn is_original(&self, name: &str) -> bool {
        self.side.claim(name).is_some_and(|claim| {
            let mut owners = claim.metadata.owner_references.iter().flatten();
            !backing::made(self.ctx, claim)
                && claim.metadata.deletion_timestamp.is_none()
                && !owners.any(|it| it.uid == meta::uid(&self.resource.metadata))
        })
    }

    /// The best other node that can also attach the VM's original claims.
    fn choose_with_originals(&self, mut limits: Vec<Topology>) -> Result<Place, Obstacle> {
        limits.extend(self.topologies(|name| self.is_original(name)));
        if let Ok(to) = self.choose(&limits) {
            return Ok(to);
        }
        let (ctx, mut originals) = (self.ctx, claims(self.side));
        originals.retain(|name| self.is_original(name));
        let (key, uid) = (
            labels::PROTECTION_REQUEST_UID,
            meta::uid(&ctx.seen.request.metadata),
        );
        let label = format!("label --overwrite pvc {} {key}={uid}", originals.join(" "));
        let problem = self
            .problem(format!(
                "PVC {} must be recreated on another node, and is the VM's original",
                words::list(&originals)
            ))
            .advise("To let Site Recovery delete and recreate it, label it and try again")
            .run(words::kubectl(ctx.target, &ctx.vm.namespace, &label));
        Err(Obstacle::Refuse(problem))
    }

    fn resync(&self) -> Result<Plan, Obstacle> {
        let (ctx, resource) = (self.ctx, self.resource);
        let classes = resource
            .spec
            .volumes
            .iter()
            .map(|it| it.storage_class.clone());
        let classes = classes.chain(self.side.options().metadata_class);
        let limits = Vec::from_iter(classes.filter_map(|it| self.site.classes.get(&it).cloned()));
        if let Err(misfits) = self.choose(&limits) {
            return self.no_node(misfits);
        }
        let to = self.choose_with_originals(limits)?;
        let mut ours = claims(self.side);
        ours.retain(|name| !self.is_original(name));
        let volumes = ours
            .iter()
            .filter_map(|name| self.site.deleted_with_claim.get(name).cloned());
        let earlier = ctx.s.resource.present().and_then(NodeMove::of);
        let retained = volumes.chain(earlier.into_iter().flat_map(|it| it.retained));
        Ok(self.start(to, Stage::Discarding, retained.collect()))
    }

    /// The activity that keeps this move from beginning.
    fn blocker(&self) -> Option<Running> {
        let (ctx, is_primary) = (self.ctx, self.wanted == Activity::MovePrimary);
        // A primary may have to leave a failed node while the other site is away. A running one needs its standby in sync.
        let standby = match ctx.t.replica() {
            Seen::Unknown(_) if is_primary => Seen::Absent,
            standby => standby,
        };
        let mut all = Activities::on_hub(
            &ctx.seen.lock,
            &ctx.seen.request,
            ctx.s.replica(),
            standby,
            ctx.now,
        );
        // The same decision passes a new pause on.
        all.add_if(Activity::Pause, ctx.seen.request.spec.paused);
        if current(ctx).is_some_and(|(_, it)| {
            it.cluster == self.resource.spec.cluster && may_be_replaced(ctx, &it)
        }) {
            all.remove(Activity::MovePrimary);
            all.remove(Activity::MoveStandby);
        }
        if self.is_off() {
            // That node will never finish an aborted restore, and the next restore needs the disks on another.
            all.remove(Activity::Restore);
        }
        all.blocker(self.wanted)
    }

    /// The same for a standby whose node is lost. What needs the standby cannot end before it is replaced.
    fn discard_blocker(&self) -> Option<Running> {
        use Activity::*;
        let mut all = self.ctx.activities();
        for stalled in [
            Unprotect,
            MoveStandby,
            AddDisk,
            RemoveDisk,
            Point,
            Test,
            Pause,
        ] {
            all.remove(stalled);
        }
        all.blocker(MoveStandby)
    }

    /// No other activity is in the way, and the disks can be attached elsewhere.
    fn check_movable(&self) -> Result<(), Obstacle> {
        if let Some(other) = self.blocker() {
            return self.refuse(
                other.cause(),
                &format!("{}. Then request the move again", other.advice()),
            );
        }
        let ctx = self.ctx;
        let is_sound = |name: &String| {
            self.side
                .claim(name)
                .is_some_and(|it| it.metadata.deletion_timestamp.is_none())
        };
        let cause = if self.resource.metadata.deletion_timestamp.is_some() {
            "its DRBDResource is being deleted".into()
        } else if ctx
            .seen
            .request
            .status
            .as_ref()
            .is_some_and(|it| it.bypassed)
        {
            "the VM bypassed DRBD, and a full resync is required".into()
        } else if let Some(name) = claims(self.side).into_iter().find(|name| !is_sound(name)) {
            format!("PVC {name} is missing or being deleted")
        } else {
            return Ok(());
        };
        self.refuse(cause, "Try again when the request is Protected")
    }

    fn is_off(&self) -> bool {
        node(self.side, &self.from.node).is_some_and(Node::is_off)
    }

    /// Whether the node would not release the disks, and may still use them.
    fn is_silent(&self) -> bool {
        let is_ready = node(self.side, &self.from.node).is_some_and(|it| it.ready);
        // An agent that has never run there has nothing to release.
        let has_agent = meta::has_finalizer(&self.resource.metadata, finalizers::DRBD_TEARDOWN);
        !self.is_off() && (!is_ready || has_agent && health::is_agent_down(self.side))
    }

    /// Where the claims that stay can be attached.
    fn topologies(&self, stays: impl Fn(&str) -> bool) -> Vec<Topology> {
        let staying = claims(self.side).into_iter().filter(|name| stays(name));
        staying
            .filter_map(|name| self.site.claims.get(&name).cloned())
            .collect()
    }

    /// The best other node: by room, the VM's preference, load, and the number of replicas.
    fn choose(&self, volumes: &[Topology]) -> Result<Place, Misfits<'a>> {
        let (site, spec) = (self.site, &self.resource.spec);
        let needs = &spec.node_constraints;
        let conflict =
            placement::conflicts(&self.ctx.vm.namespace, needs, &site.placed, &site.nodes);
        let cluster = self.ctx.zone.cluster(&spec.cluster);
        let network: Option<Cidr> =
            cluster.and_then(|it| it.replication_network.as_ref()?.cidr.parse().ok());
        // A stored network may not be in force. Placement corrects the address if it is.
        let network = network.filter(|it| it.contains(&self.from.address));
        let (mut fitting, mut misfits) = (Vec::new(), Vec::new());
        let load = Load::new(&site.placed, &[]);
        for node in site.nodes.iter().filter(|it| it.name != self.from.node) {
            let fill = load.with(node, needs);
            let mut informed = node.clone();
            informed.inform(None, network.as_ref());
            let others = || site.placed.iter().filter(|it| it.node == node.name);
            let taken = spec.all_volumes().find(|own| {
                let mut held = self.side.held_ports();
                others().any(|it| it.ports.contains(&own.port))
                    || held.any(|it| it.port == own.port && it.node.as_ref() == Some(&node.name))
            });
            let misfit = taken
                .map(|volume| Misfit::PortTaken(volume.port))
                .or_else(|| informed.misfit(needs, volumes))
                .or_else(|| {
                    conflict(node)
                        .map(|it| Misfit::AntiAffinity(format!("{}/{}", it.namespace, it.name)))
                });
            match misfit {
                Some(misfit) => misfits.push((node, misfit)),
                None => fitting.push((
                    (
                        fill.is_over,
                        Reverse(node.preference(needs)),
                        fill.tenths,
                        others().count(),
                        &node.name,
                    ),
                    informed,
                )),
            }
        }
        let (_, best) = fitting
            .into_iter()
            .min_by_key(|(rank, _)| *rank)
            .ok_or(misfits)?;
        Ok(Place {
            hostname: best.hostname().unwrap_or_default().into(),
            address: best.address.unwrap_or_default(),
            node: best.name,
        })
    }

    fn start(&self, to: Place, stage: Stage, retained: BTreeSet<String>) -> Plan {
        Plan::Move(Box::new(NodeMove {
            cluster: self.resource.spec.cluster.clone(),
            from: self.from.clone(),
            to,
            stage,
            since: self.ctx.now,
            rolls_back: false,
            // The VM has not run since a move that is redirected recorded this.
            up_to_date_at: NodeMove::of(self.resource).and_then(|it| it.up_to_date_at),
            retained,
        }))
    }

    /// Whether the primary is known to have all that this replica holds. What a node has reported is no proof: it may have
    /// acknowledged writes after its last report.
    fn check_last_copy(&self, plan: &Plan) -> Result<(), Obstacle> {
        let ctx = self.ctx;
        if !plan.discards() {
            return Ok(());
        }
        if shared_storage::is_found(ctx) {
            let trouble = shared_storage::trouble(ctx);
            return self.refuse(trouble.cause, &trouble.advice);
        }
        // After a bypass, the VM may run on other data than the replica has.
        let is_bypassed = ctx.seen.request.status.iter().any(|it| it.bypassed);
        let primary = if is_bypassed || is_former_primary(ctx) {
            OtherCopy::LacksWrites
        } else {
            OtherCopy::Complete
        };
        let discard = Discard {
            other_cluster: ctx.source,
            other: &Seen::Present(primary),
            has_point: false,
            has_consent: ctx.keeps().as_deref() == Some(ctx.source),
        };
        last_copy::may_discard(&discard).map_err(|why| {
            let problem = self
                .problem(why.to_string())
                .advise("The following command discards those writes. Then try again")
                .run(ctx.annotate_command(annotations::RESOLVE_SPLIT_BRAIN, ctx.source));
            Obstacle::Refuse(problem)
        })
    }

    fn problem(&self, cause: impl Into<Cause>) -> Problem {
        Problem::new(self.fact.clone(), cause)
    }

    fn wait(&self, cause: impl Into<Cause>) -> Result<Plan, Obstacle> {
        Err(Obstacle::Wait(self.problem(cause)))
    }

    fn refuse<T>(&self, cause: impl Into<Cause>, advice: &str) -> Result<T, Obstacle> {
        Err(Obstacle::Refuse(self.problem(cause).advise(advice)))
    }

    fn no_node(&self, misfits: Misfits<'_>) -> Result<Plan, Obstacle> {
        let cause = match misfits.is_empty() {
            true => "the cluster has no other node".to_owned(),
            false => placement::explain(misfits),
        };
        self.refuse(cause, "Add an eligible node, and try again")
    }
}

/// Whether an unplanned failover has left the standby, and it has not connected since. A node that was lost right after its
/// promotion has no mark yet, but it has not confirmed its demotion either.
fn is_former_primary(ctx: &RequestContext) -> bool {
    let epoch = roles::epoch_with(&ctx.seen.request, ctx.source);
    let is_demoted = roles::seen(&ctx.t.resource, Role::Secondary, epoch);
    ctx.is_forced(epoch) && (!is_demoted || !marks::discard(ctx).is_empty())
}

impl Plan {
    fn discards(&self) -> bool {
        match self {
            Self::Move(record) => record.stage == Stage::Discarding,
            Self::Abandon => true,
        }
    }

    /// What happens, and what it costs.
    pub fn describe(&self, ctx: &RequestContext) -> Vec<String> {
        let mut lines = self.describe_move(ctx);
        if self.discards() && is_former_primary(ctx) {
            lines.push(format!(
                "This replica was the primary before the unplanned failover. Writes that never reached {} are lost.",
                ctx.source
            ));
        }
        lines
    }

    fn describe_move(&self, ctx: &RequestContext) -> Vec<String> {
        let Self::Move(record) = self else {
            let what = format!(
                "The standby of VM {} is discarded with its lost node, and recreated on another.",
                ctx.vm
            );
            return vec![what, full_resync(ctx)];
        };
        let moves = |role: &str| {
            format!(
                "The {role} of VM {} moves from node {} to {}.",
                ctx.vm, record.from.node, record.to.node
            )
        };
        let mut lines = match record.stage {
            Stage::Discarding => vec![
                moves("standby"),
                full_resync(ctx),
                "Until the resync has ended, the VM cannot fail over and the old volumes are kept.".into(),
            ],
            _ if record.cluster == ctx.source => vec![
                moves("primary"),
                "Its claims move, and nothing is copied. A running VM restarts: it is down for its shutdown, about a minute, and its boot.".into(),
            ],
            _ => vec![
                moves("standby"),
                "Its claims move. The VM keeps running, with one copy for about a minute; only the writes of that time are resynced.".into(),
            ],
        };
        let site = ctx.side(&record.cluster).site.present();
        if let Some(count) = site.and_then(|it| it.stranded_points.get(&record.to.node)) {
            lines.push(format!(
                "Its recovery points on node {} ({count}) stay there, with the old volumes. They can then be restored only as a copy, and are lost with that node.",
                record.from.node
            ));
        }
        lines
    }
}

fn full_resync(ctx: &RequestContext) -> String {
    let Seen::Present(others) = &ctx.seen.other_syncs else {
        return "The VM keeps running, with one copy until a full resync has ended.".into();
    };
    let disks = Vec::from_iter(ctx.seen.request.volumes().iter().map(|it| it.size_bytes));
    let link = Link {
        max_kibps: ctx.policy.map_or(0, |it| it.spec.resync_rate.max_kibps),
        min_kibps: ctx.policy.map_or(0, |it| it.spec.resync_rate.min_kibps),
        budget_kibps: ctx.seen.sync_budget.map(|it| it.kibps),
        measured: link_test::throughputs(ctx.zone).remove(ctx.source),
        others: others.clone(),
    };
    // The new volumes take about a minute.
    let expected = format!(
        "The VM keeps running, with one copy for about {}: a full resync of {}.",
        rounded(link.seconds(&disks).saturating_add(60)),
        link.describe(&disks)
    );
    match link.busy_guest_warning(&disks) {
        Some(warning) => format!("{expected} {warning}"),
        None => expected,
    }
}
