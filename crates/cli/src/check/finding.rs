//! The result of one check, and the report of all.

use farshore_common::problem::split_command;
use farshore_common::words::count;
use farshore_common::{Cause, CauseKind, Seen};
/// A warning works, with a limit or not for long. Unknown could not be read, or is not reported yet.
pub use farshore_plan_api::plan::CheckResult as Outcome;
use serde::Serialize;

use crate::exit::Exit;
pub use crate::install::site::Place;

/// One line of the report.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub cluster: String,
    /// The workload that it is about, if it is not about the installation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<String>,
    /// Which check it is. Scripts select by it.
    pub check: &'static str,
    pub result: Outcome,
    pub message: String,
    /// What to do; only a check that passed has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    #[serde(skip)]
    exit: Option<Exit>,
    /// A warning that `--fail-on-warning` does not count.
    #[serde(skip)]
    is_advice: bool,
}

impl Place {
    /// A check of this cluster.
    pub fn check(&self, name: &'static str) -> Check<'_> {
        Check { place: self, name }
    }
}

/// Makes the findings of one check.
#[derive(Clone, Copy)]
pub struct Check<'a> {
    place: &'a Place,
    name: &'static str,
}

impl Check<'_> {
    pub fn finding(
        self,
        result: Outcome,
        message: impl AsRef<str>,
        fix: impl Into<String>,
    ) -> Finding {
        Finding {
            cluster: self.place.name.clone(),
            workload: None,
            check: self.name,
            result,
            message: message.as_ref().trim_end_matches(['.', ':', ' ']).into(),
            fix: (result != Outcome::Passed).then(|| fix.into()),
            exit: matches!(result, Outcome::Failed | Outcome::Unknown).then_some(Exit::Error),
            is_advice: false,
        }
    }

    /// An operator's message. If it ends with a command, that is the fix; else `otherwise` is.
    pub fn told(self, result: Outcome, message: &str, otherwise: String) -> Finding {
        match split_command(message) {
            (fact, Some(command)) => self.finding(result, fact, format!("Run: {command}")),
            (fact, None) => self.finding(result, fact, otherwise),
        }
    }

    pub fn passed(self, message: impl AsRef<str>) -> Finding {
        self.finding(Outcome::Passed, message, "")
    }

    pub fn warning(self, message: impl AsRef<str>, fix: impl Into<String>) -> Finding {
        self.finding(Outcome::Warning, message, fix)
    }

    pub fn failed(self, message: impl AsRef<str>, fix: impl Into<String>) -> Finding {
        self.finding(Outcome::Failed, message, fix)
    }

    pub fn unknown(self, message: impl AsRef<str>, fix: impl Into<String>) -> Finding {
        self.finding(Outcome::Unknown, message, fix)
    }

    /// A check whose request failed.
    pub fn unread(self, what: &str, cause: &Cause) -> Finding {
        let fix = match cause.kind {
            CauseKind::Forbidden => {
                "Ask an administrator of the cluster for this permission, or use another context"
            }
            CauseKind::Unauthorized => "Log in again, or use another context",
            CauseKind::InvalidCertificate => {
                "Check the CA, the server name and the client certificate in the kubeconfig"
            }
            _ => "Check the network and the address in the kubeconfig, then try again",
        };
        self.unknown(format!("cannot read {what}: {cause}"), fix)
            .because(cause)
    }

    /// Judges a list. `judge` gets `None` if the cluster does not serve the kind.
    pub fn of<T>(
        self,
        what: &str,
        seen: &Seen<T>,
        judge: impl FnOnce(Option<&T>) -> Finding,
    ) -> Finding {
        match seen.unknown() {
            Some(cause) => self.unread(what, cause),
            None => judge(seen.present()),
        }
    }
}

impl Finding {
    /// Takes the exit code of a failed request.
    pub fn because(self, cause: &Cause) -> Self {
        let exit = match cause.kind {
            CauseKind::Unreachable | CauseKind::InvalidCertificate => Exit::Unreachable,
            CauseKind::Unauthorized | CauseKind::Forbidden => Exit::Refused,
            _ => Exit::Error,
        };
        Self {
            exit: Some(exit),
            ..self
        }
    }

    /// Makes it a warning that changes no exit code.
    pub fn into_advice(self) -> Self {
        Self {
            result: Outcome::Warning,
            exit: None,
            is_advice: true,
            ..self
        }
    }

