//! The backup of pods: their hooks around the copies of their volumes.

use std::collections::BTreeSet;

use serde_json::Value;

use super::items::Run;
use crate::api::Result;
use crate::archive::Id;
use crate::discovery::{CLAIMS, PODS};
use crate::object::Object;
use crate::results::VELERO;
use crate::{Version, hooks};

fn id_of(pod: &Value) -> Id {
    Id::new(PODS, pod.namespace(), pod.name())
}

fn claims_of(pod: &Value) -> impl Iterator<Item = &str> {
    let volumes = pod.list("spec.volumes").iter();
    volumes.filter_map(|volume| volume.at("persistentVolumeClaim.claimName").as_str())
}

impl Run<'_> {
    /// The pods that are backed up in one go with an item: it, and the running ones that share its claims.
    pub fn pods_of(&self, id: &Id, object: &Value) -> Vec<Value> {
        let (mut pods, mut claims) = match id.resource.as_str() {
            PODS => (vec![object], BTreeSet::from_iter(claims_of(object))),
            CLAIMS => (Vec::new(), BTreeSet::from([object.name()])),
            _ => return Vec::new(),
        };
        let follows_claims =
            self.server.version() > Version::V1_14 && self.scope.accepts(CLAIMS, true);
        while follows_claims
            && let Some(sharer) = self.pods.iter().find(|pod| {
                pod.namespace() == id.namespace
                    && claims_of(pod).any(|claim| claims.contains(claim))
                    && pod.phase() == "Running"
                    && pods.iter().all(|known| known.name() != pod.name())
                    && self.wants(&id_of(pod), pod)
            })
        {
            claims.extend(claims_of(sharer));
            pods.push(sharer);
        }
        pods.into_iter().cloned().collect()
    }

    /// Returns when their volumes are copied, so other pods have theirs copied later. A pod gets no post hook if its
    /// pre hook was fatal or the copies time out.
    pub async fn back_up_pods(&mut self, pods: Vec<Value>) -> Result {
        let (prepared, failed): (Vec<_>, Vec<_>) =
            pods.into_iter().partition(|pod| self.run_hooks(pod, "pre"));
        for pod in failed {
            self.unwritten.insert(id_of(&pod));
            self.add(id_of(&pod), pod).await?;
        }
        let first = self.volumes.len();
        for pod in &prepared {
            self.add(id_of(pod), pod.clone()).await?;
            if let Err(error) = self.start_volumes(pod).await {
                let about = format!(" name: /{}", pod.name());
                self.results
                    .log_error(VELERO, &about, "Error backing up item", &error.message);
                self.unwritten.insert(id_of(pod));
            }
        }
        if self.server.version() > Version::V1_14 && !self.await_volumes(first).await {
            let message = "failed to wait PVBs processed for the ItemBlock";
            self.results
                .log_error(VELERO, "", message, "context deadline exceeded");
            return Ok(());
        }
        for pod in &prepared {
            self.run_hooks(pod, "post");
        }
        Ok(())
    }

    /// Returns false after a hook whose failure is fatal.
    fn run_hooks(&mut self, pod: &Value, stage: &str) -> bool {
        for hook in hooks::of(
            &self.backup["spec"],
            pod,
            stage,
            &format!("{stage}.hook.backup"),
        ) {
            let Err(error) = hooks::run(self.server, &hook, pod, &mut self.results) else {
                continue;
            };
            self.results
                .log_error(VELERO, "", "Error executing hook", &error);
            if hooks::is_fatal(&hook) {
                let (about, message) = (
                    format!(" name: /{}", pod.name()),
                    format!("Error running {stage} hooks for pod"),
                );
                self.results.log_error(VELERO, &about, &message, &error);
                return false;
            }
        }
        true
    }
}
