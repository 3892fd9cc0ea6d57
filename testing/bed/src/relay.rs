//! Stands in front of an API server and delays its answers on demand.

use std::fs;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::layout::Cluster;

/// The type of an encrypted TLS record.
const APPLICATION_DATA: u8 = 23;

/// Delays what the API server sends to nodes, pods and users. Connections that are open are affected too.
pub fn set_delay(cluster: Cluster, delay: Duration) -> anyhow::Result<()> {
    Ok(fs::write(
        cluster.folder().join("delay"),
        delay.as_millis().to_string(),
    )?)
}

fn delay(cluster: Cluster) -> Duration {
    let stored = fs::read_to_string(cluster.folder().join("delay")).ok();
    Duration::from_millis(
        stored
            .and_then(|text| text.trim().parse().ok())
            .unwrap_or(0),
    )
}

pub async fn serve(cluster: Cluster) -> anyhow::Result<()> {
    let listener = TcpListener::bind((cluster.address(), 6443)).await?;
    loop {
        let (client, _) = listener.accept().await?;
        tokio::spawn(relay(cluster, client));
    }
}

async fn relay(cluster: Cluster, mut client: TcpStream) -> anyhow::Result<()> {
    let mut server = TcpStream::connect((cluster.loopback(), 6443)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let (queue, mut queued) = mpsc::channel(1024);
    // The handshake is not an answer, and is not delayed. It ends with the client's first encrypted record.
    let established = &AtomicBool::new(false);
    let requests = async {
        while !established.load(Relaxed) {
            let mut record = vec![0; 5];
            from_client.read_exact(&mut record).await?;
            record.resize(
                5 + usize::from(u16::from_be_bytes([record[3], record[4]])),
                0,
            );
            from_client.read_exact(&mut record[5..]).await?;
            established.store(record[0] == APPLICATION_DATA, Relaxed);
            to_server.write_all(&record).await?;
        }
        tokio::io::copy(&mut from_client, &mut to_server).await?;
        anyhow::Ok(to_server.shutdown().await?)
    };
    let receive = async move {
        let mut buffer = vec![0; 64 * 1024];
        while let length @ 1.. = from_server.read(&mut buffer).await? {
            let late = established.load(Relaxed).then(|| delay(cluster));
            queue
                .send((
                    Instant::now() + late.unwrap_or_default(),
                    buffer[..length].to_vec(),
                ))
                .await?;
        }
        Ok(())
    };
    let deliver = async {
        while let Some((due, bytes)) = queued.recv().await {
            sleep_until(due).await;
            to_client.write_all(&bytes).await?;
        }
        Ok(to_client.shutdown().await?)
    };
    tokio::try_join!(requests, receive, deliver).map(drop)
}
