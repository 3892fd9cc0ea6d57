//! Recovery plans and their runs. The plan operator's webhook decides who may start and approve a run.

pub mod dry_run;
mod edit;
pub mod editor;
mod manifest;
mod refusal;
pub mod run;
pub mod start;
