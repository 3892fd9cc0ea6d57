//! The points that no group lists, for the status of the zone.

use std::collections::{BTreeMap, BTreeSet};

use farshore_site_recovery_api::restore_request::OrphanedPoints;

use crate::points::record::{self, Record};
use crate::points::restorable::{self, Site};

/// Most points of one site, so that the zone stays far below the size limit of an object.
const MOST: usize = 1000;

/// Marks the points that have lost a VM as partial. `usable` has the point's ID and the VM of each disk that is left.
pub fn judge(records: &mut [(String, Record)], site: &Site, usable: Vec<(String, String)>) {
    let mut counts = BTreeMap::<String, BTreeMap<String, usize>>::new();
    for (point, vm) in usable {
        *counts.entry(point).or_default().entry(vm).or_default() += 1;
    }
    for (group, found) in records {
        if let Some(inventory) = &found.inventory {
            let left = counts
                .remove(&record::id(group, &found.point.name))
                .unwrap_or_default();
            let left = (inventory.kept || found.replaced).then_some(&left);
            found.point.partial |=
                !restorable::obstacles(site, inventory, left, &BTreeMap::new()).is_empty();
        }
    }
}

/// The entries for a site with these records, oldest first.
pub fn of_site(site: &str, records: &[(String, Record)]) -> Vec<OrphanedPoints> {
    let mut by_group = BTreeMap::<&String, Vec<&Record>>::new();
    for (group, record) in records {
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
