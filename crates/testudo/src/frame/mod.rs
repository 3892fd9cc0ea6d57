//! What all reconcilers share. Requests, watches and the controller are compiled once, for objects of any kind; a kind adds
//! only its own decoding.

mod connections;
mod context;
mod controller;
mod head;
mod objects;
mod readers;
mod requests;
mod watches;

pub(crate) use connections::kubeconfig;
pub(crate) use context::{Context, Own, Remote};
pub(crate) use controller::{Controller, run};
