//! The files of a bundle: masked as they come in, and kept within a size.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use farshore_common::text;
use farshore_runtime::Clock;
use jiff::Timestamp;
use serde_json::Value;

use super::redact;

/// Bytes at the end of a log that are worth as much as any other file.
const LOG_END: usize = 16 << 10;

/// A shorter credential is not looked for by its value: it may well be a word, or a name.
const SHORTEST_HIDDEN: usize = 10;

/// The sections of the summary, in the order in which they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Unread,
    SplitBrain,
    Cause,
    Unfinished,
    Unprotected,
    Applications,
    Settings,
    Process,
    Failed,
    Gap,
}

impl Topic {
    pub fn heading(self) -> &'static str {
        match self {
            Self::Unread => "Clusters that could not be read",
            Self::SplitBrain => "Split brain",
            Self::Cause => "Likely causes",
            Self::Unfinished => "Unfinished failovers",
            Self::Unprotected => "VMs that are not fully protected",
            Self::Applications => "Applications and plans that are not fully protected",
            Self::Settings => "Clusters, stores and policies that are not ready",
            Self::Process => "Nodes and processes",
            Self::Failed => "Failed or blocked failovers and tests",
            Self::Gap => "Missing from this bundle (errors.txt has the full list)",
        }
    }
}

/// What was collected, and what was noticed on the way.
pub struct Bundle {
    max_bytes: usize,
    clock: Clock,
    content: RefCell<Content>,
}

#[derive(Default)]
struct Content {
    files: BTreeMap<String, String>,
    bytes: usize,
    journal: String,
    /// Credentials whose values are known.
    hidden: BTreeSet<String>,
    findings: BTreeMap<Topic, BTreeSet<String>>,
}

impl Bundle {
    pub(super) fn new(max_bytes: usize, clock: Clock) -> Self {
        Self {
            max_bytes,
            clock,
            content: RefCell::default(),
        }
    }

