//! From a restore policy and a backup to the objects that Velero would create.

use std::collections::BTreeMap;

use farshore_apiserver::ApiServer;
use farshore_testudo_api::app_restore::{AppRestore, Part};
use farshore_testudo_api::restore_policy::RestorePolicy;
use farshore_testudo_core::app_restore::{Contents, Observed, Plan, Step, Target, decide};
use farshore_testudo_core::modifiers::system;
use farshore_testudo_core::sync::templates::{self, Drill, Request};
use farshore_velero_sim::{Modifiers, Version, prepare_pod};
use serde_json::{Value, from_value, json};

const CLAIMS: &str = "persistentvolumeclaims";

fn yaml(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap()
}

fn object(kind: &str, spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": "shop", "name": "db"}, "spec": spec})
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(|item| item["name"].as_str())
        .collect()
}

/// A first restore of namespace `shop`.
#[derive(Default)]
struct Case {
    /// Fields of the DisasterInstance's spec.
    instance: Value,
    /// Whether it is a drill into namespace `drill`.
    drill: bool,
    /// The drill's own policy.
    policy: Option<RestorePolicy>,
    backup: Contents,
    target: Target,
}

/// What Velero gets.
struct Handed {
    restore: Value,
    modifiers: Modifiers,
    /// What it got before, if a PVC had to be bound.
    binder: Option<Box<Handed>>,
}

impl Case {
    fn with_rules(mut rules: Value) -> Self {
        for rule in rules.as_array_mut().unwrap() {
            rule["mode"] = "veleroNative".into();
        }
        let instance =
            json!({"restorePolicy": {"useUnifiedDirectionResolver": true, "modifierRules": rules}});
        Self {
            instance,
            ..Self::default()
        }
    }

    /// Volume `data` of the first pod was backed up.
    fn with_pods(mut self, pods: &[&Value]) -> Self {
        self.backup.objects = [
            ("pods", pods.iter().copied().cloned().collect()),
            (CLAIMS, vec![object("PersistentVolumeClaim", json!({}))]),
        ]
        .into();
        self.backup.volume_backups = vec![json!({
            "metadata": {"name": "copy"}, "spec": {"pod": pods[0]["metadata"], "volume": "data"},
            "status": {"phase": "Completed", "snapshotID": "s", "progress": {"totalBytes": 1}},
        })];
        self
    }

    fn hand_over(mut self, part: Part) -> Result<Handed, String> {
        self.instance["config"] = "pair".into();
        self.instance["namespaces"] = json!(["shop"]);
        let now = jiff::Timestamp::UNIX_EPOCH;
        let run = json!({"trigger": "Manual", "sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3", "backupName": "b", "startTime": now, "backupTime": now});
        let mapping = BTreeMap::from([("shop".into(), "drill".into())]);
        let spec = templates::restore(&Request {
            part,
            instance: &from_value(json!({"metadata": {}, "spec": self.instance})).unwrap(),
            config: &from_value(run.clone()).unwrap(),
            sites: &Default::default(),
            point: &from_value(run).unwrap(),
            trafficless: None,
            first: !self.drill,
            drill: self.drill.then_some(Drill {
                cluster: "west",
                mapping: &mapping,
                policy: self.policy.as_ref(),
                hooks: None,
            }),
        })?;
        let mut observed = Observed {
            record: None,
            target: Ok(Target {
                volume_backups: self.backup.volume_backups.clone(),
                ..self.target
            }),
            plan: Ok(Some(Plan::of(&spec, self.backup))),
            restore: AppRestore::new("rec", spec),
            settings: Default::default(),
            velero_namespace: "velero".into(),
        };
        let handed = Handed::by(&observed);
        if handed.restore["metadata"]["name"] != "bind-rec" {
            return Ok(handed);
        }
        let namespace = if self.drill { "drill" } else { "shop" };
        let labels = json!({"velero.io/restore-name": "bind-rec"});
        let metadata = json!({"namespace": namespace, "name": "db", "uid": "c1", "labels": labels});
        let claim = json!({"metadata": metadata, "spec": {"volumeName": "pvc-c1"}, "status": {"phase": "Bound"}});
        let volume = json!({"metadata": {"name": "pvc-c1"}, "spec": {"claimRef": metadata}});
        let target = observed.target.as_mut().unwrap();
        target.claims.push(from_value(claim).unwrap());
        target.volumes.push(from_value(volume).unwrap());
        Ok(Handed {
            binder: Some(Box::new(handed)),
            ..Handed::by(&observed)
        })
    }
}

