//! The log of a node agent, as text or JSON. Nothing else of Velero's names the folders that Kopia skips. From 1.17 on the
//! agent copies the log of a data mover into its own before the PodVolumeBackup completes.

use std::collections::BTreeSet;

/// The first Velero that logs skipped folders.
pub const NAMES_FOLDERS_SINCE: [u32; 3] = [1, 16, 0];

/// What a log has about one PodVolumeBackup.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Upload<'a> {
    /// The skipped folders, escaped as in the log. The volume's root is `.`.
    pub skipped: BTreeSet<&'a str>,
    /// Whether the log has its first and its last line. Otherwise more may have been skipped.
    pub is_complete: bool,
}

/// Finds the PodVolumeBackup of this name.
pub fn upload<'a>(log: &'a str, name: &str) -> Upload<'a> {
    let (mut found, mut has_begun) = (Upload::default(), false);
    // The key and form of the field with the name depend on the version.
    let has_name = |fields: &str| fields.split([' ', '=', '"', '/']).any(|word| word == name);
    let lines = log.lines().filter(|line| line.contains(name));
    for (before, message, after) in lines.filter_map(split) {
        if !has_name(before) && !has_name(after) {
            continue;
        }
        has_begun |= message == "Starting backup";
        found.skipped.extend(message.strip_prefix("Excluded dir "));
        found.is_complete |= has_begun && message.starts_with("Created snapshot ");
    }
    found
}

/// A line's message, between its other fields.
fn split(line: &str) -> Option<(&str, &str, &str)> {
    let key = if line.starts_with('{') {
        "\"msg\":\""
    } else {
        " msg=\""
    };
    let (before, rest) = line.split_once(key)?;
    let mut is_escaped = false;
    let (message, after) = rest.split_once(|c: char| {
        let ends = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    })?;
    Some((before, message, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_folders_are_read_in_each_format_and_a_cut_log_is_incomplete() {
        for format in [
            r#"level=info msg="TEXT" PVB=NAME parentSnapshot="#,
            r#"level=info msg="TEXT" podvolumebackup=velero/NAME"#,
            r#"{"PVB":"NAME","level":"info","msg":"TEXT"}"#,
            r#"{"msg":"TEXT","podvolumebackup":{"Namespace":"velero","Name":"NAME"}}"#,
        ] {
            let lines = [
                ("b-1", "Starting backup"),
                ("b-1", r#"Excluded dir a/\"b\" c"#),
                ("b-12", "Excluded dir b-1"),
                ("b-1", "Created snapshot with root k1 and ID 2 in 0s"),
            ]
            .map(|(name, text)| format.replace("NAME", name).replace("TEXT", text));
            for (kept, is_complete) in [(0..4, true), (1..4, false), (0..3, false)] {
                let log = lines[kept].join("\n");
                let expected = Upload {
                    skipped: BTreeSet::from([r#"a/\"b\" c"#]),
                    is_complete,
                };
                assert_eq!(upload(&log, "b-1"), expected, "{log}");
            }
        }
    }
}
