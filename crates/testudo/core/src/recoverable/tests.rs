use serde_json::json;

use super::*;
use crate::application::{Application, WorkloadKind};
use crate::typed;

/// A synced standby with two nodes, each in a zone of its own.
struct Case {
    instance: DisasterInstance,
    synced: SyncStatus,
    needs: Needs,
    standby: Standby,
}

fn node(name: &str) -> Value {
    json!({
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "zone": name}},
        "status": {
            "conditions": [{"type": "Ready", "status": "True"}],
            "allocatable": {"cpu": "2", "memory": "4Gi"},
        },
    })
}

fn requesting(cpu: &str) -> Value {
    json!({"containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]})
}

impl Case {
    fn new() -> Self {
        let at = "2030-01-01T00:00:00Z";
        let run = json!({
            "trigger": "Manual", "sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3",
            "startTime": at, "backupTime": at,
        });
        let instance = json!({"metadata": {"name": "shop", "namespace": "dr"}, "spec": {"config": "c", "namespaces": ["shop"]}});
        Self {
            instance: serde_json::from_value(instance).unwrap(),
            synced: serde_json::from_value(json!({"lastSuccess": run})).unwrap(),
            needs: Needs {
                source: Some(SourceNeeds::default()),
                ..Needs::default()
            },
            standby: Standby {
                nodes: Some(typed([node("a"), node("b")])),
                ..Standby::default()
            },
        }
    }

    /// With a held workload `web`, of which a failover starts this many replicas.
    fn with(kind: WorkloadKind, replicas: i32, mut pod: Value, mut spec: Value) -> Self {
        if pod["containers"].is_null() {
            pod["containers"] = json!([{"name": "main"}]);
        }
        if kind == WorkloadKind::DaemonSet {
            pod["nodeSelector"]["testudo.softcdata.com/standby"] = json!("true");
        }
        let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod});
        match kind {
            WorkloadKind::CronJob => spec["jobTemplate"]["spec"]["template"] = template,
            _ => spec["template"] = template,
        }
        (spec["replicas"], spec["suspend"]) = (json!(0), json!(true));
        let object = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec});
        let mut held = Application::default();
        held.add(None, &[(kind, object)], &[]);
        let record = BTreeMap::from([(held.workloads[0].key("shop"), replicas)]);
        let mut case = Self::new();
        case.standby.objects.launches = Launch::all(&held, Some(&record));
        case.standby.trials = vec![Trial::default(); case.standby.objects.launches.len()];
        case
    }

    fn deployment(replicas: i32, pod: Value) -> Self {
        Self::with(WorkloadKind::Deployment, replicas, pod, json!({}))
    }

    fn lacking_all(mut self) -> Self {
        self.standby.absent = self.standby.objects.references();
        self
    }

    fn source(&mut self) -> &mut SourceNeeds {
        self.needs.source.as_mut().unwrap()
    }

    fn report(&self) -> Report {
        let seen = Observed {
            instance: &self.instance,
            source: "east",
            target: "west",
            resources: &self.synced,
            data: &self.synced,
            record: None,
            needs: &self.needs,
            unread: None,
        };
        assess(&seen, Ok(&self.standby))
    }

    #[track_caller]
    fn passes(&self) {
        assert_eq!(self.report().findings, []);
    }

    #[track_caller]
    fn finds(&self, severity: Severity, words: &str) {
        let found = self.report().findings;
        assert!(
            matches!(&found[..], [one] if one.severity == severity && one.message.contains(words)),
            "{found:#?}"
        );
    }
}

#[test]
fn a_missing_class_is_named_once_with_its_user_and_the_command() {
    let mut case = Case::deployment(1, json!({"priorityClassName": "gold"})).lacking_all();
    case.standby.trials[0].pod =
        Admission::Refused("no PriorityClass with name gold was found".into());
    assert_eq!(
        case.report().lines(|_| true).unwrap(),
        "Cluster west lacks PriorityClass gold: it is needed by Deployment shop/web. Syncs do not copy cluster-scoped objects. \
         Run: kubectl --context east get priorityclass gold -o yaml | kubectl --context west create -f - && \
         kubectl --context west patch priorityclass gold --type merge -p \"{\\\"metadata\\\":{\\\"managedFields\\\":\
         $(kubectl --context east get priorityclass gold -o jsonpath='{.metadata.managedFields}')}}\""
    );
}

