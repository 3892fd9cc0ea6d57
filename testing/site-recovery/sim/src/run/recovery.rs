//! The end of a run. Without faults the zone becomes healthy, if necessary with the fixes that its messages name. Then it
//! writes nothing, and can fail over once more.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_lab::bench::Marks;
use farshore_lab::objects::condition;
use farshore_lab::topology::{CLUSTERS, peer_of};
use farshore_simulation::invariant;
use farshore_simulation::model::{key, text};
use farshore_site_recovery_api::conditions::request::STRICT;
use farshore_site_recovery_api::meta::annotations;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::actions::{KEY, KEYS};
use super::{Broken, LISTEN, MAX_INTERVENTIONS, SETTLE, SiteRecoveryRun, broken};
use crate::schedule::{Group, Variant};

impl SiteRecoveryRun<'_> {
    /// Nothing is broken any more: all requests end, and all groups are well, if need be with the
    /// help that the messages advise.
    pub(super) async fn recover(&self) -> Result<(), Broken> {
        let ends = self
            .until("the end of all failovers", || async {
                Ok(self.checker.open().is_empty())
            })
            .await;
        if ends.is_err() {
            return Err(broken("ends", self.checker.open().join("; ")));
        }
        self.until("the end of all tests and their cleanup", || async {
            Ok(self.checker.tests().is_empty())
        })
        .await
        .map_err(|_| broken("ends", self.checker.tests().join("; ")))?;
        for group in &self.checkpoint.groups {
            self.recover_group(group).await?;
            self.verify(group).await?;
            self.has_its_secret(group).await?;
        }
        Ok(())
    }

    /// What a VM refers to, and is to be copied with it, is on the other side too. Who changed a VM on the side that it was
    /// just leaving changed its standby.
    async fn has_its_secret(&self, group: &Group) -> Result<(), Broken> {
        let copied = |r: &&Value| {
            text(r, "/spec/vmNamespace") == group.name
                && r["spec"]["copyDependencies"] == json!(true)
        };
        let requests = self.checker.objects("hub", "ProtectionRequest");
        let Some(request) = requests.iter().find(copied) else {
            return Ok(());
        };
        let source = text(request, "/spec/sourceCluster");
        let secrets = |cluster: &str| self.lab.objects(cluster, "Secret", &group.name);
        let failed = |error| broken("converges", error);
        let machines = self.lab.objects(source, "VirtualMachine", &group.name);
        let machine = machines
            .get(text(request, "/spec/vmName"))
            .await
            .map_err(failed)?;
        invariant!(
            machine.is_object(),
            "converges",
            "the VM of {} is missing on {source}",
            key(request)
        );
        let named = machine["spec"]["template"]["spec"]["volumes"]
            .to_string()
            .contains(KEYS);
        if !named || secrets(source).get(KEYS).await.map_err(failed)?.is_null() {
            return Ok(());
        }
        let (other, wanted) = (peer_of(source), BASE64_STANDARD.encode(KEY));
        self.until(&format!("Secret {KEYS} on {other}"), || async {
            Ok(secrets(other).get(KEYS).await?["data"]["key"] == wanted)
        })
        .await
    }

    async fn recover_group(&self, group: &Group) -> Result<(), Broken> {
        let what = format!("group {} to be healthy", group.name);
        for help in 0..=MAX_INTERVENTIONS {
            let Err(why) = self
                .until(&what, || async {
                    self.restart_crashed(group).await;
                    self.allow_blocked_resyncs(group).await;
                    Ok(self.is_healthy(group, None))
                })
                .await
            else {
                return Ok(());
            };
            if help < MAX_INTERVENTIONS && self.settle_splits().await {
                continue;
            }
            if help < MAX_INTERVENTIONS && self.discard_kept_replicas().await {
                continue;
            }
            let target = self.resumable(group);
            let Some(target) = target.filter(|_| help < MAX_INTERVENTIONS) else {
                return Err(broken(
                    "converges",
                    format!("{}; {}", why.1, self.report(group).await),
                ));
            };
            let name = format!("help-{}-{help}", group.name);
            self.trace
                .event(&format!("the user retries: {name} to {target}"));
            let manifest = self.user.failover_manifest(&name, &group.name, &target);
            self.retry("hub", &manifest).await?;
            self.until("the end of the retried failover", || async {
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
            // An earlier request may have left members behind. The group then asks for a failover to either side.
            let key = format!("{}/{}", self.user.namespace(), group.name);
            let stored = self.checker.object("hub", "ProtectionGroup", &key);
            let is_divided = stored.is_some_and(|it| it["status"]["awayVMs"][0].is_object());
            return (resumable || is_divided).then(|| text(last, "/spec/targetCluster").to_owned());
        }
        // A user deleted it, and its advice with it; the members tell where they are. Those that were moved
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

    /// What a user would look at.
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

    /// In strict mode, held writes keep a resync from beginning until a user allows writes on one site.
    async fn allow_blocked_resyncs(&self, group: &Group) {
        if !group.is(Variant::Strict) {
            return;
        }
        for request in self.checker.objects("hub", "ProtectionRequest") {
            let strict = condition(&request, STRICT);
            let is_blocked = text(strict, "/message").contains("when you allow them");
            if is_blocked && text(&request, "/spec/vmNamespace") == group.name {
                let name = text(&request, "/metadata/name");
                self.trace
                    .event(&format!("the user allows {name} to write on one site"));
                let _ = self
                    .annotate(name, annotations::ALLOW_SINGLE_SITE, "true")
                    .await;
            }
        }
    }

    /// A restore of a deleted VM keeps a replica that no undo point has, until a user discards it. Tells whether there was one.
    async fn discard_kept_replicas(&self) -> bool {
        let mut has_discarded = false;
        for request in self.checker.objects("hub", "ProtectionRequest") {
            let message = text(condition(&request, "Validated"), "/message");
            if !message.contains("still has the VM's data from before the restore") {
                continue;
            }
            let name = text(&request, "/metadata/name");
            self.trace
                .event(&format!("the user discards the kept replica of {name}"));
            let _ = self
                .annotate(name, annotations::REUSE_STANDBY, "true")
                .await;
            has_discarded = true;
        }
        has_discarded
    }

    /// Both sides of a VM have written: a user keeps the one that has it now. Tells whether there was one.
    pub(super) async fn settle_splits(&self) -> bool {
        let mut settled = false;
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
            self.trace
                .event(&format!("the user keeps {name} of {keep}"));
            let _ = self
                .annotate(name, annotations::RESOLVE_SPLIT_BRAIN, keep)
                .await;
            settled = true;
        }
        settled
    }

    /// Nothing that was acknowledged is missing where the group runs.
    pub(super) async fn verify(&self, group: &Group) -> Result<(), Broken> {
        if self.checker.was_left_behind(&group.name) {
            return Ok(());
        }
        for vm in group.running_machines() {
            let places = self.lab.guests.places(&vm.key());
            let Some(place) = places.first() else {
                return Err(broken("converges", format!("{} runs nowhere", vm.key())));
            };
            let verdicts = self.user.verify(place, &vm).await;
            for (disk, verdict) in verdicts.map_err(|e| broken("verifies", format!("{e:#}")))? {
                if !verdict.is_complete() {
                    let text = format!("{} {disk} on {place}: {verdict:?}", vm.key());
                    return Err(broken("no-loss", text));
                }
            }
        }
        Ok(())
    }

    /// A healthy zone soon writes nothing.
    pub(super) async fn quiet(&self) -> Result<(), Broken> {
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
                    "{} s after the zone was healthy, the operators still write: {writes:?}",
                    (since - settled + SETTLE).as_secs()
                );
                return Err(broken("quiet", text));
            }
        }
        Ok(())
    }

    /// Each group can still be moved.
    pub(super) async fn final_failover(&self) -> Result<(), Broken> {
        for group in &self.checkpoint.groups {
            let vms = group.machines();
            let places = vms.first().map(|vm| self.lab.guests.places(&vm.key()));
            let from = places.and_then(|p| p.first().cloned()).unwrap_or_default();
            let target = peer_of(&from);
            let name = format!("proof-{}", group.name);
            self.trace
                .event(&format!("final failover: {name} to {target}"));
            let manifest = self.user.failover_manifest(&name, &group.name, target);
            self.retry("hub", &manifest).await?;
            self.until("the end of the final failover", || async {
                Ok(self.checker.open().is_empty())
            })
            .await?;
            let place = format!("{}/{name}", self.user.namespace());
            let request = self.checker.object("hub", "FailoverRequest", &place);
            let request = request.unwrap_or_default();
            if text(&request, "/status/state") != "Completed" {
                let text = format!(
                    "without any fault, {name} ended {}: {}",
                    text(&request, "/status/state"),
                    text(&request, "/status/message")
                );
                return Err(broken("proof", text));
            }
            self.until("the group to be healthy", || async {
                Ok(self.is_healthy(group, Some(target)))
            })
            .await?;
            self.verify(group).await?;
        }
        Ok(())
    }
}
