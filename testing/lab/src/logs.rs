//! The logs of our processes, container by container. All share one program and one subscriber, so a span tells whose an
//! event is. A program that does not install [`layer`], as the simulation, keeps nothing.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use farshore_common::text;
use farshore_runtime::Clock;
use jiff::Timestamp;
use tracing::{Event, Span};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Layer, Registry};

/// Lines that are kept of one life of a container.
pub(crate) const LINES: usize = 5000;

/// Lines with the time at which each was written, oldest first.
pub(crate) type Lines = VecDeque<(Timestamp, String)>;

/// The log of one container.
#[derive(Clone)]
pub(crate) struct Log {
    clock: Clock,
    lives: Arc<Mutex<Lives>>,
}

#[derive(Default)]
struct Lives {
    current: Option<Lines>,
    previous: Option<Lines>,
}

impl Log {
    pub fn new(clock: Clock) -> Self {
        Self {
            clock,
            lives: Arc::default(),
        }
    }

    /// Begins another life of the container: what is logged inside the span belongs to it.
    pub fn begin(&self) -> Span {
        let mut lives = self.lives();
        lives.previous = lives.current.replace(Lines::new());
        let span = tracing::info_span!(parent: None, "container");
        span.with_subscriber(|(id, subscriber)| {
            if let Some(span) = subscriber
                .downcast_ref::<Registry>()
                .and_then(|r| r.span(id))
            {
                span.extensions_mut().insert(self.clone());
            }
        });
        span
    }

    /// Adds a line to the current life.
    pub fn write(&self, text: &str) {
        let now = self.clock.now();
        let mut lives = self.lives();
        let lines = lives.current.get_or_insert_default();
        if lines.len() == LINES {
            lines.pop_front();
        }
        lines.push_back((now, format!("{now:.6} {text}")));
    }

    /// The lines of the current life or of the one before it, if there was one.
    pub fn read(&self, previous: bool) -> Option<Lines> {
        let lives = self.lives();
        if previous {
            lives.previous.clone()
        } else {
            lives.current.clone()
        }
    }

    fn lives(&self) -> MutexGuard<'_, Lives> {
        self.lives.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps what our processes log at level `info` and above, for `kubectl logs`.
pub fn layer() -> impl Layer<Registry> {
    let ours = Targets::new()
        .with_target("farshore", LevelFilter::INFO)
        .with_target("audit", LevelFilter::INFO)
        .with_target("farshore_apiserver", LevelFilter::OFF)
        .with_target("farshore_lab", LevelFilter::OFF)
        .with_target(module_path!(), LevelFilter::INFO);
    Keep.with_filter(ours)
}

/// Formats fields on one line, so that a value can neither forge a log line nor act on a terminal.
pub struct OneLine;

impl<'w> FormatFields<'w> for OneLine {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut line = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut line), fields)?;
        out.write_str(&text::line(&line))
    }
}

struct Keep;

impl Layer<Registry> for Keep {
    fn on_event(&self, event: &Event<'_>, context: Context<'_, Registry>) {
        let mut spans = context.event_scope(event).into_iter().flatten();
        let Some(log) = spans.find_map(|span| span.extensions().get::<Log>().cloned()) else {
            return;
        };
        let about = event.metadata();
        let mut line = format!("{:>5} {}: ", about.level(), about.target());
        if OneLine.format_fields(Writer::new(&mut line), event).is_ok() {
            log.write(&line);
        }
    }
}
