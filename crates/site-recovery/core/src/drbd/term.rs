//! The values of the witness's protocol, as the objects store them.

use farshore_common::meta;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::witness::{
    OrderMode, TERM, WitnessOrder, WitnessReport, WitnessState, WitnessStatus,
};
use farshore_site_recovery_api::{DRBDResource, FailoverRequest};
use farshore_site_recovery_witness::hub::{Failover, Replica};
use farshore_site_recovery_witness::{Holder, Mode, Order, Record, Report, State, Term, node};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// The term in an object's annotation. One that is malformed is no term that ever existed.
pub fn term_of(object: &ObjectMeta) -> Option<Term> {
    meta::entry(&object.annotations, TERM).map(|text| text.parse().unwrap_or(0))
}

/// How the witness counts an unplanned request.
pub(crate) fn failover_of(request: &FailoverRequest) -> Failover {
    term_of(&request.metadata).map_or(Failover::Manual, Failover::Automatic)
}

fn holder(text: Option<&String>) -> Option<Holder> {
    Holder::from_str_radix(text?, 16).ok()
}

pub(crate) fn holder_text(holder: Option<Holder>) -> Option<String> {
    holder.map(|it| format!("{it:016x}"))
}

/// The record in a group's status.
pub fn record(status: &WitnessStatus) -> Record {
    Record {
        term: status.term,
        state: match status.state {
            WitnessState::Arming => State::Arming,
            WitnessState::Armed => State::Armed,
            WitnessState::Released => State::Released,
            _ => State::TakenOver,
        },
        holder: holder(status.holder.as_ref()),
    }
}

/// A status with this record.
pub(crate) fn with_record(before: Option<&WitnessStatus>, record: Record) -> WitnessStatus {
    let state = match record.state {
        State::Arming => WitnessState::Arming,
        State::Armed => WitnessState::Armed,
        State::TakenOver => WitnessState::TakenOver,
        State::Released => WitnessState::Released,
    };
    let mut status = before.map_or_else(|| WitnessStatus::new(state, record.term), Clone::clone);
    (status.state, status.term) = (state, record.term);
    status.holder = holder_text(record.holder);
    status
}

pub(crate) fn order(stored: &WitnessOrder) -> Order {
    Order {
        term: stored.term,
        holder: holder(stored.holder.as_ref()),
        epoch: stored.role_epoch,
        mode: match stored.mode {
            OrderMode::Release => Mode::Release,
            _ => Mode::Enforce,
        },
    }
}

pub(crate) fn stored_order(group: &str, order: Order, hold_down_seconds: i32) -> WitnessOrder {
    let mode = match order.mode {
        Mode::Enforce => OrderMode::Enforce,
        Mode::Release => OrderMode::Release,
    };
    let mut stored = WitnessOrder::new(group, order.term, order.epoch, mode);
    (stored.holder, stored.hold_down_seconds) = (holder_text(order.holder), hold_down_seconds);
    stored
}

pub(crate) fn report(stored: Option<&WitnessReport>) -> Report {
    stored.map_or_else(Report::default, |it| Report {
        configured: it.configured_term,
        confirmed: it.confirmed_term,
        is_alone: it.alone,
    })
}

/// None if there is nothing to report.
pub(crate) fn stored_report(report: Report) -> Option<WitnessReport> {
    let mut stored = WitnessReport::default();
    (stored.configured_term, stored.confirmed_term) = (report.configured, report.confirmed);
    stored.alone = report.is_alone;
    (report != Report::default()).then_some(stored)
}

pub(crate) fn role(resource: &DRBDResource) -> node::Role {
    node::Role {
        is_primary: resource.spec.role == Role::Primary,
        epoch: resource.spec.role_epoch,
    }
}

pub(crate) fn replica(resource: &DRBDResource) -> Replica {
    let status = resource.status.as_ref();
    Replica {
        role: role(resource),
        order: resource.spec.witness.as_ref().map(order),
        report: report(status.and_then(|it| it.witness.as_ref())),
        has_role: status.and_then(|it| it.role_epoch) >= Some(resource.spec.role_epoch),
        has_peer: status.is_some_and(|it| {
            it.connection_state == Some(ConnectionState::Connected) || it.split_brain == Some(true)
        }),
        is_suspended: crate::drbd::is_suspended(resource),
    }
}
