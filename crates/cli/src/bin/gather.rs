//! `gather`: the support bundle.

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    farshore_cli::gather::main().await
}
