//! The result of a check, and its messages.

use farshore_common::conditions::Truth;
use farshore_common::doubt;
use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::needs::problems;
use farshore_testudo_api::instance::reason;

/// The warning condition of a failover that continues although its standby lacks something.
pub const STANDBY_INCOMPLETE: &str = reason::STANDBY_INCOMPLETE;

/// What a finding means for a failover, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The application would not start or not work, and no sync changes that.
    Missing,
    /// The same, until a sync has succeeded.
    Restorable,
    /// The standby has had no complete sync.
    NotSynced,
    /// The standby's cluster could not be read.
    Unreachable,
    /// A failover neither stops nor starts some pods.
    Unheld,
    /// The application would start, without something that no sync copies.
    LeftOut,
    /// The application would start, on a standby that differs from the source.
    Differs,
    /// The shared comparison has found objects that differ between the sites.
    NotCarried,
    /// The source or the backup could not be read.
    Unread,
    /// A credential lacks the permission for a check.
    Denied,
    /// The pods may not own their files, because only one site is OpenShift.
    OtherUser,
    /// Worth knowing, and possible on a healthy cluster.
    Note,
}

impl Severity {
    /// The status and reason of the condition Recoverable, if this is its gravest finding.
    fn verdict(self) -> (Truth, &'static str) {
        match self {
            Self::Missing | Self::Restorable => (Truth::False, reason::STANDBY_INCOMPLETE),
            Self::NotSynced => (Truth::False, reason::NOT_SYNCED),
            Self::Unheld => (Truth::False, reason::UNHELD_PODS),
            Self::LeftOut => (Truth::False, reason::PARTLY_PROTECTED),
            Self::Differs => (Truth::False, reason::STANDBY_DIFFERS),
            Self::NotCarried => (Truth::False, OBJECTS_NOT_CARRIED),
            Self::Unreachable | Self::Unread => (Truth::Unknown, reason::CHECK_FAILED),
            Self::Denied => (Truth::Unknown, reason::PERMISSION_MISSING),
            Self::OtherUser => (Truth::Unknown, doubt::Kind::UserRange.as_str()),
            Self::Note => (Truth::True, reason::CHECKS_PASSED),
        }
    }
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// The fact, its cause and the next command.
    pub message: String,
    /// Whether it matters only if restore hooks run.
    is_for_hooks: bool,
}

/// All findings about a standby.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The gravest first.
    pub findings: Vec<Finding>,
    /// Whether a restore was in the way of a check, so that it may have missed something or seen something transient.
    pub unsettled: bool,
    /// Whether the last run of a sync failed. The next one then cannot be relied on to restore anything.
    pub sync_fails: bool,
    /// Whether a workload or a PVC that a sync has brought is gone. That refuses a forced failover too.
    pub has_lost_objects: bool,
}

impl Report {
    /// Adds a finding, unless it is there.
    pub fn add(&mut self, severity: Severity, message: impl Into<String>) {
        self.insert(Finding {
            severity,
            message: message.into(),
            is_for_hooks: false,
        });
    }

    /// Adds a finding that matters only if restore hooks run.
    pub(crate) fn add_for_hooks(&mut self, severity: Severity, message: String) {
        self.insert(Finding {
            severity,
            message,
            is_for_hooks: true,
        });
    }

    /// The report for a lossless failover, after which no restore hook runs.
    pub(crate) fn without_hooks(&self) -> Self {
        let mut report = self.clone();
        report.findings.retain(|it| !it.is_for_hooks);
        report
    }

    fn insert(&mut self, finding: Finding) {
        if !self.findings.contains(&finding) {
            let at = self
                .findings
                .partition_point(|f| f.severity <= finding.severity);
            self.findings.insert(at, finding);
        }
    }

    /// Whether there is a finding of this severity.
    pub fn has(&self, severity: Severity) -> bool {
        self.findings.iter().any(|f| f.severity == severity)
    }

    /// Whether all that it has against the standby may be due to a restore.
    pub fn is_inconclusive(&self) -> bool {
        self.unsettled && !self.has(Severity::Missing)
    }

    /// The status and reason of the condition Recoverable.
    pub fn verdict(&self) -> (Truth, &'static str) {
        let gravest = self.findings.first();
        gravest.map_or((Truth::True, reason::CHECKS_PASSED), |f| {
            f.severity.verdict()
        })
    }

    /// The findings of the wanted severities, one in a line, so that each command can be copied. None if there are none.
    pub fn lines(&self, wanted: impl Fn(Severity) -> bool) -> Option<String> {
        let all = self.findings.iter().filter(|f| wanted(f.severity));
        problems::lines(all.map(|f| f.message.clone()).collect())
    }
}
