//! All that the judge ignores, each entry with its reason. `*` at one end of a pattern stands for any text.

use farshore_lab::objects::name_of;
use serde_json::Value;

pub enum Ignored {
    /// Resources that are neither compared nor watched during a test.
    Records(&'static [&'static str]),
    /// The same for everything in these namespaces.
    Namespaces(&'static [&'static str]),
    /// Resources that are not compared, unless the input has the object. A test must not change them.
    Derived(&'static [&'static str]),
    /// The same, but a test may create some if it removes them again.
    Storage(&'static [&'static str]),
    /// Keys of labels and annotations.
    Keys(&'static [&'static str]),
    /// The same, in an input with VMs.
    VmKeys(&'static [&'static str]),
    /// Fields of a kind, unless the input sets them.
    Fields(&'static str, &'static [&'static str]),
    /// Fields of a kind in an input with VMs, also if it sets them.
    VmFields(&'static str, &'static [&'static str]),
    /// In an input with VMs, the objects that are named in these fields of a spec, and in no other.
    OnlyIn(&'static [&'static str]),
}
use Ignored::{Derived, Fields, Keys, Namespaces, OnlyIn, Records, Storage, VmFields, VmKeys};

#[rustfmt::skip]
pub const IGNORED: &[Ignored] = &[
    // They report, and change nothing.
    Records(&["events", "events.events.k8s.io", "leases.coordination.k8s.io"]),
    // The work of Farshore, Velero and the storage's replication.
    Records(&["*.siterecovery.trilio.io", "*.drbd.io", "*.ramendr.openshift.io", "*.velero.io", "*.replication.storage.openshift.io"]),
    Namespaces(&["velero", "ramen-system", "ramen-ops", "dr-metro"]),
    Keys(&["siterecovery.trilio.io/*", "testudo.softcdata.com/*", "*ramendr.openshift.io/*", "farshore.io/*", "velero.io/*"]),
    // Controllers make them of the objects that are compared.
    Derived(&["pods", "replicasets.apps", "controllerrevisions.apps", "endpoints", "endpointslices.discovery.k8s.io", "virtualmachineinstances.kubevirt.io"]),
    // Each site has its own volumes. The data in them is compared.
    Storage(&["persistentvolumes", "volumeattachments.storage.k8s.io", "*snapshot.storage.k8s.io"]),
    Fields("PersistentVolumeClaim", &["/spec/volumeName"]),
    // The sites' default classes have different names.
    Fields("PersistentVolumeClaim", &["/spec/storageClassName"]),
    Keys(&["pv.kubernetes.io/*", "volume.kubernetes.io/*"]),
    // Each cluster assigns these.
    Fields("Service", &["/spec/clusterIP", "/spec/clusterIPs", "/spec/healthCheckNodePort", "/spec/ports/*/nodePort"]),
    Fields("Secret", &["/data/token", "/data/ca.crt"]),
    Keys(&["kubernetes.io/service-account.uid", "deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation"]),
    // Site Recovery leaves these out on purpose: the tool would prune a copy that has them.
    VmKeys(&["meta.helm.sh/*", "app.kubernetes.io/managed-by", "app.kubernetes.io/instance", "argocd.argoproj.io/tracking-id"]),
    // A standby VM states the identity that KubeVirt has given the running original.
    Fields("VirtualMachine", &["/spec/template/spec/domain/firmware/uuid", "/spec/template/spec/domain/devices/interfaces/*/macAddress"]),
    // Each site's OpenShift gives a namespace its own users. KubeVirt runs every VM as the same one.
    VmKeys(&["openshift.io/sa.scc.*"]),
    // Each site's KubeVirt sets these.
    VmKeys(&["kubevirt.io/latest-observed-api-version", "kubevirt.io/storage-observed-api-version"]),
    // A protected VM is pinned to a node of each site.
    Fields("VirtualMachine", &["/spec/template/spec/nodeSelector/kubernetes.io~1hostname"]),
    // They have filled a new disk. Its replica has the data, and is never imported.
    OnlyIn(&["dataVolumeTemplates", "dataSourceRef"]),
    VmFields("PersistentVolumeClaim", &["/spec/dataSource", "/spec/dataSourceRef"]),
];

pub fn fits(patterns: &[&str], text: &str) -> bool {
    patterns.iter().any(|pattern| {
        let part = pattern.trim_matches('*');
        match (pattern.starts_with('*'), pattern.ends_with('*')) {
            (true, true) => text.contains(part),
            (true, false) => text.ends_with(part),
            (false, true) => text.starts_with(part),
            (false, false) => text == part,
        }
    })
}

/// The entry about a resource.
pub fn resource(group: &str, plural: &str) -> Option<&'static Ignored> {
    let name = format!("{plural}.{group}");
    let name = name.trim_end_matches('.');
    (IGNORED.iter())
        .find(|it| matches!(it, Records(all) | Derived(all) | Storage(all) if fits(all, name)))
}

pub fn has_namespace(name: &str) -> bool {
    (IGNORED.iter()).any(|it| matches!(it, Namespaces(all) if fits(all, name)))
}

pub fn has_key(key: &str, has_vms: bool) -> bool {
    IGNORED.iter().any(|it| match it {
        Keys(all) => fits(all, key),
        VmKeys(all) => has_vms && fits(all, key),
        _ => false,
    })
}

/// Each with whether it is ignored although the input sets it.
pub fn fields(kind: &str, has_vms: bool) -> impl Iterator<Item = (&'static str, bool)> {
    IGNORED.iter().flat_map(move |it| match it {
        Fields(of, all) if *of == kind => all.iter().map(|it| (*it, false)).collect(),
        VmFields(of, all) if *of == kind && has_vms => all.iter().map(|it| (*it, true)).collect(),
        _ => Vec::new(),
    })
}

pub fn has_object(object: &Value, manifests: &[Value]) -> bool {
    let name = Value::from(name_of(object)).to_string();
    let specs = manifests.iter().filter_map(|it| it["spec"].as_object());
    let naming = (specs.flatten()).filter(|(_, value)| value.to_string().contains(&name));
    let fields = Vec::from_iter(naming.map(|(field, _)| field));
    let has_all = |it: &Ignored| matches!(it, OnlyIn(all) if fields.iter().all(|it| fits(all, it)));
    manifests.iter().any(|it| it["kind"] == "VirtualMachine")
        && !fields.is_empty()
        && IGNORED.iter().any(has_all)
}
