//! Quantities of resources, such as `1Gi` or `500m`: what is one, and the one form in which Go writes it
//! (k8s.io/apimachinery/pkg/api/resource, `CanonicalizeBytes`).

/// The most that a quantity can be: what Kubernetes caps it at.
const MOST: i128 = i64::MAX as i128;

/// The suffixes of the powers of a thousand from -3 on.
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];

/// What stands behind the number.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suffix {
    /// The power of ten of a letter, or zero of none.
    Decimal(i32),
    /// The power of 1024.
    Binary(u32),
    /// The power of ten, written as one.
    Exponent(i32),
}

/// Sign, number and suffix.
struct Parts<'a> {
    negative: bool,
    whole: &'a str,
    fraction: &'a str,
    suffix: Suffix,
}

fn parts(text: &str) -> Option<Parts<'_>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let end = unsigned
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(unsigned.len());
    let (number, suffix) = unsigned.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.contains('.') || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }
    Some(Parts {
        negative: text.starts_with('-'),
        whole,
        fraction,
        suffix: self::suffix(suffix)?,
    })
}

fn suffix(text: &str) -> Option<Suffix> {
    const BINARY: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
    let at = |all: &[&str]| all.iter().position(|s| *s == text);
    if let Some(n) = at(&DECIMAL) {
        return Some(Suffix::Decimal(n as i32 * 3 - 9));
    }
    if let Some(n) = at(&BINARY) {
        return Some(Suffix::Binary(n as u32 + 1));
    }
    let exponent = text.strip_prefix(['e', 'E'])?;
    exponent.parse().ok().map(Suffix::Exponent)
}

/// Of what does not look like a quantity at all.
pub(crate) const NO_QUANTITY: &str =
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'";

/// Why a text is no quantity. Go looks at the letters of the suffix first, and then for their meaning.
pub(crate) fn problem(text: &str) -> Option<&'static str> {
    if parts(text).is_some() {
        return None;
    }
    let rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    let rest = after_digits(rest);
    let rest = after_digits(rest.strip_prefix('.').unwrap_or(rest));
    let rest = rest.trim_start_matches(|c| "eEinumkKMGTP".contains(c));
    let rest = after_digits(rest.strip_prefix(['+', '-']).unwrap_or(rest));
    Some(match text.is_empty() || !rest.is_empty() {
        true => NO_QUANTITY,
        false => "unable to parse quantity's suffix",
    })
}

fn after_digits(text: &str) -> &str {
    text.trim_start_matches(|c: char| c.is_ascii_digit())
}

/// What lists of resources round up to: thousandths.
pub(crate) const MILLI: i32 = -3;
/// What all quantities are rounded up to.
pub(crate) const NANO: i32 = -9;

/// The text as Go writes the same quantity, rounded up to the power of ten `finest`: `0.5` is `500m`, `1024Mi` is `1Gi`,
/// `1000` is `1k`. One with more digits than any use has stays as it is.
pub(crate) fn canonical(text: &str, finest: i32) -> Option<String> {
    let parts = parts(text.trim())?;
    let (number, power) = rounded(&parts, finest)?;
    if number == 0 {
        return Some("0".into());
    }
    let sign = if parts.negative { "-" } else { "" };
    let (mut number, tens) = without(number, 10);
    let power = power.checked_add(tens as i32)?;
    if matches!(parts.suffix, Suffix::Binary(_)) && power >= 0 {
        let whole = 10_i128.checked_pow(power as u32)?.checked_mul(number)?;
        let whole = whole.min(MOST);
        if whole >= 1024 {
            let (number, power) = without(whole, 1024);
            let suffix = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"][power as usize];
            return Some(format!("{sign}{number}{suffix}"));
        }
    }
    // Suffixes are a thousand apart.
    let over = power.rem_euclid(3);
    number = number.checked_mul(10_i128.pow(over as u32))?;
    let power = power - over;
    Some(match (parts.suffix, power / 3 + 3) {
        (_, 3) => format!("{sign}{number}"),
        (Suffix::Exponent(_), _) | (_, 10..) => format!("{sign}{number}e{power}"),
        (_, n) => format!("{sign}{number}{}", DECIMAL[n as usize]),
    })
}

/// How many billionths it is, less than nothing too, and the most that can be counted for all beyond; `None` for what is no
/// quantity.
pub(crate) fn nanos(text: &str) -> Option<i128> {
    let parts = parts(text.trim())?;
    let count = || {
        let (number, power) = rounded(&parts, NANO)?;
        let scale = 10_i128.checked_pow(power.checked_sub(NANO)? as u32)?;
        number.checked_mul(scale)
    };
    let nanos = count().unwrap_or(i128::MAX);
    Some(if parts.negative { -nanos } else { nanos })
}

/// The quantity of so many billionths, with a binary suffix if that is asked for and fits.
pub(crate) fn text(nanos: i128, binary: bool) -> String {
    const KIBI: i128 = 1024 * 1_000_000_000;
    let plain = match binary && nanos % KIBI == 0 {
        true => format!("{}Ki", nanos / KIBI),
        false => format!("{nanos}n"),
    };
    canonical(&plain, NANO).unwrap_or(plain)
}

