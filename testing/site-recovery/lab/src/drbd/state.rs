//! The state of every resource and connection, and the commands on one side.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use farshore_agent::kernel::KernelError;
use farshore_lab::bandwidth::{Bandwidth, Transfer};
use farshore_lab::storage::{BLOCK_BYTES, Volume};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_core::drbd::link_test::Received;
use farshore_site_recovery_core::drbd::model::{
    Comparison, Holder, ResourceConfig, ResourceState, VerifyStep,
};
use farshore_site_recovery_core::drbd::tls::Obstacle;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::Options;
use super::metadata::{Generation, Metadata, served_blocks};
use super::node_storage::NodeStorage;

/// A guest's writes to one device that have no bytes in the lab.
#[derive(Default)]
pub(crate) struct Load {
    /// Up to when they are counted.
    pub(super) counted: Option<Instant>,
    /// The next block that they change.
    pub(super) next_block: u64,
    /// Their share of the link, while they are replicated.
    pub(super) replication: Option<Transfer>,
}

/// A node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) cluster: String,
    pub(crate) node: String,
}

impl Place {
    pub(crate) fn new(cluster: &str, node: &str) -> Self {
        Self {
            cluster: cluster.into(),
            node: node.into(),
        }
    }
}

/// A resource on a node.
pub(crate) type Key = (Place, String);

/// A resource that is up on a node.
pub(crate) struct Resource {
    pub(crate) config: ResourceConfig,
    pub(crate) data: Volume,
    pub(crate) meta: Volume,
    pub(crate) blocks: u64,
    pub(crate) role: Role,
    /// Whether it looks for its peer; else it is StandAlone.
    pub(crate) wants_peer: bool,
    /// The connection that it believes in.
    pub(crate) connection: Option<u64>,
    pub(crate) discard_my_data: bool,
    pub(crate) split_brain: bool,
    /// Who has the device open, by handle.
    pub(crate) openers: BTreeMap<u64, String>,
    /// Told apart from an earlier life of the same resource.
    pub(crate) life: u64,
    /// Whether it was demoted while it was open. Its I/O fails until it is closed.
    pub(crate) fails_io: bool,
    /// Whether those who have it open were killed, and see no result of a write.
    pub(crate) writers_killed: bool,
    /// Whether they are stopped by a signal.
    pub(crate) writers_paused: bool,
    /// Whether it has been connected since its connection was configured.
    pub(crate) was_connected: bool,
    /// Whether it has given up its disk after an I/O error.
    pub(crate) detached: bool,
    /// Whether the peer's disk was UpToDate when it was last heard of.
    pub(crate) peer_up_to_date: bool,
    /// Whether new I/O waits for `resume-io`.
    pub(crate) suspended: bool,
    /// Blocks that failed on the peer, and that no bitmap has.
    pub(crate) failed_on_peer: Vec<u64>,
    /// Blocks written to its disk since it is up.
    pub(crate) written: u64,
    pub(crate) load: Load,
}

impl Resource {
    /// Looks at or changes the metadata on its device.
    pub(crate) fn md<T>(&self, look: impl FnOnce(&mut Metadata) -> T) -> T {
        self.meta.driver_state(|slot: &mut Option<Metadata>| {
            look(
                slot.as_mut()
                    .expect("a resource is attached only to a device that carries metadata"),
            )
        })
    }

    pub(crate) fn lacks_quorum(&self) -> bool {
        let is_redundant = || self.disk() == DiskState::UpToDate && self.peer_up_to_date;
        self.config.strict
            && (self.connection.is_none() || self.config.two_copies && !is_redundant())
    }

    pub(crate) fn disk(&self) -> DiskState {
        match self.detached {
            true => DiskState::Diskless,
            false => self.md(|m| m.disk),
        }
    }

    /// Whether writes that were in flight wait for quorum.
    pub(crate) fn holds_writes(&self) -> bool {
        self.lacks_quorum() && self.md(|m| !m.active.is_empty())
    }
}

