//! What the API suggests about the nodes that will hold protected VMs. Apart from the driver toolkit, it is only advice:
//! their files cannot be read from here, and each protection checks its own nodes before it stops the VM.

use std::collections::BTreeSet;

use farshore_common::object::{name, text};
use farshore_common::{Seen, words};
use farshore_site_recovery_api::zone_settings::ModuleLoader;
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::drbd::tls::Obstacle;
use farshore_site_recovery_core::zone::{lvms, toolkit};
use serde_json::Value;

use super::super::finding::{Finding, Place};
use super::super::read::all;
use super::observe::{Facts, Observed};

const PAGE: &str = "docs/install/node-storage.md";
const MACHINE_TYPE: &str = "machine-type.node.kubevirt.io/";
/// Words that suggest FC or iSCSI, in a driver's name or in the value of a parameter.
const SAN_WORDS: [&str; 9] = [
    "fc",
    "fcp",
    "iscsi",
    "san",
    "hpe",
    "hspc",
    "powermax",
    "powerstore",
    "unity",
];
/// Parts of the `osImage` of systems whose LVM has no devices file by default. RHEL has one from release 9.
const SCANNING_SYSTEMS: [&str; 7] = [
    "Debian",
    "Ubuntu",
    "SUSE",
    "Harvester",
    "Linux 8",
    "Server 8",
    "Stream 8",
];
/// Parts of the `osImage` of systems whose kernel comes without DRBD.
const WITHOUT_DRBD: [&str; 4] = ["Red Hat", "CentOS", "Rocky", "AlmaLinux"];
/// Parts of the `osImage` of systems whose kernel comes with DRBD 8.4.
const WITH_OLD_DRBD: [&str; 2] = ["Debian", "Ubuntu"];

/// Has no finding for what is in order.
pub fn of_site(place: &Place, facts: &Facts, sites: &[Observed]) -> Vec<Finding> {
    let found = [
        device_discovery(place, facts),
        multipath(place, facts),
        lvm_filter(place, facts),
        machine_types(place, facts, sites),
    ];
    found
        .into_iter()
        .flatten()
        .map(Finding::into_advice)
        .collect()
}

/// For a site without the module loader. Only node agents see the module; until they run, the nodes' system is a hint.
pub fn module(place: &Place, facts: &Facts) -> Option<Finding> {
    let reports = node_reports(facts);
    let fact = match reports.iter().filter(|it| it.module.is_none()).count() {
        0 if reports.is_empty() => format!(
            "{} comes without the DRBD module",
            system_among(facts, &WITHOUT_DRBD)?
        ),
        0 => return None,
        lacking => format!(
            "no DRBD module is loaded on {}",
            words::count(lacking, "node")
        ),
    };
    let fix = "Install DRBD 9 on the nodes, or add --module-loader to `kubectl dr install`: docs/install/drbd-module.md";
    let loader = ModuleLoader {
        enabled: true,
        ..ModuleLoader::default()
    };
    let fix = match driver_toolkit(place, facts, &loader) {
        Some(toolkit) if toolkit.is_problem() => {
            format!("{fix}. For the loader: {}", toolkit.sentence())
        }
        _ => fix.into(),
    };
    Some(place.check("drbd-module").warning(fact, fix).into_advice())
}

/// Whether the zone will find kernel headers for this loader. Only on OpenShift, and only if the loader needs them.
pub fn driver_toolkit(place: &Place, facts: &Facts, loader: &ModuleLoader) -> Option<Finding> {
    let os_images = Vec::from_iter(os_images(facts));
    if facts.is_openshift != Seen::Present(true) || !toolkit::is_needed(loader, &os_images) {
        return None;
    }
    let check = place.check("driver-toolkit");
    let stream = format!("ImageStream {}/{}", toolkit::NAMESPACE, toolkit::NAME);
    Some(check.of(&stream, &facts.toolkits, |found| {
        match found.and_then(|found| toolkit::images(found, &os_images)) {
            Some(images) => check.passed(format!("the module is built with the driver toolkit {images}")),
            None => check.failed(
                format!("CoreOS has no kernel headers, and {stream} names no image with them"),
                format!(
                    "Add --module-loader --driver-toolkit-image \"{}=$(oc{} adm release info --image-for=driver-toolkit)\"",
                    place.name, place.context_flag
                ),
            ),
        }
    }))
}

/// The check that a zone with clear text settles.
pub const TLS: &str = "tls";

