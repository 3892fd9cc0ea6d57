//! Connections to webhooks, and their reuse.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::Full;
use hyper::client::conn::http1::SendRequest;
use tokio::time::Instant;

use crate::routes::collect;

/// How long an idle connection is used again. A handshake for each call would be a fifth of the work of a large failover.
const IDLE: Duration = Duration::from_secs(5);

/// Idle connections, each with the address, host and roots that it was made for, and the time of its last use.
#[derive(Default)]
pub(crate) struct Pool(Mutex<Vec<(Peer, Instant, Connection)>>);

type Peer = (String, String, Vec<u8>);

impl Pool {
    fn idle(&self) -> MutexGuard<'_, Vec<(Peer, Instant, Connection)>> {
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|(_, used, _)| used.elapsed() < IDLE);
        idle
    }

    pub fn put(&self, peer: Peer, connection: Connection) {
        self.idle().push((peer, Instant::now(), connection));
    }

    pub fn take(&self, peer: &Peer) -> Option<Connection> {
        let mut idle = self.idle();
        let at = idle.iter().rposition(|(of, ..)| of == peer)?;
        Some(idle.remove(at).2)
    }
}

pub(crate) struct Connection {
    pub sender: SendRequest<Full<Bytes>>,
    /// Carries the requests, and ends only if the connection breaks.
    pub driver: BoxFuture<'static, String>,
}

impl Connection {
    pub async fn exchange(
        mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<(Response<Bytes>, Self), String> {
        let exchange = async {
            self.sender.ready().await.map_err(|e| e.to_string())?;
            let response = self
                .sender
                .send_request(request)
                .await
                .map_err(|e| e.to_string())?;
            let (parts, body) = response.into_parts();
            let bytes = collect(body).await.map_err(|e| e.to_string())?;
            Ok(Response::from_parts(parts, bytes))
        };
        let response = tokio::select! {
            biased;
            answer = exchange => answer,
            broken = &mut self.driver => Err(broken),
        };
        Ok((response?, self))
    }
}
