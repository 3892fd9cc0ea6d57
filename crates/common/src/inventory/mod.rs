//! Carried, or named: what a workload has on its site, compared with what it would have on the other.
//!
//! No engine lists the kinds that matter. Every kind that discovery lists and that may be read counts, unless
//! [the table](Rules) knows that it is derived or belongs to a site. An engine removes what it carries, and reports the rest.
//!
//! | module | job |
//! | --- | --- |
//! | `rules` | the table of kinds, and its extension by users |
//! | `discovery` | the kinds of a cluster, and which of them a credential may list |
//! | `item`, `labels`, `links` | what is kept of an object, and what it refers to |
//! | `members` | the objects that belong to a workload |
//! | `compare` | the differences, their acceptance and their message |
//! | `deletion` | the leftovers that go with a deleted owner |

mod compare;
mod deletion;
mod discovery;
mod id;
mod item;
mod labels;
mod links;
mod members;
mod rules;
#[cfg(test)]
mod tests;

pub use compare::{ACCEPT, Difference, Entry, OBJECTS_NOT_CARRIED, State, is_accepted, problem};
pub(crate) use compare::{accept_command, accept_patterns};
pub use deletion::{Leftover, deletion_order};
pub use discovery::{Discovery, Resource};
pub use id::Id;
pub use item::{Item, content};
pub use labels::Labels;
pub use members::{Inventory, Site};
pub use rules::{Class, HeldField, Rule, Rules};
