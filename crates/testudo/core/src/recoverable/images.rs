//! Images in OpenShift's internal registry. Each cluster has its own under the same name, and no sync fills it. The registry
//! serves only what an ImageStream lists, so those show what is missing.

use std::collections::BTreeSet;

use farshore_common::inventory::ACCEPT;
use farshore_common::object::{find, items, text};
use farshore_common::text::shell;
use farshore_common::{Problem, doubt};
use serde_json::Value;

use super::{Launch, Objects, Observed, Report, Severity, Standby, is_restoring};
use crate::kinds::IMAGE_STREAM;

const REGISTRY: &str = "image-registry.openshift-image-registry.svc";

/// An image of that registry.
struct Image {
    reference: String,
    namespace: String,
    stream: String,
    tag: String,
    /// Empty if it is pulled by its tag.
    digest: String,
}

impl Image {
    fn parse(reference: &str) -> Option<Self> {
        let (_, path) = reference.strip_prefix(REGISTRY)?.split_once('/')?;
        let (path, digest) = path.split_once('@').unwrap_or((path, ""));
        let (path, tag) = path.split_once(':').unwrap_or((path, "latest"));
        let (namespace, stream) = path.split_once('/')?;
        farshore_common::text::is_name(namespace).then(|| Self {
            reference: reference.into(),
            namespace: namespace.into(),
            stream: stream.into(),
            tag: tag.into(),
            digest: digest.into(),
        })
    }

    fn is_in(&self, streams: &[Value]) -> bool {
        let stream = find(streams, &self.namespace, &self.stream);
        let mut tags = (stream.into_iter()).flat_map(|it| items(&it["status"]["tags"]));
        tags.any(|tag| {
            let mut history = items(&tag["items"]);
            if self.digest.is_empty() {
                text(&tag["tag"]) == self.tag && history.next().is_some()
            } else {
                history.any(|it| text(&it["image"]) == self.digest)
            }
        })
    }
}

fn internal_images(launch: &Launch) -> Vec<Image> {
    let pod = launch.pod();
    let containers = items(&pod["spec"]["initContainers"]).chain(items(&pod["spec"]["containers"]));
    Vec::from_iter(containers.filter_map(|it| Image::parse(text(&it["image"]))))
}

impl Objects {
    /// The namespaces of the ImageStreams from which the workloads pull.
    pub fn image_namespaces(&self) -> BTreeSet<String> {
        let images = self.launches.iter().flat_map(internal_images);
        images.map(|image| image.namespace).collect()
    }
}

pub(super) fn judge(seen: &Observed, standby: &Standby, report: &mut Report) {
    let Some(streams) = &standby.image_streams else {
        return;
    };
    for launch in &standby.objects.launches {
        for image in internal_images(launch) {
            let (kind, stream) = (IMAGE_STREAM.kind, &image.stream);
            let path = format!("{}/{stream}", image.namespace);
            if image.is_in(streams) || doubt::names_object(&seen.instance.metadata, kind, &path) {
                continue;
            }
            let cause = format!("that cluster's registry lacks {}", image.reference);
            let advice = format!(
                "Push it there too, or use a registry that both sites reach. To accept this, add {kind}/{stream} to the annotation {ACCEPT}"
            );
            let list = format!("-n {} get imagestreams", shell(&image.namespace));
            let problem = Problem::new(launch.cannot_start(seen.target), cause)
                .advise(advice)
                .run(seen.on_standby(list));
            // After a restore, an image trigger replaces the primary's image with the standby's.
            if is_restoring(seen.resources) {
                report.unsettled = true;
                report.add(Severity::Restorable, problem);
            } else {
                report.add(Severity::Missing, problem);
            }
        }
    }
}
