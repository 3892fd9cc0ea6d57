//! The board of each user, kept current. All pages and requests with one token share its watches; no two tokens do, so
//! nobody is shown what another may see.

mod cache;
pub mod stream;
mod watch_set;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::object::items;
use farshore_runtime::Clock;
use farshore_runtime::frame::lock;
use futures::StreamExt;
use http::StatusCode;
use stream::Rows;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use watch_set::WatchSet;

use crate::Console;
use crate::error::{ApiError, Result};
use crate::hub::Hub;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::board::{self, Board, HubObjects};
use farshore_workloads::offers::Offers;

/// Interval of the check whether the hub is reachable, still accepts the token, and which engines it has.
const HEARTBEAT: Duration = Duration::from_secs(4);
/// Changes are gathered for so long, and at least four times as long as the last board took to make.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// Watches outlive their last reader by so much, for the next page or request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Views of one user, and of all: each holds a copy of what it watches.
const LIMIT: (usize, usize) = (12, 64);

/// A board, with its rows as they are sent.
pub struct Snapshot {
    pub board: Board,
    pub offers: Offers,
    /// What the board was made of.
    pub objects: HubObjects,
    rows: Rows,
}

/// None until all is listed once. It is closed when the hub no longer takes the token.
pub type View = watch::Receiver<Option<Arc<Snapshot>>>;

/// A token's fingerprint, and where it looks.
type Key = (Vec<u8>, BTreeSet<String>);

struct Entry {
    user: Arc<str>,
    boards: watch::Sender<Option<Arc<Snapshot>>>,
    used: Instant,
    task: tokio::task::AbortHandle,
}

#[derive(Default)]
pub struct Live(Mutex<BTreeMap<Key, Entry>>);

impl Live {
    pub fn count(&self) -> usize {
        lock(&self.0).len()
    }
}

impl Console {
    pub fn view(self: &Arc<Self>, hub: &Hub, namespaces: BTreeSet<String>) -> Result<View> {
        let (mut all, key) = (lock(&self.live.0), (hub.fingerprint.clone(), namespaces));
        if let Some(entry) = all.get_mut(&key) {
            entry.used = Instant::now();
            return Ok(entry.boards.subscribe());
        }
        let is_full = |all: &BTreeMap<Key, Entry>| {
            all.len() >= LIMIT.1
                || all.values().filter(|entry| entry.user == hub.user).count() >= LIMIT.0
        };
        if is_full(&all) {
            // Anybody with a token can open a view, and one that shows nothing must not keep out one that would.
            let shows_nothing = |entry: &Entry| {
                entry.boards.borrow().as_ref().is_some_and(|last| {
                    last.board.subjects().is_empty()
                        && last.board.operations.is_empty()
                        && last.board.plans.is_empty()
                })
            };
            let idle = all.extract_if(.., |_, entry| {
                entry.boards.is_closed() || shows_nothing(entry)
            });
            idle.for_each(|(_, entry)| entry.task.abort());
        }
        if is_full(&all) {
            let message = format!(
                "Too many open views: the limit is {} per user and {} in total. Close a page, or use kubectl.",
                LIMIT.0, LIMIT.1
            );
            return Err(ApiError::unavailable(message));
        }
        let (boards, view) = watch::channel(None);
        let (console, hub, user, own, published) = (
            self.clone(),
            hub.clone(),
            hub.user.clone(),
            key.clone(),
            boards.clone(),
        );
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                () = publish(&hub, own.1.clone(), &console.clock, &published) => drop(lock(&console.live.0).remove(&own)),
                () = console.live.abandoned(&own) => {}
            }
        });
        all.insert(
            key,
            Entry {
                user,
                boards,
                used: Instant::now(),
                task: task.abort_handle(),
            },
        );
        Ok(view)
    }
}

impl Live {
    /// Resolves when nobody has looked at a view for long, and it is removed.
    async fn abandoned(&self, key: &Key) {
        loop {
            sleep(HEARTBEAT).await;
            let mut all = lock(&self.0);
            match all.get_mut(key) {
                Some(entry) if !entry.boards.is_closed() => entry.used = Instant::now(),
                Some(entry) if entry.used.elapsed() < IDLE_TIMEOUT => {}
                _ => return drop(all.remove(key)),
            }
        }
    }
}

/// The first whole board of a view, or the one that it has now.
pub async fn current(view: &mut View) -> Result<Arc<Snapshot>> {
    let snapshot = view
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|found| found.clone());
    snapshot.ok_or_else(|| ApiError::logged_out("The hub rejects this token. Log in again."))
}

/// The engines that the hub has, if it answers and takes the token.
async fn heartbeat(hub: &Hub) -> Result<Vec<Engine>> {
    hub.who().await?;
    let groups = hub.read("/apis").await?;
    let served = || items(&groups["groups"]).flat_map(|group| items(&group["versions"]));
    let is_served =
        |engine: &Engine| served().any(|version| version["groupVersion"] == engine.api_version());
    Ok(Engine::ALL.into_iter().filter(is_served).collect())
}

/// Publishes boards until the hub refuses the token.
async fn publish(
    hub: &Hub,
    namespaces: BTreeSet<String>,
    clock: &Clock,
    boards: &watch::Sender<Option<Arc<Snapshot>>>,
) {
    let mut watch_set = WatchSet::new(hub.client.clone(), namespaces);
    let beat = |pause| async move {
        sleep(pause).await;
        Some((heartbeat(hub).await, HEARTBEAT))
    };
    let mut heartbeats = futures::stream::unfold(Duration::ZERO, beat).boxed();
    let (mut changed, mut earliest) = (false, Instant::now());
    loop {
        tokio::select! {
            biased;
            Some(answer) = heartbeats.next() => {
                let outage = match answer {
                    Ok(engines) => {
                        engines.into_iter().for_each(|engine| watch_set.install(engine));
                        None
                    }
                    Err(error) if error.is(StatusCode::UNAUTHORIZED) => return,
                    Err(error) => Some(error.message),
                };
                changed |= std::mem::replace(&mut watch_set.outage, outage) != watch_set.outage;
                // A Lease runs out without anything being written.
                let components = board::components(&watch_set.objects(clock.now()), clock.now());
                changed |= boards.borrow().as_ref().is_none_or(|last| last.board.components != components);
            }
            () = sleep_until(earliest), if changed && watch_set.is_loaded() => {
                let (begun, objects) = (Instant::now(), watch_set.objects(clock.now()));
                let board = Board::of(&objects, clock.now());
                let offers = Offers::new(&objects, &board);
                boards.send_replace(Some(Arc::new(Snapshot { rows: Rows::of(&board, &offers), objects, board, offers })));
                (changed, earliest) = (false, Instant::now() + DEBOUNCE.max(begun.elapsed() * 4));
            }
            changes = watch_set.listen() => changed |= changes,
        }
    }
}
