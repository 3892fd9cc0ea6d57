//! Judges a stored credential: whether it exists, works and lasts.

use farshore_common::{CauseKind, Seen};

use super::super::finding::{Finding, Outcome, Place};
use super::observe::{Credential, Observed};
use crate::install::component::Component;
use crate::time;

/// Seconds before its expiry from which a credential is a warning.
const NOTICE: i64 = farshore_common::credential::NOTICE.as_secs();

pub fn judge(credential: &Credential, seen: &Observed) -> Finding {
    let Credential { site, source, .. } = credential;
    let renew = fix(credential, seen);
    let place = Place::new(site, None);
    let check = place.check("credential");
    let what = format!(
        "the credential of {} in {source}",
        credential.component.name()
    );
    let expires = match &credential.expires {
        Seen::Present(expires) => *expires,
        Seen::Absent => {
            return check.failed(format!("{what} is missing"), renew);
        }
        Seen::Unknown(cause) => return check.unread(&what, cause),
    };
    let left = expires.map(|end| end.duration_since(seen.now).as_secs());
    let lasts = left.map_or("names no expiry".into(), |left| {
        match time::short(left.unsigned_abs()) {
            time if left > 0 => format!("expires in {time}"),
            time => format!("expired {time} ago"),
        }
    });
    let result = match (&credential.server, left) {
        (_, Some(..=0)) => Outcome::Failed,
        (Some(Err(cause)), _) if cause.kind != CauseKind::Unreachable => {
            return check.failed(format!("{what} does not work: {cause}"), renew);
        }
        // The stored address may work only from the hub. The operator's own view is reported with the hub.
        (Some(Err(cause)), _)
            if seen
                .sites
                .iter()
                .any(|it| it.place.name == *site && it.is_own) =>
        {
            let message = format!(
                "{what} {lasts}, and was not tried: its address is unreachable from this machine ({cause})"
            );
            return check.warning(
                message,
                "Repeat this check where the hub's network is reachable",
            );
        }
        (Some(Err(cause)), _) => {
            let message = format!("cluster {site} is unreachable with {what}: {cause}");
            let fix = format!(
                "Check the cluster and the network. If only the hub reaches the stored address, add --site {site}=CONTEXT"
            );
            return check.unknown(message, fix).because(cause);
        }
        (_, Some(..NOTICE)) => Outcome::Warning,
        _ => return check.passed(format!("{what} works, and {lasts}")),
    };
    check.finding(result, format!("{what} {lasts}"), renew)
}

fn fix(credential: &Credential, seen: &Observed) -> String {
    let Credential { site, scope, .. } = credential;
    let hub = &seen.place;
    let recreate = |words: String| {
        let install = hub.command(&format!("install {words}"));
        format!("Delete the Secret if it exists, and have it created again. Run: {install}")
    };
    // A new token does not repair a kubeconfig that is missing or malformed.
    let is_renewable = !credential.expires.is_absent()
        && !matches!(&credential.server, Some(Err(why)) if why.kind == CauseKind::Kubeconfig);
    let renew = format!("renew {} --site {site}", credential.component.name());
    match credential.component {
        Component::Plans if is_renewable => {
            format!("Run: {}", hub.command(&format!("{renew} -n {scope}")))
        }
        _ if is_renewable => format!("Run: {}", hub.command(&renew)),
        Component::SiteRecovery => {
            let of_zone = (seen.credentials.iter())
                .filter(|it| it.component == Component::SiteRecovery && it.scope == *scope);
            let sites = String::from_iter(of_zone.map(|it| format!(" --site {}", it.site)));
            let install = recreate(format!("site-recovery --zone {scope}{sites}"));
            // `install` refuses a controller that has no Helm release.
            format!(
                "If OLM or manifests installed the controller, follow docs/operations/zone-credentials.md. {install}"
            )
        }
        Component::Ramen => recreate(format!("ramen --site {site}")),
        Component::Testudo => {
            "Store a new token: docs/install/testudo.md#4-give-the-hub-access".into()
        }
        Component::Plans | Component::Console => {
            "Store a new token: docs/install/plans.md#2-give-the-hub-access".into()
        }
    }
}
