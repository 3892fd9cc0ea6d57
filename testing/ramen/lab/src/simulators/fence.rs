//! csi-addons' controller of NetworkFences, in front of the array. As with the real one, the status has no generation and
//! keeps the last answer until the next, a driver or class that is missing gets no answer, and a deletion unfences nothing.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use farshore_lab::objects::{is_deleting, items, text};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{Again, Change, Key, Queue, Seen, Simulator, Site, report, set_finalizer};
use crate::classes::PROVISIONER;

const FENCE: &str = "NetworkFence";
const FINALIZER: &str = "csiaddons.openshift.io/network-fence";
const SECRET: &str = "csiaddons.openshift.io/networkfence-secret-";

pub(super) fn start(site: &Site) {
    let controller = Controller {
        site: site.clone(),
        answered: BTreeMap::new(),
    };
    site.run(controller, vec![site.objects(FENCE, "")]);
}

struct Controller {
    site: Site,
    /// The UID and generation of the last success: only a new generation is reconciled.
    answered: BTreeMap<Key, [Value; 2]>,
}

fn version(fence: &Value) -> [Value; 2] {
    ["uid", "generation"].map(|field| fence["metadata"][field].clone())
}

impl Simulator for Controller {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        if version(change.object) != version(change.before) || is_deleting(change.object) {
            queue.after(
                self.site.setting.vendor(self.site.name).delay,
                change.key.clone(),
            );
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, _: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let (site, fences) = (&self.site, self.site.objects(FENCE, ""));
            let mut fence = fences.get(&key.2).await?;
            if fence.is_null() || site.setting.vendor(site.name).paused {
                return Ok(None);
            }
            if is_deleting(&fence) {
                return set_finalizer(&fences, &fence, FINALIZER, false)
                    .await
                    .map(|_| None);
            }
            if self.answered.get(key) == Some(&version(&fence)) {
                return Ok(None);
            }
            let spec = fence["spec"].clone();
            let (driver, secret) = match text(&spec["networkFenceClassName"]) {
                "" => (
                    spec["driver"].clone(),
                    ["namespace", "name"].map(|part| spec["secret"][part].clone()),
                ),
                class => {
                    let class = site.objects("NetworkFenceClass", "").get(class).await?;
                    let parameters = &class["spec"]["parameters"];
                    (
                        class["spec"]["provisioner"].clone(),
                        ["namespace", "name"]
                            .map(|part| parameters[format!("{SECRET}{part}")].clone()),
                    )
                }
            };
            ensure!(driver == PROVISIONER, "no sidecar of driver {driver} leads");
            if set_finalizer(&fences, &fence, FINALIZER, true).await? {
                fence = fences.get(&key.2).await?;
                ensure!(fence["spec"] == spec, "the spec has changed meanwhile");
            }
            let [namespace, name] = secret.each_ref().map(text);
            if !name.is_empty() && site.objects("Secret", namespace).get(name).await?.is_null() {
                let why =
                    format!("rpc error: code = InvalidArgument desc = secrets {name:?} not found");
                report(
                    &fences,
                    &fence,
                    json!({ "result": "Failed", "message": why }),
                )
                .await?;
                bail!(why);
            }
            let on = spec["fenceState"] == "Fenced";
            let cidrs = Vec::from_iter(items(&spec["cidrs"]).map(|cidr| text(cidr).to_owned()));
            site.array.fence(&cidrs, on);
            let message = format!("{}fencing operation successful", if on { "" } else { "un" });
            report(
                &fences,
                &fence,
                json!({ "result": "Succeeded", "message": message }),
            )
            .await?;
            self.answered.insert(key.clone(), version(&fence));
            Ok(None)
        })
    }
}
