//! The web console in a lab: its chart on the hub, and its pod on a loopback port.

use anyhow::{Context, Result, ensure};
use farshore_chart::CONSOLE;
use farshore_lab::lab::Lab;
use farshore_lab::processes::Program;
use farshore_lab::wait::eventually;
use farshore_site_recovery_lab::SYSTEM_NAMESPACE;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

/// The console's program.
pub fn program() -> Program {
    Program::new(
        farshore_site_recovery_api::meta::images::CONSOLE,
        |process, _| {
            farshore_console::run(
                process.env,
                process.connector,
                process.clock,
                process.shutdown,
            )
        },
    )
}

/// As [`install_api`], for a browser.
pub async fn install(lab: &Lab, port: u16) -> Result<String> {
    ensure!(
        farshore_console::has_front_end(),
        farshore_console::BUILD_FRONT_END
    );
    install_api(lab, port).await
}

/// Installs it, and returns its URL when it answers there. With port 0 the system finds a free one.
pub async fn install_api(lab: &Lab, port: u16) -> Result<String> {
    let free = TcpListener::bind(("127.0.0.1", port)).await;
    let address = free
        .with_context(|| {
            format!("cannot open port {port} for the console; choose another with --console=PORT")
        })?
        .local_addr()?;
    let url = format!("http://{address}");
    let hub = lab.wire.endpoint("hub").context("the lab has no hub")?;
    let values = json!({
        "hub": {"server": hub.url, "authority": hub.authority},
        "env": {"CONSOLE_ADDRESS": address.to_string(), "CONSOLE_URL": url},
    });
    lab.install_chart("hub", CONSOLE, ("console", SYSTEM_NAMESPACE), &values)
        .await?;
    eventually("the console to listen", || async {
        Ok(Some(TcpStream::connect(address).await?))
    })
    .await?;
    Ok(url)
}
