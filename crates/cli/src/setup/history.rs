//! The Helm release of a chart on a cluster: which one it is, and whether it may be upgraded.

use farshore_chart::record::Record;
use farshore_chart::{Chart, Release};
use farshore_common::object::{annotation, namespace, path, text};
use farshore_testudo_core::location::version as parse_version;
use serde_json::Value;

use crate::install::component::Package;

/// The release that an object belongs to.
pub fn owner(object: &Value) -> Option<Release> {
    let release = Release {
        name: annotation(object, "meta.helm.sh/release-name").into(),
        namespace: annotation(object, "meta.helm.sh/release-namespace").into(),
    };
    let is_name = farshore_common::text::is_name;
    (is_name(&release.name) && is_name(&release.namespace)).then_some(release)
}

/// The release of the chart's Deployment if there is one, else a new one. `wished` is `--namespace`.
pub fn release(
    package: &Package,
    deployments: &[Value],
    wished: Option<&str>,
) -> Result<Release, String> {
    let in_place = |it: &&Value| wished.is_none_or(|wished| wished == namespace(it));
    let found = Vec::from_iter(deployments.iter().filter(in_place));
    match (&found[..], deployments.first()) {
        ([], None) => Ok(Release {
            name: package.release.into(),
            namespace: wished.unwrap_or(package.namespace).into(),
        }),
        ([], Some(other)) => Err(format!(
            "it is already installed in namespace {}. Omit --namespace",
            namespace(other)
        )),
        ([one], _) => owner(one).ok_or_else(|| {
            format!(
                "Helm did not install Deployment {}. Upgrade it the way it was installed",
                path(one)
            )
        }),
        _ => Err("it is installed more than once. Select one with --namespace".into()),
    }
}

/// The revisions of a release, the first first.
pub struct History(Vec<Record>);

impl History {
    pub fn new(mut revisions: Vec<Record>) -> Self {
        revisions.sort_by_key(Record::revision);
        Self(revisions)
    }

    pub fn last(&self) -> Option<&Record> {
        self.0.last()
    }

    /// The revisions whose objects may exist: the deployed one, and failed ones after it.
    pub fn in_effect(&self) -> &[Record] {
        let start = self
            .0
            .iter()
            .rposition(|it| it.is_deployed() || it.status() == "uninstalled");
        let start = start.map_or(0, |at| at + usize::from(!self.0[at].is_deployed()));
        &self.0[start..]
    }

    /// The revision whose values an upgrade keeps. Those of a failed upgrade are dropped, as Helm does it.
    pub fn current(&self) -> Option<&Record> {
        let all = self.in_effect();
        all.first()
            .filter(|first| first.is_deployed())
            .or(all.last())
    }

    pub fn deployed(&self) -> impl Iterator<Item = &Record> {
        self.0.iter().filter(|record| record.is_deployed())
    }

    /// Why the chart must not become the next revision.
    pub fn refusal(&self, chart: &Chart, release: &Release) -> Option<String> {
        let last = self.in_effect().last()?;
        let (name, home) = (&release.name, &release.namespace);
        let (other, installed) = (text(&last.chart()["name"]), text(&last.chart()["version"]));
        if other != chart.name {
            Some(format!(
                "release {home}/{name} is of the chart {other}. Choose another --namespace"
            ))
        } else if last.status().starts_with("pending") || last.status() == "uninstalling" {
            Some(format!(
                "release {home}/{name} is {}. Let Helm finish, or roll the release back. Run: helm -n {home} history {name}",
                last.status()
            ))
        } else if parse_version(installed) > parse_version(&chart.version) {
            Some(format!(
                "release {home}/{name} has version {installed}, and this program has {}. Use a newer kubectl-dr",
                chart.version
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine};
    use serde_json::json;

    use super::*;
    use crate::install::component::Component;

    /// A history of `(status, chart version)`. The values of a revision are its number.
    fn history(revisions: &[(&str, &str)]) -> History {
        let record = |(number, (status, version)): (usize, &(&str, &str))| {
            let release = json!({
                "version": number + 1, "config": number + 1, "info": {"status": status},
                "chart": {"metadata": {"name": "plan-operator", "version": version}},
            });
            let data = BASE64_STANDARD.encode(BASE64_STANDARD.encode(release.to_string()));
            Record::read(&json!({"type": "helm.sh/release.v1", "data": {"release": data}})).unwrap()
        };
        History::new(revisions.iter().enumerate().rev().map(record).collect())
    }

    #[test]
    fn the_values_of_the_deployed_revision_are_kept_and_none_after_an_uninstallation() {
        let values = |statuses: &[&str]| {
            let history = history(&Vec::from_iter(statuses.iter().map(|s| (*s, "0.0.1"))));
            history.current().map(|record| record.values().clone())
        };
        assert_eq!(
            values(&["superseded", "deployed", "failed"]),
            Some(json!(2))
        );
        assert_eq!(values(&["failed", "failed"]), Some(json!(2)));
        assert_eq!(values(&["superseded", "uninstalled"]), None);
    }

    #[test]
    fn a_downgrade_and_a_release_that_helm_is_changing_are_refused() {
        let chart = Chart::embedded("plan-operator").unwrap();
        let release = release(&Component::Plans.package(), &[], None).unwrap();
        let refusal = |revision| history(&[revision]).refusal(&chart, &release);
        assert_eq!(refusal(("deployed", "0.0.1")), None);
        assert_eq!(refusal(("uninstalled", "99.0.0")), None);
        assert!(refusal(("deployed", "99.0.0")).unwrap().contains("newer"));
        assert!(
            refusal(("pending-upgrade", "0.0.1"))
                .unwrap()
                .contains("helm -n")
        );
    }

    #[test]
    fn an_installed_release_is_found_under_any_name_and_never_installed_twice() {
        let marks =
            json!({"meta.helm.sh/release-name": "mine", "meta.helm.sh/release-namespace": "ops"});
        let found = [json!({"metadata": {"namespace": "ops", "annotations": marks}})];
        let package = Component::Plans.package();
        assert_eq!(release(&package, &found, None).unwrap().name, "mine");
        assert!(release(&package, &found, Some("other")).is_err());
        assert!(release(&package, &[json!({"metadata": {"namespace": "olm"}})], None).is_err());
    }
}
