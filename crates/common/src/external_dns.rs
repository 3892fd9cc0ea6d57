//! What keeps external-dns from sending clients to a standby, where nothing answers.

use serde_json::Value;

use crate::inventory::Class;
use crate::object::annotation;

/// external-dns ignores an object on which this annotation has another value than [`PUBLISHED`].
pub const CONTROLLER: &str = "external-dns.alpha.kubernetes.io/controller";
/// The value that counts as none.
pub const PUBLISHED: &str = "dns-controller";

/// Routes that take a DNS record or a shared load balancer whatever their annotations.
pub const UNHOLDABLE: [&str; 2] = [
    "dnsendpoints.externaldns.k8s.io",
    "targetgroupbindings.elbv2.k8s.aws",
];

/// Whether [`CONTROLLER`] decides if the host names of a resource, such as `services`, of this class are published.
pub fn is_source(resource: &str, class: Class) -> bool {
    (class == Class::Route && !UNHOLDABLE.contains(&resource)) || resource == "services"
}

/// Whether an engine may set [`CONTROLLER`] on such an object. `held` is its value on a standby; any other is the owner's.
pub fn may_hold(object: &Value, held: &str) -> bool {
    ["", PUBLISHED, held].contains(&annotation(object, CONTROLLER))
}
