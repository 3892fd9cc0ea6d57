//! The points that no group lists, for the status of the zone.

use std::collections::{BTreeMap, BTreeSet};

use farshore_site_recovery_api::restore_request::OrphanedPoints;

use crate::points::record::Record;

/// Most points of one site, so that the zone stays far below the size limit of an object.
const MOST: usize = 1000;

/// The entries for a site with these records, oldest first. A group lists its own points while it has a mirror there.
pub fn of_site(
    site: &str,
    records: &[(String, Record)],
    mirrored: &BTreeSet<String>,
) -> Vec<OrphanedPoints> {
    let mut by_group = BTreeMap::<&String, Vec<&Record>>::new();
    for (group, record) in records
        .iter()
        .filter(|(group, _)| !mirrored.contains(group))
    {
        by_group.entry(group).or_default().push(record);
    }
    let each = (MOST / by_group.len().max(1)).max(1);
    let entry = |(group, all): (&String, Vec<&Record>)| {
        let (newest, mut entry) = (
            &all[all.len().saturating_sub(each)..],
            OrphanedPoints::default(),
        );
        (entry.group, entry.site) = (group.clone(), site.into());
        entry.points = newest.iter().map(|it| it.point.clone()).collect();
        entry.vms = Vec::from_iter(BTreeSet::from_iter(
            newest.iter().flat_map(|it| it.vms()).cloned(),
        ));
        entry
    };
    by_group.into_iter().map(entry).collect()
}
