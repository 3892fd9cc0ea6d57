//! A VM's dependencies: the objects that it refers to besides its disks.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::ObjectRef;
use farshore_common::internal_registry::Image;
use farshore_common::inventory::{self, Inventory, Rules};
use farshore_common::kind::{
    CONFIG_MAP, IMAGE_STREAM, Kind, PERSISTENT_VOLUME_CLAIM, PRIORITY_CLASS, SECRET, SERVICE,
    SERVICE_ACCOUNT, kind,
};
use farshore_common::kubevirt::{Volume, VolumeSource};
use farshore_common::object::{items, text};
use serde::Serialize;
use serde_json::Value;

use crate::kinds::VM;
use crate::networks::Network;
use crate::ownership;

const INSTANCETYPES: &str = "instancetype.kubevirt.io/v1beta1";
const INSTANCETYPE: Kind = kind(
    INSTANCETYPES,
    "VirtualMachineInstancetype",
    "virtualmachineinstancetypes",
);
const PREFERENCE: Kind = kind(
    INSTANCETYPES,
    "VirtualMachinePreference",
    "virtualmachinepreferences",
);
const CLUSTER_INSTANCETYPE: Kind = kind(
    INSTANCETYPES,
    "VirtualMachineClusterInstancetype",
    "virtualmachineclusterinstancetypes",
);
const CLUSTER_PREFERENCE: Kind = kind(
    INSTANCETYPES,
    "VirtualMachineClusterPreference",
    "virtualmachineclusterpreferences",
);
const NETWORK: Kind = kind(
    "k8s.cni.cncf.io/v1",
    "NetworkAttachmentDefinition",
    "network-attachment-definitions",
);

/// One object that a VM refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Need {
    /// Its kind.
    pub kind: Kind,
    /// Its namespace; empty where it is the whole cluster's.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Whether the VM starts without it too.
    pub optional: bool,
    /// Whether this one object must not be copied, although its kind can be.
    #[serde(skip)]
    local: bool,
    /// The image of the internal registry, if this is the ImageStream that must list it.
    #[serde(skip)]
    image: Option<Box<Image>>,
}

impl Need {
    /// A Service that selects the VM.
    pub fn service(namespace: &str, name: &str, copyable: bool) -> Self {
        Self {
            local: !copyable,
            image: None,
            kind: SERVICE,
            namespace: namespace.into(),
            name: name.into(),
            optional: true,
        }
    }

    /// A NetworkPolicy that selects the VM.
    pub fn policy(namespace: &str, name: &str) -> Self {
        Self {
            kind: farshore_common::isolation::POLICY,
            ..Self::service(namespace, name, true)
        }
    }

    /// A network that the VM is attached to.
    pub fn network(network: &Network) -> Self {
        Self {
            local: false,
            image: None,
            kind: NETWORK,
            namespace: network.namespace.clone(),
            name: network.name.clone(),
            optional: false,
        }
    }

    fn image(image: Image) -> Self {
        Self {
            local: false,
            kind: IMAGE_STREAM,
            namespace: image.namespace.clone(),
            name: image.stream.clone(),
            optional: false,
            image: Some(Box::new(image)),
        }
    }

    /// Whether the object's existence is not enough, so that [`Self::is_met_by`] needs more than its metadata.
    pub fn is_image(&self) -> bool {
        self.image.is_some()
    }

    /// Whether the object of this name has what the VM needs.
    pub fn is_met_by(&self, object: &Value) -> bool {
        self.image.as_ref().is_none_or(|image| image.is_in(object))
    }

    /// Whether no cluster prunes or defaults such an object, so that a copy which differs from its original was edited.
    pub fn is_stored_as_written(&self) -> bool {
        [SECRET, CONFIG_MAP].contains(&self.kind)
    }

    /// Whether it is a Service.
    pub fn is_service(&self) -> bool {
        self.kind == SERVICE
    }

    /// The fields of such an object that a copy has. A Service goes without the addresses and ports that its cluster has
    /// assigned, and without fixed addresses, which two sites would both announce.
    pub fn content(&self, object: &Value) -> Value {
        inventory::content(Rules::built_in().get(self.kind.plural), object)
    }

    /// Whether it means the same elsewhere, so that a copy serves a VM there. Networks, accounts with their rights and
    /// what is a whole cluster's are made by whoever looks after that cluster.
    pub fn is_portable(&self) -> bool {
        !self.local && [SECRET, CONFIG_MAP, INSTANCETYPE, PREFERENCE, SERVICE].contains(&self.kind)
    }

