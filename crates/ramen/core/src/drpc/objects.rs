//! What the hub makes of the primary's inventory and the standby's comparison. None of it holds an action.

use farshore_common::inventory::{self, ACCEPT, Difference, Entry, State, is_accepted};
use farshore_common::text::shell;
use farshore_common::{Problem, meta};
use farshore_ramen_api::inventory::{InventoryStatus, ObjectList};

use super::{Observed, Site};
use crate::epoch;
use crate::permission::{Permission, grant_command};

impl Site {
    /// Its inventory, unless that is from an earlier time as the primary.
    pub(super) fn current_inventory(&self) -> Option<&InventoryStatus> {
        let epoch = epoch(&self.vrg()?.metadata);
        self.shown()
            .inventory
            .as_ref()
            .filter(|it| it.epoch == epoch)
    }

    /// What its standby has to compare.
    pub(super) fn objects(&self) -> Option<&ObjectList> {
        Some(&self.current_inventory()?.objects).filter(|it| !it.is_empty())
    }
}

/// Whether the standby has yet to compare the present objects.
pub(super) fn is_unchecked(home: &Site, standby: &Site) -> bool {
    let compared = standby.shown().comparison.as_ref().map(|it| &it.checksum);
    home.objects()
        .is_some_and(|it| compared != Some(&it.checksum()))
}

/// The findings of the reason `ObjectsNotCarried`.
pub(super) fn problems(o: &Observed, home: &Site, standby: &Site) -> Vec<Problem> {
    let Some(own) = home.current_inventory() else {
        return Vec::new();
    };
    let (drpc, mut all) = (&o.drpc.metadata, Vec::new());
    let open = |entries: &[Entry]| {
        let ids = entries.iter().map(Entry::id);
        let open = ids.filter(|it| !is_accepted(drpc, it));
        Vec::from_iter(open.map(|it| it.to_string())).join(", ")
    };
    let keep = format!("To keep one, add its Kind/name to the DRPC's annotation {ACCEPT}");
    if let Some(found) = standby
        .shown()
        .comparison
        .as_ref()
        .filter(|_| home.objects().is_some())
    {
        let lists = [
            (State::Missing, &found.missing),
            (State::Unserved, &found.unserved),
            (State::Changed, &found.changed),
            (State::Leftover, &found.leftover),
        ];
        let differences = lists.into_iter().flat_map(|(state, entries)| {
            (entries.iter().cloned()).map(move |entry| Difference { state, entry })
        });
        let differences = Vec::from_iter(differences);
        all.extend(inventory::problem(
            &differences,
            &standby.name,
            "drpc",
            drpc,
        ));
        let running = open(&found.running);
        if !running.is_empty() {
            let fact = format!("The application can still run on cluster {}", standby.name);
            let problem = Problem::new(fact, format!("that standby has {running}"));
            all.push(problem.advise("Delete them there").advise(&keep));
        }
        let undeletable = open(&found.undeletable);
        if !undeletable.is_empty() {
            let fact = format!(
                "Cluster {} would keep objects that were deleted on {}",
                standby.name, home.name
            );
            let needed = (found.undeletable.iter())
                .filter(|it| !is_accepted(drpc, &it.id()))
                .map(|it| Permission::new("delete", &it.resource(), &it.namespace));
            let kubectl = format!("kubectl --context {}", shell(&standby.name));
            let command = grant_command(&kubectl, &found.operator_namespace, &needed.collect());
            let problem = Problem::new(fact, format!("its operator may not delete {undeletable}"));
            let advice = "With the permission, the failback deletes them";
            all.push(problem.advise(&keep).advise(advice).run(command));
        }
    }
    let managers = open(&own.uncaptured_managers);
    if !managers.is_empty() {
        let fact = format!(
            "The workloads of {} would lose their manager in a failover",
            meta::name(drpc)
        );
        let problem = Problem::new(fact, format!("{managers} is not captured"));
        let advice = format!(
            "Capture it, or add its Kind/name to the DRPC's annotation {ACCEPT} and suspend it on the old cluster after each failover"
        );
        all.push(problem.advise(advice));
    }
    all
}

/// Sentences about the workloads that something else controls, deploys or scales, each after a full stop.
pub(super) fn managed(home: &Site) -> String {
    let all = home
        .current_inventory()
        .into_iter()
        .flat_map(|it| &it.managed);
    all.flat_map(|it| [". ", it]).collect()
}

/// What the user has to delete on a former primary, in that order. Empty if the cluster has not reported it.
pub(super) fn cleanup(site: &Site) -> String {
    let Some(former) = site
        .shown()
        .inventory
        .as_ref()
        .filter(|it| !it.workloads.is_empty())
    else {
        return String::new();
    };
    let claims = site.status().into_iter().flat_map(|it| &it.protected_pvcs);
    let claims = claims.map(|it| format!("PVC {}/{}", it.namespace, it.name));
    let all = Vec::from_iter(former.workloads.iter().cloned().chain(claims)).join(", ");
    request(&former.starters, &all)
}

/// A starter that is only suspended is still named by `Recoverable`, until it is accepted.
fn request(starters: &[String], rest: &str) -> String {
    match starters.join(", ") {
        starters if starters.is_empty() => format!("Delete {rest}"),
        starters => format!(
            "First delete or suspend what would start it again: {starters}. Add the Kind/name of what you suspend to the DRPC's annotation {ACCEPT}. Then delete {rest}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_to_suspend_says_how_to_accept_what_stays() {
        let advice = request(&["HelmRelease shop/web".into()], "Deployment shop/web");
        assert!(advice.contains("suspend") && advice.contains(ACCEPT));
        assert_eq!(request(&[], "PVC shop/a"), "Delete PVC shop/a");
    }
}
