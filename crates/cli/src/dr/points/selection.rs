//! The flags that select a point.

use farshore_common::points::Point;
use farshore_common::words::moment;
use farshore_site_recovery_api::VmRef;
use farshore_workloads::points::{Selection, Workload};
use jiff::Timestamp;

use super::subject::read;
use crate::commands::session::Hub;
use crate::dr::object::Object;
use crate::exit::Exit;
use crate::time;

#[derive(clap::Args)]
pub struct PointOptions {
    /// A recovery point, as `kubectl dr points` lists it
    #[arg(long, value_name = "POINT", conflicts_with = "before")]
    point: Option<String>,
    /// The newest recovery point before a time, such as 2026-03-01T09:30:00Z, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = time::past)]
    before: Option<Timestamp>,
}

impl PointOptions {
    /// None without either flag.
    pub async fn select(
        &self,
        hub: &Hub,
        object: &Object,
        vms: &[VmRef],
    ) -> anyhow::Result<Option<(Workload, Point)>> {
        let named = self.point.as_deref().map(Selection::Named);
        let Some(selection) = named.or(self.before.map(Selection::Before)) else {
            return Ok(None);
        };
        let (workload, name) = (read(hub, object).await?, &object.reference);
        let point = workload.select(selection, vms).map_err(|why| {
            let next = match workload.points().points.is_empty() {
                true => String::new(),
                false => format!(" Run: {}", hub.command(&format!("points {name}"))),
            };
            Exit::Refused.because(format!("{name}: {why}{next}"))
        })?;
        Ok(Some((workload, point)))
    }

    /// The time for the run of a plan.
    pub fn for_plan(&self) -> anyhow::Result<Option<Timestamp>> {
        match self.point {
            Some(_) => Err(Exit::Usage
                .because("each workload of a plan has its own points; select them with --before")),
            None => Ok(self.before),
        }
    }
}

/// A point in a sentence.
pub fn describe(point: &Point) -> String {
    let end = farshore_common::meta::time(point.end());
    let (at, age) = (moment(end.0), time::age(&end));
    format!("point {} of {at} ({age} ago)", point.name)
}
