//! `spec.recoveryPoints`, of which the released type of a group knows nothing.

use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::recovery_points::PointSettings;
use serde::Deserialize;
use serde_json::Value;

use super::{Asked, Change, Denial, Verdict};
use crate::points::settings::Settings;

/// A group with that field.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub struct Group(ProtectionGroup, Option<PointSettings>);

impl TryFrom<Value> for Group {
    type Error = serde_json::Error;

    fn try_from(object: Value) -> Result<Self, Self::Error> {
        let settings = serde_json::from_value(object["spec"]["recoveryPoints"].clone())?;
        Ok(Self(serde_json::from_value(object)?, settings))
    }
}

/// The verdict on new or changed settings, and the request for the other rules.
pub fn judge(asked: Asked<Group>) -> (Verdict, Asked<ProtectionGroup>) {
    let (settings, change) = match asked.change {
        Change::Create { new } => (new.1, Change::Create { new: new.0 }),
        Change::Update { old, new } => {
            let changed = if old.1 == new.1 { None } else { new.1 };
            (
                changed,
                Change::Update {
                    old: old.0,
                    new: new.0,
                },
            )
        }
        Change::Delete { old } => (None, Change::Delete { old: old.0 }),
    };
    let parsed = settings.map(|given| Settings::parse(&given).map(|it| it.warnings(&given)));
    let (rules, warnings) = match parsed.transpose() {
        Err((field, message)) => (Err(Denial::invalid(field, message)), Vec::new()),
        Ok(warnings) => (Ok(()), warnings.unwrap_or_default()),
    };
    (
        super::verdict(rules, warnings),
        Asked {
            change,
            by: asked.by,
            dry_run: asked.dry_run,
        },
    )
}
