//! What is to be installed: the manager on the hub and the workload control plane on each cluster,
//! rendered from the charts inside this program.

use farshore_chart::{
    Chart, ChartError, MANAGER_CONTROL_PLANE, Release, WORKLOAD_CONTROL_PLANE, merged,
};
use farshore_common::meta;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_core::zone::Site;
use farshore_site_recovery_core::zone::settings::ANCHOR_PRIORITY_CLASS;
use serde_json::{Value, json};

use crate::Result;
use crate::values::StackValues;

/// Release of the manager's chart.
const MANAGER_RELEASE: &str = "site-recovery-manager";
/// Release of the workload chart.
const WORKLOAD_RELEASE: &str = "site-recovery";

/// What a stack is rendered from, beside its zone, its site and the controller's values.
#[derive(PartialEq, Eq)]
pub struct Inputs {
    /// Whether it has admission webhooks.
    pub webhooks: bool,
    /// What they are verified with, as `caBundle` has it.
    pub bundle: String,
    /// Namespace of this controller, whose default policy is not refused; on a workload cluster, the user that the
    /// zone's manager is there, where that is known.
    pub trusts: Option<String>,
    pub openshift: bool,
    /// The cluster's own registry, if it has one.
    pub registry: Option<String>,
    /// What the chart may create of the kinds that not every cluster has.
    pub api_versions: Vec<String>,
    /// The values that follow from the zone's spec.
    pub asked: Value,
}

impl Inputs {
    /// With all that a stack can have, where only the names of its objects matter.
    pub fn everything(api_versions: Vec<String>) -> Self {
        Self {
            webhooks: true,
            bundle: NO_BUNDLE.into(),
            trusts: None,
            openshift: true,
            registry: None,
            api_versions,
            asked: json!({"anchor": {"priorityClassName": ANCHOR_PRIORITY_CLASS, "createPriorityClass": true}}),
        }
    }
}

/// Stands for the authorities until there are some.
pub const NO_BUNDLE: &str = "Cg==";

/// What is to be installed.
pub struct Wanted {
    pub inputs: Inputs,
    /// The chart.
    pub chart: Chart,
    /// Its release.
    pub release: Release,
    /// Values over the chart's own.
    pub values: Value,
    /// What comes of it.
    pub manifests: Vec<Value>,
}

/// The stack of a site: the zone's manager on the hub, or a cluster's workload control plane.
pub fn render(
    zone: &ProtectionZone,
    site: &Site,
    inputs: Inputs,
    given: &StackValues,
) -> Result<Wanted> {
    let (namespace, name) = meta::namespace_and_name(&zone.metadata);
    let webhook = json!({ "enabled": inputs.webhooks, "caBundle": inputs.bundle });
    let mut own = json!({ "zone": { "name": name }, "webhook": webhook });
    let (chart, release, values) = match site {
        Site::Hub => {
            own["webhook"]["controllerNamespace"] = json!(inputs.trusts);
            let release = Release::new(namespace, MANAGER_RELEASE);
            (
                MANAGER_CONTROL_PLANE,
                release,
                given.of_manager(&merged(&inputs.asked, &own)),
            )
        }
        Site::Cluster(cluster) => {
            own["cluster"] = json!({ "name": cluster });
            own["openshift"] = inputs.openshift.into();
            own["webhook"]["managerUsers"] = inputs.trusts.as_deref().unwrap_or_default().into();
            let release = Release::new(WORKLOAD_NAMESPACE, WORKLOAD_RELEASE);
            let registry = inputs.registry.as_deref();
            let values = given.of_workload(&merged(&inputs.asked, &own), registry);
            (WORKLOAD_CONTROL_PLANE, release, values)
        }
    };
    let failed = |error: ChartError| ReconcileError::new(error.to_string());
    let mut chart = Chart::embedded(chart).map_err(failed)?;
    chart.api_versions.clone_from(&inputs.api_versions);
    Ok(Wanted {
        manifests: chart.render(&release, &values).map_err(failed)?,
        inputs,
        chart,
        release,
        values,
    })
}
