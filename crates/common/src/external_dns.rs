//! What keeps external-dns from sending clients to a standby, where nothing answers.

use serde_json::Value;

use crate::inventory::Class;
use crate::object::annotation;

/// external-dns ignores an object on which this annotation has another value than [`PUBLISHED`].
pub const CONTROLLER: &str = "external-dns.alpha.kubernetes.io/controller";
/// The value that counts as none.
pub const PUBLISHED: &str = "dns-controller";

/// The value on a VM's standby site. Site Recovery removes it where the VM runs.
pub const SITE_RECOVERY_STANDBY: &str = "site-recovery-standby";

/// These take a DNS record whatever their annotations.
pub const DNS_ENDPOINTS: &str = "dnsendpoints.externaldns.k8s.io";
/// These take over the targets of a shared load balancer whatever their annotations.
pub const TARGET_GROUP_BINDINGS: &str = "targetgroupbindings.elbv2.k8s.aws";

/// Whether [`CONTROLLER`] decides if the host names of a resource, such as `services`, of this class are published.
pub fn is_source(resource: &str, class: Class) -> bool {
    let is_ignored = [DNS_ENDPOINTS, TARGET_GROUP_BINDINGS].contains(&resource);
    (class == Class::Route && !is_ignored) || resource == "services"
}

/// Whether an engine may set [`CONTROLLER`] on such an object. `held` is its value on a standby; any other is the owner's.
pub fn may_hold(object: &Value, held: &str) -> bool {
    ["", PUBLISHED, held].contains(&annotation(object, CONTROLLER))
}
