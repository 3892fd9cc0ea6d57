//! Following an operation to its end: redrawn in place on a terminal, a line for each change elsewhere.
//!
//! It polls instead of watching: a watch on an unreachable hub looks like one on which nothing
//! happens, and the user needs to know the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use console::{Term, measure_text_width};
use farshore_common::progress::Timeout;
use farshore_common::{text, words};
use farshore_workloads::board::Work;
use jiff::{SignedDuration, Timestamp};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{Cluster, host};
use crate::exit::{Exit, advise, is_certificate};
use crate::output::{self, Format};
use crate::time;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of one poll, which is several requests in a row.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// So long a state stands before its reason is shown: while things move, reasons only bury the states.
const REASON_DELAY: Duration = Duration::from_secs(5);
/// The reasons on a screen, and the states that leave room for them.
const REASONS_SHOWN: usize = 3;
const STATES_SHOWN: usize = 12;

/// How long to wait. A `--timeout` that was typed counts all time, and its default counts from the last progress.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    length: Duration,
    is_default: bool,
}

impl From<Duration> for Limit {
    fn from(length: Duration) -> Self {
        Self {
            length,
            is_default: false,
        }
    }
}

impl Limit {
    /// The limit of the next wait, after one that has succeeded in this time.
    pub fn after(self, elapsed: Duration) -> Self {
        if self.is_default {
            return self;
        }
        self.length
            .saturating_sub(Duration::from_secs(elapsed.as_secs()))
            .into()
    }

    /// When the wait ends. Both times count from its beginning.
    fn end(self, last_progress: Duration) -> Duration {
        if !self.is_default {
            return self.length;
        }
        let length = self.length.try_into().unwrap_or(SignedDuration::MAX);
        let began = Timestamp::UNIX_EPOCH;
        let deadline = Timeout::new(None, length).deadline(began, Some(began + last_progress));
        deadline.duration_since(began).unsigned_abs()
    }
}

/// Reads a [`Limit`]. Unlike a function, it learns whether the value was typed.
#[derive(Clone)]
pub struct LimitParser;

impl TypedValueParser for LimitParser {
    type Value = Limit;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Limit, clap::Error> {
        time::duration
            .parse_ref(command, arg, value)
            .map(Limit::from)
    }

    fn parse_ref_(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<Limit, clap::Error> {
        Ok(Limit {
            is_default: source == ValueSource::DefaultValue,
            ..self.parse_ref(command, arg, value)?
        })
    }
}

/// Where one thing stands, and what it waits for.
#[derive(Clone)]
pub struct Line {
    state: String,
    pub why: Option<String>,
    last_progress: Option<Timestamp>,
    is_syncing: bool,
}

impl Line {
    /// Keeps a default wait going while any of this work advances.
    pub fn awaiting(mut self, all: impl IntoIterator<Item = Work>) -> Self {
        for work in all {
            self.last_progress = self.last_progress.max(work.last_progress);
            self.is_syncing |= work.is_syncing;
        }
        self
    }

    /// The same for the work of its own object, whose bytes and time left it shows.
    pub fn showing(mut self, object: &impl serde::Serialize) -> Self {
        let work = Work::of(object);
        work.add_to(&mut self.why);
        self.awaiting([work])
    }
}

/// A line of progress.
pub fn line(who: &str, state: &str, why: Option<String>) -> Line {
    Line {
        state: text::line(&format!("{who}  {state}")),
        why: why
            .filter(|why| !why.is_empty())
            .map(|why| text::line(&why)),
        last_progress: None,
        is_syncing: false,
    }
}

impl From<String> for Line {
    fn from(state: String) -> Self {
        Self {
            state: text::line(&state),
            why: None,
            last_progress: None,
            is_syncing: false,
        }
    }
}

impl std::fmt::Display for Line {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.state)?;
        self.why.iter().try_for_each(|why| write!(f, ": {why}"))
    }
}

/// Lines with all their reasons.
pub fn text(lines: impl IntoIterator<Item = Line>) -> String {
    Vec::from_iter(lines.into_iter().map(|line| line.to_string())).join("\n")
}

/// The states together, and the first reasons below them.
fn overview(lines: &[Line]) -> String {
    let reasons = lines
        .iter()
        .filter(|line| line.why.is_some())
        .take(REASONS_SHOWN);
    let reasons: String = reasons
        .map(|line| format!("\n\n{}", line.to_string().trim_start()))
        .collect();
    let mut states: Vec<_> = lines.iter().map(|line| line.state.clone()).collect();
    if !reasons.is_empty() && lines.len() > STATES_SHOWN {
        states.truncate(STATES_SHOWN);
        states.push(format!("({} more)", lines.len() - STATES_SHOWN));
    }
    states.join("\n") + &reasons
}

