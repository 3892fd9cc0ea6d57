//! The output that the manual shows after a command: compares it with the real one, or replaces it.

use std::sync::{LazyLock, Mutex};

use regex::Regex;

use crate::terminal::{page, root};

/// A line of a sample that stands for lines which were left out.
const OMITTED: &str = "...";

/// The width of the terminal on which a page's questions are answered.
pub const COLUMNS: u16 = 100;

const CURSOR_UP: char = 'A';
const CURSOR_DOWN: char = 'B';

/// A `text` block of a page.
pub struct Sample {
    pub page: String,
    /// Its number among the page's code blocks.
    pub index: usize,
    pub text: String,
}

impl Sample {
    /// Describes how the sample is outdated, if it is. With `UPDATE_DOCS=1` the real output replaces it instead.
    pub fn check(&self, output: &str) -> Option<String> {
        let output = screen(output);
        let missing = missing_lines(&self.text, &output);
        if missing.is_empty() && !self.text.trim().is_empty() {
            return None;
        }
        let report = format!(
            "{} shows no output, or lines that were not printed: {missing:#?}\nThe output was:\n{output}",
            self.page
        );
        if std::env::var_os("UPDATE_DOCS").is_none() {
            return Some(report);
        }
        self.replace(&output);
        None
    }

    fn replace(&self, output: &str) {
        // Several tests may follow one page.
        static WRITING: Mutex<()> = Mutex::new(());
        let _writing = WRITING.lock().unwrap();
        let mut parts = Vec::from_iter(page(&self.page).split("```").map(String::from));
        let block = &mut parts[2 * self.index + 1];
        let (_, indent) = block.rsplit_once('\n').unwrap();
        let indented = |line| format!("{indent}{line}").trim_end().to_owned() + "\n";
        let lines = String::from_iter(output.trim_end().lines().map(indented));
        *block = format!("text\n{lines}{indent}");
        std::fs::write(root().join(&self.page), parts.join("```")).unwrap();
    }
}

/// What a terminal shows in the end: no colours, and none of the progress that was drawn and erased.
fn screen(output: &str) -> String {
    // Tests type their answers ahead, so the echo comes before the question.
    let output = output.replace('\r', "").replace("[y/N] ", "[y/N] y\n");
    let mut parts = output.trim_start_matches("y\n").split("\x1b[");
    let mut shown = parts.next().unwrap().to_owned();
    for part in parts {
        let (argument, rest) = part.split_at(part.find(char::is_alphabetic).unwrap());
        let rows = argument.parse().unwrap_or(1);
        if rest.starts_with(CURSOR_DOWN) {
            shown += &"\n".repeat(rows);
        } else if rest.starts_with(CURSOR_UP) {
            erase(&mut shown, rows);
        }
        shown += &rest[1..];
    }
    shown
}

/// Removes the last rows. A long line takes several.
fn erase(shown: &mut String, mut rows: usize) {
    while rows > 0 && shown.pop().is_some() {
        let line = shown.split_off(shown.rfind('\n').map_or(0, |end| end + 1));
        rows = rows.saturating_sub(line.chars().count().div_ceil(COLUMNS.into()).max(1));
    }
}

/// The order of lines is not compared, because work that runs in parallel is reported as it ends.
fn missing_lines<'a>(sample: &'a str, output: &str) -> Vec<&'a str> {
    let output = normalized(output);
    let lines = sample.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && *line != OMITTED)
        .filter(|line| !output.contains(&normalized(line)))
        .collect()
}

/// Hides what differs between runs: spacing, wrapping, generated names, numbers and their units.
fn normalized(text: &str) -> String {
    static RULES: LazyLock<[(Regex, &str); 4]> = LazyLock::new(|| {
        [
            (r"\s+", " "),
            (
                r"-([b-df-hj-np-tv-xz]{5,}|[a-f]{5,}|[a-z]*[0-9][a-z0-9]*)\b",
                "-#",
            ),
            (
                r"\b[0-9](\w|[.,:][0-9])*( (ms|s|min|h|B|[KMGT]iB|bytes|seconds?|minutes?)\b)?",
                "#",
            ),
            (r"#([ -]#)+", "#"),
        ]
        .map(|(pattern, replacement)| (Regex::new(pattern).unwrap(), replacement))
    });
    let mut text = text.trim().to_owned();
    for (pattern, replacement) in RULES.iter() {
        text = pattern.replace_all(&text, *replacement).into();
    }
    text
}

#[test]
fn a_sample_may_differ_in_numbers_and_spacing_but_not_in_words() {
    let output = "fr/shop-to-west-x7k2p created\nNAME  SITE  AGE\nshop  west  2m3s\nCompleted in\n1 min 5 s.\n";
    let current = "fr/shop-to-west-bcdfg created\n...\nshop west 9s\nCompleted in 40 s.";
    assert_eq!(missing_lines(current, output), [""; 0]);
    for outdated in [
        "fr/shop-to-east-bcdfg created",
        "NAME PHASE AGE",
        "Failed in 40 s.",
    ] {
        assert_eq!(missing_lines(outdated, output), [outdated]);
    }
}

#[test]
fn erased_progress_is_not_part_of_the_output() {
    let drawn = "y\r\nGo on? [y/N] db01 stopping\r\n\x1b[1A\r\x1b[2K\x1b[1B\x1b[1A\x1b[32mCompleted\x1b[0m\r\n";
    assert_eq!(screen(drawn), "Go on? [y/N] y\nCompleted\n");
    let two_rows = "x".repeat(usize::from(COLUMNS) + 1);
    assert_eq!(screen(&format!("kept\n{two_rows}\n\x1b[2A")), "kept\n");
}
