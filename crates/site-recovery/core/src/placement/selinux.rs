//! The SELinux settings of an anchor pod. With the feature `SELinuxMount`, the kubelet mounts a volume with the label of the
//! first pod that uses it, and starts no pod beside that whose label or `seLinuxChangePolicy` asks for another mount.

use farshore_common::object::items;
use serde_json::{Value, json};

const OPTIONS: &str = "seLinuxOptions";
const POLICY: &str = "seLinuxChangePolicy";
const RECURSIVE: &str = "Recursive";

/// The settings with which a pod mounts a claim. Each is null if it is not set.
#[derive(Clone, Copy, PartialEq)]
struct Settings<'a> {
    options: &'a Value,
    policy: &'a Value,
}

/// None if the pod does not mount the claim. A container's options replace those of its pod.
fn settings<'a>(pod: &'a Value, claim: &Value) -> Option<Settings<'a>> {
    let spec = &pod["spec"];
    let volume =
        items(&spec["volumes"]).find(|v| v["persistentVolumeClaim"]["claimName"] == *claim)?;
    let mounts =
        |container: &&Value| items(&container["volumeMounts"]).any(|m| m["name"] == volume["name"]);
    let mut containers = items(&spec["containers"]).chain(items(&spec["initContainers"]));
    let own = containers.find(mounts)?["securityContext"].get(OPTIONS);
    let options = own.unwrap_or(&spec["securityContext"][OPTIONS]);
    Some(Settings {
        options,
        policy: &spec["securityContext"][POLICY],
    })
}

/// The anchor pod, so that it mounts each claim as the first of `others` does that has it. None if it does so already.
pub fn matching(anchor: &Value, others: &[Value]) -> Option<Value> {
    let container = &anchor["spec"]["containers"][0];
    let shared = |mount: &Value| {
        let volume = items(&anchor["spec"]["volumes"]).find(|v| v["name"] == mount["name"])?;
        let claim = &volume["persistentVolumeClaim"]["claimName"];
        others.iter().find_map(|pod| settings(pod, claim))
    };
    let first = items(&container["volumeMounts"]).find_map(shared)?;
    let mut groups: Vec<(Settings, Vec<&Value>)> = Vec::new();
    for mount in items(&container["volumeMounts"]) {
        let wanted = shared(mount).unwrap_or(first);
        match groups.iter_mut().find(|(settings, _)| *settings == wanted) {
            Some((_, mounts)) => mounts.push(mount),
            None => groups.push((wanted, vec![mount])),
        }
    }
    let mut new = anchor.clone();
    if groups.len() == 1 {
        for (field, value) in [(OPTIONS, first.options), (POLICY, first.policy)] {
            if !value.is_null() {
                new["spec"]["securityContext"][field] = value.clone();
            }
        }
        // OpenShift gives the namespace's label to a pod that asks for no group. Recursive mounts without it.
        if first.options.is_null() && anchor["spec"]["securityContext"]["fsGroup"].is_null() {
            new["spec"]["securityContext"][POLICY] = RECURSIVE.into();
        }
        return (new != *anchor).then_some(new);
    }
    // A hot-plugged disk's pod can have another label than the launcher, and a container has only one.
    let mut containers = Vec::new();
    for (index, (settings, mounts)) in groups.into_iter().enumerate() {
        let mut own = container.clone();
        own["volumeMounts"] = json!(mounts);
        if index > 0 {
            own["name"] = json!(format!("anchor-{index}"));
            own["volumeDevices"] = json!([]);
        }
        // The policy is for a whole pod. A container without a label gets the same mount as with Recursive.
        if !settings.options.is_null() && settings.policy != RECURSIVE {
            own["securityContext"][OPTIONS] = settings.options.clone();
        }
        containers.push(own);
    }
    new["spec"]["containers"] = containers.into();
    Some(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(claims: &[&str], of_pod: Value, of_container: Value) -> Value {
        let volumes = Value::from_iter(
            claims
                .iter()
                .map(|it| json!({"name": it, "persistentVolumeClaim": {"claimName": it}})),
        );
        let mounts = Value::from_iter(claims.iter().map(|it| json!({"name": it})));
        json!({"spec": {
            "securityContext": of_pod, "volumes": volumes,
            "containers": [{"name": "anchor", "securityContext": of_container, "volumeMounts": mounts}],
        }})
    }

    #[test]
    fn each_claim_is_mounted_as_the_pod_that_has_it_does() {
        let label = json!({OPTIONS: {"level": "s0:c1,c2"}});
        let anchor = pod(
            &["root", "hot", "metadata"],
            json!({"fsGroup": 107}),
            json!({}),
        );
        let launcher = pod(&["root"], json!({}), json!({}));
        let stranger = pod(&["other"], label.clone(), json!({}));
        assert_eq!(matching(&anchor, &[stranger, launcher.clone()]), None);
        let without_group = matching(&launcher, std::slice::from_ref(&launcher)).unwrap();
        assert_eq!(without_group["spec"]["securityContext"][POLICY], RECURSIVE);

        let hotplug = pod(&["hot"], json!({OPTIONS: {"level": "s0"}}), label.clone());
        let new = matching(&anchor, &[launcher, hotplug]).unwrap();
        let options = |claim: &str| settings(&new, &json!(claim)).unwrap().options.clone();
        assert_eq!(
            ["root", "hot", "metadata"].map(options),
            [Value::Null, label[OPTIONS].clone(), Value::Null]
        );
    }
}
