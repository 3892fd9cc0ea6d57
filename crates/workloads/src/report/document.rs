//! What a page has, without any markup: headings, paragraphs and tables of plain text.

use farshore_common::words::moment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::board::{Health, Verdict};

/// A page.
#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    pub(super) title: String,
    pub(super) blocks: Vec<Block>,
    /// Whether its tables need a landscape sheet.
    pub(super) is_wide: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Block {
    Heading(String),
    Paragraph(String),
    Notice(String),
    Note(String),
    List(Vec<String>),
    /// Links to the headings.
    Contents,
    Facts(Vec<(String, Cell)>),
    Table(Vec<&'static str>, Vec<Vec<Cell>>),
}

/// A value in a table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cell {
    pub(super) text: String,
    pub(super) style: Style,
    /// Further lines, in smaller type.
    pub(super) details: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Style {
    #[default]
    Plain,
    Time,
    State(Health),
}

impl Cell {
    pub fn new(text: impl ToString) -> Self {
        Self {
            text: text.to_string(),
            ..Self::default()
        }
    }

    /// A word in the colour of a health. The word must be enough on paper.
    pub fn state(health: Health, text: impl ToString) -> Self {
        Self {
            style: Style::State(health),
            ..Self::new(text)
        }
    }

    /// Adds a line, unless it is absent or empty.
    pub fn detail(mut self, line: impl Into<Option<String>>) -> Self {
        self.details.extend(line.into().filter(|it| !it.is_empty()));
        self
    }

    pub(super) fn verdict(verdict: &Verdict) -> Self {
        Self::state(verdict.health, &verdict.state).detail(verdict.message.clone())
    }

    /// A dash if there is no value.
    pub(super) fn optional(value: Option<impl ToString>) -> Self {
        value.map_or(Self::new("–"), Self::new)
    }

    pub(super) fn time(time: Option<&Time>) -> Self {
        Self {
            style: Style::Time,
            ..Self::optional(time.map(|it| moment(it.0)))
        }
    }

    pub(super) fn measured(seconds: Option<i64>) -> Self {
        Self::new(seconds.map_or("not measured".into(), duration))
    }
}

/// Exact, because it is compared with a target: `42 s`, or `1 h 0 min 5 s`.
pub(super) fn duration(seconds: i64) -> String {
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        _ if seconds < 600 => format!("{seconds} s"),
        (0, minutes, 0) => format!("{minutes} min"),
        (0, minutes, rest) => format!("{minutes} min {rest} s"),
        (hours, 0, 0) => format!("{hours} h"),
        (hours, minutes, rest) => format!("{hours} h {minutes} min {rest} s"),
    }
}

impl Document {
    pub fn new(title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            blocks: Vec::new(),
            is_wide: false,
        }
    }

    pub fn heading(&mut self, text: impl Into<String>) {
        self.blocks.push(Block::Heading(text.into()));
    }

    pub fn paragraph(&mut self, text: impl Into<String>) {
        self.blocks.push(Block::Paragraph(text.into()));
    }

    /// A paragraph that no reader may miss.
    pub(super) fn notice(&mut self, text: impl Into<String>) {
        self.blocks.push(Block::Notice(text.into()));
    }

    /// A paragraph that explains a table.
    pub(super) fn note(&mut self, text: impl Into<String>) {
        self.blocks.push(Block::Note(text.into()));
    }

    pub fn list(&mut self, items: impl IntoIterator<Item = impl ToString>) {
        let items = items.into_iter().map(|it| it.to_string());
        self.blocks.push(Block::List(items.collect()));
    }

    /// A table with a name and a value in each row.
    pub(super) fn facts(&mut self, rows: impl IntoIterator<Item = (impl Into<String>, Cell)>) {
        let rows = rows.into_iter().map(|(name, cell)| (name.into(), cell));
        self.blocks.push(Block::Facts(rows.collect()));
    }

    pub fn table<const N: usize>(
        &mut self,
        columns: [&'static str; N],
        rows: impl IntoIterator<Item = [Cell; N]>,
    ) {
        let rows = rows.into_iter().map(Vec::from).collect();
        self.blocks.push(Block::Table(columns.into(), rows));
    }
}
