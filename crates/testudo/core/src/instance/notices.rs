//! The conditions about how an instance copies its volumes. They change neither its state nor Recoverable.

use farshore_common::words;
use farshore_testudo_api::app_restore::Volume;
use farshore_testudo_api::extension::InstanceSpecExtension;
use farshore_testudo_api::instance::DisasterInstanceStatus;
use farshore_testudo_api::instance::condition::LIVE_COPY;
use jiff::Timestamp;

use super::Observed;
use crate::readiness::Report;
use crate::sync::last::was_live;
use crate::volumes::{claim_name, have_run};

pub fn set(
    seen: &Observed,
    spec: &InstanceSpecExtension,
    status: &mut DisasterInstanceStatus,
    now: Timestamp,
) {
    let (metadata, data) = (&seen.instance.metadata, &seen.syncs.data.status);
    let claims = |wanted: &dyn Fn(&Volume) -> bool| {
        let all = Vec::from_iter(data.volumes.iter().filter(|it| wanted(it)));
        (!all.is_empty()).then(|| words::list_by(&all, |it| claim_name(it)))
    };
    let hooks = (data.last_success.as_ref()).map(|run| run.backup_hook_status.as_ref());
    let is_live = !spec.sync_from_snapshots && hooks.is_some_and(|it| !have_run(it));
    let live = claims(&|it| is_live && was_live(it)).map(|claims| format!(
        "Syncs copy {claims} file by file while the application writes. A database there can be corrupt on the standby, although every sync succeeds. Set spec.syncFromSnapshots, or add backup hooks."
    ));
    let mut report = Report::new(&mut status.conditions, metadata, now);
    report.warn(LIVE_COPY, live);
}
