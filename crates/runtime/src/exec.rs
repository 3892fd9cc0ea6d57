//! Runs a command in a container, over the API server's WebSocket protocol. Nothing is sent to the command, and its output
//! is discarded, since it may hold secrets.

use farshore_common::object::text;
use farshore_common::redact;
use farshore_common::text::line;
use futures::future::BoxFuture;
use http::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use kube::Client;
use kube::client::Body;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::io::{self, AsyncRead, AsyncReadExt};

/// The channel on which the result arrives, as a Status.
const RESULT: u8 = 3;
const LARGEST_RESULT: u64 = 16 << 10;
const CONTINUATION: u8 = 0;
const CLOSE: u8 = 8;

/// A command in a container.
#[derive(Clone, Debug, PartialEq)]
pub struct Exec {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    pub command: Vec<String>,
}

impl Exec {
    /// Ends with the command. An error is a clause that does not quote the command.
    pub fn run(self, client: Client) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move { run(&client, &self).await })
    }
}

async fn run(client: &Client, exec: &Exec) -> Result<(), String> {
    let field =
        |key: &str, value: &str| format!("&{key}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
    let mut query = field("container", &exec.container);
    query.extend(exec.command.iter().map(|word| field("command", word)));
    let request = Request::get(format!(
        "/api/v1/namespaces/{}/pods/{}/exec?stdout=true&stderr=true{query}",
        exec.namespace, exec.pod
    ))
    .header("Connection", "Upgrade")
    .header("Upgrade", "websocket")
    .header("Sec-WebSocket-Version", "13")
    // The key guards browsers against caching proxies. It is no secret.
    .header("Sec-WebSocket-Key", "ZmFyc2hvcmUtcmFtZW4tMQ==")
    .header("Sec-WebSocket-Protocol", "v4.channel.k8s.io")
    .body(Body::empty())
    .map_err(|_| "the command is too long".to_owned())?;
    let response = client
        .send(request)
        .await
        .map_err(|error| crate::failure::cause_of(&error).to_string())?;
    let code = response.status();
    if code != StatusCode::SWITCHING_PROTOCOLS {
        let body = response
            .into_body()
            .collect_bytes()
            .await
            .unwrap_or_default();
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        return Err(format!(
            "the API server refused it ({code}): {}",
            message(&status)
        ));
    }
    let stream = hyper::upgrade::on(response)
        .await
        .map_err(|why| format!("the connection was not upgraded: {why}"))?;
    result(TokioIo::new(stream)).await
}

fn message(status: &Value) -> String {
    line(&redact::message(text(&status["message"])))
}

async fn result(mut stream: impl AsyncRead + Unpin) -> Result<(), String> {
    let mut status = Vec::new();
    let ended = read(&mut stream, &mut status).await;
    match serde_json::from_slice::<Value>(&status) {
        Ok(status) if status["status"] == "Success" => Ok(()),
        Ok(status) => Err(
            match status["details"]["causes"][0]["message"]
                .as_str()
                .filter(|_| status["reason"] == "NonZeroExitCode")
            {
                // The message would quote the command.
                Some(code) => format!("the command exited with code {}", line(code)),
                None => message(&status),
            },
        ),
        Err(_) => Err(format!(
            "the connection ended without the command's result{}",
            ended.err().map_or(String::new(), |why| format!(" ({why})"))
        )),
    }
}

/// Reads frames until the server closes, and keeps those of the result. The first byte of a message is its channel.
async fn read(stream: &mut (impl AsyncRead + Unpin), status: &mut Vec<u8>) -> io::Result<()> {
    let mut channel = 0;
    loop {
        let opcode = stream.read_u8().await? & 0x0f;
        let length = match stream.read_u8().await? & 0x7f {
            126 => stream.read_u16().await?.into(),
            127 => stream.read_u64().await?,
            short => short.into(),
        };
        if opcode == CLOSE {
            return Ok(());
        }
        let (mut payload, is_data) = ((&mut *stream).take(length), opcode < CLOSE);
        if is_data && opcode != CONTINUATION && length > 0 {
            channel = payload.read_u8().await?;
        }
        if is_data && channel == RESULT {
            (&mut payload)
                .take(LARGEST_RESULT.saturating_sub(status.len() as u64))
                .read_to_end(status)
                .await?;
        }
        io::copy(&mut payload, &mut io::sink()).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(head: u8, payload: &[u8]) -> Vec<u8> {
        let length = match payload.len() {
            short @ ..126 => vec![short as u8],
            medium @ ..65536 => [&[126], &(medium as u16).to_be_bytes()[..]].concat(),
            long => [&[127], &(long as u64).to_be_bytes()[..]].concat(),
        };
        [&[head], &length[..], payload].concat()
    }

    #[tokio::test]
    async fn the_result_is_found_among_output_fragments_and_pings() {
        let frames = [
            frame(0x82, &[1]),
            frame(0x82, &[1; 300]),
            frame(0x82, &[2; 70_000]),
            frame(0x02, b"\x03{\"status\":"),
            frame(0x89, b"ping"),
            frame(0x80, b"\"Success\"}"),
            frame(0x88, b""),
        ];
        assert_eq!(result(&frames.concat()[..]).await, Ok(()));
        let cut = result(&frames[..4].concat()[..]).await.unwrap_err();
        assert!(cut.starts_with("the connection ended without"), "{cut}");
    }

    #[tokio::test]
    async fn a_failure_has_the_exit_code_and_not_the_command() {
        let status = br#"{"status":"Failure","reason":"NonZeroExitCode","message":"error executing command [mysql -phunter2]","details":{"causes":[{"reason":"ExitCode","message":"7"}]}}"#;
        let frames = frame(0x82, &[&[RESULT], &status[..]].concat());
        assert_eq!(
            result(&frames[..]).await,
            Err("the command exited with code 7".into())
        );
        let status = br#"{"status":"Failure","message":"exec: \"mysql -phunter2\": executable file not found"}"#;
        let frames = frame(0x82, &[&[RESULT], &status[..]].concat());
        assert_eq!(
            result(&frames[..]).await,
            Err("exec (the program was not found)".into())
        );
    }
}
