//! The web console in a lab: its chart on the hub, and its pod on a loopback port.

use anyhow::{Context, Result, ensure};
use farshore_chart::{CONSOLE, Chart, Release};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::lab::{Lab, SYSTEM_NAMESPACE, apply};
use crate::story::eventually;

/// Installs it, and returns its URL when it answers there. With port 0 the system finds a free one.
pub async fn install(lab: &Lab, port: u16) -> Result<String> {
    ensure!(
        farshore_console::has_front_end(),
        farshore_console::BUILD_FRONT_END
    );
    let free = TcpListener::bind(("127.0.0.1", port)).await;
    let address = free
        .with_context(|| {
            format!("opening port {port} for the console; --console=PORT names another")
        })?
        .local_addr()?;
    let url = format!("http://{address}");
    let hub = lab.wire.endpoint("hub").context("the lab has no hub")?;
    let values = json!({
        "hub": {"server": hub.url, "authority": hub.authority},
        "env": {"CONSOLE_ADDRESS": address.to_string(), "CONSOLE_URL": url},
    });
    let release = Release {
        name: "console".into(),
        namespace: SYSTEM_NAMESPACE.into(),
    };
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SYSTEM_NAMESPACE}});
    for manifest in [namespace]
        .into_iter()
        .chain(Chart::embedded(CONSOLE)?.render(&release, &values)?)
    {
        apply(&lab.cluster("hub").admin, &manifest).await?;
    }
    eventually("the console listening", || async {
        Ok(Some(TcpStream::connect(address).await?))
    })
    .await?;
    Ok(url)
}
