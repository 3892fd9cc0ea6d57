//! The VRG in each store names the capture to restore from.

use std::time::Duration;

use farshore_common::Seen;
use farshore_common::words::list;
use farshore_ramen_api::conditions::CLUSTER_DATA_PROTECTED;

use super::super::{Pass, Step, upload};
use super::last_capture;
use crate::stored::{self, Stored};

/// Takes over the capture that the stores name, before a new primary overwrites their VRG.
pub(in crate::vrg) fn adopt(pass: &mut Pass) {
    let o = pass.o;
    let stored = stored::newest(&o.stores)
        .filter(|_| !o.has_restored_volumes() || (o.is_recovering() && o.run().is_none()));
    if let Some(capture) = stored.and_then(|stored| last_capture(stored.status()))
        && Some(capture) != last_capture(o.recorded())
    {
        let status = pass.captures();
        status.capture_to_recover_from = Some(capture.clone());
        status.progress.captured_plan.clear();
    }
}

/// Makes the VRG in each store name the last capture. Returns why that is not so yet.
pub(super) fn record(pass: &mut Pass) -> Option<String> {
    let o = pass.o;
    let contents = upload::contents(pass);
    let is_current = |(_, seen): &(String, Seen<Stored>)| {
        seen.present()
            .is_some_and(|stored| stored.digest() == contents.digest())
    };
    if o.stores.is_empty() || !o.stores.iter().all(is_current) {
        let uploaded = pass.report.current(CLUSTER_DATA_PROTECTED);
        return Some(
            match uploaded.filter(|uploaded| uploaded.reason == "UploadError") {
                Some(failed) => failed.message.clone(),
                None => "the PVs and PVCs are not in every S3 store yet".into(),
            },
        );
    }
    let last = last_capture(&pass.status);
    let behind = o.stores.iter().filter(
        |(_, seen)| !matches!(seen, Seen::Present(stored) if last_capture(stored.status()) == last),
    );
    let behind: Vec<String> = behind.map(|(profile, _)| profile.clone()).collect();
    if behind.is_empty() {
        return None;
    }
    pass.steps.extend(
        behind
            .iter()
            .map(|profile| Step::Store(profile.clone(), Box::new(contents.clone()))),
    );
    pass.look_again(Duration::ZERO);
    Some(match &o.last_error {
        Some(error) => error.to_string(),
        None => format!("the VRG in S3 profile {} is being updated", list(&behind)),
    })
}
