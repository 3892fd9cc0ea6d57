//! One protected workload on east for each engine, in namespaces of their own. Call each function once in a lab.

use anyhow::Result;
use farshore_ramen_lab as ramen;
use farshore_site_recovery_lab::user::Vm;
use farshore_testudo_lab as testudo;
use serde_json::json;

use crate::CombinedLab;

/// The ProtectionGroup of [`protect_vm`], and the namespace of its VM.
pub const GROUP: &str = "database";
/// The DisasterInstance of [`protect_shop`], and its namespace.
pub const SHOP: &str = "shop";

/// The VM of [`protect_vm`].
pub fn vm() -> Vm {
    Vm::new(GROUP, "db01", 1, 32)
}

/// The application of [`protect_application`].
pub fn application() -> ramen::App {
    ramen::App::of("billing", ramen::classes::VOLUME)
}

/// Creates the zone, and protects the VM `db01` in the group [`GROUP`].
pub async fn protect_vm(lab: &CombinedLab) -> Result<Vm> {
    protect_in_group(lab, vm()).await
}

/// The same for any VM.
pub(crate) async fn protect_in_group(lab: &CombinedLab, vm: Vm) -> Result<Vm> {
    let user = lab.site_recovery_user()?;
    let members = std::slice::from_ref(&vm);
    user.create_zone().await?;
    user.protect("east", members, "Online").await?;
    user.create_group(GROUP, members).await?;
    user.vm_runs("east", &vm).await?;
    Ok(vm)
}

/// Registers the sites with Testudo, and protects the namespace [`SHOP`], which syncs only on request.
pub async fn protect_shop(lab: &CombinedLab) -> Result<()> {
    let user = lab.testudo_user()?;
    user.register().await?;
    user.sync_only_on_request().await?;
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web" },
        "spec": { "selector": { "app": "web" }, "ports": [{ "port": 80 }] },
    });
    user.protect(&testudo::App::shop().with(service), json!({}))
        .await?;
    Ok(())
}

/// Registers the sites with Ramen, and protects the application `billing` in the namespace `billing-ns`.
pub async fn protect_application(lab: &CombinedLab) -> Result<ramen::App> {
    let (user, app) = (lab.ramen_user()?, application());
    user.register().await?;
    user.protect(std::slice::from_ref(&app)).await?;
    Ok(app)
}

/// The sites on which the three workloads run, in their order above.
pub fn places(lab: &CombinedLab) -> Result<Vec<String>> {
    let guests = lab.site_recovery_user()?.lab.guests.places(&vm().key());
    let mut places = Vec::from_iter(guests.iter().map(ToString::to_string));
    let others = lab.testudo_user()?.places(SHOP).into_iter();
    let others = others.chain(lab.ramen_user()?.places(&application()));
    places.extend(others.map(String::from));
    Ok(places)
}
