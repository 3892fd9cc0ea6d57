//! The objects that an application's objects name.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::networking::v1::Ingress;
use k8s_openapi::api::rbac::v1::RoleBinding;

use crate::kind::{CLUSTER_ROLE, INGRESS_CLASS, ROLE, SECRET};
use crate::object::{namespace, path};
use crate::pod::{Need, Reference};

/// For each named object: the most that any other depends on it, and who names it.
#[derive(Clone, Debug, Default)]
pub struct References(pub BTreeMap<Reference, (Need, BTreeSet<String>)>);

impl References {
    /// Adds one, unless its name is empty.
    pub fn add(&mut self, reference: Reference, need: Need, user: &str) {
        if !reference.name.is_empty() {
            let (most, users) = self.0.entry(reference).or_default();
            *most = need.max(*most);
            users.insert(user.into());
        }
    }

    /// Adds its class and its TLS Secrets.
    pub fn add_ingress(&mut self, ingress: &Ingress) {
        let Some(spec) = &ingress.spec else { return };
        let user = format!("Ingress {}", path(&ingress.metadata));
        let class = spec.ingress_class_name.as_deref().unwrap_or_default();
        self.add(Reference::new(INGRESS_CLASS, "", class), Need::Work, &user);
        for tls in spec.tls.iter().flatten() {
            let name = tls.secret_name.as_deref().unwrap_or_default();
            let secret = Reference::new(SECRET, namespace(&ingress.metadata), name);
            self.add(secret, Need::Work, &user);
        }
    }

    /// Adds its role.
    pub fn add_role_binding(&mut self, binding: &RoleBinding) {
        let (own, role) = (&binding.metadata, &binding.role_ref);
        let role = role_of(&role.kind, namespace(own), &role.name);
        self.add(role, Need::Work, &format!("RoleBinding {}", path(own)));
    }
}

/// The role of a binding in this namespace.
pub fn role_of(kind: &str, namespace: &str, name: &str) -> Reference {
    match kind {
        "Role" => Reference::new(ROLE, namespace, name),
        _ => Reference::new(CLUSTER_ROLE, "", name),
    }
}