/// Two resources that talk to each other.
pub(crate) struct Connection {
    pub(crate) sides: [Key; 2],
    /// Role and disk of each side as the other last heard of them.
    pub(crate) heard: [(Role, DiskState); 2],
    /// Since when packets do not arrive.
    pub(crate) silent_since: Option<Instant>,
    /// How much later than the timeout that is noticed.
    pub(crate) lag: Duration,
    pub(crate) sync: Option<Resync>,
    /// When the running verification ends, unless it has more to read.
    pub(crate) verifies_until: Option<Instant>,
    pub(crate) verify_reads: Option<Transfer>,
    pub(crate) verify_step: Option<VerifyStep>,
}

/// A running sync.
pub(crate) struct Resync {
    pub(crate) source: Key,
    /// Dirty blocks at its start.
    pub(crate) total: u64,
    pub(crate) next: Instant,
    /// Its share of the link and the disks. In the profile quick, it has a fixed rate.
    pub(crate) transfer: Option<Transfer>,
    /// Whether the source holds writes. The bitmaps are not exchanged before it has acknowledged them.
    pub(crate) blocked: bool,
}

impl Connection {
    pub(crate) fn other(&self, key: &Key) -> &Key {
        if self.sides[0] == *key {
            &self.sides[1]
        } else {
            &self.sides[0]
        }
    }

    pub(super) fn heard_of_other(&self, key: &Key) -> (Role, DiskState) {
        if self.sides[0] == *key {
            self.heard[1]
        } else {
            self.heard[0]
        }
    }
}

pub(super) struct Node {
    up: bool,
    pub(super) module: bool,
    /// Why its TLS handshakes fail.
    pub(super) tls_obstacle: Option<Obstacle>,
    /// The ports on which other programs listen.
    pub(super) ports: BTreeSet<u16>,
    pub(super) addresses: Vec<IpAddr>,
    /// Each loop device, with the resource that it is for.
    pub(super) loops: BTreeMap<String, String>,
    version: watch::Sender<u64>,
}

/// Everything.
pub(crate) struct State {
    pub(crate) options: Options,
    /// None in the profile quick.
    pub(super) bandwidth: Option<Bandwidth>,
    pub(super) guest_write_rate: u64,
    pub(crate) link_up: bool,
    pub(super) blocked_ports: Option<RangeInclusive<u16>>,
    pub(super) stagger: Duration,
    /// The devices whose disks fail, by node and minor number.
    pub(super) failing: BTreeSet<(Place, i32)>,
    /// By cluster.
    pub(super) node_storage: BTreeMap<String, NodeStorage>,
    /// The receivers of link tests.
    pub(super) listeners: BTreeMap<SocketAddr, oneshot::Sender<Received>>,
    pub(super) nodes: BTreeMap<Place, Node>,
    pub(crate) resources: BTreeMap<Key, Resource>,
    pub(crate) connections: BTreeMap<u64, Connection>,
    pub(super) last_number: u64,
    /// The blocks that resyncs have sent, because their checksums differed.
    pub(super) resynced_blocks: u64,
    /// The resyncs that went through a whole disk.
    pub(super) full_syncs: u64,
    /// Every TLS handshake fails, although no node knows of an obstacle.
    pub(super) fails_handshakes: bool,
}

impl State {
    pub(crate) fn new(options: Options) -> Self {
        Self {
            options,
            bandwidth: None,
            guest_write_rate: 0,
            link_up: true,
            blocked_ports: None,
            stagger: Duration::ZERO,
            failing: BTreeSet::new(),
            node_storage: BTreeMap::new(),
            listeners: BTreeMap::new(),
            nodes: BTreeMap::new(),
            resources: BTreeMap::new(),
            connections: BTreeMap::new(),
            // Above JUST_CREATED: numbers serve as generation identifiers too.
            last_number: 1000,
            resynced_blocks: 0,
            full_syncs: 0,
            fails_handshakes: false,
        }
    }

    pub(crate) fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn node(&mut self, place: &Place) -> &mut Node {
        self.nodes.entry(place.clone()).or_insert_with(|| Node {
            up: true,
            module: true,
            tls_obstacle: None,
            ports: BTreeSet::new(),
            addresses: Vec::new(),
            loops: BTreeMap::new(),
            version: watch::Sender::new(1),
        })
    }

