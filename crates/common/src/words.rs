//! Small parts of messages. They name times, never ages: an age would change a status each time it is computed.

use jiff::Timestamp;

use crate::{Cause, CauseKind};

/// Commands in a text, for a reader whose kubeconfig has their cluster under this context. One that names a context
/// keeps it.
pub fn in_context(text: &str, context: &str) -> String {
    let ours = format!("kubectl --context {} ", crate::text::shell(context));
    text.replace("kubectl ", &ours)
        .replace(&format!("{ours}--context "), "kubectl --context ")
}

/// A kubectl command for a namespace of another cluster.
pub fn kubectl(cluster: &str, namespace: &str, arguments: &str) -> String {
    let [cluster, namespace] = [cluster, namespace].map(crate::text::shell);
    format!("kubectl --context {cluster} -n {namespace} {arguments}")
}

/// Clause for a cluster that could not be read: `cluster east is unreachable (timed out after 10 s)`.
pub fn unavailable(cluster: &str, cause: &Cause) -> String {
    let state = match cause.kind {
        CauseKind::Kubeconfig => "has no usable kubeconfig",
        CauseKind::Unauthorized => "rejects the credential in its kubeconfig",
        CauseKind::Forbidden => "denies a request",
        CauseKind::InvalidCertificate => "has an invalid certificate or rejects ours",
        CauseKind::Unreachable | CauseKind::Conflict | CauseKind::Other => "is unreachable",
    };
    format!("cluster {cluster} {state} ({cause})")
}

/// A moment in whole seconds, UTC.
pub fn moment(at: Timestamp) -> String {
    crate::conditions::whole_second(at).to_string()
}

/// Up to three names, then a count: `a, b, c and 4 more`.
pub fn list<S: AsRef<str>>(names: &[S]) -> String {
    list_by(names, |name| name.as_ref().into())
}

/// As [`list`], naming each shown item with `say`; the others are only counted.
pub fn list_by<T>(items: &[T], say: impl Fn(&T) -> String) -> String {
    let shown: Vec<String> = items.iter().take(3).map(say).collect();
    match items.len() {
        0 => "none".into(),
        1..=3 => shown.join(", "),
        n => format!("{} and {} more", shown.join(", "), n - 3),
    }
}

/// A number of things with its unit: `1 VM`, `3 VMs`.
pub fn count(n: usize, one: &str) -> String {
    if n == 1 {
        format!("1 {one}")
    } else {
        format!("{n} {one}s")
    }
}

/// A number of bytes in the largest binary unit that keeps one decimal: `1.5 GiB`.
pub fn bytes(n: i64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut value = n.max(0) as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let text = if unit == 0 {
        format!("{value}")
    } else {
        format!("{value:.1}")
    };
    format!(
        "{} {}",
        text.strip_suffix(".0").unwrap_or(&text),
        UNITS[unit]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_to_three_names_are_told_then_a_count() {
        assert_eq!(list(&["a", "b", "c"]), "a, b, c");
        assert_eq!(list(&["a", "b", "c", "d", "e"]), "a, b, c and 2 more");
        assert_eq!(list::<&str>(&[]), "none");
    }

    #[test]
    fn bytes_have_a_unit() {
        assert_eq!(
            [bytes(512), bytes(1024), bytes(1_610_612_736)],
            ["512 B", "1 KiB", "1.5 GiB"]
        );
    }

    #[test]
    fn a_command_gets_the_context_that_it_lacks() {
        let text = "kubectl get pg; kubectl --context west get node";
        assert_eq!(
            in_context(text, "hub"),
            "kubectl --context hub get pg; kubectl --context west get node"
        );
    }
}
