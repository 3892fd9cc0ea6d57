//! What is to be installed: the manager on the hub and the workload control plane on each cluster,
//! rendered from the charts inside this program.

use farshore_chart::{
    Chart, ChartError, MANAGER_CONTROL_PLANE, Release, WORKLOAD_CONTROL_PLANE, merged,
};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use serde_json::{Value, json};

use crate::values::StackValues;

/// Release of the manager's chart.
const MANAGER_RELEASE: &str = "site-recovery-manager";
/// Release of the workload chart.
const WORKLOAD_RELEASE: &str = "site-recovery";

/// The admission webhooks of a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Webhooks {
    /// Whether it has any.
    pub enabled: bool,
    /// What they are verified with, as `caBundle` has it.
    pub bundle: String,
    /// Namespace of this controller, whose default policy is not refused; on a workload cluster, the user that the
    /// zone's manager is there, where that is known.
    pub trusts: Option<String>,
}

impl Webhooks {
    /// All that there can be, where only the names of a stack's objects matter.
    pub fn any() -> Self {
        Self {
            enabled: true,
            bundle: NO_BUNDLE.into(),
            trusts: None,
        }
    }
}

/// Stands for the authorities until there are some.
pub const NO_BUNDLE: &str = "Cg==";

/// What is to be installed.
pub struct Wanted {
    /// The chart.
    pub chart: Chart,
    /// Its release.
    pub release: Release,
    /// Values over the chart's own.
    pub values: Value,
    /// What comes of it.
    pub manifests: Vec<Value>,
}

impl Wanted {
    fn of(chart: &str, release: Release, values: Value) -> Result<Self, ChartError> {
        let chart = Chart::embedded(chart)?;
        Ok(Self {
            manifests: chart.render(&release, &values)?,
            chart,
            release,
            values,
        })
    }
}

/// The manager of a zone.
pub fn manager(
    zone: &str,
    namespace: &str,
    webhooks: &Webhooks,
    given: &StackValues,
) -> Result<Wanted, ChartError> {
    let release = Release {
        name: MANAGER_RELEASE.into(),
        namespace: namespace.into(),
    };
    let values = json!({ "zone": { "name": zone }, "webhook": {
        "enabled": webhooks.enabled, "caBundle": webhooks.bundle, "controllerNamespace": webhooks.trusts,
    } });
    Wanted::of(MANAGER_CONTROL_PLANE, release, given.of_manager(&values))
}

/// The stack of a workload cluster. `asked` are the values that follow from the zone's spec.
pub fn workload(
    zone: &str,
    cluster: &str,
    openshift: bool,
    webhooks: &Webhooks,
    asked: &Value,
    given: &StackValues,
) -> Result<Wanted, ChartError> {
    let release = Release {
        name: WORKLOAD_RELEASE.into(),
        namespace: WORKLOAD_NAMESPACE.into(),
    };
    let values = json!({
        "zone": { "name": zone },
        "cluster": { "name": cluster },
        "openshift": openshift,
        "webhook": {
            "enabled": webhooks.enabled, "caBundle": webhooks.bundle,
            "managerUsers": webhooks.trusts.as_deref().unwrap_or_default(),
        },
    });
    Wanted::of(
        WORKLOAD_CONTROL_PLANE,
        release,
        given.of_workload(&merged(asked, &values)),
    )
}
