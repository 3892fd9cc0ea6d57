//! `spec.recoveryPoints` and `spec.witness`, of which the released type of a group knows nothing.

use farshore_common::extension::Extended;
use farshore_site_recovery_api::recovery_points::PointSettings;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};

use super::{Asked, Change, Denial, Verdict};
use crate::points::preview::{Preview, estimate};
use crate::points::settings::Settings;
use crate::witness;

/// A group with that field.
pub type Group = Extended<ProtectionGroup>;

/// The group and its settings, if those are new or changed.
pub fn changed(asked: &Asked<Group>) -> Option<(&Group, &PointSettings)> {
    let new = match &asked.change {
        Change::Create { new } => new,
        Change::Update { old, new }
            if old.extension.spec.recovery_points != new.extension.spec.recovery_points =>
        {
            new
        }
        _ => return None,
    };
    Some((new, new.extension.spec.recovery_points.as_ref()?))
}

/// The group, if its witness or its recovery points are new or changed, and whether the witness is new.
pub fn witnessed(asked: &Asked<Group>) -> Option<(&Group, bool)> {
    let (old, new) = match &asked.change {
        Change::Create { new } => (None, new),
        Change::Update { old, new } => (old.extension.spec.witness.as_ref(), new),
        Change::Delete { .. } => return None,
    };
    let settings = new.extension.spec.witness.as_ref()?;
    (old != Some(settings) || changed(asked).is_some()).then_some((new, old.is_none()))
}

/// The verdict on such settings, and the request for the other rules. The zone's objects are needed only for warnings.
pub fn judge(
    asked: Asked<Group>,
    groups: &[Group],
    requests: &[ProtectionRequest],
) -> (Verdict, Asked<ProtectionGroup>) {
    let (mut rules, mut warnings) = (Ok(()), Vec::new());
    if let Some((group, given)) = changed(&asked) {
        match Settings::parse(given) {
            Err((field, message)) => rules = Err(Denial::invalid(field, message)),
            Ok(settings) => {
                warnings = settings.warnings(given);
                warnings
                    .extend(Preview::new(&settings, &estimate(group, groups, requests)).warnings);
            }
        }
    }
    if let Some((group, is_new)) = witnessed(&asked) {
        let given = group.extension.spec.recovery_points.as_ref();
        let settings = given.and_then(|it| Settings::parse(it).ok());
        let points = settings.map(|it| Preview::new(&it, &estimate(group, groups, requests)));
        warnings.extend(witness::preview::warnings(is_new, points.as_ref()));
    }
    let change = match asked.change {
        Change::Create { new } => Change::Create { new: new.object },
        Change::Update { old, new } => Change::Update {
            old: old.object,
            new: new.object,
        },
        Change::Delete { old } => Change::Delete { old: old.object },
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
