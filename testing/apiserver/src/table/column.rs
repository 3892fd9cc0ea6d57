//! How a column of a built-in kind is made.

use jiff::Timestamp;
use serde_json::Value;

use super::age::since;
use super::fields::{field, join, labels, list, selector};
use super::{AGE, Column, Source, name_column};

type Cell = fn(&Value, Timestamp) -> Value;

/// The age of an object.
pub(super) fn age_column() -> Column {
    text("Age", AGE, |o, now| {
        since(&o["metadata"]["creationTimestamp"], now).into()
    })
}

pub(super) fn column(name: &str, kind: &str, description: &str, cell: Cell) -> Column {
    Column {
        name: name.to_string(),
        kind: kind.to_string(),
        format: String::new(),
        description: description.to_string(),
        priority: 0,
        source: Source::Builtin(cell),
    }
}

pub(super) fn text(name: &str, description: &str, cell: Cell) -> Column {
    column(name, "string", description, cell)
}

pub(super) fn number(name: &str, description: &str, cell: Cell) -> Column {
    column(name, "integer", description, cell)
}

pub(super) fn flag(name: &str, description: &str, cell: Cell) -> Column {
    column(name, "boolean", description, cell)
}

/// The name first, the age last.
pub(super) fn named<const N: usize>(between: [Column; N]) -> Vec<Column> {
    let mut columns = vec![name_column()];
    columns.extend(between);
    columns.push(age_column());
    columns
}

pub(super) fn wide<const N: usize>(columns: [Column; N]) -> [Column; N] {
    columns.map(|column| Column {
        priority: 1,
        ..column
    })
}

pub(super) fn created_at(kind: &str) -> Column {
    column("Created At", kind, AGE, |o, _| {
        field(o, "/metadata/creationTimestamp")
    })
}

/// Containers, images and selector of a kind with a pod template.
pub(super) fn template() -> [Column; 3] {
    wide([
        text("Containers", "Containers of the template.", |o, _| {
            join(list(o, "/spec/template/spec/containers"), "/name").into()
        }),
        text("Images", "Images of the template.", |o, _| {
            join(list(o, "/spec/template/spec/containers"), "/image").into()
        }),
        text("Selector", "Pods that it governs.", |o, _| {
            match o.pointer("/spec/selector/matchLabels") {
                None if o.pointer("/spec/selector/matchExpressions").is_none() => {
                    labels(o, "/spec/selector").into()
                }
                _ => selector(o, "/spec/selector").into(),
            }
        }),
    ])
}
