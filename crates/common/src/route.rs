//! The host names of OpenShift's Routes.

use serde_json::Value;

use crate::object::{annotation, name, namespace, text};

/// Their resource.
pub const ROUTES: &str = "routes.route.openshift.io";
/// OpenShift sets this annotation when it chooses a Route's host, and leaves it when you set another.
const GENERATED: &str = "openshift.io/host.generated";

/// The host of a Route that was created without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host<'a> {
    /// It is in the domain of its cluster, so each site needs its own.
    Generated,
    /// Its owner has set this one since. OADP's plugin reads only the annotation, and would drop it in a restore.
    Edited(&'a str),
}

impl<'a> Host<'a> {
    /// None for an object that does not have the annotation.
    pub fn read(route: &'a Value) -> Option<Self> {
        if annotation(route, GENERATED) != "true" {
            return None;
        }
        let host = text(&route["spec"]["host"]);
        let first_label = format!("{}-{}.", name(route).replace('.', "-"), namespace(route));
        if host.is_empty() || host.starts_with(&first_label) {
            Some(Self::Generated)
        } else {
            Some(Self::Edited(host))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_host_of_openshifts_own_form_counts_as_generated() {
        for (mark, host, expected) in [
            ("true", "web-v1-shop.apps.east", Some(Host::Generated)),
            ("true", "", Some(Host::Generated)),
            ("true", "shop.example", Some(Host::Edited("shop.example"))),
            ("false", "web-v1-shop.apps.east", None),
        ] {
            let metadata =
                json!({"namespace": "shop", "name": "web.v1", "annotations": {GENERATED: mark}});
            let route = json!({"metadata": metadata, "spec": {"host": host}});
            assert_eq!(Host::read(&route), expected, "{host}");
        }
    }
}
