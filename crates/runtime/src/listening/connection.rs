//! One HTTP connection and its deadlines.
//!
//! At any time either the server is busy (a handler runs, or a stream has nothing to send), or it waits for the client to
//! send or to read. Only waiting is limited, so an event stream stays open while its client reads.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};
use tower::BoxError;

/// Time from accepting a connection to the end of its first request head, TLS included; and for each later HTTP/1 head.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a whole request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a client may neither send a request nor read a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for an idle connection to close. A webhook call that crossed the GOAWAY is still answered.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Whether a connection waits for its client, and since when. Clones share the state.
#[derive(Clone)]
pub(super) struct Activity(Arc<Mutex<State>>);

struct State {
    /// Requests that the server is busy with.
    busy: i32,
    /// When `busy` last changed.
    since: Instant,
    had_request: bool,
}

impl Activity {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(State {
            busy: 0,
            since: Instant::now(),
            had_request: false,
        })))
    }

    /// Of the connections of a full listener, the one with the lowest priority is closed.
    pub fn priority(&self) -> (bool, Instant) {
        let state = self.state();
        (state.busy > 0, state.since)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, busy: i32) {
        let mut state = self.state();
        (state.busy, state.since) = (state.busy + busy, Instant::now());
        state.had_request = true;
    }

    /// Counts a request as busy until the guard is dropped.
    fn busy(&self) -> Guard {
        self.add(1);
        Guard(self.clone(), -1)
    }

    /// Counts a busy request as waiting until the guard is dropped.
    fn waiting(&self) -> Guard {
        self.add(-1);
        Guard(self.clone(), 1)
    }

    /// Resolves when the client has been waited for too long.
    async fn expired(&self) {
        loop {
            let deadline = match &*self.state() {
                state if state.busy > 0 => Instant::now() + IDLE_TIMEOUT,
                state if state.had_request => state.since + IDLE_TIMEOUT,
                state => state.since + HEAD_TIMEOUT,
            };
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }
}

struct Guard(Activity, i32);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.add(self.1);
    }
}

/// Answers the HTTP requests of one connection.
pub(super) async fn speak<IO, F, B>(
    stream: IO,
    activity: Activity,
    answer: impl Fn(Request<RequestBody>) -> F,
) -> Result<(), BoxError>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let shared = activity.clone();
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let activity = shared.clone();
        let busy = activity.busy();
        let answered = answer(request.map(|body| RequestBody {
            body,
            deadline: Box::pin(sleep(BODY_TIMEOUT)),
            activity: activity.clone(),
            waiting: None,
        }));
        async move {
            let response = answered.await;
            drop(busy);
            Ok::<_, Infallible>(response.map(|body| ResponseBody {
                body: Box::pin(body),
                activity,
                busy: None,
            }))
        }
    });
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        ended = &mut connection => return ended,
        () = activity.expired() => {}
    }
    if !activity.state().had_request {
        return Err("the client sent no request in time".into());
    }
    connection.as_mut().graceful_shutdown();
    timeout(CLOSE_TIMEOUT, connection).await?
}

/// The body of a request. Reading it fails if it does not arrive in time.
pub struct RequestBody {
    body: Incoming,
    deadline: Pin<Box<Sleep>>,
    activity: Activity,
    waiting: Option<Guard>,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut polled = Pin::new(&mut self.body).poll_frame(cx).map_err(Into::into);
        if polled.is_pending() && self.deadline.as_mut().poll(cx).is_ready() {
            let why = format!("timed out after {} s", BODY_TIMEOUT.as_secs());
            polled = Poll::Ready(Some(Err(why.into())));
        }
        self.waiting = polled.is_pending().then(|| self.activity.waiting());
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response. hyper stops polling it when the client stops reading, which leaves the connection waiting.
struct ResponseBody<B> {
    body: Pin<Box<B>>,
    activity: Activity,
    busy: Option<Guard>,
}

impl<B: Body> Body for ResponseBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let busy = self.activity.busy();
        let polled = self.body.as_mut().poll_frame(cx);
        self.busy = polled.is_pending().then_some(busy);
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::task::JoinHandle;

    use super::*;

    const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    /// `GET /` on stream 1, from HPACK's static table.
    const HTTP2_GET: &[u8] = b"\0\0\x03\x01\x05\0\0\0\x01\x82\x86\x84";
    /// `GET /flood` on stream 1.
    const HTTP2_FLOOD: &[u8] = b"\0\0\x0a\x01\x05\0\0\0\x01\x82\x86\x04\x06/flood";

    /// A connection to a server that reads each body. `/events` sends a byte a minute, `/flood` as much as it can.
    async fn connect(sent: &[u8]) -> (DuplexStream, JoinHandle<Result<(), BoxError>>) {
        let (mut client, server) = tokio::io::duplex(4096);
        let answer = |request: Request<RequestBody>| async {
            let (frames, bytes, pause) = match request.uri().path() {
                "/events" => (usize::MAX, 1, 60),
                "/flood" => (usize::MAX, 1 << 16, 0),
                _ => (1, 1, 0),
            };
            let _ = request.into_body().collect().await;
            let frames = stream::iter(0..frames).then(move |_| async move {
                sleep(Duration::from_secs(pause)).await;
                Ok::<_, Infallible>(Frame::data(Bytes::from(vec![b'~'; bytes])))
            });
            Response::new(StreamBody::new(frames))
        };
        client.write_all(sent).await.unwrap();
        (client, tokio::spawn(speak(server, Activity::new(), answer)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_sending_or_reading_is_disconnected() {
        for (sent, after) in [
            (&b""[..], 10),
            (b"PRI * HT", 10),
            (b"GET / HTTP/1.1\r\nHo", 10),
            (b"GET / HTTP/1.1\r\n\r\n", 10),
            (b"POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\n{", 15),
            (b"GET /flood HTTP/1.1\r\n\r\n", 35),
            (HTTP2, 10),
            (&[HTTP2, HTTP2_GET].concat(), 35),
            (&[HTTP2, HTTP2_FLOOD].concat(), 35),
        ] {
            let began = Instant::now();
            let (_client, server) = connect(sent).await;
            let _ = timeout(Duration::from_secs(600), server).await;
            assert_eq!(began.elapsed().as_secs(), after, "{}", sent.escape_ascii());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_trickles_gets_no_more_time() {
        let began = Instant::now();
        let (mut client, _) = connect(b"POST / HTTP/1.1\r\nContent-Length: 99\r\n\r\n").await;
        while client.write_all(b" ").await.is_ok() {
            sleep(Duration::from_secs(2)).await;
        }
        assert_eq!(began.elapsed().as_secs(), 16);
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_event_stream_stays_open() {
        let (mut client, server) = connect(b"GET /events HTTP/1.1\r\n\r\n").await;
        for _ in 0..10 {
            while client.read_u8().await.unwrap() != b'~' {}
        }
        assert!(!server.is_finished());
    }
}