    pub(super) fn storage_of(&self, place: &Place) -> NodeStorage {
        self.node_storage
            .get(&place.cluster)
            .cloned()
            .unwrap_or_default()
    }

    fn device_holder(&self, key: &Key) -> Option<&Holder> {
        let holder = self
            .node_storage
            .get(&key.0.cluster)?
            .device_holder
            .as_ref()?;
        (self.resources.get(key)?.role == Role::Primary).then_some(holder)
    }

    pub(crate) fn subscribe(&mut self, place: &Place) -> watch::Receiver<u64> {
        self.node(place).version.subscribe()
    }

    pub(crate) fn node_up(&self, place: &Place) -> bool {
        self.nodes.get(place).is_none_or(|node| node.up)
    }

    /// Tells who watches a node that something changed there.
    pub(crate) fn touch(&mut self, place: &Place) {
        self.node(place).version.send_modify(|v| *v += 1);
    }

    pub(crate) fn set_node(&mut self, place: &Place, up: bool) {
        self.node(place).up = up;
        if !up {
            self.resources.retain(|(on, _), _| on != place);
            self.node(place).loops.clear();
        }
        self.touch(place);
    }

    pub(crate) fn set_module(&mut self, place: &Place, loaded: bool) {
        self.node(place).module = loaded;
        if !loaded {
            self.resources.retain(|(on, _), _| on != place);
        }
        self.touch(place);
    }

    /// Whether packets to a port get to the other cluster.
    pub(crate) fn passes(&self, port: i32) -> bool {
        let blocked = self.blocked_ports.as_ref().zip(u16::try_from(port).ok());
        self.link_up && !blocked.is_some_and(|(ports, port)| ports.contains(&port))
    }

    pub(crate) fn resource(&self, key: &Key) -> Result<&Resource, KernelError> {
        self.resources
            .get(key)
            .ok_or_else(|| KernelError::NotFound {
                resource: key.1.clone(),
            })
    }

    fn resource_mut(&mut self, key: &Key) -> Result<&mut Resource, KernelError> {
        self.resources
            .get_mut(key)
            .ok_or_else(|| KernelError::NotFound {
                resource: key.1.clone(),
            })
    }

    /// The other end of a connection that works in both directions right now.
    pub(crate) fn reachable_peer(&self, key: &Key) -> Option<&Resource> {
        let id = self.resources.get(key)?.connection?;
        let peer = self.resources.get(self.connections.get(&id)?.other(key))?;
        (self.passes(peer.config.local.port) && peer.connection == Some(id)).then_some(peer)
    }

    /// Whether the connection that a side believes in does not answer: what it asks its peer now
    /// waits until the peer answers again or counts as gone.
    pub(crate) fn in_doubt(&self, key: &Key) -> bool {
        self.resources
            .get(key)
            .is_some_and(|r| r.connection.is_some())
            && self.reachable_peer(key).is_none()
    }

