//! Signature Version 4, in presigned URLs and in headers. The path is taken to be encoded canonically, as SDKs do.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use http::request::Parts;
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::error::{Error, Result};
use crate::object::sha256;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const MAX_SKEW_SECONDS: i64 = 900;
const MAX_VALIDITY_SECONDS: i64 = 7 * 24 * 3600;

/// What a request says of its signature.
struct Signature<'a> {
    user: &'a str,
    scope: &'a str,
    date: &'a str,
    signed_at: Timestamp,
    /// Seconds; only a presigned URL has them.
    validity: Option<i64>,
    headers: &'a str,
    value: &'a str,
}

impl<'a> Signature<'a> {
    /// `field` reads a field by its name without `X-Amz-`.
    fn read(field: &dyn Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let (user, scope) = field("Credential")?.split_once('/')?;
        let date = field("Date")?;
        let time = DateTime::strptime("%Y%m%dT%H%M%SZ", date).ok()?;
        let signature = Self {
            user,
            scope,
            date,
            signed_at: Offset::UTC.to_timestamp(time).ok()?,
            validity: field("Expires").and_then(|seconds| seconds.parse().ok()),
            headers: field("SignedHeaders")?,
            value: field("Signature")?,
        };
        (field("Algorithm")? == ALGORITHM && scope.ends_with("/s3/aws4_request"))
            .then_some(signature)
    }
}

/// `users` holds the secret keys by access key.
pub fn check(
    request: &Parts,
    body: &[u8],
    users: &BTreeMap<String, String>,
    now: Timestamp,
) -> Result<()> {
    let header = |name: &str| request.headers.get(name)?.to_str().ok().map(str::trim);
    let query = Vec::from_iter(form_urlencoded::parse(
        request.uri.query().unwrap_or_default().as_bytes(),
    ));
    let in_query = |name: &str| {
        let found = query
            .iter()
            .find(|(key, _)| key.strip_prefix("X-Amz-") == Some(name));
        found.map(|(_, value)| &**value)
    };
    let (signature, payload) = if in_query("Signature").is_some() {
        let signature = Signature::read(&in_query).filter(|read| {
            read.validity
                .is_some_and(|seconds| seconds <= MAX_VALIDITY_SECONDS)
        });
        (
            signature.ok_or(Error(403, "AuthorizationQueryParametersError"))?,
            UNSIGNED,
        )
    } else {
        let authorization = header("authorization").ok_or(Error(403, "AccessDenied"))?;
        let mut words = authorization.split([' ', ',']);
        let algorithm = words.next();
        let signature = Signature::read(&|name| match name {
            "Algorithm" => algorithm,
            "Date" => header("x-amz-date"),
            _ => words
                .clone()
                .find_map(|word| word.strip_prefix(name)?.strip_prefix('=')),
        });
        signature
            .zip(header("x-amz-content-sha256"))
            .ok_or(Error(400, "AuthorizationHeaderMalformed"))?
    };
    let Signature {
        date,
        scope,
        headers,
        ..
    } = signature;
    let secret = users
        .get(signature.user)
        .ok_or(Error(403, "InvalidAccessKeyId"))?;
    let age = now.as_second() - signature.signed_at.as_second();
    match signature.validity {
        Some(validity) if age > validity => return Err(Error(403, "AccessDenied")),
        Some(_) if age >= 0 => {}
        _ if age.abs() > MAX_SKEW_SECONDS => return Err(Error(403, "RequestTimeTooSkewed")),
        _ => {}
    }

    let encode = |text| utf8_percent_encode(text, RESERVED).to_string();
    let signed = query.iter().filter(|(key, _)| key != "X-Amz-Signature");
    let mut pairs = Vec::from_iter(signed.map(|(key, value)| [encode(key), encode(value)]));
    pairs.sort_unstable();
    let pairs = Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join("&");
    let mut canonical = format!("{}\n{}\n{pairs}\n", request.method, request.uri.path());
    for name in headers.split(';') {
        canonical += &format!("{name}:{}\n", header(name).unwrap_or_default());
    }
    canonical += &format!("\n{headers}\n{payload}");
    let to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{}", sha256(&canonical));
    let sign = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes())
            .as_ref()
            .to_vec()
    };
    let key = scope
        .split('/')
        .fold(format!("AWS4{secret}").into_bytes(), sign);
    let expected: String = sign(key, &to_sign)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    if signature.value != expected {
        return Err(Error(403, "SignatureDoesNotMatch"));
    }
    if payload != UNSIGNED && !payload.starts_with("STREAMING-") && payload != sha256(body) {
        return Err(Error(400, "XAmzContentSHA256Mismatch"));
    }
    Ok(())
}

/// The data of a body in `aws-chunked` encoding. The signatures of the chunks are not checked.
pub fn unchunk(mut body: &[u8]) -> Option<Vec<u8>> {
    let mut data = Vec::new();
    loop {
        let (line, rest) = body.split_at(body.iter().position(|byte| *byte == b'\n')? + 1);
        let size = str::from_utf8(line).ok()?.split([';', '\r']).next()?;
        let (chunk, rest) = rest.split_at_checked(usize::from_str_radix(size, 16).ok()?)?;
        if chunk.is_empty() {
            return Some(data);
        }
        data.extend(chunk);
        body = rest.strip_prefix(b"\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example "GET Bucket (List Objects)" of Amazon's documentation of Signature Version 4.
    fn example(query: &str, body: &[u8], now: &str) -> Option<&'static str> {
        let authorization = "AWS4-HMAC-SHA256 Credential=user/20130524/us-east-1/s3/aws4_request,\
            SignedHeaders=host;x-amz-content-sha256;x-amz-date,\
            Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7";
        let request = http::Request::get(format!("/?{query}"))
            .header("host", "examplebucket.s3.amazonaws.com")
            .header("x-amz-content-sha256", sha256(""))
            .header("x-amz-date", "20130524T000000Z")
            .header("authorization", authorization);
        let request = request.body(()).unwrap().into_parts().0;
        let users = [(
            "user".into(),
            "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into(),
        )];
        let now = format!("2013-05-24T{now}Z").parse().unwrap();
        check(&request, body, &users.into(), now)
            .err()
            .map(|Error(_, code)| code)
    }

    #[test]
    fn a_signature_in_a_header_covers_query_body_and_time() {
        let query = "prefix=J&max-keys=2";
        assert_eq!(example(query, b"", "00:10"), None);
        assert_eq!(
            example("prefix=K&max-keys=2", b"", "00:10"),
            Some("SignatureDoesNotMatch")
        );
        assert_eq!(
            example(query, b"other", "00:10"),
            Some("XAmzContentSHA256Mismatch")
        );
        assert_eq!(example(query, b"", "00:16"), Some("RequestTimeTooSkewed"));
    }

    #[test]
    fn chunks_are_joined_and_a_truncated_body_is_refused() {
        let body = b"2;chunk-signature=a\r\nhi\r\n1\r\n\n\r\n0\r\n\r\n";
        assert_eq!(unchunk(body).unwrap(), b"hi\n");
        assert_eq!(unchunk(&body[..25]), None);
    }
}
