//! `pgctl`: disaster recovery from a terminal.

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    farshore_cli::pgctl::main().await
}
