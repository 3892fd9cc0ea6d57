//! Resources that are placed beside a running VM, and the kinds of volumes.

use serde_json::json;

use super::*;

const FILESYSTEM: (&str, &str) = ("Filesystem", "ReadWriteOnce");

/// A staged resource whose one volume has this mode and these options.
async fn stage(cluster: &Cluster, role: &str, mode: &str, options: Value) {
    let mut resource = support::resource(RESOURCE, "db01", role);
    resource["spec"]["volumes"][0]["volumeMode"] = json!(mode);
    let options = json!({"staged": true, "volumes": {DATA: options}});
    resource["spec"]["options"] = options;
    cluster
        .create(&cluster.api::<DRBDResource>(), resource)
        .await;
}

async fn unstage(cluster: &Cluster) {
    change(cluster, json!({"spec": {"options": null}})).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_vms_file_system_is_attached_without_touching_its_files() {
    let cluster = Cluster::new().await;
    // Its image is larger than the claim says.
    own_claim(&cluster, DATA, "5Gi", FILESYSTEM).await;
    instance(&cluster, "db01", "n2", DATA).await;
    stage(&cluster, "Primary", "Filesystem", json!({})).await;
    settle(&cluster).await;
    assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
    let spec = &pod(&cluster, ANCHOR).await["spec"];
    assert_eq!(spec["nodeName"], "n2");
    assert_eq!(spec["securityContext"]["fsGroup"], 107);
    assert_eq!(
        spec["securityContext"]["fsGroupChangePolicy"],
        "OnRootMismatch"
    );
    assert_eq!(
        spec["containers"][0]["volumeMounts"],
        json!([
            {"name": "volume-0", "mountPath": "/volumes/db01-root", "subPath": ".drbd-anchor"},
            {"name": "volume-1", "mountPath": "/volumes/drbdmd-0011aabb-0"},
        ])
    );
    assert_eq!(
        request(&cluster, METADATA).await,
        "320Mi Filesystem ReadWriteOnce"
    );
    assert_eq!(
        request(&cluster, DATA).await,
        "5Gi Filesystem ReadWriteOnce"
    );
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_the_vm_cannot_share_is_attached_once_it_has_stopped() {
    for (access, hint) in [("ReadWriteOncePod", "n2"), ("ReadWriteOnce", "n1")] {
        let cluster = Cluster::new().await;
        own_claim(&cluster, DATA, "10Gi", ("Block", access)).await;
        instance(&cluster, "db01", "n2", DATA).await;
        stage(&cluster, "Primary", "Block", json!({})).await;
        change(&cluster, json!({"spec": {"nodeHint": hint}})).await;
        settle(&cluster).await;
        assert_eq!(attached(&cluster, ANCHOR).await, [METADATA]);
        assert_eq!(
            reason(&cluster, "BackingReady").await,
            "ExclusiveClaimInUse"
        );
        assert_eq!(reason(&cluster, "MetadataReady").await, "Ready");

        cluster.instance_gone("db01").await;
        unstage(&cluster).await;
        settle(&cluster).await;
        assert_eq!(attached(&cluster, ADDED).await, [DATA, METADATA]);
        assert_eq!(reason(&cluster, "BackingReady").await, "Attached");

        // A new first anchor must not wait for a claim that the other one has.
        delete_pod(&cluster, ANCHOR).await;
        settle(&cluster).await;
        let has_data = attached(&cluster, ANCHOR).await.contains(&DATA.to_string());
        assert_eq!(has_data, access == "ReadWriteOnce");
        assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
    }
}

#[tokio::test(start_paused = true)]
async fn a_staged_anchor_makes_way_for_a_vm_that_restarts_on_another_node() {
    let cluster = Cluster::new().await;
    own_claim(&cluster, DATA, "10Gi", BLOCK).await;
    instance(&cluster, "db01", "n1", DATA).await;
    stage(&cluster, "Primary", "Block", json!({})).await;
    settle(&cluster).await;
    assert_eq!(attached(&cluster, ANCHOR).await, [DATA, METADATA]);
    cluster.instance_gone("db01").await;
    instance(&cluster, "db01", "n2", DATA).await;
    reconcile(&cluster).await;
    assert!(pod(&cluster, ANCHOR).await["metadata"]["deletionTimestamp"].is_string());
    delete_pod(&cluster, ANCHOR).await;
    settle(&cluster).await;
    assert_eq!(attached(&cluster, ANCHOR).await, [METADATA]);
}

#[tokio::test(start_paused = true)]
async fn a_standby_gets_the_claim_size_and_access_modes_of_its_options() {
    let cluster = Cluster::new().await;
    let options = json!({"claimBytes": 11_i64 << 30, "accessModes": ["ReadWriteMany"]});
    stage(&cluster, "Secondary", "Filesystem", options).await;
    settle(&cluster).await;
    assert_eq!(
        request(&cluster, DATA).await,
        "11Gi Filesystem ReadWriteMany"
    );
    assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
}

#[tokio::test(start_paused = true)]
async fn a_read_only_origin_is_attached_to_the_source_alone_and_only_while_staged() {
    let options =
        json!({"origin": {"readOnly": {"claim": "iso"}}, "accessModes": ["ReadOnlyMany"]});
    let cluster = Cluster::new().await;
    stage(&cluster, "Primary", "Block", options.clone()).await;
    settle(&cluster).await;
    assert_eq!(reason(&cluster, "BackingReady").await, "PVCNotFound");
    own_claim(&cluster, "iso", "10Gi", ("Filesystem", "ReadOnlyMany")).await;
    settle(&cluster).await;
    assert_eq!(request(&cluster, DATA).await, "10Gi Block ReadWriteOnce");
    let spec = &pod(&cluster, ANCHOR).await["spec"];
    assert_eq!(
        spec["volumes"][2]["persistentVolumeClaim"],
        json!({"claimName": "iso", "readOnly": true})
    );
    assert_eq!(spec["containers"][0]["volumeMounts"][0]["readOnly"], true);
    let later = json!({"staged": null, "volumes": {DATA: options}});
    change(&cluster, json!({"spec": {"options": later}})).await;
    delete_pod(&cluster, ANCHOR).await;
    settle(&cluster).await;
    assert_eq!(attached(&cluster, ANCHOR).await, [DATA, METADATA]);

    let standby = Cluster::new().await;
    stage(&standby, "Secondary", "Block", options).await;
    settle(&standby).await;
    assert_eq!(attached(&standby, ANCHOR).await, [DATA, METADATA]);
}

#[tokio::test(start_paused = true)]
async fn persistent_state_gets_its_claims_on_both_sides() {
    for role in ["Primary", "Secondary"] {
        let cluster = Cluster::new().await;
        let origin = json!({"state": {"claim": "plain", "storageClass": "files"}});
        stage(&cluster, role, "Block", json!({"origin": origin})).await;
        resize(&cluster, 16 << 20).await;
        settle(&cluster).await;
        assert_eq!(request(&cluster, DATA).await, "16Mi Block ReadWriteOnce");
        assert_eq!(
            request(&cluster, "plain").await,
            "320Mi Filesystem ReadWriteOnce"
        );
        assert_eq!(
            claim(&cluster, "plain").await["spec"]["storageClassName"],
            "files"
        );
        assert_eq!(attached(&cluster, ANCHOR).await, [DATA, METADATA, "plain"]);
        assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
    }
}

#[tokio::test(start_paused = true)]
async fn our_claims_follow_a_size_that_rises_while_staged() {
    for expands in [true, false] {
        let cluster = Cluster::new().await;
        class(&cluster, expands).await;
        stage(&cluster, "Secondary", "Block", json!({})).await;
        settle(&cluster).await;
        let uid = claim(&cluster, DATA).await["metadata"]["uid"].clone();
        resize(&cluster, 11 << 30).await;
        reconcile(&cluster).await;
        release(&cluster, DATA).await;
        settle(&cluster).await;
        assert_eq!(request(&cluster, DATA).await, "11Gi Block ReadWriteOnce");
        assert_eq!(
            claim(&cluster, DATA).await["metadata"]["uid"] == uid,
            expands
        );
        assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
    }
}

#[tokio::test(start_paused = true)]
async fn the_disk_of_a_vm_that_once_was_a_standby_is_never_recreated() {
    let cluster = Cluster::new().await;
    class(&cluster, false).await;
    own_claim(&cluster, DATA, "5Gi", BLOCK).await;
    let marked =
        json!({"metadata": {"annotations": {"siterecovery.trilio.io/created-for": RESOURCE}}});
    merge(&cluster.api::<PersistentVolumeClaim>(), DATA, marked).await;
    let uid = claim(&cluster, DATA).await["metadata"]["uid"].clone();
    stage(&cluster, "Primary", "Block", json!({})).await;
    settle(&cluster).await;
    let after = &claim(&cluster, DATA).await["metadata"];
    assert_eq!(
        (&after["uid"], &after["deletionTimestamp"]),
        (&uid, &Value::Null)
    );
    assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
}

#[tokio::test(start_paused = true)]
async fn an_anchor_gets_the_selinux_settings_of_the_launcher_whose_claim_it_shares() {
    let cluster = Cluster::new().await;
    own_claim(&cluster, DATA, "5Gi", FILESYSTEM).await;
    instance(&cluster, "db01", "n2", DATA).await;
    let security =
        json!({"seLinuxOptions": {"level": "s0:c1,c2"}, "seLinuxChangePolicy": "Recursive"});
    let launcher = json!({
        "metadata": {"name": "virt-launcher-db01", "labels": {"kubevirt.io": "virt-launcher"}},
        "spec": {
            "nodeName": "n2", "securityContext": security,
            "containers": [{"name": "compute", "image": "launcher", "volumeMounts": [{"name": "root", "mountPath": "/disk"}]}],
            "volumes": [{"name": "root", "persistentVolumeClaim": {"claimName": DATA}}],
        },
    });
    cluster.create(&cluster.api::<Pod>(), launcher).await;
    stage(&cluster, "Primary", "Filesystem", json!({})).await;
    settle(&cluster).await;
    let anchor = pod(&cluster, ANCHOR).await;
    for field in ["seLinuxOptions", "seLinuxChangePolicy"] {
        assert_eq!(anchor["spec"]["securityContext"][field], security[field]);
    }
}