#[test]
fn an_image_of_the_internal_registry_must_be_in_the_standbys_image_stream() {
    let tags = json!([{"tag": "latest", "items": [{"image": "sha256:1"}]}, {"tag": "failed"}]);
    let metadata = json!({"namespace": "builds", "name": "web"});
    let stream = json!({"metadata": metadata, "status": {"tags": tags}});
    for (image, is_there) in [("web", true), ("web:failed", false), ("db", false)] {
        let image = format!("image-registry.openshift-image-registry.svc:5000/builds/{image}");
        let pod = json!({"containers": [{"name": "main", "image": image}]});
        let mut case = Case::deployment(1, pod);
        assert!(case.standby.objects.image_namespaces().contains("builds"));
        case.standby.image_streams = Some(vec![stream.clone()]);
        if !is_there {
            case.finds(Severity::Missing, &format!("registry lacks {image}"));
            let accepted = [("farshore.io/accept".into(), "ImageStream/*".into())];
            case.instance.metadata.annotations = Some(accepted.into());
        }
        case.passes();
    }
}

#[test]
fn a_pod_needs_all_that_it_names_but_what_is_optional() {
    let pod = json!({
        "serviceAccountName": "app", "runtimeClassName": "kata", "imagePullSecrets": [{"name": "pull"}],
        "volumes": [
            {"configMap": {"name": "files"}}, {"secret": {"secretName": "spare", "optional": true}},
            {"projected": {"sources": [{"secret": {"name": "tls"}}, {"configMap": {"name": "kube-root-ca.crt"}}]}},
            {"csi": {"driver": "vault"}}, {"persistentVolumeClaim": {"claimName": "data"}},
            {"ephemeral": {"volumeClaimTemplate": {"spec": {"storageClassName": "fast"}}}},
        ],
        "initContainers": [{"envFrom": [{"secretRef": {"name": "init"}}]}],
        "containers": [{"env": [{"valueFrom": {"configMapKeyRef": {"name": "env"}}}]}],
    });
    let named = Case::deployment(1, pod.clone())
        .standby
        .objects
        .references();
    let named: BTreeSet<_> = named.iter().map(ToString::to_string).collect();
    assert_eq!(
        Vec::from_iter(named).join(", "),
        "CSIDriver vault, ConfigMap shop/env, ConfigMap shop/files, PersistentVolumeClaim shop/data, RuntimeClass kata, \
         Secret shop/init, Secret shop/pull, Secret shop/tls, ServiceAccount shop/app, StorageClass fast"
    );
    Case::deployment(0, pod).lacking_all().passes();
}

#[test]
fn what_the_source_lacks_too_counts_only_if_a_pod_could_not_start() {
    let pod = json!({"imagePullSecrets": [{"name": "s"}]});
    let mounted = json!({"volumes": [{"secret": {"secretName": "s"}}]});
    for (kind, pod, counts) in [
        (WorkloadKind::Deployment, &pod, false),
        (WorkloadKind::CronJob, &mounted, false),
        (WorkloadKind::Deployment, &mounted, true),
    ] {
        let mut case = Case::with(kind, 1, pod.clone(), json!({})).lacking_all();
        case.finds(Severity::Missing, "lacks Secret shop/s");
        case.source().dangling.insert("Secret shop/s".into());
        assert_eq!(
            case.report().has(Severity::Missing),
            counts,
            "{kind:?} {pod}"
        );
    }
}

#[test]
fn a_storage_class_keeps_only_a_pod_without_its_volume_from_starting() {
    let spec = json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {"storageClassName": "fast"}}]});
    for (replicas, severity) in [(1, Severity::Differs), (2, Severity::Missing)] {
        let mut case = Case::with(WorkloadKind::StatefulSet, replicas, json!({}), spec.clone());
        case.standby.objects.claims = typed([json!({
            "metadata": {"namespace": "shop", "name": "data-web-0"},
            "spec": {"storageClassName": "fast"}, "status": {"phase": "Bound"},
        })]);
        case.lacking_all()
            .finds(severity, "lacks StorageClass fast");
    }
    let spec = json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}}]});
    Case::with(WorkloadKind::StatefulSet, 1, json!({}), spec)
        .finds(Severity::Missing, "no default StorageClass");
}

