//! What a process logs.

use farshore_common::text;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;

/// Logs what `levels`, in the syntax of `RUST_LOG`, asks for, except what may hold a secret.
pub fn subscriber<W>(levels: &str, writer: W) -> impl Subscriber + Send + Sync + use<W>
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::fmt()
        .fmt_fields(OneLine)
        .with_env_filter(levels)
        .with_writer(writer)
        .with_ansi(false)
        .finish()
        .with(filter_fn(|what| !shows_urls(what)))
}

/// Formats fields on one line, so that a value can neither forge a log line nor act on a terminal.
struct OneLine;

impl<'w> FormatFields<'w> for OneLine {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut line = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut line), fields)?;
        out.write_str(&text::line(&line))
    }
}

/// From debug level on the client logs URLs, and those of an object store are signed.
fn shows_urls(what: &Metadata) -> bool {
    what.target().starts_with("kube_client") && *what.level() >= Level::DEBUG
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_value_stays_in_its_log_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let logs = super::subscriber("info", file.reopen().unwrap());
        tracing::subscriber::with_default(logs, || {
            let name = "a\r\nERROR forged\x1b[2J\u{202e}";
            let _span = tracing::info_span!("reconcile", %name).entered();
            tracing::warn!(%name, "{name}");
        });
        let said = std::fs::read_to_string(file).unwrap();
        assert_eq!(said.matches(r"a\r\nERROR forged").count(), 3, "{said}");
        assert!(
            said.trim_end().chars().all(|c| (' '..='~').contains(&c)),
            "{said:?}"
        );
    }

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
