//! Base64 as Go reads it: what is wrong with a text, and where (encoding/base64, `StdEncoding`).

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

/// Why a text cannot be decoded, with the byte at which that shows.
pub(crate) fn problem(text: &str) -> Option<String> {
    corrupt_at(text.as_bytes()).map(|at| format!("illegal base64 data at input byte {at}"))
}

/// The bytes of a text that is no problem.
pub(crate) fn decode(text: &str) -> Vec<u8> {
    let lenient = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
    let text = text.replace(['\r', '\n'], "");
    let decoded = GeneralPurpose::new(&STANDARD, lenient).decode(text);
    decoded.unwrap_or_default()
}

fn corrupt_at(text: &[u8]) -> Option<usize> {
    // Line breaks may stand anywhere.
    let mut bytes = text
        .iter()
        .copied()
        .enumerate()
        .filter(|(_, b)| !matches!(b, b'\r' | b'\n'));
    // How many of a group of four were read.
    let mut read = 0;
    let (at, wrong) = loop {
        match bytes.next() {
            None if read == 0 => return None,
            None => return Some(text.len() - read),
            Some((_, b)) if b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/') => {
                read = (read + 1) % 4;
            }
            Some((at, wrong)) => break (at, wrong),
        }
    };
    if wrong != b'=' || read < 2 {
        return Some(at);
    }
    if read == 2 {
        match bytes.next() {
            None => return Some(text.len()),
            Some((_, b'=')) => {}
            Some(_) => return Some(at),
        }
    }
    bytes.next().map(|(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_byte_is_told_at_which_a_text_stops_being_base64() {
        for (text, at) in [
            ("", None),
            ("YQ==", None),
            ("YWI=", None),
            ("YWJj\nYWJj", None),
            // Bits that say nothing are not looked at.
            ("YR==", None),
            ("!!", Some(0)),
            ("1", Some(0)),
            ("YW", Some(0)),
            ("YWJjYW", Some(4)),
            ("YWJj!", Some(4)),
            ("Y===", Some(1)),
            ("YQ=", Some(3)),
            ("YQ=a", Some(2)),
            ("YQ==YQ==", Some(4)),
        ] {
            assert_eq!(corrupt_at(text.as_bytes()), at, "{text:?}");
        }
        assert_eq!(decode("YR==\n"), b"a");
    }
}
