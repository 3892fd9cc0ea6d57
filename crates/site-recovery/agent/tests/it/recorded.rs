//! The parsers, on what real kernels printed and on that damaged.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use farshore_agent::host::events::Event;
use farshore_agent::host::status::parse;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_core::drbd::history::History;
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::model::Series::{self, V9, V84};
use proptest::prelude::*;
use proptest::sample::{Index, select};

/// Outputs by `situation.node`.
type Outputs = BTreeMap<&'static str, &'static str>;

fn outputs(file: &'static str) -> Outputs {
    file[4..]
        .split("\n=== ")
        .map(|one| one.split_once('\n').unwrap())
        .collect()
}

/// What the agent asks a kernel of this series for.
pub fn statuses(series: Series) -> Outputs {
    outputs(match series {
        V9 => include_str!("../samples/9-status-json.txt"),
        V84 => include_str!("../samples/84-events2-now.txt"),
    })
}

fn state(series: Series, situation: &str) -> ResourceState {
    parse(statuses(series)[situation], series)
        .unwrap()
        .remove(0)
}

#[test]
fn every_recorded_status_is_read() {
    let mut table = String::new();
    for series in [V9, V84] {
        for (situation, text) in statuses(series) {
            for s in parse(text, series).unwrap_or_else(|e| panic!("{situation}: {e}")) {
                table += &format!(
                    "{series:?} {situation:<36} {}/{} {} {} {}/{}, {} of {} bytes differ, {} %{}\n",
                    s.role,
                    s.peer_role,
                    s.connection_state,
                    s.replication_state,
                    s.disk_state,
                    s.peer_disk_state,
                    s.out_of_sync_bytes,
                    s.size_bytes,
                    s.sync_percent,
                    if s.verifying { ", verifying" } else { "" }
                );
            }
        }
    }
    insta::assert_snapshot!(table);
}

/// Two outputs of a situation that was changing were not printed at one moment.
fn was_at_rest(situation: &str) -> bool {
    !["sync-", "verify", "resolving", "invalidate", "discard"]
        .iter()
        .any(|word| situation.contains(word))
}

#[test]
fn json_and_events_of_one_situation_say_the_same() {
    let events = outputs(include_str!("../samples/9-events2-now.txt"));
    for (situation, text) in events {
        let read = parse(text, V84).unwrap();
        if was_at_rest(situation) {
            assert_eq!(
                read,
                parse(statuses(V9)[situation], V9).unwrap(),
                "{situation}"
            );
        }
    }
}

#[test]
fn events_of_the_old_module_say_what_its_proc_file_does() {
    let files = outputs(include_str!("../samples/84-proc.txt"));
    for situation in statuses(V84).into_keys().filter(|s| was_at_rest(s)) {
        let s = state(V84, situation);
        let own = files[situation].split("\n11:").next().unwrap();
        let states = format!(
            "ro:{}/{} ds:{}/{}",
            s.role, s.peer_role, s.disk_state, s.peer_disk_state
        );
        let differs = format!("oos:{}", s.out_of_sync_bytes / 1024);
        assert!(
            own.contains(&states) && own.ends_with(&differs),
            "{situation}: {states} {differs}\n{own}"
        );
    }
}

#[test]
fn a_whole_run_has_one_split_brain_although_it_was_standalone_more_often() {
    for file in [
        include_str!("../samples/9-events2.txt"),
        include_str!("../samples/84-events2.txt"),
    ] {
        for (node, stream) in outputs(file) {
            let events: Vec<Event> = stream
                .lines()
                .map(|line| Event::parse(line).unwrap())
                .collect();
            let found: Vec<&str> = events.iter().filter_map(Event::split_brain).collect();
            assert_eq!(found, ["r0"], "{node}");
            assert!(
                events
                    .iter()
                    .filter(|e| e.get("connection") == Some("StandAlone"))
                    .count()
                    > 1
            );
        }
    }
}

