//! Looks at the bytes behind a VM's claims.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use farshore_lab::objects::{items, text};
use farshore_lab::storage::{DISK_IMAGE, Volume};
use farshore_site_recovery_api::meta::labels::PROTECTION_REQUEST;
use farshore_site_recovery_api::names::frontend_pvc;
use serde_json::Value;

use super::{User, Vm};
use crate::guest::Verdict;
use crate::{kubevirt, persistent_state};

impl User<'_> {
    /// The bytes of the disk behind a claim: its volume, the image in it, or the backing disk of a frontend.
    pub async fn disk(&self, cluster: &str, namespace: &str, claim: &str) -> Result<Volume> {
        let (volume, is_filesystem) = match self.backing_claim(cluster, namespace, claim).await? {
            Some(backing) => self.volume(cluster, namespace, &backing).await?,
            None => self.volume(cluster, namespace, claim).await?,
        };
        Ok(if is_filesystem {
            kubevirt::image(&volume)
        } else {
            volume
        })
    }

    /// The volume of a claim, and whether it is a Filesystem one.
    async fn volume(&self, cluster: &str, namespace: &str, name: &str) -> Result<(Volume, bool)> {
        let claim = self
            .lab
            .objects(cluster, "PersistentVolumeClaim", namespace)
            .get(name)
            .await?;
        let volume = self
            .lab
            .storage
            .volume(cluster, text(&claim["spec"]["volumeName"]));
        let volume = volume.with_context(|| {
            format!("PersistentVolumeClaim {namespace}/{name} on {cluster} has no volume")
        })?;
        Ok((volume, claim["spec"]["volumeMode"] == "Filesystem"))
    }

    /// The backing claim of a claim that is a frontend.
    async fn backing_claim(
        &self,
        cluster: &str,
        namespace: &str,
        claim: &str,
    ) -> Result<Option<String>> {
        // Checking each of a thousand VMs must not read the resources of all.
        if !claim.ends_with(&frontend_pvc("")) {
            return Ok(None);
        }
        let claims = self
            .lab
            .objects(cluster, "PersistentVolumeClaim", namespace);
        let found = claims.get(claim).await.unwrap_or_default();
        let request = found["metadata"]["labels"][PROTECTION_REQUEST].as_str();
        let selector = request.map_or(String::new(), |name| format!("{PROTECTION_REQUEST}={name}"));
        let resources = self.lab.objects(cluster, "DRBDResource", namespace);
        let resources = resources.list(&selector).await;
        // A lab without a zone does not serve the kind.
        let resources = farshore_lab::simulators::absent_is_fine(resources)?.unwrap_or_default();
        let volumes = resources
            .iter()
            .flat_map(|resource| items(&resource["spec"]["volumes"]));
        let mut backing = volumes.map(|volume| text(&volume["pvcName"]));
        Ok(backing
            .find(|backing| frontend_pvc(backing) == claim)
            .map(Into::into))
    }

    /// The bytes of the TPM and EFI state that a VM would start with on a cluster.
    pub async fn state(&self, cluster: &str, vm: &Vm) -> Result<Volume> {
        let claim =
            kubevirt::state_claim(&self.lab.cluster(cluster).sim, &vm.namespace, &vm.name).await?;
        let claim = claim
            .with_context(|| format!("VM {} has no claim with its state on {cluster}", vm.key()))?;
        let Some(backing) = self.backing_claim(cluster, &vm.namespace, &claim).await? else {
            return Ok(self.volume(cluster, &vm.namespace, &claim).await?.0);
        };
        let (volume, _) = self.volume(cluster, &vm.namespace, &backing).await?;
        Ok(volume.file(DISK_IMAGE).unwrap_or(volume))
    }

    /// What each disk of a VM holds on a cluster, its state included, against what its guest was told is safe.
    pub async fn verify(&self, cluster: &str, vm: &Vm) -> Result<BTreeMap<String, Verdict>> {
        let machine = self
            .lab
            .objects(cluster, "VirtualMachine", &vm.namespace)
            .get(&vm.name)
            .await?;
        let (ledger, key, mut disks) = (self.lab.guests.ledger(), vm.key(), Vec::new());
        for (claim, _) in &vm.disks {
            let volume = self.disk(cluster, &vm.namespace, claim).await?;
            let disk = disk_name(&machine, claim)
                .with_context(|| format!("VM {key} on {cluster} has no disk for claim {claim}"))?;
            disks.push((disk, volume.blocks(), volume));
        }
        if ledger.last_acknowledged(&key, persistent_state::DISK) > 0 {
            disks.push((
                persistent_state::DISK,
                persistent_state::BLOCKS,
                self.state(cluster, vm).await?,
            ));
        }
        let verdict = |(disk, blocks, volume): (&str, u64, Volume)| {
            (
                disk.to_owned(),
                ledger.verify(&key, disk, |block| volume.read(block), blocks),
            )
        };
        Ok(disks.into_iter().map(verdict).collect())
    }
}

/// Name under which a VM knows the disk of a claim, replicated or not.
fn disk_name<'a>(machine: &'a Value, claim: &str) -> Option<&'a str> {
    let frontend = frontend_pvc(claim);
    let disk = items(&machine["spec"]["template"]["spec"]["volumes"]).find(|volume| {
        let used = [
            &volume["persistentVolumeClaim"]["claimName"],
            &volume["dataVolume"]["name"],
        ];
        used.into_iter()
            .any(|name| name == claim || *name == frontend)
    });
    disk?["name"].as_str()
}
