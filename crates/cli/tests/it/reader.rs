//! Runs the code blocks of the manual's pages.

use crate::terminal::{Terminal, blocks, on_tty, page, says};

/// The `sh` blocks and complete manifests of some pages. A test takes each once.
pub struct Reader<'a> {
    terminal: &'a Terminal,
    left: Vec<String>,
}

impl<'a> Reader<'a> {
    /// `page.md#Heading` selects the text from that heading to the next one of the second level.
    pub fn of(terminal: &'a Terminal, pages: &[&str]) -> Self {
        let text = String::from_iter(pages.iter().map(|path| match path.split_once('#') {
            None => page(path),
            Some((file, heading)) => {
                let text = page(file);
                let (_, rest) = text.split_once(&format!("# {heading}\n")).expect(path);
                rest.split("\n## ").next().unwrap().to_owned()
            }
        }));
        let left = blocks(&text).into_iter().filter_map(command).collect();
        Self { terminal, left }
    }

    /// Leaves the blocks of these pages or sections to another test.
    pub fn without(mut self, pages: &[&str]) -> Self {
        let others = Self::of(self.terminal, pages).left;
        self.left.retain(|block| !others.contains(block));
        self
    }

    /// The first remaining block with these words.
    #[track_caller]
    pub fn take(&mut self, words: &str) -> String {
        let place = self.left.iter().position(|block| block.contains(words));
        self.left.remove(place.expect(words))
    }

    /// Runs a block, which must succeed and print each of `printed`.
    #[track_caller]
    pub fn follow(&mut self, words: &str, printed: &[&str]) -> String {
        let out = self.terminal.does(&self.take(words));
        says(&out, printed);
        out
    }

    /// As [`Self::follow`], on a terminal where the user answers yes.
    #[track_caller]
    pub fn confirm(&mut self, words: &str, printed: &[&str]) {
        let command = on_tty(100, "y", &self.take(words));
        says(&self.terminal.does(&command), printed);
    }

    #[track_caller]
    pub fn finish(self) {
        assert_eq!(self.left, [""; 0], "these blocks were not run");
    }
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
