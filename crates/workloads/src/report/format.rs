//! The three forms of a report.

use std::str::FromStr;

use farshore_common::text;

use super::model::PeriodReport;
use super::{csv, html, pages};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Html,
    Json,
    Csv,
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Html, Self::Json, Self::Csv];

    /// How a user asks for it. That is also the extension of its file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Html => "html",
            Self::Json => "json",
            Self::Csv => "csv",
        }
    }

    pub fn media_type(self) -> &'static str {
        match self {
            Self::Html => "text/html",
            Self::Json => "application/json",
            Self::Csv => "text/csv",
        }
    }

    /// The whole file, which ends with a line feed.
    pub fn render(self, report: &PeriodReport) -> String {
        match self {
            Self::Html => html::render(&pages::period::document(report)),
            Self::Json => text::lines(&format!("{:#}\n", serde_json::json!(report))),
            Self::Csv => csv::render(report),
        }
    }
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|it| it.name() == name);
        found.ok_or("expected html, json or csv")
    }
}