/// Whether the nodes' DRBD can encrypt. The loader replaces no module that is loaded, so the agents' reports count despite it.
pub fn tls(place: &Place, facts: &Facts, has_loader: bool) -> Option<Finding> {
    let reports = node_reports(facts);
    let fact = if reports.is_empty() && !has_loader {
        let system = system_among(facts, &WITH_OLD_DRBD)?;
        format!("{system} comes with DRBD 8.4, which has no TLS")
    } else {
        let mut versions = reports.iter().filter_map(|it| it.module_version.as_deref());
        let version = versions.find(|it| Obstacle::of_module(it).is_some())?;
        format!("a node runs DRBD {version}, which cannot use TLS")
    };
    let fact =
        format!("{fact}. New VMs are protected on such a node only if clear text is allowed");
    let fix = "Load a current DRBD 9: docs/install/drbd-module.md. Or let anyone on the link read the disks: \
               add --clear-text to `kubectl dr install`, which sets `spec.tls: false` in the zone's policy";
    Some(place.check(TLS).warning(fact, fix).into_advice())
}

fn node_reports(facts: &Facts) -> Vec<NodeReport> {
    let report = |lease: &Value| NodeReport::of(&serde_json::from_value(lease.clone()).ok()?);
    all(&facts.agent_leases).iter().filter_map(report).collect()
}

/// The first `osImage` of a node that has one of these parts.
fn system_among<'a>(facts: &'a Facts, parts: &[&str]) -> Option<&'a str> {
    os_images(facts).find(|it| parts.iter().any(|part| it.contains(*part)))
}

fn os_images(facts: &Facts) -> impl Iterator<Item = &str> {
    let nodes = all(&facts.nodes).iter();
    nodes.map(|node| text(&node["status"]["nodeInfo"]["osImage"]))
}

fn device_discovery(place: &Place, facts: &Facts) -> Option<Finding> {
    let check = place.check("lvms");
    if let Some(cause) = facts.lvm_clusters.unknown() {
        return Some(check.unread("the LVMClusters", cause));
    }
    let problem = lvms::problem(&place.name, all(&facts.lvm_clusters), |edit| {
        place.run(edit)
    })?;
    Some(
        check.warning(
            format!(
                "{}: {}. New protections will wait",
                problem.fact, problem.cause
            ),
            [problem.advice, problem.command]
                .map(Option::unwrap_or_default)
                .join(" "),
        ),
    )
}

fn is_san(driver: &Value, parameters: &Value) -> bool {
    let values = parameters
        .as_object()
        .into_iter()
        .flat_map(|map| map.values());
    values.chain([driver]).any(|value| {
        let mut parts = text(value).split(['.', '-', '_']);
        parts.any(|part| SAN_WORDS.iter().any(|word| part.eq_ignore_ascii_case(word)))
    })
}

fn multipath(place: &Place, facts: &Facts) -> Option<Finding> {
    let check = place.check("multipath");
    let class = all(&facts.storage_classes)
        .iter()
        .find(|it| is_san(&it["provisioner"], &it["parameters"]));
    let volume = all(&facts.volumes).iter().find(|it| {
        let (spec, csi) = (&it["spec"], &it["spec"]["csi"]);
        spec["fc"].is_object()
            || spec["iscsi"].is_object()
            || is_san(&csi["driver"], &csi["volumeAttributes"])
    });
    let what = match (class, volume) {
        (Some(class), _) => format!("StorageClass {}", name(class)),
        (None, Some(volume)) => format!("PV {}", name(volume)),
        (None, None) => return Some(check.unread("the PVs", facts.volumes.unknown()?)),
    };
    Some(check.warning(
        format!("{what} seems to use FC or iSCSI. DRBD cannot attach a disk whose partitions multipath has mapped"),
        format!("Set `skip_kpartx yes` in the nodes' multipath.conf: {PAGE}"),
    ))
}

fn lvm_filter(place: &Place, facts: &Facts) -> Option<Finding> {
    let system = system_among(facts, &SCANNING_SYSTEMS)?;
    Some(place.check("lvm-filter").warning(
        format!(
            "by default, LVM on {system} activates a guest's volume groups, which blocks a failover"
        ),
        format!("Set `global_filter` in the nodes' lvm.conf: {PAGE}"),
    ))
}

fn machine_types_of(facts: &Facts) -> BTreeSet<&str> {
    let labels = all(&facts.nodes)
        .iter()
        .filter_map(|node| node["metadata"]["labels"].as_object());
    labels
        .flatten()
        .filter_map(|(key, _)| key.strip_prefix(MACHINE_TYPE))
        .collect()
}

fn machine_types(place: &Place, facts: &Facts, sites: &[Observed]) -> Option<Finding> {
    // A KubeVirt that sets no such labels selects no node by them.
    let own = Some(machine_types_of(facts)).filter(|own| !own.is_empty())?;
    sites.iter().find_map(|other| {
        let theirs = machine_types_of(other.facts.as_ref()?);
        let lacking = Vec::from_iter(theirs.difference(&own).copied());
        (!lacking.is_empty()).then(|| {
            place.check("machine-types").warning(
                format!("no node has these machine types of cluster {}: {}", other.place.name, words::list(&lacking)),
                "Run the same KubeVirt release on both sites, or give the VMs a machine type that both have",
            )
        })
    })
}
