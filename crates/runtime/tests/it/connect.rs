//! Clients over real sockets, all on loopback: proxies, and why a connection fails.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_apiserver::Tls;
use farshore_runtime::failure::{cause, is_certificate};
use farshore_runtime::frame::kubeconfig;
use farshore_runtime::{CancellationToken, Connector};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::support;

/// `me:p@ss`, as a URL has it, and as a header in lower case.
const LOGIN: (&str, &str) = ("me:p%40ss", "basic bwu6cebzcw==");

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// An API server with TLS: its address, its `cluster` in a kubeconfig, and a token.
async fn server() -> (SocketAddr, Value, String) {
    let (server, (listener, address)) = (support::server(), listen().await);
    let (tls, ca) = Tls::self_signed(&["127.0.0.1"]).unwrap();
    tokio::spawn(server.serve_tls(listener, tls, CancellationToken::new()));
    let cluster = json!({"server": format!("https://{address}"), "certificate-authority-data": BASE64_STANDARD.encode(ca)});
    (address, cluster, server.admin_token())
}

async fn client(cluster: &Value, token: &str) -> Client {
    let file = kubeconfig(cluster, &json!({"token": token}));
    Connector::network().connect(&file, "test").await.unwrap()
}

async fn ask(cluster: &Value, token: &str) -> Result<(), kube::Error> {
    let namespaces: Api<Namespace> = Api::all(client(cluster, token).await);
    namespaces.list(&Default::default()).await?;
    Ok(())
}

/// An HTTP proxy that wants [`LOGIN`], tunnels to `behind` only, and answers other requests itself. It notes each head.
async fn http_proxy(behind: SocketAddr) -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let ((listener, address), heads) = (listen().await, Arc::new(Mutex::new(Vec::new())));
    let noted = heads.clone();
    tokio::spawn(async move {
        loop {
            let (mut stream, mut head) = (listener.accept().await.unwrap().0, String::new());
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap().to_ascii_lowercase().into());
            }
            noted.lock().unwrap().push(head.clone());
            if !head.contains(&format!("proxy-authorization: {}", LOGIN.1)) {
                stream
                    .write_all(b"HTTP/1.1 407 Login\r\n\r\n")
                    .await
                    .unwrap();
            } else if head.starts_with("connect ") {
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
                tokio::spawn(relay(stream, behind));
            } else {
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok")
                    .await
                    .unwrap();
            }
        }
    });
    (address, heads)
}

async fn relay(mut stream: TcpStream, to: SocketAddr) {
    let mut behind = TcpStream::connect(to).await.unwrap();
    let _ = tokio::io::copy_bidirectional(&mut stream, &mut behind).await;
}

#[tokio::test]
async fn an_https_server_is_reached_through_a_tunnel() {
    let (address, mut cluster, token) = server().await;
    let (proxy, heads) = http_proxy(address).await;
    cluster["proxy-url"] = json!(format!("http://{}@{proxy}", LOGIN.0));
    ask(&cluster, &token).await.unwrap();
    let head = heads.lock().unwrap().concat();
    assert!(
        head.starts_with(&format!("connect {address} ")) && !head.contains("bearer"),
        "{head}"
    );

    cluster["proxy-url"] = json!(format!("http://me:SECRET@{proxy}"));
    let error = ask(&cluster, &token).await.unwrap_err();
    assert_eq!(
        cause(&error),
        format!("proxy {proxy}: tunnel error: proxy authorization required")
    );
    assert!(!format!("{error:?}").contains("SECRET"), "{error:?}");
}

#[tokio::test]
async fn a_request_to_an_http_server_is_handed_to_the_proxy() {
    let (_unused, address) = listen().await;
    let (proxy, heads) = http_proxy(address).await;
    let cluster = json!({
        "server": format!("http://{address}"), "proxy-url": format!("http://{}@{proxy}", LOGIN.0),
        "certificate-authority-data": server().await.1["certificate-authority-data"],
    });
    let request = http::Request::get("/bucket?a=b").body(Vec::new()).unwrap();
    assert_eq!(
        client(&cluster, "t")
            .await
            .request_text(request)
            .await
            .unwrap(),
        "ok"
    );
    let head = heads.lock().unwrap().concat();
    assert!(
        head.starts_with(&format!("get http://{address}/bucket?a=b ")),
        "{head}"
    );
    assert!(head.contains(&format!("host: {address}\r\n")), "{head}");
}

#[tokio::test]
async fn a_server_is_reached_through_socks5() {
    let (address, mut cluster, token) = server().await;
    let (listener, proxy) = listen().await;
    let handshake = tokio::spawn(async move {
        let mut stream = listener.accept().await.unwrap().0;
        let [high, low] = address.port().to_be_bytes();
        let steps: [(&[u8], &[u8]); 3] = [
            (&[5, 1, 2], &[5, 2]),
            (b"\x01\x02me\x04p@ss", &[1, 0]),
            (
                &[5, 1, 0, 1, 127, 0, 0, 1, high, low],
                &[5, 0, 0, 1, 127, 0, 0, 1, 0, 0],
            ),
        ];
        for (expected, reply) in steps {
            let mut received = vec![0; expected.len()];
            stream.read_exact(&mut received).await.unwrap();
            assert_eq!(received, expected);
            stream.write_all(reply).await.unwrap();
        }
        tokio::spawn(relay(stream, address));
    });
    cluster["proxy-url"] = json!(format!("socks5://{}@{proxy}", LOGIN.0));
    ask(&cluster, &token).await.unwrap();
    handshake.await.unwrap();
}

#[tokio::test]
async fn a_certificate_error_is_told_from_a_refused_connection() {
    let (address, cluster, token) = server().await;
    ask(&cluster, &format!("{token}\n")).await.unwrap();

    let other_ca = server().await.1["certificate-authority-data"].take();
    let proxy = json!(format!(
        "http://{}@{}",
        LOGIN.0,
        http_proxy(address).await.0
    ));
    for (field, value) in [
        ("certificate-authority-data", other_ca),
        ("tls-server-name", json!("west.test")),
    ] {
        for proxy in [&Value::Null, &proxy] {
            let mut wrong = cluster.clone();
            (wrong[field], wrong["proxy-url"]) = (value.clone(), proxy.clone());
            let error = ask(&wrong, &token).await.unwrap_err();
            assert!(is_certificate(&error), "{error:?}");
            assert!(
                cause(&error).starts_with("invalid peer certificate"),
                "{error}"
            );
        }
    }

    // A server with another CA stands in for the proxy: the handshake fails before any request.
    let mut proxied = cluster.clone();
    proxied["proxy-url"] = json!(format!("https://{}", server().await.0));
    let error = ask(&proxied, &token).await.unwrap_err();
    assert!(!is_certificate(&error), "{error:?}");
    let why = cause(&error);
    assert!(
        why.starts_with("proxy ") && why.contains("invalid peer certificate"),
        "{why}"
    );

    // Bound, so that the port is ours, and not listening.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = closed.local_addr().unwrap();
    for (field, url) in [
        ("server", format!("https://{port}")),
        ("proxy-url", format!("socks5://{port}")),
    ] {
        let mut down = cluster.clone();
        down[field] = json!(url);
        let error = ask(&down, &token).await.unwrap_err();
        assert!(
            !is_certificate(&error) && cause(&error).contains("Connection refused"),
            "{error}"
        );
    }
}
