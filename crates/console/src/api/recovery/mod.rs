//! Recovery plans and their runs. The plan operator's webhook decides who may start and approve a run.

mod answers;
pub mod dry_run;
mod edit;
pub mod editor;
pub(super) mod engine_checks;
mod manifest;
mod refusal;
pub mod run;
pub mod start;
