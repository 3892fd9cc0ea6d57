//! How each PVC is replicated, by its StorageClass and the VRG's peer classes.

use farshore_common::object::{
    annotation, creation_time, find, label, name, namespace, path, text,
};
use farshore_common::words::list_by;
use farshore_ramen_api::meta::labels::{
    CONSISTENCY_GROUP, GROUP_REPLICATION_ID, REPLICATION_ID, STORAGE_ID,
};
use farshore_ramen_api::meta::{annotations, global_vgr};
use farshore_ramen_api::policy::PeerClass;
use farshore_ramen_api::volsync;
use farshore_ramen_api::vrg::AsyncSpec;
use serde_json::Value;

use super::Observed;
use crate::kinds::{Kind, VGR_CLASS, VR, VR_CLASS};
use crate::peer_classes::{Wanted, is_offloaded, same_storage};
use crate::stored::Pvc;

/// A PVC and its classes.
pub(super) struct ClassifiedPvc<'a> {
    pub claim: &'a Pvc,
    pub storage: &'a Value,
    /// Its VolumeReplicationClass; shared and offloaded storage have none.
    pub class: Option<&'a Value>,
    pub group: Option<Group<'a>>,
}

/// A replication group.
#[derive(Clone, Copy)]
pub(super) struct Group<'a> {
    pub id: &'a str,
    pub class: &'a Value,
    pub offloaded: bool,
    pub global: bool,
}

/// A PVC that has no classes to be replicated by, and why.
pub(super) type Unfit<'a> = (&'a Pvc, String);

/// Classifies the PVCs. An error is a clause that says why those with classes cannot be protected together.
pub(super) fn all<'a>(
    o: &'a Observed,
    claims: &[&'a Pvc],
) -> Result<(Vec<ClassifiedPvc<'a>>, Vec<Unfit<'a>>), String> {
    let (mut all, mut unfit) = (Vec::new(), Vec::new());
    for claim in claims {
        match one(o, claim) {
            Ok(classified) => all.push(classified),
            Err(why) => unfit.push((*claim, why)),
        }
    }
    let (offloaded, others): (Vec<&ClassifiedPvc>, Vec<_>) = all
        .iter()
        .partition(|one| one.group.is_some_and(|group| group.offloaded));
    if !offloaded.is_empty() && !others.is_empty() {
        let [offloaded, others] =
            [offloaded, others].map(|some| list_by(&some, |one| path(one.claim)));
        return Err(format!(
            "invalid list of PVCs to protect, found a mix of offloaded and non-offloaded PVCs (offloaded: {offloaded}; not offloaded: {others})"
        ));
    }
    let Some(group) = o.global().map(str::to_owned).or_else(|| global(&all)) else {
        return Ok((all, unfit));
    };
    for one in &all {
        match one.group.filter(|group| group.global) {
            None => {
                return Err(format!(
                    "peerClass for StorageClass ({}) is not globally offloaded for PVC ({})",
                    name(one.storage),
                    path(one.claim)
                ));
            }
            Some(own) if global_vgr(own.id) != group => {
                return Err(format!(
                    "not all PVCs share the same GroupReplicationID, cannot use global VGR: PVC {} is in {}, not in {group}",
                    path(one.claim),
                    own.id
                ));
            }
            Some(_) => {}
        }
    }
    Ok((all, unfit))
}

/// The shared VGR that these PVCs belong to.
pub(super) fn global(all: &[ClassifiedPvc]) -> Option<String> {
    all.iter()
        .find_map(|one| one.group.filter(|group| group.global))
        .map(|group| global_vgr(group.id))
}

