//! `pgctl events`.

use std::time::Duration;

use farshore_common::words;
use farshore_site_recovery_api::{ProtectionGroup, RPOEvent};

use crate::cluster::name;
use crate::commands::session::Session;
use crate::table::cell;
use crate::time;

#[derive(clap::Args)]
pub struct Events {
    /// Show only the events of this group
    #[arg(value_parser = name)]
    group: Option<String>,
    /// Show only events newer than this, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = time::ago)]
    since: Option<Duration>,
}

impl Events {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let mut events: Vec<RPOEvent> = session.list().await?;
        if let Some(group) = &self.group {
            events.retain(|event| event.spec.protection_group == *group);
            if events.is_empty() {
                // A misspelt name must not look like a quiet night.
                session.get::<ProtectionGroup>(group).await?;
            }
        }
        events.retain(|event| {
            self.since
                .is_none_or(|since| time::since(event.spec.timestamp.0) < since.as_secs())
        });
        events.sort_by_key(|event| event.spec.timestamp.0);
        session.print_table(
            &events,
            "TIME GROUP EVENT STATUS RPO | MESSAGE",
            |RPOEvent { spec, .. }| {
                vec![
                    words::moment(spec.timestamp.0),
                    spec.protection_group.clone(),
                    spec.event_type.to_string(),
                    spec.new_status.to_string(),
                    cell(spec.current_rpo_seconds.map(|s| format!("{s}s"))),
                    spec.message.clone(),
                ]
            },
        )
    }
}
