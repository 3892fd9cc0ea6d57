//! Following a page of the documentation.

use crate::terminal::{Terminal, blocks, page, says};

/// Somebody who follows a page: types its `sh` blocks and applies its `yaml` blocks.
pub struct Reader<'a> {
    terminal: &'a Terminal,
    /// The blocks that were not taken yet.
    pub left: Vec<String>,
}

impl<'a> Reader<'a> {
    pub fn of(terminal: &'a Terminal, path: &str) -> Self {
        let command = |block: &str| match block.split_once('\n')? {
            ("sh", lines) => Some(lines.replace("cargo run --release --", "farshore")),
            ("yaml", manifest) => Some(format!("kubectl apply -f - <<'EOF'\n{manifest}EOF")),
            _ => None,
        };
        let left = blocks(&page(path))
            .into_iter()
            .filter_map(command)
            .collect();
        Self { terminal, left }
    }

    /// The first block with these words that was not taken yet.
    #[track_caller]
    pub fn take(&mut self, words: &str) -> String {
        let place = self.left.iter().position(|block| block.contains(words));
        self.left.remove(place.expect(words))
    }

    #[track_caller]
    pub fn follow(&mut self, words: &str, printed: &[&str]) {
        says(&self.terminal.does(&self.take(words)), printed);
    }
}
