//! Listeners of a process: connections come in, and each is answered in a task of its own.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tower::BoxError;

use crate::certificate::Certificate;
use crate::door::Told;
use crate::{CancellationToken, ProcessError};

/// Connections at a time. Who calls keeps theirs, and there are few.
const MOST: usize = 256;
/// Time for a handshake, and for the head of a request.
const GREETING: Duration = Duration::from_secs(5);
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
    told: Option<&Told>,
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
    A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let certificate = certificate.map(Certificate::at);
    // One look at once: what is missing shall be in the log before somebody needs it.
    certificate.as_ref().and_then(Certificate::current);
    accept(listener, shutdown, |stream| {
        let (tls, answer) = (
            certificate.as_ref().map(Certificate::current),
            answer.clone(),
        );
        let spoken = async move {
            match tls {
                None => speak(stream, answer).await,
                Some(None) => Err("there is no certificate".into()),
                Some(Some(config)) => {
                    let handshake = TlsAcceptor::from(config).accept(stream);
                    speak(tokio::time::timeout(GREETING, handshake).await??, answer).await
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
    answer: impl Fn(TcpStream) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            _ = connections.join_next(), if !connections.is_empty() => {}
            accepted = listener.accept(), if connections.len() < MOST => match accepted {
                Ok((stream, _)) => {
                    let _ = stream.set_nodelay(true);
                    connections.spawn(answer(stream));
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

/// Answers the HTTP requests of one connection.
async fn speak<IO, F, B>(
    stream: IO,
    answer: impl Fn(Request<Incoming>) -> F,
) -> Result<(), BoxError>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let service = hyper::service::service_fn(|request| {
        let answered = answer(request);
        async move { Ok::<_, Infallible>(answered.await) }
    });
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(GREETING);
    http.serve_connection(TokioIo::new(stream), service).await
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
