//! Where the data of a PersistentVolume is. PVs of different names, and even of different drivers, can lead to the same files.

use serde::Deserialize;
use serde_json::{Value, json};

use super::volume::Volume;
use crate::object::{annotation, items, text};

/// Annotation of a PersistentVolume: with `true`, it is other storage than the volumes whose addresses resemble its own.
pub const SEPARATE_STORAGE: &str = "testudo.softcdata.com/separate-storage";

/// Built-in volume types without folders, and the fields that identify a volume of each.
const DEVICES: [(&str, &[&str]); 9] = [
    ("iscsi", &["iqn", "lun"]),
    ("fc", &["targetWWNs", "wwids", "lun"]),
    ("awsElasticBlockStore", &["volumeID"]),
    ("azureDisk", &["diskURI"]),
    ("azureFile", &["secretName", "shareName"]),
    ("cinder", &["volumeID"]),
    ("gcePersistentDisk", &["pdName"]),
    ("portworxVolume", &["volumeID"]),
    ("vsphereVolume", &["volumePath"]),
];

/// A folder or a device of a storage system.
struct Address {
    system: String,
    path: Vec<String>,
    /// Whether each cluster has its own system of this name.
    is_local: bool,
    /// Whether the system is a server, which other volumes can reach by another name or by its IP address.
    is_server: bool,
}

impl Address {
    fn new(system: &str, path: &str) -> Self {
        let mut parts = Vec::new();
        for part in path.split(['/', ':']) {
            match part {
                "" | "." => {}
                ".." => _ = parts.pop(),
                _ => parts.push(part.to_owned()),
            }
        }
        let system = system.trim_end_matches('.').to_lowercase();
        Self {
            is_local: system.ends_with(".svc") || system.ends_with(".svc.cluster.local"),
            system,
            path: parts,
            is_server: false,
        }
    }

    fn on_server(server: &str, path: &str) -> Self {
        Self {
            is_server: true,
            ..Self::new(server, path)
        }
    }

    /// Whether `inner` may be this folder or one in it. NFSv4 drops the start of an export's path, and SMB ignores case.
    fn may_contain(&self, inner: &Self) -> bool {
        let [own, other] =
            [self, inner].map(|it| Vec::from_iter(it.path.iter().map(|part| part.to_lowercase())));
        let are_services = self.is_local && inner.is_local;
        (self.is_server && inner.is_server && !are_services)
            && (other.starts_with(&own)
                || other.ends_with(&own)
                || (!other.is_empty() && own.ends_with(&other)))
    }
}

/// The first of these CSI attributes that a PV has. Drivers ignore the case of the keys.
fn attribute<'a>(volume: &'a Volume, keys: &[&str]) -> Option<&'a str> {
    keys.iter().find_map(|wanted| {
        let mut all = volume.spec.csi.volume_attributes.iter();
        let (_, value) = all.find(|(key, _)| key.eq_ignore_ascii_case(wanted))?;
        Some(value.as_str())
    })
}

/// The folder on an NFS or SMB server.
fn share(volume: &Volume) -> Option<Address> {
    if let Some(nfs) = volume.spec.other.get("nfs") {
        return Some(Address::on_server(text(&nfs["server"]), text(&nfs["path"])));
    }
    let smb = attribute(volume, &["source"]).and_then(|it| it.strip_prefix("//")?.split_once('/'));
    let nfs = attribute(volume, &["server"]).zip(attribute(volume, &["share", "path"]));
    let azure = attribute(volume, &["storageAccount"]).zip(attribute(volume, &["shareName"]));
    // A template stands for another share in each volume.
    let azure = azure.filter(|(_, name)| !name.contains('$'));
    let (server, export) = nfs.or(smb).or(azure)?;
    let folder = attribute(volume, &["subDir", "folderName"]).unwrap_or_default();
    Some(Address::on_server(server, &format!("{export}/{folder}")))
}