#[test]
fn a_mapped_ingress_class_counts_as_far_as_the_source_has_the_ingress_and_its_class() {
    let ingress = |class: &str| {
        vec![
            json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"ingressClassName": class}}),
        ]
    };
    let mut case = Case::new();
    case.standby.objects.ingresses = typed(ingress("traefik"));
    let mut case = case.lacking_all();
    // The source no longer has the Ingress.
    case.passes();
    let source = Objects {
        ingresses: typed(ingress("nginx")),
        ..Objects::default()
    };
    case.source().note_absent(&source, &BTreeSet::new());
    case.finds(Severity::Missing, "lacks IngressClass traefik");
    case.source().note_absent(&source, &source.references());
    case.finds(Severity::Differs, "lacks IngressClass traefik");
}

fn quota(spec: Value) -> Vec<Quota> {
    typed([json!({"metadata": {"namespace": "shop", "name": "team"}, "spec": spec})])
}

#[test]
fn all_replicas_must_fit_a_quota_beside_other_pods_but_not_beside_those_of_a_restore() {
    let mut case = Case::deployment(3, requesting("500m"));
    case.standby.quotas =
        quota(json!({"hard": {"requests.cpu": "1500m", "pods": "3", "services": "0"}}));
    case.passes();

    let mut pod = json!({"metadata": {"namespace": "shop"}, "spec": requesting("1")});
    case.standby.pods = typed([pod.clone()]);
    case.finds(
        Severity::Missing,
        "leaves them pods=2 of 3, requests.cpu=500m of 1500m",
    );

    pod["metadata"]["labels"]["testudo.softcdata.com/trafficless-run"] = json!("r");
    case.standby.pods = typed([pod]);
    case.standby.trials[0].pod = Admission::OverQuota("exceeded quota: team".into());
    case.passes();
    assert!(case.report().is_inconclusive());

    case.standby.pods.clear();
    case.finds(Severity::Missing, "exceeded quota: team");
}

#[test]
fn a_quota_counts_the_pod_as_admitted_and_only_in_its_scope() {
    let mut case = Case::deployment(2, json!({}));
    case.standby.quotas = quota(json!({"hard": {"cpu": "1"}}));
    case.passes();
    let mut admitted = json!({"spec": requesting("300m")});
    admitted["spec"]["initContainers"] =
        json!([{"restartPolicy": "Always", "resources": {"limits": {"cpu": "300m"}}}]);
    case.standby.trials[0].pod = Admission::Admitted(admitted);
    case.finds(Severity::Missing, "cpu=1 of 1200m");
    case.standby.quotas = quota(json!({"hard": {"cpu": "1"}, "scopes": ["Terminating"]}));
    case.passes();
}