    /// Its workload, or else its cluster.
    pub fn subject(&self) -> &str {
        self.workload.as_ref().unwrap_or(&self.cluster)
    }

    /// Whether it makes the command fail.
    pub fn is_problem(&self) -> bool {
        self.exit.is_some()
    }

    /// The fact, and then the fix.
    pub fn sentence(&self) -> String {
        let fix = self.fix.as_ref().map(|fix| format!(". {fix}"));
        format!("{}{}", self.message, fix.unwrap_or_default())
    }
}

/// All findings.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub checks: Vec<Finding>,
    pub not_checked: Vec<&'static str>,
}

impl Report {
    /// `limits` are what was not checked, each with whether it applies.
    pub fn new(checks: Vec<Finding>, limits: &[(bool, &'static str)]) -> Self {
        let applying = limits.iter().filter(|(applies, _)| *applies);
        Self {
            checks,
            not_checked: applying.map(|(_, what)| *what).collect(),
        }
    }

    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.checks.iter().filter(|finding| finding.is_problem())
    }

    /// An unreachable cluster comes first, because it explains other failures. A refusal comes last: it only hides a result.
    pub fn exit(&self) -> Option<Exit> {
        let mut order = [Exit::Unreachable, Exit::Error, Exit::Refused].into_iter();
        order.find(|exit| self.checks.iter().any(|it| it.exit == Some(*exit)))
    }

    pub fn count(&self, result: Outcome) -> usize {
        self.checks.iter().filter(|it| it.result == result).count()
    }

    /// How many warnings `--fail-on-warning` counts.
    pub fn failing_warnings(&self) -> usize {
        let counts = |it: &&Finding| it.result == Outcome::Warning && !it.is_advice;
        self.checks.iter().filter(counts).count()
    }

    pub fn totals(&self) -> String {
        let of = |result| self.count(result);
        format!(
            "{} passed, {}, {} failed, {} unknown",
            of(Outcome::Passed),
            count(of(Outcome::Warning), "warning"),
            of(Outcome::Failed),
            of(Outcome::Unknown)
        )
    }

    /// The findings by subject, in the order of their first appearance.
    pub fn sections(&self) -> Vec<(&str, Vec<&Finding>)> {
        let mut sections = Vec::<(&str, Vec<&Finding>)>::new();
        for finding in &self.checks {
            let subject = finding.subject();
            match sections.iter_mut().rfind(|(own, _)| *own == subject) {
                Some((_, findings)) => findings.push(finding),
                None => sections.push((subject, vec![finding])),
            }
        }
        sections
    }

    pub fn text(&self) -> String {
        let one_line = farshore_common::text::line;
        let mut text = String::new();
        for (subject, findings) in self.sections() {
            text += &format!("{}\n", one_line(subject));
            for finding in findings {
                let mark = match finding.result {
                    Outcome::Passed => "ok".into(),
                    other => other.as_str().to_uppercase(),
                };
                text += &format!("  {mark:7}  {}\n", one_line(&finding.message));
                text.extend(
                    finding
                        .fix
                        .iter()
                        .map(|fix| format!("{:11}{}\n", "", one_line(fix))),
                );
            }
        }
        if !self.not_checked.is_empty() {
            text += "\nNot checked:\n";
            text.extend(self.not_checked.iter().map(|what| format!("  {what}\n")));
        }
        format!("{text}\n{}", self.totals())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_passes_and_an_unreachable_cluster_decides_the_exit_code() {
        let place = Place::default();
        let check = place.check("x");
        let mut report = Report::default();
        let mut add = |finding| {
            report.checks.push(finding);
            report.exit()
        };
        let unread = |kind| check.unread("it", &Cause::new(kind, "no"));
        assert_eq!(add(check.warning("a\n\x1b[2J", "fix")), None);
        assert_eq!(add(unread(CauseKind::Forbidden)), Some(Exit::Refused));
        assert_eq!(add(check.failed("b", "fix")), Some(Exit::Error));
        assert_eq!(add(unread(CauseKind::Unreachable)), Some(Exit::Unreachable));
        let text = report.text();
        assert!(
            text.contains("  WARNING  a\\n\\u001b[2J\n           fix\n"),
            "{text}"
        );
        assert!(text.ends_with("0 passed, 1 warning, 1 failed, 2 unknown"));
    }
}
