//! The reconciler of BackupRestoreStatistics.

use farshore_runtime::metrics::{Counter, Figures, labels};
use farshore_testudo_api::{AppBackup, BackupRestoreStatistics, DataSync, ResourceSync};
use farshore_testudo_core::statistics::{decide, of_backups, of_sync};
use kube::ResourceExt;

use crate::{Context, Requeue, Result};

pub(crate) async fn reconcile(
    cx: &Context,
    mut statistics: BackupRestoreStatistics,
) -> Result<Requeue> {
    let scope = &statistics.spec.scope_ref;
    let runs = match scope.kind.as_str() {
        "DataSync" => cx
            .hub::<DataSync>()
            .get(&scope.name)
            .await?
            .and_then(|o| o.status.as_ref().map(of_sync)),
        "ResourceSync" => cx
            .hub::<ResourceSync>()
            .get(&scope.name)
            .await?
            .and_then(|o| o.status.as_ref().map(of_sync)),
        _ => cx
            .hub::<AppBackup>()
            .get(&scope.name)
            .await?
            .and_then(|o| o.status.as_ref().map(of_backups)),
    };
    if let Some(runs) = runs {
        let status = decide(
            &statistics.status.clone().unwrap_or_default(),
            runs,
            cx.now(),
        );
        cx.write_status(&mut statistics, &status).await?;
    }
    Ok(Requeue::Change)
}

pub(crate) fn export_metrics(all: &[BackupRestoreStatistics], figures: &mut Figures) {
    let mut samples = Vec::new();
    // One that a person made may count the same runs again.
    for statistics in all.iter().filter(|s| !s.owner_references().is_empty()) {
        let scope = &statistics.spec.scope_ref;
        let counts = statistics.status.clone().unwrap_or_default().statistics;
        for (result, count) in [("completed", counts.completed), ("failed", counts.failed)] {
            let counter = Counter::<u64>::default();
            counter.inc_by(count.unsigned_abs());
            samples.push((
                labels([
                    ("kind", &scope.kind),
                    ("name", &scope.name),
                    ("result", result),
                ]),
                counter,
            ));
        }
    }
    figures.add(
        "testudo_runs",
        "Finished syncs and backups, by result",
        samples,
    );
}