fn addresses(volume: &Volume) -> Vec<Address> {
    // The handle of a static share is any text that its author chose.
    if let Some(share) = share(volume) {
        return vec![share];
    }
    let (spec, mut all) = (&volume.spec, Vec::new());
    if !spec.csi.volume_handle.is_empty() {
        let driver = &spec.csi.driver;
        let system = attribute(volume, &["clusterID", "storageAccount"]).unwrap_or_default();
        let folder = ["rootPath", "subvolumePath", "shareName", "bucketName"];
        all.push(Address::new(driver, &spec.csi.volume_handle));
        if let Some(folder) = attribute(volume, &folder) {
            all.push(Address::on_server(&format!("{driver} {system}"), folder));
        }
    }
    let source = |type_: &str| spec.other.get(type_).unwrap_or(&Value::Null);
    for type_ in ["cephfs", "rbd"] {
        let path = ["path", "pool", "image"].map(|field| text(&source(type_)[field]));
        for monitor in items(&source(type_)["monitors"]) {
            all.push(Address::on_server(
                &format!("{type_} {monitor}"),
                &path.join("/"),
            ));
        }
    }
    for type_ in ["local", "hostPath"] {
        if let Some(path) = source(type_)["path"].as_str() {
            all.push(Address {
                is_local: true,
                ..Address::new(&json!(spec.node_affinity).to_string(), path)
            });
        }
    }
    for (type_, fields) in DEVICES {
        if let Some(device) = spec.other.get(type_) {
            let id: Value = fields.iter().map(|field| device[*field].clone()).collect();
            all.push(Address::new(&format!("{type_} {id}"), ""));
        }
    }
    all
}

/// Whether a volume of a pod names storage outside its node.
pub fn is_remote(inline: &Value) -> bool {
    let volume = Volume::deserialize(json!({"spec": inline})).unwrap_or_default();
    inline["hostPath"].is_null()
        && (!addresses(&volume).is_empty()
            || attribute(&volume, &["shareName", "bucketName"]).is_some())
}

/// Whether a user has set [`SEPARATE_STORAGE`].
pub fn is_separate(volume: &Volume) -> bool {
    annotation(volume, SEPARATE_STORAGE) == "true"
}

/// Whether the data of `inner` is that of `outer`, or a folder in it.
pub fn contains(outer: &Volume, inner: &Volume, same_cluster: bool) -> bool {
    if !same_cluster && (is_separate(outer) || is_separate(inner)) {
        return false;
    }
    let inner = addresses(inner);
    addresses(outer).iter().any(|outer| {
        let is_inside =
            |it: &Address| it.system == outer.system && it.path.starts_with(&outer.path);
        (same_cluster || !outer.is_local) && inner.iter().any(is_inside)
    })
}

/// Whether a write to one of two PVs can change the other.
pub fn overlaps(one: &Volume, other: &Volume, same_cluster: bool) -> bool {
    contains(one, other, same_cluster) || contains(other, one, same_cluster)
}

/// Whether the paths allow that `inner` is `outer`, or a folder in it. Two names are no proof of two servers.
pub fn may_contain(outer: &Volume, inner: &Volume) -> bool {
    let inner = addresses(inner);
    (addresses(outer).iter()).any(|outer| inner.iter().any(|it| outer.may_contain(it)))
}

/// Whether the paths allow that a write to one of two PVs changes the other.
pub fn may_overlap(one: &Volume, other: &Volume) -> bool {
    may_contain(one, other) || may_contain(other, one)
}

/// Whether a PV's folder is named after the UID of its claim. No folder on any server had that name before.
pub fn has_unique_folder(volume: &Volume) -> bool {
    let claim = volume.spec.claim_ref.uid.as_str();
    let is_unique = |it: &Address| it.is_server && it.path.iter().any(|part| part.contains(claim));
    !claim.is_empty() && addresses(volume).iter().any(is_unique)
}

