//! Carries out the actions of a flow.

use anyhow::{Context, Result};
use farshore_lab::objects::{items, text};
use farshore_lab::wait::eventually;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::State;
use farshore_plan_lab::plans::task;
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::steps::TIMEOUT;
use farshore_site_recovery_api::meta::annotations::{REPLACE_NODE, VERIFY};
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::flows::Action;
use super::lab::{Run, command};
use super::workloads::{DISK_MIB, members, new_vm};

impl Run {
    /// Carries them out in order, and then rests.
    pub async fn act(&self, actions: &[Action]) -> Result<()> {
        for action in actions {
            self.trace.event(&format!("{action:?}"));
            let done = Box::pin(self.act_once(*action)).await;
            done.with_context(|| format!("{action:?}"))?;
        }
        self.rest().await
    }

    fn awaits_approval(&self) -> bool {
        let states = self.states();
        let stored = states.model.all("hub", "RecoveryRun").cloned();
        let mut runs = stored.filter_map(|it| serde_json::from_value::<RecoveryRun>(it).ok());
        runs.any(|run| task(&run, "approval/go-live").is_ok_and(|it| it.state == State::Running))
    }

    async fn request(&self, vm: &Vm) -> Result<Value> {
        let requests = self.engines.site_recovery_user()?.hub("ProtectionRequest");
        Ok(requests.get(&vm.name).await?)
    }

    async fn patch(&self, kind: &str, name: &str, patch: Value) -> Result<()> {
        let objects = self.engines.site_recovery_user()?.hub(kind);
        objects.patch(name, patch).await?;
        Ok(())
    }

    /// Annotates a ProtectionRequest.
    pub async fn annotate(&self, name: &str, key: &str, value: &str) -> Result<()> {
        let patch = json!({ "metadata": { "annotations": { key: value } } });
        self.patch("ProtectionRequest", name, patch).await
    }

    async fn edit_volumes(&self, vm: &Vm, edit: impl FnOnce(&mut Vec<Value>)) -> Result<()> {
        let machines = self.engines.lab.objects("east", "VirtualMachine", GROUP);
        let machine = machines.get(&vm.name).await?;
        let mut volumes =
            Vec::from_iter(items(&machine["spec"]["template"]["spec"]["volumes"]).cloned());
        edit(&mut volumes);
        let patch = json!({ "spec": { "template": { "spec": { "volumes": volumes } } } });
        machines.patch(&vm.name, patch).await?;
        Ok(())
    }

    async fn act_once(&self, action: Action) -> Result<()> {
        let ([vm, second], lab) = (members(), &self.engines.lab);
        let user = || self.engines.site_recovery_user();
        match action {
            Action::Dr(words) => {
                let (ended, printed) = self.dr(&command(words), TIMEOUT).await;
                ended.with_context(|| printed.join("\n"))?;
            }
            Action::Rest => self.rest().await?,
            Action::AwaitApproval => {
                let asks = || async { Ok(self.awaits_approval().then_some(())) };
                eventually("the approval", asks).await?;
            }
            Action::CreateVm => user()?.create_vm("east", &new_vm()).await?,
            Action::DeleteRequest => user()?.delete_request(&vm.name).await?,
            Action::MoveReplica(site) => {
                let role = if site == "east" { "primary" } else { "standby" };
                let request = self.request(&vm).await?;
                let value = format!("{role}/{}", text(&request["status"]["nodes"][site]));
                self.annotate(&vm.name, REPLACE_NODE, &value).await?;
            }
            Action::AddDisk => {
                let larger = Vm::new(GROUP, &vm.name, 3, DISK_MIB);
                let name = &larger.disks[2].0;
                // The namespace comes first, and then the claims.
                user()?.apply("east", &larger.manifests()[3]).await?;
                let volume =
                    json!({ "name": name, "persistentVolumeClaim": { "claimName": name } });
                self.edit_volumes(&vm, |all| all.push(volume)).await?;
            }
            Action::RemoveDisk => self.edit_volumes(&vm, |all| all.truncate(1)).await?,
            Action::ResizeDisk => {
                let size = format!("{}Mi", 2 * DISK_MIB);
                let patch = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
                let claims = lab.objects("east", "PersistentVolumeClaim", GROUP);
                claims.patch(&vm.disks[0].0, patch).await?;
            }
            Action::RestartVm => {
                let instances = lab.objects("east", "VirtualMachineInstance", GROUP);
                instances.delete(&vm.name).await?;
            }
            Action::Pause(paused) => {
                let patch = json!({ "spec": { "paused": paused } });
                self.patch("ProtectionRequest", &vm.name, patch).await?;
            }
            Action::Verify => self.annotate(&vm.name, VERIFY, "true").await?,
            Action::Drain(site) => {
                let request = self.request(&vm).await?;
                let node = text(&request["status"]["nodes"][site]);
                let drained = Box::pin(user()?.drain(site, node)).await;
                self.rest().await?;
                user()?.cordon(site, node, false).await?;
                drained?;
            }
            Action::EditGroup => {
                let members = json!([
                    { "protectionRequestRef": vm.name, "startOrder": 1 },
                    { "protectionRequestRef": second.name, "startOrder": 2 },
                ]);
                let patch = json!({ "spec": { "members": members } });
                self.patch("ProtectionGroup", GROUP, patch).await?;
            }
            Action::Link(up) => user()?.lab.drbd.link(up),
            Action::BlockDisk(blocks) => {
                let port = self.request(&vm).await?["status"]["volumes"][1]["port"].clone();
                let port: u16 = serde_json::from_value(port)?;
                user()?.lab.drbd.block_ports(blocks.then_some(port..=port));
            }
            Action::Operate(kind) => {
                let testudo = self.engines.testudo_user()?;
                Box::pin(testudo.operate(SHOP, kind, json!({}))).await?;
            }
        }
        Ok(())
    }
}