#[test]
fn every_replica_needs_a_node() {
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let apart = json!({"affinity": {"podAntiAffinity": {required: [
        {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "web"}}},
    ]}}});
    let gpu = json!({"affinity": {"nodeAffinity": {required: {"nodeSelectorTerms": [
        {"matchExpressions": [{"key": "gpu", "operator": "Exists"}]},
    ]}}}});
    let spread = json!({"topologySpreadConstraints": [{"topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}]});
    let port = json!({"containers": [{"ports": [{"hostPort": 80}]}]});
    for (replicas, pod, words) in [
        (
            1,
            json!({"nodeSelector": {"disk": "ssd"}}),
            "a, b: lacks the label disk=ssd",
        ),
        (1, json!({"nodeName": "east-1"}), "nodeName east-1"),
        (1, gpu, "node affinity gpu Exists"),
        (1, spread, "label rack"),
        (1, requesting("3"), "less cpu"),
        (
            3,
            requesting("1500m"),
            "room for 2 of its 3 pods, because of its request for cpu",
        ),
        (3, apart, "anti-affinity by zone"),
        (3, port, "host port 80"),
    ] {
        Case::deployment(replicas - 1, pod.clone()).passes();
        let mut case = Case::deployment(replicas, pod);
        case.finds(Severity::Missing, words);
        case.instance.metadata.annotations = Some([(NODES_ON_DEMAND.into(), "true".into())].into());
        case.passes();
    }
}

#[test]
fn a_taint_or_a_local_volume_can_rule_out_the_last_node() {
    let mounted = json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]});
    let mut tolerant = mounted.clone();
    tolerant["tolerations"] = json!([{"key": "team", "operator": "Exists"}]);
    for (pod, fits) in [(mounted, false), (tolerant, true)] {
        let mut case = Case::deployment(1, pod);
        case.standby.nodes.as_mut().unwrap()[0].spec.taints =
            typed(json!([{"key": "team", "effect": "NoSchedule"}]));
        case.passes();
        case.standby.objects.claims = typed([json!({
            "metadata": {"namespace": "shop", "name": "data"}, "spec": {"volumeName": "v"}, "status": {"phase": "Bound"},
        })]);
        case.standby.volumes = vec![
            json!({"metadata": {"name": "v"}, "spec": {"nodeAffinity": {"required": {
                "nodeSelectorTerms": [{"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]}],
            }}}}),
        ];
        match fits {
            true => case.passes(),
            false => case.finds(
                Severity::Missing,
                "b: cannot reach the volume of PVC data; a: has the taint team",
            ),
        }
    }
}

#[test]
fn a_daemon_set_is_tried_without_its_hold_and_needs_a_node_only_if_it_has_one_on_the_source() {
    let daemon = |pod| Case::with(WorkloadKind::DaemonSet, 1, pod, json!({}));
    let mut case = daemon(json!({}));
    case.passes();
    case.standby.quotas = quota(json!({"hard": {"pods": "1"}}));
    case.finds(Severity::Missing, "pods=1 of 2");

    let mut case = daemon(json!({"nodeSelector": {"gpu": "yes"}}));
    case.finds(Severity::Missing, "gpu=yes");
    case.source().idle.insert("DaemonSet shop/web".into());
    case.passes();
}

#[test]
fn a_binding_may_have_another_name_but_must_have_the_subject() {
    let binding = |name: &str, subject: Value| json!({"metadata": {"name": name}, "roleRef": {"kind": "ClusterRole", "name": "reader"}, "subjects": [subject]});
    let account =
        |namespace: &str| json!({"kind": "ServiceAccount", "namespace": namespace, "name": "app"});
    let mut case = Case::deployment(1, json!({"serviceAccountName": "app"}));
    let on_source = [
        binding("shop", account("shop")),
        binding("other", account("shop-2")),
    ];
    *case.source() = SourceNeeds::of(&case.instance, &case.standby.objects, &on_source, &[]);
    case.passes();
    for (there, words) in [
        (
            binding("other", account("shop-2")),
            Some("lacks ClusterRoleBinding shop"),
        ),
        (
            binding("shop", account("shop-drill")),
            Some("lacks a subject"),
        ),
        (binding("renamed", account("shop")), None),
        (
            binding(
                "all",
                json!({"kind": "Group", "name": "system:serviceaccounts:shop"}),
            ),
            None,
        ),
    ] {
        case.standby.bindings = Some(vec![there]);
        match words {
            Some(words) => case.finds(Severity::Missing, words),
            None => case.passes(),
        }
    }
    case.standby.absent = case.source().roles().collect();
    case.finds(Severity::Missing, "lacks ClusterRole reader");
    // No pod runs as the account.
    *case.source() = SourceNeeds::of(&case.instance, &Objects::default(), &on_source, &[]);
    case.finds(Severity::Differs, "lacks ClusterRole reader");
}

#[test]
fn a_custom_resource_is_needed_unless_it_is_generated() {
    let mut contents = crate::app_restore::Contents::default();
    for (plural, owners) in [
        ("widgets", json!([])),
        ("reports", json!([{"kind": "Pod"}])),
    ] {
        let object = json!({"apiVersion": "example.com/v2", "metadata": {"ownerReferences": owners}, "spec": {"size": 1}});
        let file = format!("resources/{plural}.example.com/namespaces/shop/a.json");
        contents.add(&file, object.to_string().as_bytes()).unwrap();
    }
    let spec = json!({"cluster": "west", "backupSource": "b", "template": {}});
    let needs = BackupNeeds::of("r", &serde_json::from_value(spec).unwrap(), contents);
    assert_eq!(
        json!(needs.apis),
        json!([{"group": "example.com", "version": "v2", "plural": "widgets"}])
    );
    assert_eq!(
        json!(needs.fields),
        json!({"widgets.example.com/v2": ["/spec/size"]})
    );
}

#[test]
fn a_missing_permission_is_unknown_and_hides_no_finding() {
    let mut case = Case::deployment(1, json!({"priorityClassName": "gold"}));
    case.standby.denied = Denied {
        permissions: ["get priorityclasses".into()].into(),
        velero_namespace: "velero".into(),
    };
    case.finds(Severity::Denied, "may not get priorityclasses. Run: kubectl --context west apply -f charts/testudo-access.yaml");
    assert_eq!(case.report().verdict().1, "PermissionMissing");
    case.standby.nodes = Some(Vec::new());
    assert_eq!(case.report().verdict().1, "StandbyIncomplete");
}

#[test]
fn only_a_complete_log_clears_a_skipped_folder_and_an_unread_one_is_noted() {
    let mut case = Case::new();
    let volume = json!({"namespace": "shop", "pvc": "web", "state": "Verified", "snapshotID": "s"});
    case.synced.volumes = vec![serde_json::from_value(volume).unwrap()];
    case.standby.objects.claims = typed([
        json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"storageClassName": ""}}),
    ]);
    let copies = [
        json!({"metadata": {"name": "b-1"}, "spec": {"node": "a"}, "status": {"snapshotID": "s"}}),
    ];
    let log = |middle: &str| {
        let line = |text: &str| format!("level=info msg=\"{text}\" PVB=b-1\n");
        Ok(line("Starting backup") + &line(middle) + &line("Created snapshot s"))
    };
    let failed = || Err(farshore_common::Cause::from("timed out"));
    for (log, expected) in [
        (failed(), Some(Severity::Note)),
        (log("Excluded dir models"), Some(Severity::LeftOut)),
        (failed(), Some(Severity::LeftOut)),
        (Ok(String::new()), Some(Severity::LeftOut)),
        (log("Forcing full snapshot"), None),
        (Ok(String::new()), Some(Severity::Note)),
    ] {
        let record = &mut case.needs.skipped;
        let uploads = record.begin("b", &case.synced.volumes, &copies);
        record.note(&case.instance, &uploads["a"][0], log.as_deref());
        let found = case.report().findings;
        assert_eq!(found.first().map(|it| it.severity), expected, "{found:?}");
    }
}

