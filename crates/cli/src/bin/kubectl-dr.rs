//! `kubectl dr`: disaster recovery for all engines, as a plugin of kubectl.

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    farshore_cli::dr::main().await
}