    /// Attaches and starts to connect, or takes over a changed configuration.
    pub(crate) fn adjust(
        &mut self,
        place: &Place,
        config: &ResourceConfig,
        data: Volume,
        meta: Volume,
    ) -> Result<(), KernelError> {
        let key = (place.clone(), config.name.clone());
        self.check(&key, config)?;
        if let Some(resource) = self.resources.get_mut(&key) {
            if resource.config.tls != config.tls && resource.connection.is_some() {
                return Err(KernelError::Other(
                    "cannot switch tls while connected".into(),
                ));
            }
            // A new secret is only a net option, and counts from the next handshake.
            let reconnect = resource.config.local != config.local
                || resource.config.peer != config.peer
                || resource.config.protocol != config.protocol;
            let requorum = resource.config.strict != config.strict
                || resource.config.two_copies != config.two_copies
                || resource.config.term != config.term;
            resource.config = config.clone();
            let was_alone = !std::mem::replace(&mut resource.wants_peer, true);
            if reconnect {
                self.part(&key, true);
            }
            self.reattach(&key);
            self.resume(&key);
            if reconnect || was_alone || requorum {
                self.touch(place);
            }
            self.resize(&key);
            return Ok(());
        }
        if self.storage_of(place).backing_holder.is_some() {
            return Err(KernelError::Other(
                "Failure: (104) Can not open backing device".into(),
            ));
        }
        let blocks = attach(&data, &meta)?;
        let life = self.number();
        self.resources.insert(
            key,
            Resource {
                config: config.clone(),
                data,
                meta,
                blocks,
                role: Role::Secondary,
                wants_peer: true,
                connection: None,
                discard_my_data: false,
                split_brain: false,
                openers: BTreeMap::new(),
                life,
                fails_io: false,
                writers_killed: false,
                writers_paused: false,
                was_connected: false,
                detached: false,
                peer_up_to_date: false,
                suspended: false,
                failed_on_peer: Vec::new(),
                written: 0,
                load: Load::default(),
            },
        );
        self.touch(place);
        Ok(())
    }

    /// Takes over new options of the connection, and starts to connect.
    pub(crate) fn adjust_network(
        &mut self,
        key: &Key,
        config: ResourceConfig,
    ) -> Result<(), KernelError> {
        let resource = self.resource_mut(key)?;
        resource.config = config;
        if !std::mem::replace(&mut resource.wants_peer, true) {
            self.touch(&key.0);
        }
        Ok(())
    }

    /// Makes the device of a connected Primary as large as is configured and both sides have room for.
    fn resize(&mut self, key: &Key) {
        let room = |r: &Resource| {
            let served = served_blocks(r.meta.blocks()).unwrap_or(0);
            r.data.blocks().min(served)
        };
        let (Ok(own), Some(peer)) = (self.resource(key), self.reachable_peer(key)) else {
            return;
        };
        let wanted = own.config.size_bytes.unsigned_abs() / BLOCK_BYTES as u64;
        let blocks = room(own).min(room(peer)).min(wanted);
        let connection = own.connection.and_then(|id| self.connections.get(&id));
        let Some(settled) = connection.filter(|c| c.sync.is_none() && c.verifies_until.is_none())
        else {
            return;
        };
        if own.role != Role::Primary || blocks <= own.blocks {
            return;
        }
        for side in settled.sides.clone() {
            if let Some(resource) = self.resources.get_mut(&side) {
                resource.blocks = blocks;
                resource.md(|m| m.agreed_blocks = blocks);
            }
            self.touch(&side.0);
        }
    }

    fn check(&self, key: &Key, config: &ResourceConfig) -> Result<(), KernelError> {
        let (place, name) = key;
        if config.local.node != place.node {
            return Err(KernelError::Other(format!(
                "'{name}' not defined in your config (for this host): it speaks of {}, this is {}",
                config.local.node, place.node
            )));
        }
        for (_, other) in self
            .resources
            .iter()
            .filter(|((on, other), _)| on == place && other != name)
        {
            if other.config.minor == config.minor {
                return Err(KernelError::Other(format!(
                    "{name}: Failure: (161) Minor or volume exists already (delete it first)"
                )));
            }
            if other.config.disk == config.disk || other.config.meta_disk == config.meta_disk {
                return Err(KernelError::Other(format!(
                    "{name}: Failure: (104) Can not open backing device: in use by {}",
                    other.config.name
                )));
            }
        }
        Ok(())
    }

