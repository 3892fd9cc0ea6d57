//! The limits of nodes, storage and OpenShift, as a user of the API meets them.

use serde_json::{Value, json};

use super::*;
use crate::objects::{annotation, condition, text};
use crate::scenario::pass;
use crate::simulators::snapshots;

const PVC: &str = "PersistentVolumeClaim";
const SNAPSHOT: &str = "VolumeSnapshot";

struct East(Lab);

impl East {
    async fn start(profile: Profile) -> Self {
        let options = LabOptions::virtual_time(1).with_profile(profile);
        let lab = Lab::start(options, &|_| None, CancellationToken::new())
            .await
            .unwrap();
        snapshots::start(&lab.cluster("east").sim).await.unwrap();
        Self(lab)
    }

    fn objects(&self, kind: &str) -> Objects {
        self.0.objects("east", kind, "default")
    }

    async fn get(&self, kind: &str, name: &str) -> Value {
        self.objects(kind).get(name).await.unwrap()
    }

    async fn create(&self, kind: &str, name: &str, spec: Value) {
        let object = json!({ "metadata": { "name": name }, "spec": spec });
        self.objects(kind).create(object).await.unwrap();
    }

    async fn claim(&self, name: &str, class: &str, size: &str, snapshot: Option<&str>) {
        let source = snapshot.map(
            |name| json!({ "apiGroup": "snapshot.storage.k8s.io", "kind": SNAPSHOT, "name": name }),
        );
        let spec = json!({
            "storageClassName": class, "accessModes": ["ReadWriteOnce"], "volumeMode": "Block",
            "resources": { "requests": { "storage": size } }, "dataSource": source,
        });
        self.create(PVC, name, spec).await;
        pass(1).await;
    }

    /// Creates a pod for a claim, and returns its node.
    async fn consume(&self, claim: &str) -> Value {
        let spec = json!({
            "containers": [{ "name": "main", "image": "idle" }],
            "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": claim } }],
        });
        self.create("Pod", claim, spec).await;
        pass(1).await;
        self.get("Pod", claim).await["spec"]["nodeName"].take()
    }

    async fn is_bound(&self, claim: &str) -> bool {
        self.get(PVC, claim).await["status"]["phase"] == "Bound"
    }

    /// Creates a snapshot, and returns its error.
    async fn snapshot(&self, name: &str, claim: &str) -> String {
        self.create(
            SNAPSHOT,
            name,
            json!({ "source": { "persistentVolumeClaimName": claim } }),
        )
        .await;
        pass(2).await;
        text(&self.get(SNAPSHOT, name).await["status"]["error"]["message"]).into()
    }

    async fn ready_snapshots(&self) -> usize {
        let all = self.objects(SNAPSHOT).list("").await.unwrap();
        all.iter()
            .filter(|s| s["status"]["readyToUse"] == true)
            .count()
    }
}

#[tokio::test(start_paused = true)]
async fn the_scheduler_sums_requests() {
    let east = East::start(Profile::Quick).await;
    let half = |name| json!({ "name": name, "image": "idle", "resources": { "requests": { "memory": "10Gi" } } });
    for name in ["a", "b", "c"] {
        east.create(
            "Pod",
            name,
            json!({ "containers": [half("one"), half("two")] }),
        )
        .await;
    }
    pass(1).await;
    let mut pods = east.objects("Pod").list("").await.unwrap();
    pods.sort_by_key(|pod| text(&pod["spec"]["nodeName"]).to_owned());
    assert_eq!(
        condition(&pods[0], "PodScheduled")["message"],
        "0/2 nodes are available: 2 Insufficient memory."
    );
    let name = |at: usize| text(&pods[at]["metadata"]["name"]);
    east.objects("Pod").delete(name(2)).await.unwrap();
    pass(2).await;
    assert_eq!(east.get("Pod", name(0)).await["spec"]["nodeName"], "east-2");
}

/// The real controller had about 32 ready after 90 s, and all after 114 s.
#[tokio::test(start_paused = true)]
async fn snapshots_take_as_long_as_with_the_real_controller() {
    let east = East::start(Profile::Production).await;
    let largest = Profile::Production.figures().largest_disk.unwrap();
    east.claim("disk", "lab-block", &largest.to_string(), None)
        .await;
    let take = async |n| east.snapshot(&format!("s{n}"), "disk").await;
    futures::future::join_all((0..64).map(take)).await;
    pass(88).await;
    assert_eq!(east.ready_snapshots().await, 32);
    pass(26).await;
    assert_eq!(east.ready_snapshots().await, 64);
}

