//! What can be installed, and where the installation guides put it.

use farshore_common::migrate::Notice;
use farshore_common::object::label;
use farshore_ramen_api as ramen;
use farshore_site_recovery_api::meta::{components, labels};
use farshore_testudo_api as testudo;
use serde_json::{Value, json};

/// An engine, or an addition to the engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Component {
    SiteRecovery,
    Testudo,
    Ramen,
    Plans,
    Console,
}

/// A chart, with the defaults of its release.
#[derive(Clone, Copy)]
pub struct Package {
    pub chart: &'static str,
    pub release: &'static str,
    pub namespace: &'static str,
    /// `app.kubernetes.io/component` of its objects.
    pub label: &'static str,
    /// The `apiVersion` of its kinds; empty if it has none.
    pub api: &'static str,
    /// Its CRDs, as a list.
    pub crds: fn() -> Value,
    /// The Secrets that an operator creates in the release's namespace, and that nothing owns.
    pub generated_secrets: &'static [&'static str],
}

/// Ramen's operator on a site.
pub const RAMEN_SITE: Package = Package {
    chart: "ramen-dr-cluster",
    release: "ramen",
    namespace: ramen::meta::NAMESPACE,
    label: "ramen-dr-cluster",
    api: ramen::API_VERSION,
    crds: || json!(ramen::crds::cluster()),
    generated_secrets: &[ramen::volsync::KEY_SECRET],
};

impl Component {
    pub const ALL: [Self; 5] = [
        Self::SiteRecovery,
        Self::Testudo,
        Self::Ramen,
        Self::Plans,
        Self::Console,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::SiteRecovery => "site-recovery",
            Self::Testudo => "testudo",
            Self::Ramen => "ramen",
            Self::Plans => "plans",
            Self::Console => "console",
        }
    }

    /// What its upgrade means for stored objects.
    pub fn notices(self) -> &'static [Notice] {
        match self {
            Self::SiteRecovery => farshore_site_recovery_core::migrate::NOTICES,
            Self::Testudo => farshore_testudo_core::migrate::NOTICES,
            Self::Ramen => farshore_ramen_core::migrate::NOTICES,
            Self::Plans => farshore_plan_core::migrate::NOTICES,
            Self::Console => &[],
        }
    }

    /// Its chart on the hub.
    pub fn package(self) -> Package {
        match self {
            Self::SiteRecovery => Package {
                chart: farshore_chart::PROTECTIONZONE_CONTROLLER,
                release: "site-recovery",
                namespace: "site-recovery-system",
                label: components::PROTECTIONZONE_CONTROLLER,
                api: "siterecovery.trilio.io/v1alpha1",
                crds: || json!(farshore_site_recovery_api::crds::all()),
                generated_secrets: &[],
            },
            Self::Testudo => Package {
                chart: "testudo-operator",
                release: "testudo",
                namespace: "disaster-system",
                label: "testudo-operator",
                api: testudo::API_VERSION,
                crds: || json!(testudo::crds::all()),
                generated_secrets: &[],
            },
            Self::Ramen => Package {
                chart: "ramen-hub",
                label: "ramen-hub",
                crds: || json!(ramen::crds::hub()),
                ..RAMEN_SITE
            },
            Self::Plans => Package {
                chart: farshore_plan_api::OPERATOR,
                release: "plans",
                namespace: farshore_plan_api::NAMESPACE,
                label: farshore_plan_api::OPERATOR,
                api: "farshore.io/v1alpha1",
                crds: || json!(farshore_plan_api::crds()),
                generated_secrets: &[farshore_plan_api::WEBHOOK_SECRET],
            },
            Self::Console => Package {
                chart: farshore_chart::CONSOLE,
                release: "console",
                namespace: "site-recovery-system",
                label: "console",
                api: "",
                crds: || json!([]),
                generated_secrets: &[],
            },
        }
    }
}

impl Package {
    /// The API group of its kinds.
    pub fn group(&self) -> Option<&'static str> {
        Some(self.api.split_once('/')?.0)
    }

    /// The query for its objects. Other products have a component `console` too, so the chart's name is part of it.
    pub fn query(&self) -> String {
        format!(
            "labelSelector={}%3D{},{CHART}%3D{}",
            labels::COMPONENT,
            self.label,
            self.chart
        )
    }

    /// Whether an object is from this chart.
    pub fn has(&self, object: &Value) -> bool {
        label(object, CHART) == self.chart
    }
}

/// The workloads of a zone on a site, as paths below their namespace.
pub const MANAGER: &str = "deployments/workload-control-plane";
pub const AGENT: &str = "daemonsets/site-recovery-site-recovery-workload-control-plane-agent";

/// This program's version, and the label in which an object has that of its chart.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
pub const VERSION_LABEL: &str = "app.kubernetes.io/version";

/// The label with the name of an object's chart.
pub const CHART: &str = "app.kubernetes.io/name";

#[cfg(test)]
mod tests {
    use farshore_chart::{Chart, Release};

    use super::*;

    #[test]
    fn each_chart_labels_its_deployment_and_pods_as_the_query_expects() {
        let packages = Component::ALL.map(Component::package);
        for package in packages.into_iter().chain([RAMEN_SITE]) {
            let release = Release {
                name: package.release.into(),
                namespace: package.namespace.into(),
            };
            let chart = Chart::embedded(package.chart)
                .unwrap()
                .with_registry("farshore");
            let manifests = chart.render(&release, &json!({})).unwrap();
            let deployment = manifests.iter().find(|m| m["kind"] == "Deployment");
            let deployment = deployment.unwrap();
            for object in [deployment, &deployment["spec"]["template"]] {
                assert!(package.has(object), "{}", package.chart);
                assert_eq!(label(object, labels::COMPONENT), package.label);
            }
        }
    }
}
