//! The hub's part in a failover that goes without PVCs that have no replica: it asks for the consent, passes that to the
//! target, and passes the target's list to the former primary.

use farshore_common::meta::annotation;
use farshore_common::words::list_by;
use farshore_common::{Note, ObjectRef, Problem, conditions};
use farshore_ramen_api::conditions::{PVCS_LEFT_OUT, REPLICAS_MISSING, REPLICAS_RETAINED};
use farshore_ramen_api::meta::annotations::{ACCEPT_DATA_LOSS, LEFT_OUT_VOLUMES};

use super::site::DesiredState;
use super::{Observed, Pass, Site};

/// The choice that the user has, if the target waits only for PVCs without a replica.
pub(super) fn asks_consent(o: &Observed, target: &Site) -> Option<Problem> {
    let name = &target.name;
    if o.drpc.accepts_loss_on(name) {
        return None;
    }
    let cause = target.quote(target.condition(REPLICAS_MISSING)?);
    let problem = Problem::new(format!("The application cannot start on {name}"), cause)
        .advise("If the other cluster can return, fail over to it to cancel")
        .advise("To start without that data, accept the data loss")
        .run(o.accept_loss_on(name));
    Some(problem)
}

/// The annotations of a site's VRG. An empty value clears one.
pub(super) fn annotations(
    o: &Observed,
    site: &Site,
    want: &DesiredState,
) -> [(&'static str, String); 2] {
    let consent = match want.awaits_application && o.drpc.accepts_loss_on(&site.name) {
        true => site.name.clone(),
        false => String::new(),
    };
    let volumes = match o.site(&want.primary) {
        _ if want.primary == site.name => String::new(),
        Some(home) if home.view.present().is_some() => Vec::from_iter(
            home.shown()
                .left_out_pvcs
                .iter()
                .map(|it| it.volume_name.as_str()),
        )
        .join(","),
        _ => (site.vrg())
            .map_or("", |vrg| annotation(&vrg.metadata, LEFT_OUT_VOLUMES))
            .into(),
    };
    [(ACCEPT_DATA_LOSS, consent), (LEFT_OUT_VOLUMES, volumes)]
}

/// Sets the condition PVCsLeftOut.
pub(super) fn report(pass: &mut Pass, home: &Site, peer: &Site) {
    if home.view.present().is_none() {
        return;
    }
    let Some(first) = home.shown().left_out_pvcs.first() else {
        return pass.report.remove(PVCS_LEFT_OUT);
    };
    let pvcs = list_by(&home.shown().left_out_pvcs, |it| {
        format!("{}/{}", it.namespace, it.name)
    });
    let volumes = list_by(&home.shown().left_out_pvcs, |it| it.volume_name.clone());
    let fact = format!("The failover to {} left out PVC {pvcs}", home.name);
    let volume = ObjectRef::new("PersistentVolume", "", &first.volume_name).on(&peer.name);
    let (only, received) = match home.last_condition(REPLICAS_RETAINED) {
        Some(said) => ("", format!("On {}, {}", home.name, said.message)),
        None => (" only", String::new()),
    };
    let message = Problem::new(fact, "it had no replica")
        .advise(format!(
            "Its data is{only} on {}, where PV {volumes} is retained until you delete it",
            peer.name
        ))
        .advise(received)
        .run(volume.describe_command())
        .to_string();
    if !conditions::is_true(&pass.report.conditions, PVCS_LEFT_OUT) {
        pass.notes.push(Note::warning(PVCS_LEFT_OUT, &message));
    }
    pass.report.set(PVCS_LEFT_OUT, true, "NoReplica", message);
}
