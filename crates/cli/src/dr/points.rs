//! `kubectl dr points`, and the flags that select a point.

use farshore_common::points::Point;
use farshore_common::words::{self, moment};
use farshore_workloads::points::{RecoveryPoints, Selection, Workload, path};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;

use super::context::Context;
use super::name::Name;
use super::object::{Kind, Object};
use super::progress::CONCURRENCY;
use crate::exit::Exit;
use crate::output;
use crate::pgctl::session::Hub;
use crate::table::{cell, table};
use crate::{rest, time};

#[derive(clap::Args)]
pub struct Points {
    /// A group, an instance, an application or a plan
    #[arg(value_name = "NAME")]
    name: Name,
}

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
    ) -> anyhow::Result<Option<(Workload, Point)>> {
        let named = self.point.as_deref().map(Selection::Named);
        let Some(selection) = named.or(self.before.map(Selection::Before)) else {
            return Ok(None);
        };
        let (workload, name) = (read(hub, object).await?, &object.reference);
        let point = workload.select(selection).map_err(|why| {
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

async fn read(hub: &Hub, object: &Object) -> anyhow::Result<Workload> {
    let Some(path) = path(&object.id) else {
        return Err(Exit::Usage.because(format!(
            "{} has no recovery points of its own; name a group of VMs, an instance or a plan",
            object.reference
        )));
    };
    Ok(rest::typed(rest::get(&hub.cluster.client, &path).await?)?)
}

/// A point in a sentence.
pub fn describe(point: &Point) -> String {
    let (at, age) = (moment(point.time.0), time::age(&point.time));
    format!("point {} of {at} ({age} ago)", point.name)
}

#[derive(Serialize)]
struct Listed<'a> {
    reference: &'a str,
    #[serde(flatten)]
    found: RecoveryPoints,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<Note>,
}

/// A message that applies to some points.
#[derive(Serialize)]
struct Note {
    points: Vec<String>,
    message: String,
}

fn notes(workload: &Workload, points: &[Point]) -> Vec<Note> {
    let mut all: Vec<Note> = Vec::new();
    for point in points {
        for message in workload.notes(&point.name) {
            match all.iter_mut().find(|it| it.message == message) {
                Some(same) => same.points.push(point.name.clone()),
                None => all.push(Note {
                    points: vec![point.name.clone()],
                    message,
                }),
            }
        }
    }
    all
}

impl Points {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, inventory) = (&cx.hub, cx.read().await?);
        let named = inventory.find_among(&self.name, |kind| kind < Kind::ProtectionRequest)?;
        let objects = match named.kind {
            Kind::RecoveryPlan | Kind::DisasterGroup => {
                let mut family = inventory.family(named);
                let ids = family.iter().flat_map(|it| &it.members);
                for id in ids.filter(|id| inventory.by_id(id).is_none()) {
                    output::note(&format!(
                        "warning: {} was not found.",
                        inventory.reference(id)
                    ));
                }
                family.retain(|it| it.is_workload());
                family
            }
            Kind::ProtectionRequest => vec![inventory.parent(named).unwrap_or(named)],
            _ => vec![named],
        };
        let reads = stream::iter(objects).map(|object| async move {
            let workload = read(hub, object).await?;
            let found = workload.points();
            anyhow::Ok(Listed {
                reference: &object.reference,
                notes: notes(&workload, &found.points),
                found,
            })
        });
        let all: Vec<Listed> = reads.buffered(CONCURRENCY).try_collect().await?;
        hub.print(&json!({ "workloads": all }), &text(&all, hub.is_brief()))
    }
}

fn text(all: &[Listed], is_brief: bool) -> String {
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for Listed {
        reference,
        found,
        notes,
    } in all
    {
        for Note { points, message } in notes {
            lines.push(format!("{reference} {}: {message}", words::list(points)));
        }
        rows.extend(found.points.iter().map(|point| row(reference, point)));
        lines.extend(
            found
                .message
                .iter()
                .map(|why| format!("{reference}: {why}")),
        );
    }
    if !rows.is_empty() {
        let wide = if is_brief {
            ""
        } else {
            " ONE-MOMENT COMPLETED"
        };
        let header = format!("WORKLOAD POINT TIME SITE REASON VERIFIED{wide}");
        lines.insert(0, table(&header, rows));
    }
    lines.join("\n")
}

fn row(workload: &str, point: &Point) -> Vec<String> {
    let partial = if point.partial { " (partial)" } else { "" };
    vec![
        workload.into(),
        point.name.clone(),
        moment(point.time.0),
        point.site.clone(),
        format!("{}{partial}", point.reason),
        cell(
            point
                .verified_at
                .as_ref()
                .map(|at| format!("{} ago", time::age(at))),
        ),
        point.one_moment.to_string(),
        moment(point.end()),
    ]
}
