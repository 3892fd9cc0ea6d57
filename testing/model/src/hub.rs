//! A hub's objects, and the writes that a manager may make on what it reads.

use farshore_site_recovery_witness::hub::{
    self, Clearance, Decision, Facts, Failover, Need, Side, Vm, Which,
};
use farshore_site_recovery_witness::{Holder, Order, Record, Term};

use crate::site::Resource;

/// The ProtectionRequest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    pub primary: usize,
    pub epoch: i64,
    /// The term on which an unplanned role change rests.
    pub takeover: Option<Term>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Hub {
    pub record: Option<Record>,
    pub request: Request,
    /// The term of the automatic FailoverRequest that runs.
    pub failover: Option<Term>,
}

/// A manager process. None ever ends, because a write of one that has been killed may still arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Manager {
    pub hub: usize,
    pub latest: Option<Record>,
}

/// A manager's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Write {
    /// It fails unless the record is as it was read.
    Record {
        read: Option<Record>,
        new: Record,
    },
    /// It fails unless the resource is as it was read.
    Order {
        site: usize,
        read: Resource,
        new: Order,
    },
    CreateFailover(Term),
    /// The failover's role change, which has no condition.
    ChangeRoles(Request),
}

/// What a manager has read.
#[derive(Clone, Copy)]
pub struct View {
    pub hub: Hub,
    /// None is unreachable.
    pub sites: [Option<Resource>; 2],
}

impl View {
    /// Adds every write that may follow from this view.
    pub fn writes(
        &self,
        me: Holder,
        latest: Option<Record>,
        last_term: Term,
        all: &mut Vec<Write>,
    ) {
        let Hub {
            record,
            request,
            failover,
        } = self.hub;
        let (primary, standby) = (request.primary, 1 - request.primary);
        let side = |site: usize| {
            self.sites[site].map_or(Side::Unreachable, |it| Side::Present(it.replica))
        };
        // Safety must not depend on whether a node is really down.
        let vms = [Vm {
            primary: side(primary),
            standby: side(standby),
            is_member: true,
            is_strict: false,
            is_node_lost: true,
        }];
        for need in [Need::Nothing, Need::End] {
            let facts = Facts {
                me,
                record,
                latest,
                used_term: 0,
                need,
                is_single_site_allowed: false,
                is_calm: self.sites.iter().flatten().all(|it| it.is_in_sync),
                may_fail_over: true,
                failover: failover.map(Failover::Automatic),
                vms: &vms,
            };
            match hub::decide(&facts) {
                Decision::Record(new) if new.term > last_term => {}
                Decision::Record(new) => all.push(Write::Record { read: record, new }),
                Decision::Orders(orders) => {
                    all.extend(orders.into_iter().filter_map(|(_, which, new)| {
                        let site = if which == Which::Primary {
                            primary
                        } else {
                            standby
                        };
                        Some(Write::Order {
                            site,
                            read: self.sites[site]?,
                            new,
                        })
                    }))
                }
            }
            if hub::is_failover_due(&facts) {
                all.extend(record.map(|it| Write::CreateFailover(it.term)));
            }
        }
        if let Some(term) = failover
            && let Clearance::Go(takeover) = hub::clearance(record, Failover::Automatic(term))
            && request.takeover != Some(term)
        {
            all.push(Write::ChangeRoles(Request {
                primary: standby,
                epoch: request.epoch + 1,
                takeover,
            }));
        }
    }
}
