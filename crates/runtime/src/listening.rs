//! Listeners of a process: connections come in, and each is answered in a task of its own.

mod connection;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tower::BoxError;

use crate::certificate::Certificate;
use crate::endpoint::OnBind;
use crate::{CancellationToken, ProcessError};
pub use connection::RequestBody;
use connection::{Activity, HEAD_TIMEOUT, speak};

/// Connections at a time. One more closes the connection that has waited longest for its client.
const MOST: usize = 256;
/// Pause after a connection that could not be accepted.
const PAUSE: Duration = Duration::from_millis(100);

/// Does the work of a process, and serves as long as that goes on. A listener that cannot begin is told
/// and is no reason to end: the work is done.
pub async fn beside<Done>(
    served: impl Future<Output = Result<(), ProcessError>>,
    work: impl Future<Output = Done>,
) -> Done {
    let served = async {
        if let Err(error) = served.await {
            tracing::error!("{error}");
        }
        std::future::pending::<Infallible>().await
    };
    tokio::select! {
        biased;
        done = work => done,
        never = served => match never {},
    }
}

/// The process `name` listens at `address`, the value of `variable`, for what `serves` names; tells where that is.
pub async fn bind(
    name: &str,
    serves: &str,
    (variable, address): (&str, &str),
    told: Option<&OnBind>,
) -> Result<TcpListener, ProcessError> {
    let fault = |why: String| {
        ProcessError::new(format!(
            "{name} cannot serve its {serves} at {variable}={address}: {why}"
        ))
    };
    let socket: SocketAddr = address
        .parse()
        .map_err(|_| fault("set it to an IP address and a port, as in 0.0.0.0:8080".into()))?;
    let unable = |e: std::io::Error| fault(e.to_string());
    let listener = TcpListener::bind(socket).await.map_err(unable)?;
    let address = listener.local_addr().map_err(unable)?;
    tracing::info!(%address, "serving {serves}");
    if let Some(told) = told {
        told(address);
    }
    Ok(listener)
}

/// Answers requests until the end; over TLS if `certificate` names a directory with `tls.crt` and `tls.key`.
pub async fn serve<A, F, B>(
    listener: TcpListener,
    certificate: Option<PathBuf>,
    shutdown: CancellationToken,
    answer: A,
) where
    A: Fn(Request<RequestBody>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let certificate = certificate.map(Certificate::at);
    // One look at once: what is missing shall be in the log before somebody needs it.
    certificate.as_ref().and_then(Certificate::current);
    accept(listener, shutdown, |stream, activity| {
        let (tls, answer) = (
            certificate.as_ref().map(Certificate::current),
            answer.clone(),
        );
        let spoken = async move {
            match tls {
                None => speak(stream, activity, answer).await,
                Some(None) => Err("there is no certificate".into()),
                Some(Some(config)) => {
                    let handshake = TlsAcceptor::from(config).accept(stream);
                    let stream = tokio::time::timeout(HEAD_TIMEOUT, handshake).await??;
                    speak(stream, activity, answer).await
                }
            }
        };
        async move {
            if let Err(error) = spoken.await {
                tracing::debug!(error, "a connection ended");
            }
        }
    })
    .await;
}

/// Accepts connections until the end.
async fn accept<F>(
    listener: TcpListener,
    shutdown: CancellationToken,
    answer: impl Fn(TcpStream, Activity) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    let mut open: Vec<(AbortHandle, Activity)> = Vec::new();
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            _ = connections.join_next(), if !connections.is_empty() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    let _ = stream.set_nodelay(true);
                    make_room(&mut open);
                    let activity = Activity::new();
                    open.push((connections.spawn(answer(stream, activity.clone())), activity));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }
    connections.shutdown().await;
}

/// Closes a connection if the listener is full. To refuse the new one instead would let anybody block the port.
fn make_room(open: &mut Vec<(AbortHandle, Activity)>) {
    open.retain(|(task, _)| !task.is_finished());
    if open.len() >= MOST
        && let Some(least) = (0..open.len()).min_by_key(|&at| open[at].1.priority())
    {
        tracing::debug!("the listener is full; closing the connection that was idle longest");
        open.remove(least).0.abort();
    }
}

/// An answer that is a sentence.
pub(crate) fn text(code: StatusCode, sentence: &str) -> Response<Full<Bytes>> {
    let bytes = Bytes::copy_from_slice(sentence.as_bytes());
    whole(code, "text/plain; charset=utf-8", bytes)
}

/// An answer with all of its body.
pub(crate) fn whole(
    code: StatusCode,
    content: &'static str,
    bytes: Bytes,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(bytes));
    *response.status_mut() = code;
    let content = HeaderValue::from_static(content);
    response.headers_mut().insert(CONTENT_TYPE, content);
    response
}