impl Handed {
    fn by(observed: &Observed) -> Self {
        let decision = decide(observed, jiff::Timestamp::UNIX_EPOCH);
        let [Step::WriteModifiers(rules), Step::CreateRestore(restore)] = &decision.steps[..]
        else {
            panic!("{decision:?}")
        };
        Self {
            restore: restore.clone(),
            modifiers: Modifiers::from_config_map(rules).unwrap(),
            binder: None,
        }
    }

    #[track_caller]
    fn restored(&self, resource: &str, mut object: Value) -> Value {
        assert_eq!(self.modifiers.apply(&mut object, resource), [""; 0]);
        object
    }

    fn pod(&self, saved: &Value, snapshots: &[&str]) -> Value {
        self.restored(
            "pods",
            prepare_pod(saved, &self.restore, snapshots, Version::default()),
        )
    }
}

fn rule(resource: &str, path: &str, value: &str) -> Value {
    json!({"conditions": {"groupResource": resource}, "veleroRule": {"patches": [{"operation": "add", "path": path, "value": value}]}})
}

/// Needs much that a standby cluster lacks.
fn demanding_pod() -> Value {
    yaml(
        r#"
apiVersion: v1
kind: Pod
metadata:
  namespace: shop
  name: db.0
  labels: {app: db}
  annotations: {container.apparmor.security.beta.kubernetes.io/shipper: runtime/default}
  finalizers: [batch.kubernetes.io/job-tracking]
spec:
  nodeName: east-1
  nodeSelector: {disk: fast}
  priorityClassName: gold
  runtimeClassName: kata
  serviceAccountName: db
  hostNetwork: true
  securityContext: {runAsNonRoot: true, fsGroup: 5}
  initContainers:
  - {name: restore-wait, image: of-an-earlier-restore}
  - {name: migrate, image: app}
  - {name: proxy, image: app, restartPolicy: Always}
  containers:
  - name: db
    image: app
    args: [--serve]
    ports: [{containerPort: 80, hostPort: 80}]
    envFrom: [{secretRef: {name: absent}}]
    livenessProbe: {tcpSocket: {port: 80}}
    resources: {requests: {memory: 64Gi}}
    volumeMounts: [{name: data, mountPath: /data}, {name: settings, mountPath: /etc/db}, {name: scratch, mountPath: /tmp}]
  - {name: shipper, image: app}
  ephemeralContainers: [{name: debug, image: app}]
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: db, readOnly: true}}
  - {name: settings, configMap: {name: settings}}
  - {name: scratch, emptyDir: {}}
  - {name: keys, projected: {sources: [{secret: {name: absent}}]}}
  - {name: host, hostPath: {path: /absent}}
status: {phase: Running}
"#,
    )
}

#[tokio::test(start_paused = true)]
async fn a_trafficless_pod_keeps_restore_wait_and_needs_nothing_of_the_application() {
    let server = ApiServer::new(Default::default());
    let client = kube::Client::new(server.service(Some(&server.admin_token())), "default");
    let (demanding, bare) = (
        demanding_pod(),
        object(
            "Pod",
            json!({"containers": [{"name": "db", "image": "app", "args": ["--serve"]}]}),
        ),
    );
    let handed = Case::default()
        .with_pods(&[&demanding, &bare])
        .hand_over(Part::Data)
        .unwrap();
    let carrier = handed.pod(&demanding, &["data", "scratch"]);
    assert_eq!(names(&carrier["spec"]["initContainers"]), ["restore-wait"]);
    assert_eq!(
        names(&carrier["spec"]["containers"]),
        ["db", "testudo-prune"]
    );
    assert_eq!(carrier["spec"]["volumes"][1]["configMap"]["optional"], true);
    // A volume that was empty brings no restore-wait.
    for mut pod in [carrier, handed.pod(&demanding, &[]), handed.pod(&bare, &[])] {
        assert_eq!(pod["metadata"]["labels"]["trafficless"], "true");
        assert_eq!(
            pod["spec"]["containers"][0]["command"],
            json!(["sleep", "3600"])
        );
        for word in [
            "\"app\"",
            "--serve",
            "absent",
            "earlier",
            "fast",
            "hostPort",
            "Probe",
            "64Gi",
            "readOnly",
            "serviceAccountName",
            "finalizers",
        ] {
            assert!(!pod.to_string().contains(word), "{word} is in {pod}");
        }
        pod["metadata"]["namespace"] = "default".into();
        let create = http::Request::post(
            "/api/v1/namespaces/default/pods?dryRun=All&fieldValidation=Strict",
        )
        .header("content-type", "application/json");
        client
            .request_text(create.body(pod.to_string().into()).unwrap())
            .await
            .unwrap();
    }
}

