//! What the manual tells a user of each engine to do.

mod ramen;
mod site_recovery;
mod testudo;

use std::collections::BTreeMap;

use anyhow::Result;
use farshore_lab::objects::{condition, text};
use farshore_plan_lab::CombinedLab;
use serde_json::Value;

use super::cluster::Id;
use super::install::Application;
use super::judge::Listing;
pub use ramen::Ramen;
pub use site_recovery::SiteRecovery;
pub use testudo::Testudo;

/// What the hub reports of an application.
pub struct Verdict {
    pub is_protected: bool,
    /// The messages of the conditions that are not as they should be.
    pub findings: Vec<String>,
}

/// What tells the data in each volume from any other.
pub type Data = BTreeMap<String, String>;

pub trait Engine: Sized {
    /// Seconds in which it notices any change after a sync.
    const NOTICE: u64;

    /// Starts a lab, and pairs its sites.
    async fn start() -> Result<Self>;
    fn lab(&self) -> &CombinedLab;
    /// A StorageClass that the engine can protect, with the name of this one.
    fn storage_class(&self, _site: &str, class: &Value) -> Value {
        class.clone()
    }
    async fn protect(&self, app: &Application) -> Result<()>;
    /// Does now what a schedule would do.
    async fn sync(&self, _app: &Application) -> Result<()> {
        Ok(())
    }
    /// Grants the permissions that the hub's messages ask for, and returns the new objects.
    async fn grant(&self, _app: &Application) -> Result<Vec<Id>> {
        Ok(Vec::new())
    }
    async fn verdict(&self, app: &Application) -> Result<Verdict>;
    /// Starts a test on west, and returns its namespaces: none if the engine has no test.
    async fn begin_test(&self, app: &Application) -> Result<Vec<String>>;
    async fn end_test(&self, app: &Application) -> Result<()>;
    /// Writes into the volumes on a site, unless something does so already.
    fn write(&self, _app: &Application, _site: &str) {}
    async fn data(&self, app: &Application, site: &str) -> Result<Data>;
    /// A planned failover. `primary` has the objects on the other site.
    async fn fail_over(&self, app: &Application, primary: &Listing, to: &'static str)
    -> Result<()>;
    /// Makes the former primary the standby.
    async fn protect_again(&self, _app: &Application) -> Result<()> {
        Ok(())
    }
}

/// The messages of those of these conditions that an object has, and that are not True.
fn complaints(object: &Value, conditions: &[&str]) -> Vec<String> {
    let all = conditions.iter().map(|it| condition(object, it));
    let bad = all.filter(|it| it.is_object() && it["status"] != "True");
    let line = |it: &Value| {
        let [kind, reason, message] = ["type", "reason", "message"].map(|key| text(&it[key]));
        format!("not {kind} ({reason}): {message}")
    };
    bad.map(line).collect()
}

fn is_true(object: &Value, kind: &str) -> bool {
    condition(object, kind)["status"] == "True"
}

/// Published charts spread three replicas over the nodes.
async fn start(engines: farshore_plan_lab::Engines) -> Result<CombinedLab> {
    let mut options = crate::options();
    options.nodes = if engines.site_recovery { 2 } else { 3 };
    options.timings.guest_write = std::time::Duration::from_secs(5);
    CombinedLab::start(options, engines, Default::default(), Default::default()).await
}
