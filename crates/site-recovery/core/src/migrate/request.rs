//! Up to release 0.3.0, the API server wrote `copyDependencies: false` into every ProtectionRequest that left the field out.

use farshore_site_recovery_api::ProtectionRequest;

/// Whether the request may have the old default. This release sets `status.migrated` together with the first phase.
pub fn may_have_old_default(request: &ProtectionRequest, is_migrated: bool) -> bool {
    let has_phase = request.status.as_ref().is_some_and(|it| it.phase.is_some());
    !is_migrated && has_phase && !request.spec.copy_dependencies
}