#[test]
fn a_shared_claim_is_mounted_only_by_the_pod_that_receives_its_files() {
    let (carrier, mut other) = (demanding_pod(), demanding_pod());
    other["metadata"]["name"] = "db-0".into();
    for drill in [false, true] {
        let handed = Case {
            drill,
            ..Case::default()
        }
        .with_pods(&[&carrier, &other])
        .hand_over(Part::Data)
        .unwrap();
        let mounts = |pod: Value| pod.to_string().contains("claimName");
        assert_eq!(
            [handed.pod(&carrier, &["data"]), handed.pod(&other, &[])].map(mounts),
            [true, false]
        );
    }
}

#[test]
fn restore_hooks_find_their_pod_although_its_labels_are_replaced() {
    let steps = json!([{"init": {"initContainers": [{"name": "hook", "image": "hook", "command": ["true"]}]}}, {"exec": {"command": ["true"]}}]);
    let hooks = json!({"resources": [{"name": "db", "labelSelector": {"matchLabels": {"app": "db"}}, "postHooks": steps}]});
    let case = Case {
        instance: json!({"veleroHooks": {"dataRestore": hooks}}),
        ..Case::default()
    };
    let handed = case
        .with_pods(&[&demanding_pod()])
        .hand_over(Part::Data)
        .unwrap();
    let pod = handed.pod(&demanding_pod(), &["data"]);
    assert_eq!(
        names(&pod["spec"]["initContainers"]),
        ["restore-wait", "hook"]
    );
    let selector = &handed.restore["spec"]["hooks"]["resources"][1]["labelSelector"]["matchLabels"];
    let (key, value) = selector.as_object().unwrap().iter().next().unwrap();
    assert_eq!(pod["metadata"]["labels"][key], *value);
}

#[test]
fn volume_name_is_cleared_without_an_error_where_velero_has_cleared_it() {
    let claim = |spec| object("PersistentVolumeClaim", spec);
    let as_printed =
        json!({"version": "v1", "resourceModifierRules": [system::volume_name_cleanup(&[])]});
    assert_eq!(
        Modifiers::parse(&as_printed.to_string())
            .unwrap()
            .apply(&mut claim(json!({})), CLAIMS)
            .len(),
        1
    );
    for drill in [false, true] {
        let against = Case::with_rules(json!([rule(CLAIMS, "/spec/volumeName", "mine")]));
        for case in [Case::default(), against] {
            let handed = Case { drill, ..case }.hand_over(Part::Data).unwrap();
            for spec in [json!({}), json!({"volumeName": "of-the-source"})] {
                assert_eq!(handed.restored(CLAIMS, claim(spec))["spec"], json!({}));
            }
        }
    }
}

#[test]
fn a_rule_that_velero_would_never_match_is_refused() {
    let in_drill = |resource, namespace| {
        let mut rule = rule(resource, "/spec/paused", "true");
        rule["conditions"]["namespaces"] = json!([namespace]);
        Case {
            drill: true,
            ..Case::with_rules(json!([rule]))
        }
        .hand_over(Part::Resources)
    };
    for resource in ["deployments.apps", "*.apps"] {
        let restored = in_drill(resource, "shop")
            .unwrap()
            .restored("deployments.apps", object("Deployment", json!({})));
        assert_eq!(restored["spec"]["paused"], true);
    }
    for (resource, namespace) in [
        ("deployments.apps", "drill"),
        ("deployments", "shop"),
        ("Deployment.apps", "shop"),
        ("apps/deployments", "shop"),
        ("pvc", "shop"),
        ("namespaces", "shop"),
    ] {
        let refusal = in_drill(resource, namespace).err().unwrap_or_default();
        assert!(
            refusal.contains("would never match"),
            "{resource} in {namespace}: {refusal}"
        );
    }
}

