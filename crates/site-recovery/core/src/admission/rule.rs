//! `spec.rule` of a ProtectionGroup. Who may set it is for the chart's admission policy to check, which needs no webhook to be up.

use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::rule::Rule;

use super::{Asked, Change, Denial, Verdict};
use crate::rule::Group;
use crate::rule::settings::Settings;

/// The group's rule, if that is new or changed.
pub fn changed(asked: &Asked<Group>) -> Option<&Rule> {
    match &asked.change {
        Change::Create { new } => new.extension.spec.rule.as_ref(),
        Change::Update { old, new } if old.extension.spec.rule != new.extension.spec.rule => {
            new.extension.spec.rule.as_ref()
        }
        _ => None,
    }
}

/// The verdict on such a rule. Without the zone, the reconciler reports a wrong cluster.
pub fn judge(asked: &Asked<Group>, zone: Option<&ProtectionZone>) -> Verdict {
    let Some(rule) = changed(asked) else {
        return Verdict::default();
    };
    let parsed = Settings::parse(rule, zone).map(drop);
    let mut warnings = Vec::new();
    if matches!(&asked.change, Change::Create { new } if !new.spec.members.is_empty()) {
        warnings.push(
            "the rule adds to spec.members. If you apply this manifest again, leave spec.members out, or the added VMs leave the group".into(),
        );
    }
    super::verdict(
        parsed.map_err(|(field, why)| Denial::invalid(field, why)),
        warnings,
    )
}
