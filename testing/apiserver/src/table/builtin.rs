//! The columns of built-in kinds, as the API server's internal printers show them.

use serde_json::{Value, json};

use super::age::{human_duration, read, since};
use super::column::{age_column, created_at, flag, named, number, text, wide};
use super::fields::{
    controller, count, either, endpoints, event_source, external_ip, field, join, labels,
    last_seen, list, load_balancer, node_address, node_roles, node_status, or_na, or_none,
    or_unknown, or_unset, parameters, selector, service_ports, size, string, targets, used_of_hard,
};
use super::volumes::{claims, storage_classes, volumes};
use super::workloads::{
    cron_jobs, daemon_sets, deployments, jobs, pods, replica_sets, stateful_sets,
};
use super::{AGE, Column, custom_columns, name_column};

/// The columns of a scale; those of custom resources are columns of a custom resource.
pub fn scale_columns(custom: bool) -> Vec<Column> {
    if custom {
        return custom_columns(&json!([
            {"name": "Desired", "type": "integer", "jsonPath": ".spec.replicas", "description": "Instances that there shall be."},
            {"name": "Available", "type": "integer", "jsonPath": ".status.replicas", "description": "Instances that there are."},
            {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp", "description": AGE},
        ]));
    }
    let wanted = "Instances that there shall be.";
    let there = "Instances that there are.";
    let mut columns = named([
        number("Desired", wanted, |o, _| count(o, "/spec/replicas").into()),
        number("Available", there, |o, _| {
            count(o, "/status/replicas").into()
        }),
    ]);
    columns[0].format.clear();
    columns
}

/// The columns of a built-in kind; `None` for kinds that show the default ones.
pub fn builtin_columns(group: &str, kind: &str) -> Option<Vec<Column>> {
    let columns = match (group, kind) {
        ("", "Pod") => pods(),
        ("", "Node") => nodes(),
        ("", "Namespace") => named([text("Status", "Phase of the namespace.", |o, _| {
            field(o, "/status/phase")
        })]),
        ("", "Service") => services(),
        ("", "ConfigMap") => named([text("Data", "Entries.", |o, _| {
            (size(o, "/data") + size(o, "/binaryData")).into()
        })]),
        ("", "Secret") => named([
            text("Type", "Type of the secret.", |o, _| field(o, "/type")),
            text("Data", "Entries.", |o, _| size(o, "/data").into()),
        ]),
        ("", "ServiceAccount") => named([text("Secrets", "Secrets of the account.", |o, _| {
            size(o, "/secrets").into()
        })]),
        ("", "PodTemplate") => vec![
            name_column(),
            text("Containers", "Names of the containers.", |o, _| {
                join(list(o, "/template/spec/containers"), "/name").into()
            }),
            text("Images", "Images of the containers.", |o, _| {
                join(list(o, "/template/spec/containers"), "/image").into()
            }),
            text("Pod Labels", "Labels of the pods.", |o, _| {
                labels(o, "/template/metadata/labels").into()
            }),
        ],
        ("", "LimitRange") => vec![name_column(), created_at("date")],
        ("apps", "ControllerRevision") => named([
            text("Controller", "What it is a revision of.", |o, _| {
                controller(o).into()
            }),
            text("Revision", "Its number.", |o, _| {
                count(o, "/revision").into()
            }),
        ]),
        ("storage.k8s.io", "CSIDriver") => named([
            flag("AttachRequired", "Whether volumes are attached.", |o, _| {
                (o["spec"]["attachRequired"] == true).into()
            }),
            flag("PodInfoOnMount", "Whether it is told the pod.", |o, _| {
                (o["spec"]["podInfoOnMount"] == true).into()
            }),
            flag("StorageCapacity", "Whether it tells its room.", |o, _| {
                (o["spec"]["storageCapacity"] == true).into()
            }),
            text("TokenRequests", "Audiences of its tokens.", |o, _| {
                or_unset(join(list(o, "/spec/tokenRequests"), "/audience")).into()
            }),
            flag(
                "RequiresRepublish",
                "Whether it is called again.",
                |o, _| (o["spec"]["requiresRepublish"] == true).into(),
            ),
            text("Modes", "Lives of its volumes.", |o, _| {
                join(list(o, "/spec/volumeLifecycleModes"), "").into()
            }),
        ]),
        ("storage.k8s.io", "CSIStorageCapacity") => vec![
            name_column(),
            text("StorageClassName", "Class of the volumes.", |o, _| {
                field(o, "/storageClassName")
            }),
            text("Capacity", "Room that is left.", |o, _| {
                field(o, "/capacity")
            }),
        ],
        ("node.k8s.io", "RuntimeClass") => {
            named([text("Handler", "What runs the containers.", |o, _| {
                field(o, "/handler")
            })])
        }
        ("certificates.k8s.io", "CertificateSigningRequest") => requests(),
        ("flowcontrol.apiserver.k8s.io", "FlowSchema") => flow_schemas(),
        ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration") => named([
            text("Type", "Whether it has limits.", |o, _| {
                field(o, "/spec/type")
            }),
            text(
                "NominalConcurrencyShares",
                "Its part of all seats.",
                |o, _| or_none(o, "/spec/limited/nominalConcurrencyShares"),
            ),
            text("Queues", "Number of its queues.", |o, _| {
                or_none(o, "/spec/limited/limitResponse/queuing/queues")
            }),
            text("HandSize", "Queues of one flow.", |o, _| {
                or_none(o, "/spec/limited/limitResponse/queuing/handSize")
            }),
            text("QueueLengthLimit", "Length of a queue.", |o, _| {
                or_none(o, "/spec/limited/limitResponse/queuing/queueLengthLimit")
            }),
        ]),
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy") => named([
            number("Validations", "Number of its rules.", |o, _| {
                size(o, "/spec/validations").into()
            }),
            text("ParamKind", "Kind of its parameters.", |o, _| {
                let of = |name: &str| string(o, &format!("/spec/paramKind/{name}"));
                match of("kind") {
                    "" => "<unset>".into(),
                    kind => format!("{}/{kind}", of("apiVersion")).into(),
                }
            }),
        ]),
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding") => named([
            text("PolicyName", "Policy that it applies.", |o, _| {
                field(o, "/spec/policyName")
            }),
            text("ParamRef", "Parameters of the policy.", |o, _| {
                let of = |name: &str| string(o, &format!("/spec/paramRef/{name}"));
                match (o.pointer("/spec/paramRef"), of("namespace")) {
                    (None, _) => "<unset>".into(),
                    (_, "") => of("name").into(),
                    (_, namespace) => format!("{namespace}/{}", of("name")).into(),
                }
            }),
        ]),
        ("storage.k8s.io", "CSINode") => {
            named([number("Drivers", "Number of its drivers.", |o, _| {
                size(o, "/spec/drivers").into()
            })])
        }
        ("networking.k8s.io", "IngressClass") => named([
            text("Controller", "What serves the class.", |o, _| {
                field(o, "/spec/controller")
            }),
            text("Parameters", "What configures it.", |o, _| {
                parameters(o).into()
            }),
        ]),
        ("", "ResourceQuota") => vec![
            name_column(),
            text("Request", "What may be used, without limits.", |o, _| {
                used_of_hard(o, false).into()
            }),
            text("Limit", "Limits that may be used.", |o, _| {
                used_of_hard(o, true).into()
            }),
            age_column(),
        ],
        ("", "PersistentVolume") => volumes(),
        ("", "PersistentVolumeClaim") => claims(),
        ("", "Endpoints") => named([text("Endpoints", "Addresses and ports.", |o, _| {
            endpoints(o).into()
        })]),
        ("" | "events.k8s.io", "Event") => events(),
        ("apps", "Deployment") => deployments(),
        ("apps", "ReplicaSet") | ("", "ReplicationController") => replica_sets(),
        ("apps", "DaemonSet") => daemon_sets(),
        ("apps", "StatefulSet") => stateful_sets(),
        ("batch", "Job") => jobs(),
        ("batch", "CronJob") => cron_jobs(),
        ("autoscaling", "HorizontalPodAutoscaler") => named([
            text("Reference", "What it scales.", |o, _| {
                let of = |field: &str| string(o, &format!("/spec/scaleTargetRef/{field}"));
                format!("{}/{}", of("kind"), of("name")).into()
            }),
            text("Targets", "Measured and wanted values.", |o, _| {
                targets(o).into()
            }),
            text("MinPods", "Fewest pods.", |o, _| {
                match o.pointer("/spec/minReplicas").and_then(Value::as_i64) {
                    Some(least) => least.to_string().into(),
                    None => "<unset>".into(),
                }
            }),
            number("MaxPods", "Most pods.", |o, _| {
                count(o, "/spec/maxReplicas").into()
            }),
            number("Replicas", "Pods now.", |o, _| {
                count(o, "/status/currentReplicas").into()
            }),
        ]),
        ("storage.k8s.io", "StorageClass") => storage_classes(),
        ("storage.k8s.io", "VolumeAttributesClass") => {
            named([text("DriverName", "Driver of the volumes.", |o, _| {
                field(o, "/driverName")
            })])
        }
        ("storage.k8s.io", "VolumeAttachment") => named([
            text("Attacher", "Driver that attaches.", |o, _| {
                field(o, "/spec/attacher")
            }),
            text("PV", "Volume to attach.", |o, _| {
                field(o, "/spec/source/persistentVolumeName")
            }),
            text("Node", "Node to attach it to.", |o, _| {
                field(o, "/spec/nodeName")
            }),
            flag("Attached", "Whether it is attached.", |o, _| {
                (o["status"]["attached"] == true).into()
            }),
        ]),
        ("coordination.k8s.io", "Lease") => {
            named([text("Holder", "Identity of the holder.", |o, _| {
                field(o, "/spec/holderIdentity")
            })])
        }
        ("discovery.k8s.io", "EndpointSlice") => named([
            text("AddressType", "Kind of the addresses.", |o, _| {
                field(o, "/addressType")
            }),
            text("Ports", "Ports of the endpoints.", |o, _| {
                or_unset(join(list(o, "/ports"), "/port")).into()
            }),
            text("Endpoints", "Addresses.", |o, _| {
                or_unset(join(list(o, "/endpoints"), "/addresses/0")).into()
            }),
        ]),
        ("apiextensions.k8s.io", "CustomResourceDefinition") => {
            vec![name_column(), created_at("date")]
        }
        ("rbac.authorization.k8s.io", "Role" | "ClusterRole") => {
            vec![name_column(), created_at("date")]
        }
        ("rbac.authorization.k8s.io", "RoleBinding" | "ClusterRoleBinding") => bindings(),
        ("networking.k8s.io", "Ingress") => ingresses(),
        ("networking.k8s.io", "NetworkPolicy") => {
            named([text("Pod-Selector", "Pods that it governs.", |o, _| {
                selector(o, "/spec/podSelector").into()
            })])
        }
        ("policy", "PodDisruptionBudget") => named([
            text("Min Available", "Pods that must stay.", |o, _| {
                or_na(o, "/spec/minAvailable")
            }),
            text("Max Unavailable", "Pods that may be missing.", |o, _| {
                or_na(o, "/spec/maxUnavailable")
            }),
            number("Allowed Disruptions", "Pods that may go now.", |o, _| {
                count(o, "/status/disruptionsAllowed").into()
            }),
        ]),
        (
            "admissionregistration.k8s.io",
            "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration",
        ) => named([number("Webhooks", "Number of webhooks.", |o, _| {
            size(o, "/webhooks").into()
        })]),
        ("scheduling.k8s.io", "PriorityClass") => {
            let mut columns = named([
                number("Value", "Priority of its pods.", |o, _| {
                    count(o, "/value").into()
                }),
                flag("Global-Default", "Whether it is the default.", |o, _| {
                    (o["globalDefault"] == true).into()
                }),
            ]);
            columns.push(text(
                "PreemptionPolicy",
                "Whether others make way.",
                |o, _| o["preemptionPolicy"].clone(),
            ));
            columns
        }
        _ => return None,
    };
    Some(columns)
}

