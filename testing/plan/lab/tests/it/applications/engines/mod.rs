//! What the manual tells a user of each engine to do.

mod ramen;
mod site_recovery;
mod testudo;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use farshore_lab::objects::{condition, text};
use farshore_plan_lab::CombinedLab;
use serde_json::{Value, json};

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

/// Runs each `kubectl --context C -n N create role NAME --verb=V --resource=R` of the findings, and the command after it that
/// binds the role. Returns the new objects.
async fn create_roles(lab: &CombinedLab, verdict: &Verdict) -> Result<Vec<Id>> {
    let said = verdict.findings.join(" ");
    let (words, mut granted) = (Vec::from_iter(said.split_whitespace()), Vec::new());
    for (at, command) in words.windows(9).enumerate() {
        let [
            "--context",
            site,
            "-n",
            namespace,
            "create",
            "role",
            name,
            verbs,
            resource,
        ] = *command
        else {
            continue;
        };
        let verbs = Vec::from_iter(verbs.trim_start_matches("--verb=").split(','));
        let resource = resource.trim_start_matches("--resource=");
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        let (home, account) = words[at..]
            .iter()
            .find_map(|it| it.strip_prefix("--serviceaccount=")?.split_once(':'))
            .with_context(|| format!("no command binds role {name}"))?;
        let (api, metadata) = (
            "rbac.authorization.k8s.io",
            json!({ "name": name, "namespace": namespace }),
        );
        let role = json!({
            "apiVersion": format!("{api}/v1"), "kind": "Role", "metadata": metadata,
            "rules": [{ "apiGroups": [group], "resources": [plural], "verbs": verbs }],
        });
        let account = account.trim_end_matches(['.', ';', ')']);
        let binding = json!({
            "apiVersion": format!("{api}/v1"), "kind": "RoleBinding", "metadata": metadata,
            "roleRef": { "apiGroup": api, "kind": "Role", "name": name },
            "subjects": [{ "kind": "ServiceAccount", "namespace": home, "name": account }],
        });
        granted.extend([Id::of(&role), Id::of(&binding)]);
        lab.lab.apply_each(site, &[role, binding]).await?;
    }
    Ok(granted)
}

fn is_true(object: &Value, kind: &str) -> bool {
    condition(object, kind)["status"] == "True"
}

/// Published charts spread three replicas over the nodes.
async fn start(engines: farshore_plan_lab::Engines) -> Result<CombinedLab> {
    let mut options = crate::options();
    options.nodes = if engines.site_recovery { 2 } else { 3 };
    // Published VMs are written for OpenShift, and most published charts name users that it refuses.
    if engines.site_recovery {
        options.platform = farshore_lab::scenario::openshift();
    }
    options.timings.guest_write = std::time::Duration::from_secs(5);
    CombinedLab::start(options, engines, Default::default(), Default::default()).await
}
