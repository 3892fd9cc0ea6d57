//! The transfer of a link test: one TCP connection, a greeting each way, and then bytes until a limit.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use farshore_site_recovery_core::drbd::link_test::{Received, TRANSFER_BYTES, TRANSFER_TIME};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};

/// For the connection and the greetings. It allows for two lost packets.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// A listener takes connections one at a time, and closes after so many that are not its test's.
const MOST_CONNECTIONS: usize = 16;
/// Larger than any segment, so that the first one is full.
const BUFFER: usize = 128 << 10;

/// Starts listening at once.
pub(super) fn listen(socket: TcpSocket, local: SocketAddr) -> io::Result<TcpListener> {
    // What lingers of this listener must not keep DRBD from the port.
    socket.set_reuseaddr(true)?;
    socket.bind(local)?;
    socket.listen(4)
}

/// Takes one transfer.
pub(super) async fn receive(listener: TcpListener, from: IpAddr, id: &str) -> io::Result<Received> {
    for _ in 0..MOST_CONNECTIONS {
        let (mut stream, source) = listener.accept().await?;
        // Closing resets the connection, which also discards what the sender has queued.
        if stream.set_zero_linger().is_err() || source.ip() != from {
            continue;
        }
        let greeted = timeout(GREETING_TIMEOUT, expect(&mut stream, "sender", id)).await;
        if matches!(greeted, Ok(Ok(()))) {
            drop(listener);
            stream.write_all(&greeting("receiver", id)).await?;
            return count(stream).await;
        }
    }
    Err(io::Error::other(format!(
        "{MOST_CONNECTIONS} connections to the port were not from the test's sender at {from}"
    )))
}

async fn count(stream: TcpStream) -> io::Result<Received> {
    let (began, mut bytes, mut buffer) = (Instant::now(), 0, vec![0; BUFFER]);
    let mut stream = stream.take(TRANSFER_BYTES);
    let read = async {
        while let read @ 1.. = stream.read(&mut buffer).await? {
            bytes += read as u64;
        }
        io::Result::Ok(())
    };
    timeout(TRANSFER_TIME, read).await.unwrap_or(Ok(()))?;
    let micros = began.elapsed().as_micros().try_into().unwrap_or(u64::MAX);
    Ok(Received { bytes, micros })
}

/// Sends one transfer, and returns the path's MTU.
pub(super) async fn send(
    socket: TcpSocket,
    from: IpAddr,
    to: SocketAddr,
    id: &str,
) -> io::Result<u32> {
    socket.bind((from, 0).into())?;
    socket.set_zero_linger()?;
    let greet = async {
        let mut stream = socket.connect(to).await?;
        stream.write_all(&greeting("sender", id)).await?;
        expect(&mut stream, "receiver", id).await?;
        io::Result::Ok(stream)
    };
    let mut stream = timeout(GREETING_TIMEOUT, greet).await??;
    let (noise, mut segment) = (noise(), segment_size(&stream)?);
    let write = async {
        for _ in 0..TRANSFER_BYTES / BUFFER as u64 {
            stream.write_all(&noise).await?;
            // It shrinks when a router reports a smaller MTU.
            segment = segment_size(&stream)?;
        }
        stream.read_u8().await
    };
    // The receiver ends the transfer with a reset, and only its count matters.
    let _ = timeout(TRANSFER_TIME + GREETING_TIMEOUT, write).await;
    // The headers of IP, and of TCP with timestamps.
    Ok(segment + if to.is_ipv4() { 20 } else { 40 } + 32)
}

fn segment_size(stream: &TcpStream) -> io::Result<u32> {
    socket2::SockRef::from(stream).tcp_mss()
}

/// It tells the other end of this test from other programs. It is no secret.
fn greeting(role: &str, id: &str) -> [u8; 32] {
    Sha256::digest(format!("farshore link test {role} {id}")).into()
}

async fn expect(stream: &mut TcpStream, role: &str, id: &str) -> io::Result<()> {
    let mut got = [0; 32];
    stream.read_exact(&mut got).await?;
    match got == greeting(role, id) {
        true => Ok(()),
        false => Err(io::Error::other("another program responded")),
    }
}

/// Bytes that a link cannot compress.
fn noise() -> Vec<u8> {
    let blocks = (0..BUFFER / 32).map(|n| Sha256::digest(n.to_le_bytes()));
    blocks.flatten().collect()
}
