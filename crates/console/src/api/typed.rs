//! Reads what was typed into a form, so that the pages need no parser of their own.

use farshore_common::time;
use farshore_workloads::response_types;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::error::{ApiError, Result};

/// The text of a field.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Typed {
    text: String,
}

response_types! {
    /// The length that a text means.
    pub struct TypedDuration {
        seconds: i64,
    }

    /// The time that a text means now.
    pub struct TypedTime {
        time: Time,
    }
}

pub async fn duration(_: Call, Typed { text }: Typed) -> Result<TypedDuration> {
    match time::signed_duration(&text) {
        Ok(length) => Ok(TypedDuration {
            seconds: length.as_secs(),
        }),
        Err(why) => Err(ApiError::invalid(format!("Cannot use {text:?}: {why}."))),
    }
}

pub async fn past(call: Call, Typed { text }: Typed) -> Result<TypedTime> {
    match time::past(&text, call.console.clock.now()) {
        Ok(time) => Ok(TypedTime { time: Time(time) }),
        Err(why) => Err(ApiError::invalid(format!("Cannot use {text:?}: {why}."))),
    }
}
