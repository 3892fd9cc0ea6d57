//! A site on which a process of an earlier release is left, which reads only a DRBDResource's annotations.

use farshore_common::migrate::ANNOTATION as FORMAT;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components, labels};
use farshore_site_recovery_core::migrate::resource::Record;

use super::*;

fn annotation(resource: &Value, record: Record) -> Value {
    let stored = text(&resource["metadata"]["annotations"][record.annotation()]);
    serde_json::from_str(stored).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_site_keeps_its_annotations_current_until_its_last_old_process_is_gone() {
    let lab = lab_with_zone().await;
    let old = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": WORKLOAD_NAMESPACE, "name": "old", "labels": {
            labels::COMPONENT: components::WORKLOAD_CONTROL_PLANE, "app.kubernetes.io/version": "0.3.0",
        }},
        "spec": {"nodeSelector": {"example.com/nowhere": "true"}, "containers": [{"name": "old", "image": "example.com/old"}]},
    });
    user(&lab).apply("west", &old).await.unwrap();
    let shop = Shop::damaged_in(lab).await;
    shop.restore("back", &shop.point).await;
    shop.runs_with("west", GOOD).await;
    shop.restore_reaches("west", Phase::Done).await;
    pass(30).await;

    let before = shop.resource("west").await;
    assert_eq!(annotation(&before, Record::Restore)["phase"], "Done");
    assert_eq!(
        annotation(&before, Record::Options),
        before["spec"]["options"]
    );
    assert!(before["spec"]["options"]["volumes"].is_object());
    assert!(annotation(&shop.resource("east").await, Record::Options).is_null());

    let instance = instance_uid(&shop.lab, "west", &shop.vm).await;
    let pods = shop.lab.objects("west", "Pod", WORKLOAD_NAMESPACE);
    pods.delete("old").await.unwrap();
    let after = eventually("the conversion", || async {
        let resource = shop.resource("west").await;
        Ok(resource["metadata"]["annotations"][FORMAT]
            .is_string()
            .then_some(resource))
    });
    let after = after.await.unwrap();
    assert_eq!(after["spec"], before["spec"]);
    assert!(annotation(&after, Record::Options).is_null());
    shop.runs_with("west", GOOD).await;
    assert_eq!(instance_uid(&shop.lab, "west", &shop.vm).await, instance);
}
