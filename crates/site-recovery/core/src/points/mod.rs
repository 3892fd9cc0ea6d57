//! Recovery points: snapshots of a standby's disks, which its own site takes, records and expires.
//!
//! | module | what |
//! | --- | --- |
//! | [`record`] | what a site stores |
//! | [`site`] | which points a site begins, keeps and expires |
//! | `taking` | one point, from its first snapshot to its result |
//! | `moment` | when the snapshots of a VM show one moment |
//! | `report` | the status of the hub's group |

pub mod contents;
pub(crate) mod moment;
pub mod record;
pub(crate) mod report;
pub mod settings;
pub mod site;
mod taking;
#[cfg(test)]
mod tests;
pub mod work;