fn nodes() -> Vec<Column> {
    let mut columns = named([
        text("Status", "State of the node.", |o, _| node_status(o).into()),
        text("Roles", "Roles of the node.", |o, _| node_roles(o).into()),
    ]);
    columns.push(text("Version", "Version of its kubelet.", |o, _| {
        field(o, "/status/nodeInfo/kubeletVersion")
    }));
    columns.extend(wide([
        text("Internal-IP", "Address inside.", |o, _| {
            node_address(o, "InternalIP").into()
        }),
        text("External-IP", "Address outside.", |o, _| {
            node_address(o, "ExternalIP").into()
        }),
        text("OS-Image", "Operating system.", |o, _| {
            or_unknown(o, "/status/nodeInfo/osImage")
        }),
        text("Kernel-Version", "Kernel.", |o, _| {
            or_unknown(o, "/status/nodeInfo/kernelVersion")
        }),
        text("Container-Runtime", "Container runtime.", |o, _| {
            or_unknown(o, "/status/nodeInfo/containerRuntimeVersion")
        }),
    ]));
    columns
}

fn services() -> Vec<Column> {
    let mut columns = named([
        text("Type", "How it is exposed.", |o, _| field(o, "/spec/type")),
        text("Cluster-IP", "Address inside the cluster.", |o, _| {
            or_none(o, "/spec/clusterIP")
        }),
        text("External-IP", "Addresses outside.", |o, _| {
            external_ip(o).into()
        }),
        text("Port(s)", "Ports and protocols.", |o, _| {
            service_ports(o).into()
        }),
    ]);
    columns.extend(wide([text("Selector", "Pods behind it.", |o, _| {
        labels(o, "/spec/selector").into()
    })]));
    columns
}