#[tokio::test(start_paused = true)]
async fn a_local_pool_fills_and_keeps_its_clones() {
    let east = East::start(Profile::Production).await;
    east.claim("disk", "lab-local", "4Ti", None).await;
    assert_eq!(east.consume("disk").await, "east-1");
    assert_eq!(east.snapshot("first", "disk").await, "");
    assert!(
        east.snapshot("second", "disk")
            .await
            .contains("no space left")
    );
    east.objects(SNAPSHOT).delete("first").await.unwrap();
    pass(35).await;
    assert_eq!(
        east.get(SNAPSHOT, "second").await["status"]["readyToUse"],
        true
    );
    for (name, snapshot) in [("clone", Some("second")), ("empty", None)] {
        east.claim(name, "lab-local", "4Ti", snapshot).await;
        assert_eq!(east.consume(name).await, "east-2");
        assert_eq!(east.is_bound(name).await, snapshot.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_class_sets_its_own_limits_in_any_profile() {
    let east = East::start(Profile::Quick).await;
    let class = json!({
        "metadata": { "name": "small" }, "provisioner": crate::simulators::PROVISIONER,
        "parameters": { "poolSize": "3Gi", "maxSnapshots": "1" },
    });
    east.objects("StorageClass").create(class).await.unwrap();
    east.claim("disk", "small", "2Gi", None).await;
    assert_eq!(east.snapshot("first", "disk").await, "");
    assert!(east.snapshot("second", "disk").await.contains("limit of 1"));
    east.claim("clone", "small", "2Gi", Some("first")).await;
    assert!(!east.is_bound("clone").await);
}

#[tokio::test(start_paused = true)]
async fn full_copies_share_the_disks_until_their_claim_is_deleted() {
    let east = East::start(Profile::Production).await;
    // A minute's worth.
    east.claim("disk", "lab-copy", "15000Mi", None).await;
    east.snapshot("point", "disk").await;
    for name in ["kept", "deleted"] {
        east.claim(name, "lab-copy", "15000Mi", Some("point")).await;
    }
    pass(65).await;
    assert!(!east.is_bound("kept").await);
    east.objects(PVC).delete("deleted").await.unwrap();
    pass(35).await;
    assert!(east.is_bound("kept").await);
}

#[tokio::test(start_paused = true)]
async fn on_openshift_a_pod_gets_its_namespaces_user_unless_its_account_may_choose() -> Result<()> {
    let options = LabOptions {
        platform: Platform::OpenShift,
        ..LabOptions::virtual_time(1)
    };
    let lab = Lab::start(options, &|_| None, CancellationToken::new()).await?;
    let mut ranges = Vec::new();
    for site in ["east", "west"] {
        lab.apply(site, &namespace("shop")).await?;
        pass(1).await;
        let shop = lab.objects(site, "Namespace", "").get("shop").await?;
        ranges.push(annotation(&shop, "openshift.io/sa.scc.uid-range").to_owned());
    }
    assert_ne!(ranges[0], ranges[1]);

    let pods = Objects::new(&lab.cluster("east").sim.pod_creator, "Pod", "shop");
    let admit = async |security: Value| {
        let spec = json!({ "securityContext": security, "containers": [{ "name": "main", "image": "idle" }] });
        let pod = json!({ "metadata": { "name": "web" }, "spec": spec });
        pods.create_dry_run(pod).await
    };
    let pod = admit(json!({})).await?;
    let user = &pod["spec"]["containers"][0]["securityContext"]["runAsUser"];
    assert_eq!(format!("{user}/10000"), ranges[0]);
    assert_eq!(pod["spec"]["securityContext"]["fsGroup"], *user);
    let nobody = json!({ "runAsUser": 65534 });
    for (security, why) in [
        (nobody.clone(), "65534: must be in the ranges"),
        (json!({ "fsGroup": 107 }), "107 is not an allowed group"),
        (
            json!({ "seLinuxOptions": { "level": "s0:c1,c0" } }),
            "must be s0:c",
        ),
    ] {
        let refusal = admit(security).await.err().context(why)?.to_string();
        assert!(refusal.contains(why), "{refusal}");
    }

    let grant = json!({
        "metadata": { "name": "nonroot" }, "subjects": [{ "kind": "ServiceAccount", "name": "default" }],
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "system:openshift:scc:nonroot-v2" },
    });
    lab.objects("east", "RoleBinding", "shop")
        .create(grant)
        .await?;
    assert_eq!(
        annotation(&admit(nobody).await?, "openshift.io/scc"),
        "nonroot-v2"
    );
    assert!(admit(json!({ "runAsUser": 0 })).await.is_err());
    Ok(())
}