    /// Becomes Primary; the caller has waited until the connection is not in doubt.
    pub(crate) fn promote(&mut self, key: &Key, force: bool) -> Result<(), KernelError> {
        let own = self.resource(key)?;
        if own.role == Role::Primary {
            return Ok(());
        }
        let peer = self.reachable_peer(key);
        if peer.is_some_and(|p| p.role == Role::Primary) {
            return Err(KernelError::PeerIsPrimary {
                resource: key.1.clone(),
            });
        }
        if own.lacks_quorum() {
            return Err(refused(key, "(-25) No quorum"));
        }
        if own.fails_io {
            return Err(refused(key, "(-12) Device is held open by someone"));
        }
        let disk = own.disk();
        let readable =
            disk == DiskState::UpToDate || peer.is_some_and(|p| p.disk() == DiskState::UpToDate);
        if !readable && !force {
            return Err(KernelError::NeedUpToDateData {
                resource: key.1.clone(),
                state: disk.to_string(),
            });
        }
        let alone = peer.is_none();
        let peer_key = own
            .connection
            .and_then(|id| self.connections.get(&id))
            .map(|c| c.other(key).clone());
        let generation = self.number();
        let own = self.resource_mut(key)?;
        own.role = Role::Primary;
        own.md(|m| {
            m.primary = true;
            m.last_primary = true;
            if !readable {
                m.disk = DiskState::UpToDate;
            }
            // The real kernel calls this disk UpToDate, and begins a generation only with the first write.
            let is_deferred = alone && disk == DiskState::Consistent;
            if (alone || !readable) && !is_deferred {
                m.branch(generation);
            }
        });
        if let Some(peer_key) = peer_key {
            if let Some(peer) = self.resources.get(&peer_key) {
                peer.md(|m| m.last_primary = false);
            }
            if !readable {
                self.sync_as_they_met(key);
            }
            self.touch(&peer_key.0);
        }
        self.touch(&key.0);
        Ok(())
    }

    /// Why the device cannot be given up now, if so: somebody has it open.
    pub(crate) fn held_open(&self, key: &Key) -> Result<(), KernelError> {
        let holder = self.device_holder(key).map(|holder| &holder.name);
        match self.resource(key)?.openers.values().next().or(holder) {
            None => Ok(()),
            Some(by) => Err(KernelError::HeldOpen {
                resource: key.1.clone(),
                by: by.clone(),
            }),
        }
    }

    /// Whether writes are under way; their device may be closed already.
    pub(crate) fn busy(&self, key: &Key) -> bool {
        self.resources
            .get(key)
            .is_some_and(|r| !r.lacks_quorum() && r.md(|m| !m.active.is_empty()))
    }

    /// Turns quorum off.
    pub(crate) fn lift_quorum(&mut self, key: &Key) -> Result<(), KernelError> {
        self.resource_mut(key)?.config.strict = false;
        self.resume(key);
        self.touch(&key.0);
        Ok(())
    }

    /// Acknowledges the writes that waited for quorum, if a side without its peer no longer needs it.
    fn resume(&mut self, key: &Key) {
        let own = self.resources.get(key);
        if own.is_some_and(|r| !r.config.strict && !r.failed_on_peer.is_empty()) {
            self.new_generation(key);
        }
        let own = self.resources.get(key);
        if own.is_some_and(|r| {
            r.connection.is_none() && !r.config.strict && r.md(|m| !m.active.is_empty())
        }) {
            self.leave(key, false, Role::Unknown);
        }
    }

    /// Lets no new I/O begin, or lets it again.
    pub(crate) fn suspend(&mut self, key: &Key, suspended: bool) -> Result<(), KernelError> {
        self.resource_mut(key)?.suspended = suspended;
        self.touch(&key.0);
        Ok(())
    }

    /// DRBD refuses to disconnect in order if that would take a Primary's quorum.
    pub(crate) fn may_part(&self, key: &Key) -> Result<(), KernelError> {
        let needs = |r: &Resource| r.role == Role::Primary && r.config.strict && !r.lacks_quorum();
        match self.reachable_peer(key).is_some_and(needs) {
            true => Err(refused(key, "(-10) State change was refused by peer node")),
            false => Ok(()),
        }
    }

