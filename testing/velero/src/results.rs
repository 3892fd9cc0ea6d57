//! The errors and warnings of a Backup or Restore.

use serde_json::{Value, json};

/// Stands in place of a namespace for what concerns Velero itself. An empty namespace is the cluster.
pub const VELERO: &str = "/velero";

#[derive(Default)]
pub struct Results {
    errors: Vec<(String, String)>,
    warnings: Vec<(String, String)>,
    pub hooks_attempted: usize,
    pub hooks_failed: usize,
}

/// A number as Go writes it: not at all if it is zero.
pub fn count(number: usize) -> Value {
    if number == 0 {
        Value::Null
    } else {
        number.into()
    }
}

impl Results {
    pub fn error(&mut self, namespace: &str, message: String) {
        self.errors.push((namespace.into(), message));
    }

    pub fn warn(&mut self, namespace: &str, message: String) {
        self.warnings.push((namespace.into(), message));
    }

    /// The results of a Backup are the errors in its log. `fields` come before the message, and `cause` after it.
    pub fn log_error(&mut self, namespace: &str, fields: &str, message: &str, cause: &str) {
        self.error(namespace, entry(fields, message, cause));
    }

    pub fn log_warning(&mut self, namespace: &str, fields: &str, message: &str, cause: &str) {
        self.warn(namespace, entry(fields, message, cause));
    }

    /// The patch of the status with which finalizing begins.
    pub fn status(&self) -> Value {
        json!({
            "phase": if self.errors.is_empty() { "Finalizing" } else { "FinalizingPartiallyFailed" },
            "errors": count(self.errors.len()),
            "warnings": count(self.warnings.len()),
            "hookStatus": {"hooksAttempted": count(self.hooks_attempted), "hooksFailed": count(self.hooks_failed)},
        })
    }

    /// The results file.
    pub fn file(&self) -> String {
        json!({"errors": grouped(&self.errors), "warnings": grouped(&self.warnings)}).to_string()
    }

    /// The log file.
    pub fn log(&self) -> String {
        let mut log = String::new();
        for (level, entries) in [("warning", &self.warnings), ("error", &self.errors)] {
            for (_, message) in entries {
                log += &format!("level={level} msg={message:?}\n");
            }
        }
        log
    }
}

fn entry(fields: &str, message: &str, cause: &str) -> String {
    match cause {
        "" => format!("{fields} message: /{message}"),
        _ => format!("{fields} message: /{message} error: /{cause}"),
    }
}

/// The phase that follows a finalizing one.
pub fn final_phase(finalizing: &str) -> &'static str {
    if finalizing == "Finalizing" {
        "Completed"
    } else {
        "PartiallyFailed"
    }
}

fn grouped(entries: &[(String, String)]) -> Value {
    let mut groups = json!({});
    for (namespace, message) in entries {
        let group = match namespace.as_str() {
            VELERO => &mut groups["velero"],
            "" => &mut groups["cluster"],
            namespace => &mut groups["namespaces"][namespace],
        };
        crate::object::push(group, message.as_str().into());
    }
    groups
}
