//! Site Recovery, by docs/site-recovery: all VMs of an input in one group, with their dependencies.

use anyhow::{Context, Result};
use farshore_lab::objects::{items, name_of, namespace_of};
use farshore_lab::topology::SITES;
use farshore_plan_lab::CombinedLab;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{Application, Data, Engine, Listing, Verdict, complaints, is_true};
use crate::applications::install::VM;

pub struct SiteRecovery(CombinedLab);

fn machines(app: &Application) -> Vec<Vm> {
    let machine = |manifest: &Value| {
        let volumes = items(&manifest["spec"]["template"]["spec"]["volumes"]);
        let claims = volumes.filter_map(|it| {
            let claim = it["persistentVolumeClaim"]["claimName"].as_str();
            claim.or(it["dataVolume"]["name"].as_str())
        });
        Vm {
            namespace: namespace_of(manifest).into(),
            name: name_of(manifest).into(),
            disks: claims.map(|it| (it.into(), 0)).collect(),
        }
    };
    app.of_kind(VM).map(machine).collect()
}

impl Engine for SiteRecovery {
    const NOTICE: u64 = 370;

    async fn start() -> Result<Self> {
        let lab = super::start(crate::VMS).await?;
        let user = lab.site_recovery_user()?;
        user.install_instancetypes().await?;
        // Published VMs are made for servers.
        let size = json!({ "cpu": "64", "memory": "512Gi" });
        for site in SITES {
            let nodes = lab.lab.objects(site, "Node", "");
            for node in nodes.list("").await? {
                let status = json!({ "capacity": size, "allocatable": size });
                nodes.merge_status(name_of(&node), status).await?;
            }
        }
        user.create_zone().await?;
        Ok(Self(lab))
    }

    fn lab(&self) -> &CombinedLab {
        &self.0
    }

    async fn protect(&self, app: &Application) -> Result<()> {
        let user = self.0.site_recovery_user()?;
        user.map_classes().await?;
        for vm in machines(app) {
            let request = user.protection_manifest(&vm, "east", "Online");
            user.apply("hub", &request).await?;
        }
        Ok(())
    }

    async fn verdict(&self, _: &Application) -> Result<Verdict> {
        let requests = self.0.site_recovery_user()?.hub("ProtectionRequest");
        let (mut is_protected, mut findings) = (true, Vec::new());
        for request in requests.list("").await? {
            let own = complaints(&request, &["Validated", "Protected", "Recoverable"]);
            let is_judged = is_true(&request, "Recoverable") || !own.is_empty();
            is_protected &= is_true(&request, "Protected") && is_judged;
            findings.extend(own);
        }
        Ok(Verdict {
            is_protected,
            findings,
        })
    }

    async fn begin_test(&self, app: &Application) -> Result<Vec<String>> {
        let user = self.0.site_recovery_user()?;
        let test = json!({ "metadata": { "name": app.name }, "spec": { "protectionGroupRef": { "name": app.name } } });
        user.create_group(&app.name, &machines(app)).await?;
        user.hub("TestFailover").create(test).await?;
        let status = user.test_in_phase(&app.name, TestPhase::Running).await?;
        Ok(vec![
            status.test_namespace.context("the test has no namespace")?,
        ])
    }

    async fn end_test(&self, app: &Application) -> Result<()> {
        let user = self.0.site_recovery_user()?;
        user.hub("TestFailover").delete(&app.name).await?;
        user.test_gone(&app.name).await
    }

    /// The guests write numbered blocks all the time.
    async fn data(&self, app: &Application, site: &str) -> Result<Data> {
        let (user, mut data) = (self.0.site_recovery_user()?, Data::new());
        for vm in machines(app) {
            for (disk, verdict) in user.verify(site, &vm).await? {
                let lost = format!("without the acknowledged writes {:?}", verdict.missing);
                data.insert(format!("{}/{disk}", vm.key()), lost);
            }
        }
        Ok(data)
    }

    async fn fail_over(&self, app: &Application, _: &Listing, to: &'static str) -> Result<()> {
        let user = self.0.site_recovery_user()?;
        user.fail_over(&format!("to-{to}"), &app.name, to).await?;
        Ok(())
    }
}
