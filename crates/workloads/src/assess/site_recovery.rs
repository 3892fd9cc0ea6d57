//! The failover of a ProtectionGroup. The zone manager assesses it, and answers a dry run with labelled lines.

use farshore_site_recovery_api::failover_request::plan::{Line, WHOLE};

use super::Assessment;
use super::Severity::{Refused, Stalls, Unknown, Warning};

pub fn assess(lines: &[String]) -> Assessment {
    let mut out = Assessment::default();
    if !lines.iter().any(|line| line == WHOLE) {
        let lack = match lines {
            [] => {
                "No preview is available: the zone manager is down, or its webhooks are disabled."
            }
            _ => "The preview is incomplete.",
        };
        out.add(Warning, format!(
            "{lack} You can still request the failover; the manager checks everything again when it starts."
        ));
    }
    for line in lines {
        match Line::from(line) {
            Line::Downtime(downtime) => out.downtime = Some(downtime.into()),
            Line::Ends => out.add(Refused, line),
            Line::Waits => out.add(Stalls, line),
            Line::Undecided => out.add(Unknown, line),
            kind @ (Line::NoRisk | Line::Risk | Line::LeftBehind) => {
                out.destructive |= kind != Line::NoRisk;
                out.data_at_risk.push(line.clone());
            }
            Line::Last => {}
            _ => out.steps.push(line.clone()),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_api::failover_request::plan::{NO_RISK, RISKS};

    use super::*;

    fn of(lines: &[&str]) -> Assessment {
        assess(&Vec::from_iter(lines.iter().map(|line| (*line).into())))
    }

    #[test]
    fn a_plan_that_is_missing_or_cut_says_so_and_blocks_nothing() {
        for plan in [of(&[]), of(&["Lock the group."])] {
            assert_eq!((plan.warnings().len(), plan.blockers().len()), (1, 0));
        }
        assert!(of(&["Lock the group.", WHOLE]).findings.is_empty());
    }

    #[test]
    fn only_a_plan_that_tells_of_lost_data_is_destructive() {
        assert!(!of(&[NO_RISK, WHOLE]).destructive);
        assert!(RISKS.iter().all(|risk| of(&[risk, WHOLE]).destructive));
    }
}
