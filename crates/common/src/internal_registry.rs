//! Images in OpenShift's internal registry. Each cluster has its own under the same name, and no engine fills it. The registry
//! serves only what an ImageStream lists, so those show what is missing.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use crate::inventory::ACCEPT;
use crate::kind::IMAGE_STREAM;
use crate::object::{items, text};
use crate::text::is_name;
use crate::{Problem, doubt, words};

/// The host name of the registry.
pub const HOST: &str = "image-registry.openshift-image-registry.svc";

/// What follows the address in a reference to that registry. None for another registry.
pub fn path_of(reference: &str) -> Option<&str> {
    let (address, path) = reference.split_once('/')?;
    let host = address.split(':').next()?;
    (host.trim_end_matches(".cluster.local") == HOST).then_some(path)
}

/// An image of that registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Image {
    /// As a manifest names it.
    pub reference: String,
    /// The namespace of its ImageStream.
    pub namespace: String,
    /// The name of its ImageStream.
    pub stream: String,
    tag: String,
    /// Empty if it is pulled by its tag.
    digest: String,
}

impl Image {
    /// None for an image of another registry.
    pub fn parse(reference: &str) -> Option<Self> {
        let path = path_of(reference)?;
        let (path, digest) = path.split_once('@').unwrap_or((path, ""));
        let (path, tag) = path.split_once(':').unwrap_or((path, "latest"));
        let (namespace, stream) = path.split_once('/')?;
        (is_name(namespace) && is_name(stream)).then(|| Self {
            reference: reference.into(),
            namespace: namespace.into(),
            stream: stream.into(),
            tag: tag.into(),
            digest: digest.into(),
        })
    }

    /// Those of a pod's containers.
    pub fn of_pod(pod: &Value) -> Vec<Self> {
        let all = items(&pod["spec"]["initContainers"]).chain(items(&pod["spec"]["containers"]));
        Vec::from_iter(all.filter_map(|container| Self::parse(text(&container["image"]))))
    }

    /// Whether a cluster's ImageStream of that name lists it.
    pub fn is_in(&self, stream: &Value) -> bool {
        items(&stream["status"]["tags"]).any(|tag| {
            let mut history = items(&tag["items"]);
            if self.digest.is_empty() {
                text(&tag["tag"]) == self.tag && history.next().is_some()
            } else {
                history.any(|entry| text(&entry["image"]) == self.digest)
            }
        })
    }

    /// Whether the annotation [`ACCEPT`] of a workload lets the standby lack it.
    pub fn is_accepted(&self, workload: &ObjectMeta) -> bool {
        let path = format!("{}/{}", self.namespace, self.stream);
        doubt::names_object(workload, IMAGE_STREAM.kind, &path)
    }

    /// The problem of `users` that pull it on a cluster that lacks it.
    pub fn missing(&self, users: &str, cluster: &str) -> Problem {
        let (kind, stream) = (IMAGE_STREAM.kind, &self.stream);
        let cause = format!("that cluster's registry lacks {}", self.reference);
        Problem::new(format!("{users} cannot start on {cluster}"), cause)
            .advise(format!(
                "Push it there too, or use a registry that both sites reach. To accept this, add {kind}/{stream} to the annotation {ACCEPT}"
            ))
            .run(words::kubectl(cluster, &self.namespace, "get imagestreams"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_image_is_there_if_its_stream_lists_its_digest_or_else_its_tag() {
        let tags = json!([{"tag": "latest", "items": [{"image": "sha256:1"}]}, {"tag": "failed"}]);
        let stream = json!({"status": {"tags": tags}});
        for (rest, is_there) in [
            (":5000/builds/web", Some(true)),
            (".cluster.local:5000/builds/web:old@sha256:1", Some(true)),
            (":5000/builds/web@sha256:2", Some(false)),
            (":5000/builds/web:failed", Some(false)),
            (":5000/builds/../web", None),
            (".example/builds/web", None),
        ] {
            let image = Image::parse(&format!("{HOST}{rest}"));
            assert_eq!(image.map(|image| image.is_in(&stream)), is_there, "{rest}");
        }
    }
}
