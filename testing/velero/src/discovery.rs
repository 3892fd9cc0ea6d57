//! The resources of a cluster that can be backed up and restored.

use serde_json::Value;

use crate::api::{self, Api, Result};
use crate::filter::Filter;
use crate::object::Object;

pub const PODS: &str = "pods";
pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "persistentvolumes";
pub const NAMESPACES: &str = "namespaces";
pub const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";

pub struct Resource {
    /// `pods`, `deployments.apps`.
    pub name: String,
    pub namespaced: bool,
    api_version: String,
    group: String,
    /// The plural, the singular and the short names.
    aliases: Vec<String>,
}

impl Resource {
    pub fn collection(&self, namespace: &str) -> String {
        api::collection(&self.api_version, namespace, &self.aliases[0])
    }
}

pub struct Resources {
    pub all: Vec<Resource>,
    /// The answer to `/version`.
    pub kubernetes: Value,
}

impl Resources {
    pub async fn read(api: &Api) -> Result<Self> {
        let mut paths = vec![(String::new(), "/api/v1".to_owned())];
        for group in api.read("/apis").await?.list("groups") {
            paths.push((
                group.text("name").into(),
                format!("/apis/{}", group.text("preferredVersion.groupVersion")),
            ));
        }
        let mut all = Vec::new();
        for (group, path) in paths {
            let list = api.read(&path).await?;
            for resource in list.list("resources") {
                let (plural, verbs) = (resource.text("name"), resource.texts("verbs"));
                if ["list", "create", "get", "delete"]
                    .iter()
                    .all(|verb| verbs.contains(verb))
                {
                    let aliases = [plural, resource.text("kind")]
                        .into_iter()
                        .chain(resource.texts("shortNames"));
                    all.push(Resource {
                        name: format!("{plural}.{group}").trim_end_matches('.').into(),
                        namespaced: resource["namespaced"] == true,
                        api_version: list.text("groupVersion").into(),
                        group: group.clone(),
                        aliases: aliases.map(str::to_lowercase).collect(),
                    });
                }
            }
        }
        Ok(Self {
            all,
            kubernetes: api.read("/version").await?,
        })
    }

    /// The resource that a name stands for, as kubectl would understand it.
    pub fn find(&self, name: &str) -> Option<&Resource> {
        let name = name.to_lowercase();
        let (alias, group) = name.split_once('.').unwrap_or((&name, ""));
        self.all.iter().find(|resource| {
            resource.group.starts_with(group) && resource.aliases.iter().any(|known| known == alias)
        })
    }

    /// A filter on resources, with each name in its full form.
    pub fn filter(&self, spec: &Value, what: &str) -> Filter {
        let mut filter = Filter::of(spec, what);
        for name in filter.included.iter_mut().chain(&mut filter.excluded) {
            if let Some(resource) = self.find(name) {
                name.clone_from(&resource.name);
            }
        }
        filter
    }
}
