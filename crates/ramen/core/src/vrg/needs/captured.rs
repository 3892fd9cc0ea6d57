//! What the objects in a capture need.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::helm::Releases;
use farshore_common::internal_registry::Image;
use farshore_common::needs::{Api, References, Workload};
use farshore_common::object::{annotation, controller, has_finished, items, name, namespace, text};
use farshore_common::pod::{Need, Reference};
use farshore_common::{ObjectRef, once, users};
use k8s_openapi::api::networking::v1::Ingress;
use k8s_openapi::api::rbac::v1::RoleBinding;
use serde::Deserialize;
use serde_json::Value;

use super::super::contents::Contents;
use crate::kinds::{DEFINITION, IMAGE_STREAM, PERSISTENT_VOLUME_CLAIM, STORAGE_CLASS};

/// The versions of Kubernetes' and OpenShift's own workloads. An operator may complete the template of its kind in any way.
const WORKLOAD_VERSIONS: [&str; 4] = ["v1", "apps/v1", "batch/v1", "apps.openshift.io/v1"];

/// What is kept of a capture.
#[derive(Clone, Debug, Default)]
pub struct Captured {
    /// Its objects, for the comparison and the restore.
    pub contents: Contents,
    objects: BTreeSet<ObjectRef>,
    references: References,
    apis: BTreeSet<Api>,
    pub(super) releases: Releases,
    /// The images of the internal registry, each with whether a workload cannot start without it, and with its workloads.
    images: BTreeMap<Image, (bool, BTreeSet<String>)>,
    /// The ImageStreams that import from another registry, which they repeat after a restore.
    importing: BTreeSet<ObjectRef>,
    /// Each namespace with a pod that mounts a PVC, and whether all of those set their users.
    sets_users: BTreeMap<String, bool>,
}

impl Captured {
    /// Takes an object of a resource such as `deployments.apps`.
    pub fn add(&mut self, resource: &str, object: &Value) {
        let (version, kind) = (text(&object["apiVersion"]), text(&object["kind"]));
        self.objects
            .insert(ObjectRef::new(kind, namespace(object), name(object)));
        self.releases.add(object);
        if let Some((plural, _)) = resource.split_once('.')
            && let Some(api) = Api::of(plural, object)
            && !api.is_built_in()
            && api.group != farshore_ramen_api::GROUP
        {
            self.apis.insert(api);
        }
        let imports = |tag: &Value| tag["from"]["kind"] == "DockerImage";
        if kind == IMAGE_STREAM.kind && items(&object["spec"]["tags"]).any(imports) {
            self.importing
                .insert(ObjectRef::new(kind, namespace(object), name(object)));
        }
        // These refuse any other kind.
        if let Ok(ingress) = Ingress::deserialize(object) {
            self.references.add_ingress(&ingress);
        } else if let Ok(binding) = RoleBinding::deserialize(object) {
            self.references.add_role_binding(&binding);
        } else if WORKLOAD_VERSIONS.contains(&version)
            && starts_by_itself(object)
            && let Some(workload) = Workload::new(version, kind, object.clone())
        {
            self.add_workload(&workload);
        }
    }

    fn add_workload(&mut self, workload: &Workload) {
        let (user, pod) = (workload.reference().to_string(), workload.pod());
        let mut own = References::default();
        workload.add_references(&[], &mut own);
        for (reference, (mut need, _)) in own.0 {
            // A StatefulSet's PVCs are restored, so only a further replica needs the class of its template.
            if reference.kind == STORAGE_CLASS && !has_ephemeral_volume(&pod, &reference.name) {
                need = need.min(Need::Work);
            }
            self.references.add(reference, need, &user);
        }
        let is_essential =
            !workload.is_batch() && workload.replicas() > 0 && !has_image_trigger(&workload.object);
        for image in Image::of_pod(&pod) {
            let (essential, workloads) = self.images.entry(image).or_default();
            *essential |= is_essential;
            workloads.insert(user.clone());
        }
        for (_, has_user) in users::mounts(&pod) {
            let home = workload.namespace().to_owned();
            *self.sets_users.entry(home).or_insert(true) &= has_user;
        }
        // A StatefulSet would recreate these empty.
        for ordinal in workload.ordinals() {
            for (_, claim) in workload.claim_templates(ordinal) {
                let claim = Reference::new(PERSISTENT_VOLUME_CLAIM, workload.namespace(), &claim);
                self.references.add(claim, Need::Start, &user);
            }
        }
    }

    /// What it names and does not contain. It never contains the data of a PVC.
    pub(super) fn outside(&self) -> References {
        let mut all = self.references.clone();
        all.0.retain(|it, _| {
            it.kind == PERSISTENT_VOLUME_CLAIM || !self.has(it.kind.kind, &it.namespace, &it.name)
        });
        all
    }

    /// The images of the internal registry, each with whether the standby must have it beforehand, and with its workloads.
    pub(super) fn images(&self) -> impl Iterator<Item = (&Image, bool, &BTreeSet<String>)> {
        self.images
            .iter()
            .map(|(image, (is_essential, workloads))| {
                let stream = ObjectRef::new(IMAGE_STREAM.kind, &image.namespace, &image.stream);
                (
                    image,
                    *is_essential && !self.importing.contains(&stream),
                    workloads,
                )
            })
    }

    /// The namespaces in which it has pods with PVCs, and only ones that set their users.
    pub(super) fn namespaces_with_set_users(&self) -> Vec<String> {
        let all = self.sets_users.iter().filter(|(_, is_set)| **is_set);
        all.map(|(home, _)| home.clone()).collect()
    }

    /// Its custom resources, unless it has their CRDs.
    pub(super) fn apis(&self) -> impl Iterator<Item = &Api> {
        (self.apis.iter()).filter(|api| !self.has(DEFINITION.kind, "", &api.resource()))
    }

    /// The cluster-scoped objects that it names and does not contain.
    pub fn of_cluster(&self) -> Vec<Reference> {
        let all = self.outside().0.into_keys();
        all.filter(|it| super::OF_CLUSTER.contains(&it.kind))
            .collect()
    }

    /// Drops a reference that is dangling on the primary too, unless a pod could not start without it.
    pub fn note_absent(&mut self, reference: &Reference) {
        (self.references.0).retain(|it, (need, _)| it != reference || *need == Need::Start);
    }

    fn has(&self, kind: &str, namespace: &str, name: &str) -> bool {
        self.objects
            .contains(&ObjectRef::new(kind, namespace, name))
    }
}

fn has_ephemeral_volume(pod: &Value, class: &str) -> bool {
    items(&pod["spec"]["volumes"]).any(|volume| {
        volume["ephemeral"]["volumeClaimTemplate"]["spec"]["storageClassName"] == class
    })
}

/// Whether OpenShift replaces a workload's image with the newest of an ImageStream, which may be another on the standby.
fn has_image_trigger(workload: &Value) -> bool {
    !annotation(workload, "image.openshift.io/triggers").is_empty()
        || items(&workload["spec"]["triggers"]).any(|trigger| trigger["type"] == "ImageChange")
}

/// A workload stands for the ReplicaSets, Jobs and pods that it controls.
fn starts_by_itself(object: &Value) -> bool {
    let is_derived =
        controller(object).is_some_and(|it| WORKLOAD_VERSIONS.contains(&it.api_version));
    !(is_derived || has_finished(object) || once::must_not_repeat(object))
}
