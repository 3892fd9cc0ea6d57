//! The configuration of a volume, and the checks that DRBD's tools do not make.

use std::collections::BTreeMap;

use farshore_common::{digest, meta};
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::{DRBDResource, names};

use super::super::model::{Host, ResourceConfig, Secret, Series};
use super::super::verification;
use super::{Claimed, Observed, VolumeSeen, kernel_name};

/// Longest name of a host that the kernel takes.
const LONGEST_HOST: usize = 63;
/// Longest shared secret that the kernel takes.
const LONGEST_SECRET: usize = 63;
/// Longest name that we give a resource; drbdadm's own limit lies higher.
const LONGEST_NAME: usize = 127;
/// Digests that the kernels of Debian and RHEL have. The kernel refuses an unknown one only when it connects.
const DIGESTS: [&str; 6] = ["crc32c", "md5", "sha1", "sha256", "sha512", "xxhash64"];

impl Claimed {
    /// What a resource takes.
    pub fn by(resource: &DRBDResource) -> Self {
        let namespace = meta::namespace(&resource.metadata);
        Self {
            owner: super::label(resource),
            ports: resource.spec.all_volumes().map(|v| v.port).collect(),
            claims: resource
                .spec
                .all_volumes()
                .map(|v| format!("{namespace}/{}", v.pvc_name))
                .collect(),
        }
    }
}

/// The configuration of a volume; `None` until everything that it needs is known.
pub fn config(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<ResourceConfig> {
    let spec = &seen.resource.spec;
    let (local, peer) = (spec.local.as_ref()?, spec.peer.as_ref()?);
    let known = known(seen, volume)?;
    // The same on both sides without a word between them: the clusters' names decide.
    let own_id = i32::from(spec.cluster > spec.peer_cluster);
    seen.anchor.as_ref().filter(|a| a.running)?;
    let name = kernel_name(&seen.resource, volume);
    // A disk that joins is not recoverable yet, and must not freeze the VM.
    let strict = seen.options().strict && seen.series == Series::V9 && !is_joining(seen, volume);
    Some(ResourceConfig {
        strict,
        term: seen.term().filter(|_| strict),
        two_copies: strict && super::strict::needs_two_copies(seen, &name),
        tls: seen.options().tls,
        name,
        owner: seen.resource.metadata.uid.clone().unwrap_or_default(),
        minor: names::minor(volume.port),
        protocol: spec.protocol,
        shared_secret: shared_secret(seen, volume)?,
        local: Host {
            cluster: spec.cluster.clone(),
            node: local.node_name.clone(),
            node_id: own_id,
            address: local.address.clone(),
            port: volume.port,
        },
        peer: Host {
            cluster: spec.peer_cluster.clone(),
            node: peer.node_name.clone(),
            node_id: 1 - own_id,
            address: peer.address.clone(),
            port: volume.port,
        },
        disk: known.data.clone()?,
        meta_disk: known.meta.clone()?,
        size_bytes: volume.size_bytes,
        net: super::witness::net(seen),
        resync_rate: spec.resync_rate.clone(),
    })
}

/// DRBD reconnects and resyncs by itself, sooner than the agent could stop it. So a side that refuses its peer gets a secret
/// that the peer lacks. DRBD checks it only in a handshake, and keeps the connection that it has.
fn shared_secret(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<Secret> {
    let shared = seen.secret.as_ref()?;
    // A Primary without its disk overwrites nothing, and has no data but its peer's.
    let state = seen.kernel.get(&kernel_name(&seen.resource, volume));
    let is_detached =
        state.is_some_and(|it| it.role == Role::Primary && it.disk_state == DiskState::Diskless);
    if !verification::refuses_peer(&seen.resource) || is_joining(seen, volume) || is_detached {
        return Some(shared.clone());
    }
    let own = serde_json::json!([shared.reveal(), seen.resource.spec.cluster]);
    Some(digest::of(&own).into())
}

/// Whether a volume was added to the VM and is not in sync yet.
pub(super) fn is_joining(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    seen.resource.spec.joining.as_ref() == Some(volume)
}

/// Whether this side has a volume's data before its first sync.
pub(super) fn is_source(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    match is_joining(seen, volume) {
        true => seen.resource.spec.role == Role::Primary,
        false => seen.resource.spec.initial_source,
    }
}

/// Whether a volume's backing claim is the VM's own, and not one that was created for it.
pub(super) fn is_vms_own(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    is_source(seen, volume) && seen.options().origin(&volume.pvc_name).is_none()
}

/// Whether a volume may hold data that DRBD has written.
pub(super) fn was_in_use(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    let mut told = seen.resource.status.iter().flat_map(|s| &s.joining);
    match is_joining(seen, volume) {
        true => told.any(|v| v.index == volume.index),
        false => super::was_up_to_date(&seen.resource),
    }
}

impl Observed {
    /// Whether a volume's backing claim is the VM's own disk.
    pub fn is_vms_own(&self, volume: &DRBDVolumeSpec) -> bool {
        is_vms_own(self, volume)
    }

    /// Whether DRBD has yet to take a volume up on this side.
    pub fn is_unused(&self, volume: &DRBDVolumeSpec) -> bool {
        !was_in_use(self, volume)
            && !self
                .kernel
                .contains_key(&kernel_name(&self.resource, volume))
    }
}

/// What is known of a volume.
pub(super) fn known<'a>(seen: &'a Observed, volume: &DRBDVolumeSpec) -> Option<&'a VolumeSeen> {
    let mut all = seen.resource.spec.all_volumes();
    seen.volumes.get(all.position(|v| v.index == volume.index)?)
}

