//! What a DRPC asks for without effect: features of RamenDR that Farshore lacks.

use farshore_common::meta::annotation;
use farshore_ramen_api::Action;
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::meta::annotations::{APP_NAMESPACE, IS_CG_ENABLED};
use farshore_ramen_api::vrg::Role;

use super::{Observed, Pass, Site, namespaces};
use crate::report::ignored_in;

/// Annotations of a DRPC that RamenDR knows.
const ANNOTATIONS: [&str; 4] = [
    "drplacementcontrol.ramendr.openshift.io/enable-diff",
    "drplacementcontrol.ramendr.openshift.io/network-mapping",
    "drplacementcontrol.ramendr.openshift.io/test-failover-dryrun",
    IS_CG_ENABLED,
];

impl Observed {
    /// Whether the application's resources are captured and restored.
    pub(super) fn protects_kube_objects(&self) -> bool {
        self.drpc.captures_resources() && !self.defers_first_capture()
    }

    /// Whether the field was set after the application left its cluster. The target would wait for a capture that
    /// cannot exist, so the field takes effect once the application is placed.
    fn defers_first_capture(&self) -> bool {
        let Some(primary) = self.primary() else {
            return false;
        };
        let fails_over =
            primary.stage == Stage::Promoting && primary.action == Some(Action::Failover);
        if fails_over && self.fails_over_without_capture() {
            return true;
        }
        let role = self.site(&primary.cluster).and_then(Site::role);
        let has_left = match primary.stage {
            Stage::Promoting => primary.action.is_some() && role.is_some(),
            Stage::Vacating => role == Some(Role::Secondary),
            Stage::Placed => false,
        };
        let mut vrgs = self.sites.iter().filter_map(Site::vrg);
        has_left && !self.has_capture() && vrgs.all(|vrg| vrg.spec.kube_object_protection.is_none())
    }

    /// `status.failsOverWithoutCapture`, which ends with the first capture. The sites may have no Velero until then.
    pub(super) fn fails_over_without_capture(&self) -> bool {
        (self.status()).is_some_and(|status| status.fails_over_without_capture)
            && self.drpc.spec.kube_object_protection.is_some()
            && !self.has_capture()
    }
}

/// Sets the condition Unsupported.
pub(super) fn report(pass: &mut Pass, ignores_app_namespace: bool) {
    let (o, spec) = (pass.o, &pass.o.drpc.spec);
    let unlabelled = o.last_error.as_ref();
    let mut all = vec![
        ("spec.dryRun (it blocks every action)", spec.dry_run),
        (
            "labels and annotations of spec.protectedNamespaces (the standby does not let the hub patch namespaces)",
            unlabelled.is_some_and(namespaces::lacks_permission_to_label),
        ),
        (APP_NAMESPACE, ignores_app_namespace),
    ];
    let is_set = |key| !["", "false"].contains(&annotation(&o.drpc.metadata, key));
    all.extend(ANNOTATIONS.map(|key| (key, is_set(key))));
    all.extend(o.policy.iter().flat_map(ignored_in));
    pass.report.unsupported(&all);
}
