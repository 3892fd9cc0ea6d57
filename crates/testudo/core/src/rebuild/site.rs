//! Finds Testudo's copies on a site.
//!
//! Any namespace's user can create ConfigMaps like them, and a sync carries those to the other site. So they are read
//! only from the namespace that an administrator has given to Velero.

use farshore_common::hub::rebuild::{CLUSTER_ROLE_BINDING, Facts, Place, Rebuild, Site};
use farshore_common::hub::{Stored, epoch_in};
use farshore_common::kind::{CONFIG_MAP, DEPLOYMENT};
use farshore_common::{meta, words};
use farshore_testudo_api::hub_copy::{CLAIM, EPOCH, INDEX, Index, LABEL, SLOT};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::rbac::v1::RoleBinding;
use serde_json::json;

use crate::kinds::ROLE_BINDING;
use crate::migrate::open_copy;
use crate::velero_install::manifests::SERVER;

/// Namespace and name of the ServiceAccount of `charts/testudo-access.yaml`. Its RoleBinding has the same name.
pub(super) const ACCOUNT: (&str, &str) = ("testudo-access", "testudo");

/// What one site has.
pub(super) struct Found {
    pub place: Place,
    /// Velero's namespace.
    pub velero: String,
    /// The index, with its writer and its time.
    pub stored: Stored,
    pub index: Index,
    maps: Vec<ConfigMap>,
}

impl Found {
    /// The name of its Cluster.
    pub fn cluster(&self) -> &str {
        &self.index.cluster
    }

    /// The copy in a ConfigMap.
    pub fn copy(&self, name: &str) -> Option<Stored> {
        SLOT.read(&json!(meta::named(&self.maps, name)?))
            .map(open_copy)
    }

    /// The epoch of its claim.
    pub fn claimed(&self) -> i64 {
        meta::named(&self.maps, CLAIM).map_or(0, |claim| epoch_in(&claim.metadata, EPOCH))
    }
}

pub(super) fn read(facts: &Facts, place: Place, site: &Site, plan: &mut Rebuild) -> Option<Found> {
    let Ok(mut maps) = facts.list::<ConfigMap>(&place.all(CONFIG_MAP, ""), LABEL) else {
        // Such as a zone's own credential, which is enough for Site Recovery.
        plan.warnings.push(format!(
            "{} may not list ConfigMaps, so Testudo is not looked for there.",
            site.name
        ));
        return None;
    };
    let indexes = maps.iter().filter(|it| meta::name(&it.metadata) == INDEX);
    let homes = Vec::from_iter(indexes.map(|it| meta::namespace(&it.metadata).to_owned()));
    if maps.is_empty() {
        return None;
    }
    let granted = granted(facts, place);
    let (mut trusted, others): (Vec<_>, Vec<_>) = (homes.into_iter())
        .partition(|home| granted == [home.as_str()] || has_velero(facts, place, home));
    // Without the second binding, one of them would be trusted.
    let is_disputed = trusted.is_empty() && others.iter().any(|home| granted.contains(home));
    if trusted.len() > 1 || is_disputed {
        plan.sites.push((place, site.name.clone()));
        plan.refuse(format!(
            "{} has several namespaces that may be Velero's: {}. In all but the real one, delete the ConfigMap {INDEX} and the RoleBinding {}",
            site.name,
            words::list(if is_disputed { &granted } else { &trusted }),
            ACCOUNT.1
        ));
        return None;
    }
    if !others.is_empty() {
        plan.warnings.push(format!(
            "{} has a ConfigMap {INDEX} outside Velero's namespace, in {}. It is ignored.",
            site.name,
            words::list(&others)
        ));
    }
    let velero = trusted.pop().unwrap_or_default();
    maps.retain(|it| meta::namespace(&it.metadata) == velero);
    let mut copies = maps.iter().filter_map(|map| SLOT.read(&json!(map)));
    if copies.any(|copy| plan.refuse_newer(site, &copy)) {
        plan.sites.push((place, site.name.clone()));
        return None;
    }
    let stored =
        meta::named(&maps, INDEX).and_then(|index| SLOT.read(&json!(index)).map(open_copy));
    let Some((index, stored)) = stored.and_then(|it| Some((it.decode()?, it))) else {
        plan.warn_of_missing_copy(site, "Testudo's hub");
        return None;
    };
    Some(Found {
        place,
        velero,
        stored,
        index,
        maps,
    })
}

/// Whether a Velero with an administrator's permissions runs in the namespace. Whoever can write there has them too.
fn has_velero(facts: &Facts, place: Place, home: &str) -> bool {
    let server = facts.get::<Deployment>(&place.object(DEPLOYMENT, home, SERVER));
    let pod = (server.present()).and_then(|it| it.spec.as_ref()?.template.spec.as_ref());
    pod.is_some_and(|pod| {
        let account = pod.service_account_name.as_deref().unwrap_or("default");
        let user = format!("system:serviceaccount:{home}:{account}");
        facts.may(Some(user), "create", &place.all(CLUSTER_ROLE_BINDING, ""))
    })
}

/// The namespaces in which Testudo's account has its Role, if an administrator has set that account up. A namespace's
/// own administrator can add one, so only a single one proves something.
fn granted(facts: &Facts, place: Place) -> Vec<String> {
    let (home, account) = ACCOUNT;
    let homes = facts.homes(place, account).unwrap_or_default();
    let bindings = facts.named::<RoleBinding>(&place.object(ROLE_BINDING, "", account));
    let is_own = |binding: &RoleBinding| {
        let mut subjects = binding.subjects.iter().flatten();
        homes.iter().any(|it| it == home)
            && subjects.any(|it| it.name == account && it.namespace.as_deref() == Some(home))
    };
    let own = bindings.into_iter().flatten().filter(is_own);
    own.filter_map(|it| it.metadata.namespace).collect()
}
