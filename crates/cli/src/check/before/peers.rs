//! Judges what the engines need from other products.

use farshore_common::object::{items, label, name, namespace, path, text};
use farshore_common::words;
use farshore_ramen_api::meta::labels::STORAGE_ID;
use farshore_testudo_core::location::version as parse_version;
use serde_json::Value;

use super::super::finding::{Finding, Place};
use super::super::read::all;
use super::observe::Facts;
use crate::install::component::Component;
use crate::install::rollout::images;
use crate::install::velero::{self, is_of_oadp};

/// The check that Ramen's transport `direct` settles.
pub const OCM: &str = "ocm";
const OLDEST_VELERO: [u32; 3] = [1, 14, 0];

pub fn of_hub(place: &Place, facts: &Facts, components: &[Component]) -> Vec<Finding> {
    if !components.contains(&Component::Ramen) {
        return Vec::new();
    }
    let check = place.check(OCM);
    let ocm = check.of("the ManagedClusterViews", &facts.ocm, |views| match views {
        Some(_) => check.passed("Open Cluster Management serves ManagedClusterViews"),
        None => check.warning(
            "Open Cluster Management with its view add-on is not installed, which Ramen's default transport needs",
            "Install it, or install Ramen with --set transport=direct",
        ),
    });
    [ocm].into_iter().chain(ramendr(place, facts)).collect()
}

pub fn of_site(place: &Place, facts: &Facts, components: &[Component]) -> Vec<Finding> {
    let has = |component| components.contains(&component);
    let mut findings = Vec::new();
    if has(Component::SiteRecovery) || has(Component::Testudo) || has(Component::Ramen) {
        findings.push(storage(place, facts, components));
    }
    if has(Component::SiteRecovery) {
        findings.extend([kubevirt(place, facts), snapshots(place, facts)]);
    }
    if has(Component::Testudo) {
        findings.push(velero_for_testudo(place, facts));
    } else if has(Component::Ramen) {
        findings.push(velero_for_ramen(place, facts));
    }
    if has(Component::Ramen) {
        findings.push(csi_addons(place, facts));
        findings.extend(super::volsync::of_site(place, facts));
        findings.extend(ramendr(place, facts));
    }
    findings
}

fn names(objects: &[Value]) -> String {
    words::list_by(objects, |object| name(object).to_owned())
}

fn storage(place: &Place, facts: &Facts, components: &[Component]) -> Finding {
    let (check, classes) = (place.check("storage"), all(&facts.storage_classes));
    check.of("the storage classes", &facts.storage_classes, |_| {
        let is_labelled = classes
            .iter()
            .any(|class| !label(class, STORAGE_ID).is_empty());
        if classes.is_empty() {
            check.failed(
                "the cluster has no StorageClass",
                "Install a storage provisioner, and create a class for it",
            )
        } else if components.contains(&Component::Ramen) && !is_labelled {
            check.warning(
                format!(
                    "no StorageClass has the label {STORAGE_ID}, so Ramen replicates no volume"
                ),
                "Label the classes: docs/install/ramen.md#3-label-the-storage-classes",
            )
        } else {
            check.passed(format!("storage classes: {}", names(classes)))
        }
    })
}

fn kubevirt(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("kubevirt");
    check.of("KubeVirt's API", &facts.kubevirt_api, |api| {
        if !api
            .is_some_and(|api| items(&api["resources"]).any(|it| it["name"] == "virtualmachines"))
        {
            return check.failed(
                "kubevirt.io/v1 is not served, and Site Recovery protects only KubeVirt VMs",
                "Install KubeVirt or OpenShift Virtualization",
            );
        }
        let Some(own) = all(&facts.kubevirts).first() else {
            return check.passed("kubevirt.io/v1 is served");
        };
        let (version, phase) = (
            text(&own["status"]["observedKubeVirtVersion"]),
            text(&own["status"]["phase"]),
        );
        match phase {
            "Deployed" if version.is_empty() => check.passed("KubeVirt is deployed"),
            "Deployed" => check.passed(format!("KubeVirt {version} is deployed")),
            _ => check.warning(
                format!("KubeVirt {} is not in the phase Deployed", path(own)),
                place.describe("kubevirt", own),
            ),
        }
    })
}

