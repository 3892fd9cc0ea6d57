//! Recovery points, as an administrator turns them on.

use anyhow::Result;
use farshore_lab::lab::Lab;
use farshore_lab::topology::SITES;

/// Lets both sites keep points.
pub async fn allow(lab: &Lab) -> Result<()> {
    for site in SITES {
        lab.apply_all(site, farshore_chart::ZONE_POINTS_ACCESS)
            .await?;
    }
    Ok(())
}
