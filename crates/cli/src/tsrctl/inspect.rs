//! `zone-credential inspect`.

use farshore_common::words;
use serde::Serialize;
use serde_json::json;

use super::account;
use super::probe::{self, Right};
use super::store::{Place, Slot, Store};
use crate::cluster::{Cluster, name};
use crate::exit::{Exit, advise};
use crate::output::{self, Format};
use crate::table::{cell, table};

#[derive(clap::Args)]
pub struct Inspect {
    #[command(flatten)]
    place: Place,
    /// Show only this cluster, with each of its rights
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
    rights: Vec<Right>,
    problem: Option<String>,
}

impl Inspect {
    pub async fn run(self, hub: &Cluster, format: Format) -> anyhow::Result<()> {
        let zone = &self.place.zone;
        let store = self.place.open(hub).await?;
        let clusters = self
            .cluster
            .clone()
            .map_or_else(|| store.clusters(), |one| [one].into());
        anyhow::ensure!(
            !clusters.is_empty(),
            "there is no credential in {}. Make one with: tsrctl zone-credential create --zone {zone} --cluster NAME",
            store.namespace
        );
        let (mut reports, mut exit) = (Vec::new(), None);
        for cluster in clusters {
            let slot = store.slot(&cluster, None).await?;
            let rotate = format!("tsrctl zone-credential rotate --zone {zone} --cluster {cluster}");
            if !slot.left_over().is_empty() {
                output::note(&format!(
                    "warning: a rotation has not ended, and an older token may be valid. Finish it with: {rotate}"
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
                            "Replace it, as an administrator of that cluster: {rotate} --source-context CONTEXT"
                        ),
                    );
                }
                exit = exit.or(Some(Exit::of(&error)));
                report.problem = Some(format!("{error:#}"));
            }
            reports.push(report);
        }
        let mut text = table(
            "CLUSTER SERVER USER EXPIRES REACHABLE RBAC",
            reports.iter().map(Report::row),
        );
        let all = self.cluster.is_some() || format == Format::Wide;
        for report in &reports {
            let shown = report.rights.iter().filter(|right| all || !right.present);
            let lines: String = shown
                .map(|right| {
                    format!(
                        "\n  {}  {}",
                        if right.present { "present" } else { "MISSING" },
                        right.permission
                    )
                })
                .collect();
            if !lines.is_empty() {
                text += &format!("\n\nRights on {}:{lines}", report.cluster);
            }
        }
        format.print(&json!({ "items": reports }), &text)?;
        let problems: Vec<_> = reports
            .into_iter()
            .filter_map(|report| report.problem)
            .collect();
        exit.map_or(Ok(()), |exit| Err(exit.because(problems.join("\n"))))
    }
}

impl Report {
    async fn ask(&mut self, store: &Store, slot: &Slot) -> anyhow::Result<()> {
        store.existing(slot)?;
        let stored = slot.kubeconfig();
        let cluster = stored.connect(&self.cluster).await?;
        let rights = probe::rights(&cluster).await.map_err(|error| {
            if probe::is_rejected(&error) {
                account::rejected(&stored, &self.cluster)
            } else {
                cluster.failed(error)
            }
        });
        self.reachable = Some(
            !rights
                .as_ref()
                .is_err_and(|error| Exit::of(error) == Exit::Unreachable),
        );
        self.rights = rights?;
        self.user = probe::user(&cluster).await.or(self.user.take());
        let missing = probe::missing(&self.rights);
        if !missing.is_empty() {
            return Err(Exit::Refused.because(format!(
                "the credential of {} may not {}",
                cluster.name,
                words::list(&missing)
            )));
        }
        let uid = probe::identity(&cluster)
            .await
            .map_err(|e| cluster.failed(e))?;
        store.recognize(&self.cluster, &cluster.server(), &uid)
    }

    fn row(&self) -> Vec<String> {
        let present = self.rights.iter().filter(|right| right.present).count();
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
