//! The probe's script in BusyBox, against a server on loopback.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Result;
use farshore_needs::needs;
use farshore_plan_core::PROBE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

fn probe(port: u16, url: &str) -> Result<Child> {
    let mut shell = Command::new("busybox");
    // The script never gives up: in a cluster, its Job has a deadline.
    shell
        .args(["timeout", "120", "busybox", "sh", "-c", PROBE])
        .env_clear();
    shell.env("PATH", std::env::var("PATH")?);
    shell.envs([("PROBE_HOST", "127.0.0.1"), ("PROBE_URL", url)]);
    shell.env("PROBE_PORT", port.to_string());
    Ok(shell.stdin(Stdio::null()).spawn()?)
}

#[needs(busybox)]
#[tokio::test]
async fn a_tcp_probe_ends_when_it_has_connected() -> Result<()> {
    let server = TcpListener::bind("127.0.0.1:0").await?;
    let mut probe = probe(server.local_addr()?.port(), "")?;
    assert!(probe.wait()?.success());
    server.accept().await?;
    Ok(())
}

#[needs(busybox)]
#[tokio::test]
async fn an_http_probe_tries_again_until_the_status_is_good() -> Result<()> {
    let server = TcpListener::bind("127.0.0.1:0").await?;
    let address = server.local_addr()?;
    let mut probe = probe(address.port(), &format!("http://{address}/ok?a=$(b)"))?;
    for status in ["503 Unavailable", "200 OK"] {
        let accepted = timeout(Duration::from_secs(120), server.accept()).await??;
        let (mut stream, mut request) = (accepted.0, Vec::new());
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await?);
        }
        assert!(request.starts_with(b"GET /ok?a=$(b) "));
        let response = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await?;
    }
    assert!(probe.wait()?.success());
    Ok(())
}