/// Takes the reasons off states that are new. `since` remembers when each was first seen.
fn hide_new_reasons(lines: &mut [Line], since: &mut BTreeMap<String, Instant>, now: Instant) {
    let before = std::mem::take(since);
    for line in lines {
        let first = before.get(&line.state).copied().unwrap_or(now);
        line.why.take_if(|_| now - first < REASON_DELAY);
        since.insert(line.state.clone(), first);
    }
}

/// The result of one poll.
pub struct Progress<T> {
    /// Where it stands, the most important first.
    pub lines: Vec<Line>,
    /// Its result, once it has ended.
    pub end: Option<T>,
}

/// One poll of the hub, with a timeout.
pub async fn bounded<T>(
    hub: &Cluster,
    poll: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let late =
        || kube::Error::Service(format!("timed out after {} s", POLL_TIMEOUT.as_secs()).into());
    let seen = timeout(POLL_TIMEOUT, poll)
        .await
        .unwrap_or_else(|_| Err(late().into()));
    seen.map_err(|error| hub.failed(error))
}

/// The line to show while a poll that ended with [`Exit::Unreachable`] is retried.
pub fn retrying(hub: &Cluster, error: &anyhow::Error) -> String {
    match is_certificate(error) {
        true => format!("warning: {error}. Retrying."),
        false => format!("The hub ({}) is unreachable. Retrying.", hub.server()),
    }
}