/// The PV that a StorageClass would provision for a PVC, if the class names its folder.
pub fn predicted(class: &Value, namespace: &str, claim: &str) -> Option<Volume> {
    let parameters = (class["parameters"].to_string())
        .replace("${pvc.metadata.namespace}", namespace)
        .replace("${pvc.metadata.name}", claim);
    let attributes: Value = serde_json::from_str(&parameters).ok()?;
    let volume = json!({"spec": {"csi": {"volumeAttributes": attributes}}});
    let volume = Volume::deserialize(volume).ok()?;
    attribute(&volume, &["subDir", "shareName"])?;
    Some(volume)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_are_compared_by_their_storage() {
        let nfs = |server: &str, path: &str| json!({"nfs": {"server": server, "path": path}});
        let csi = |handle: &str, attributes: Value| json!({"csi": {"driver": "d", "volumeHandle": handle, "volumeAttributes": attributes}});
        let on = |server: &str| csi("h", json!({"server": server, "share": "/a", "subdir": "b"}));
        let lun = |lun: u8, portal: &str| json!({"iscsi": {"iqn": "q", "lun": lun, "targetPortal": portal}});
        let disk = || json!({"local": {"path": "/mnt"}});
        // Whether they overlap across clusters, and in one.
        for (one, other, expected) in [
            (nfs("f", "/a"), nfs("F.", "//x/../a/"), [true; 2]),
            (nfs("f", "/a/b"), nfs("f", "/"), [true; 2]),
            (nfs("f", "/a"), nfs("f", "/ab"), [false; 2]),
            (nfs("f", "/a"), nfs("g", "/a"), [false; 2]),
            (nfs("f.n.svc", "/a"), nfs("f.n.svc", "/a"), [false, true]),
            (nfs("f", "/a/b/c"), on("f"), [true; 2]),
            (nfs("f", "/a/c"), on("f"), [false; 2]),
            (on("g"), on("f"), [false; 2]),
            (
                csi("h", json!({"id": "1"})),
                csi("h:/a", json!({})),
                [true; 2],
            ),
            (csi("h", json!({})), csi("h2", json!({})), [false; 2]),
            (lun(1, "a"), lun(1, "b"), [true; 2]),
            (lun(1, "a"), lun(2, "a"), [false; 2]),
            (disk(), disk(), [false, true]),
        ] {
            let [mut one, other] =
                [one, other].map(|spec| Volume::deserialize(json!({"spec": spec})).unwrap());
            let found = [false, true].map(|same| overlaps(&one, &other, same));
            assert_eq!(found, expected, "{one:?} {other:?}");
            one.metadata.annotations = Some([(SEPARATE_STORAGE.into(), "true".into())].into());
            assert!(!overlaps(&other, &one, false));
        }
    }

    #[test]
    fn only_their_paths_show_that_folders_on_servers_are_separate() {
        let nfs = |server: &str, path: &str| json!({"nfs": {"server": server, "path": path}});
        let csi = |attributes: Value| json!({"csi": {"driver": "d", "volumeHandle": "h", "volumeAttributes": attributes}});
        let smb = |source: &str| csi(json!({"source": source}));
        let ceph = |monitor: &str| json!({"cephfs": {"monitors": [monitor], "path": "/a"}});
        let disk = || json!({"local": {"path": "/a"}});
        for (one, other, expected) in [
            (nfs("filer", "/a"), nfs("192.0.2.1", "/a"), true),
            (nfs("filer", "/a/b"), nfs("alias", "/a"), true),
            (nfs("filer", "/export/a"), nfs("filer", "/a"), true),
            (nfs("filer", "/east/a"), nfs("alias", "/west/a"), false),
            (nfs("f.n.svc", "/a"), nfs("192.0.2.1", "/a"), true),
            (nfs("f.n.svc", "/"), nfs("g.n.svc", "/"), false),
            (
                nfs("f", "/a"),
                csi(json!({"server": "g", "share": "/a"})),
                true,
            ),
            (smb("//filer/Shop"), smb("//alias/shop"), true),
            (ceph("mon"), ceph("192.0.2.1"), true),
            (nfs("filer", "/"), csi(json!({})), false),
            (disk(), disk(), false),
        ] {
            let [one, other] =
                [one, other].map(|spec| Volume::deserialize(json!({"spec": spec})).unwrap());
            assert_eq!(may_overlap(&one, &other), expected, "{one:?} {other:?}");
        }
    }
}
