//! From the objects of the hub to what a person is shown. Pure, like the decisions in `core`.

pub mod history;
pub mod operations;
mod processes;
pub(crate) mod ramen;
pub mod rows;
mod site_recovery;
mod testudo;
mod verdict;
pub(crate) mod world;

use farshore_api::meta::CONTROLLER_LEASE;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Event as KubeEvent;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use operations::Operation;
use processes::writer;
pub(crate) use processes::{LEASES, components};
use rows::{
    Application, Cause, Component, Engine, Event, Exposure, Gap, GlobalGroup, Group, Instance,
    Pair, Subject, Vm, Zone, sent,
};
pub use verdict::{Health, Verdict};
pub(crate) use verdict::{met, unmet};
pub use world::World;

/// How many of the newest Events are shown.
const EVENTS: usize = 300;

sent! {
    /// All that one user is shown. Each row has an `id`.
    #[derive(Default)]
    pub struct Board {
        pub pairs: Vec<Pair>,
        pub zones: Vec<Zone>,
        pub vms: Vec<Vm>,
        pub groups: Vec<Group>,
        pub instances: Vec<Instance>,
        pub applications: Vec<Application>,
        pub global_groups: Vec<GlobalGroup>,
        pub operations: Vec<Operation>,
        pub components: Vec<Component>,
        pub events: Vec<Event>,
        pub gaps: Vec<Gap>,
    }
}

impl Board {
    /// `now` tells which Leases have run out.
    pub fn of(world: &World, now: Timestamp) -> Self {
        let mut board = Self {
            operations: operations::all(world),
            components: components(world, now),
            events: events(world),
            gaps: world.gaps.clone(),
            ..Self::default()
        };
        site_recovery::show(world, &mut board);
        testudo::show(world, &mut board);
        ramen::show(world, &mut board);
        board.doubt();
        board
    }

    /// Everything that is protected, the worst first. A VM stands for itself only outside of a group.
    pub fn subjects(&self) -> Vec<&Subject> {
        let alone = self.vms.iter().filter(|vm| vm.group.is_none());
        let mut all: Vec<&Subject> = (self.groups.iter().map(|row| &row.subject))
            .chain(alone.map(|row| &row.subject))
            .chain(self.instances.iter().map(|row| &row.subject))
            .chain(self.applications.iter().map(|row| &row.subject))
            .collect();
        all.sort_by_key(|subject| (subject.verdict.health, &subject.name));
        all
    }

    /// A status is only as new as its operator is alive, and as the hub was last heard. Good news of unknown age is no news.
    fn doubt(&mut self) {
        let hub = self.gaps.iter().find(|gap| gap.cause == Cause::Unreachable);
        let silent: Vec<&Component> = (self.components.iter())
            .filter(|component| component.verdict.health == Health::Critical)
            .collect();
        let doubt = |verdict: &mut Verdict, (process, namespace): (&str, Option<&str>)| {
            let writer = silent
                .iter()
                .find(|c| c.name == process && namespace.is_none_or(|own| own == c.namespace));
            let why = writer.and_then(|c| c.verdict.message.as_ref());
            let Some(why) = hub.map(|gap| &gap.message).or(why) else {
                return false;
            };
            if verdict.health > Health::Unknown {
                let message = format!("Last known: {}. {why}", verdict.state);
                *verdict = Health::Unknown.is("Not known").because(message);
            }
            true
        };
        let subjects = (self.groups.iter_mut().map(|row| &mut row.subject))
            .chain(self.vms.iter_mut().map(|row| &mut row.subject))
            .chain(self.instances.iter_mut().map(|row| &mut row.subject))
            .chain(self.applications.iter_mut().map(|row| &mut row.subject));
        for subject in subjects {
            let old = doubt(
                &mut subject.verdict,
                writer(subject.engine, &subject.namespace),
            );
            if old && matches!(subject.exposure, Exposure::Nothing | Exposure::Moments) {
                subject.exposure = Exposure::Unknown;
            }
        }
        for pair in &mut self.pairs {
            let namespace = pair.id.split('/').nth(1).unwrap_or_default();
            let sites = pair.sites.iter_mut().map(|site| &mut site.verdict);
            for verdict in sites.chain([&mut pair.link]) {
                doubt(verdict, writer(pair.engine, namespace));
            }
        }
        for zone in &mut self.zones {
            doubt(&mut zone.verdict, (CONTROLLER_LEASE, None));
        }
        for group in &mut self.global_groups {
            doubt(&mut group.verdict, writer(Engine::Ramen, ""));
        }
    }
}

fn events(world: &World) -> Vec<Event> {
    let time = |event: &KubeEvent| {
        let repeated = event
            .series
            .as_ref()
            .and_then(|s| s.last_observed_time.as_ref());
        let exact = repeated.or(event.event_time.as_ref()).map(|time| time.0);
        exact.max(event.last_timestamp.as_ref().map(|time| time.0))
    };
    let mut all: Vec<&KubeEvent> = world.all().collect();
    all.sort_by_key(|event| std::cmp::Reverse(time(event)));
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    let row = |event: &KubeEvent| {
        let about = &event.involved_object;
        let namespace = about.namespace.as_ref().map(|name| format!("{name}/"));
        Event {
            id: world::id_of(event),
            time: time(event).map(Time),
            warning: event.type_.as_deref() == Some("Warning"),
            reason: text(&event.reason),
            object: format!(
                "{} {}{}",
                text(&about.kind),
                text(&namespace),
                text(&about.name)
            ),
            message: text(&event.message),
        }
    };
    all.into_iter().take(EVENTS).map(row).collect()
}