/// Classifies a PVC. An error is a clause that follows its name.
pub(super) fn one<'a>(o: &'a Observed, claim: &'a Pvc) -> Result<ClassifiedPvc<'a>, String> {
    let class_name = claim.class();
    if class_name.is_empty() {
        return Err("it has no spec.storageClassName".into());
    }
    let storage = find(&o.classes.storage, "", class_name)
        .ok_or_else(|| format!("StorageClass {class_name} does not exist"))?;
    let spec = &o.vrg.spec;
    let peers: &[PeerClass] = match (&spec.async_, &spec.sync) {
        (Some(replicated), _) => &replicated.peer_classes,
        (_, Some(shared)) => &shared.peer_classes,
        _ => &[],
    };
    let id = label(storage, STORAGE_ID);
    let peer = peers.iter().find(|peer| {
        peer.storage_class_name == class_name && peer.storage_id.iter().any(|own| own == id)
    });
    if peer.is_none() && !peers.is_empty() {
        return Err(without_peer(o, storage, peers));
    }
    let plain = ClassifiedPvc {
        claim,
        storage,
        class: None,
        group: None,
    };
    let Some(replicated) = &spec.async_ else {
        return Ok(plain);
    };
    // A PV that was made by hand may name any class.
    if let Some(volume) = o
        .volume(claim)
        .filter(|volume| !o.holds(claim) && storage["provisioner"] != volume.spec.csi.driver)
    {
        return Err(format!(
            "PV {} is not a volume of the CSI driver {}, which StorageClass {class_name} names",
            name(volume),
            text(&storage["provisioner"])
        ));
    }
    let choose = |kind, classes, key| {
        let fitting = fitting(kind, classes, storage, replicated, key)?;
        choose(o, claim, storage, kind, &fitting)
    };
    let Some(peer) = peer else {
        return Ok(ClassifiedPvc {
            class: Some(choose(VR_CLASS, &o.classes.replication, None)?),
            ..plain
        });
    };
    if peer.offloaded != is_offloaded(storage) {
        return Err(format!(
            "mismatched peerClass offload support ({}) with current StorageClass ({class_name}) offload support ({})",
            peer.offloaded, !peer.offloaded
        ));
    }
    if !peer.offloaded && peer.replication_id.is_empty() {
        let why = match o.may_use_volsync() {
            _ if o.holds(claim) => "the PVC is not changed to VolSync while it is protected".into(),
            true => "the spec disables VolSync".into(),
            false => format!(
                "the VRG lacks the annotation {}, which Farshore's hub sets once it has read both sites",
                volsync::ENABLE
            ),
        };
        return Err(format!(
            "the storage does not replicate StorageClass {class_name}, and {why}"
        ));
    }
    let class = (!peer.offloaded)
        .then(|| choose(VR_CLASS, &o.classes.replication, Some(REPLICATION_ID)))
        .transpose()?;
    let group = peer
        .grouping
        .then(|| {
            choose(
                VGR_CLASS,
                &o.classes.group_replication,
                Some(GROUP_REPLICATION_ID),
            )
        })
        .transpose()?;
    let group = group.map(|class| Group {
        id: label(storage, GROUP_REPLICATION_ID),
        class,
        offloaded: peer.offloaded,
        global: peer.global,
    });
    Ok(ClassifiedPvc {
        class,
        group,
        ..plain
    })
}

fn without_peer(o: &Observed, storage: &Value, peers: &[PeerClass]) -> String {
    let (class, id) = (name(storage), label(storage, STORAGE_ID));
    match peers.iter().find(|peer| peer.storage_class_name == class) {
        _ if id.is_empty() => {
            format!("no peerClass has StorageClass {class}, which lacks the label {STORAGE_ID}")
        }
        Some(peer) => format!(
            "StorageClass {class} has the storageid {id}, but its peerClass has {}",
            peer.storage_id.join(" and ")
        ),
        None if o.vrg.spec.sync.is_some() => format!(
            "no peerClass has StorageClass {class}, so the clusters do not share it (use one DRPC and DRPolicy for shared and one for replicated storage)"
        ),
        None if is_for_volsync(o, storage) => {
            let mut snapshot_classes = o.classes.snapshot.iter();
            let cause = match snapshot_classes.any(|it| same_storage(it, storage)) {
                true => format!(
                    "on the other cluster it is missing, or has no VolumeSnapshotClass with its label {STORAGE_ID}"
                ),
                false => format!(
                    "on this cluster it has no VolumeSnapshotClass for VolSync, and no VolumeReplicationClass, with the label {STORAGE_ID}={id}"
                ),
            };
            format!("no peerClass has StorageClass {class}: {cause}")
        }
        None => format!(
            "no peerClass has StorageClass {class}, so the clusters do not replicate it at this interval"
        ),
    }
}

/// Whether only VolSync could replicate a StorageClass, because this cluster has no replication class for its storage.
fn is_for_volsync(o: &Observed, storage: &Value) -> bool {
    let mut classes = o.classes.replication.iter();
    o.may_use_volsync() && !is_offloaded(storage) && !classes.any(|it| same_storage(it, storage))
}