fn events() -> Vec<Column> {
    let mut columns = vec![
        text("Last Seen", "Age of the last occurrence.", |o, now| {
            last_seen(o, now).into()
        }),
        text("Type", "Normal or Warning.", |o, _| field(o, "/type")),
        text("Reason", "Reason in a word.", |o, _| field(o, "/reason")),
        text("Object", "Object that it is about.", |o, _| {
            let about = either(o, "/involvedObject", "/regarding");
            let (kind, name) = (string(about, "/kind"), string(about, "/name"));
            match name {
                "" => kind.to_lowercase().into(),
                _ => format!("{}/{name}", kind.to_lowercase()).into(),
            }
        }),
    ];
    columns.extend(wide([
        text("Subobject", "Part of the object.", |o, _| {
            field(either(o, "/involvedObject", "/regarding"), "/fieldPath")
        }),
        text("Source", "Who reported it.", |o, _| event_source(o).into()),
    ]));
    columns.push(text("Message", "What happened.", |o, _| {
        let message = either(o, "/message", "/note").as_str().unwrap_or_default();
        message.trim().into()
    }));
    columns.extend(wide([
        text("First Seen", "Age of the first occurrence.", |o, now| {
            let first = either(o, "/firstTimestamp", "/deprecatedFirstTimestamp");
            match read(first) {
                Some(_) => since(first, now).into(),
                None => since(&o["eventTime"], now).into(),
            }
        }),
        text("Count", "Number of occurrences.", |o, _| {
            let times = [
                count(o, "/series/count"),
                count(o, "/count"),
                count(o, "/deprecatedCount"),
            ];
            times.into_iter().find(|n| *n > 0).unwrap_or(1).into()
        }),
        name_column(),
    ]));
    columns
}

