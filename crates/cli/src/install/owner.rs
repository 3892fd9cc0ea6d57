//! Which Helm release a chart has on a cluster.
//!
//! Cluster roles and their bindings decide that. They outlive the operator's Deployment, and only an administrator can write
//! them: a release's values decide which images get the operator's permissions.

use std::collections::BTreeSet;

use farshore_chart::Release;
use farshore_common::object::{annotation, label, namespace, path};
use farshore_common::text::is_name;
use kube::Client;
use serde_json::Value;

use super::component::Package;
use crate::rest;

/// The release that an object belongs to.
pub fn of(object: &Value) -> Option<Release> {
    let mark = |part: &str| annotation(object, &format!("meta.helm.sh/release-{part}"));
    let release = Release::new(mark("namespace"), mark("name"));
    (is_name(&release.name) && is_name(&release.namespace)).then_some(release)
}

/// What a cluster has of a chart.
pub struct Installed {
    package: Package,
    /// The cluster roles and bindings of all Helm releases.
    roles: Vec<Value>,
    /// The chart's, in any namespace.
    deployments: Vec<Value>,
}

impl Installed {
    pub async fn read(client: &Client, package: Package) -> kube::Result<Self> {
        let mut roles = Vec::new();
        for kind in ["ClusterRole", "ClusterRoleBinding"] {
            const API: &str = "rbac.authorization.k8s.io/v1";
            let plural = kind.to_lowercase() + "s";
            let path =
                format!("/apis/{API}/{plural}?labelSelector=app.kubernetes.io/managed-by%3DHelm");
            for mut role in rest::list(client, &path).await? {
                (role["apiVersion"], role["kind"]) = (API.into(), kind.into());
                roles.push(role);
            }
        }
        let deployments = format!("/apis/apps/v1/deployments?{}", package.query());
        Ok(Self {
            package,
            roles,
            deployments: rest::list(client, &deployments).await?,
        })
    }

    /// The chart's release, if any of its objects exist. `home` is where a new one would go, and with `keep_namespace` the only
    /// place for one.
    pub fn release(&self, home: &str, keep_namespace: bool) -> Result<Option<Release>, String> {
        let roles = self.roles.iter().filter(|it| self.package.has(it));
        let mut found = BTreeSet::from_iter(roles.filter_map(of));
        if found.is_empty() {
            for deployment in &self.deployments {
                found.insert(without_roles(deployment, home)?);
            }
        }
        let in_place = |it: &&Release| !keep_namespace || it.namespace == home;
        match (
            &Vec::from_iter(found.iter().filter(in_place))[..],
            found.first(),
        ) {
            ([], None) => Ok(None),
            ([one], _) => Ok(Some((*one).clone())),
            ([], Some(Release { name, namespace })) => Err(format!(
                "it is already installed in namespace {namespace}, not in {home}. To move it, first run: helm -n {namespace} uninstall {name}"
            )),
            _ => Err("it is installed more than once. Select one with --namespace".into()),
        }
    }

    /// Forgets the Deployments outside a namespace. Any namespace's user can create one, and must not block a rebuild with it.
    pub fn ignore_deployments_outside(&mut self, home: &str) {
        self.deployments.retain(|it| namespace(it) == home);
    }

    /// The versions that the chart's cluster roles are labelled with. They are there without a record too.
    pub fn versions(&self) -> impl Iterator<Item = &str> {
        let own = self.roles.iter().filter(|it| self.package.has(it));
        own.map(|it| label(it, "app.kubernetes.io/version"))
    }

    /// Whether the objects of another chart belong to this release.
    pub fn is_taken(&self, release: &Release) -> bool {
        let mut others = self.roles.iter().filter(|it| !self.package.has(it));
        others.any(|it| of(it).as_ref() == Some(release))
    }

    /// The chart's cluster roles and bindings that belong to a release.
    pub fn roles(&self) -> impl Iterator<Item = Value> {
        let own = self.roles.iter().filter(|it| self.package.has(it));
        own.filter(|it| of(it).is_some()).cloned()
    }

    pub fn deployments(&self) -> &[Value] {
        &self.deployments
    }

    pub fn deployment(&self, release: &Release) -> Option<&Value> {
        let mut all = self.deployments.iter();
        all.find(|it| namespace(it) == release.namespace && of(it).as_ref() == Some(release))
    }
}

/// The release of a Deployment whose roles are gone. It counts only in the namespace that the administrator has chosen.
fn without_roles(deployment: &Value, home: &str) -> Result<Release, String> {
    let (title, place) = (path(deployment), namespace(deployment));
    match of(deployment) {
        None => Err(format!(
            "Helm did not install Deployment {title}. Upgrade it the way it was installed"
        )),
        Some(release) if place == home && release.namespace == home => Ok(release),
        Some(_) => Err(format!(
            "Deployment {title} has the chart's labels, but none of the chart's ClusterRoles exists. Delete it, or if it is yours, repair it with `kubectl dr install --namespace {place}`"
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::component::{CHART, Component};
    use super::*;

    fn object(chart: &str, namespace: &str, release: &str) -> Value {
        let marks = json!({"meta.helm.sh/release-name": release, "meta.helm.sh/release-namespace": namespace});
        json!({"metadata": {"name": chart, "namespace": namespace, "labels": {CHART: chart}, "annotations": marks}})
    }

    fn installed(roles: &[&Value], deployments: &[&Value]) -> Installed {
        Installed {
            package: Component::Ramen.package(),
            roles: roles.iter().copied().cloned().collect(),
            deployments: deployments.iter().copied().cloned().collect(),
        }
    }

    #[test]
    fn a_release_is_found_under_any_name_also_without_its_deployment() {
        let (mine, site) = (
            object("ramen-hub", "ops", "mine"),
            object("ramen-dr-cluster", "ops", "ramen"),
        );
        let found = installed(&[&site, &mine], &[]);
        assert_eq!(found.release("usual", false), Ok(of(&mine)));
        assert!(found.release("other", true).is_err());
        assert!(found.is_taken(&of(&site).unwrap()) && !found.is_taken(&of(&mine).unwrap()));
        assert_eq!(installed(&[&site], &[]).release("ops", true), Ok(None));
    }

    #[test]
    fn a_deployment_in_any_namespace_does_not_choose_the_release() {
        let (real, forged) = (
            object("ramen-hub", "ops", "mine"),
            object("ramen-hub", "shop", "mine"),
        );
        assert_eq!(
            installed(&[&real], &[&forged]).release("usual", false),
            Ok(of(&real))
        );
        let mut alone = installed(&[], &[&forged]);
        assert!(alone.release("usual", false).is_err());
        alone.ignore_deployments_outside("usual");
        assert_eq!(alone.release("usual", false), Ok(None));
        assert_eq!(installed(&[], &[&real]).release("ops", true), Ok(of(&real)));
        let by_olm = object("ramen-hub", "ops", "");
        assert!(installed(&[], &[&by_olm]).release("ops", false).is_err());
    }
}