#[test]
fn the_higher_priority_wins_and_no_priority_starts_the_standby() {
    let mut rules = json!([
        rule("*.apps", "/spec/minReadySeconds", "9"),
        rule("deployments.apps", "/spec/minReadySeconds", "1"),
        rule("*.apps", "/spec/replicas", "3")
    ]);
    rules[0]["priority"] = 9.into();
    rules[2]["priority"] = i32::MAX.into();
    let handed = Case::with_rules(rules).hand_over(Part::Resources).unwrap();
    let spec = |resource| {
        handed.restored(
            resource,
            object("Workload", json!({"template": {"spec": {}}})),
        )["spec"]
            .take()
    };
    assert_eq!(spec("deployments.apps")["minReadySeconds"], 9);
    for (resource, field, held) in [
        ("deployments.apps", "/replicas", json!(0)),
        ("statefulsets.apps", "/replicas", json!(0)),
        ("cronjobs.batch", "/suspend", json!(true)),
        ("jobs.batch", "/suspend", json!(true)),
        (
            "daemonsets.apps",
            "/template/spec/nodeSelector/testudo.softcdata.com~1standby",
            json!("true"),
        ),
    ] {
        assert_eq!(spec(resource).pointer(field), Some(&held), "{resource}");
    }
}

#[test]
fn class_mappings_do_not_chain() {
    let mappings = json!([{"sourceClass": "fast", "targetClass": "007"}, {"sourceClass": "007", "targetClass": "slow"}]);
    let instance = json!({"restorePolicy": {"storageClassMapping": {"mappings": mappings}}});
    let handed = Case {
        instance,
        ..Case::default()
    }
    .hand_over(Part::Data)
    .unwrap();
    let mapped = |class: Option<&str>| {
        handed.restored(
            CLAIMS,
            object("PersistentVolumeClaim", json!({"storageClassName": class})),
        )["spec"]["storageClassName"]
            .take()
    };
    assert_eq!(
        json!([Some("fast"), Some("007"), Some("other"), None].map(mapped)),
        json!(["007", "slow", "other", null])
    );
}

#[test]
fn a_text_arrives_as_it_was_written() {
    let paths = [
        "/metadata/annotations/a~1b",
        "/metadata/annotations/443",
        "/data/9000",
        "/spec/selector/version",
        "/spec/containers/0/env/0/value",
    ];
    let saved = object("Thing", json!({"containers": [{"env": [{}]}]}));
    for text in [
        "007",
        "7",
        "true",
        "True",
        "null",
        "NaN",
        "a\"b",
        r"c:\dir",
        "two\nlines",
        "{\"a\": 1}",
        "{{ x }}",
        "",
    ] {
        for path in paths {
            let handed = Case::with_rules(json!([rule("things.example.com", path, text)]))
                .hand_over(Part::Resources)
                .unwrap();
            assert_eq!(
                handed
                    .restored("things.example.com", saved.clone())
                    .pointer(path),
                Some(&json!(text)),
                "{path}"
            );
        }
    }
}

#[test]
fn a_mapped_drill_leaves_chosen_node_ports_to_the_standby() {
    let chosen = json!({"healthCheckNodePort": 30008, "ports": [{"port": 80}, {"port": 443, "nodePort": 30007}]});
    let services = [
        chosen.clone(),
        json!({"ports": [{"port": 80}]}),
        json!({"type": "ExternalName"}),
    ]
    .map(|spec| object("Service", spec));
    for (drill, expected) in [
        (false, chosen),
        (true, json!({"ports": [{"port": 80}, {"port": 443}]})),
    ] {
        let mut case = Case {
            drill,
            ..Case::default()
        };
        case.backup.objects.insert("services", services.to_vec());
        let handed = case.hand_over(Part::Resources).unwrap();
        assert_ne!(handed.restore["spec"]["preserveNodePorts"], true);
        let restored = services
            .clone()
            .map(|service| handed.restored("services", service));
        assert_eq!(restored[0]["spec"], expected);
        for (restored, saved) in restored.iter().zip(&services).skip(1) {
            assert_eq!(restored["spec"], saved["spec"]);
        }
    }
}

