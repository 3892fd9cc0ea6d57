//! What the CLIs and the console would tell a user of the new hub is true.

use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::invariant;
use farshore_simulation::model::Model;
use farshore_simulation::outcome::Broken;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::board::{Board, Health, HubObjects};
use farshore_workloads::whatif::{self, loss::Lost, outcome::DataLoss};
use jiff::Timestamp;

use super::{Checker, Connection, data};
use crate::BILLING;

/// What the tools would read from the hub on this cluster.
pub(crate) fn hub_objects(model: &Model, cluster: &str) -> HubObjects {
    let mut all = HubObjects::default();
    for source in Engine::ALL.into_iter().flat_map(Engine::sources) {
        for object in model.all(cluster, &source.resource.kind) {
            all.add((source.parse)(object.clone()).expect("the API server has validated it"));
        }
    }
    all
}

impl Checker {
    fn new_hub(&self) -> HubObjects {
        hub_objects(&self.model, "west")
    }

    /// Checks that each workload that is shown as healthy runs on its active cluster alone, and returns their number.
    pub fn check_healthy(&self, now: Timestamp) -> Result<usize, Broken> {
        let board = Board::of(&self.new_hub(), now);
        let mut healthy = board.subjects();
        healthy.retain(|it| it.verdict.health == Health::Ok);
        for subject in &healthy {
            let namespace = match subject.engine {
                Engine::SiteRecovery => GROUP,
                Engine::Testudo => SHOP,
                _ => BILLING,
            };
            let has_power =
                |site: &&str| *site != "east" || !self.lost.contains(&Connection::EastPower);
            let sites = ["east", "west"].into_iter().filter(has_power);
            let sites = Vec::from_iter(sites.filter(|site| self.runs(site, namespace)));
            invariant!(
                sites == [subject.active_cluster.as_deref().unwrap_or_default()],
                "true-status",
                "{} is shown as {} on {:?}, but runs on {sites:?}",
                subject.id,
                subject.verdict.state,
                subject.active_cluster
            );
        }
        Ok(healthy.len())
    }

    /// What `whatif` says that a failover from east would lose.
    pub fn predict(&self, now: Timestamp) -> Predicted {
        let lost = Lost {
            sites: ["east".into()].into(),
            ..Lost::default()
        };
        let all = whatif::judge(&self.new_hub(), &lost, now);
        let of = |engine: Engine| {
            let offered = all
                .iter()
                .find(|it| it.engine == engine.title() && it.failover.is_some());
            offered.map_or(DataLoss::Unknown, |it| it.data_loss)
        };
        Predicted {
            vm: of(Engine::SiteRecovery),
            application: of(Engine::Testudo),
        }
    }
}

/// The data at risk before the failover.
#[derive(Debug)]
pub struct Predicted {
    vm: DataLoss,
    application: DataLoss,
}

impl Predicted {
    /// `missing` are the writes that the VM lacks on west, and `newest` is the application's last file there.
    pub fn check(&self, missing: &[u64], newest: Option<Timestamp>) -> Result<(), Broken> {
        let has_files = match (self.application, newest) {
            (DataLoss::Since { time, .. }, Some(newest)) => {
                time.duration_since(newest).as_secs() <= data::WRITE_INTERVAL_SECONDS
            }
            (predicted, _) => predicted == DataLoss::Unknown,
        };
        invariant!(
            has_files && (missing.is_empty() || self.vm != DataLoss::None),
            "true-status",
            "the VM lacks {} writes and the application's newest file is of {newest:?}, after {self:?}",
            missing.len()
        );
        Ok(())
    }
}
