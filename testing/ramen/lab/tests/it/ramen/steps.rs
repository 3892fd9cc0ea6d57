//! What the scenarios do and check alike.

use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::objects::{annotation, condition, has_finalizer, items, label, name_of, text};
use farshore_ramen_lab::{App, DRPC, GLOBAL_VGR, GROUP, NAMESPACE, Options, PVC, Transport};
use farshore_ramen_lab::{SITES, VGR, VR, VRG};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{CheckedUser, lab_of};
use farshore_lab::scenario::engine;

pub const CONSISTENCY_GROUP: &str = "ramendr.openshift.io/consistency-group";
pub const PVC_FINALIZER: &str = "volumereplicationgroups.ramendr.openshift.io/pvc-vr-protection";
pub const LEAVE: &str = "ramendr.openshift.io/leave-global-group";
pub const SCHEDULING: &str = "cluster.open-cluster-management.io/experimental-scheduling-disable";
pub const CONSENSUS: &str = "ramen_global_action_consensus_status";

/// Makes the tests `<scenario>::ocm` and `<scenario>::direct` of each scenario.
macro_rules! on_both_transports {
    ($($scenario:ident),+ $(,)?) => {$(
        mod $scenario {
            use farshore_ramen_lab::Transport;

            #[tokio::test(start_paused = true)]
            async fn ocm() -> anyhow::Result<()> {
                Box::pin(super::$scenario(Transport::Ocm)).await
            }

            #[tokio::test(start_paused = true)]
            async fn direct() -> anyhow::Result<()> {
                Box::pin(super::$scenario(Transport::Direct)).await
            }
        }
    )+};
}
pub(super) use on_both_transports;

/// A lab with its DRClusters and DRPolicies.
pub async fn registered(transport: Transport) -> Result<CheckedUser> {
    registered_with(Options {
        transport,
        ..Options::default()
    })
    .await
}

pub async fn registered_with(options: Options) -> Result<CheckedUser> {
    let user = Box::pin(lab_of(options)).await?;
    Box::pin(user.register()).await?;
    Ok(user)
}

/// The source's two applications.
pub fn pair() -> [App; 2] {
    ["app-1", "app-2"].map(App::global)
}

/// Status, reason and message of a condition.
pub fn said<'a>(object: &'a Value, kind: &str) -> [&'a str; 3] {
    words(condition(object, kind))
}

pub fn words(condition: &Value) -> [&str; 3] {
    ["status", "reason", "message"].map(|field| text(&condition[field]))
}

/// Whether a condition has this status for the present spec, and all of these in its message.
pub fn tells(object: &Value, kind: &str, status: &str, parts: &[&str]) -> bool {
    let found = condition(object, kind);
    found["status"] == status
        && found["observedGeneration"] == object["metadata"]["generation"]
        && parts
            .iter()
            .all(|part| text(&found["message"]).contains(part))
}

/// The state that a VRG or a replication is asked for.
pub fn asked(object: &Value) -> &str {
    text(&object["spec"]["replicationState"])
}

pub fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

/// Awaits what a watch must bring about. In virtual time that is told from a poll, of which the shortest takes 15 s.
pub async fn promptly(what: &str, wait: BoxFuture<'_, Result<Value>>) -> Result<Value> {
    if !engine().is_virtual() {
        return wait.await;
    }
    let waited = tokio::time::timeout(Duration::from_secs(4), wait).await;
    waited.with_context(|| format!("{what} waits for a poll"))?
}

impl CheckedUser {
    /// Waits until a DRPC [`tells`] this, and returns it.
    pub async fn hears(
        &self,
        app: &App,
        kind: &str,
        status: &str,
        parts: &[&str],
    ) -> Result<Value> {
        let heard = self
            .until_drpc(app, |drpc| tells(drpc, kind, status, parts))
            .await;
        let drpc = heard.with_context(|| format!("waiting for {kind}={status} with {parts:?}"))?;
        println!("{} {kind}: {:?}", app.name, said(&drpc, kind));
        Ok(drpc)
    }

    /// The same of a VRG.
    pub async fn hears_on(
        &self,
        site: &str,
        app: &App,
        kind: &str,
        status: &str,
        parts: &[&str],
    ) -> Result<Value> {
        let heard = self
            .until_vrg(site, app, |vrg| tells(vrg, kind, status, parts))
            .await;
        heard.with_context(|| format!("waiting for {kind}={status} with {parts:?} on {site}"))
    }

    pub async fn ask_all(&self, apps: &[App], action: &str, cluster: &str) -> Result<()> {
        for app in apps {
            self.ask(app, action, cluster).await?;
        }
        Ok(())
    }

