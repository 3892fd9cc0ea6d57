//! What to tell someone who has typed a name that does not exist.

use crate::words;

/// The known name that `typed` is most likely a misspelling of. `shoe` also finds `pg/shop`.
pub fn nearest(typed: &str, known: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    let lowercase = typed.to_lowercase();
    let length = lowercase.rsplit('/').next()?.len();
    let most = (length / 3).clamp(1, 3).min(length.checked_sub(1)?);
    let distance = |name: &str| {
        let tails = name.match_indices('/').map(|(at, _)| &name[at + 1..]);
        let forms = tails
            .chain([name])
            .filter(|it| it.len().abs_diff(typed.len()) <= most);
        forms
            .map(|it| strsim::osa_distance(&lowercase, &it.to_lowercase()))
            .min()
    };
    let rated = known
        .into_iter()
        .filter_map(|name| Some((distance(name.as_ref())?, name.as_ref().to_owned())));
    let (distance, name) = rated.min()?;
    (distance <= most && name != typed).then_some(name)
}

/// ` (did you mean shop?)`, with its space, or nothing.
pub fn hint(typed: &str, known: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    nearest(typed, known).map_or_else(String::new, |name| format!(" (did you mean {name}?)"))
}

/// `(did you mean shop? available: crm, shop)`, without the question if no name is near.
pub fn choices(typed: &str, known: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let known = Vec::from_iter(known);
    let question = nearest(typed, &known).map(|name| format!("did you mean {name}? "));
    format!(
        "({}available: {})",
        question.unwrap_or_default(),
        words::list(&known)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_proposed() {
        let known = ["a", "east", "image", "pg/db", "pg/shop"];
        for (typed, meant) in [
            ("imgae", "image"),
            ("EAST", "east"),
            ("shoe", "pg/shop"),
            ("pg/sho", "pg/shop"),
        ] {
            assert_eq!(nearest(typed, known).as_deref(), Some(meant));
        }
        for typed in ["", "b", "west", "east", "pg/kv", "名/"] {
            assert_eq!(hint(typed, known), "", "{typed}");
        }
        assert_eq!(
            choices("shoe", known),
            "(did you mean pg/shop? available: a, east, image and 2 more)"
        );
    }
}
