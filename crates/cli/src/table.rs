//! Columns as kubectl prints them. Where a terminal is too narrow for them, each row becomes a block: nothing is cut.

use console::{Term, measure_text_width};
use farshore_common::text;

/// A cell of what may not be known.
pub fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

/// A table for stdout. `header` has a word for each column; cells beyond them are left out.
pub fn table(header: &str, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let width = Term::stdout()
        .size_checked()
        .map_or(usize::MAX, |(_, columns)| columns.into());
    fitted(header, Vec::from_iter(rows), width)
}

fn fitted(header: &str, rows: Vec<Vec<String>>, width: usize) -> String {
    let header: Vec<String> = header.split(' ').map(Into::into).collect();
    let escaped = |row: Vec<String>| Vec::from_iter(row.iter().map(|cell| text::line(cell)));
    let rows = Vec::from_iter(rows.into_iter().map(escaped));
    let all = std::iter::once(&header).chain(&rows);
    let lines = aligned(
        all.map(|row| row.iter().take(header.len()).cloned().collect())
            .collect(),
    );
    if rows.is_empty() || lines.iter().all(|line| measure_text_width(line) <= width) {
        return lines.join("\n");
    }
    let blocks = rows.into_iter().map(|row| {
        let pairs = header
            .iter()
            .zip(row)
            .map(|(name, value)| vec![name.clone(), value]);
        aligned(pairs.collect()).join("\n")
    });
    blocks.collect::<Vec<_>>().join("\n\n")
}

fn aligned(rows: Vec<Vec<String>>) -> Vec<String> {
    let mut lines = vec![String::new(); rows.len()];
    for column in 0..rows.first().map_or(0, Vec::len) {
        let cells = rows
            .iter()
            .map(|row| row.get(column).map_or("", String::as_str));
        let width = cells.clone().map(measure_text_width).max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &format!("{cell:width$}  ");
        }
    }
    lines.iter().map(|line| line.trim_end().into()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_stays_in_its_row_and_column() {
        let rows = vec![vec!["a\nb\t\x1b[2J".into(), "Failed".into()]];
        let expected = "REASON           STATE\na\\nb\\t\\u001b[2J  Failed";
        assert_eq!(fitted("REASON STATE", rows, 80), expected);
    }

    #[test]
    fn rows_that_do_not_fit_become_blocks() {
        let at = |width| {
            fitted(
                "VM PHASE",
                vec![vec!["shop/db01".into(), "Running".into(), "more".into()]],
                width,
            )
        };
        assert_eq!(at(18), "VM         PHASE\nshop/db01  Running");
        assert_eq!(at(17), "VM     shop/db01\nPHASE  Running");
    }
}