#[test]
fn only_the_side_that_was_primary_last_is_up_to_date_alone() {
    let alone = || state(V9, "13-peer-gone.a");
    assert_eq!(
        (alone().role, alone().disk_state),
        (Role::Secondary, DiskState::UpToDate)
    );
    let mut history = History::default();
    assert_eq!(history.interpret(alone()).disk_state, DiskState::Consistent);
    for (seen, then) in [
        ("05-connected-uptodate.a", DiskState::UpToDate),
        ("06-role-switched.a", DiskState::Consistent),
    ] {
        assert_eq!(
            history.interpret(state(V9, seen)).disk_state,
            DiskState::UpToDate
        );
        assert_eq!(history.interpret(alone()).disk_state, then, "{seen}");
    }
}

#[test]
fn a_handshake_is_no_connection_and_ends_no_split_brain() {
    let mut history = History {
        split_brain: true,
        ..History::default()
    };
    let mut shaking = state(V84, "13-peer-gone.a");
    shaking.connection_state = ConnectionState::Connected;
    let told = history.interpret(shaking);
    assert_eq!(
        (told.connection_state, told.split_brain),
        (ConnectionState::Connecting, true)
    );
    assert!(!history.interpret(state(V84, "19-resolved.a")).split_brain);
}

#[test]
fn what_other_versions_print_is_read_and_no_state_is_guessed() {
    let text = statuses(V9)["03-initial-sync-1.a"];
    let later = text
        .replace("\"quorum\": true", "\"open\": true, \"paths\": [{}]")
        .replace(": 2.31", ": -nan");
    assert!(parse(&later, V9).unwrap()[0].open);
    let half_made = parse(r#"[{"name": "r0", "role": "Secondary"}]"#, V9).unwrap();
    assert_eq!(half_made[0].disk_state, DiskState::Diskless);
    assert!(
        parse(&text.replace("UpToDate", "Novel"), V9)
            .unwrap_err()
            .contains("Novel")
    );
}

static ALL: LazyLock<Vec<(Series, &str)>> = LazyLock::new(|| {
    [V9, V84]
        .into_iter()
        .flat_map(|s| statuses(s).into_values().map(move |text| (s, text)))
        .collect()
});

proptest! {
    #[test]
    fn an_output_that_is_cut_short_is_an_error((series, text) in select(ALL.as_slice()), end: Index) {
        let text = text.trim_end();
        prop_assert!(parse(&text[..end.index(text.len())], series).is_err());
    }

    #[test]
    fn a_damaged_output_is_an_error_or_within_bounds(
        (series, text) in select(ALL.as_slice()),
        damage in prop::collection::vec((any::<Index>(), "-?[0-9]{1,20}|1e308|nan|null|Primary|exists|device|[\\[\\]{}\":,\n -]{0,3}|\\PC{0,4}"), 1..4),
    ) {
        // Whole words are replaced, so that most of it still leads deep into a parser.
        let mut words: Vec<String> = text.split_inclusive([' ', ':', ',', '\n']).filter(|w| *w != " " || series == V84).map(Into::into).collect();
        for (at, new) in damage {
            let word = at.get_mut(&mut words);
            *word = new.chars().chain(word.chars().last()).collect();
        }
        let text = words.concat();
        for event in text.lines().filter_map(Event::parse) {
            prop_assert_eq!(event.split_brain(), None);
        }
        for s in parse(&text, series).unwrap_or_default() {
            prop_assert!(s.size_bytes >= 0 && s.out_of_sync_bytes >= 0 && (0..=100).contains(&s.sync_percent));
            prop_assert_eq!(s.sync_percent == 100, s.out_of_sync_bytes == 0);
        }
    }
}

#[test]
fn a_primary_that_wrote_without_its_disk_is_not_up_to_date_alone() {
    let mut history = History::default();
    history.interpret(state(V9, "05-connected-uptodate.a"));
    history.interpret(state(V9, "40-local-io-error-primary.a"));
    assert_eq!(
        history.interpret(state(V9, "13-peer-gone.a")).disk_state,
        DiskState::Consistent
    );
}

#[test]
fn a_running_verification_has_its_bytes_left_and_its_rate() {
    let found = state(V9, "07-verify-running.b").comparison.unwrap();
    assert_eq!(
        (found.bytes_left, found.bytes_per_second >> 20),
        (96_616 * 512, 7)
    );
}
