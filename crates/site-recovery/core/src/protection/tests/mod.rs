//! Decisions against a small world of two clusters that is a value: steps are applied to it, agents
//! and VMs move in it, and what must never happen is checked after every move.

mod bad_input;
mod bring_up;
mod dependencies;
mod flip;
mod health;
mod interrupted;
mod join;
mod lost_node;
mod lost_site;
mod lvms;
mod marks;
mod networks;
mod restored;
mod retire;
mod safety;
mod settings;
mod shared_storage;
mod source_first;
mod surroundings;
mod two_instances;
mod unprotect;
mod world;