fn requests() -> Vec<Column> {
    vec![
        name_column(),
        age_column(),
        text("SignerName", "Who is to sign.", |o, _| {
            or_none(o, "/spec/signerName")
        }),
        text("Requestor", "Who asks for it.", |o, _| {
            field(o, "/spec/username")
        }),
        text(
            "RequestedDuration",
            "How long it is to last.",
            |o, _| match o.pointer("/spec/expirationSeconds").and_then(Value::as_i64) {
                Some(seconds) => human_duration(seconds).into(),
                None => "<none>".into(),
            },
        ),
        text("Condition", "What has become of it.", |o, _| {
            let conditions = list(o, "/status/conditions");
            let is = |kind: &str| conditions.iter().any(|c| c["type"] == kind);
            let mut text = match (is("Denied"), is("Approved")) {
                (true, _) => "Denied",
                (false, true) => "Approved",
                (false, false) => "Pending",
            }
            .to_owned();
            if is("Failed") {
                text += ",Failed";
            }
            if !string(o, "/status/certificate").is_empty() {
                text += ",Issued";
            }
            text.into()
        }),
    ]
}

fn flow_schemas() -> Vec<Column> {
    let mut columns = named([
        text("PriorityLevel", "Level of its requests.", |o, _| {
            field(o, "/spec/priorityLevelConfiguration/name")
        }),
        number("MatchingPrecedence", "Place among the others.", |o, _| {
            count(o, "/spec/matchingPrecedence").into()
        }),
        text("DistinguisherMethod", "What makes a flow.", |o, _| {
            or_none(o, "/spec/distinguisherMethod/type")
        }),
    ]);
    columns.push(text(
        "MissingPL",
        "Whether there is no such level.",
        |o, _| {
            let conditions = list(o, "/status/conditions");
            let dangling = conditions.iter().find(|c| c["type"] == "Dangling");
            dangling.map_or_else(|| "?".into(), |c| field(c, "/status"))
        },
    ));
    columns
}