#[test]
fn restore_wait_runs_as_the_pods_user_and_a_claim_outside_the_backup_is_not_mounted() {
    for (context, user) in [
        (json!({}), 0),
        (json!({"runAsUser": 999}), 999),
        (json!({"runAsNonRoot": true}), 1000),
    ] {
        let mut pod = demanding_pod();
        pod["spec"]["securityContext"] = context;
        pod["spec"]["volumes"][2]["emptyDir"]["medium"] = "Memory".into();
        pod["spec"]["volumes"][4] =
            json!({"name": "raw", "persistentVolumeClaim": {"claimName": "excluded"}});
        let handed = Case::default()
            .with_pods(&[&pod])
            .hand_over(Part::Data)
            .unwrap();
        let spec = &handed.pod(&pod, &["data"])["spec"];
        assert_eq!(
            spec["initContainers"][0]["securityContext"]["runAsUser"],
            user
        );
        assert_eq!(spec["volumes"][2]["emptyDir"]["medium"], "Memory");
        assert_eq!(spec["volumes"][4], json!({"name": "raw", "emptyDir": {}}));
    }
}

#[test]
fn a_drills_policy_maps_images_and_claim_templates_and_keeps_the_instances_drill_rules() {
    let mut sandbox = rule("statefulsets.apps", "/metadata/labels/payments", "sandbox");
    sandbox["applyTo"] = json!(["drill"]);
    let mut case = Case::with_rules(json!([
        sandbox,
        rule("statefulsets.apps", "/metadata/labels/other", "x")
    ]));
    case.drill = true;
    case.policy = from_value(json!({
        "storageClassMapping": {"mappings": [{"sourceClass": "gp3", "targetClass": "ceph"}]},
        "bulkModifierActions": [{"action": "rewriteImage", "imageRewrite": {"sourcePrefix": "a.test", "targetPrefix": "b.test"}}],
    })).unwrap();
    let spec = |image: &str, class: &str| {
        json!({
            "replicas": 0,
            "template": {"spec": {"containers": [{"image": "proxy"}, {"image": image}]}},
            "volumeClaimTemplates": [{"spec": {}}, {"spec": {"storageClassName": class}}],
        })
    };
    let set = object("StatefulSet", spec("a.test/db:1", "gp3"));
    case.backup
        .objects
        .insert("statefulsets", vec![set.clone()]);
    let set = case
        .hand_over(Part::Resources)
        .unwrap()
        .restored("statefulsets.apps", set);
    assert_eq!(set["spec"], spec("b.test/db:1", "ceph"));
    assert_eq!(set["metadata"]["labels"], json!({"payments": "sandbox"}));
}

fn saved(resources: &[(&str, &Value)]) -> Contents {
    let mut contents = Contents::default();
    for (resource, object) in resources {
        let path = format!("resources/{resource}/namespaces/shop/x.json");
        contents.add(&path, object.to_string().as_bytes()).unwrap();
    }
    contents
}

