//! What is sent to a store, and what is said of one that does not work. All are on loopback or in this process.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_apiserver::Tls;
use farshore_runtime::s3::{Bucket, Location, Settings};
use farshore_runtime::{CancellationToken, Connector};
use farshore_velero_sim::S3;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::support;

async fn error(endpoint: &str, authority: Option<String>) -> String {
    let mut process = support::process(&support::server(), "a");
    process.connector = Connector::network();
    let at = Location {
        endpoint: endpoint.into(),
        region: "r".into(),
        bucket: "b".into(),
        virtual_host: false,
        keys: ["AKIA1".into(), "hunter2".into()],
        authority,
    };
    let settings = Settings {
        endpoint: "url",
        region: "region",
        bucket: "name",
        authority: "caField",
        keys: "Secret s".into(),
    };
    match Bucket::open_with(&support::frame(&process), &at, settings).await {
        Ok(bucket) => bucket.exists().await.unwrap_err(),
        Err(why) => why,
    }
}

#[tokio::test(start_paused = true)]
async fn a_bucket_with_object_lock_takes_uploads() {
    let mut process = support::process(&support::server(), "a");
    let clock = process.clock.clone();
    let store = S3::new(Arc::new(move || clock.now()));
    store.add_user("user", "secret");
    store.lock_bucket("locked");
    let reached = store.clone();
    process.connector = Connector::in_process(Arc::new(move |_, _| Some(reached.client())));
    let at = Location {
        endpoint: "http://s3.test".into(),
        region: "r".into(),
        bucket: "locked".into(),
        virtual_host: false,
        keys: ["user".into(), "secret".into()],
        authority: None,
    };
    let bucket = Bucket::open(&support::frame(&process), &at, "the store")
        .await
        .unwrap();
    bucket.create().await.unwrap();
    for content in ["copy", ""] {
        bucket.put("key", content.into()).await.unwrap();
        assert_eq!(store.object("locked", "key").unwrap(), content);
    }
}

#[tokio::test]
async fn only_a_missing_or_wrong_ca_is_blamed_on_its_field() {
    // Any server will do for the handshake.
    let (server, listener) = (
        support::server(),
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let [(tls, own), (_, other)] = [(); 2].map(|()| Tls::self_signed(&["127.0.0.1"]).unwrap());
    tokio::spawn(server.serve_tls(listener, tls, CancellationToken::new()));
    let encoded = |pem: &str| Some(BASE64_STANDARD.encode(pem));
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (authority, told) in [
        (None, "invalid peer certificate"),
        (encoded(&other), "invalid peer certificate"),
        (encoded("rubbish"), "holds no certificate"),
        (encoded(broken), "holds no certificate"),
        (Some(own.clone()), "in base64"),
    ] {
        let said = error(&endpoint, authority).await;
        assert!(
            [told, "caField", &endpoint]
                .iter()
                .all(|part| said.contains(part)),
            "{said}"
        );
    }
    let said = error(&endpoint, encoded(&format!("{other}{own}"))).await;
    assert!(
        said.contains("the store answers 40") && !said.contains("caField"),
        "{said}"
    );
}

#[tokio::test]
async fn a_stores_message_is_quoted_unless_it_has_a_key() {
    for (message, quoted) in [
        ("The disk is full.", ": The disk is full"),
        ("Not for AKIA1.", ""),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            let body =
                format!("<Error><Code>AccessDenied</Code><Message>{message}</Message></Error>");
            let answer = format!(
                "HTTP/1.1 403 Forbidden\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
        });
        let expected = format!(
            "bucket b at {endpoint}: the store answers 403 Forbidden (AccessDenied){quoted}; check the keys in Secret s and their permissions"
        );
        assert_eq!(error(&endpoint, None).await, expected);
    }
}
