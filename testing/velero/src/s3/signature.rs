//! Signature Version 4 of presigned URLs. The URL is taken to be encoded canonically, as SDKs do.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use http::request::Parts;
use jiff::{Timestamp, civil::DateTime, tz::Offset};

use crate::object::sha256;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const MALFORMED: &str = "AuthorizationQueryParametersError";
const MAX_SKEW_SECONDS: i64 = 900;
const MAX_VALIDITY_SECONDS: i64 = 7 * 24 * 3600;

/// The error is S3's code for what is wrong.
pub fn check(
    request: &Parts,
    users: &BTreeMap<String, String>,
    now: Timestamp,
) -> Result<(), &'static str> {
    let query = request.uri.query().unwrap_or_default();
    let parameter = |name| {
        form_urlencoded::parse(query.as_bytes())
            .find(|(key, _)| key == name)
            .map(|(_, value)| value)
            .ok_or(MALFORMED)
    };
    let (credential, date, signed_headers) = (
        parameter("X-Amz-Credential")?,
        parameter("X-Amz-Date")?,
        parameter("X-Amz-SignedHeaders")?,
    );
    let (user, scope) = credential.split_once('/').ok_or(MALFORMED)?;
    let validity: i64 = parameter("X-Amz-Expires")?.parse().map_err(|_| MALFORMED)?;
    let signed_at = DateTime::strptime("%Y%m%dT%H%M%SZ", &*date)
        .and_then(|time| Offset::UTC.to_timestamp(time))
        .map_err(|_| MALFORMED)?;
    if parameter("X-Amz-Algorithm")? != ALGORITHM
        || validity > MAX_VALIDITY_SECONDS
        || !scope.ends_with("/s3/aws4_request")
    {
        return Err(MALFORMED);
    }
    let secret = users.get(user).ok_or("InvalidAccessKeyId")?;
    match now.as_second() - signed_at.as_second() {
        age if age < -MAX_SKEW_SECONDS => return Err("RequestTimeTooSkewed"),
        age if age > validity => return Err("AccessDenied"),
        _ => {}
    }

    let mut pairs: Vec<_> = query
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .filter(|(key, _)| *key != "X-Amz-Signature")
        .collect();
    pairs.sort_unstable();
    let pairs: Vec<_> = pairs
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let mut canonical = format!(
        "{}\n{}\n{}\n",
        request.method,
        request.uri.path(),
        pairs.join("&")
    );
    for name in signed_headers.split(';') {
        let value = request
            .headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        canonical += &format!("{name}:{}\n", value.trim());
    }
    canonical += &format!("\n{signed_headers}\nUNSIGNED-PAYLOAD");
    let to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{}", sha256(&canonical));
    let sign = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes())
            .as_ref()
            .to_vec()
    };
    let signature = sign(
        scope
            .split('/')
            .fold(format!("AWS4{secret}").into_bytes(), sign),
        &to_sign,
    );
    let signature: String = signature.iter().map(|byte| format!("{byte:02x}")).collect();
    if parameter("X-Amz-Signature")? == signature {
        Ok(())
    } else {
        Err("SignatureDoesNotMatch")
    }
}
