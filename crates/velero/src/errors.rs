//! Velero's own error messages, made fit for a status: few, short, and without the data of Secrets or users' commands.

use farshore_common::object::{items, text};
use farshore_common::redact;
use farshore_common::text::{line, shell};
use serde_json::Value;

/// Messages that are quoted. The others are counted.
const SHOWN: usize = 3;
/// Characters that are kept of a long message: it begins with the object and ends with the root cause.
const HEAD: usize = 260;
const TAIL: usize = 140;
/// What follows this is a webhook's own text.
const DENIED: &str = "denied the request";
/// How Velero and the API server name a Secret.
const SECRET: [&str; 5] = [
    " secrets/",
    "resources/secrets/",
    " /secrets ",
    "Secret \"",
    "secrets \"",
];
/// The API server's verdicts, after which it may quote values. Of two that begin alike, the longer comes first.
const VERDICTS: [&str; 5] = [
    DENIED,
    "is invalid",
    "is forbidden: exceeded quota",
    "is forbidden",
    "failed to call webhook",
];

/// The errors in the results file of a Backup or Restore. Those about objects come first.
pub fn of(results: &Value) -> Vec<String> {
    messages(&results["errors"], |_| true)
        .map(Into::into)
        .collect()
}

/// The warnings in the results file of a Restore into these namespaces. Velero files notes about itself under other names.
pub fn warnings(results: &Value, namespaces: &[String]) -> Vec<String> {
    let concerns = |namespace: &str| namespaces.iter().any(|n| n == namespace);
    messages(&results["warnings"], concerns)
        // The update of a Job is refused even if nothing has changed. The sync compares Jobs itself.
        .filter(|message| !message.starts_with("Job.batch \""))
        // A refused update does not name its object, which may be a Secret.
        .map(|message| match message.find(DENIED) {
            Some(at) => message[..at + DENIED.len()].into(),
            None => message.into(),
        })
        .collect()
}

fn messages(groups: &Value, concerns: impl Fn(&str) -> bool) -> impl Iterator<Item = &str> {
    let namespaces = groups["namespaces"].as_object().into_iter().flatten();
    namespaces
        .filter(move |(namespace, _)| concerns(namespace))
        .map(|(_, list)| list)
        .chain([&groups["cluster"], &groups["velero"]])
        .flat_map(items)
        .map(text)
}

/// The first three different messages, and the number of the others.
pub fn quote_all<S: AsRef<str>>(messages: &[S]) -> String {
    let mut shown: Vec<String> = Vec::new();
    for quoted in messages.iter().map(|message| quote(message.as_ref())) {
        if shown.len() == SHOWN {
            break;
        }
        if !shown.contains(&quoted) {
            shown.push(quoted);
        }
    }
    match messages.len() - shown.len() {
        0 => shown.join("; "),
        more => format!("{}; and {more} more", shown.join("; ")),
    }
}

/// One message, as one line of bounded length.
pub fn quote(message: &str) -> String {
    let words: Vec<&str> = message.split_whitespace().collect();
    let redacted = without_secret(without_objects(redact::message(&words.join(" "))));
    let all: Vec<char> = line(&redacted).chars().collect();
    if all.len() <= HEAD + TAIL {
        return all.into_iter().collect();
    }
    let (head, tail) = (&all[..HEAD], &all[all.len() - TAIL..]);
    format!("{} … {}", String::from_iter(head), String::from_iter(tail))
}

/// An error about decoding or patching can hold the whole object.
fn without_objects(message: String) -> String {
    let Some(start) = ["{\"", "{\\\""]
        .iter()
        .filter_map(|s| message.find(s))
        .min()
    else {
        return message;
    };
    let rest = message[start..].rsplit_once('}').unwrap_or_default().1;
    format!("{}{{…}}{rest}", &message[..start])
}

fn without_secret(message: String) -> String {
    let Some(named) = SECRET.iter().filter_map(|name| message.find(name)).min() else {
        return message;
    };
    let found = |words: &str| Some((message.find(words)?, words.len()));
    let verdict = VERDICTS.into_iter().filter_map(found).min_by_key(|v| v.0);
    let end = verdict
        .map(|(at, length)| at + length)
        .or_else(|| Some(named + message[named..].find(": ")?));
    match end {
        Some(end) if end < message.len() => {
            format!("{} (the rest may quote a Secret)", &message[..end])
        }
        _ => message,
    }
}

/// The command that shows all that Velero reports about a `backup` or a `restore`.
pub fn describe_command(cluster: &str, namespace: &str, kind: &str, name: &str) -> String {
    let place = match namespace {
        crate::NAMESPACE => String::new(),
        other => format!(" -n {}", shell(other)),
    };
    format!(
        "velero --kubecontext {}{place} {kind} describe {name} --details",
        shell(cluster)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn three_different_errors_are_quoted_and_the_others_counted() {
        let results = json!({"errors": {
            "velero": ["v"], "cluster": ["c"], "namespaces": {"shop": [" a\nb", " a b", "d"]},
        }});
        assert_eq!(quote_all(&of(&results)), "a b; d; c; and 2 more");
    }

    #[test]
    fn a_long_error_keeps_its_object_and_its_root_cause() {
        let quoted = quote(&format!("pods/shop/db: {}: disk full", "ü".repeat(9000)));
        assert!(quoted.starts_with("pods/shop/db") && quoted.ends_with("disk full"));
        assert_eq!(quoted.chars().count(), HEAD + TAIL + 3);
    }

    #[test]
    fn no_value_of_a_secret_is_quoted() {
        for (error, kept) in [
            (
                r#"error restoring secrets/shop/db: admission webhook "gate" denied the request: hunter2 is weak"#,
                r#"secrets/shop/db: admission webhook "gate" denied the request ("#,
            ),
            (
                r#"Secret "db" is invalid: data[a]: Invalid value: "hunter2""#,
                r#"Secret "db" is invalid"#,
            ),
            (
                r#"error restoring secrets/shop/db: secrets "db" is forbidden: exceeded quota: hunter2"#,
                "exceeded quota",
            ),
            (
                "error preparing secrets/shop/db: hunter2",
                "secrets/shop/db",
            ),
            (
                " resource: /secrets name: /db message: /Error error: /hunter2",
                "/secrets",
            ),
            (
                r#"Object 'Kind' is missing in '{"data":{"a":"hunter2"}}' here"#,
                "in '{…}' here",
            ),
            (
                r#"error restoring pods/shop/db: admission webhook "gate" denied the request: hunter2 is weak"#,
                r#"pods/shop/db: admission webhook "gate" denied the request ("#,
            ),
            (
                r#" name: /db message: /Error executing hook error: /exec: "mysql -phunter2": executable file not found"#,
                "/db message: /Error executing hook",
            ),
            (r#"cut off: "{\"data\":\"hunter2"#, "cut off"),
        ] {
            let quoted = quote(error);
            assert!(
                quoted.contains(kept) && !quoted.contains("hunter2"),
                "{quoted}"
            );
        }
        let path = "open /var/run/secrets/token: permission denied";
        assert_eq!(quote(path), path);
    }

    #[test]
    fn warnings_are_those_about_the_application() {
        let results = json!({"warnings": {"namespaces": {
            "cluster": ["failed to list stub VolumeGroupSnapshotContents"],
            "shop": [r#"Job.batch "init" is invalid: spec.selector"#, r#"admission webhook "gate" denied the request: hunter2"#],
        }}});
        assert_eq!(
            warnings(&results, &["shop".into()]),
            [r#"admission webhook "gate" denied the request"#]
        );
    }
}
