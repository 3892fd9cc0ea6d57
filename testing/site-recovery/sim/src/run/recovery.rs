//! A world in which nothing is broken any more is well again, if need be with the help that its messages advise; then it is
//! quiet, and can do everything once more.

use farshore_api::ProtectionRequest;
use farshore_api::meta::annotations;
use farshore_lab::lab::CLUSTERS;
use farshore_lab::measure::Marks;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::people::{KEY, KEYS};
use super::{HELP, LISTEN, SETTLE, Stuck, World, stuck};
use crate::model::{key, text};
use crate::schedule::Group;

impl World<'_> {
    /// Nothing is broken any more: all requests end, and all groups are well, if need be with the
    /// help that the messages advise.
    pub(super) async fn recover(&self) -> Result<(), Stuck> {
        let ends = self
            .until("the end of all failovers", || async {
                Ok(self.checker.open().is_empty())
            })
            .await;
        if ends.is_err() {
            return Err(stuck("ends", self.checker.open().join("; ")));
        }
        self.until(
            "the end of all tests, with nothing left of them",
            || async { Ok(self.checker.tests().is_empty()) },
        )
        .await
        .map_err(|_| stuck("ends", self.checker.tests().join("; ")))?;
        for group in &self.stem.groups {
            self.recover_group(group).await?;
            self.verify(group).await?;
            self.has_its_secret(group).await?;
        }
        Ok(())
    }

    /// What a VM refers to, and is to be copied with it, is on the other side too. Who changed a VM on the side that it was
    /// just leaving changed its standby.
    async fn has_its_secret(&self, group: &Group) -> Result<(), Stuck> {
        let copied = |r: &&Value| {
            text(r, "/spec/vmNamespace") == group.name
                && r["spec"]["copyDependencies"] == json!(true)
        };
        let requests = self.checker.objects("hub", "ProtectionRequest");
        let Some(request) = requests.iter().find(copied) else {
            return Ok(());
        };
        let source = text(request, "/spec/sourceCluster");
        let secrets = |cluster: &str| -> Api<Secret> {
            Api::namespaced(self.lab.cluster(cluster).admin.clone(), &group.name)
        };
        let machines = self.user.machines(source, &group.name);
        let machine = machines.get(text(request, "/spec/vmName")).await;
        let volumes = machine.map_err(|e| stuck("converges", e))?.data;
        let volumes = volumes.pointer("/spec/template/spec/volumes").cloned();
        let named = volumes.is_some_and(|v| v.to_string().contains(KEYS));
        let there = secrets(source).get_opt(KEYS).await;
        if !named || there.map_err(|e| stuck("converges", e))?.is_none() {
            return Ok(());
        }
        let other = crate::schedule::other(source);
        self.until(&format!("Secret {KEYS} on {other}"), || async {
            let copy = secrets(other).get_opt(KEYS).await?;
            let data = copy.and_then(|s| s.data).unwrap_or_default();
            Ok(data.get("key").is_some_and(|k| k.0 == KEY.as_bytes()))
        })
        .await
    }

    async fn recover_group(&self, group: &Group) -> Result<(), Stuck> {
        let what = format!("group {} being well", group.name);
        for help in 0..=HELP {
            let Err(why) = self
                .until(&what, || async { Ok(self.well(group, None)) })
                .await
            else {
                return Ok(());
            };
            if help < HELP && self.settle_splits().await {
                continue;
            }
            let target = self.resumable(group);
            let Some(target) = target.filter(|_| help < HELP) else {
                return Err(stuck(
                    "converges",
                    format!("{}; {}", why.text, self.report(group).await),
                ));
            };
            let name = format!("help-{}-{help}", group.name);
            self.trace
                .did(&format!("a person helps: {name} to {target}"));
            let manifest = self.user.failover_manifest(&name, &group.name, &target);
            self.insist("hub", &manifest).await?;
            self.until("the end of a helping failover", || async {
                Ok(self.checker.open().is_empty())
            })
            .await?;
        }
        Ok(())
    }

    /// Where the last failover of a group says that a new request would carry it on. One that says nothing of
    /// the kind leaves a group that gets well by itself.
    fn resumable(&self, group: &Group) -> Option<String> {
        let requests = self.checker.objects("hub", "FailoverRequest");
        let withdrawn = self.checker.withdrawn();
        // A request that never had the lock did nothing, and knows nothing.
        let worked = |f: &&Value| {
            text(f, "/spec/protectionGroupRef/name") == group.name
                && f["status"]["lock"].is_object()
        };
        let ended = |f: &&Value| text(f, "/status/completionTime").to_owned();
        let all = requests.iter().chain(&withdrawn);
        let last = all.filter(worked).max_by_key(ended)?;
        if !withdrawn.contains(last) {
            let resumable = last["status"]["resumable"] == json!(true);
            return resumable.then(|| text(last, "/spec/targetCluster").to_owned());
        }
        // A person deleted it, and its advice with it; the members tell where they are. Those that were moved
        // although others were not show the way.
        let requests = self.checker.objects("hub", "ProtectionRequest");
        let mut sources = requests
            .iter()
            .filter(|r| text(r, "/spec/vmNamespace") == group.name)
            .map(|r| text(r, "/spec/sourceCluster").to_owned());
        let first = sources.next()?;
        let moved = sources.find(|s| *s != first);
        Some(moved.unwrap_or(first))
    }

    /// What a person would look at.
    pub(super) async fn report(&self, group: &Group) -> String {
        let mut told = Vec::new();
        let kinds = [
            "ProtectionGroup",
            "ProtectionRequest",
            "FailoverRequest",
            "DRBDResource",
        ];
        for cluster in CLUSTERS {
            for kind in kinds {
                for object in self.checker.objects(cluster, kind) {
                    let status = &object["status"];
                    let brief = json!({
                        "desired": object["spec"]["desiredState"], "source": object["spec"]["sourceCluster"],
                        "role": object["spec"]["role"], "epoch": object["spec"]["roleEpoch"],
                        "state": status["state"], "phase": status["phase"], "current": status["currentState"],
                        "is": status["role"], "isEpoch": status["roleEpoch"], "connection": status["connectionState"],
                        "disk": status["diskState"], "message": status["message"],
                        "not": status["conditions"].as_array().into_iter().flatten()
                            .filter(|c| c["status"] != "True").map(|c| format!("{}={} {}: {}",
                                text(c, "/type"), text(c, "/status"), text(c, "/reason"), text(c, "/message")))
                            .collect::<Vec<_>>(),
                    });
                    let fields = brief.as_object().into_iter().flatten();
                    let said: Vec<String> = fields
                        .filter(|(_, v)| !v.is_null() && **v != json!([]))
                        .map(|(k, v)| format!("{k}={v}"))
                        .collect();
                    told.push(format!(
                        "\n    {cluster} {kind} {} {}",
                        key(&object),
                        said.join(" ")
                    ));
                }
            }
        }
        for vm in group.machines() {
            told.push(format!(
                "\n    {} runs on {:?}",
                vm.key(),
                self.lab.guests.places(&vm.key())
            ));
        }
        told.concat()
    }

    /// Both sides of a VM have written: a person keeps the one that has it now. Tells whether there was one.
    pub(super) async fn settle_splits(&self) -> bool {
        let mut settled = false;
        let requests: Api<ProtectionRequest> = self.user.api();
        for request in self.checker.objects("hub", "ProtectionRequest") {
            let conditions = request["status"]["conditions"].as_array();
            let split = |c: &Value| c["type"] == "SplitBrain" && c["status"] == "True";
            if !conditions.into_iter().flatten().any(split) {
                continue;
            }
            let (name, keep) = (
                text(&request, "/metadata/name"),
                text(&request, "/spec/sourceCluster"),
            );
            self.trace.did(&format!("a person keeps {name} of {keep}"));
            let choice = json!({ "metadata": { "annotations": { annotations::RESOLVE_SPLIT_BRAIN: keep } } });
            let choice = Patch::Merge(choice);
            let _ = requests.patch(name, &PatchParams::default(), &choice).await;
            settled = true;
        }
        settled
    }

    /// Nothing that was acknowledged is missing where the group runs.
    pub(super) async fn verify(&self, group: &Group) -> Result<(), Stuck> {
        if self.checker.was_left_behind(&group.name) {
            return Ok(());
        }
        for vm in group.machines() {
            let places = self.lab.guests.places(&vm.key());
            let Some(place) = places.first() else {
                return Err(stuck("converges", format!("{} runs nowhere", vm.key())));
            };
            let verdicts = self.user.verify(place, &vm).await;
            for (disk, verdict) in verdicts.map_err(|e| stuck("verifies", format!("{e:#}")))? {
                if !verdict.is_whole() {
                    let text = format!("{} {disk} on {place}: {verdict:?}", vm.key());
                    return Err(stuck("no-loss", text));
                }
            }
        }
        Ok(())
    }

    /// A world that is well soon writes nothing.
    pub(super) async fn quiet(&self) -> Result<(), Stuck> {
        let settled = Instant::now() + SETTLE;
        let (mut since, mut marks) = (Instant::now(), Marks::now(self.lab));
        while since.elapsed() < SETTLE {
            tokio::time::sleep(LISTEN).await;
            let writes = marks.writes(self.lab);
            if writes.is_empty() {
                continue;
            }
            (since, marks) = (Instant::now(), Marks::now(self.lab));
            if since > settled {
                let text = format!(
                    "{} s after all was well: {writes:?}",
                    (since - settled + SETTLE).as_secs()
                );
                return Err(stuck("quiet", text));
            }
        }
        Ok(())
    }

    /// Each group can still be moved.
    pub(super) async fn prove(&self) -> Result<(), Stuck> {
        for group in &self.stem.groups {
            let vms = group.machines();
            let places = vms.first().map(|vm| self.lab.guests.places(&vm.key()));
            let from = places.and_then(|p| p.first().cloned()).unwrap_or_default();
            let target = crate::schedule::other(&from);
            let name = format!("proof-{}", group.name);
            self.trace.did(&format!("proof: {name} to {target}"));
            let manifest = self.user.failover_manifest(&name, &group.name, target);
            self.insist("hub", &manifest).await?;
            self.until("the end of the proof", || async {
                Ok(self.checker.open().is_empty())
            })
            .await?;
            let place = format!("{}/{name}", self.user.namespace());
            let request = self.checker.object("hub", "FailoverRequest", &place);
            let request = request.unwrap_or_default();
            if text(&request, "/status/state") != "Completed" {
                let text = format!(
                    "with nothing broken, {name} ended {}: {}",
                    text(&request, "/status/state"),
                    text(&request, "/status/message")
                );
                return Err(stuck("proof", text));
            }
            self.until("the moved group being well", || async {
                Ok(self.well(group, Some(target)))
            })
            .await?;
            self.verify(group).await?;
        }
        Ok(())
    }
}
