//! Services: their families, and what the server gives them.

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use tower::BoxError;

use crate::admission::{VALIDATING, webhook, world};
use crate::support::{client, create, merge, message, send, server};

const SERVICES: &str = "/api/v1/namespaces/default/services";

fn service(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
}

#[tokio::test(start_paused = true)]
async fn a_service_has_the_family_of_the_server() {
    let client = client(&server());
    let families = async |name: &str, spec: Value| {
        let made = create(&client, SERVICES, service(name, spec))
            .await
            .unwrap();
        let spec = &made["spec"];
        (spec["ipFamilyPolicy"].clone(), spec["ipFamilies"].clone())
    };
    let ports = json!([{"port": 80}]);
    let plain = families("plain", json!({"ports": ports})).await;
    assert_eq!(plain, (json!("SingleStack"), json!(["IPv4"])));
    let both = families(
        "both",
        json!({"ports": ports, "ipFamilyPolicy": "PreferDualStack"}),
    )
    .await;
    assert_eq!(both, (json!("PreferDualStack"), json!(["IPv4"])));
    // Whoever brings the endpoints may bring those of both families.
    let headless = families("headless", json!({"clusterIP": "None"})).await;
    assert_eq!(
        headless,
        (json!("RequireDualStack"), json!(["IPv4", "IPv6"]))
    );
    let chosen = families(
        "chosen",
        json!({"clusterIP": "None", "selector": {"a": "b"}}),
    )
    .await;
    assert_eq!(chosen, (json!("SingleStack"), json!(["IPv4"])));
    let elsewhere = json!({"type": "ExternalName", "externalName": "a.example.com"});
    assert_eq!(
        families("elsewhere", elsewhere).await,
        (Value::Null, Value::Null)
    );

    for (spec, problem) in [
        (
            json!({"ports": ports, "ipFamilyPolicy": "RequireDualStack"}),
            "spec.ipFamilyPolicy: Invalid value: \"RequireDualStack\": this cluster is not configured for dual-stack services",
        ),
        (
            json!({"ports": ports, "ipFamilies": ["IPv6"]}),
            "spec.ipFamilies[0]: Invalid value: \"IPv6\": not configured on this cluster",
        ),
        (
            json!({"ports": ports, "ipFamilies": ["IPv4", "IPv6"]}),
            "spec.ipFamilyPolicy: Invalid value: \"SingleStack\": must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified",
        ),
        (
            json!({"ports": ports, "ipFamilies": ["IPv5"]}),
            "spec.ipFamilies[0]: Unsupported value: \"IPv5\": supported values: \"IPv4\", \"IPv6\"",
        ),
        (
            json!({"ports": ports, "ipFamilyPolicy": "Other"}),
            "spec.ipFamilyPolicy: Unsupported value: \"Other\"",
        ),
        (
            json!({"ports": ports, "internalTrafficPolicy": "Other"}),
            "spec.internalTrafficPolicy: Unsupported value: \"Other\"",
        ),
        (
            json!({"ports": ports, "loadBalancerClass": "a/b"}),
            "spec.loadBalancerClass: Forbidden: may only be used when `type` is 'LoadBalancer'",
        ),
    ] {
        let told = message(create(&client, SERVICES, service("bad", spec)).await);
        assert!(told.contains(problem), "{told}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_keeps_what_it_was_given_and_loses_it_with_its_type() {
    let client = client(&server());
    let two = json!([{"name": "a", "port": 80}, {"name": "b", "port": 81}]);
    let made = service("s", json!({"type": "NodePort", "ports": two}));
    let made = create(&client, SERVICES, made).await.unwrap();
    let port = |of: &Value, n: usize| of["spec"]["ports"][n]["nodePort"].as_i64().unwrap_or(0);
    let (first, second) = (port(&made, 0), port(&made, 1));
    assert!((30_000..=32_767).contains(&first) && first != second);
    assert_eq!(made["spec"]["externalTrafficPolicy"], "Cluster");

    // A manifest does not name the numbers; they go with the names of the ports.
    let turned = json!([{"name": "b", "port": 81}, {"name": "a", "port": 80}]);
    let again = service("s", json!({"type": "NodePort", "ports": turned}));
    let path = format!("{SERVICES}/s");
    let again = send(&client, "PUT", "application/json", &path, &again)
        .await
        .unwrap();
    assert_eq!((port(&again, 0), port(&again, 1)), (second, first));
    assert_eq!(again["spec"]["clusterIP"], made["spec"]["clusterIP"]);

    let inside = merge(
        &client,
        SERVICES,
        "s",
        json!({"spec": {"type": "ClusterIP"}}),
    )
    .await
    .unwrap();
    assert_eq!((port(&inside, 0), port(&inside, 1)), (0, 0));
    assert_eq!(inside["spec"].get("externalTrafficPolicy"), None);
    assert_eq!(inside["spec"]["clusterIP"], made["spec"]["clusterIP"]);

    let balanced = merge(
        &client,
        SERVICES,
        "s",
        json!({"spec": {"type": "LoadBalancer"}}),
    )
    .await
    .unwrap();
    assert!(port(&balanced, 0) > 0 && port(&balanced, 0) != port(&balanced, 1));
    assert_eq!(balanced["spec"]["allocateLoadBalancerNodePorts"], true);

    let away = json!({"spec": {"type": "ExternalName", "externalName": "a.example.com"}});
    let away = merge(&client, SERVICES, "s", away).await.unwrap();
    for gone in [
        "clusterIP",
        "clusterIPs",
        "ipFamilies",
        "ipFamilyPolicy",
        "allocateLoadBalancerNodePorts",
    ] {
        assert_eq!(away["spec"].get(gone), None, "{gone}");
    }
    assert_eq!(port(&away, 0), 0);

    let home = json!({"spec": {"type": "ClusterIP", "externalName": null}});
    let home = merge(&client, SERVICES, "s", home).await.unwrap();
    assert!(
        home["spec"]["clusterIP"]
            .as_str()
            .unwrap()
            .starts_with("10.96.")
    );
    assert_eq!(home["spec"]["ipFamilies"], json!(["IPv4"]));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_given_to_a_service_that_another_one_asked_for() {
    let client = client(&server());
    let asks = |name: &str, address: &str, port: i64| {
        let spec = json!({"type": "NodePort", "clusterIP": address, "ports": [{"port": 80, "nodePort": port}]});
        service(name, spec)
    };
    // What the server would give next.
    for (n, address) in ["10.96.0.10", "10.96.0.11"].into_iter().enumerate() {
        let asked = asks(&format!("asks{n}"), address, 30_000 + n as i64);
        create(&client, SERVICES, asked).await.unwrap();
    }
    let given = service(
        "given",
        json!({"type": "NodePort", "ports": [{"port": 80}]}),
    );
    let given = create(&client, SERVICES, given).await.unwrap();
    assert_eq!(given["spec"]["clusterIP"], "10.96.0.12");
    assert_eq!(given["spec"]["ports"][0]["nodePort"], 30_002);

    let told = message(create(&client, SERVICES, asks("late", "10.96.0.11", 30_005)).await);
    assert_eq!(
        told,
        "Service \"late\" is invalid: spec.clusterIPs: Invalid value: [\"10.96.0.11\"]: failed to allocate IP 10.96.0.11: provided IP is already allocated"
    );
    // One port of the nodes for two protocols of one port, as DNS has it.
    let dns = json!([
        {"name": "udp", "port": 53, "protocol": "UDP", "nodePort": 30_053},
        {"name": "tcp", "port": 53, "protocol": "TCP", "nodePort": 30_053},
    ]);
    let dns = service("dns", json!({"type": "NodePort", "ports": dns}));
    create(&client, SERVICES, dns).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_port_on_nodes_is_one_services_and_for_one_purpose() {
    let client = client(&server());
    let ports = |n: u32| json!([{"port": 80, "nodePort": n}]);
    let make = async |name: &str, spec: Value| create(&client, SERVICES, service(name, spec)).await;
    make("a", json!({"type": "NodePort", "ports": ports(30_001)}))
        .await
        .unwrap();
    // A Service that is only a name has no ports on nodes, whatever it says.
    let named = json!({"type": "ExternalName", "externalName": "a.b", "ports": ports(30_001)});
    make("b", named).await.unwrap();
    // The port for health is taken like any other, also by the Service itself.
    let checked = |port: Value| {
        json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local",
               "healthCheckNodePort": 30_000, "ports": [port]})
    };
    let both = make("c", checked(json!({"port": 80, "nodePort": 30_000}))).await;
    assert!(message(both).contains("spec.healthCheckNodePort: Invalid value: 30000"),);
    let made = make("d", checked(json!({"port": 80}))).await.unwrap();
    assert_ne!(made["spec"]["ports"][0]["nodePort"], json!(30_000));
    // A new Service's protocols share a port; one that comes later gets its own.
    let two = |second: bool| {
        let mut ports = vec![json!({"name": "t", "port": 53, "protocol": "TCP"})];
        ports.extend(second.then(|| json!({"name": "u", "port": 53, "protocol": "UDP"})));
        json!({"type": "NodePort", "ports": ports})
    };
    let port = |made: &Value, n: usize| made["spec"]["ports"][n]["nodePort"].clone();
    let together = make("e", two(true)).await.unwrap();
    assert_eq!(port(&together, 0), port(&together, 1));
    make("f", two(false)).await.unwrap();
    let later = merge(&client, SERVICES, "f", json!({"spec": two(true)})).await;
    let later = later.unwrap();
    assert_ne!(port(&later, 0), port(&later, 1));
}

#[tokio::test(start_paused = true)]
async fn what_is_given_while_a_webhook_thinks_is_not_given_again() {
    let world = world();
    let client = client(&world.server);
    let other = client.clone();
    let asks = |name: &str, spec: Value| {
        let mut spec = spec;
        spec["ports"] = json!([{"port": 80}]);
        service(name, spec)
    };
    let quick = asks("quick", json!({"clusterIP": "10.96.0.10"}));
    world.hooks.serve("thinks.hooks.svc", tower::service_fn(move |request: Request<Full<Bytes>>| {
        let (other, quick) = (other.clone(), quick.clone());
        async move {
            let body = request.into_body().collect().await?.to_bytes();
            let review: Value = serde_json::from_slice(&body)?;
            // The second time it is there already.
            drop(create(&other, SERVICES, quick).await);
            let response = json!({"uid": review["request"]["uid"], "allowed": true});
            let answer = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
            Ok::<_, BoxError>(Response::new(Full::new(Bytes::from(answer.to_string()))))
        }
    }));
    let change = json!({"objectSelector": {"matchLabels": {"slow": "yes"}}});
    let hook = webhook("thinks", "", "services", change);
    world.configure(VALIDATING, "thinks", json!([hook])).await;

    // It would have got the first address.
    let mut slow = asks("slow", json!({}));
    slow["metadata"]["labels"] = json!({"slow": "yes"});
    let given = create(&client, SERVICES, slow.clone()).await.unwrap();
    assert_eq!(given["spec"]["clusterIP"], "10.96.0.11");

    let path = format!("{SERVICES}/quick");
    send(&client, "DELETE", "application/json", &path, &json!({}))
        .await
        .unwrap();
    slow["metadata"]["name"] = json!("slower");
    slow["spec"]["clusterIP"] = json!("10.96.0.10");
    let told = message(create(&client, SERVICES, slow).await);
    assert!(told.ends_with("provided IP is already allocated"), "{told}");
}
