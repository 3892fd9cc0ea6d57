//! The admission policies that keep a user from reaching further through Farshore than without it. Each chart has one, made
//! from `reach.yaml`. The API server evaluates them, so a failover needs no webhook.

mod policy;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use farshore_chart::Chart;
use table::Table;

/// The policy's path in its chart.
const TEMPLATE: &str = "templates/reach.yaml";

/// Texts by their path in the repository.
pub fn render() -> anyhow::Result<BTreeMap<String, String>> {
    let table = Table::read()?;
    let mut files = BTreeMap::new();
    for chart in table.charts.keys() {
        if let Some(text) = policy::template(&table, chart)? {
            files.insert(format!("charts/{chart}/{TEMPLATE}"), text);
        }
    }
    Ok(files)
}

/// A chart with the policy of today's table. The embedded one is from before this program has run.
pub fn chart(name: &str) -> anyhow::Result<Chart> {
    let mut chart = Chart::embedded(name)?;
    if let Some(text) = policy::template(&Table::read()?, name)? {
        chart.templates.insert(TEMPLATE.into(), text);
    }
    Ok(chart)
}
