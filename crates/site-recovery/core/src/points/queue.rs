//! One queue for the snapshots of a site.
//!
//! The snapshot controller serves all snapshots side by side, at a fixed rate. The more are in flight, the longer each takes,
//! and the longer its VM's replication is held. So only enough are in flight to keep the controller busy. The queue has no
//! state: each round derives it from the points' records.

use std::collections::BTreeSet;

use farshore_site_recovery_api::VmRef;
use jiff::{SignedDuration, Timestamp};

/// The snapshots in flight with a slow controller.
pub(super) const WINDOW: usize = 5;
/// A faster one gets a window of twice what it has cut within this time.
pub(super) const PROMPT: SignedDuration = SignedDuration::from_secs(3);
const LARGEST_WINDOW: usize = 64;
/// The deletions in flight while no point is taken. A point that becomes due waits behind them.
const DELETIONS: usize = 6;
/// The overdue deletions in flight beside points. Without them, a site that is always busy would fill its storage.
const OVERDUE_DELETIONS: usize = 2;

/// Who goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// A node agent waits, with its disks disconnected.
    Agent,
    OnDemand,
    /// A scheduled point that has begun. Its VMs stay together.
    Begun,
    /// A scheduled point that is due.
    Due,
}

/// What waits for its turn. Points are named by their ConfigMaps.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Waiter {
    /// The start of a scheduled point.
    Begin,
    /// A VM of a point.
    Vm(String, VmRef),
}

/// A place in the queue.
#[derive(Debug)]
pub(super) struct Ticket {
    pub rank: Rank,
    pub since: Timestamp,
    pub waiter: Waiter,
    pub snapshots: usize,
}

/// What a group asks of the snapshot controller.
#[derive(Debug, Default)]
pub struct Demand {
    pub(super) tickets: Vec<Ticket>,
    /// The snapshots of the VMs that have their turn, and are not stuck.
    pub(super) in_flight: usize,
    /// The snapshots that were created and cut within the last [`PROMPT`].
    pub(super) prompt: usize,
    /// The snapshots that the controller is deleting.
    pub(super) deleting: usize,
    /// Those that wait for that.
    pub(super) to_delete: usize,
    /// Whether they have waited too long.
    pub(super) is_overdue: bool,
}

/// What a group may do in this round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grant {
    pub(super) turns: BTreeSet<Waiter>,
    pub(super) deletions: usize,
}

impl Demand {
    /// Whether the group waits for the queue, or has snapshots in flight.
    pub fn is_active(&self) -> bool {
        self.takes() || self.to_delete + self.deleting > 0
    }

    fn takes(&self) -> bool {
        self.in_flight > 0 || !self.tickets.is_empty()
    }
}

/// The grant for each demand.
pub fn grant(demands: &[&Demand], now: Timestamp) -> Vec<Grant> {
    let mut grants = vec![Grant::default(); demands.len()];
    let mut in_flight: usize = demands.iter().map(|it| it.in_flight).sum();
    let deleting: usize = demands.iter().map(|it| it.deleting).sum();
    let prompt: usize = demands.iter().map(|it| it.prompt).sum();
    let window = (2 * prompt)
        .clamp(WINDOW, LARGEST_WINDOW)
        .saturating_sub(deleting);
    let mut tickets = Vec::new();
    for (group, demand) in demands.iter().enumerate() {
        tickets.extend(demand.tickets.iter().map(|ticket| (group, ticket)));
    }
    tickets.sort_by_key(|(_, it)| (it.rank, it.since));
    for (group, ticket) in tickets {
        let fits = match ticket.waiter {
            // Its VMs queue only from the next round on, so the next point is begun while the window is still full.
            Waiter::Begin => in_flight <= window,
            Waiter::Vm(..) => in_flight == 0 || in_flight + ticket.snapshots <= window,
        };
        // Nothing overtakes, or a VM with many disks would wait for ever.
        if !fits {
            break;
        }
        in_flight += ticket.snapshots;
        grants[group].turns.insert(ticket.waiter.clone());
    }

    let is_busy = demands.iter().any(|it| it.takes());
    let mut room = if is_busy {
        OVERDUE_DELETIONS
    } else {
        DELETIONS
    }
    .saturating_sub(deleting);
    let mut waiting = Vec::from_iter(demands.iter().zip(&mut grants));
    waiting.retain(|(it, _)| it.to_delete > 0 && (it.is_overdue || !is_busy));
    // The groups take turns, so that one whose deletions are refused blocks no other.
    let first = (now.as_second() / 10).rem_euclid(waiting.len().max(1) as i64);
    waiting.rotate_left(first as usize);
    for (demand, grant) in waiting {
        grant.deletions = demand.to_delete.min(room);
        room -= grant.deletions;
    }
    grants
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(rank: Rank, since: i64, disks: &[usize]) -> Demand {
        let ticket = |(n, snapshots): (usize, &usize)| Ticket {
            rank,
            since: Timestamp::from_second(since).unwrap(),
            waiter: Waiter::Vm(String::new(), VmRef::new("shop", n.to_string().as_str())),
            snapshots: *snapshots,
        };
        Demand {
            tickets: disks.iter().enumerate().map(ticket).collect(),
            ..Demand::default()
        }
    }

    fn granted(demands: &[&Demand]) -> Vec<usize> {
        let grants = grant(demands, Timestamp::UNIX_EPOCH);
        grants
            .iter()
            .map(|it| it.turns.len() + it.deletions)
            .collect()
    }

    #[test]
    fn urgent_points_go_first_then_the_oldest_and_nothing_overtakes_a_large_vm() {
        let (old, new) = (
            waiting(Rank::Begun, 1, &[2, 2, 2]),
            waiting(Rank::Begun, 2, &[1]),
        );
        assert_eq!(granted(&[&new, &old]), [0, 2]);
        assert_eq!(
            granted(&[&new, &old, &waiting(Rank::Agent, 3, &[2])]),
            [0, 1, 1]
        );
        assert_eq!(granted(&[&new, &waiting(Rank::OnDemand, 3, &[12])]), [0, 1]);
        let fast = Demand {
            prompt: 4,
            ..Demand::default()
        };
        assert_eq!(granted(&[&new, &old, &fast]), [1, 3, 0]);
    }

    #[test]
    fn deletions_wait_for_an_idle_site_until_they_are_overdue() {
        let mut expired = Demand {
            to_delete: 100,
            ..Demand::default()
        };
        let taking = waiting(Rank::Begun, 1, &[2]);
        assert_eq!(granted(&[&expired]), [DELETIONS]);
        assert_eq!(granted(&[&expired, &taking]), [0, 1]);
        expired.is_overdue = true;
        assert_eq!(granted(&[&expired, &taking]), [OVERDUE_DELETIONS, 1]);
    }
}
