//! The attach-detach controller: a VolumeAttachment for each volume of a pod on a node, which outlives the pod for a moment.

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::objects::{name_of, namespace_of, text};
use futures::future::BoxFuture;
use serde_json::json;
use tokio::time::Instant;

use super::{Again, Change, Key, Queue, Seen, Simulator, Site, claims_of, ensure};
use crate::PVC;
use crate::classes::PROVISIONER;

const KIND: &str = "VolumeAttachment";

pub(super) fn start(site: &Site) {
    let attacher = Attacher {
        site: site.clone(),
        uses: BTreeMap::new(),
    };
    site.run(attacher, vec![site.objects("Pod", "")]);
}

struct Attacher {
    site: Site,
    /// By node, and the namespace and name of the claim with a slash between.
    uses: BTreeMap<Key, Use>,
}

#[derive(Default)]
struct Use {
    pods: BTreeSet<String>,
    idle_since: Option<Instant>,
    attachments: BTreeSet<String>,
}

impl Simulator for Attacher {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        let pod = change.object;
        let Some(node) = pod["spec"]["nodeName"].as_str() else {
            return;
        };
        let lives = change.seen.0.contains_key(change.key)
            && !matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed");
        for claim in claims_of(pod) {
            let key = (
                KIND,
                node.to_owned(),
                format!("{}/{claim}", namespace_of(pod)),
            );
            let pods = &mut self.uses.entry(key.clone()).or_default().pods;
            let news = match lives {
                true => pods.insert(name_of(pod).into()),
                false => pods.remove(name_of(pod)),
            };
            if news {
                queue.now(key);
            }
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, _: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let (attachments, node) = (self.site.objects(KIND, ""), &key.1);
            let (Some(used), Some((namespace, claim))) =
                (self.uses.get_mut(key), key.2.split_once('/'))
            else {
                return Ok(None);
            };
            if used.pods.is_empty() {
                let idle = used.idle_since.get_or_insert_with(Instant::now).elapsed();
                let left = self.site.setting.knob(|k| k.detach).saturating_sub(idle);
                if !left.is_zero() {
                    // Soon, for the knob may be turned.
                    return Ok(Some(left.min(super::RETRY)));
                }
                for name in &used.attachments {
                    attachments.delete(name).await?;
                }
                self.uses.remove(key);
                return Ok(None);
            }
            used.idle_since = None;
            let claim = self.site.objects(PVC, namespace).get(claim).await?;
            let Some(volume) = claim["spec"]["volumeName"].as_str() else {
                return Ok(Some(super::RETRY));
            };
            if self.site.is_left_to_lab(&claim).await? {
                return Ok(None);
            }
            let name = format!("csi-{volume}-{node}");
            used.attachments.insert(name.clone());
            let spec = json!({ "attacher": PROVISIONER, "nodeName": node, "source": { "persistentVolumeName": volume } });
            let attachment = ensure(
                &attachments,
                json!({ "metadata": { "name": name }, "spec": spec }),
            )
            .await?;
            if attachment["status"]["attached"] != true {
                attachments
                    .patch_status(&attachment, json!({ "attached": true }))
                    .await?;
            }
            Ok(None)
        })
    }
}