/// What is wrong with a resource, as clauses. drbdadm accepts many of these; the kernel would
/// refuse, clamp or mix up data.
pub fn problems(
    resource: &DRBDResource,
    secret: Option<&Secret>,
    others: &[Claimed],
) -> Vec<String> {
    let spec = &resource.spec;
    let mut found = Vec::new();
    if spec.cluster == spec.peer_cluster {
        found.push(format!(
            "spec.cluster and spec.peerCluster are both {}",
            spec.cluster
        ));
    }
    for cluster in [&spec.cluster, &spec.peer_cluster] {
        if !is_name(cluster, LONGEST_HOST) {
            found.push(format!("{cluster:?} is not a valid DRBD host name"));
        }
    }
    if let Some(length) = secret
        .map(|s| s.reveal().len())
        .filter(|l| *l == 0 || *l > LONGEST_SECRET)
    {
        found.push(format!(
            "the shared secret has {length} characters; DRBD accepts 1 to {LONGEST_SECRET}"
        ));
    }
    if secret.is_some_and(|s| s.reveal().chars().any(char::is_control)) {
        found.push("the shared secret has a line break or another control character".into());
    }
    if let (Some(local), Some(peer)) = (&spec.local, &spec.peer) {
        for (field, address) in [("local", &local.address), ("peer", &peer.address)] {
            if address.parse::<std::net::IpAddr>().is_err() {
                found.push(format!(
                    "spec.{field}.address {address:?} is not an IP address"
                ));
            }
        }
        if local.address == peer.address {
            found.push(format!("both sides have the address {}", local.address));
        }
        if local.address.contains(':') != peer.address.contains(':') {
            found.push(format!(
                "the addresses {} and {} are not both IPv4 or both IPv6",
                local.address, peer.address
            ));
        }
        if spec
            .node_name
            .as_ref()
            .is_some_and(|n| *n != local.node_name)
        {
            found.push(format!(
                "spec.local.nodeName is {}, but spec.nodeName binds another node",
                local.node_name
            ));
        }
    }
    for digest in [&spec.net.verify_algorithm, &spec.net.csums_algorithm] {
        if !DIGESTS.contains(&digest.as_str()) {
            found.push(format!(
                "the digest {digest:?} is not one of {}",
                DIGESTS.join(", ")
            ));
        }
    }
    // The ranges of drbd.conf(5).
    for (field, value, most) in [
        ("pingIntervalSeconds", spec.net.ping_interval_seconds, 120),
        ("pingTimeoutTenths", spec.net.ping_timeout_tenths, 300),
        (
            "connectIntervalSeconds",
            spec.net.connect_interval_seconds,
            120,
        ),
        ("timeoutTenths", spec.net.timeout_tenths, 600),
    ] {
        if !(1..=most).contains(&value) {
            found.push(format!(
                "spec.net.{field} is {value}; DRBD accepts 1 to {most}"
            ));
        }
    }
    volumes(resource, &mut found);
    taken(resource, others, &mut found);
    // Two volumes that share a port both find it taken.
    let mut told = std::collections::BTreeSet::new();
    found.retain(|problem| told.insert(problem.clone()));
    found
}

/// What DRBD 9.2 takes with `strict_names`, and no command takes for an option.
fn is_name(name: &str, longest: usize) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || "+._-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= longest
        && name.chars().all(legal)
}

fn volumes(resource: &DRBDResource, found: &mut Vec<String>) {
    let mut seen: BTreeMap<(&str, String), i32> = BTreeMap::new();
    for volume in resource.spec.all_volumes() {
        let name = kernel_name(resource, volume);
        // On a command line these mean every resource, or a device.
        let means_another = name == "all"
            || name.starts_with("minor-")
            || name.starts_with(|c: char| c.is_ascii_digit());
        if !is_name(&name, LONGEST_NAME) || means_another {
            found.push(format!("{name:?} is not a valid DRBD resource name"));
        }
        if u16::try_from(volume.port).is_err() || names::minor(volume.port) < 0 {
            found.push(format!(
                "port {} of volume {} is not a TCP port, or yields no minor number",
                volume.port, volume.index
            ));
        }
        for (what, value) in [
            ("index", volume.index.to_string()),
            ("port", volume.port.to_string()),
            ("PVC", volume.pvc_name.clone()),
        ] {
            if let Some(other) = seen.insert((what, value.clone()), volume.index) {
                found.push(format!(
                    "volumes {other} and {} share {what} {value}",
                    volume.index
                ));
            }
        }
    }
}

fn taken(resource: &DRBDResource, others: &[Claimed], found: &mut Vec<String>) {
    let own = Claimed::by(resource);
    for other in others.iter().filter(|o| o.owner != own.owner) {
        if other.owner.rsplit('/').next() == resource.metadata.name.as_deref() {
            found.push(format!(
                "its name is taken by DRBDResource {} on this node",
                other.owner
            ));
        }
        for port in own.ports.iter().filter(|p| other.ports.contains(p)) {
            found.push(format!(
                "port {port} is taken by DRBDResource {} on this node",
                other.owner
            ));
        }
        for claim in own.claims.iter().filter(|c| other.claims.contains(c)) {
            found.push(format!(
                "PVC {claim} belongs to DRBDResource {} too",
                other.owner
            ));
        }
    }
}
