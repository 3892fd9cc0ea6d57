//! `kubectl dr points`: lists recovery points, sets their schedule, or takes one.

mod change;
mod list;
mod selection;
mod sites;
pub mod subject;

use clap::ArgGroup;
use farshore_workloads::propose::schedule::PointSchedule;
pub use selection::{PointOptions, refuse_missing};

use self::change::Batch;
use super::context::Context;
use super::name::Name;
use super::object::Kind;
use crate::output::{self, Confirmation};
use crate::time;
use crate::wait::{Limit, LimitParser};

#[derive(clap::Args)]
#[command(group(ArgGroup::new("change").multiple(true).requires("name")))]
pub struct Points {
    /// A group or a VM (also a deleted one), an instance or a plan [default: list all]
    #[arg(value_name = "NAME")]
    name: Option<Name>,
    /// Take a point this often, such as 1h
    #[arg(long, group = "change", value_name = "DURATION", value_parser = duration)]
    every: Option<String>,
    /// How far the points reach back, such as 30d; with --now, how long that point of a group stays
    #[arg(long, group = "change", value_name = "DURATION", value_parser = duration)]
    keep: Option<String>,
    /// Keep every point for this long; the value of --keep turns thinning off
    #[arg(long, group = "change", value_name = "DURATION", value_parser = duration)]
    keep_all: Option<String>,
    /// Keep the first point of each hour for this long
    #[arg(long, group = "change", value_name = "DURATION", value_parser = duration)]
    keep_hourly: Option<String>,
    /// Keep the first point of each day for this long, and one a week after that
    #[arg(long, group = "change", value_name = "DURATION", value_parser = duration)]
    keep_daily: Option<String>,
    /// Take no further points; Testudo also discards those that it has
    #[arg(long, group = "change", conflicts_with_all = SCHEDULE, conflicts_with_all = ["keep", "now"])]
    off: bool,
    /// Take one point, and wait for it
    #[arg(long, group = "change", conflicts_with_all = SCHEDULE)]
    now: bool,
    // The other verbs wait only with this flag, so people type it here too.
    #[arg(long = "wait", hide = true, requires = "now", conflicts_with_all = SCHEDULE)]
    _wait: bool,
    /// How long --now waits. The default counts from the last progress
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = LimitParser, requires = "now")]
    timeout: Limit,
    /// Print the preview and change nothing
    #[arg(long, requires = "change")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The flags that only a schedule has.
const SCHEDULE: [&str; 4] = ["every", "keep_all", "keep_hourly", "keep_daily"];

/// A valid duration, as it was typed, because the spec shows it to the next reader.
fn duration(text: &str) -> Result<String, String> {
    time::duration(text).map_err(|why| why.to_string())?;
    Ok(text.into())
}

impl Points {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, inventory) = (&cx.hub, cx.read_for(self.name.as_slice()).await?);
        let Some(name) = &self.name else {
            return list::print(hub, &inventory, &subject::all(cx, &inventory));
        };
        let asked = PointSchedule {
            every: self.every,
            keep: self.keep,
            keep_all: self.keep_all,
            keep_hourly: self.keep_hourly,
            keep_daily: self.keep_daily,
            off: self.off,
        };
        let only_lists = !self.now && asked == PointSchedule::default();
        let named = subject::find(cx, &inventory, name);
        let has_points = named
            .as_ref()
            .is_ok_and(|it| it.vm.is_none() || it.parent.is_some());
        if only_lists && !has_points {
            let groups = subject::former_groups(cx, &inventory, name);
            if !groups.is_empty() {
                return list::print(hub, &inventory, &groups);
            }
        }
        let named = named?;
        let mut objects = subject::workloads(&inventory, &named);
        if only_lists {
            return list::print(hub, &inventory, &objects);
        }
        anyhow::ensure!(!objects.is_empty(), "{} has no workloads", named.reference);
        if objects.iter().any(|it| it.kind != Kind::Drpc) {
            for skipped in objects.extract_if(.., |it| it.kind == Kind::Drpc) {
                output::note(&format!(
                    "warning: {} is left out, because Ramen keeps no recovery points.",
                    skipped.reference
                ));
            }
        }
        objects.iter().try_for_each(subject::require_points)?;
        let batch = Batch {
            cx,
            objects: &objects,
            list: format!("points {}", named.reference),
            dry_run: self.dry_run,
            confirmation: self.confirmation,
        };
        if self.now {
            batch.take(inventory, asked.keep, self.timeout).await
        } else {
            batch.schedule(&inventory, &asked).await
        }
    }
}