fn snapshots(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("snapshots");
    check.of(
        "the snapshot classes",
        &facts.snapshot_classes,
        |_| match all(&facts.snapshot_classes) {
            [] => check.warning(
                "the cluster has no VolumeSnapshotClass, so it cannot run test failovers",
                "Install the snapshot controller, and create a class for your storage",
            ),
            classes => check.passed(format!("snapshot classes: {}", names(classes))),
        },
    )
}

fn velero_for_ramen(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("velero");
    check.of(
        "Velero's Deployment",
        &facts.veleros,
        |_| match velero::choose(all(&facts.veleros)) {
            Some(server) => check.passed(format!("Velero is in namespace {}", namespace(server))),
            None => check.passed(
                "Velero is not installed; Ramen needs it only for applications that are not in Git",
            ),
        },
    )
}

/// The node agent of the Velero that Testudo installs cannot run on OpenShift.
fn without_velero(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("velero");
    check.of("the API groups", &facts.is_openshift, |is_openshift| {
        if is_openshift == Some(&true) {
            return check.failed(
                "Velero is not installed, and Testudo cannot install it on OpenShift",
                "Install OADP, and create its DataProtectionApplication: docs/install/own-velero.md#oadp",
            );
        }
        check.passed("Velero is not installed; Testudo installs it for a Cluster with spec.veleroInstall")
    })
}

fn velero_for_testudo(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("velero");
    check.of("Velero's Deployment", &facts.veleros, |_| {
        let Some(server) = velero::choose(all(&facts.veleros)) else {
            return without_velero(place, facts);
        };
        let image = images(server).next().unwrap_or_default();
        let tag = image
            .split('@')
            .next()
            .and_then(|named| named.rsplit(':').next());
        let (tag, home) = (tag.unwrap_or_default(), namespace(server));
        match parse_version(tag) {
            Some(known) if known >= OLDEST_VELERO => {
                check.passed(format!("Velero {tag} is in namespace {home}"))
            }
            Some(_) => check.failed(
                format!("Velero {tag} in namespace {home} is too old"),
                "Upgrade it to 1.14 or newer",
            ),
            // OADP names its images by digest. Its releases for OpenShift 4.17 and later have Velero 1.14 or newer.
            None if is_of_oadp(server) => {
                check.passed(format!("OADP's Velero is in namespace {home}"))
            }
            None => check.warning(
                format!("Velero's image {image} names no version"),
                format!(
                    "Check that it is 1.14 or newer. {}",
                    place.run(&format!(
                        "-n {home} exec deployment/velero -- /velero version"
                    ))
                ),
            ),
        }
    })
}

fn csi_addons(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("csi-addons");
    check.of(
        "the replication classes",
        &facts.replication_classes,
        |classes| match classes {
            Some(_) => check.passed("csi-addons' replication API is served"),
            None if facts.volsync_sources.present().is_some() => {
                check.passed("csi-addons is not installed, so only VolSync replicates volumes")
            }
            None => check.failed(
                "replication.storage.openshift.io/v1alpha1 is not served, which Ramen needs",
                "Install csi-addons or your storage vendor's replication CRDs, or else VolSync",
            ),
        },
    )
}

/// The two operators share no Lease, so both would act.
fn ramendr(place: &Place, facts: &Facts) -> Option<Finding> {
    let check = place.check("ramendr");
    if let Some(cause) = facts.ramendr.unknown() {
        return Some(check.unread("RamenDR's Deployment", cause));
    }
    let running = all(&facts.ramendr)
        .iter()
        .find(|it| it["spec"]["replicas"] != 0)?;
    Some(check.failed(
        format!(
            "RamenDR's operator {} runs, and must not run beside Farshore's",
            path(running)
        ),
        "Follow docs/install/ramen-takeover.md",
    ))
}
