//! The words that the page and the CSV file share.

use farshore_common::words::moment;

use super::model::{ReportOperation, ReportTest};
use crate::board::rows::{Category, Exposure};

/// An id as `kubectl dr` takes it, such as `pg/dr-metro/shop`.
pub(super) fn reference(id: &str) -> String {
    let (plural, path) = id.split_once('/').unwrap_or((id, ""));
    let kind = match plural {
        "protectiongroups" => "pg",
        "protectionrequests" => "pr",
        "disasterinstances" => "di",
        "disastergroups" => "dg",
        "drplacementcontrols" => "drpc",
        "recoveryplans" => "plan",
        other => other.strip_suffix('s').unwrap_or(other),
    };
    format!("{kind}/{path}")
}

pub(super) fn references(ids: &[String]) -> String {
    Vec::from_iter(ids.iter().map(|id| reference(id))).join(", ")
}

pub(super) fn category(category: Category) -> &'static str {
    match category {
        Category::Verified => "Protected and verified",
        Category::NotVerified => "Protected, not verified",
        Category::AtRisk => "At risk",
        Category::NotProtected => "Not protected",
        Category::InOperation => "In operation",
    }
}

pub(super) fn exposure(exposure: &Exposure) -> String {
    match exposure {
        Exposure::Nothing => "None".into(),
        Exposure::Moments => "The writes in flight".into(),
        Exposure::Since { time } => format!("The writes after {}", moment(time.0)),
        Exposure::Everything => "All: no usable replica".into(),
        Exposure::Untold => "Not reported by the storage".into(),
        Exposure::Unknown => "Unknown".into(),
    }
}

pub(super) fn test_result(test: Option<&ReportTest>) -> &'static str {
    match test {
        None => "None on record",
        Some(test) if test.point_only => "Only a point was tested",
        Some(test) if !test.passed => "Failed",
        Some(test) if test.volumes_only => "Volumes only",
        Some(test) if test.powered_on => "Powered on",
        Some(test) if !test.changes.is_empty() => "Passed, changed since",
        Some(_) => "Passed",
    }
}

pub(super) const NOT_RECORDED: &str = "Not recorded";

/// Each approver with the step.
pub(super) fn approvers(operation: &ReportOperation) -> String {
    let all = operation.approvals.iter();
    let all = all.map(|it| format!("{} ({})", it.by.as_deref().unwrap_or(NOT_RECORDED), it.step));
    Vec::from_iter(all).join(", ")
}