#[test]
fn another_user_range_holds_a_failover_of_volumes_and_a_shared_one_is_noted() {
    use farshore_common::users::{UID_RANGE, UserRanges};
    let namespace = |name: &str, users: &str| json!({"metadata": {"name": name, "annotations": {UID_RANGE: users}}});
    let mut case = Case::new();
    case.source().user_ranges = Vec::from_iter(UserRanges::read(&namespace("shop", "5000/100")));
    case.standby.all_namespaces = vec![namespace("shop", "7000/100")];
    case.passes();

    case.synced.volumes = typed([json!({"namespace": "shop", "pvc": "data", "state": "Verified"})]);
    case.standby.objects.claims =
        typed([json!({"metadata": {"namespace": "shop", "name": "data"}})]);
    let names = |case: &Case, severity: Severity, words: &str| {
        let lines = case.report().lines(|found| found == severity);
        lines.is_some_and(|lines| lines.contains(words))
    };
    assert!(names(
        &case,
        Severity::Missing,
        "annotate namespace shop --overwrite"
    ));

    case.standby.all_namespaces =
        vec![namespace("shop", "5000/100"), namespace("late", "5000/100")];
    assert!(!names(&case, Severity::Missing, "namespace"));
    assert!(names(&case, Severity::Note, "with namespace late"));
}

#[test]
fn with_one_openshift_a_pod_on_a_protected_volume_is_doubted_unless_it_sets_its_user() {
    for (source, target, user, state, is_doubted) in [
        (Some(true), false, None, "Verified", true),
        (Some(false), true, None, "Verified", true),
        (Some(false), true, Some(26), "Verified", false),
        (Some(false), true, None, "Excluded", false),
        (Some(true), true, None, "Verified", false),
        (None, true, None, "Verified", false),
    ] {
        let pod = json!({
            "securityContext": {"runAsUser": user},
            "containers": [{"name": "main", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        });
        let mut case = Case::deployment(1, pod);
        case.source().is_openshift = source;
        case.standby.is_openshift = target;
        case.synced.volumes = typed([json!({"namespace": "shop", "pvc": "data", "state": state})]);
        let metadata = json!({"namespace": "shop", "name": "data"});
        case.standby.objects.claims =
            typed([json!({"metadata": metadata, "spec": {"storageClassName": ""}})]);
        if is_doubted {
            case.finds(
                Severity::OtherUser,
                "may not own their files on cluster west",
            );
            assert_eq!(case.report().verdict().1, "UserRange");
            let accepted = [("farshore.io/accept".into(), "UserRange/shop".into())];
            case.instance.metadata.annotations = Some(accepted.into());
        }
        case.passes();
    }
}