    /// Texts by relative path.
    pub fn into_files(self) -> BTreeMap<String, String> {
        self.content.into_inner().files
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Adds an object as YAML.
    pub(super) fn object(&self, path: &str, mut object: Value) {
        redact::object(&mut object);
        match crate::output::yaml(&object) {
            Ok(yaml) => self.keep(path, yaml),
            Err(error) => self.gap(&format!("{path}: {error}")),
        }
    }

    /// Adds a text.
    pub(super) fn text(&self, path: &str, text: &str) {
        self.keep(path, text::lines(&redact::text(text)));
    }

    fn keep(&self, path: &str, text: String) {
        let mut content = self.content.borrow_mut();
        content.bytes += text.len();
        let replaced = content.files.insert(inside(path), text);
        content.bytes -= replaced.map_or(0, |text| text.len());
        while content.bytes > self.max_bytes
            && let Some(lost) = content.shrink()
        {
            let gaps = content.findings.entry(Topic::Gap).or_default();
            gaps.insert(format!(
                "{lost} because of the size limit. Raise --max-size, or use --zone or --since"
            ));
        }
    }

    /// Has a credential masked in every file, also in those that were added before. An error message may quote one.
    pub(super) fn hide(&self, credential: &str) {
        let credential = credential.trim();
        if credential.len() >= SHORTEST_HIDDEN {
            self.content.borrow_mut().hidden.insert(credential.into());
        }
    }

    /// Notes something for the summary.
    pub(super) fn found(&self, topic: Topic, what: &str) {
        let findings = &mut self.content.borrow_mut().findings;
        findings
            .entry(topic)
            .or_default()
            .insert(text::line(&redact::text(what)));
    }

    /// Notes something that should be in the bundle and is not.
    pub(super) fn gap(&self, what: &str) {
        self.found(Topic::Gap, what);
    }

    pub(super) fn findings(&self) -> BTreeMap<Topic, BTreeSet<String>> {
        self.content.borrow().findings.clone()
    }

    /// Adds a line to `gather.log`.
    pub(super) fn journal(&self, line: &str) {
        let line = text::line(&redact::text(line));
        self.content.borrow_mut().journal += &format!("{:.3} {line}\n", self.now());
    }

    /// Adds the files that describe the bundle. They are never cut.
    pub(super) fn close(&self, begun: Timestamp, summary: &str) {
        let content = &mut *self.content.borrow_mut();
        let errors = [Topic::Unread, Topic::Gap].map(|topic| content.findings.get(&topic));
        let errors = errors.into_iter().flatten().flatten();
        let own = [
            (
                "version",
                format!("farshore/must-gather\n{}\n", env!("CARGO_PKG_VERSION")),
            ),
            ("timestamp", format!("{begun:.0}\n{:.0}\n", self.now())),
            ("errors.txt", errors.map(|e| format!("{e}\n")).collect()),
            ("gather.log", std::mem::take(&mut content.journal)),
            ("summary.md", summary.into()),
        ];
        content
            .files
            .extend(own.map(|(path, text)| (path.into(), text)));
        // In reverse, a credential comes before one that it begins with. The summary has them as Markdown.
        let forms = content
            .hidden
            .iter()
            .rev()
            .flat_map(|it| [it.clone(), text::markdown(it)]);
        for form in forms {
            for text in content
                .files
                .values_mut()
                .filter(|text| text.contains(&form))
            {
                *text = text.replace(&form, redact::MASK);
            }
        }
    }
}

impl Content {
    /// Drops the older half of the longest log or, when all logs are short, the largest file. Returns which.
    fn shrink(&mut self) -> Option<String> {
        let long_log = |path: &str, text: &str| path.ends_with(".log") && text.len() > LOG_END;
        let (path, text) = self
            .files
            .iter_mut()
            .max_by_key(|(path, text)| (long_log(path, text), text.len()))?;
        let path = path.clone();
        self.bytes -= text.len();
        if !long_log(&path, text) {
            self.files.remove(&path);
            return Some(format!("{path}: left out"));
        }
        let half = &text[text.ceil_char_boundary(text.len() / 2)..];
        *text = half.split_once('\n').map_or("", |(_, lines)| lines).into();
        self.bytes += text.len();
        Some(format!("{path}: older lines were cut"))
    }
}

/// A path that stays inside the bundle and that a file system takes: its parts are named by clusters.
fn inside(path: &str) -> String {
    let part = |part: &str| {
        let plain = part.replace(
            |c: char| !c.is_ascii_alphanumeric() && !"-._".contains(c),
            "_",
        );
        match plain.as_str() {
            "" | "." | ".." => "_".into(),
            long if long.len() > 255 => format!("{}_{}", &long[..127], &long[long.len() - 127..]),
            _ => plain,
        }
    };
    Vec::from_iter(path.split('/').map(part)).join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_bundle_gives_up_old_lines_before_any_object_and_says_so() {
        let bundle = Bundle::new(100_000, Clock::system());
        bundle.text(
            "a.log",
            &String::from_iter((0..50_000).map(|n| format!("é {n}\n"))),
        );
        bundle.text("vms.yaml", &"x".repeat(70_000));
        bundle.text("events.yaml", &"x".repeat(200_000));
        bundle.close(bundle.now(), "");
        let files = bundle.into_files();
        assert!(files["a.log"].starts_with('é') && files["a.log"].ends_with("é 49999\n"));
        assert!(files["a.log"].len() + files["vms.yaml"].len() <= 100_000);
        assert!(!files.contains_key("events.yaml"));
        assert!(files["errors.txt"].contains("a.log: older lines were cut"));
        assert!(files["errors.txt"].contains("events.yaml: left out"));
    }

    #[test]
    fn a_known_credential_is_masked_wherever_it_is_quoted() {
        let bundle = Bundle::new(100_000, Clock::system());
        bundle.text("a.log", "key hunter_22*long is unknown to shop");
        bundle.gap("hunter_22*long");
        bundle.hide("hunter_22*long\n");
        bundle.hide("shop");
        bundle.close(bundle.now(), &text::markdown("hunter_22*long"));
        let files = bundle.into_files();
        assert!(
            files.values().all(|text| !text.contains("hunter")),
            "{files:?}"
        );
        assert_eq!(files["a.log"], "key *** is unknown to shop");
    }

    #[test]
    fn no_name_leads_out_of_the_bundle() {
        assert_eq!(inside("/drbd/../..\\x/r0.res"), "_/drbd/_/.._x/r0.res");
        assert_eq!(inside(&format!("{}.yaml", "n".repeat(253))).len(), 255);
    }

    #[test]
    fn an_object_keeps_its_value_without_raw_bidi_controls() {
        let bundle = Bundle::new(100_000, Clock::system());
        let object = serde_json::json!({"note": "a\u{202e}b"});
        bundle.object("a.yaml", object.clone());
        let yaml = &bundle.into_files()["a.yaml"];
        assert!(!yaml.contains('\u{202e}'), "{yaml:?}");
        assert_eq!(serde_saphyr::from_str::<Value>(yaml).unwrap(), object);
    }
}
