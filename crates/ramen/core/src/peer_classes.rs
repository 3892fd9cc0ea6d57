//! Which StorageClasses two clusters have in common, and how their volumes get across.

use farshore_common::object::{label, name};
use farshore_ramen_api::meta::labels::{
    GLOBAL, GROUP_REPLICATION_ID, OFFLOADED, REPLICATION_ID, STORAGE_ID,
};
use farshore_ramen_api::policy::PeerClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::Value;

use super::kinds::{self, Kind};

/// The classes of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Classes {
    /// StorageClasses.
    pub storage: Vec<Value>,
    /// VolumeReplicationClasses.
    pub replication: Vec<Value>,
    /// VolumeGroupReplicationClasses.
    pub group_replication: Vec<Value>,
    /// VolumeSnapshotClasses.
    pub snapshot: Vec<Value>,
    /// VolumeGroupSnapshotClasses.
    pub group_snapshot: Vec<Value>,
    /// NetworkFenceClasses.
    pub fence: Vec<Value>,
}

impl Classes {
    /// Adds a class of this kind.
    pub fn add(&mut self, kind: Kind, class: Value) {
        match kind {
            kinds::STORAGE_CLASS => self.storage.push(class),
            kinds::VR_CLASS => self.replication.push(class),
            kinds::VGR_CLASS => self.group_replication.push(class),
            kinds::SNAPSHOT_CLASS => self.snapshot.push(class),
            kinds::FENCE_CLASS => self.fence.push(class),
            _ => self.group_snapshot.push(class),
        }
    }
}

/// What a policy or a VRG asks of a replication class.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// Its parameter `schedulingInterval`, compared as a string.
    pub interval: &'a str,
    /// Its labels; only matchLabels count.
    pub selector: &'a LabelSelector,
}

impl Wanted<'_> {
    /// Whether a replication class is for this StorageClass's driver, and as wanted.
    pub(super) fn fits(&self, class: &Value, storage: &Value) -> bool {
        class["spec"]["provisioner"] == storage["provisioner"]
            && class["spec"]["parameters"]["schedulingInterval"] == self.interval
            && self
                .selector
                .match_labels
                .iter()
                .flatten()
                .all(|(key, value)| label(class, key) == value)
    }

    fn ids<'c>(&self, classes: &'c [Value], storage: &Value, key: &str) -> Vec<&'c str> {
        let here = classes
            .iter()
            .filter(|class| self.fits(class, storage) && same_storage(class, storage));
        here.map(|class| label(class, key))
            .filter(|id| !id.is_empty())
            .collect()
    }
}

pub(super) fn same_storage(class: &Value, storage: &Value) -> bool {
    label(class, STORAGE_ID) == label(storage, STORAGE_ID)
}

pub(super) fn is_offloaded(storage: &Value) -> bool {
    storage["metadata"]["labels"].get(OFFLOADED).is_some()
}

/// The peer classes of two clusters, each given with its identity. One storage ID in a class means that they share it.
pub fn find(clusters: [(&str, &Classes); 2], wanted: Wanted) -> Vec<PeerClass> {
    let [(id_a, a), (id_b, b)] = clusters;
    let pair = |here: &Value| {
        let there = b.storage.iter().find(|class| name(class) == name(here))?;
        let ids = [here, there].map(|class| label(class, STORAGE_ID).to_owned());
        let peer = match ids {
            _ if ids.iter().any(String::is_empty) => return None,
            [one, other] if one == other => PeerClass {
                storage_id: vec![one],
                ..PeerClass::default()
            },
            _ if wanted.interval.is_empty() => return None,
            ids => PeerClass {
                storage_id: ids.into(),
                ..replicated([(a, here), (b, there)], wanted)?
            },
        };
        Some(PeerClass {
            storage_class_name: name(here).into(),
            cluster_ids: vec![id_a.into(), id_b.into()],
            ..peer
        })
    };
    a.storage.iter().filter_map(pair).collect()
}

