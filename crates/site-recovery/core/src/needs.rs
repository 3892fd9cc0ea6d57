//! A VM's dependencies: the objects that it refers to besides its disks.

use std::collections::BTreeMap;

use farshore_common::kind::{Kind, kind};
use serde::Serialize;
use serde_json::Value;

const SECRET: Kind = kind("v1", "Secret", "secrets");
const CONFIG_MAP: Kind = kind("v1", "ConfigMap", "configmaps");
const ACCOUNT: Kind = kind("v1", "ServiceAccount", "serviceaccounts");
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
}

impl Need {
    /// Whether it means the same elsewhere, so that a copy serves a VM there. Networks, accounts with their rights and
    /// what is a whole cluster's are made by whoever looks after that cluster.
    pub fn is_portable(&self) -> bool {
        [SECRET, CONFIG_MAP, INSTANCETYPE, PREFERENCE].contains(&self.kind)
    }

    /// `Kind namespace/name`.
    pub fn title(&self) -> String {
        match self.namespace.as_str() {
            "" => format!("{} {}", self.kind.kind, self.name),
            namespace => format!("{} {namespace}/{}", self.kind.kind, self.name),
        }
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
    for volume in list(&spec["volumes"]) {
        let (secret, config) = (&volume["secret"], &volume["configMap"]);
        note(SECRET, home, &secret["secretName"], &secret["optional"]);
        note(CONFIG_MAP, home, &config["name"], &config["optional"]);
        let account = &volume["serviceAccount"]["serviceAccountName"];
        note(ACCOUNT, home, account, never);
        let sysprep = &volume["sysprep"];
        note(SECRET, home, &sysprep["secret"]["name"], never);
        note(CONFIG_MAP, home, &sysprep["configMap"]["name"], never);
        for cloud_init in ["cloudInitNoCloud", "cloudInitConfigDrive"] {
            for part in ["secretRef", "networkDataSecretRef"] {
                note(SECRET, home, &volume[cloud_init][part]["name"], never);
            }
        }
    }
    for access in list(&spec["accessCredentials"]) {
        for credential in ["sshPublicKey", "userPassword"] {
            let secret = &access[credential]["source"]["secret"]["secretName"];
            note(SECRET, home, secret, never);
        }
    }
    for network in list(&spec["networks"]) {
        let named = network["multus"]["networkName"]
            .as_str()
            .unwrap_or_default();
        let (namespace, name) = named.split_once('/').unwrap_or((home, named));
        note(NETWORK, namespace, &Value::from(name), never);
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
    };
    found.into_iter().map(need).collect()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
                ],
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
                "Secret shop/init",
                "Secret shop/keys",
                "Secret shop/net",
                "ServiceAccount shop/db",
                "VirtualMachineClusterInstancetype large",
                "VirtualMachinePreference shop/linux",
            ]
        );
    }
}
