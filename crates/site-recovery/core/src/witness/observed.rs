//! What the witness of one group reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::drbd::term;
use crate::remedy;
use farshore_common::{CauseKind, Problem, Seen, meta};
use farshore_site_recovery_api::forecast::FailoverForecast;
use farshore_site_recovery_api::witness::{Witness, WitnessStatus};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, VmRef,
};
use farshore_site_recovery_witness::State;
use farshore_site_recovery_witness::hub::Side;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;

/// Everything about one group. Any of it may be stale.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The group's name.
    pub name: String,
    /// The zone's namespace.
    pub namespace: String,
    /// The group. Its orders can outlast it.
    pub group: Option<Arc<ProtectionGroup>>,
    /// Its members' requests. A name in its list that has no request is no member.
    pub members: Vec<Arc<ProtectionRequest>>,
    /// Its lock.
    pub lease: Option<Lease>,
    /// Its FailoverRequests.
    pub failovers: Vec<FailoverRequest>,
    /// Both sites, by name.
    pub sites: BTreeMap<String, Site>,
}

/// One site.
#[derive(Clone, Debug)]
pub struct Site {
    /// The replicas of the members, and those that have an order of this group.
    pub resources: Seen<BTreeMap<VmRef, Arc<DRBDResource>>>,
    /// Their nodes. One that could not be read is left out, and one that was deleted is None.
    pub nodes: BTreeMap<String, Option<Arc<Node>>>,
    /// Whether the hub runs on this cluster.
    pub is_hub: bool,
}

impl Site {
    /// A site that was not read.
    pub fn unknown(cause: impl Into<farshore_common::Cause>) -> Self {
        Self {
            resources: Seen::Unknown(cause.into()),
            nodes: BTreeMap::new(),
            is_hub: false,
        }
    }

    /// Whether a VM's writes wait there.
    pub fn has_suspended(&self) -> bool {
        self.all().any(|it| crate::drbd::is_suspended(it))
    }

    /// Whether a replica there has lost its peer.
    pub fn has_disconnected(&self) -> bool {
        self.all().any(|it| !term::replica(it).has_peer)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<DRBDResource>> {
        self.resources
            .present()
            .into_iter()
            .flat_map(BTreeMap::values)
    }
}

/// One VM's replica on one site.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub cluster: &'a str,
    pub site: &'a Site,
    pub resource: Option<&'a DRBDResource>,
}

impl<'a> Place<'a> {
    pub fn side(self) -> Side {
        match (self.resource, self.site.resources.unknown()) {
            (Some(resource), _) => Side::Present(term::replica(resource)),
            (None, Some(cause)) if cause.kind == CauseKind::Unreachable => Side::Unreachable,
            (None, Some(_)) => Side::Unknown,
            (None, None) => Side::Absent,
        }
    }

    pub fn seen(self) -> Seen<&'a DRBDResource> {
        match (self.resource, self.site.resources.unknown()) {
            (Some(resource), _) => Seen::Present(resource),
            (None, Some(cause)) => Seen::Unknown(cause.clone()),
            (None, None) => Seen::Absent,
        }
    }

    /// The name of its node and that node, if it was read.
    pub fn node(self) -> Option<(&'a str, Option<&'a Node>)> {
        let name = self.resource?.spec.node_name.as_ref()?;
        Some((name, self.site.nodes.get(name)?.as_deref()))
    }
}

/// One VM with both replicas.
#[derive(Clone)]
pub(super) struct Pair<'a> {
    pub vm: VmRef,
    /// None if it has left the group.
    pub request: Option<&'a ProtectionRequest>,
    pub primary: Place<'a>,
    pub standby: Place<'a>,
}

impl<'a> Pair<'a> {
    pub fn resources(&self) -> impl Iterator<Item = &'a DRBDResource> + use<'a> {
        self.primary
            .resource
            .into_iter()
            .chain(self.standby.resource)
    }

    /// Whether the standby is known to have lost its peer.
    pub fn is_cut(&self) -> bool {
        self.standby.side().replica().is_some_and(|it| !it.has_peer)
    }

    pub fn annotation(&self, key: &str) -> &'a str {
        self.request
            .map_or("", |it| meta::annotation(&it.metadata, key))
    }
}

impl Observed {
    /// The group's settings, unless it is being deleted.
    pub fn settings(&self) -> Option<&Witness> {
        let group = self.group.as_ref()?;
        let settings = group.spec.witness.as_ref();
        settings.filter(|_| group.metadata.deletion_timestamp.is_none())
    }

    pub(super) fn hold_down_seconds(&self) -> i32 {
        let default = Witness::default();
        self.settings().unwrap_or(&default).hold_down_seconds
    }

    /// The stored record.
    pub fn status(&self) -> Option<&WitnessStatus> {
        self.group.as_ref()?.status.as_ref()?.witness.as_ref()
    }

    /// What the failover's own checks answer for the loss of the other site.
    pub(super) fn forecast_to(&self, target: &str) -> Option<&FailoverForecast> {
        self.group.as_ref()?.status.as_ref()?.forecast_to(target)
    }

    /// If a site could not be read: this fact, with the cause and the command that helps.
    pub(super) fn unread(&self, cluster: &str, fact: String) -> Option<Problem> {
        let cause = self.sites.get(cluster)?.resources.unknown()?;
        Some(Problem::new(fact, cause).run(remedy::for_cluster(cluster, cause)))
    }

    /// The cluster that runs the VMs, while a term is open.
    pub fn primary_of_open_term(&self) -> Option<&str> {
        let status = self
            .status()
            .filter(|it| term::record(it).state <= State::Armed)?;
        Some(&status.active_cluster)
    }

    /// The members, and then the VMs that have left the group with its term open.
    pub(super) fn pairs(&self) -> Vec<Pair<'_>> {
        let members = self.members.iter();
        let mut pairs = Vec::from_iter(
            members.filter_map(|it| self.pair(it.vm(), &it.spec.source_cluster, Some(it))),
        );
        let mut known = BTreeSet::from_iter(pairs.iter().map(|it| it.vm.clone()));
        let mut all = Vec::from_iter(self.sites.values().flat_map(Site::all));
        all.sort_by_key(|it| std::cmp::Reverse(it.spec.role_epoch));
        for newest in all.into_iter().filter(|it| known.insert(it.vm())) {
            let pair = self.pair(newest.vm(), newest.spec.primary_cluster(), None);
            let is_open = |it: &DRBDResource| term::replica(it).open_term().is_some();
            pairs.extend(pair.filter(|pair| pair.resources().any(is_open)));
        }
        pairs
    }

    fn pair<'a>(
        &'a self,
        vm: VmRef,
        source: &str,
        request: Option<&'a ProtectionRequest>,
    ) -> Option<Pair<'a>> {
        let place = |is_primary: bool| {
            let mut sites = self.sites.iter();
            let (cluster, site) = sites.find(|(name, _)| (*name == source) == is_primary)?;
            let resource = site.resources.present().and_then(|all| all.get(&vm));
            Some(Place {
                cluster,
                site,
                resource: resource.map(|it| &**it),
            })
        };
        Some(Pair {
            primary: place(true)?,
            standby: place(false)?,
            vm,
            request,
        })
    }
}