/// The number without its factors of `base`, and how many there were.
fn without(mut number: i128, base: i128) -> (i128, u32) {
    let mut times = 0;
    while number % base == 0 {
        number /= base;
        times += 1;
    }
    (number, times)
}

/// A number and the power of ten, at least `finest`, that make the quantity without its sign; `None` beyond what can be
/// counted here.
fn rounded(parts: &Parts<'_>, finest: i32) -> Option<(i128, i32)> {
    let digits: i128 = format!("0{}{}", parts.whole, parts.fraction).parse().ok()?;
    let (factor, power) = match parts.suffix {
        Suffix::Decimal(power) | Suffix::Exponent(power) => (1, power),
        Suffix::Binary(power) => (1024_i128.pow(power), 0),
    };
    let number = digits.checked_mul(factor)?;
    let power = power.checked_sub(i32::try_from(parts.fraction.len()).ok()?)?;
    if power >= finest {
        return Some((number, power));
    }
    let Some(scale) = 10_i128.checked_pow(finest.saturating_sub(power) as u32) else {
        return Some((i128::from(number != 0), finest));
    };
    Some((number / scale + i128::from(number % scale != 0), finest))
}

#[cfg(test)]
mod tests {
    use super::{MILLI, NANO, NO_QUANTITY, canonical, nanos, problem};

    #[test]
    fn quantities_have_one_form() {
        for (text, expected) in [
            ("0", "0"),
            ("0Gi", "0"),
            ("-0.0", "0"),
            ("1", "1"),
            ("+1", "1"),
            ("1.0", "1"),
            ("0.5", "500m"),
            (".5", "500m"),
            ("-1.5", "-1500m"),
            ("1000m", "1"),
            ("100m", "100m"),
            ("1000", "1k"),
            ("1500", "1500"),
            ("1500000", "1500k"),
            ("1024Mi", "1Gi"),
            ("1.5Gi", "1536Mi"),
            ("1536Mi", "1536Mi"),
            ("1024Ki", "1Mi"),
            ("1023Ki", "1023Ki"),
            ("0.5Ki", "512"),
            ("0.0001Ki", "103m"),
            ("1.0001Ki", "1024103m"),
            ("-2048", "-2048"),
            ("-2048Ki", "-2Mi"),
            ("1e3", "1e3"),
            ("1E3", "1e3"),
            ("12e2", "1200"),
            ("1e0", "1"),
            ("1E", "1E"),
            ("1e-3", "1e-3"),
            ("0.0000000001", "1m"),
            ("1.0000000001", "1001m"),
            ("1e400", "10e399"),
            ("100E", "100E"),
            ("8Ei", "9223372036854775807"),
            ("7Ei", "7Ei"),
            ("8.5Ei", "9223372036854775807"),
            ("1024.0Ei", "9223372036854775807"),
            ("7.5Ei", "7680Pi"),
        ] {
            assert_eq!(canonical(text, MILLI).as_deref(), Some(expected), "{text}");
            assert_eq!(
                canonical(expected, MILLI).as_deref(),
                Some(expected),
                "{text} again"
            );
        }
    }

    #[test]
    fn outside_lists_of_resources_finer_parts_are_kept() {
        for (text, expected) in [
            ("0.0001Ki", "102400u"),
            ("1.0001Ki", "1024102400u"),
            ("0.0000000001", "1n"),
            ("1.0000000001", "1000000001n"),
            ("1024Mi", "1Gi"),
        ] {
            assert_eq!(canonical(text, NANO).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn what_cannot_be_counted_stays_as_it_is_and_is_the_most() {
        let nines = "9".repeat(38);
        for text in [
            format!("{nines}e1"),
            format!("{nines}Ei"),
            "10e2147483647".into(),
            "0.1e-2147483648".into(),
            "9".repeat(60),
        ] {
            assert_eq!(canonical(&text, MILLI), None, "{text}");
            assert_eq!(nanos(&text), Some(i128::MAX), "{text}");
        }
        assert_eq!(nanos("-1e40"), Some(-i128::MAX));
        assert_eq!(nanos("1e2147483640"), Some(i128::MAX));
        assert!(nanos("1e40") > nanos("1"));
    }

    #[test]
    fn amounts_are_compared_by_what_they_are() {
        assert_eq!(nanos("1Ki"), nanos("1024"));
        assert_eq!(nanos("0.5"), nanos("500m"));
        assert_eq!(nanos("-1"), Some(-1_000_000_000));
        assert!(nanos("1Gi") > nanos("1G"));
    }

    #[test]
    fn other_texts_are_no_quantities() {
        for text in [
            "", "-", ".", "1.2.3", "1ki", "1 Gi", "Gi", "e3", "1e", "1e+-3", "--1",
        ] {
            assert!(problem(text).is_some(), "{text:?}");
        }
        assert_eq!(problem("1 Gi"), Some(NO_QUANTITY));
        assert_eq!(problem("1ki"), Some("unable to parse quantity's suffix"));
    }
}