fn bindings() -> Vec<Column> {
    fn subjects(o: &Value, kind: &str) -> Value {
        let names: Vec<String> = list(o, "/subjects")
            .iter()
            .filter(|s| s["kind"] == kind)
            .map(|s| match string(s, "/namespace") {
                "" => string(s, "/name").to_string(),
                namespace => format!("{namespace}/{}", string(s, "/name")),
            })
            .collect();
        names.join(", ").into()
    }
    let mut columns = named([text("Role", "Role that is granted.", |o, _| {
        let role = &o["roleRef"];
        format!("{}/{}", string(role, "/kind"), string(role, "/name")).into()
    })]);
    columns.extend(wide([
        text("Users", "Users that have it.", |o, _| subjects(o, "User")),
        text("Groups", "Groups that have it.", |o, _| {
            subjects(o, "Group")
        }),
        text("ServiceAccounts", "Accounts that have it.", |o, _| {
            subjects(o, "ServiceAccount")
        }),
    ]));
    columns
}

fn ingresses() -> Vec<Column> {
    named([
        text("Class", "Class of the ingress.", |o, _| {
            or_none(o, "/spec/ingressClassName")
        }),
        text("Hosts", "Hosts that it serves.", |o, _| {
            match join(list(o, "/spec/rules"), "/host") {
                none if none.is_empty() => "*".into(),
                hosts => hosts.into(),
            }
        }),
        text("Address", "Addresses that reach it.", |o, _| {
            load_balancer(o).join(",").into()
        }),
        text("Ports", "Ports that it opens.", |o, _| {
            match size(o, "/spec/tls") {
                0 => "80".into(),
                _ => "80, 443".into(),
            }
        }),
    ])
}

// The pieces that columns are made of.
