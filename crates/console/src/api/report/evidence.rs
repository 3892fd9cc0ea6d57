//! Finds the object behind an operation, and seals it with a digest and the console's signature.

use aws_lc_rs::signature::KeyPair;
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest, TestFailover};
use farshore_testudo_api::{DisasterDrill, DisasterOperation};
use farshore_workloads::board::operations::{Details, OperationRecord};
use farshore_workloads::report::redacted;
use farshore_workloads::report::single::{Evidence, Proof};
use serde_json::Value;

use crate::api::Call;
use crate::error::{ApiError, Result};
use crate::hub::{self, Kind, sha256};

pub fn proof<'a>(call: &Call, objects: impl IntoIterator<Item = &'a Value>) -> Proof {
    let key = call.console.settings.report_key.as_ref();
    let seal = |text: &str| {
        let digest = sha256(text).into_iter().map(|byte| format!("{byte:02x}"));
        let signature = key.map(|key| BASE64_STANDARD.encode(key.sign(text.as_bytes())));
        (String::from_iter(digest), signature)
    };
    Proof::new(
        call.console.clock.time(),
        &call.hub().user,
        objects
            .into_iter()
            .map(|it| Evidence::of(it, seal))
            .collect(),
        key.map(|key| BASE64_STANDARD.encode(key.public_key())),
    )
}

/// The operation that the path names, among the objects of the kind with this plural, and its object.
pub async fn find(call: &Call, plural: &str) -> Result<(Details, Value)> {
    async fn of<K: OperationRecord + Kind>(call: &Call) -> Result<(Details, Value)> {
        let object = call
            .hub()
            .read(&hub::path::<K>(&call.namespace(), call.name("name"))?)
            .await?;
        let object = redacted(object);
        let details = hub::parse::<K>(object.clone())?.details();
        Ok((
            details
                .ok_or_else(|| ApiError::not_found("This object has no operation on record."))?,
            object,
        ))
    }
    match plural {
        "failoverrequests" => of::<FailoverRequest>(call).await,
        "testfailovers" => of::<TestFailover>(call).await,
        "restorerequests" => of::<RestoreRequest>(call).await,
        "disasteroperations" => of::<DisasterOperation>(call).await,
        "disasterdrills" => of::<DisasterDrill>(call).await,
        "drplacementcontrols" => of::<DRPlacementControl>(call).await,
        "drtests" => of::<DRTest>(call).await,
        _ => Err(ApiError::not_found(
            "The kind must be failoverrequests, testfailovers, restorerequests, disasteroperations, disasterdrills, drplacementcontrols or drtests.",
        )),
    }
}
