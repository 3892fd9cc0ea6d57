//! The networks that test VMs get in place of production's. No NetworkPolicy applies there, so each is checked before a VM is
//! attached to it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{label, namespace, path};
use farshore_common::{Seen, words};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::test::TEST_NETWORK_INVALID;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::replication_policy::NetworkMapping;
use serde_json::Value;

use super::objects::VM;
use super::{Failure, TestContext};
use crate::networks::{self, Field, Network, mappings};

/// What is known of the networks for tests on the test's cluster.
#[derive(Clone, Debug, Default)]
pub struct TestNetworks {
    /// The mappings of each member's policy.
    pub mappings: BTreeMap<VmRef, Vec<NetworkMapping>>,
    /// Those that do not exist.
    pub missing: BTreeSet<Network>,
    /// See [`production_networks`].
    pub in_production: BTreeMap<Network, String>,
}

impl TestNetworks {
    /// The networks for tests that the mappings name on this cluster.
    pub fn listed(&self, cluster: &str) -> BTreeSet<Network> {
        let all = self.mappings.values().flatten();
        let all = all.filter_map(|it| it.test_networks.get(cluster));
        let all = all.map(|written| Network::parse(written, ""));
        all.filter(mappings::is_valid).collect()
    }
}

/// The networks of a VM, each with the VM's `namespace/name`. A test VM has none that counts as production's.
pub fn production_networks(machine: &Value) -> Vec<(Network, String)> {
    if !label(machine, labels::TEST_FAILOVER).is_empty() {
        return Vec::new();
    }
    let all = networks::of(machine).into_iter();
    all.map(|network| (network, path(machine))).collect()
}

/// The networks for the test VM of this standby, by the name of their entry.
pub(super) fn of(ctx: &TestContext, vm: &VmRef, standby: &Value) -> BTreeMap<String, String> {
    let known = ctx.seen.target.test_networks.present();
    let Some(all) = known.and_then(|it| it.mappings.get(vm)) else {
        return BTreeMap::new();
    };
    let home = namespace(standby);
    let replaced = |(field, written): (Field, &str)| {
        // An annotation may also state production's addresses, so the test VM loses it.
        let Field::Entry(entry) = field else {
            return None;
        };
        let mapping = mappings::find(all, &ctx.target, &Network::parse(written, home), home)?;
        Some((entry, mapping.test_networks.get(&ctx.target)?.clone()))
    };
    let fields = networks::fields(standby).into_iter();
    fields.filter_map(replaced).collect()
}

/// Fails if a test VM that is still to be created would get a network that is missing, or is production's.
pub(super) fn check(ctx: &TestContext) -> Result<(), Failure> {
    let target = &ctx.seen.target;
    let (Seen::Present(known), Seen::Present(standbys)) = (&target.test_networks, &target.vms)
    else {
        return Ok(());
    };
    let clusters = Vec::from_iter(ctx.seen.zone.iter().flat_map(|it| it.cluster_names()));
    let made = target.made.present();
    for (vm, standby) in standbys.iter().filter(|(vm, _)| ctx.vms.contains(vm)) {
        let wanted = of(ctx, vm, standby);
        let exists = made.is_some_and(|it| it.get(VM, &ctx.namespace, &ctx.copy(vm)).is_some());
        if exists || wanted.is_empty() {
            continue;
        }
        let fail = |cause: String| {
            let message = format!("Cannot test VM {vm}: {cause}. Then create a new TestFailover.");
            Err(Failure::new(TEST_NETWORK_INVALID, message))
        };
        if let Err(why) = mappings::check(&known.mappings[vm], &clusters) {
            return fail(format!("in its DRBDReplicationPolicy, {why}"));
        }
        for network in wanted.values().map(|it| Network::parse(it, "")) {
            let cluster = &ctx.target;
            if let Some(user) = known.in_production.get(&network) {
                return fail(format!(
                    "its test network {network} is a production network, which VM {user} on {cluster} uses. Name another in spec.networkMappings of the DRBDReplicationPolicy"
                ));
            }
            if known.missing.contains(&network) {
                return fail(format!(
                    "cluster {cluster} has no NetworkAttachmentDefinition {network}, its test network. Create it"
                ));
            }
        }
    }
    Ok(())
}

/// A sentence about the networks that the test VMs have beside the pod network, if they have any.
pub(super) fn attached(ctx: &TestContext) -> Option<String> {
    let made = ctx.seen.target.made.present()?.of(VM);
    let all = BTreeSet::from_iter(made.flat_map(networks::of).map(|it| it.to_string()));
    (!all.is_empty()).then(|| {
        format!(
            "The test VMs are also attached to {}, where no NetworkPolicy applies.",
            words::list(&Vec::from_iter(all))
        )
    })
}