/// Why two clusters, each given with its name, have no peer class. It names the class that comes closest.
pub(super) fn why_none(clusters: [(&str, &Classes); 2], wanted: Wanted) -> String {
    let [(first, a), (second, b)] = clusters;
    if let Some((cluster, _)) = clusters.iter().find(|(_, of)| of.storage.is_empty()) {
        return format!("cluster {cluster} has no StorageClass with the label {STORAGE_ID}");
    }
    let pair = a.storage.iter().find_map(|here| {
        let there = b.storage.iter().find(|class| name(class) == name(here))?;
        (!same_storage(here, there)).then_some([here, there])
    });
    let Some([here, there]) = pair else {
        let mut own = a.storage.iter().map(name);
        return match own.find(|own| b.storage.iter().all(|class| name(class) != *own)) {
            Some(class) => format!(
                "StorageClass {class} is missing on {second}, or lacks the label {STORAGE_ID} there"
            ),
            None => "all StorageClasses are shared, and this policy is for replicated ones".into(),
        };
    };
    let (class, interval) = (name(here), wanted.interval);
    if interval.is_empty() {
        return format!(
            "StorageClass {class} has a different storageid on each cluster, and an empty spec.schedulingInterval is for shared storage"
        );
    }
    if is_offloaded(here) != is_offloaded(there) {
        return format!("StorageClass {class} has the label {OFFLOADED} on one cluster only");
    }
    let (kind, key, classes) = match is_offloaded(here) {
        true => (
            kinds::VGR_CLASS,
            GROUP_REPLICATION_ID,
            [&a.group_replication, &b.group_replication],
        ),
        false => (
            kinds::VR_CLASS,
            REPLICATION_ID,
            [&a.replication, &b.replication],
        ),
    };
    let without_snapshots = [(first, a, here), (second, b, there)]
        .into_iter()
        .find(|(_, of, storage)| !of.snapshot.iter().any(|it| same_storage(it, storage)));
    let for_volsync = match without_snapshots {
        Some((cluster, ..)) if !is_offloaded(here) => {
            format!("; for VolSync, it has no VolumeSnapshotClass with its storageid on {cluster}")
        }
        _ => String::new(),
    };
    let mut sides = [(first, classes[0], here), (second, classes[1], there)].into_iter();
    match sides.find(|(_, classes, storage)| wanted.ids(classes, storage, key).is_empty()) {
        Some((cluster, ..)) => format!(
            "StorageClass {class} on {cluster} has no {} with its provisioner and storageid, and schedulingInterval {interval:?}, that has the label {key} and matches spec.replicationClassSelector{for_volsync}",
            kind.kind
        ),
        None => format!(
            "the label {key} of StorageClass {class} and its {}es differs between the clusters",
            kind.kind
        ),
    }
}