#[test]
fn a_drill_takes_no_cluster_object_address_or_host() {
    const INGRESSES: &str = "ingresses.networking.k8s.io";
    let spec = json!({"type": "LoadBalancer", "loadBalancerIP": "192.0.2.1", "externalIPs": ["192.0.2.2"]});
    let mut service = object("Service", spec);
    service["metadata"]["annotations"] =
        json!({"external-dns.alpha.kubernetes.io/hostname": "shop.test", "kept": "yes"});
    let spec = json!({"rules": [{"host": "shop.test"}, {"host": "*.shop.test"}, {}], "tls": [{"hosts": ["shop.test"]}]});
    let ingress = object("Ingress", spec);
    let mut catch_all = object(
        "Ingress",
        json!({"defaultBackend": {"service": {"name": "db"}}}),
    );
    catch_all["metadata"]["name"] = "all".into();
    let mut rename = rule(INGRESSES, "/spec/rules/0/host", "drill.test");
    rename["conditions"]["resourceNameRegex"] = "^db$".into();
    let hand_over = |part| {
        let mut case = Case::with_rules(json!([rename]));
        case.instance["restorePolicy"]["resourceSelection"] =
            json!({"includeClusterResources": true});
        case.drill = true;
        case.backup = saved(&[
            ("services", &service),
            (INGRESSES, &ingress),
            (INGRESSES, &catch_all),
        ]);
        case.hand_over(part).unwrap()
    };
    let (data, handed) = (hand_over(Part::Data), hand_over(Part::Resources));
    for handed in [&data, &handed] {
        assert_eq!(handed.restore["spec"]["includeClusterResources"], false);
    }
    let service = handed.restored("services", service);
    assert_eq!(service["spec"], json!({"type": "NodePort"}));
    assert_eq!(service["metadata"]["annotations"], json!({"kept": "yes"}));
    assert_eq!(
        handed.restored(INGRESSES, ingress)["spec"],
        json!({
            "rules": [{"host": "drill.test"}, {"host": "*.shop.test.drill.invalid"}, {"host": "any.drill.invalid"}],
            "tls": [{"hosts": ["shop.test.drill.invalid"]}],
        })
    );
    let spec = &handed.restored(INGRESSES, catch_all)["spec"];
    assert!(
        spec["defaultBackend"].is_null() && spec["rules"][0]["host"] == "any.drill.invalid",
        "{spec}"
    );
}

#[test]
fn a_pod_whose_claim_binds_late_is_placed_as_its_workload_on_the_standby_and_away_from_bound_ones()
{
    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    let term = json!({"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "zone"});
    let placed = |pool| json!({"nodeSelector": {"pool": pool}, "affinity": {"podAntiAffinity": {REQUIRED: [term]}}});
    let [old, new] = ["db-0", "db-1"].map(|name| {
        let mut pod = object("Pod", placed("source"));
        pod["metadata"] = json!({"namespace": "shop", "name": name, "labels": {"app": "db"}});
        pod["spec"]["containers"] = json!([{"name": "db"}]);
        pod["spec"]["volumes"] =
            json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
        pod
    });
    let claim = |name| json!({"metadata": {"namespace": "shop", "name": name}, "spec": {"storageClassName": "zonal", "volumeName": "pv"}, "status": {"phase": "Bound"}});
    let mut case = Case::default().with_pods(&[&old, &new]);
    case.backup
        .objects
        .insert(CLAIMS, vec![claim("db-0"), claim("db-1")]);
    let in_zone = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]}]});
    let set = json!({"replicas": 0, "selector": term["labelSelector"], "template": {"spec": placed("standby")}});
    let mut bound = claim("db-0");
    bound["metadata"]["annotations"] = json!({
        "farshore.io/owner": "testudo/shop", "farshore.io/role": "standby", "farshore.io/volume": "v1",
    });
    let volume = json!({"claimRef": bound["metadata"], "nodeAffinity": {"required": in_zone}});
    case.target = Target {
        claims: vec![from_value(bound).unwrap()],
        storage_classes: vec![
            json!({"metadata": {"name": "zonal"}, "volumeBindingMode": "WaitForFirstConsumer"}),
        ],
        volumes: vec![
            from_value(json!({"metadata": {"name": "pv", "uid": "v1"}, "spec": volume})).unwrap(),
        ],
        nodes: ["a", "b"]
            .map(|zone| json!({"metadata": {"labels": {"zone": zone}}}))
            .map(|node| serde_json::from_value(node).unwrap())
            .into(),
        workloads: vec![(
            farshore_testudo_core::kinds::STATEFUL_SET,
            object("StatefulSet", set),
        )],
        ..Target::default()
    };
    let handed = case.hand_over(Part::Data).unwrap();
    let (old, new) = (handed.pod(&old, &["data"]), handed.pod(&new, &[]));
    assert!(old["spec"]["affinity"].is_null() && old["spec"]["nodeSelector"].is_null());
    assert_eq!(
        names(&old["spec"]["initContainers"]),
        ["testudo-unlink", "restore-wait"]
    );
    assert_eq!(
        old["spec"]["initContainers"][1]["securityContext"]["runAsUser"],
        0
    );
    assert_eq!(new["spec"]["nodeSelector"], json!({"pool": "standby"}));
    let affinity = &new["spec"]["affinity"];
    assert_eq!(
        affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"],
        json!([{"matchExpressions": [{"key": "zone", "operator": "NotIn", "values": ["a"]}]}])
    );
    let selector =
        from_value(affinity["podAntiAffinity"][REQUIRED][0]["labelSelector"].clone()).unwrap();
    for pod in [&old, &new] {
        assert!(farshore_common::object::matches(&selector, pod), "{pod}");
        assert!(pod["metadata"]["labels"]["app"].is_null());
    }
}

