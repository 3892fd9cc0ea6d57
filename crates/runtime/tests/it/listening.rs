use std::convert::Infallible;

use bytes::Bytes;
use farshore_runtime::{CancellationToken, listening};
use futures::stream;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[tokio::test]
async fn a_full_listener_serves_a_new_client_and_keeps_its_event_streams() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (shutdown, event) = (CancellationToken::new(), CancellationToken::new());
    let awaited = event.clone();
    // The head is sent at once, the body at the event.
    let answer = move |request: http::Request<listening::RequestBody>| {
        let event = awaited.clone();
        async move {
            let _ = request.into_body().collect().await;
            http::Response::new(StreamBody::new(stream::once(async move {
                event.cancelled().await;
                Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"~")))
            })))
        }
    };
    let server = tokio::spawn(listening::serve(listener, None, shutdown.clone(), answer));
    let send = async |text: &str| {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(text.as_bytes()).await.unwrap();
        client
    };
    let get = async || {
        let (mut client, mut status) = (send("GET / HTTP/1.1\r\n\r\n").await, [0; 12]);
        client.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        client
    };

    let mut events = get().await;
    let mut stalled = Vec::new();
    for text in ["POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\n", ""] {
        for _ in 0..150 {
            stalled.push(send(text).await);
        }
    }
    get().await;
    let first = stalled[0].read_u8().await;
    assert!(
        first.is_err(),
        "it was evicted, not answered at its timeout"
    );
    event.cancel();
    while events.read_u8().await.unwrap() != b'~' {}
    shutdown.cancel();
    server.await.unwrap();
}
