//! The reconciler of DisasterPolicies.

use std::time::Duration;

use farshore_testudo_api::DisasterPolicy;
use farshore_testudo_api::meta::finalizers;
use farshore_testudo_core::{policy, schedule};

use crate::{Context, Requeue, Result, in_use};

/// Time between looks at who keeps a policy from being deleted.
const WHILE_USED: Duration = Duration::from_secs(10);

pub(crate) async fn reconcile(cx: &Context, mut policy: DisasterPolicy) -> Result<Requeue> {
    let Some(users) = in_use::hold(cx, &mut policy, finalizers::COMMON).await? else {
        cx.remove_finalizer(&mut policy, finalizers::COMMON).await?;
        return Ok(Requeue::Change);
    };
    let (status, changes) = policy::decide(&policy, &users, cx.now());
    cx.write_status(&mut policy, &status).await?;
    if !users.is_empty() {
        return Ok(Requeue::After(WHILE_USED));
    }
    Ok(changes.map(|at| schedule::until(at, cx.now())).into())
}
