//! A document as one file that needs nothing else, so it can be saved and printed. maud escapes every value.

use farshore_common::text;
use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::document::{Block, Cell, Document, Style};
use crate::board::Health;

/// The page's only style sheet. A server needs its hash for a Content-Security-Policy.
pub const STYLE: &str = include_str!("report.css");

/// A saved file has no headers, so the page itself forbids scripts and requests.
const POLICY: &str = "default-src 'none'; img-src data:; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";

pub fn render(document: &Document) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                link rel="icon" href="data:,";
                title { (document.title) }
                style { (PreEscaped(STYLE)) }
            }
            body.wide[document.is_wide] { main {
                h1 { (document.title) }
                @for (at, own) in document.blocks.iter().enumerate() { (block(document, at, own)) }
            } }
        }
        "\n"
    };
    // maud leaves bidi overrides, with which a value could read as another.
    text::lines(&page.into_string())
}

fn block(document: &Document, at: usize, block: &Block) -> Markup {
    match block {
        Block::Heading(text) => html! { h2 id=(format!("s{at}")) { (text) } },
        Block::Paragraph(text) => html! { p { (text) } },
        Block::Notice(text) => html! { p.notice { (text) } },
        Block::Note(text) => html! { p.note { (text) } },
        Block::List(items) => html! { ul { @for item in items { li { (item) } } } },
        Block::Contents => contents(document),
        Block::Facts(rows) => html! { table.facts {
            @for (name, value) in rows { tr { th scope="row" { (name) } (cell(value)) } }
        } },
        Block::Table(_, rows) if rows.is_empty() => html! { p { "None found." } },
        Block::Table(columns, rows) => html! { table {
            thead { tr { @for name in columns { th scope="col" { (name) } } } }
            tbody { @for row in rows { tr { @for value in row { (cell(value)) } } } }
        } },
    }
}

fn contents(document: &Document) -> Markup {
    html! { nav aria-label="Contents" { ul {
        @for (at, block) in document.blocks.iter().enumerate() {
            @if let Block::Heading(text) = block { li { a href=(format!("#s{at}")) { (text) } } }
        }
    } } }
}

fn cell(cell: &Cell) -> Markup {
    html! { td {
        @match cell.style {
            Style::Plain => { (cell.text) },
            Style::Time => { span.time { (cell.text) } },
            Style::State(health) => { strong class=(class(health)) { (cell.text) } },
        }
        @for line in &cell.details { " " small { (line) } }
    } }
}

fn class(health: Health) -> &'static str {
    match health {
        Health::Critical => "critical",
        Health::Unknown | Health::Warning => "warning",
        Health::Busy => "busy",
        Health::Ok => "ok",
    }
}
