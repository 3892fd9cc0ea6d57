//! Site Recovery's recovery points on a site. One may be the last copy of a deleted VM, so an uninstallation deletes none.

use farshore_common::object::text;
use farshore_common::words;
use farshore_site_recovery_api::meta::labels::PROTECTION_GROUP;
use farshore_site_recovery_core::points::reclaim::FOR_POINTS;
use farshore_site_recovery_core::points::record::{NAMESPACE, POINT};
use serde_json::Value;

use super::read::{self, CONFIG_MAP};
use super::removal::Removal;
use crate::install::site::Site;

const GUIDE: &str = "docs/operations/delete-points.md#after-the-zone-is-deleted";

/// Whether a manifest of the access files holds the points, or keeps others from deleting them.
pub fn guards(manifest: &Value) -> bool {
    let kind = text(&manifest["kind"]);
    kind.starts_with("ValidatingAdmissionPolicy")
        || (kind == "Namespace" && manifest["metadata"]["name"] == NAMESPACE)
}

/// Returns whether points stay. `has_zone` means that the site's manager runs, which frees the storage of a deleted point.
pub async fn plan<'a>(
    site: &'a Site,
    has_zone: bool,
    keeps_points: bool,
    removal: &mut Removal<'a>,
) -> anyhow::Result<bool> {
    let query = format!("labelSelector={PROTECTION_GROUP}");
    let records = read::list(site, CONFIG_MAP, NAMESPACE, &query).await?;
    let mut storage = Vec::new();
    for path in [
        format!("/api/v1/namespaces/{NAMESPACE}/configmaps?labelSelector={POINT}"),
        format!("/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents?labelSelector={POINT}"),
        format!("/api/v1/persistentvolumes?labelSelector={FOR_POINTS}"),
    ] {
        if !read::list_at(site, &path).await?.is_empty() {
            storage.push((site, path));
        }
    }
    if records.is_empty() && (has_zone || storage.is_empty()) {
        removal.awaited.extend(storage);
        return Ok(false);
    }
    let what = match records.len() {
        0 => "the storage of deleted recovery points".to_owned(),
        count => words::count(count, "recovery point"),
    };
    let name = &site.place.name;
    if keeps_points {
        removal.keep(
            site,
            format!("Namespace {NAMESPACE}, with {what}. To free the storage later, see {GUIDE}"),
        );
    } else if has_zone {
        let delete = format!("-n {NAMESPACE} delete configmaps -l {PROTECTION_GROUP}");
        removal.block(format!(
            "Cluster {name} has {what}. To leave them there, add --keep-points. Deleting them cannot be undone. {}",
            site.place.run(&delete)
        ));
    } else {
        removal.block(format!("Cluster {name} has {what}. To leave that there, add --keep-points. To delete it, see {GUIDE}"));
    }
    Ok(true)
}
