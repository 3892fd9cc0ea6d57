//! What the owner of a VM does to it: `virtctl`, and a shutdown from within the guest.

use anyhow::{Result, bail, ensure};
use farshore_lab::objects::{items, text};
use serde_json::json;

use super::{User, Vm};
use crate::kubevirt::{ended, run_strategy};

/// A command of `virtctl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Virtctl {
    /// `virtctl start`.
    Start,
    /// `virtctl stop`.
    Stop,
    /// `virtctl restart`.
    Restart,
    /// `virtctl stop --force --grace-period=0`.
    ForceStop,
}

impl User<'_> {
    /// Writes what KubeVirt's API writes for a command, or fails as that does.
    pub async fn virtctl(&self, cluster: &str, vm: &Vm, command: Virtctl) -> Result<()> {
        let objects = |kind| self.lab.objects(cluster, kind, &vm.namespace);
        let (machines, instances) = (objects("VirtualMachine"), objects("VirtualMachineInstance"));
        let (machine, instance) = (
            machines.get(&vm.name).await?,
            instances.get(&vm.name).await?,
        );
        ensure!(
            machine.is_object(),
            "VM {} does not exist on {cluster}",
            vm.key()
        );
        let active = instance.is_object()
            && !matches!(text(&instance["status"]["phase"]), "Failed" | "Succeeded");
        if command == Virtctl::ForceStop && active {
            instances
                .patch(
                    &vm.name,
                    json!({ "spec": { "terminationGracePeriodSeconds": 0 } }),
                )
                .await?;
        }
        let (start, stop) = (
            json!({ "action": "Start" }),
            json!({ "action": "Stop", "uid": instance["metadata"]["uid"] }),
        );
        let spec = &machine["spec"];
        let set_running = |running: bool| {
            let spec = match spec["runStrategy"].is_null() {
                true => json!({ "running": running }),
                false => json!({ "runStrategy": if running { "Always" } else { "Halted" } }),
            };
            let machines = &machines;
            async move {
                Ok(machines
                    .patch(&vm.name, json!({ "spec": spec }))
                    .await
                    .map(drop)?)
            }
        };
        let requests = match (command, run_strategy(spec)) {
            (Virtctl::Start, _) if active => bail!("VM is already running"),
            (Virtctl::Start, "Halted") => return set_running(true).await,
            (Virtctl::Start, "Manual" | "RerunOnFailure") if instance.is_null() => vec![start],
            (Virtctl::Start, "Manual" | "RerunOnFailure") => vec![stop, start],
            (Virtctl::Start, strategy) => {
                bail!("{strategy} does not support manual start requests")
            }
            (Virtctl::Restart, strategy @ ("Halted" | "Once")) => {
                bail!("{strategy} does not support manual restart requests")
            }
            (Virtctl::Stop | Virtctl::ForceStop, "Always" | "Once") => {
                return set_running(false).await;
            }
            _ if !active => bail!("VM is not running"),
            (Virtctl::Restart, _) => vec![stop, start],
            (Virtctl::Stop, "Halted") => {
                bail!("Halted only supports manual stop requests with a shorter graceperiod")
            }
            _ => vec![stop],
        };
        let stops = matches!(command, Virtctl::Stop | Virtctl::ForceStop);
        let pending = items(&machine["status"]["stateChangeRequests"]).len() > 0;
        ensure!(
            stops || !pending,
            "unable to complete request: stop/start already underway"
        );
        machines
            .merge_status(&vm.name, json!({ "stateChangeRequests": requests }))
            .await?;
        Ok(())
    }

    /// The guest powers itself off.
    pub async fn shut_down_guest(&self, cluster: &str, vm: &Vm) -> Result<()> {
        self.end_guest(cluster, vm, "Succeeded").await
    }

    /// The guest's process dies.
    pub async fn crash_guest(&self, cluster: &str, vm: &Vm) -> Result<()> {
        self.end_guest(cluster, vm, "Failed").await
    }

    async fn end_guest(&self, cluster: &str, vm: &Vm, phase: &str) -> Result<()> {
        let places = self.lab.guests.places(&vm.key());
        ensure!(
            places.iter().any(|place| place == cluster),
            "VM {} does not run on {cluster}",
            vm.key()
        );
        self.lab.guests.stop(cluster, &vm.key()).await;
        let instances = self
            .lab
            .objects(cluster, "VirtualMachineInstance", &vm.namespace);
        instances
            .patch(&vm.name, json!({ "status": ended(phase) }))
            .await?;
        Ok(())
    }
}
