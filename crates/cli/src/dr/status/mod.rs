//! `kubectl dr status`: `report` decides what to say, `text` fits all workloads on a screen, and `screen` one.

mod detail;
mod report;
mod screen;
mod text;

pub(super) use self::report::Command;
use self::report::Report;
use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::sites::{self, BySite, Contents};
use crate::commands::recover;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::wait;

#[derive(clap::Args)]
pub struct Status {
    /// Show only these; a single workload with its sites, disks and next action
    #[arg(value_name = "NAME")]
    names: Vec<Name>,
    /// Keep refreshing until Ctrl-C
    #[arg(short, long)]
    pub(super) watch: bool,
    /// Show all disks, with their nodes, and the conditions and latest operations
    #[arg(short, long, requires = "names")]
    verbose: bool,
}

impl Status {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, read) = (&cx.hub, cx.read().await);
        let may_be_site = match &read {
            Ok(inventory) => inventory.board.pairs.is_empty() && inventory.all().is_empty(),
            Err(error) => Exit::of(error) == Exit::Error,
        };
        let advice = match may_be_site && !self.watch {
            true => recover::advice_for_site(hub).await,
            false => None,
        };
        let inventory =
            read.map_err(|error| advice.clone().map_or(error, |it| Exit::Error.because(it)))?;
        // What is not protected has no name, zone or labels on the hub.
        let is_overview = self.names.is_empty() && cx.selector.is_none() && cx.scope.zone.is_none();
        let sites = match is_overview {
            true => sites::contents(hub, &inventory, cx.scope.namespace()).await,
            false => BySite::new(),
        };
        if self.watch {
            let show = async || Ok(self.render(cx, &cx.poll().await?, &sites)?.1);
            return wait::watch(&hub.cluster, hub.format, show).await;
        }
        let (report, text) = self.render(cx, &inventory, &sites)?;
        let for_people = hub.format.is_text();
        let text = advice
            .filter(|_| for_people)
            .map_or(Ok(text), |it| hub.format.render(&report, &it))?;
        output::print_colored(&text, |line| {
            text::color(&report, line).filter(|_| for_people)
        })?;
        inventory.ensure_complete()
    }

    fn render(
        &self,
        cx: &Context,
        inventory: &Inventory,
        sites: &BySite<Contents>,
    ) -> anyhow::Result<(Report, String)> {
        let hub = &cx.hub;
        let named = inventory.find_all(&self.names, |kind| !kind.is_operation())?;
        let command = |words: &str| hub.command(words);
        let unprotected = sites::unprotected(inventory, sites);
        let report = Report::of(inventory, &named, unprotected, &cx.flags(), &command);
        let wide = hub.format == Format::Wide;
        let is_one = matches!(named[..], [one] if one.is_workload() || one.vm.is_some());
        let text = match (is_one, self.verbose) {
            (true, verbose) => screen::of(&report, verbose || wide),
            (false, true) if !report.details.is_empty() => screen::of(&report, true),
            (false, _) => text::of(&report, wide, &command),
        };
        let text = hub.format.render(&report, &hub.in_context(&text))?;
        Ok((report, text))
    }
}