    /// `Kind namespace/name`, or an image's reference.
    pub fn title(&self) -> String {
        if let Some(image) = &self.image {
            return format!("image {}", image.reference);
        }
        ObjectRef::new(self.kind.kind, &self.namespace, &self.name).to_string()
    }
}

/// Everything that the VM refers to, each object once.
pub fn of(vm: &Value) -> Vec<Need> {
    let home = vm["metadata"]["namespace"].as_str().unwrap_or_default();
    let mut found = BTreeMap::new();
    let mut note = |kind: Kind, namespace: &str, name: &Value, optional: &Value| {
        let Some(name) = name.as_str().filter(|n| !n.is_empty()) else {
            return;
        };
        let key = (kind, namespace.to_owned(), name.to_owned());
        let optional = optional.as_bool() == Some(true);
        found
            .entry(key)
            .and_modify(|known| *known &= optional)
            .or_insert(optional);
    };
    let never = &Value::Null;
    let spec = &vm["spec"]["template"]["spec"];
    for volume in items(&spec["volumes"]) {
        let (secret, config) = (&volume["secret"], &volume["configMap"]);
        note(SECRET, home, &secret["secretName"], &secret["optional"]);
        note(CONFIG_MAP, home, &config["name"], &config["optional"]);
        let account = &volume["serviceAccount"]["serviceAccountName"];
        note(SERVICE_ACCOUNT, home, account, never);
        note(
            SECRET,
            home,
            &volume["containerDisk"]["imagePullSecret"],
            never,
        );
        if let VolumeSource::Ephemeral(base) = Volume(volume).source() {
            note(PERSISTENT_VOLUME_CLAIM, home, &Value::from(base), never);
        }
        let sysprep = &volume["sysprep"];
        note(SECRET, home, &sysprep["secret"]["name"], never);
        note(CONFIG_MAP, home, &sysprep["configMap"]["name"], never);
        for cloud_init in ["cloudInitNoCloud", "cloudInitConfigDrive"] {
            for part in ["secretRef", "networkDataSecretRef"] {
                note(SECRET, home, &volume[cloud_init][part]["name"], never);
            }
        }
    }
    let kernel = &spec["domain"]["firmware"]["kernelBoot"]["container"];
    note(SECRET, home, &kernel["imagePullSecret"], never);
    note(PRIORITY_CLASS, "", &spec["priorityClassName"], never);
    for access in items(&spec["accessCredentials"]) {
        for credential in ["sshPublicKey", "userPassword"] {
            let secret = &access[credential]["source"]["secret"]["secretName"];
            note(SECRET, home, secret, never);
        }
    }
    for network in items(&spec["networks"]) {
        let named = network["multus"]["networkName"]
            .as_str()
            .unwrap_or_default();
        let Network { namespace, name } = Network::parse(named, home);
        note(NETWORK, &namespace, &Value::from(name), never);
    }
    for (field, own, cluster) in [
        ("instancetype", INSTANCETYPE, CLUSTER_INSTANCETYPE),
        ("preference", PREFERENCE, CLUSTER_PREFERENCE),
    ] {
        let named = &vm["spec"][field];
        // KubeVirt takes the kind in any case, and its plural.
        let kind = named["kind"]
            .as_str()
            .unwrap_or_default()
            .to_ascii_lowercase();
        if kind.trim_end_matches('s') == own.kind.to_ascii_lowercase() {
            note(own, home, &named["name"], never);
        } else {
            note(cluster, "", &named["name"], never);
        }
    }
    let need = |((kind, namespace, name), optional)| Need {
        kind,
        namespace,
        name,
        optional,
        local: false,
        image: None,
    };
    let containers = items(&spec["volumes"]).map(|volume| &volume["containerDisk"]);
    let references = containers
        .chain([kernel])
        .map(|holder| text(&holder["image"]));
    let images = BTreeSet::from_iter(references.filter_map(Image::parse));
    let images = images.into_iter().map(Need::image);
    found.into_iter().map(need).chain(images).collect()
}

/// Whether the selector of a Service or a NetworkPolicy matches the pod of this VM.
pub fn selects(service: &Value, vm: &Value) -> bool {
    Inventory::selects(service, VM.kind, vm)
}

