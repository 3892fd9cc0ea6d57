//! Reports for auditors. [`Records`] holds what was read, and [`PeriodReport`] is computed from that. The report of one
//! operation or run ([`single`]) is one of its entries with the details and the evidence. Each becomes a [`Document`], which
//! only [`html`] turns into markup.

mod coverage;
mod csv;
pub mod document;
mod format;
pub mod html;
mod labels;
mod measured;
pub mod model;
mod operations;
mod pages;
mod period;
mod records;
pub mod single;

pub use crate::migrate::redacted;
pub use document::Document;
pub use format::Format;
pub use model::PeriodReport;
pub use records::Records;

/// The start of the period, unless the user chooses another.
pub const DEFAULT_SINCE: &str = "90d";
