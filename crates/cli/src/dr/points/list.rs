//! Prints the points of some workloads.

use farshore_common::points::Point;
use farshore_common::words::{self, moment};
use farshore_workloads::points::{PointNote, RecoveryPoints};
use serde::Serialize;
use serde_json::json;

use super::subject::workload;
use crate::commands::session::Hub;
use crate::dr::inventory::Inventory;
use crate::dr::object::Object;
use crate::table::{cell, table};
use crate::time;

#[derive(Serialize)]
struct Listed<'a> {
    reference: &'a str,
    #[serde(flatten)]
    found: RecoveryPoints,
}

pub fn print(hub: &Hub, inventory: &Inventory, objects: &[Object]) -> anyhow::Result<()> {
    let mut all = Vec::new();
    for object in objects {
        all.push(Listed {
            reference: &object.reference,
            found: workload(inventory, object)?.points_on(&inventory.board, &object.id),
        });
    }
    hub.print(&json!({ "workloads": all }), &text(&all, hub.is_brief()))
}

fn text(all: &[Listed], is_brief: bool) -> String {
    if all.is_empty() {
        return "No workloads were found.".into();
    }
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for Listed { reference, found } in all {
        for PointNote { points, message } in &found.notes {
            lines.push(format!("{reference} {}: {message}", words::list(points)));
        }
        rows.extend(
            found
                .points
                .iter()
                .map(|point| row(reference, point, found)),
        );
        let messages = found
            .schedule
            .iter()
            .chain(&found.warnings)
            .chain(&found.message);
        lines.extend(messages.map(|message| format!("{reference}: {message}")));
    }
    if !rows.is_empty() {
        let wide = if is_brief { "" } else { " ONE-MOMENT STARTED" };
        let header = format!("WORKLOAD POINT TIME SITE REASON VERIFIED{wide}");
        lines.insert(0, table(&header, rows));
    }
    lines.join("\n")
}

fn row(workload: &str, point: &Point, all: &RecoveryPoints) -> Vec<String> {
    let reason = if all.on_demand.contains(&point.name) {
        "OnDemand"
    } else {
        point.reason.as_str()
    };
    let partial = if point.partial { " (partial)" } else { "" };
    vec![
        workload.into(),
        point.name.clone(),
        moment(point.end()),
        point.site.clone(),
        format!("{reason}{partial}"),
        cell(
            point
                .verified_at
                .as_ref()
                .map(|at| format!("{} ago", time::age(at))),
        ),
        point.one_moment.to_string(),
        moment(point.time.0),
    ]
}
