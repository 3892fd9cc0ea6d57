//! Runs the code blocks of the manual's pages, and checks the output that the pages show.

use crate::sample::{COLUMNS, Sample};
use crate::terminal::{Terminal, blocks, on_tty, page, says};

/// The `sh` blocks and complete manifests of some pages. A test takes each once.
pub struct Reader<'a> {
    terminal: &'a Terminal,
    left: Vec<Step>,
    /// The commands that were taken, with the samples that have not been compared yet.
    unchecked: Vec<(String, Sample)>,
    outdated: Vec<String>,
}

/// A command, and the `text` block after it.
struct Step {
    command: String,
    sample: Option<Sample>,
}

impl<'a> Reader<'a> {
    /// `page.md#Heading` selects the text from that heading to the next one of the second level.
    pub fn of(terminal: &'a Terminal, pages: &[&str]) -> Self {
        Self {
            terminal,
            left: pages.iter().copied().flat_map(steps).collect(),
            unchecked: Vec::new(),
            outdated: Vec::new(),
        }
    }

    /// Leaves the blocks of these pages or sections to another test.
    pub fn without(mut self, pages: &[&str]) -> Self {
        for other in pages.iter().copied().flat_map(steps) {
            self.left.retain(|step| step.command != other.command);
        }
        self
    }

    /// Compares no output, for a lab in another state than the pages assume.
    pub fn without_samples(mut self) -> Self {
        for step in &mut self.left {
            step.sample = None;
        }
        self
    }

    /// The first remaining block with these words. If the page shows its output, pass the real one to [`Self::printed`].
    #[track_caller]
    pub fn take(&mut self, words: &str) -> String {
        let place = self.left.iter().position(|it| it.command.contains(words));
        let Step { command, sample } = self.left.remove(place.expect(words));
        if let Some(sample) = sample {
            self.unchecked.push((command.clone(), sample));
        }
        command
    }

    /// Compares the output of a block that was taken with what the page shows. [`Self::finish`] reports the result.
    pub fn printed(&mut self, command: &str, output: &str) {
        if let Some(place) = self.sample_of(command) {
            let (_, sample) = self.unchecked.remove(place);
            self.outdated.extend(sample.check(output));
        }
    }

    fn sample_of(&self, command: &str) -> Option<usize> {
        self.unchecked.iter().position(|(it, _)| it == command)
    }

    /// Runs a block, which must succeed and print each of `printed`.
    #[track_caller]
    pub fn follow(&mut self, words: &str, printed: &[&str]) -> String {
        let command = self.take(words);
        let out = match self.sample_of(&command) {
            // A page shows both streams in the order in which a terminal does.
            Some(_) => self.terminal.does(&format!("exec 2>&1\n{command}")),
            None => self.terminal.does(&command),
        };
        self.printed(&command, &out);
        says(&out, printed);
        out
    }

    /// As [`Self::follow`], on a terminal where the user answers yes.
    #[track_caller]
    pub fn confirm(&mut self, words: &str, printed: &[&str]) {
        let command = self.take(words);
        let out = self.terminal.does(&on_tty(COLUMNS, "y", &command));
        self.printed(&command, &out);
        says(&out, printed);
    }

    /// Fails unless every block was run, and every sample is current.
    #[track_caller]
    pub fn finish(self) {
        assert!(
            self.outdated.is_empty(),
            "{}\nTo replace the samples, run this test with UPDATE_DOCS=1.",
            self.outdated.join("\n")
        );
        let left = Vec::from_iter(self.left.iter().map(|step| &*step.command));
        assert_eq!(left, [""; 0], "these blocks were not run");
        let unchecked = Vec::from_iter(self.unchecked.iter().map(|(command, _)| &**command));
        assert_eq!(unchecked, [""; 0], "their output was not compared");
    }
}

/// The steps of `page.md` or of `page.md#Heading`.
fn steps(path: &str) -> Vec<Step> {
    let (file, heading) = path.split_once('#').unwrap_or((path, ""));
    let text = page(file);
    let (first, section) = if heading.is_empty() {
        (0, &*text)
    } else {
        let (before, rest) = text.split_once(&format!("# {heading}\n")).expect(path);
        (blocks(before).len(), rest.split("\n## ").next().unwrap())
    };
    let mut steps = Vec::<Step>::new();
    for (index, block) in (first..).zip(blocks(section)) {
        if let Some(text) = block.strip_prefix("text\n") {
            let Some(Step {
                sample: sample @ None,
                ..
            }) = steps.last_mut()
            else {
                panic!("{path} shows output without a command:\n{text}");
            };
            *sample = Some(Sample {
                page: file.into(),
                index,
                text: text.into(),
            });
        } else if let Some(command) = command(block) {
            steps.push(Step {
                command,
                sample: None,
            });
        }
    }
    steps
}

/// The shell command for a block. kubectl's `-w` is dropped, because a watch never ends.
fn command(block: &str) -> Option<String> {
    // In a list, the block is indented like its closing fence.
    let (_, indent) = block.rsplit_once('\n')?;
    let block = block.replace(&format!("\n{indent}"), "\n");
    match block.split_once('\n')? {
        ("sh", lines) => Some(
            lines
                .replace("cargo run --", "farshore")
                .replace("target/debug/", "")
                .replace(" -w\n", "\n"),
        ),
        ("yaml", manifest) if manifest.starts_with("apiVersion") => {
            Some(format!("kubectl apply -f - <<'EOF'\n{manifest}EOF"))
        }
        _ => None,
    }
}