/// The labels of a VM's namespace that a namespace for its standby or a test VM gets: all but those that name the
/// namespace itself, or the tool that owns it there.
pub fn namespace_labels(all: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    const LOCAL: [&str; 3] = [
        "kubernetes.io/metadata.name",
        "siterecovery.trilio.io/",
        "olm.operatorgroup.uid/",
    ];
    let mut copied = all.clone();
    copied.retain(|key, _| {
        !ownership::is_mark(key) && !LOCAL.iter().any(|local| key.starts_with(local))
    });
    copied
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_service_selects_by_the_template_or_by_kubevirts_labels() {
        let vm = json!({"metadata": {"name": "db.a"}, "spec": {"template": {"metadata": {"labels": {"app": "db"}}}}});
        for (selector, selects) in [
            (json!({"app": "db"}), true),
            (json!({"vm.kubevirt.io/name": "db"}), true),
            (json!({"app": "db", "tier": "x"}), false),
            (json!({}), false),
        ] {
            let service = json!({"spec": {"selector": selector}});
            assert_eq!(super::selects(&service, &vm), selects, "{selector}");
        }
    }

    #[test]
    fn a_service_is_copied_without_its_addresses() {
        let service = json!({"metadata": {"name": "a"}, "spec": {"type": "NodePort", "clusterIP": "10.0.0.1",
            "externalIPs": ["192.0.2.1"], "ports": [{"port": 22, "nodePort": 30022}]}});
        assert_eq!(
            super::Need::service("shop", "a", true).content(&service),
            json!({"spec": {"type": "NodePort", "ports": [{"port": 22}]}})
        );
    }

    #[test]
    fn an_image_of_the_internal_registry_needs_its_tag_in_the_image_stream() {
        let host = farshore_common::internal_registry::HOST;
        let disk = |image: &str| json!({"containerDisk": {"image": image}});
        let kernel = json!({"container": {"image": format!("{host}/os/fedora:kernel")}});
        let vm = json!({"spec": {"template": {"spec": {
            "volumes": [disk(&format!("{host}/os/fedora:42")), disk("registry.example/tools")],
            "domain": {"firmware": {"kernelBoot": kernel}},
        }}}});
        let stream = json!({"status": {"tags": [{"tag": "42", "items": [{}]}]}});
        let needs = super::of(&vm);
        assert_eq!(
            Vec::from_iter(
                needs
                    .iter()
                    .map(|need| (&*need.name, need.is_met_by(&stream)))
            ),
            [("fedora", true), ("fedora", false)]
        );
    }

    #[test]
    fn what_a_vm_refers_to_is_named_once() {
        let vm = json!({"metadata": {"namespace": "shop"}, "spec": {
            "instancetype": {"name": "large"},
            "preference": {"kind": "virtualmachinepreference", "name": "linux"},
            "template": {"spec": {
                "networks": [{"name": "a", "pod": {}}, {"name": "b", "multus": {"networkName": "vlan7"}},
                    {"name": "c", "multus": {"networkName": "nets/vlan8"}}],
                "volumes": [
                    {"name": "a", "cloudInitNoCloud": {"secretRef": {"name": "init"}, "networkDataSecretRef": {"name": "net"}}},
                    {"name": "b", "configMap": {"name": "conf", "optional": true}},
                    {"name": "c", "secret": {"secretName": "init", "optional": true}},
                    {"name": "d", "persistentVolumeClaim": {"claimName": "disk"}},
                    {"name": "e", "serviceAccount": {"serviceAccountName": "db"}},
                    {"name": "f", "containerDisk": {"imagePullSecret": "pull"}},
                    {"name": "g", "ephemeral": {"persistentVolumeClaim": {"claimName": "golden"}}},
                ],
                "priorityClassName": "high",
                "accessCredentials": [{"sshPublicKey": {"source": {"secret": {"secretName": "keys"}}}}],
            }},
        }});
        let mut found: Vec<String> = super::of(&vm)
            .iter()
            .map(|need| {
                let optional = if need.optional { " (optional)" } else { "" };
                format!("{}{optional}", need.title())
            })
            .collect();
        found.sort();
        assert_eq!(
            found,
            [
                "ConfigMap shop/conf (optional)",
                "NetworkAttachmentDefinition nets/vlan8",
                "NetworkAttachmentDefinition shop/vlan7",
                "PersistentVolumeClaim shop/golden",
                "PriorityClass high",
                "Secret shop/init",
                "Secret shop/keys",
                "Secret shop/net",
                "Secret shop/pull",
                "ServiceAccount shop/db",
                "VirtualMachineClusterInstancetype large",
                "VirtualMachinePreference shop/linux",
            ]
        );
    }
}
