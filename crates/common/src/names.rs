//! Names that are derived from other names. One that would be too long is shortened, never refused.
//!
//! Objects are found again by these names, so the rules must never change.

use crate::digest;

/// Most characters of an object's name.
pub const NAME_LIMIT: usize = 253;
/// Hex digits of the hash in a shortened name.
const HASH: usize = 8;

/// `stem` and `suffix`, in at most `limit` characters. A stem that does not fit is cut and gets a hash, so that different
/// stems keep different names.
pub fn derived(stem: &str, suffix: &str, limit: usize) -> String {
    if stem.len() + suffix.len() <= limit {
        return format!("{stem}{suffix}");
    }
    let start = cut(stem, limit.saturating_sub(suffix.len() + HASH + 1));
    let hash = digest::of(&stem.into());
    format!("{start}-{}{suffix}", &hash[..HASH])
}

/// The start of a name, in at most `length` characters and without a `-` or `.` at its end. It is for a name that
/// another part makes unique.
pub fn cut(name: &str, length: usize) -> &str {
    name[..name.floor_char_boundary(length)].trim_end_matches(['-', '.'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_fits_is_kept() {
        let stem = "a".repeat(57);
        assert_eq!(derived(&stem, "-drill", 63), format!("{stem}-drill"));
    }

    #[test]
    fn long_names_stay_valid_and_different_wherever_they_are_cut() {
        for length in 40..60 {
            let start = format!("{}.{}", "a".repeat(length), "b".repeat(20));
            let [one, two] = ["1", "2"].map(|end| derived(&format!("{start}{end}"), "-drill", 63));
            assert!(one.len() <= 63 && one.ends_with("-drill"), "{one}");
            assert!(!one.contains(".-"), "{one}");
            assert_ne!(one, two);
        }
    }

    #[test]
    fn a_shortened_name_never_changes() {
        assert_eq!(derived("abcdefghijklmnop", "-x", 15), "abcd-fedf8508-x");
    }
}
