//! The witness of a group.

use farshore_common::conditions;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::witness::{ARMED, FAILOVER_DUE, WitnessFailover, reasons};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{Health, Verdict, met};
use crate::response_types;

response_types! {
    /// A group's witness.
    pub struct Witness {
        /// Whether it starts a failover that is due.
        pub automatic: bool,
        pub hold_down_seconds: i32,
        pub armed: bool,
        /// Why it is or is not armed, and since when.
        pub verdict: Verdict,
        pub first_armed_time: Option<Time>,
        /// For how long it was not armed between then and its last arming.
        pub disarmed_seconds: i64,
        /// The VMs, as `namespace/name`, whose console, guest agent and probes would hang during a pause until they are restarted.
        pub vms_to_restart: Vec<String>,
    }
}

impl Witness {
    /// None if the group has none.
    pub fn of(group: &ProtectionGroup) -> Option<Self> {
        let (settings, status) = (
            group.spec.witness.as_ref()?,
            group.status.as_ref().and_then(|it| it.witness.as_ref()),
        );
        let all = group.status.as_ref().map_or(&[][..], |it| &it.conditions);
        let armed = conditions::is_true(all, ARMED);
        let verdict = match (met(all, &[FAILOVER_DUE]), conditions::get(all, ARMED)) {
            (Some(due), _) => Health::Critical.is("Failover due").by(due),
            (_, Some(it)) if armed => Health::Ok.is("Armed").by(it),
            (_, Some(it)) if it.reason == reasons::SUSPENDED => {
                Health::Critical.is("Guests paused").by(it)
            }
            (_, Some(it)) => Health::Warning.is("Not armed").by(it),
            (_, None) => Health::Unknown.is("Not reported yet"),
        };
        Some(Self {
            automatic: settings.failover == WitnessFailover::Automatic,
            hold_down_seconds: settings.hold_down_seconds,
            armed,
            verdict,
            first_armed_time: status.and_then(|it| it.first_armed_time.clone()),
            disarmed_seconds: status.map_or(0, |it| it.disarmed_seconds),
            vms_to_restart: Vec::new(),
        })
    }

    /// For what share of the time since its first arming it was armed, in percent. It is rounded down to one decimal.
    pub fn armed_percent(&self, now: Timestamp) -> Option<f64> {
        let since = |time: &Time| now.duration_since(time.0).as_secs().max(0);
        let whole = since(self.first_armed_time.as_ref()?).max(1);
        let current = self
            .verdict
            .since
            .as_ref()
            .filter(|_| !self.armed)
            .map_or(0, since);
        let armed = (whole - self.disarmed_seconds - current).max(0);
        Some((1000 * armed / whole) as f64 / 10.0)
    }

    /// Its mode, its state and its share, in one line.
    pub fn summary(&self, now: Timestamp) -> String {
        let mode = if self.automatic {
            "automatic"
        } else {
            "manual"
        };
        let mut text = format!("{}; {mode} failover", self.verdict.state.to_lowercase());
        if let Some(percent) = self.armed_percent(now) {
            text += &format!("; armed {percent} % of the time");
        }
        text
    }

    /// What it adds to its group's verdict. A group that is not armed can still fail over, so it stays protected.
    pub(super) fn finding(&self) -> Option<Verdict> {
        match self.verdict.health {
            Health::Critical => Some(self.verdict.clone()),
            Health::Warning => {
                let why = self.verdict.message.as_deref().unwrap_or_default();
                Some(
                    Health::Ok
                        .is("Protected")
                        .because(format!("The witness is not armed. {why}")),
                )
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn witness(status: &str, reason: &str) -> Witness {
        let armed = json!({"type": ARMED, "status": status, "reason": reason, "message": "Why.", "lastTransitionTime": "2026-01-01T00:15:00Z"});
        let record = json!({"state": "Armed", "term": 2, "firstArmedTime": "2026-01-01T00:00:00Z", "disarmedSeconds": 40});
        let group = json!({"metadata": {}, "spec": {"witness": {}}, "status": {"witness": record, "conditions": [armed]}});
        Witness::of(&serde_json::from_value(group).unwrap()).unwrap()
    }

    #[test]
    fn the_share_counts_the_time_since_it_was_disarmed() {
        let now = "2026-01-01T00:16:40Z".parse().unwrap();
        assert_eq!(
            witness("True", "Armed").summary(now),
            "armed; manual failover; armed 96 % of the time"
        );
        assert_eq!(witness("False", "NotInSync").armed_percent(now), Some(86.0));
    }

    #[test]
    fn only_paused_guests_make_the_group_unhealthy() {
        let health = |status, reason| witness(status, reason).finding().map(|it| it.health);
        assert_eq!(health("True", "Armed"), None);
        assert_eq!(health("False", reasons::HELD), Some(Health::Ok));
        assert_eq!(health("False", reasons::SUSPENDED), Some(Health::Critical));
    }
}
