//! What a process logs.

use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;

/// Logs what `levels`, in the syntax of `RUST_LOG`, asks for, except what may hold a secret.
pub fn subscriber<W>(levels: &str, writer: W) -> impl Subscriber + Send + Sync + use<W>
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::fmt()
        .with_env_filter(levels)
        .with_writer(writer)
        .with_ansi(false)
        .finish()
        .with(filter_fn(|what| !shows_urls(what)))
}

/// From debug level on the client logs URLs, and those of an object store are signed.
fn shows_urls(what: &Metadata) -> bool {
    what.target().starts_with("kube_client") && *what.level() >= Level::DEBUG
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_log_level_shows_a_signed_url() {
        for levels in [
            "debug",
            "5",
            "error,kube_client::client=trace",
            "[HTTP],warn",
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let logs = super::subscriber(levels, file.reopen().unwrap());
            tracing::subscriber::with_default(logs, || {
                const CLIENT: &str = "kube_client::client::builder";
                let url = "/bucket?X-Amz-Signature=secret";
                let _request = tracing::debug_span!(target: CLIENT, "HTTP", url).entered();
                tracing::trace!(target: CLIENT, url);
                tracing::error!(target: CLIENT, "failed");
            });
            let said = std::fs::read_to_string(file).unwrap();
            assert!(said.contains("failed"), "{levels}: {said}");
            assert!(!said.contains("secret"), "{levels}: {said}");
        }
    }
}
