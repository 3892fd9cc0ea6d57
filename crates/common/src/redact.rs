//! Keeps users' commands and values out of the errors of other programs. A status, an event and a report have more readers
//! than the pod or the Job that an error is about, and a password is often part of a command.

/// What precedes the text of an admission webhook, and that of a ValidatingAdmissionPolicy.
const WEBHOOK: &str = " denied the request: ";
const POLICY: &str = " denied request: ";
/// The webhooks and policies whose texts are known to quote no secret, by the end and by the start of their names.
const KNOWN_WEBHOOKS: [&str; 4] = [
    ".farshore.io",
    ".siterecovery.trilio.io",
    ".kubevirt.io",
    ".kubemacpool.io",
];
const KNOWN_POLICIES: [&str; 4] = ["plan-operator-", "ramen-", "site-recovery-", "testudo-"];
/// Pod Security names fields and containers, whichever way it is enforced.
const POD_SECURITY: &str = "violates PodSecurity";

/// Where runc, crun, the kubelet and an HTTP client begin to quote a command: the words that stay, and those that follow.
const COMMANDS: [(&str, &str); 5] = [
    ("exec failed", ": "),
    ("exec", ": \""),
    ("executable file", " `"),
    ("executing command", " ["),
    ("/exec", "?"),
];

/// What precedes a value that the API server prints.
const VALUES: [&str; 2] = ["Invalid value: ", ", got "];

/// The message without what may quote a command or a value. A second pass changes nothing.
pub fn message(text: &str) -> String {
    let cuts = [denial(text), command(text)].into_iter().flatten();
    match cuts.min_by_key(|(end, _)| *end) {
        Some((end, note)) => format!("{} ({note})", without_structure(&text[..end])),
        None => without_structure(text),
    }
}

/// Where the text of a third party's admission begins, and the note that replaces it.
fn denial(text: &str) -> Option<(usize, String)> {
    let found = text
        .match_indices(WEBHOOK)
        .chain(text.match_indices(POLICY));
    let cuts = found.filter_map(|(at, words)| {
        let (before, after) = (&text[..at], &text[at + words.len()..]);
        let (is_known, show) = if words == WEBHOOK {
            let name = before.trim_end_matches(['"', '\\']);
            let is_known = KNOWN_WEBHOOKS.iter().any(|end| name.ends_with(end));
            (
                is_known,
                "send the object with kubectl --dry-run=server".into(),
            )
        } else {
            // `ValidatingAdmissionPolicy 'name' with binding 'other'`
            let name = before.rsplit('\'').nth(3).unwrap_or_default();
            let is_known = KNOWN_POLICIES.iter().any(|start| name.starts_with(start));
            let show = format!("run kubectl get validatingadmissionpolicy {name} -o yaml");
            (is_known, show)
        };
        if is_known || after.starts_with(POD_SECURITY) {
            return None;
        }
        let end = at + words.trim_end_matches([':', ' ']).len();
        Some((
            end,
            format!("its text may quote a secret; to see it, {show}"),
        ))
    });
    cuts.min_by_key(|(end, _)| *end)
}

/// Where a quoted command begins, and the note that replaces it.
fn command(text: &str) -> Option<(usize, String)> {
    let ends = COMMANDS.iter().filter_map(|(kept, next)| {
        let mut all = text.match_indices(kept).map(|(at, _)| at + kept.len());
        all.find(|end| text[*end..].starts_with(next))
    });
    let end = ends.min()?;
    let rest = text[end..].to_lowercase();
    let note = if rest.contains("not found") || rest.contains("no such file") {
        "the program was not found"
    } else {
        "the rest may quote the command"
    };
    Some((end, note.into()))
}

/// The refusal of a field can print a whole pod template.
fn without_structure(text: &str) -> String {
    let values = VALUES.iter().flat_map(|words| text.match_indices(words));
    let starts = values.filter_map(|(at, words)| {
        let value = at + words.len();
        let word = text[value..].split([' ', '"']).next()?;
        Some(value + word.find('{')?)
    });
    let Some(start) = starts.min() else {
        return text.into();
    };
    let rest = text[start..].rsplit_once('}').unwrap_or_default().1;
    format!("{}{{…}}{rest}", &text[..start])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_or_value_is_quoted_and_the_refuser_is_named() {
        for (error, kept) in [
            (
                r#"admission webhook "validate.kyverno.svc" denied the request: hunter2 is weak"#,
                r#""validate.kyverno.svc" denied the request (its text"#,
            ),
            (
                r#"jobs.batch "j" is forbidden: ValidatingAdmissionPolicy 'gate' with binding 'testudo-b' denied request: -phunter2"#,
                "kubectl get validatingadmissionpolicy gate -o yaml)",
            ),
            (
                r#"admission webhook "a.farshore.io" denied the request: no; admission webhook "b.example" denied the request: hunter2"#,
                "denied the request: no; ",
            ),
            (
                r#"OCI runtime exec failed: unable to start container process: exec: "mysql -phunter2": executable file not found in $PATH"#,
                "exec failed (the program was not found)",
            ),
            (
                r#"exec: "mysql -phunter2": permission denied"#,
                "exec (the rest",
            ),
            (
                "executable file `mysql -phunter2` not found in $PATH",
                "not found",
            ),
            (
                "error executing command [mysql -phunter2], exit code 1",
                "error executing command (",
            ),
            (
                r#"Post "https://east/api/v1/namespaces/shop/pods/db/exec?command=-phunter2": EOF"#,
                "pods/db/exec (",
            ),
            (
                r#"spec.template: Invalid value: core.PodTemplateSpec{Args:[]string{"}", "hunter2"}}: field is immutable"#,
                "core.PodTemplateSpec{…}: field is immutable",
            ),
            (
                r#"spec.template: Invalid value: {"args":["hunter2"]}: field is immutable"#,
                "{…}: field is immutable",
            ),
            (
                ".command: expected list, got &{mysql -phunter2}",
                ".command: expected list",
            ),
        ] {
            let shown = message(error);
            assert!(
                shown.contains(kept) && !shown.contains("hunter2"),
                "{shown}"
            );
            assert_eq!(message(&shown), shown);
        }
    }

    #[test]
    fn texts_that_quote_no_secret_are_kept() {
        for error in [
            r#"admission webhook "failoverrequests.siterecovery.trilio.io" denied the request: no such group"#,
            r#"admission webhook "virtualmachine-validator.kubevirt.io" denied the request: no such instancetype"#,
            "ValidatingAdmissionPolicy 'testudo-reach' with binding 'testudo-reach' denied request: you lack run-code",
            r#"metadata.name: Invalid value: "A": must match '[a-z]{1,63}'"#,
            "command terminated with exit code 1",
        ] {
            assert_eq!(message(error), error);
        }
    }
}
