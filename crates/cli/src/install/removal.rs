//! What a cluster has of a chart's release, for an uninstallation.

use farshore_chart::Release;
use farshore_common::object::path;
use kube::Client;
use serde_json::Value;

use super::component::Package;
use super::history::History;
use super::objects::{Object, Objects};
use super::owner::{self, Installed};
use super::release::helm_release;
use crate::rest;

/// A chart on one cluster. It has no objects if the chart is not installed.
pub struct Installation {
    /// The release's namespace, or else the chart's usual one.
    pub namespace: String,
    /// The values that were set.
    pub values: Value,
    pub has_operator: bool,
    /// Why the operator is not ours to remove, and what removes it. The lists are then empty.
    pub other_installer: Option<String>,
    pub objects: Vec<Object>,
    /// Helm's records, which name the objects.
    pub records: Vec<Value>,
    /// The cluster roles and their bindings, by which the release is found.
    pub roles: Vec<Value>,
}

impl Installation {
    /// Only reads. After an interrupted uninstallation it finds the rest, if the lists are deleted in their order.
    pub async fn read(client: &Client, package: Package) -> anyhow::Result<Self> {
        let installed = Installed::read(client, package).await?;
        let operator = installed.deployments().first();
        let mut found = Self {
            namespace: package.namespace.into(),
            values: Value::Null,
            has_operator: operator.is_some(),
            other_installer: None,
            objects: Vec::new(),
            records: Vec::new(),
            roles: Vec::new(),
        };
        let release = match installed.release(package.namespace, false) {
            Ok(release) => release,
            Err(_) if installed.roles().next().is_none() => None,
            Err(_) => anyhow::bail!(
                "{} is installed more than once. Remove each release with `helm uninstall`",
                package.chart
            ),
        };
        let release = release.unwrap_or_else(|| Release::new(package.namespace, package.release));
        let history = History::read(client, &release).await?;
        let has_record = history.chart() == Some(package.chart);
        if let Some(operator) = operator {
            let own = installed.deployment(&release).filter(|_| has_record);
            found.other_installer = match own.map(helm_release) {
                Some(None) => None,
                Some(Some(flux)) => Some(format!("Flux manages it. Delete its HelmRelease {flux}")),
                None => Some(format!(
                    "Deployment {} has no Helm record. Remove it the way it was installed",
                    path(operator)
                )),
            };
            if found.other_installer.is_some() {
                found.namespace = farshore_common::object::namespace(operator).into();
                return Ok(found);
            }
        }
        found.namespace.clone_from(&release.namespace);
        found.roles.extend(installed.roles());
        if !has_record {
            return Ok(found);
        }
        let current = history.current();
        found.values = current.map(|it| it.values().clone()).unwrap_or_default();
        found.records = history.stored();
        let mut objects = Objects::new(client);
        for record in history.in_effect() {
            for manifest in record.manifests()?.iter().filter(|it| it.is_object()) {
                let object = objects.read(manifest, &release.namespace).await?;
                let is_role = found
                    .roles
                    .iter()
                    .any(|it| Some(rest::path_of(it)) == object.path);
                let live = object.live.as_ref();
                if !is_role && live.and_then(owner::of).as_ref() == Some(&release) {
                    found.objects.push(object);
                }
            }
        }
        Ok(found)
    }
}