impl Observed {
    /// Whether a PVC's StorageClass has no peer class. The VolumeSnapshotClasses must then be read, to name what is missing.
    pub fn lacks_peer_class(&self) -> bool {
        let Some(spec) = &self.vrg.spec.async_ else {
            return false;
        };
        let has_peer = |claim: &Pvc| {
            let mut peers = spec.peer_classes.iter();
            peers.any(|peer| peer.storage_class_name == claim.class())
        };
        self.may_use_volsync() && !self.members().all(has_peer)
    }
}

/// The classes that fit, at least one. With `key`, they must share that label and their storage with the StorageClass.
fn fitting<'a>(
    kind: Kind,
    classes: &'a [Value],
    storage: &Value,
    spec: &AsyncSpec,
    key: Option<&str>,
) -> Result<Vec<&'a Value>, String> {
    if let Some(key) = key.filter(|key| label(storage, key).is_empty()) {
        return Err(format!(
            "StorageClass {} lacks the label {key}",
            name(storage)
        ));
    }
    let wanted = Wanted {
        interval: &spec.scheduling_interval,
        selector: &spec.replication_class_selector,
    };
    let related = |class: &Value| {
        key.is_none_or(|key| {
            same_storage(class, storage) && label(class, key) == label(storage, key)
        })
    };
    let fitting: Vec<&Value> = classes
        .iter()
        .filter(|class| wanted.fits(class, storage) && related(class))
        .collect();
    if !fitting.is_empty() {
        return Ok(fitting);
    }
    let mut needs = vec![
        format!("the provisioner {}", text(&storage["provisioner"])),
        format!("the schedulingInterval {}", spec.scheduling_interval),
    ];
    let own = key.into_iter().flat_map(|key| [STORAGE_ID, key]);
    needs.extend(own.map(|key| format!("the label {key}={}", label(storage, key))));
    let selected = spec
        .replication_class_selector
        .match_labels
        .iter()
        .flatten();
    needs.extend(
        selected.map(|(key, value)| format!("the label {key}={value} of replicationClassSelector")),
    );
    Err(format!(
        "no {} found to match provisioner and schedule of StorageClass {} (it needs {})",
        kind.kind,
        name(storage),
        needs.join(", ")
    ))
}

/// One of the classes that fit. Only the start of a new replication needs the user's choice between them.
fn choose<'a>(
    o: &Observed,
    claim: &Pvc,
    storage: &Value,
    kind: Kind,
    fitting: &[&'a Value],
) -> Result<&'a Value, String> {
    let all = || fitting.iter().copied();
    let is_default = |class: &&Value| annotation(*class, annotations::DEFAULT_CLASS) == "true";
    if let ([one], _) | (_, [one]) = (fitting, &Vec::from_iter(all().filter(is_default))[..]) {
        return Ok(one);
    }
    let used = class_in_use(o, claim, storage, kind);
    if let Some(class) = all().find(|class| used == Some(name(*class))) {
        return Ok(class);
    }
    // The target of a failover has no replication yet. Each class can promote the volume, and the oldest was there first.
    let oldest = all().min_by_key(|class| (creation_time(*class), name(*class)));
    match oldest {
        Some(class) if o.holds(claim) || o.awaits_application() => Ok(class),
        _ => Err(format!(
            "multiple {}es found ({}), and not exactly one has the annotation {}",
            kind.kind,
            list_by(fitting, |class| name(class).into()),
            annotations::DEFAULT_CLASS
        )),
    }
}

/// The class of this kind that the PVC's replication names, or that of the group which it would join.
fn class_in_use<'a>(o: &'a Observed, claim: &Pvc, storage: &Value, kind: Kind) -> Option<&'a str> {
    let is_its_own = |found: &&Value| {
        let is_here = o.owns(*found) && namespace(*found) == namespace(claim);
        if found["kind"] == VR.kind {
            return is_here && name(*found) == name(claim);
        }
        let group = &found["spec"]["source"]["selector"]["matchLabels"][CONSISTENCY_GROUP];
        (is_here || o.global() == Some(name(*found)))
            && group == label(storage, GROUP_REPLICATION_ID)
    };
    let spec = &o.replications.iter().find(is_its_own)?["spec"];
    match kind {
        VGR_CLASS => spec["volumeGroupReplicationClassName"].as_str(),
        _ => (spec["volumeReplicationClass"].as_str())
            .or(spec["volumeReplicationClassName"].as_str()),
    }
}
