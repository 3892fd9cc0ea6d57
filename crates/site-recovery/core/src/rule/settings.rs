//! A rule with its fields parsed. Admission, the CLI and the reconciler refuse the same ones.

use std::collections::BTreeMap;
use std::fmt;

use farshore_common::schedule::Schedule;
use farshore_common::{text, time};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::rule::{Restart, Rule};
use jiff::{SignedDuration, Timestamp};

use super::selector::Selector;

/// A shorter window could close before a VM is prepared.
const SHORTEST_WINDOW: SignedDuration = SignedDuration::from_mins(5);

/// A valid rule.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(super) selector: Selector,
    waves: Vec<Selector>,
    restarts: Restarts,
}

#[derive(Clone, Debug)]
enum Restarts {
    Always,
    During(Schedule, SignedDuration),
    Never,
}

/// A field of a rule that can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Namespaces,
    SourceCluster,
    Selector,
    Window,
    WindowSchedule,
    WindowDuration,
    StartOrder,
}

impl Field {
    /// Its path within the rule.
    pub fn path(self) -> &'static str {
        match self {
            Self::Namespaces => "namespaces",
            Self::SourceCluster => "sourceCluster",
            Self::Selector => "selector",
            Self::Window => "window",
            Self::WindowSchedule => "window.schedule",
            Self::WindowDuration => "window.duration",
            Self::StartOrder => "startOrder",
        }
    }
}

/// What is wrong with a rule.
#[derive(Clone, Debug)]
pub struct Invalid {
    pub field: Field,
    /// The rest of a sentence whose subject is the field.
    pub clause: String,
}

impl Invalid {
    /// The field's path within the group.
    pub fn path(&self) -> String {
        format!("spec.rule.{}", self.field.path())
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.path(), self.clause)
    }
}

impl Settings {
    /// Without a zone, `sourceCluster` is not checked.
    pub fn parse(rule: &Rule, zone: Option<&ProtectionZone>) -> Result<Self, Invalid> {
        let invalid = |field: Field, clause: String| Invalid { field, clause };
        let is_namespace = |it: &str| text::is_name(it) && it.len() <= 63 && !it.contains('.');
        if let Some(wrong) = rule.namespaces.iter().find(|it| !is_namespace(it)) {
            let why = format!(
                "has {wrong:?}, which is not the name of a namespace; list each by its name"
            );
            return Err(invalid(Field::Namespaces, why));
        }
        if let (Some(source), Some(zone)) = (&rule.source_cluster, zone)
            && zone.cluster(source).is_none()
        {
            let why = format!(
                "is {source:?}; set it to {}",
                zone.cluster_names().join(" or ")
            );
            return Err(invalid(Field::SourceCluster, why));
        }
        let selector = Selector::parse(rule.selector.as_deref().unwrap_or_default())
            .map_err(|why| invalid(Field::Selector, format!("is invalid: {why}")))?;
        let restarts = match (rule.restart(), &rule.window) {
            (Restart::InWindow, Some(window)) => {
                let schedule = Schedule::parse(&window.schedule, None)
                    .map_err(|why| invalid(Field::WindowSchedule, format!("is invalid: {why}")))?;
                let length = time::signed_duration(&window.duration).map_err(|why| {
                    invalid(
                        Field::WindowDuration,
                        format!("is {:?}: {why}", window.duration),
                    )
                })?;
                if length < SHORTEST_WINDOW {
                    return Err(invalid(Field::WindowDuration, "must be at least 5m".into()));
                }
                Restarts::During(schedule, length)
            }
            (Restart::InWindow, None) => {
                let why = "is required when restart is InWindow";
                return Err(invalid(Field::Window, why.into()));
            }
            (_, Some(_)) => {
                let why = "has no effect unless restart is InWindow";
                return Err(invalid(Field::Window, why.into()));
            }
            (Restart::Now, None) => Restarts::Always,
            (_, None) => Restarts::Never,
        };
        let waves = rule.start_order.iter().map(|text| wave(text));
        let waves = waves.collect::<Result<_, _>>();
        Ok(Self {
            selector,
            waves: waves.map_err(|why| invalid(Field::StartOrder, why))?,
            restarts,
        })
    }

    /// The `startOrder` of a member with these labels. None if the rule has no start order.
    pub fn start_order(&self, labels: &BTreeMap<String, String>) -> Option<i32> {
        if self.waves.is_empty() {
            return None;
        }
        let position = self.waves.iter().position(|wave| wave.matches(labels));
        i32::try_from(position.unwrap_or(self.waves.len())).ok()
    }

    /// Until when restarts may begin. None if they may not now.
    pub(super) fn restarts_until(&self, now: Timestamp) -> Option<Timestamp> {
        match &self.restarts {
            Restarts::Always => Some(Timestamp::MAX),
            Restarts::Never => None,
            Restarts::During(schedule, length) => {
                let earliest = now.checked_sub(*length).unwrap_or(Timestamp::MIN);
                let opened = schedule.due(earliest.max(Timestamp::UNIX_EPOCH), now)?;
                Some(opened.checked_add(*length).unwrap_or(Timestamp::MAX))
            }
        }
    }

    /// When the window opens next, if there is one.
    pub fn next_window(&self, now: Timestamp) -> Option<Timestamp> {
        match &self.restarts {
            Restarts::During(schedule, _) => schedule.next(now),
            Restarts::Always | Restarts::Never => None,
        }
    }
}

/// One entry of a start order. A number would parse as the key of a label, and an empty selector would take every VM.
fn wave(text: &str) -> Result<Selector, String> {
    if text.trim().chars().all(|c| c.is_ascii_digit()) {
        return Err(format!(
            "has {text:?}; name the VMs of each wave by their labels, such as tier=db"
        ));
    }
    Selector::parse(text).map_err(|why| format!("is invalid: {why}"))
}
