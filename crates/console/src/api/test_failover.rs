//! The test failovers and drills of all engines.

use std::collections::BTreeMap;

use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::test_failover::NetworkIsolation;
use farshore_site_recovery_api::{ProtectionGroup, TestFailover};
use farshore_testudo_api::{DisasterDrill, DisasterInstance};
use farshore_workloads::points::Selection;
use farshore_workloads::propose::clean_up::CleanUp;
use farshore_workloads::propose::{Intent, Proposal, test};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::Plan;
use crate::error::{ApiError, Result};
use crate::hub::Kind;

/// A test failover.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Test {
    /// Seconds until the test is cleaned up automatically. Default: one hour.
    ttl_seconds: Option<i32>,
    /// Default: `Isolated`.
    network_isolation: Option<NetworkIsolation>,
    /// A recovery point to start instead of the present state.
    point: Option<String>,
}

/// A drill.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Drill {
    /// Maps protected namespaces to new ones for the drill. One that is left out gets its name with `-drill`.
    #[serde(default)]
    namespace_mapping: BTreeMap<String, String>,
    /// Default: `Isolated`.
    // Site Recovery's type has the same values, and the API's schemas can hold only one type of this name.
    network_isolation: Option<NetworkIsolation>,
    /// A recovery point to start instead of the last backups.
    point: Option<String>,
}

/// A test failover of an application.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApplicationTest {
    /// Seconds from the result until the copy is removed. Default: one hour.
    ttl_seconds: Option<i32>,
    /// Default: `Isolated`.
    network_isolation: Option<NetworkIsolation>,
}

/// The body of a request for a test.
pub trait Options {
    /// What the route's path names.
    type Workload: Kind + Send + Sync + 'static;

    /// Without the id.
    fn into_test(self) -> test::Test;
}

impl Options for Test {
    type Workload = ProtectionGroup;

    fn into_test(self) -> test::Test {
        test::Test {
            point: self.point.map(Selection::Named),
            no_isolation: self.network_isolation == Some(NetworkIsolation::None),
            ttl_seconds: self.ttl_seconds,
            ..test::Test::default()
        }
    }
}

impl Options for Drill {
    type Workload = DisasterInstance;

    fn into_test(self) -> test::Test {
        test::Test {
            point: self.point.map(Selection::Named),
            no_isolation: self.network_isolation == Some(NetworkIsolation::None),
            namespace_mapping: self.namespace_mapping,
            ..test::Test::default()
        }
    }
}

impl Options for ApplicationTest {
    type Workload = DRPlacementControl;

    fn into_test(self) -> test::Test {
        test::Test {
            no_isolation: self.network_isolation == Some(NetworkIsolation::None),
            ttl_seconds: self.ttl_seconds,
            ..test::Test::default()
        }
    }
}

async fn propose<O: Options>(call: &Call, options: O) -> Result<Proposal> {
    let mut asked = options.into_test();
    let (known, id) = Known::about::<O::Workload>(call).await?;
    let proposer = known.proposer(call);
    asked.id = id;
    let listings = asked.listings(proposer.objects);
    asked.sites = super::workload_cluster::read_for_testudo(call, proposer.objects, listings).await;
    Ok(proposer.propose(&Intent::Test(asked)).await)
}

pub async fn plan<O: Options>(call: Call, options: O) -> Result<Plan> {
    Ok(propose(&call, options).await?.into())
}

pub async fn start<O: Options>(call: Call, options: O) -> Result<Written> {
    operate::send(&call, propose(&call, options).await?).await
}

async fn clean_up<K: Kind + Send + Sync + 'static>(call: &Call) -> Result<Written> {
    let (known, id) = Known::about::<K>(call).await?;
    let intent = Intent::CleanUp(CleanUp { id });
    operate::send(call, known.proposer(call).propose(&intent).await).await
}

pub async fn end_of_group(call: Call) -> Result<Written> {
    let test: TestFailover = call.get().await?;
    let (name, group) = (call.name("name"), test.spec.protection_group_ref.name);
    if group != call.name("group") {
        let why = format!("Test failover {name} belongs to group {group}.");
        return Err(ApiError::not_found(why));
    }
    clean_up::<TestFailover>(&call).await
}

pub async fn end_drill(call: Call) -> Result<Written> {
    clean_up::<DisasterDrill>(&call).await
}

pub async fn end_of_application(call: Call) -> Result<Written> {
    clean_up::<DRTest>(&call).await
}
