use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use farshore_runtime::{CancellationToken, health};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

fn env(name: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(name.into(), value.into())])
}

async fn status(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: pod\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response.split(' ').nth(1).unwrap().into()
}

#[tokio::test]
async fn a_process_that_shuts_down_is_live_but_not_ready() {
    let (bound, mut address) = tokio::sync::mpsc::unbounded_channel();
    let shutdown = CancellationToken::new();
    let end = shutdown.clone();
    tokio::spawn(async move {
        let env = env(health::ADDRESS, "127.0.0.1:0");
        let on_bind = move |address| bound.send(address).unwrap();
        health::serve("test", &env, end, Some(&on_bind)).await
    });
    let address = address.recv().await.unwrap();
    assert_eq!(status(address, "/healthz").await, "200");
    assert_eq!(status(address, "/readyz").await, "200");
    assert_eq!(status(address, "/metrics").await, "404");
    shutdown.cancel();
    assert_eq!(status(address, "/healthz").await, "200");
    assert_eq!(status(address, "/readyz").await, "503");
}

#[tokio::test]
async fn a_bad_address_is_reported_with_its_variable() {
    let env = env(health::ADDRESS, "8081");
    let served = health::serve("test", &env, CancellationToken::new(), None).await;
    let error = served.unwrap_err().to_string();
    assert!(error.contains("HEALTH_ADDRESS=8081"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_file_that_the_probe_deletes_returns_only_while_the_process_runs() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("live");
    let env = env(health::FILE, file.to_str().unwrap());
    let process =
        tokio::spawn(
            async move { health::serve("test", &env, CancellationToken::new(), None).await },
        );
    let probe = async || {
        sleep(Duration::from_secs(31)).await;
        std::fs::remove_file(&file).is_ok()
    };
    assert!(probe().await && probe().await);
    process.abort();
    assert!(!probe().await);
}
