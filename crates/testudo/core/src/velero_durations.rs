//! The durations in the spec of a Backup or Restore. Velero's schema takes any text there, and one object that it cannot
//! decode keeps it from listing all others.

use farshore_common::object::items;
use farshore_common::time::{self, InvalidDuration};
use serde_json::Value;

/// Where they are. `*` is each item of a list.
const PLACES: [&str; 8] = [
    "/ttl",
    "/csiSnapshotTimeout",
    "/itemOperationTimeout",
    "/hooks/resources/*/pre/*/exec/timeout",
    "/hooks/resources/*/post/*/exec/timeout",
    "/hooks/resources/*/postHooks/*/exec/execTimeout",
    "/hooks/resources/*/postHooks/*/exec/waitTimeout",
    "/hooks/resources/*/postHooks/*/init/timeout",
];

/// The pointer and the text of each duration at a place.
fn find(spec: &Value, place: &str) -> Vec<(String, String)> {
    let Some((list, rest)) = place.split_once("/*") else {
        let text = spec.pointer(place).and_then(Value::as_str);
        return Vec::from_iter(text.map(|text| (place.into(), text.into())));
    };
    let count = spec.pointer(list).map_or(0, |list| items(list).count());
    Vec::from_iter((0..count).flat_map(|index| find(spec, &format!("{list}/{index}{rest}"))))
}

/// Go also reads a sign, and units in any order. Releases have passed such texts on, so they stay valid.
fn has_only_go_units(text: &str) -> bool {
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let text = text.strip_prefix('-').unwrap_or(text);
    text.starts_with(is_number)
        && !text.ends_with(is_number)
        && (text.split(is_number)).all(|unit| ["", "h", "m", "s", "ms", "us", "ns"].contains(&unit))
}

/// Refuses a `spec.template` with a duration that [`converted`] cannot make readable for Velero.
pub(crate) fn check(template: &Value) -> Result<(), String> {
    for (pointer, text) in PLACES.iter().flat_map(|place| find(template, place)) {
        if let Err(why) = time::go_duration(&text)
            && (why == InvalidDuration::TooLong || !has_only_go_units(&text))
        {
            return Err(why.in_field(
                &format!("spec.template{}", pointer.replace('/', ".")),
                &text,
            ));
        }
    }
    Ok(())
}

/// The spec with each duration as Velero reads it.
pub(crate) fn converted(mut spec: Value) -> Value {
    for place in PLACES {
        for (pointer, text) in find(&spec, place) {
            if let (Some(value), Ok(text)) = (spec.pointer_mut(&pointer), time::go_duration(&text))
            {
                *value = text.into();
            }
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_timeout_of_a_hook_is_converted_kept_or_refused() {
        let spec = |text: &str| json!({"hooks": {"resources": [{}, {"postHooks": [{"init": {"timeout": text}}]}]}});
        for (typed, sent) in [("5 min", "5m"), ("30m1h", "30m1h")] {
            assert_eq!(
                (check(&spec(typed)), converted(spec(typed))),
                (Ok(()), spec(sent))
            );
        }
        for wrong in ["1M", "30", "", "9999999h"] {
            let why = check(&spec(wrong)).unwrap_err();
            assert!(why.starts_with("spec.template.hooks.resources.1.postHooks.0.init.timeout is"));
        }
    }
}
