//! `spec.recoveryPoints` and `spec.witness` of a ProtectionGroup.

use farshore_site_recovery_api::recovery_points::PointSettings;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};

use super::{Asked, Change, Denial, Verdict};
use crate::points::preview::{Preview, estimate};
use crate::points::settings::Settings;
use crate::witness;

/// The group and its settings, if those are new or changed.
pub fn changed(asked: &Asked<ProtectionGroup>) -> Option<(&ProtectionGroup, &PointSettings)> {
    let new = match &asked.change {
        Change::Create { new } => new,
        Change::Update { old, new } if old.spec.recovery_points != new.spec.recovery_points => new,
        _ => return None,
    };
    Some((new, new.spec.recovery_points.as_ref()?))
}

/// The group, if its witness or its recovery points are new or changed, and whether the witness is new.
pub fn witnessed(asked: &Asked<ProtectionGroup>) -> Option<(&ProtectionGroup, bool)> {
    let (old, new) = match &asked.change {
        Change::Create { new } => (None, new),
        Change::Update { old, new } => (old.spec.witness.as_ref(), new),
        Change::Delete { .. } => return None,
    };
    let settings = new.spec.witness.as_ref()?;
    (old != Some(settings) || changed(asked).is_some()).then_some((new, old.is_none()))
}

/// The verdict on such settings. The zone's objects are needed only for warnings.
pub fn judge(
    asked: &Asked<ProtectionGroup>,
    groups: &[ProtectionGroup],
    requests: &[ProtectionRequest],
) -> Verdict {
    let (mut rules, mut warnings) = (Ok(()), Vec::new());
    if let Some((group, given)) = changed(asked) {
        match Settings::parse(given) {
            Err((field, message)) => rules = Err(Denial::invalid(field, message)),
            Ok(settings) => {
                warnings = settings.warnings(given);
                warnings
                    .extend(Preview::new(&settings, &estimate(group, groups, requests)).warnings);
            }
        }
    }
    if let Some((group, is_new)) = witnessed(asked) {
        let given = group.spec.recovery_points.as_ref();
        let settings = given.and_then(|it| Settings::parse(it).ok());
        let points = settings.map(|it| Preview::new(&it, &estimate(group, groups, requests)));
        warnings.extend(witness::preview::warnings(is_new, points.as_ref()));
    }
    super::verdict(rules, warnings)
}
