//! When a client certificate expires. rustls checks that date, but does not expose it.

use jiff::Timestamp;

/// The tag of a certificate's version, which version 1 leaves out.
const VERSION: u8 = 0xA0;
/// The tag of a time whose year has two digits.
const UTC_TIME: u8 = 0x17;

/// The tag and the content of each DER element, up to the first that is malformed.
fn elements(mut der: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, length, rest) = match der {
            [tag, length @ 0..=0x7F, rest @ ..] | [tag, 0x81, length, rest @ ..] => {
                (*tag, u16::from(*length), rest)
            }
            [tag, 0x82, high, low, rest @ ..] => (*tag, u16::from_be_bytes([*high, *low]), rest),
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(length.into())?;
        der = rest;
        Some((tag, content))
    })
}

/// The `notAfter` of an X.509 certificate (RFC 5280, section 4.1).
pub(super) fn not_after(der: &[u8]) -> Option<Timestamp> {
    let (_, certificate) = elements(der).next()?;
    let (_, signed) = elements(certificate).next()?;
    // The validity follows the serial number, the algorithm and the issuer.
    let (_, validity) = elements(signed).filter(|it| it.0 != VERSION).nth(3)?;
    let (tag, time) = elements(validity).nth(1)?;
    let time = std::str::from_utf8(time).ok()?;
    let time = match tag {
        UTC_TIME if time < "50" => format!("20{time}"),
        UTC_TIME => format!("19{time}"),
        _ => time.to_owned(),
    };
    let (day, rest) = time.split_at_checked(8)?;
    format!("{day}T{rest}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_date_are_read_and_a_truncated_certificate_has_none() {
        let key = rcgen::KeyPair::generate().unwrap();
        for year in [1999, 2027, 2050] {
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(year, 3, 4);
            let der = params.self_signed(&key).unwrap().der().to_vec();
            let found = not_after(&der).unwrap();
            assert_eq!(found.to_string(), format!("{year}-03-04T00:00:00Z"));
            assert!((0..der.len()).all(|end| not_after(&der[..end]).is_none()));
        }
    }
}