#[test]
fn the_pod_that_binds_a_late_claim_is_placed_and_neither_mounts_nor_runs_anything() {
    let saved = demanding_pod();
    let mut case = Case::default().with_pods(&[&saved]);
    let default = json!({"storageclass.kubernetes.io/is-default-class": "true"});
    case.target.storage_classes = vec![
        json!({"metadata": {"name": "late", "annotations": default}, "volumeBindingMode": "WaitForFirstConsumer"}),
    ];
    let binder = case.hand_over(Part::Data).unwrap().binder.unwrap();
    assert_eq!(
        binder.restore["spec"]["includedResources"],
        json!([CLAIMS, "pods"])
    );
    let spec = &binder.pod(&saved, &["data"])["spec"];
    assert_eq!(spec["nodeSelector"], json!({"disk": "fast"}));
    assert_eq!(names(&spec["volumes"]), ["data"]);
    assert!(spec["initContainers"].is_null(), "{spec}");
    let [container] = &spec["containers"].as_array().unwrap()[..] else {
        panic!("{spec}")
    };
    assert_eq!(container["image"], "docker.io/library/busybox:1.36");
    assert_eq!(container["volumeMounts"], json!([]));
}

#[test]
fn a_drill_redirects_an_unknown_kind_that_names_the_original_namespace() {
    const RESOURCE: &str = "janitors.example.com";
    let spec = |namespace: &str| {
        json!({
            "targetNamespace": namespace, "rules": [{"namespaces": ["blog", namespace]}],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace, "team": "shop"}},
            "host": format!("db.{namespace}:5432"), "site": "www.shop",
            "ref": format!("{namespace}/db"), "url": format!("http://db.{namespace}.svc:80"),
            "manifest": format!("metadata:\n  namespace: \"{namespace}\"\n"),
            "excludedNamespaces": ["shop"], "database": "shop", "image": "shop/db", "ownNamespace": "shop",
        })
    };
    let service = object("Service", json!({}));
    let janitor = object("Janitor", spec("shop"));
    for (drill, namespace) in [(false, "shop"), (true, "drill")] {
        let mut case = Case::with_rules(json!([rule(RESOURCE, "/spec/ownNamespace", "shop")]));
        (case.drill, case.backup) = (
            drill,
            saved(&[(RESOURCE, &janitor), ("services", &service)]),
        );
        let handed = case.hand_over(Part::Resources).unwrap();
        assert_eq!(
            handed.restored(RESOURCE, janitor.clone())["spec"],
            spec(namespace)
        );
    }
}

#[test]
fn a_drill_cannot_write_to_an_inline_share() {
    const RESOURCE: &str = "deployments.apps";
    let share = |name: &str| json!({"name": name, "nfs": {"server": "filer", "path": "/shop"}});
    let mounts = json!([{"name": "written"}, {"name": "read", "readOnly": true}]);
    let pod = json!({"containers": [{"volumeMounts": mounts}], "volumes": [share("written"), share("read")]});
    let web = object("Deployment", json!({"template": {"spec": pod}}));
    let case = Case {
        drill: true,
        backup: saved(&[(RESOURCE, &web)]),
        ..Case::default()
    };
    let copy = case
        .hand_over(Part::Resources)
        .unwrap()
        .restored(RESOURCE, web);
    assert_eq!(
        copy["spec"]["template"]["spec"]["volumes"],
        json!([{"name": "written", "emptyDir": {}}, share("read")])
    );
}