    pub async fn annotate(&self, app: &App, key: &str, value: &str) -> Result<()> {
        let patch = json!({ "metadata": { "annotations": { key: value } } });
        self.objects("hub", DRPC, &app.namespace)
            .patch(&app.name, patch)
            .await?;
        Ok(())
    }

    /// Protects applications of the global group, and waits until their DRPCs and all VRGs have its label.
    pub async fn protect_group(&self, apps: &[App]) -> Result<()> {
        Box::pin(self.protect(apps)).await?;
        for app in apps {
            let labelled = |object: &Value| label(object, GLOBAL_VGR) == GROUP;
            self.until_drpc(app, labelled).await?;
            for site in SITES {
                self.until_vrg(site, app, labelled).await?;
            }
        }
        Ok(())
    }

    /// The clusters that an application's placement names, retained ones too.
    pub async fn placed(&self, app: &App) -> Result<Vec<String>> {
        let decisions = self.decisions(app).await?;
        Ok(Vec::from_iter(
            decisions
                .iter()
                .map(|one| text(&one["clusterName"]).to_owned()),
        ))
    }

    /// The value of a DRPC's series.
    pub async fn gauge(&self, metric: &str, app: &App) -> Result<Option<i64>> {
        let (all, own) = (
            self.metrics("hub").await?,
            format!("obj_name=\"{}\"", app.name),
        );
        let mut lines = all.lines().filter(|line| line.contains(&own));
        let line = lines.find(|line| line.starts_with(&format!("{metric}{{")));
        Ok(line.and_then(|line| line.rsplit(' ').next()?.parse().ok()))
    }

    /// Stops the operator of a cluster, or starts it again.
    pub async fn set_operator(&self, cluster: &str, running: bool) -> Result<()> {
        let deployments = self.objects(cluster, "Deployment", NAMESPACE);
        let deployment = deployments.list("").await?.remove(0);
        let pods = self.objects(cluster, "Pod", NAMESPACE);
        let old = pods.list("").await?;
        let patch = json!({ "spec": { "replicas": u8::from(running) } });
        deployments.patch(name_of(&deployment), patch).await?;
        for pod in old.iter().filter(|_| !running) {
            self.until(pods.clone(), name_of(pod), Value::is_null)
                .await?;
        }
        Ok(())
    }

    /// Each application runs on this site alone, on a claim and a volume without Ramen's marks.
    pub async fn are_released(&self, apps: &[App], site: &str) -> Result<()> {
        for app in apps {
            let (claim, volume) = (self.claim(site, app).await?, self.volume(site, app).await?);
            let protected = "volumereplicationgroups.ramendr.openshift.io/vr-protected";
            assert!(!has_finalizer(&claim, PVC_FINALIZER), "{claim}");
            assert_eq!(
                [
                    label(&claim, CONSISTENCY_GROUP),
                    annotation(&claim, protected)
                ],
                [""; 2]
            );
            assert_eq!(
                volume["spec"]["persistentVolumeReclaimPolicy"], "Delete",
                "{volume}"
            );
            assert_eq!(self.places(app), [site], "{}", app.name);
        }
        Ok(())
    }

    /// Nothing that Ramen made for applications is left on these sites.
    pub async fn are_clean(&self, sites: &[&str]) -> Result<()> {
        for site in sites {
            for kind in [VRG, VGR, VR, "VolumeGroupReplicationContent"] {
                let left = self.objects(site, kind, "").list("").await?;
                assert!(left.is_empty(), "{site}: {left:?}");
            }
            assert_eq!(self.keys(site), [""; 0], "{site}");
        }
        Ok(())
    }

    /// An application has last started on this site, with every record that was acknowledged to it.
    #[track_caller]
    pub fn lost_nothing(&self, app: &App, site: &str) {
        let mut starts = self.ramen.array.starts(0).into_iter();
        let last = starts.rfind(|start| start.app == app.name).unwrap();
        assert!(
            last.site == site && last.found.count() > 0 && last.found == last.acknowledged,
            "{last:?}"
        );
    }

    /// Follows the advice about a claim that is left on a secondary.
    pub async fn delete_leftover(&self, app: &App, site: &str) -> Result<()> {
        let (namespace, claim) = (app.site_namespace(), format!("{}-0", app.name));
        let command = format!("kubectl --context {site} -n {namespace} delete pvc {claim}");
        self.hears(app, "Protected", "False", &["left over", &command])
            .await?;
        Ok(self.objects(site, PVC, namespace).delete(&claim).await?)
    }
}

/// The condition of a VRG's first PVC.
pub fn of_claim<'a>(vrg: &'a Value, kind: &str) -> [&'a str; 3] {
    let mut all = items(&vrg["status"]["protectedPVCs"][0]["conditions"]);
    words(
        all.find(|found| found["type"] == kind)
            .unwrap_or(&Value::Null),
    )
}
