//! Searches the stopped source of a lossless failover for files that Kopia skips, while the standby is restored.
//!
//! The source pods cannot: they may have started before the stop, and a search takes up to a minute. The result is kept in
//! the operation's condition `FilesIgnored`, because the source may be lost before the restore ends.

use std::time::Duration;

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_common::object::{name, namespace};
use farshore_testudo_api::app_restore::FILES_IGNORED;
use farshore_testudo_api::operation::reason;
use serde_json::Value;

use super::source_pods;
use super::step::{Outcome, Step, wait_on};
use crate::app_restore::scan::{self, Findings};
use crate::application::TrafficlessPod;
use crate::kinds::POD;
use crate::sync::source_pod::claims_of;

/// How long the application stays down for the result when the restore has ended. A volume may have to be attached again.
const LIMIT: Duration = Duration::from_mins(3);
/// The wait ends so long before the step's timeout, which would roll the failover back.
const MARGIN: Duration = Duration::from_secs(20);

/// The search of one source pod's volumes.
struct Scan<'a> {
    source_pod: &'a Value,
    scanner: Value,
}

impl<'a> Step<'a> {
    pub(super) fn has_scan_result(&self) -> bool {
        conditions::get(&self.out.status.conditions, FILES_IGNORED).is_some()
    }

    /// The searches, until their result is recorded.
    fn open_scans(&self) -> Vec<Scan<'a>> {
        let pods = (self.seen.lossless.recorded.iter()).filter(|_| !self.has_scan_result());
        let scan = |source_pod| {
            let scanner = source_pods::scanner(source_pod)?;
            Some(Scan {
                source_pod,
                scanner,
            })
        };
        pods.filter_map(scan).collect()
    }

    fn find_on_source(&self, wanted: &Value) -> Option<&'a TrafficlessPod> {
        let mut pods = self.source.seen.present()?.trafficless_pods.iter();
        pods.find(|pod| pod.namespace == namespace(wanted) && pod.name == name(wanted))
    }

    fn report_of(&self, scan: &Scan) -> Option<&'a str> {
        let pod = self.find_on_source(&scan.scanner)?;
        (pod.scan_report.as_deref()).filter(|_| pod.deletion_time.is_none())
    }

    /// Starts the searches, and records their result when all have one. Call it once the data is backed up.
    pub(super) fn advance_scan(&mut self) {
        let scans = self.open_scans();
        if scans.is_empty() || self.source.seen.present().is_none() {
            return;
        }
        for scan in &scans {
            // A source pod that ran beside the application leaves room. Not waiting for it keeps the volume attached.
            let has_room = (self.find_on_source(scan.source_pod)).is_none_or(|pod| pod.only_reads);
            match self.find_on_source(&scan.scanner) {
                None if has_room => self.create(self.source.cluster, POD, scan.scanner.clone()),
                // It was evicted or killed.
                Some(pod) if pod.has_finished && pod.scan_report.is_none() => {
                    self.delete_pod(self.source.cluster, pod, false);
                }
                _ => {}
            }
        }
        let mut findings = Findings::default();
        for scan in &scans {
            let Some(report) = self.report_of(scan) else {
                return;
            };
            let namespace = namespace(&scan.scanner);
            for (volume, claim) in claims_of(&scan.scanner) {
                findings.add(format!("PVC {namespace}/{claim}"), report, volume);
            }
        }
        match findings.message() {
            Some(message) => self.report(FILES_IGNORED, Truth::True, FILES_IGNORED, &message),
            None => {
                let message = "No CACHEDIR.TAG or .kopiaignore hides files from Velero.";
                self.report(FILES_IGNORED, Truth::False, reason::NONE_FOUND, message);
            }
        }
    }

    /// Ends when the result is recorded. One that comes too late is recorded as unknown.
    pub(super) fn await_scan(&mut self) -> Outcome<()> {
        let scans = self.open_scans();
        let Some(late) = scans.iter().find(|scan| self.report_of(scan).is_none()) else {
            return Ok(());
        };
        let pod = self.on_source(&late.scanner);
        let answer = self.seen.syncs.data.status.answer_to(&self.trigger());
        let restored = answer.and_then(|run| run.completion_time.as_ref());
        if restored.is_some_and(|at| self.now < at.0 + LIMIT)
            && self.age + MARGIN < self.timeout
            && !self.force_skips(self.source, Duration::ZERO, LIMIT)
        {
            return wait_on(pod, "is searching for files that Velero skips");
        }
        let claims = (self.seen.lossless.recorded.iter()).flat_map(source_pods::copied_claims);
        let claims = Vec::from_iter(claims.map(|claim| format!("PVC {claim}")));
        let problem = Problem::new(
            scan::cannot_tell(&claims),
            format!("{pod} did not end its search in time"),
        )
        .advise("Search the volumes yourself for CACHEDIR.TAG and .kopiaignore");
        let message = problem.to_string();
        self.report(
            FILES_IGNORED,
            Truth::Unknown,
            reason::TIMEOUT_EXCEEDED,
            &message,
        );
        Ok(())
    }
}
