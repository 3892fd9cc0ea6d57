//! `zone-credential inspect`.

use farshore_common::words;
use serde::Serialize;
use serde_json::json;

use super::probe::{self, PermissionCheck};
use super::store::{Slot, Store, ZoneOptions};
use crate::cluster::{Cluster, name};
use crate::exit::{Exit, advise};
use crate::output::{self, Format};
use crate::rest;
use crate::table::{cell, table};

#[derive(clap::Args)]
pub struct Inspect {
    #[command(flatten)]
    options: ZoneOptions,
    /// Show only this cluster, with each permission
    #[arg(long, value_parser = name)]
    cluster: Option<String>,
}

#[derive(Default, Serialize)]
struct Report {
    cluster: String,
    secret: String,
    server: Option<String>,
    user: Option<String>,
    expires: String,
    /// From this machine; `None` if it was not tried.
    reachable: Option<bool>,
    /// Empty if the cluster did not tell.
    rights: Vec<PermissionCheck>,
    problem: Option<String>,
}

impl Inspect {
    pub async fn run(self, hub: &Cluster, format: Format) -> anyhow::Result<()> {
        let zone = &self.options.zone;
        let store = self.options.open(hub).await?;
        let clusters = self
            .cluster
            .clone()
            .map_or_else(|| store.clusters(), |one| [one].into());
        anyhow::ensure!(
            !clusters.is_empty(),
            "no credential found in {}. Run: tsrctl zone-credential create --zone {zone} --cluster NAME",
            store.namespace
        );
        let (mut reports, mut problems, mut exit) = (Vec::new(), Vec::new(), None);
        for cluster in clusters {
            let slot = store.slot(&cluster, None).await?;
            let rotate = format!("tsrctl zone-credential rotate --zone {zone} --cluster {cluster}");
            if !slot.left_over().is_empty() {
                output::note(&format!(
                    "warning: a rotation is unfinished, so an older token may still be valid. Run: {rotate}"
                ));
            }
            let stored = slot.kubeconfig();
            let mut report = Report {
                cluster,
                secret: slot.name.clone(),
                server: stored.server(),
                user: stored.user(),
                expires: stored.expiry(),
                ..Report::default()
            };
            if let Err(mut error) = report.ask(&store, &slot).await {
                if slot.secret.is_some() && Exit::of(&error) != Exit::Unreachable {
                    error = advise(
                        &error,
                        &format!(
                            "Replace the credential as an administrator of that cluster. Run: {rotate} --source-context CONTEXT"
                        ),
                    );
                }
                exit = exit.or(Some(Exit::of(&error)));
                report.problem = Some(format!("{error:#}"));
                problems.push(format!("{error:#}"));
            }
            reports.push(report);
        }
        let mut text = table(
            "CLUSTER SERVER USER EXPIRES REACHABLE RBAC",
            reports.iter().map(Report::row),
        );
        let all = self.cluster.is_some() || format == Format::Wide;
        for report in &reports {
            let mut lines = String::new();
            for check in report.rights.iter().filter(|it| all || !it.present) {
                let state = if check.present { "present" } else { "MISSING" };
                lines += &format!("\n  {state}  {}", check.permission);
            }
            if !lines.is_empty() {
                text += &format!("\n\nPermissions on {}:{lines}", report.cluster);
            }
        }
        format.print(&json!({ "items": reports }), &text)?;

        exit.map_or(Ok(()), |exit| Err(exit.because(problems.join("\n"))))
    }
}

impl Report {
    async fn ask(&mut self, store: &Store, slot: &Slot) -> anyhow::Result<()> {
        store.existing(slot)?;
        let stored = slot.kubeconfig();
        let cluster = stored.connect(&self.cluster)?;
        let rights = probe::check_all(&cluster).await.map_err(|error| {
            let rejected = stored.rejected(&error, &self.cluster);
            rejected.unwrap_or_else(|| cluster.failed(error))
        });
        self.reachable = Some(
            !rights
                .as_ref()
                .is_err_and(|error| Exit::of(error) == Exit::Unreachable),
        );
        self.rights = rights?;
        let user = rest::user_info(&cluster.client).await.unwrap_or_default();
        let name = user["username"].as_str().map(String::from);
        self.user = name.or(self.user.take());
        let missing = probe::missing(&self.rights);
        if !missing.is_empty() {
            return Err(Exit::Refused.because(format!(
                "the credential of {} is missing permissions: {}",
                cluster.name,
                words::list(&missing)
            )));
        }
        let others: Vec<_> = self.rights.iter().filter(|r| !r.present).collect();
        if !others.is_empty() {
            crate::output::note(&format!(
                "warning: the credential of {} has an outdated role, which lacks {}. Run: kubectl --context {} apply -f charts/zone-access.yaml",
                cluster.name,
                words::list_by(&others, |r| r.permission.to_string()),
                self.cluster
            ));
        }
        store.recognize(&self.cluster, &cluster.server(), &cluster.uid().await?)
    }

    fn row(&self) -> Vec<String> {
        let present = self
            .rights
            .iter()
            .filter(|permission| permission.present)
            .count();
        vec![
            self.cluster.clone(),
            cell(self.server.as_ref()),
            cell(self.user.as_ref()),
            self.expires.clone(),
            cell(self.reachable.map(|is| if is { "yes" } else { "no" })),
            match self.rights.len() {
                0 => "unknown".into(),
                all => format!("{present}/{all}"),
            },
        ]
    }
}
