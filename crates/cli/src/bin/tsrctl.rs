//! `tsrctl`: the credentials with which a zone reaches its clusters.

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    farshore_cli::tsrctl::main().await
}
