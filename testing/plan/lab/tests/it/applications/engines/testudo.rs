//! Testudo, by docs/testudo. It has no schedule here: each sync is asked for.

use anyhow::{Result, ensure};
use farshore_common::names::derived;
use farshore_lab::objects::text;
use farshore_plan_lab::CombinedLab;
use farshore_testudo_lab::state_of;
use serde_json::{Value, json};

use super::{Application, Data, Engine, Id, Listing, Verdict, complaints, is_true};

const INSTANCE: &str = "DisasterInstance";

pub struct Testudo(CombinedLab);

impl Testudo {
    async fn operate(&self, app: &Application, operation: &str, more: Value) -> Result<()> {
        let user = self.0.testudo_user()?;
        let status = user
            .ended(&user.begin(&app.name, operation, more).await?)
            .await?;
        ensure!(
            state_of(&status) == "Completed",
            "{}",
            text(&status["message"])
        );
        Ok(())
    }
}

impl Engine for Testudo {
    const NOTICE: u64 = 100;

    async fn start() -> Result<Self> {
        let lab = super::start(crate::TESTUDO).await?;
        lab.testudo_user()?.register().await?;
        // Its role has only the well-known kinds. It names the others.
        lab.testudo_user()?.testudo.allow_forbidden(true);
        Ok(Self(lab))
    }

    fn lab(&self) -> &CombinedLab {
        &self.0
    }

    async fn protect(&self, app: &Application) -> Result<()> {
        let spec = json!({ "namespaces": app.namespaces });
        self.0.testudo_user()?.sync_only_on_request().await?;
        self.0
            .testudo_user()?
            .create_instance(&app.name, spec)
            .await?;
        Ok(())
    }

    async fn sync(&self, app: &Application) -> Result<()> {
        // The verdict reports a sync that fails.
        let user = self.0.testudo_user()?;
        let operation = user.begin(&app.name, "synconce", json!({})).await?;
        user.ended(&operation).await.map(drop)
    }

    async fn grant(&self, app: &Application) -> Result<Vec<Id>> {
        super::create_roles(&self.0, &self.verdict(app).await?).await
    }

    async fn verdict(&self, app: &Application) -> Result<Verdict> {
        let instance = self.0.testudo_user()?.hub(INSTANCE).get(&app.name).await?;
        let (status, mut findings) = (&instance["status"], complaints(&instance, &["Recoverable"]));
        let state = state_of(status);
        if state != "Protected" {
            findings.push(format!("{state}: {}", text(&status["message"])));
        }
        let is_judged = is_true(&instance, "Recoverable") || !findings.is_empty();
        Ok(Verdict {
            is_protected: state == "Protected" && is_judged,
            findings,
        })
    }

    async fn begin_test(&self, app: &Application) -> Result<Vec<String>> {
        let user = self.0.testudo_user()?;
        let copies = Vec::from_iter(app.namespaces.iter().map(|it| derived(it, "-drill", 63)));
        let mapping = Value::from_iter(app.namespaces.iter().cloned().zip(copies.clone()));
        let spec =
            json!({ "instanceName": app.name, "namespaceMapping": mapping, "confirmed": true });
        user.create("DisasterDrill", &app.name, spec).await?;
        let ended = |status: &Value| matches!(state_of(status), "Completed" | "Failed");
        let status = user.until("DisasterDrill", &app.name, ended).await?;
        ensure!(
            state_of(&status) == "Completed",
            "{}",
            text(&status["message"])
        );
        Ok(copies)
    }

    async fn end_test(&self, app: &Application) -> Result<()> {
        self.0
            .testudo_user()?
            .delete("DisasterDrill", &app.name)
            .await
    }

    fn write(&self, app: &Application, site: &str) {
        let (apps, now) = (&self.0.lab.cluster(site).sim.apps, self.0.lab.clock.now());
        for namespace in &app.namespaces {
            for (claim, volume) in apps.iter().flat_map(|it| it.claims(namespace)) {
                volume.write("written", format!("{namespace}/{claim} at {now}"), now);
            }
        }
    }

    async fn data(&self, app: &Application, site: &str) -> Result<Data> {
        let mut data = Data::new();
        for namespace in &app.namespaces {
            for (claim, files) in self.0.testudo_user()?.files(site, namespace) {
                data.insert(format!("{namespace}/{claim}"), files.to_string());
            }
        }
        Ok(data)
    }

    async fn fail_over(&self, app: &Application, _: &Listing, _: &'static str) -> Result<()> {
        self.operate(app, "failover", json!({})).await
    }

    async fn protect_again(&self, app: &Application) -> Result<()> {
        self.operate(app, "reprotect", json!({})).await
    }
}