    /// Becomes Secondary. Unless that is forced, the caller has seen that nobody has it open and nothing is under way.
    pub(crate) fn demote(&mut self, key: &Key) -> Result<(), KernelError> {
        let own = self.resource_mut(key)?;
        if own.role == Role::Secondary {
            return Ok(());
        }
        own.role = Role::Secondary;
        own.fails_io = !own.openers.is_empty();
        own.md(|m| {
            m.primary = false;
            // Writes that waited for quorum are on this disk alone, and were never acknowledged: as after a crash.
            for block in std::mem::take(&mut m.active).into_values() {
                m.crashed_primary = true;
                m.dirty.set(block, block + 1);
            }
        });
        let peer = own
            .connection
            .and_then(|id| self.connections.get(&id))
            .map(|c| c.other(key).clone());
        self.touch(&key.0);
        if let Some(peer) = peer {
            self.touch(&peer.0);
        }
        Ok(())
    }

    /// Leaves the peer and stays StandAlone.
    pub(crate) fn disconnect(&mut self, key: &Key) -> Result<(), KernelError> {
        let own = self.resource_mut(key)?;
        let connected = own.connection.is_some();
        if std::mem::replace(&mut own.wants_peer, false) || connected {
            own.discard_my_data = false;
            self.part(key, true);
            self.touch(&key.0);
        }
        Ok(())
    }

    pub(crate) fn delete_connection(&mut self, key: &Key) -> Result<(), KernelError> {
        self.may_part(key)?;
        self.resource_mut(key)?.was_connected = false;
        self.disconnect(key)
    }

    pub(crate) fn outdate(&mut self, key: &Key) -> Result<(), KernelError> {
        let own = self.resource(key)?;
        if own.connection.is_some() {
            return Err(refused(key, "(-6) Refusing to be Outdated while Connected"));
        }
        own.md(|m| m.disk = m.disk.min(DiskState::Outdated));
        self.touch(&key.0);
        Ok(())
    }

    /// Looks for the peer.
    pub(crate) fn connect(&mut self, key: &Key, discard_my_data: bool) -> Result<(), KernelError> {
        let own = self.resource_mut(key)?;
        if discard_my_data && own.role == Role::Primary {
            return Err(KernelError::Other(format!(
                "{}: Failure: (123) --discard-my-data not allowed when primary.",
                key.1
            )));
        }
        if own.connection.is_none() {
            own.wants_peer = true;
            own.discard_my_data = discard_my_data;
            own.split_brain = false;
            self.touch(&key.0);
        }
        Ok(())
    }

    /// Forgets the resource; the caller has seen that nobody has it open.
    pub(crate) fn down(&mut self, key: &Key) {
        if self.resources.contains_key(key) {
            self.part(key, true);
            if let Some(own) = self.resources.remove(key) {
                own.md(|m| m.primary = false);
            }
            self.touch(&key.0);
        }
    }

    /// State of the resources of a node, by name.
    pub(crate) fn status(&self, place: &Place) -> Vec<ResourceState> {
        self.resources
            .range((place.clone(), String::new())..)
            .take_while(|((on, _), _)| on == place)
            .map(|(key, own)| self.describe(key, own))
            .collect()
    }