/// Polls until the operation has ended. An unreachable hub is retried until `limit` is over. Where the end
/// was not seen, the error closes with `next`, and its code is [`Exit::Timeout`], [`Exit::Unreachable`] or
/// [`Exit::Interrupted`].
pub async fn until<T>(
    hub: &Cluster,
    limit: impl Into<Limit>,
    next: &str,
    poll: impl AsyncFn() -> anyhow::Result<Progress<T>>,
) -> anyhow::Result<T> {
    let limit: Limit = limit.into();
    let follow = async {
        let began = Instant::now();
        let mut screen = Screen::on(Term::stderr());
        let (mut told, mut since) = (Vec::new(), BTreeMap::new());
        let (mut last_progress, mut allowed) = (None, limit.length);
        loop {
            let seen = bounded(hub, poll()).await;
            // The hub's times are compared only with each other, because this machine's clock may differ.
            let lines = || seen.iter().flat_map(|it| &it.lines);
            let reported = lines().filter_map(|it| it.last_progress).max();
            if reported > last_progress || lines().any(|it| it.is_syncing) {
                (last_progress, allowed) = (reported, limit.end(began.elapsed()));
            }
            let over = began.elapsed() >= allowed;
            let Progress { mut lines, end } = match seen {
                Ok(progress) => progress,
                Err(error) if Exit::of(&error) != Exit::Unreachable => return Err(error),
                Err(error) if over => {
                    return Err(advise(&error, &format!("The outcome is unknown. {next}")));
                }
                Err(error) => Progress {
                    lines: vec![retrying(hub, &error).into()],
                    end: None,
                },
            };
            if !over {
                hide_new_reasons(&mut lines, &mut since, Instant::now());
            }
            match &mut screen {
                // The result says all that the progress did.
                Some(screen) if end.is_some() => screen.draw(""),
                Some(screen) => screen.draw(&format!(
                    "Waiting: {} of {}\n{}",
                    time::short(began.elapsed().as_secs()),
                    time::short(allowed.as_secs()),
                    overview(&lines)
                )),
                None => log(&told, &lines),
            }
            told = lines;
            if let Some(end) = end {
                return Ok(end);
            }
            if over {
                return Err(Exit::Timeout.because(format!(
                    "timed out after {}. {next}",
                    time::short(allowed.as_secs())
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c(), if !host::is_present() => Err(Exit::Interrupted.because(format!("interrupted. {next}"))),
        end = follow => end,
    }
}

/// Reads as soon as the hub answers. The time until then is taken off a `limit` that was typed.
pub async fn first<T>(
    hub: &Cluster,
    limit: &mut Limit,
    next: &str,
    read: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    let poll = async || {
        let (lines, end) = (Vec::new(), Some(read().await?));
        Ok(Progress { lines, end })
    };
    let found = until(hub, *limit, next, poll).await?;
    *limit = limit.after(began.elapsed());
    Ok(found)
}

/// Keeps printing what `show` renders, whenever it changes, until Ctrl-C or until stdout is closed.
pub async fn watch(
    hub: &Cluster,
    format: Format,
    show: impl AsyncFn() -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let mut screen = Screen::on(Term::stdout()).filter(|_| format.is_text());
    let mut shown = String::new();
    let repeat = async {
        loop {
            let (text, answered) = match bounded(hub, show()).await {
                Ok(text) => (text, true),
                Err(error) if Exit::of(&error) == Exit::Unreachable => {
                    (retrying(hub, &error), false)
                }
                Err(error) => return Err(error),
            };
            let now = words::moment(host::clock().now());
            match &mut screen {
                Some(screen) => screen.draw(&format!("{now}\n{text}")),
                None if text == shown => {}
                None if !answered => output::note(&format!("{now} {text}")),
                None if format.is_text() => output::print(&format!("{now}\n{text}\n"))?,
                None if format == Format::Yaml => output::print(&format!("---\n{text}"))?,
                None => output::print(&text)?,
            }
            shown = text;
            sleep(WATCH_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = crate::os::reader_gone() => Ok(()),
        ended = repeat => ended,
    }
}

fn log(before: &[Line], lines: &[Line]) {
    let before = BTreeSet::from_iter(before.iter().map(Line::to_string));
    for line in lines
        .iter()
        .map(Line::to_string)
        .filter(|line| !before.contains(line))
    {
        output::note(&format!("{} {line}", words::moment(host::clock().now())));
    }
}

/// The last rows of a terminal, drawn anew when they change.
pub struct Screen {
    term: Term,
    shown: Vec<String>,
}

impl Screen {
    /// `None` where the cursor cannot be moved.
    pub fn on(term: Term) -> Option<Self> {
        let dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        (term.is_term() && !dumb && !host::is_present()).then(|| Self {
            term,
            shown: Vec::new(),
        })
    }

    /// Replaces what was drawn before.
    pub fn draw(&mut self, text: &str) {
        let (height, width) = self.term.size();
        let lines = visible(
            &output::fitted(text, &self.term),
            height.into(),
            width.into(),
        );
        if lines == self.shown {
            return;
        }
        // A terminal that has gone is no reason to give up the wait.
        let _ = self
            .term
            .clear_last_lines(self.shown.iter().map(|line| rows(line, width.into())).sum());
        if !lines.is_empty() {
            let _ = self.term.write_line(&lines.join("\n"));
        }
        self.shown = lines;
    }
}

/// Rows that a line takes: the terminal itself wraps a long command.
fn rows(line: &str, width: usize) -> usize {
    measure_text_width(line).div_ceil(width.max(1)).max(1)
}

/// The lines that fit: what has scrolled off the top could not be drawn anew.
fn visible(text: &str, height: usize, width: usize) -> Vec<String> {
    let mut used = 0;
    let fitting = text.lines().take_while(|line| {
        used += rows(line, width);
        used + 2 <= height
    });
    let mut lines: Vec<String> = fitting.map(Into::into).collect();
    let hidden = text.lines().count() - lines.len();
    if hidden > 0 {
        lines.push(format!("({hidden} more)"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_shown_when_its_state_has_stood_for_a_while() {
        let (began, mut since) = (Instant::now(), BTreeMap::new());
        let mut at = |seconds, state| {
            let mut lines = [line("db01", state, Some("why".into()))];
            hide_new_reasons(&mut lines, &mut since, began + Duration::from_secs(seconds));
            text(lines)
        };
        assert_eq!(at(0, "Stopping"), "db01  Stopping");
        assert_eq!(at(5, "Stopping"), "db01  Stopping: why");
        assert_eq!(at(6, "Starting"), "db01  Starting");
    }

    #[test]
    fn progress_extends_only_a_timeout_that_was_not_typed() {
        let flag = clap::Arg::new("timeout")
            .long("timeout")
            .default_value("10m");
        let command = clap::Command::new("wait").arg(flag.value_parser(LimitParser));
        for (words, minutes) in [("wait", 70), ("wait --timeout 10m", 10)] {
            let matches = command.clone().get_matches_from(words.split(' '));
            let limit: &Limit = matches.get_one("timeout").unwrap();
            assert_eq!(
                limit.end(Duration::from_hours(1)),
                Duration::from_mins(minutes)
            );
        }
    }

    #[test]
    fn a_thousand_vms_are_drawn_within_a_small_terminal() {
        let lines = visible(&format!("{}\n", "x".repeat(41)).repeat(1000), 10, 40);
        assert_eq!(lines.iter().map(|line| rows(line, 40)).sum::<usize>(), 9);
        assert_eq!(lines.last().unwrap(), "(996 more)");
    }
}
