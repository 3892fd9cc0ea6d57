//! The product's Helm charts, compiled in, and what turns them into manifests: nothing is pulled
//! from a chart repository at run time, and charts and process can never differ in version.
//!
//! The charts stay valid for Helm itself. Of its template language just the functions that these
//! charts use are offered (see [`functions`]); a test fails on any other.

pub mod functions;
mod memo;
pub mod order;
pub mod record;
mod render;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde_json::{Value, json};

pub use render::{merged, overlay};

/// Installed on the hub by its operator: validates and provisions zones.
pub const PROTECTIONZONE_CONTROLLER: &str = "site-recovery-protectionzone-controller";
/// Installed on the hub by the zone controller, one for each zone.
pub const MANAGER_CONTROL_PLANE: &str = "site-recovery-manager-control-plane";
/// Installed on each workload cluster by the zone controller.
pub const WORKLOAD_CONTROL_PLANE: &str = "site-recovery-workload-control-plane";
/// Installed on the hub by its operator: the web console.
pub const CONSOLE: &str = "site-recovery-console";

/// Is `true` in the environment of a zone controller that applies its admission policies itself, as it does under OLM.
pub const APPLY_POLICIES: &str = "APPLY_ADMISSION_POLICIES";

/// What the administrator of a workload cluster applies so that it can keep recovery points.
pub const ZONE_POINTS_ACCESS: &str = include_str!("../charts/zone-points-access.yaml");

#[derive(rust_embed::RustEmbed)]
#[folder = "charts"]
struct Embedded;

/// What a zone needs on a workload cluster, for the administrator of that to apply: the ServiceAccount that
/// the zone's kubeconfig authenticates as, and its rights.
pub fn zone_access() -> Result<Vec<Value>, ChartError> {
    let text = include_str!("../charts/zone-access.yaml");
    render::documents(text).map_err(|why| unusable("zone-access", "zone-access.yaml", &why))
}

/// The admission policy that takes back what OLM grants to the users of every namespace, with its binding.
pub fn olm_policy() -> Result<Vec<Value>, ChartError> {
    let text = include_str!("../charts/olm-policy.yaml");
    render::documents(text).map_err(|why| unusable("olm-policy", "olm-policy.yaml", &why))
}

/// A chart: its metadata, its default values and its templates.
#[derive(Clone, Debug, PartialEq)]
pub struct Chart {
    /// Name.
    pub name: String,
    /// Version of the chart.
    pub version: String,
    /// Version of what it installs: the tag of its images.
    pub app_version: String,
    /// Chart.yaml as a whole.
    pub metadata: Value,
    /// Default values.
    pub values: Value,
    /// Text of each file under `templates/`, by its path inside the chart.
    pub templates: BTreeMap<String, String>,
    /// `.Capabilities.APIVersions`: the [`api_versions`] of the cluster that it is rendered for.
    pub api_versions: Vec<String>,
}

/// The discovery document of the only API whose presence changes what a chart renders.
pub const MONITORING_API: &str = "/apis/monitoring.coreos.com/v1";

/// The kinds of a discovery document, as Helm names them: `group/version/Kind`.
pub fn api_versions(discovery: &Value) -> Vec<String> {
    let version = discovery["groupVersion"].as_str().unwrap_or_default();
    let resources = discovery["resources"].as_array().into_iter().flatten();
    let kinds = BTreeSet::from_iter(resources.filter_map(|it| it["kind"].as_str()));
    Vec::from_iter(kinds.into_iter().map(|kind| format!("{version}/{kind}")))
}

/// An installation of a chart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    /// Name of the release.
    pub name: String,
    /// Namespace that it is installed into.
    pub namespace: String,
}

impl Release {
    /// The release of this name in a namespace.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            name: name.into(),
            namespace: namespace.into(),
        }
    }
}

/// `namespace/name`.
impl Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Why a chart gave no manifests: it is unknown, a file is unusable, or a template failed, as for want of a required value.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ChartError(String);

fn unusable(chart: &str, file: &str, why: &dyn Display) -> ChartError {
    ChartError(format!("chart {chart}: {file} is not usable: {why}"))
}

impl Chart {
    /// Names of the charts in this program.
    pub fn names() -> Vec<String> {
        let mut names: Vec<String> = Embedded::iter()
            .filter_map(|path| path.strip_suffix("/Chart.yaml").map(str::to_owned))
            .collect();
        names.sort();
        names
    }

    /// A chart of this program, by name.
    pub fn embedded(name: &str) -> Result<Self, ChartError> {
        let missing = || ChartError(format!("this program contains no chart named {name}"));
        let text = |file: &str| -> Result<String, ChartError> {
            let data = Embedded::get(&format!("{name}/{file}")).ok_or_else(missing)?;
            String::from_utf8(data.data.into_owned()).map_err(|why| unusable(name, file, &why))
        };
        let yaml = |file: &str| -> Result<Value, ChartError> {
            serde_saphyr::from_str(&text(file)?).map_err(|why| unusable(name, file, &why))
        };
        let (metadata, values) = (yaml("Chart.yaml")?, yaml("values.yaml")?);
        let mut templates = BTreeMap::new();
        for path in Embedded::iter().filter(|it| it.starts_with(&format!("{name}/templates/"))) {
            let inside = &path[name.len() + 1..];
            templates.insert(inside.to_owned(), text(inside)?);
        }
        let field = |key: &str| metadata[key].as_str().unwrap_or_default().to_owned();
        Ok(Self {
            name: field("name"),
            version: field("version"),
            app_version: field("appVersion"),
            templates,
            api_versions: Vec::new(),
            values,
            metadata,
        })
    }

    /// The same chart for a lab or a test, with a default registry for all of its images.
    #[must_use]
    pub fn with_registry(mut self, registry: &str) -> Self {
        let image = |name: &str| json!({ "repository": format!("{registry}/{name}") });
        let images = match self.name.as_str() {
            MANAGER_CONTROL_PLANE => json!({ "image": image("tsr-manager") }),
            WORKLOAD_CONTROL_PLANE => json!({
                "image": image("workload-manager"),
                "agent": { "image": image("drbd-node-agent") },
                "anchor": { "image": image("anchor") },
            }),
            _ => json!({ "image": { "registry": registry } }),
        };
        overlay(&mut self.values, &images);
        self
    }

    /// The JSON schema of its values, if it has one.
    pub fn values_schema(&self) -> Option<Value> {
        let file = Embedded::get(&format!("{}/values.schema.json", self.name))?;
        serde_json::from_slice(&file.data).ok()
    }

    /// The manifests of a release, in the order in which Helm would install them. `values` go over
    /// the chart's defaults. Every manifest carries Helm's marks of ownership.
    pub fn render(&self, release: &Release, values: &Value) -> Result<Vec<Value>, ChartError> {
        render::render(self, release, values)
    }
}
