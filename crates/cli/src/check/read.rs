//! The requests of the checks. None changes anything.

use std::time::Duration;

use farshore_common::object::text;
use farshore_common::{Cause, Seen};
use farshore_runtime::failure::timed_out;
use http_body_util::BodyExt;
use jiff::Timestamp;
use kube::Client;
use serde_json::Value;

use crate::cluster::host;
use crate::rest;

const TIMEOUT: Duration = Duration::from_secs(8);

/// A list. It is absent if the kind is not served.
pub type List = Seen<Vec<Value>>;

/// The result of a request, within the timeout. A 404 is absent.
pub async fn look<T>(request: impl Future<Output = kube::Result<T>>) -> Seen<T> {
    let response = tokio::time::timeout(TIMEOUT, request).await;
    response.map_or_else(|_| Seen::Unknown(timed_out(TIMEOUT)), rest::seen)
}

pub async fn get(client: &Client, path: &str) -> Seen<Value> {
    look(rest::get(client, path)).await
}

pub async fn list(client: &Client, path: &str) -> List {
    look(rest::list(client, path)).await
}

/// The objects of a list that was read.
pub fn all(list: &List) -> &[Value] {
    list.present().map_or(&[], Vec::as_slice)
}

/// What an API server tells of itself.
#[derive(Clone, Debug, Default)]
pub struct Server {
    pub version: String,
    /// How many seconds its clock is ahead of this machine's, if its response has a date.
    pub clock_offset: Option<i64>,
}

/// Fails if the cluster is unreachable or rejects the credential.
pub async fn server(client: &Client) -> Result<Server, Cause> {
    // Unlike the version, discovery is not public.
    let read =
        async { futures::try_join!(rest::get(client, "/version"), rest::get(client, "/api")) };
    match look(read).await {
        Seen::Present((version, _)) => Ok(Server {
            version: text(&version["gitVersion"]).into(),
            clock_offset: look(clock_offset(client))
                .await
                .present()
                .copied()
                .flatten(),
        }),
        Seen::Absent => Err("it is not a Kubernetes API server".into()),
        Seen::Unknown(cause) => Err(cause),
    }
}

/// Uses a connection that is already open, so that the request takes one round trip.
async fn clock_offset(client: &Client) -> kube::Result<Option<i64>> {
    let request = http::Request::get("/version").body(kube::client::Body::empty());
    let sent = host::clock().now();
    let response = client
        .send(request.map_err(kube::Error::HttpError)?)
        .await?;
    let received = host::clock().now();
    let date = response.headers().get(http::header::DATE).cloned();
    response.into_body().collect().await?;
    Ok(date.and_then(|date| offset(date.to_str().ok()?, sent, received)))
}

/// The smallest offset that explains a date, so that a slow response is not taken for a wrong clock.
fn offset(date: &str, sent: Timestamp, received: Timestamp) -> Option<i64> {
    let parser = jiff::fmt::rfc2822::DateTimeParser::new();
    let date = parser.parse_timestamp(date).ok()?.as_second();
    Some(date - date.max(sent.as_second()).min(received.as_second()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_is_no_clock_skew() {
        let [sent, received] =
            ["00", "07"].map(|s| format!("2026-01-01T12:00:{s}Z").parse().unwrap());
        let of = |time: &str| offset(&format!("Thu, 01 Jan 2026 {time} GMT"), sent, received);
        assert_eq!(
            ["12:00:06", "12:01:07", "11:59:00", "noon"].map(of),
            [Some(0), Some(60), Some(-60), None]
        );
    }
}
