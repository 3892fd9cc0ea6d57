//! Stands in for the kubelets' side of `pods/exec`. The API server decides whether the request is allowed. Then `false` fails,
//! `sleep N` takes its time, and every other command succeeds without effect.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use kube::Client;
use kube::client::Body;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tower::BoxError;

const UPGRADED: &str =
    "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

/// Remembers each command with its cluster.
#[derive(Clone, Default)]
pub struct Kubelets(Arc<Mutex<Vec<(String, String)>>>);

impl Kubelets {
    /// The commands that have run on a cluster, in order.
    pub fn commands(&self, cluster: &str) -> Vec<String> {
        let all = self.0.lock().expect("no panic while held");
        all.iter()
            .filter(|(on, _)| on == cluster)
            .map(|(_, command)| command.clone())
            .collect()
    }

    /// A client of the same API server that can run commands.
    pub fn behind(&self, client: Client, cluster: &str) -> Client {
        let (kubelets, cluster) = (self.clone(), cluster.to_owned());
        let service = tower::service_fn(move |request| {
            kubelets
                .clone()
                .send(client.clone(), cluster.clone(), request)
        });
        Client::new(service, "default")
    }

    async fn send(
        self,
        client: Client,
        cluster: String,
        request: Request<Body>,
    ) -> Result<Response<Body>, BoxError> {
        let uri = request.uri().clone();
        // The inner client's own error, so that its causes are classified as without this layer.
        let send = async |request| match client.send(request).await {
            Err(kube::Error::Service(error)) => Err(error),
            other => other.map_err(BoxError::from),
        };
        if !uri.path().ends_with("/exec") {
            return send(request).await;
        }
        // Without its headers, a real API server checks the permission and then finds no upgrade.
        let checked = send(Request::get(&uri).body(Body::empty())?).await?;
        if [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&checked.status()) {
            return Ok(checked);
        }
        let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let command = Vec::from_iter(
            query
                .filter(|(key, _)| key == "command")
                .map(|(_, word)| word.into_owned()),
        );
        self.0
            .lock()
            .expect("no panic while held")
            .push((cluster, command.join(" ")));
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(run(far, command));
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(near)).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(sender.send_request(request).await?.map(|_| Body::empty()))
    }
}

async fn run(mut stream: DuplexStream, command: Vec<String>) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    stream.write_all(UPGRADED.as_bytes()).await?;
    if let [program, seconds] = &command[..]
        && program == "sleep"
    {
        tokio::time::sleep(Duration::from_secs(seconds.parse().unwrap_or(0))).await;
    }
    let status = match command.last().is_some_and(|word| word == "false") {
        true => {
            json!({"status": "Failure", "reason": "NonZeroExitCode", "details": {"causes": [{"reason": "ExitCode", "message": "1"}]}})
        }
        false => json!({"status": "Success"}),
    };
    let status = status.to_string();
    // One binary frame on the channel of the result, then the close.
    stream
        .write_all(
            &[
                &[0x82, status.len() as u8 + 1, 3],
                status.as_bytes(),
                &[0x88, 0],
            ]
            .concat(),
        )
        .await
}