fn replicated(sides: [(&Classes, &Value); 2], wanted: Wanted) -> Option<PeerClass> {
    let common = |key: &str, named: &str, of: fn(&Classes) -> &[Value]| {
        let [here, there] = sides.map(|(classes, storage)| wanted.ids(of(classes), storage, key));
        here.into_iter()
            .find(|id| there.contains(id) && (named.is_empty() || *id == named))
            .map(str::to_owned)
    };
    let [offloaded, also] = sides.map(|(_, storage)| is_offloaded(storage));
    if offloaded != also {
        return None;
    }
    let group = common(
        GROUP_REPLICATION_ID,
        label(sides[0].1, GROUP_REPLICATION_ID),
        |c| &c.group_replication,
    );
    if offloaded {
        let group = group?;
        // Both sides must say so.
        let global = sides.iter().all(|(classes, _)| {
            let class = classes
                .group_replication
                .iter()
                .find(|class| label(class, GROUP_REPLICATION_ID) == group);
            class.is_some_and(|class| label(class, GLOBAL) == "true")
        });
        return Some(PeerClass {
            group_replication_id: group,
            grouping: true,
            offloaded,
            global,
            ..PeerClass::default()
        });
    }
    if let Some(replication_id) = common(REPLICATION_ID, "", |c| &c.replication) {
        let grouping = group.is_some();
        return Some(PeerClass {
            replication_id,
            grouping,
            group_replication_id: group.unwrap_or_default(),
            ..PeerClass::default()
        });
    }
    let snapshots = |of: fn(&Classes) -> &[Value]| {
        sides
            .iter()
            .all(|(classes, storage)| of(classes).iter().any(|class| same_storage(class, storage)))
    };
    let grouping = snapshots(|c| &c.group_snapshot);
    (grouping || snapshots(|c| &c.snapshot)).then(|| PeerClass {
        grouping,
        ..PeerClass::default()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A cluster's classes in short: `kind name label=value …`, where `every` is the interval and `by` the provisioner.
    fn classes(lines: &str) -> Classes {
        let mut all = Classes::default();
        for line in lines.split(';').filter(|line| !line.trim().is_empty()) {
            let mut words = line.split_whitespace();
            let kind = match words.next().unwrap() {
                "sc" => kinds::STORAGE_CLASS,
                "vrc" => kinds::VR_CLASS,
                "vgrc" => kinds::VGR_CLASS,
                "vsc" => kinds::SNAPSHOT_CLASS,
                _ => kinds::GROUP_SNAPSHOT_CLASS,
            };
            let mut class = json!({"metadata": {"name": words.next()}, "provisioner": "csi", "spec": {"provisioner": "csi", "parameters": {"schedulingInterval": "5m"}}});
            for (key, value) in words.map(|word| word.split_once('=').unwrap()) {
                let label = match key {
                    "sid" => STORAGE_ID,
                    "rid" => REPLICATION_ID,
                    "grid" => GROUP_REPLICATION_ID,
                    "offloaded" => OFFLOADED,
                    "global" => GLOBAL,
                    other => other,
                };
                match key {
                    "every" => class["spec"]["parameters"]["schedulingInterval"] = json!(value),
                    "by" => class["spec"]["provisioner"] = json!(value),
                    _ => class["metadata"]["labels"][label] = json!(value),
                }
            }
            all.add(kind, class);
        }
        all
    }

    fn peers(a: &str, b: &str, interval: &str, selector: &LabelSelector) -> String {
        let found = find(
            [("id-a", &classes(a)), ("id-b", &classes(b))],
            Wanted { interval, selector },
        );
        let told = |peer: &PeerClass| {
            assert_eq!(peer.cluster_ids, ["id-a", "id-b"]);
            let flags = [
                (peer.grouping, "grouping"),
                (peer.offloaded, "offloaded"),
                (peer.global, "global"),
            ];
            let ids = [
                &peer.storage_class_name,
                &peer.storage_id.join("+"),
                &peer.replication_id,
                &peer.group_replication_id,
            ]
            .map(String::clone);
            let words = ids.into_iter().filter(|id| !id.is_empty()).chain(
                flags
                    .iter()
                    .filter(|(set, _)| *set)
                    .map(|(_, name)| name.to_string()),
            );
            Vec::from_iter(words).join(" ")
        };
        Vec::from_iter(found.iter().map(told)).join("; ")
    }

    /// The fact, the classes of one cluster, those of the other where they differ in more than their storage ID, the
    /// policy's interval, and the peer classes.
    #[rustfmt::skip]
    const CASES: [(&str, &str, &str, &str, &str); 34] = [
        ("no classes give no peer", "", "", "5m", ""),
        ("a class without a storage ID is left out", "sc x; vrc r rid=r", "", "5m", ""),
        ("so is one that has it on one side only", "sc x sid=a", "sc x", "5m", ""),
        ("classes of different names are no pair", "sc x sid=a", "sc y sid=a", "5m", ""),
        ("one storage ID is shared storage", "sc x sid=s", "", "", "x s"),
        ("shared storage is never replicated", "sc x sid=s; vrc r sid=s rid=r", "", "5m", "x s"),
        ("without an interval nothing is replicated", "sc x sid=a; vrc r sid=a rid=r every=", "", "", ""),
        ("storage that nothing replicates is no peer", "sc x sid=a", "", "5m", ""),
        ("a common replication ID makes a peer", "sc x sid=a; vrc r sid=a rid=r", "", "5m", "x a+b r"),
        ("different replication IDs do not", "sc x sid=a; vrc r sid=a rid=r", "sc x sid=b; vrc r sid=b rid=q", "5m", ""),
        ("nor a replication class on one side", "sc x sid=a; vrc r sid=a rid=r", "sc x sid=b", "5m", ""),
        ("nor one of other storage", "sc x sid=a; vrc r sid=z rid=r", "", "5m", ""),
        ("nor one of another driver", "sc x sid=a; vrc r sid=a rid=r by=other", "", "5m", ""),
        ("intervals are compared as they are written", "sc x sid=a; vrc r sid=a rid=r every=60m", "", "1h", ""),
        ("the class of the policy's interval is taken", "sc x sid=a; vrc r sid=a rid=r; vrc q sid=a rid=q every=1h", "", "1h", "x a+b q"),
        ("a common group ID adds grouping", "sc x sid=a; vrc r sid=a rid=r; vgrc g sid=a grid=g", "", "5m", "x a+b r g grouping"),
        ("a group class on one side does not", "sc x sid=a; vrc r sid=a rid=r; vgrc g sid=a grid=g", "sc x sid=b; vrc r sid=b rid=r", "5m", "x a+b r"),
        ("a group without a replication ID is dropped", "sc x sid=a; vgrc g sid=a grid=g", "", "5m", ""),
        ("the storage class picks among groups", "sc x sid=a grid=h; vrc r sid=a rid=r; vgrc g sid=a grid=g; vgrc h sid=a grid=h", "", "5m", "x a+b r h grouping"),
        ("a group that is not offloaded is never global", "sc x sid=a; vrc r sid=a rid=r; vgrc g sid=a grid=g global=true", "", "5m", "x a+b r g grouping"),
        ("snapshot classes make a peer without IDs", "sc x sid=a; vsc s sid=a", "", "5m", "x a+b"),
        ("not on one side", "sc x sid=a; vsc s sid=a", "sc x sid=b", "5m", ""),
        ("group snapshot classes add grouping", "sc x sid=a; vgsc s sid=a; vgrc g sid=a grid=g", "", "5m", "x a+b grouping"),
        ("offloaded storage needs a group alone", "sc x sid=a offloaded=; vgrc g sid=a grid=g", "", "5m", "x a+b g grouping offloaded"),
        ("and has no replication ID", "sc x sid=a offloaded=no; vrc r sid=a rid=r; vgrc g sid=a grid=g", "", "5m", "x a+b g grouping offloaded"),
        ("without a group it is no peer", "sc x sid=a offloaded=; vrc r sid=a rid=r; vsc s sid=a", "", "5m", ""),
        ("offloaded on one side is no peer", "sc x sid=a offloaded=; vrc r sid=a rid=r; vgrc g sid=a grid=g", "sc x sid=b; vrc r sid=b rid=r; vgrc g sid=b grid=g", "5m", ""),
        ("different group IDs are no peer", "sc x sid=a offloaded=; vgrc g sid=a grid=g", "sc x sid=b offloaded=; vgrc g sid=b grid=h", "5m", ""),
        ("global on both sides is global", "sc x sid=a offloaded=; vgrc g sid=a grid=g global=true every=0m", "", "0m", "x a+b g grouping offloaded global"),
        ("on the first alone it is not", "sc x sid=a offloaded=; vgrc g sid=a grid=g global=true", "sc x sid=b offloaded=; vgrc g sid=b grid=g", "5m", "x a+b g grouping offloaded"),
        ("nor on the second alone", "sc x sid=a offloaded=; vgrc g sid=a grid=g", "sc x sid=b offloaded=; vgrc g sid=b grid=g global=true", "5m", "x a+b g grouping offloaded"),
        ("only the value true counts", "sc x sid=a offloaded=; vgrc g sid=a grid=g global=True", "", "5m", "x a+b g grouping offloaded"),
        ("the label of another group does not", "sc x sid=a grid=g offloaded=; vgrc g sid=a grid=g; vgrc h sid=a grid=h global=true", "", "5m", "x a+b g grouping offloaded"),
        ("each storage class is a peer of its own", "sc x sid=a; sc y sid=s; sc z sid=a; vrc r sid=a rid=r", "", "5m", "x a+b r; y s; z a+b r"),
    ];

    #[test]
    fn peer_classes_follow_from_the_labels_of_both_clusters() {
        for (fact, a, b, interval, expected) in CASES {
            let b = if b.is_empty() {
                a.replace("sid=a", "sid=b")
            } else {
                b.into()
            };
            assert_eq!(
                peers(a, &b, interval, &LabelSelector::default()),
                expected,
                "{fact}"
            );
        }
    }

    #[test]
    fn the_selector_of_the_policy_narrows_the_replication_classes() {
        let a = "sc x sid=a; vrc r sid=a rid=r; vrc q sid=a rid=q tier=gold";
        let gold = serde_json::from_value(json!({"matchLabels": {"tier": "gold"}})).unwrap();
        assert_eq!(
            peers(a, &a.replace("sid=a", "sid=b"), "5m", &gold),
            "x a+b q"
        );
    }
}
