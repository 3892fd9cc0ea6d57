//! What a server that listens tells in its own cluster.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_apiserver::{ApiServer, Tls};
use k8s_openapi::api::core::v1::{ConfigMap, Endpoints, Namespace, Secret, ServiceAccount};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::wait::await_condition;
use kube::{Api, Client};
use serde_json::json;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::support::{client, server};

const NAME: &str = "kube-root-ca.crt";

/// The port, and the authority's certificate.
async fn listen(server: &ApiServer) -> (u16, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let (tls, authority) = Tls::self_signed(&["127.0.0.1"]).unwrap();
    let serving = server.clone();
    let never = CancellationToken::new();
    tokio::spawn(async move { serving.serve_tls(listener, tls, never).await });
    (port, authority)
}

/// Waits until the map of a namespace holds the certificate.
async fn holds(client: &Client, namespace: &str, authority: &str) -> ConfigMap {
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let right = |map: Option<&ConfigMap>| {
        let data = map.and_then(|m| m.data.as_ref());
        data.is_some_and(|d| d.len() == 1 && d["ca.crt"] == authority)
    };
    await_condition(maps, NAME, right).await.unwrap().unwrap()
}

#[tokio::test]
async fn every_namespace_has_the_certificate_of_the_authority() {
    let server = server();
    let client = client(&server);
    let maps: Api<ConfigMap> = Api::default_namespaced(client.clone());
    let account: ServiceAccount =
        serde_json::from_value(json!({"metadata": {"name": "a"}})).unwrap();
    let accounts: Api<ServiceAccount> = Api::default_namespaced(client.clone());
    accounts
        .create(&PostParams::default(), &account)
        .await
        .unwrap();
    let (_, authority) = listen(&server).await;
    let first = holds(&client, "default", &authority).await;
    holds(&client, "kube-system", &authority).await;

    let namespace: Namespace =
        serde_json::from_value(json!({"metadata": {"name": "later"}})).unwrap();
    let namespaces: Api<Namespace> = Api::all(client.clone());
    namespaces
        .create(&PostParams::default(), &namespace)
        .await
        .unwrap();
    holds(&client, "later", &authority).await;

    let change = Patch::Merge(json!({"data": {"ca.crt": "x", "more": "y"}}));
    maps.patch(NAME, &PatchParams::default(), &change)
        .await
        .unwrap();
    holds(&client, "default", &authority).await;
    maps.delete(NAME, &DeleteParams::default()).await.unwrap();
    let again = holds(&client, "default", &authority).await;
    assert_ne!(again.metadata.uid, first.metadata.uid);

    let secret = json!({"metadata": {"name": "t", "annotations": {"kubernetes.io/service-account.name": "a"}}, "type": "kubernetes.io/service-account-token"});
    let secrets: Api<Secret> = Api::default_namespaced(client);
    let secret = serde_json::from_value(secret).unwrap();
    secrets
        .create(&PostParams::default(), &secret)
        .await
        .unwrap();
    let filled = |secret: Option<&Secret>| secret.is_some_and(|s| s.data.is_some());
    let secret = await_condition(secrets, "t", filled)
        .await
        .unwrap()
        .unwrap();
    let told = &secret.data.unwrap()["ca.crt"].0;
    assert_eq!(
        BASE64_STANDARD.encode(told),
        BASE64_STANDARD.encode(authority)
    );
}

#[tokio::test]
async fn the_service_of_the_server_leads_to_it() {
    let server = server();
    let client = client(&server);
    let slices: Api<EndpointSlice> = Api::default_namespaced(client.clone());
    let endpoints: Api<Endpoints> = Api::default_namespaced(client);
    for _ in 0..2 {
        // A server that is started anew is elsewhere.
        let (port, _) = listen(&server).await;
        let port = i32::from(port);
        let here = |slice: Option<&EndpointSlice>| {
            let ports = slice.and_then(|s| s.ports.as_ref());
            ports.is_some_and(|p| p[0].port == Some(port))
        };
        let slice = await_condition(slices.clone(), "kubernetes", here)
            .await
            .unwrap()
            .unwrap();
        assert_eq!(slice.endpoints[0].addresses, ["127.0.0.1"]);
        assert_eq!(
            slice.metadata.labels.unwrap()["kubernetes.io/service-name"],
            "kubernetes"
        );
        let subsets = endpoints.get("kubernetes").await.unwrap().subsets.unwrap();
        assert_eq!(subsets[0].addresses.as_ref().unwrap()[0].ip, "127.0.0.1");
        assert_eq!(subsets[0].ports.as_ref().unwrap()[0].port, port);
    }
}
