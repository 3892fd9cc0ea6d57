//! The revisions of a Helm release, and whether it may be upgraded.

use farshore_chart::record::{Driver, Record};
use farshore_chart::{Chart, Release};
use farshore_common::object::text;
use farshore_testudo_core::location::version as parse_version;
use jiff::Timestamp;
use kube::Client;

use crate::rest;

/// The revisions of a release, the first first.
pub struct History(Vec<Record>, Driver);

impl History {
    fn new(mut revisions: Vec<Record>, driver: Driver) -> Self {
        revisions.sort_by_key(Record::revision);
        Self(revisions, driver)
    }

    /// Reads only the release's own namespace: whoever may write to another one could forge a record there. If both drivers have
    /// records, those that were written last count.
    pub async fn read(client: &Client, release: &Release) -> anyhow::Result<Self> {
        let Release { name, namespace } = release;
        let read = async |plural: &str, driver: Driver| {
            let path = format!(
                "{}/{namespace}/{plural}?labelSelector=owner%3Dhelm,name%3D{name}",
                rest::NAMESPACES
            );
            let stored = rest::list(client, &path).await?;
            let records = stored.iter().map(|it| Record::read_from(driver, it));
            anyhow::Ok(Self::new(records.collect::<Result<_, _>>()?, driver))
        };
        let secrets = read("secrets", Driver::Secret).await?;
        let maps = read("configmaps", Driver::ConfigMap).await?;
        let written = |it: &Self| {
            it.last()
                .map(|it| it.deployed_at().parse::<Timestamp>().ok())
        };
        Ok(match written(&maps) > written(&secrets) {
            true => maps,
            false => secrets,
        })
    }

    /// The objects that hold the revisions, the first first.
    pub fn stored(&self) -> Vec<serde_json::Value> {
        self.0.iter().map(|it| it.stored_by(self.1)).collect()
    }

    /// Where the next revision belongs.
    pub fn driver(&self) -> Driver {
        self.1
    }

    /// The name of the chart that is installed.
    pub fn chart(&self) -> Option<&str> {
        Some(text(&self.in_effect().last()?.chart()["name"]))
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
        let installed = text(&last.chart()["version"]);
        if last.status().starts_with("pending") || last.status() == "uninstalling" {
            Some(format!(
                "release {home}/{name} is {}. Let Helm finish, or roll the release back. Run: helm -n {home} history {name}",
                last.status()
            ))
        } else {
            downgrade(installed, chart, release)
        }
    }
}

/// Why the chart must not replace this version.
pub fn downgrade(installed: &str, chart: &Chart, release: &Release) -> Option<String> {
    (parse_version(installed) > parse_version(&chart.version)).then(|| {
        format!(
            "release {release} has version {installed}, and this program has {}. Use a newer release of this program",
            chart.version
        )
    })
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine};
    use serde_json::json;

    use super::*;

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
        History::new(
            revisions.iter().enumerate().rev().map(record).collect(),
            Driver::Secret,
        )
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
        let release = Release {
            name: "plans".into(),
            namespace: "ops".into(),
        };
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
}
