//! `kubectl dr create`.

use farshore_common::{Seen, conditions, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{RecoveryPlanSpec, condition};
use farshore_workloads::board::plans::named;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::new_plan::{Draft, NewPlan};
use farshore_workloads::propose::request::manifest;
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};

use super::context::Context;
use super::inventory::Inventory;
use crate::cluster::name;
use crate::commands::options::WaitOptions;
use crate::commands::proposals::manager;
use crate::commands::session::{Hub, title, unmet};
use crate::exit::Exit;
use crate::resources::by_cause;
use crate::setup::access::PLANS_NAMESPACE;
use crate::wait::{Line, line};
use crate::{output, rest};

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Write a recovery plan for all that is protected on a cluster; -n is the plan's namespace [default: dr-plans]
    Plan(CreatePlan),
}

#[derive(clap::Args)]
pub struct CreatePlan {
    /// Name of the plan; an existing plan is never changed
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,
    /// Cluster that runs the workloads
    #[arg(long, value_name = "CLUSTER", value_parser = name)]
    from: String,
    /// Cluster to recover them on [default: their standby]
    #[arg(long, value_name = "CLUSTER", value_parser = name)]
    to: Option<String>,
    /// Keep no copy on the sites; the plan then needs no Secrets, and is lost with the hub
    #[arg(long)]
    without_copies: bool,
    /// Print the preview and change nothing; with -o yaml, print the manifest
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl CreatePlan {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        if cx.scope.zone.is_some() {
            return Err(Exit::Usage.because("the plan covers all zones. Omit --zone"));
        }
        let (hub, inventory) = (&cx.hub, cx.read().await?);
        let Draft { spec, warnings } = self.draft(&inventory)?;
        for (kinds, cause) in by_cause(&inventory.resources.unread) {
            output::note(&format!("warning: some {kinds} may be left out: {cause}."));
        }
        for (why, ids) in &warnings {
            let names = words::list_by(ids, |id| inventory.reference(id));
            output::note(&format!("warning: {names}: {why}"));
        }
        if self.without_copies {
            output::note("warning: the plan is lost with the hub, because the sites keep no copy.");
        }
        let namespace = cx.scope.namespace().unwrap_or(PLANS_NAMESPACE);
        let metadata = json!({ "namespace": namespace, "name": self.name });
        let plan = manifest::<RecoveryPlan>(metadata, json!(spec));
        let preview = self.preview(&inventory, &spec);
        if self.dry_run {
            hub.print(&plan, &format!("{preview}\nNothing was changed."))?;
        } else {
            output::note(&preview);
        }
        check_secrets(hub, namespace, &spec).await?;
        let created = self.create(hub, namespace, &plan).await?;
        if self.dry_run {
            return Ok(());
        }
        let again = format!("status plan/{namespace}/{}", self.name);
        let poll = |plan: &RecoveryPlan| self.progress(plan);
        let created = hub.follow(created, self.waiting, &again, poll).await?;
        hub.done(&created, "created")
    }

    fn draft(&self, inventory: &Inventory) -> anyhow::Result<Draft> {
        anyhow::ensure!(
            inventory.resources.engines.contains(&Engine::Plans),
            "this hub has no recovery plans: install the chart plan-operator"
        );
        // The plan would silently lack the workloads of an engine that could not be read.
        inventory.ensure_complete()?;
        for cluster in std::iter::once(&self.from).chain(&self.to) {
            inventory.check_cluster(cluster)?;
        }
        let asked = NewPlan {
            from: &self.from,
            to: self.to.as_deref(),
            copied: !self.without_copies,
        };
        asked
            .draft(&inventory.resources, &inventory.board)
            .map_err(|why| Exit::Refused.because(why))
    }

    fn preview(&self, inventory: &Inventory, spec: &RecoveryPlanSpec) -> String {
        let mut lines = vec![format!(
            "Plan {} fails over from {} to {}. Its steps run in parallel:",
            self.name, spec.primary.name, spec.recovery.name
        )];
        for step in &spec.steps {
            let names = words::list_by(&named(step), |id| inventory.reference(id));
            lines.push(format!("- {}: {names}", step.name));
        }
        lines.join("\n")
    }

