//! Where a ResourceSync records the objects that it has restored.

use farshore_testudo_api::names;
use farshore_testudo_core::sync::follow::Record;

use crate::Context;

pub(crate) fn record_name(sync: &str) -> String {
    names::label(&format!("objects-{sync}"))
}

/// An empty one if it is gone or damaged: then nothing is deleted.
pub(crate) async fn read_record(cx: &Context, sync: &str) -> crate::Result<Record> {
    let record = cx.record::<Record>(&record_name(sync), "record").await?;
    Ok(record.unwrap_or_default())
}
