//! OpenShift's driver toolkit: the images with the kernel headers that RHEL CoreOS lacks.

use std::collections::BTreeSet;

pub use farshore_common::kind::IMAGE_STREAM;
use farshore_common::object::{items, text};
use farshore_site_recovery_api::zone_settings::ModuleLoader;
use serde_json::Value;

/// Namespace of the ImageStream in which OpenShift lists the toolkits.
pub const NAMESPACE: &str = "openshift";
/// Its name.
pub const NAME: &str = "driver-toolkit";

/// Piraeus's images, also in a mirror, have only DRBD's source. Another image may have prebuilt modules, which the loader
/// ignores once it has headers.
const SOURCE_ONLY: &str = "drbd9-almalinux";

/// Whether a node with this `osImage` has no kernel headers of its own.
pub fn lacks_headers(os_image: &str) -> bool {
    os_image.contains("CoreOS")
}

/// Whether this loader builds nothing on these nodes unless a toolkit is found for it.
pub fn is_needed(loader: &ModuleLoader, os_images: &[&str]) -> bool {
    let image = loader.image.as_deref();
    loader.enabled
        && loader.driver_toolkit_image.is_none()
        && image.is_none_or(|image| image.contains(SOURCE_ONLY))
        && os_images.iter().copied().any(lacks_headers)
}

/// The toolkits for these nodes, separated by commas. The ImageStream has a tag for each version of CoreOS. `latest` is that
/// of the cluster's release, which the nodes are about to boot during an upgrade.
pub fn images(stream: &Value, os_images: &[&str]) -> Option<String> {
    let words = os_images.iter().flat_map(|os| os.split_whitespace());
    let wanted = BTreeSet::from_iter(words.chain(["latest"]));
    let images: BTreeSet<&str> = items(&stream["spec"]["tags"])
        .filter(|tag| wanted.contains(text(&tag["name"])) && tag["from"]["kind"] == "DockerImage")
        .filter_map(|tag| tag["from"]["name"].as_str())
        .collect();
    (!images.is_empty()).then(|| Vec::from_iter(images).join(","))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OLD: &str = "Red Hat Enterprise Linux CoreOS 418.94.202501221327-0";
    const NEW: &str = "Red Hat Enterprise Linux CoreOS 9.6.20250523-0 (Plow)";

    #[test]
    fn the_toolkits_are_those_of_the_nodes_and_of_the_release() {
        let tags = [
            ("latest", "new"),
            ("417.94.202410090854-0", "older"),
            ("418.94.202501221327-0", "old"),
            ("9.6.20250523-0", "new"),
        ]
        .map(|(tag, image)| json!({"name": tag, "from": {"kind": "DockerImage", "name": image}}));
        let stream = json!({"spec": {"tags": tags}});
        assert_eq!(images(&stream, &[OLD]).unwrap(), "new,old");
        assert_eq!(images(&stream, &[NEW, OLD]).unwrap(), "new,old");
        assert_eq!(images(&stream, &[NEW]).unwrap(), "new");
        assert_eq!(images(&json!({}), &[NEW]), None);
    }

    #[test]
    fn only_a_loader_that_must_compile_on_coreos_needs_one() {
        for (loader, os_image, needed) in [
            (json!({"enabled": true}), NEW, true),
            (
                json!({"enabled": true, "image": "mirror/drbd9-almalinux9:v9.3.5"}),
                NEW,
                true,
            ),
            (
                json!({"enabled": true, "image": "drbd.io/drbd9-rhel9:v9.3.5"}),
                NEW,
                false,
            ),
            (
                json!({"enabled": true, "driverToolkitImage": "own"}),
                NEW,
                false,
            ),
            (
                json!({"enabled": true}),
                "Red Hat Enterprise Linux 9.6",
                false,
            ),
            (json!({}), NEW, false),
        ] {
            let loader = serde_json::from_value(loader).unwrap();
            assert_eq!(is_needed(&loader, &[os_image]), needed, "{loader:?}");
        }
    }
}
