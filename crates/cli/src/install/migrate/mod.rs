//! Release 0.1.0 gave both of Ramen's charts one release on a hub that is a site. The objects of the one chart then name a
//! release of the other.

use farshore_chart::Release;
use farshore_common::object::name;
use serde_json::Value;

use super::site::Place;

/// Why objects that name a release of another chart cannot join a new one. The values of their Deployment would be lost.
pub(super) fn misnamed_refusal(release: &Release, deployment: &Value, place: &Place) -> String {
    let (home, own) = (&release.namespace, name(deployment));
    format!(
        "Deployment {home}/{own} names the release {}, which is of another chart. Delete the Deployment, and repeat this command with all of its values. {}",
        release.name,
        place.run(&format!("-n {home} delete deployment {own}"))
    )
}