    /// It only creates, so the hub itself refuses to overwrite a plan.
    async fn create(
        &self,
        hub: &Hub,
        namespace: &str,
        plan: &Value,
    ) -> anyhow::Result<RecoveryPlan> {
        let dry_run = if self.dry_run { "&dryRun=All" } else { "" };
        let collection = rest::collection::<RecoveryPlan>(namespace);
        let path = format!("{collection}?fieldManager={}{dry_run}", manager(hub));
        match rest::create(&hub.cluster.client, &path, plan).await {
            Err(kube::Error::Api(status)) if status.code == 409 => {
                Err(Exit::Refused.because(format!(
                    "plan/{namespace}/{0} already exists, and was not changed. Choose another name, or run: kubectl -n {namespace} edit recoveryplan {0}",
                    self.name
                )))
            }
            created => Ok(rest::typed(created?)?),
        }
    }

    fn progress(&self, plan: &RecoveryPlan) -> (Vec<Line>, bool) {
        let all = plan.status.clone().unwrap_or_default().conditions;
        let mut wanted = vec![condition::READY];
        if !self.without_copies {
            wanted.push(condition::COPIED);
        }
        match wanted.iter().find(|it| !conditions::is_true(&all, it)) {
            Some(type_) => {
                let state = format!("Not {type_}");
                (vec![line(&title(plan), &state, unmet(&all, type_))], false)
            }
            None => (Vec::new(), true),
        }
    }
}

/// With a Secret missing, the plan would be Ready and yet be lost with the hub.
async fn check_secrets(hub: &Hub, namespace: &str, spec: &RecoveryPlanSpec) -> anyhow::Result<()> {
    for site in [&spec.primary, &spec.recovery] {
        let Some(secret) = &site.kubeconfig_secret_ref else {
            continue;
        };
        let (secret, site) = (&secret.name, &site.name);
        let path = rest::path::<Secret>(namespace, secret);
        match rest::seen(rest::get(&hub.cluster.client, &path).await) {
            Seen::Present(_) => {}
            Seen::Absent => {
                return Err(Exit::Refused.because(format!(
                    "the plan would be lost with the hub: Secret {namespace}/{secret}, with the kubeconfig of {site}, does not exist. Create it as in docs/install/plans.md#2-give-the-hub-access, or add --without-copies. Nothing was changed"
                )));
            }
            Seen::Unknown(cause) => output::note(&format!(
                "warning: cannot confirm that Secret {namespace}/{secret} exists: {cause}."
            )),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    fn drafted(manifests: &[Value], from: &str, to: Option<&str>) -> Result<Draft, String> {
        let all = inventory(manifests);
        let asked = NewPlan {
            from,
            to,
            copied: true,
        };
        asked.draft(&all.resources, &all.board)
    }

    #[test]
    fn each_workload_is_in_one_step_and_groups_stay_together() {
        let member = |name: &str| {
            let mut it = drpc(name);
            it["metadata"]["labels"] = json!({ "ramendr.openshift.io/global-vgr": "Global_1" });
            it
        };
        let mut all = group("shop", 1);
        all.extend([config(), instance("shop"), instance("a"), instance("b")]);
        all.push(disaster_group("both", &["a", "b"]));
        let mut solo = drpc("solo");
        solo["metadata"]["name"] = "solo.v2".into();
        all.extend([policy(), member("pay"), member("tax"), solo]);
        let spec = drafted(&all, "east", None).unwrap().spec;
        let steps = spec.steps.iter();
        let steps = Vec::from_iter(steps.map(|it| format!("{} {}", it.name, named(it).len())));
        assert_eq!(
            steps,
            ["shop 1", "both 1", "shop-2 1", "global-1 2", "solo-v2 1"]
        );
        assert_eq!(spec.recovery.kubeconfig_secret_ref.unwrap().name, "west");
    }

    #[test]
    fn what_is_left_out_or_in_another_plan_is_named() {
        let mut all = group("db", 2);
        all[1]["spec"]["members"] = json!([{ "protectionRequestRef": "vm-0" }]);
        all.extend([config(), instance("shop"), plan("night", "shop")]);
        let warnings = drafted(&all, "east", None).unwrap().warnings;
        assert_eq!(
            warnings["Left out: a VM fails over only with a group."],
            ["protectionrequests/dr-metro/vm-1"]
        );
        assert!(warnings.contains_key("Also in plan/dr-plans/night."));
    }

    #[test]
    fn no_plan_is_written_without_a_workload() {
        let all = [config(), instance("shop")];
        for (from, to) in [
            ("west", None),
            ("east", Some("north")),
            ("east", Some("east")),
        ] {
            assert!(drafted(&all, from, to).is_err(), "{from} {to:?}");
        }
    }
}
