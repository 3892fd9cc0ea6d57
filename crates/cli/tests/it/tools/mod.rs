//! What must work on both engines: with `FARSHORE_ENGINE=kube` the API servers are real ones.

mod evacuate;
mod gather;
mod install;
mod kubeconfigs;
mod pgctl;
mod tsrctl;
mod wrong_input;
