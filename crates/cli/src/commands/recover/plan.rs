//! Joins the engines' plans into that of the whole hub.

use farshore_common::hub::Record;
use farshore_common::hub::rebuild::{Facts, PAGE, Planner, Rebuild, Situation};

/// Plans come last: their checks read the engines' objects.
pub const ENGINES: [Planner; 4] = [
    farshore_site_recovery_core::rebuild::plan,
    farshore_testudo_core::rebuild::plan,
    farshore_ramen_core::rebuild::plan,
    farshore_plan_core::rebuild::plan,
];

pub struct Plan {
    /// The engines that the sites have.
    pub engines: Vec<Rebuild>,
    /// The warnings about the others.
    pub warnings: Vec<String>,
    /// The hub's record as it will be, unless it stays as it is.
    pub record: Option<Record>,
    /// The hub's epoch.
    pub epoch: i64,
}

/// An error refuses the whole command.
pub fn plan(facts: &Facts, situation: &Situation) -> Result<Plan, String> {
    // All of them before the first error, so that they read in the same rounds.
    let all = ENGINES.map(|engine| engine(facts, situation));
    let all = Result::<Vec<_>, _>::from_iter(all)?.into_iter();
    let (mut engines, absent): (Vec<_>, Vec<_>) = all.partition(|it| !it.sites.is_empty());
    let warnings = Vec::from_iter(absent.into_iter().flat_map(|it| it.warnings));
    let is_used = |place| {
        engines
            .iter()
            .flat_map(|it| &it.sites)
            .any(|(at, _)| *at == place)
    };
    if let Some((_, site)) = situation.places().find(|(place, _)| !is_used(*place)) {
        let others = engines.iter().flat_map(|it| &it.warnings);
        let warnings = warnings
            .iter()
            .chain(others)
            .map(|it| format!("\nwarning: {it}"));
        return Err(format!(
            "{} has neither a copy of a hub nor a replica, so it is no site ({PAGE}){}",
            site.name,
            String::from_iter(warnings)
        ));
    }
    let (address, stored) = (Record::address(), &situation.record);
    let needed = engines.iter().map(|it| it.epoch).max().unwrap_or(0);
    let record = stored.rebuilt(needed, situation.now);
    let verb = if stored.version.is_some() {
        "patch"
    } else {
        "create"
    };
    if record != *stored && !facts.may(None, verb, &address) {
        let lease = address.reference();
        return Err(format!(
            "you may not {verb} {lease} on the hub. Use an administrator's context"
        ));
    }
    for engine in &mut engines {
        engine.check_permissions(facts, situation);
    }
    Ok(Plan {
        engines,
        warnings,
        epoch: record.epoch,
        record: (record != *stored).then_some(record),
    })
}
