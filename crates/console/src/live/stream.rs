//! A board as server-sent events: all of it first, then the rows that change.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use farshore_common::object::text;
use farshore_runtime::Clock;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use serde_json::{Value, json};

use super::{Snapshot, View};
use crate::login::Caller;
use farshore_workloads::board::Board;
use farshore_workloads::offers::Offers;

/// A quiet stream says this often that it is there: for proxies, and for the page to notice a dead connection.
const ALIVE: Duration = Duration::from_secs(15);

/// The JSON of each row, by collection and id.
#[derive(Default)]
pub struct Rows(BTreeMap<String, BTreeMap<String, String>>);

impl Rows {
    pub fn of(board: &Board, offers: &Offers) -> Self {
        let collections = [json!(board), json!(offers)].into_iter().flat_map(|part| {
            serde_json::from_value::<BTreeMap<String, Vec<Value>>>(part).unwrap_or_default()
        });
        let by_id = |rows: Vec<Value>| {
            rows.iter()
                .map(|row| (text(&row["id"]).to_owned(), row.to_string()))
                .collect()
        };
        Self(
            collections
                .map(|(name, rows)| (name, by_id(rows)))
                .collect(),
        )
    }

    /// `"put":{…},"removed":{…}`, each with a list for each collection in which there is something to tell.
    fn since(&self, before: &Self) -> Option<String> {
        let (mut put, mut removed, none) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (name, rows) in &self.0 {
            let old = before.0.get(name).unwrap_or(&none);
            let new: Vec<&str> = rows
                .iter()
                .filter(|(id, row)| old.get(*id) != Some(row))
                .map(|(_, row)| row.as_str())
                .collect();
            let gone: Vec<&String> = old.keys().filter(|id| !rows.contains_key(*id)).collect();
            put.extend((!new.is_empty()).then(|| format!(r#""{name}":[{}]"#, new.join(","))));
            removed.extend((!gone.is_empty()).then_some((name, gone)));
        }
        (!put.is_empty() || !removed.is_empty()).then(|| {
            format!(
                r#""put":{{{}}},"removed":{}"#,
                put.join(","),
                json!(removed)
            )
        })
    }
}

struct Reader {
    caller: Caller,
    view: View,
    clock: Clock,
    sent: Option<Arc<Snapshot>>,
    packer: Option<GzEncoder<Vec<u8>>>,
}

/// A slow reader skips boards; nothing is queued for it.
pub fn respond(caller: Caller, mut view: View, clock: Clock, gzip: bool) -> Response {
    view.mark_changed();
    let packer = gzip.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
    let reader = Reader {
        caller,
        view,
        clock,
        sent: None,
        packer,
    };
    let events = futures::stream::unfold(reader, async |mut reader| {
        let event = reader.next().await?;
        Some((Ok::<_, Infallible>(reader.pack(event)?), reader))
    });
    let headers = [
        (CONTENT_TYPE.as_str(), "text/event-stream"),
        ("x-accel-buffering", "no"),
    ];
    let encoding = gzip.then_some([(CONTENT_ENCODING, "gzip")]);
    (headers, encoding, Body::from_stream(events)).into_response()
}

impl Reader {
    async fn next(&mut self) -> Option<String> {
        let mut quiet = std::pin::pin!(tokio::time::sleep(ALIVE));
        loop {
            tokio::select! {
                biased;
                () = self.caller.lapsed() => return None,
                () = &mut quiet => return Some("event: alive\ndata: {}\n\n".into()),
                changed = self.view.changed() => changed.ok()?,
            }
            let Some(new) = self.view.borrow_and_update().clone() else {
                continue;
            };
            let old = self.sent.replace(new.clone());
            let rows = new
                .rows
                .since(old.as_ref().map_or(&Rows::default(), |old| &old.rows));
            if rows.is_some()
                || old
                    .as_ref()
                    .is_none_or(|old| old.objects.engines != new.objects.engines)
            {
                let rows = rows.unwrap_or(r#""put":{},"removed":{}"#.into());
                let (whole, now, engines) =
                    (old.is_none(), self.clock.now(), json!(new.objects.engines));
                return Some(format!(
                    "event: board\ndata: {{\"whole\":{whole},\"now\":\"{now}\",\"engines\":{engines},{rows}}}\n\n"
                ));
            }
        }
    }

    fn pack(&mut self, event: String) -> Option<Vec<u8>> {
        let Some(packer) = &mut self.packer else {
            return Some(event.into());
        };
        packer
            .write_all(event.as_bytes())
            .and_then(|()| packer.flush())
            .ok()?;
        Some(std::mem::take(packer.get_mut()))
    }
}