    fn describe(&self, key: &Key, own: &Resource) -> ResourceState {
        let connection = own.connection.and_then(|id| self.connections.get(&id));
        // What was heard last is believed until the peer counts as gone.
        let (peer_role, peer_disk) = connection.map_or((Role::Unknown, DiskState::DUnknown), |c| {
            c.heard_of_other(key)
        });
        let sync = connection.and_then(|c| c.sync.as_ref());
        let dirty = own.md(|m| m.dirty.count());
        let (total, left) = match sync {
            Some(sync) => (sync.total, dirty),
            None => (own.blocks, dirty),
        };
        ResourceState {
            name: key.1.clone(),
            owner: None,
            term: own.config.term,
            tls: own.config.tls,
            backing_bytes: None,
            minor: own.config.minor,
            role: own.role,
            disk_state: own.disk(),
            size_bytes: (own.blocks * BLOCK_BYTES as u64) as i64,
            open: !own.openers.is_empty(),
            holders: Vec::from_iter(self.device_holder(key).cloned()),
            connection_state: match (connection, own.wants_peer) {
                (Some(_), _) => ConnectionState::Connected,
                (None, true) => ConnectionState::Connecting,
                (None, false) => ConnectionState::StandAlone,
            },
            peer_role,
            replication_state: match (connection, sync) {
                (None, _) => ReplicationState::Off,
                (Some(_), None) => ReplicationState::Established,
                (Some(_), Some(sync)) if sync.blocked && sync.source == *key => {
                    ReplicationState::WFBitMapS
                }
                (Some(_), Some(sync)) if sync.blocked => ReplicationState::WFBitMapT,
                (Some(_), Some(sync)) if sync.source == *key => ReplicationState::SyncSource,
                (Some(_), Some(_)) => ReplicationState::SyncTarget,
            },
            peer_disk_state: peer_disk,
            out_of_sync_bytes: (dirty * BLOCK_BYTES as u64) as i64,
            sync_percent: percent(total, left),
            split_brain: own.split_brain,
            no_quorum: own.lacks_quorum(),
            suspended: own.suspended,
            holds_writes: own.holds_writes(),
            verifying: connection.is_some_and(|c| c.verifies_until.is_some()),
            comparison: connection
                .and_then(|c| c.verify_reads.as_ref())
                .map(|reads| Comparison {
                    bytes_left: reads.left() as i64,
                    bytes_per_second: reads.rate() as i64,
                }),
            verify_step: connection.and_then(|c| c.verify_step),
            written_bytes: (own.written * BLOCK_BYTES as u64) as i64,
        }
    }

    /// The silence after which a connection is lost. Short pings, as a witness sets them, take their longest.
    pub(super) fn timeout(&self, connection: &Connection) -> Duration {
        let sides = connection
            .sides
            .iter()
            .filter_map(|it| self.resources.get(it));
        let pings = sides.map(|it| &it.config.net).map(|net| {
            let tenths = 10 * net.ping_interval_seconds + net.ping_timeout_tenths;
            Duration::from_millis(100) * tenths.unsigned_abs()
        });
        let pings = pings.max().unwrap_or(Duration::MAX);
        self.options.peer_timeout.min(pings) + connection.lag
    }

    /// When something happens next by itself.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.connections
            .values()
            .flat_map(|c| {
                [
                    c.silent_since.map(|s| s + self.timeout(c)),
                    c.sync.as_ref().map(|s| s.next),
                    c.verifies_until,
                ]
            })
            .flatten()
            .min()
    }

    /// A new generation identifier.
    pub(crate) fn generation(&mut self) -> Generation {
        self.number()
    }
}

pub(super) fn refused(key: &Key, why: &str) -> KernelError {
    KernelError::Other(format!("{}: State change failed: {why}", key.1))
}

/// Share of `total` that is done, 0 to 100; 100 only when nothing is left.
pub(crate) fn percent(total: u64, left: u64) -> i32 {
    if left == 0 {
        return 100;
    }
    let done = total.saturating_sub(left);
    i32::try_from(done * 100 / total.max(1))
        .unwrap_or(99)
        .min(99)
}

/// Reads the metadata as after a boot: what a crash left behind is made good. Gives the size in
/// blocks.
fn attach(data: &Volume, meta: &Volume) -> Result<u64, KernelError> {
    let Some(served) = served_blocks(meta.blocks()) else {
        return Err(KernelError::Other(
            "Failure: (112) Meta device too small.".into(),
        ));
    };
    meta.driver_state(|slot: &mut Option<Metadata>| {
        let Some(m) = slot else {
            return Err(KernelError::Other(
                "Failure: (119) No valid meta-data signature found.".into(),
            ));
        };
        if std::mem::take(&mut m.primary) {
            m.crashed_primary = true;
        }
        for block in std::mem::take(&mut m.active).into_values() {
            m.dirty.set(block, block + 1);
        }
        if m.disk == DiskState::UpToDate && !m.last_primary {
            m.disk = DiskState::Consistent;
        }
        if m.disk != DiskState::Inconsistent && data.blocks() < m.agreed_blocks {
            return Err(KernelError::Other(
                "Failure: (111) Low.dev. smaller than requested DRBD-dev. size.".into(),
            ));
        }
        Ok(data.blocks().min(served).min(m.agreed_blocks))
    })
}
