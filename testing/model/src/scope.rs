//! The bounds of one exploration, and what must hold in it.

use std::time::Duration;

use farshore_site_recovery_witness::{Mode, Order, State, Term};
use stateright::{Model, Property};

use crate::world::{Action, Fault, World};

/// One exploration. In each, the hub may fail to reach either site at any time, any process may be slow, a failover may
/// be aborted, and an activity may end the term.
#[derive(Clone, Copy)]
pub struct Scope {
    pub name: &'static str,
    /// Each entry may happen once, at any time.
    pub faults: &'static [Fault],
    /// The last term.
    pub terms: Term,
    /// Whether time passes in small steps, so that pauses are checked. Otherwise the hold-down may end at any time.
    pub is_timed: bool,
    /// Whether both replicas begin with the release of a term 0. That costs far fewer states than exploring one.
    pub has_earlier_release: bool,
}

const fn untimed(name: &'static str, terms: Term, faults: &'static [Fault]) -> Scope {
    Scope {
        name,
        faults,
        terms,
        is_timed: false,
        has_earlier_release: false,
    }
}

use Fault::*;

pub const SCOPES: &[Scope] = &[
    Scope {
        is_timed: true,
        ..untimed("pauses", 1, &[CutLink, CutLink])
    },
    untimed("links", 2, &[CutLink, CutLink]),
    untimed("crashes", 1, &[CutLink, CutPower, RestartAgent]),
    untimed("disks", 1, &[CutLink, CutLink, FailDisk, RestartAgent]),
    untimed("late-commands", 2, &[CutLink, DelayCommand]),
    untimed("late-writes", 2, &[CutLink, DelayWrite]),
    untimed("stale-reads", 2, &[CutLink, Snapshot]),
    untimed("restored-hub", 1, &[CutLink, Snapshot, RestoreHub]),
    untimed("restored-site", 2, &[CutLink, Snapshot, RestoreSite]),
    untimed("two-managers", 2, &[CutLink, StartManager]),
    untimed("cloned-hub", 2, &[CutLink, CloneHub]),
    untimed("rebuilt-hub", 2, &[CutLink, RebuildHub]),
    Scope {
        has_earlier_release: true,
        ..untimed("stale-manager", 1, &[CutLink, Snapshot, RebuildHub])
    },
    untimed("planned-failover", 2, &[CutLink, FailOverPlanned]),
];

impl Scope {
    /// How much time one tick takes. DRBD notices a lost peer within it.
    pub fn tick(&self) -> Duration {
        use farshore_site_recovery_witness::node::{
            PING_INTERVAL, PING_TIMEOUT, SHORTEST_HOLD_DOWN,
        };
        if self.is_timed {
            PING_INTERVAL + PING_TIMEOUT
        } else {
            SHORTEST_HOLD_DOWN
        }
    }
}

impl Model for &Scope {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let mut world = World::new();
        for site in &mut world.sites {
            let replica = &mut site.resource.replica;
            replica.order = self.has_earlier_release.then_some(Order {
                term: 0,
                holder: None,
                epoch: replica.role.epoch,
                mode: Mode::Release,
            });
        }
        vec![world]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        world.actions(self, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        Some(world.after(self, action)).filter(|next| next != world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always("at most one site can acknowledge writes", |_, world| {
                !(world.can_acknowledge(0) && world.can_acknowledge(1))
            }),
            Property::<Self>::always(
                "a site that can acknowledge writes has all earlier ones",
                |_, world| {
                    (0..2).all(|site| {
                        !world.can_acknowledge(site) || world.sites[site].has_every_write
                    })
                },
            ),
            Property::<Self>::always("the two guests never both run", |scope, world| {
                !scope.is_timed || !world.sites.iter().all(|site| site.guest_runs())
            }),
            Property::<Self>::sometimes(
                "the standby takes over from a suspended primary",
                |_, world| world.can_acknowledge(1) && world.sites[0].is_suspended(),
            ),
            Property::<Self>::sometimes("a released primary writes alone", |_, world| {
                let record = world.hubs[0].record;
                record.is_some_and(|it| it.state == State::Released)
                    && !world.sites[1].has_every_write
            }),
            Property::<Self>::sometimes("the last term is armed", |scope, world| {
                let mut records = world.hubs.iter().filter_map(|hub| hub.record);
                records.any(|it| it.state == State::Armed && it.term == scope.terms)
            }),
        ]
    }
}
