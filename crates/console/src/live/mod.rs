//! The board of each user, kept current. All pages and requests with one token share its watches; no two tokens do, so
//! nobody is shown what another may see.

mod library;
mod shelf;
mod sources;
pub mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::object::items;
use farshore_runtime::Clock;
use farshore_runtime::frame::lock;
use futures::StreamExt;
use http::StatusCode;
use library::Library;
use stream::Rows;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::Console;
use crate::board::rows::Engine;
use crate::board::{self, Board};
use crate::hub::Hub;
use crate::problem::{Problem, Result};

/// Time between two questions to the hub: whether it is there, still takes the token, and which engines it has.
const PULSE: Duration = Duration::from_secs(4);
/// Changes are gathered for so long, and at least four times as long as the last board took to make.
const GATHER: Duration = Duration::from_millis(200);
/// Watches outlive their last reader by so much, for the next page or request.
const LINGER: Duration = Duration::from_secs(60);
/// Views of one user, and of all: each holds a copy of what it watches.
const MOST: (usize, usize) = (12, 64);

/// A board, with its rows as they are sent.
pub struct Snapshot {
    pub board: Board,
    pub engines: Vec<Engine>,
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
            all.len() >= MOST.1
                || all.values().filter(|entry| entry.user == hub.user).count() >= MOST.0
        };
        if is_full(&all) {
            // Anybody with a token can open a view, and one that shows nothing must not keep out one that would.
            let shows_nothing = |entry: &Entry| {
                entry.boards.borrow().as_ref().is_some_and(|last| {
                    last.board.subjects().is_empty() && last.board.operations.is_empty()
                })
            };
            let idle = all.extract_if(.., |_, entry| {
                entry.boards.is_closed() || shows_nothing(entry)
            });
            idle.for_each(|(_, entry)| entry.task.abort());
        }
        if is_full(&all) {
            let message = format!(
                "The console watches the hub for {} tokens of a user and {} in all. Close a page, or use kubectl.",
                MOST.0, MOST.1
            );
            return Err(Problem::unavailable(message));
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
                () = keep(&hub, own.1.clone(), &console.clock, &published) => drop(lock(&console.live.0).remove(&own)),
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
            sleep(PULSE).await;
            let mut all = lock(&self.0);
            match all.get_mut(key) {
                Some(entry) if !entry.boards.is_closed() => entry.used = Instant::now(),
                Some(entry) if entry.used.elapsed() < LINGER => {}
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
    snapshot
        .ok_or_else(|| Problem::logged_out("The hub no longer accepts this token. Log in again."))
}

/// The engines that the hub has, if it answers and takes the token.
async fn pulse(hub: &Hub) -> Result<Vec<Engine>> {
    hub.who().await?;
    let groups = hub.read("/apis").await?;
    let served = || items(&groups["groups"]).flat_map(|group| items(&group["versions"]));
    let is_served =
        |engine: &Engine| served().any(|version| version["groupVersion"] == engine.api_version());
    Ok([Engine::SiteRecovery, Engine::Testudo, Engine::Ramen]
        .into_iter()
        .filter(is_served)
        .collect())
}

/// Publishes boards until the hub refuses the token.
async fn keep(
    hub: &Hub,
    namespaces: BTreeSet<String>,
    clock: &Clock,
    boards: &watch::Sender<Option<Arc<Snapshot>>>,
) {
    let mut library = Library::new(hub.client.clone(), namespaces);
    let beat = |pause| async move {
        sleep(pause).await;
        Some((pulse(hub).await, PULSE))
    };
    let mut pulses = futures::stream::unfold(Duration::ZERO, beat).boxed();
    let (mut changed, mut earliest) = (false, Instant::now());
    loop {
        tokio::select! {
            biased;
            Some(answer) = pulses.next() => {
                let silence = match answer {
                    Ok(engines) => {
                        engines.into_iter().for_each(|engine| library.install(engine));
                        None
                    }
                    Err(problem) if problem.is(StatusCode::UNAUTHORIZED) => return,
                    Err(problem) => Some(problem.message),
                };
                changed |= std::mem::replace(&mut library.silence, silence) != library.silence;
                // A Lease runs out without anything being written.
                let components = board::components(&library.world(clock.now()), clock.now());
                changed |= boards.borrow().as_ref().is_none_or(|last| last.board.components != components);
            }
            () = sleep_until(earliest), if changed && library.is_loaded() => {
                let (begun, world) = (Instant::now(), library.world(clock.now()));
                let board = Board::of(&world, clock.now());
                boards.send_replace(Some(Arc::new(Snapshot { rows: Rows::of(&board), engines: world.engines, board })));
                (changed, earliest) = (false, Instant::now() + GATHER.max(begun.elapsed() * 4));
            }
            news = library.listen() => changed |= news,
        }
    }
}
