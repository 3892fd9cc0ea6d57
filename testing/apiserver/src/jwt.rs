//! The tokens of ServiceAccounts: JSON Web Tokens, so that clients can read whose they are and when they end.
//!
//! The server itself reads none: it looks up the ones it has issued.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::access::AUDIENCE;
use crate::auth::Grant;

/// An object that a token names: `pod`, `secret` or `node`, its name and its uid.
pub(crate) type Named = (&'static str, String, String);

/// The claims of a token that was asked for.
pub(crate) fn requested(grant: &Grant, about: &[Named], id: &str, now: i64) -> Value {
    let (namespace, name) = grant.account.clone().unwrap_or_default();
    let mut own = json!({
        "namespace": namespace,
        "serviceaccount": {"name": name, "uid": grant.user.uid},
    });
    for (kind, name, uid) in about {
        own[*kind] = json!({"name": name, "uid": uid});
    }
    let audiences = match grant.audiences.as_slice() {
        [] => json!([AUDIENCE]),
        asked => json!(asked),
    };
    json!({
        "aud": audiences,
        "exp": grant.expires,
        "iat": now,
        "iss": AUDIENCE,
        "jti": id,
        "kubernetes.io": own,
        "nbf": now,
        "sub": grant.user.name,
    })
}

/// The claims of a token that is kept in a Secret.
pub(crate) fn kept(grant: &Grant, secret: &str) -> Value {
    let (namespace, name) = grant.account.clone().unwrap_or_default();
    json!({
        "iss": "kubernetes/serviceaccount",
        "kubernetes.io/serviceaccount/namespace": namespace,
        "kubernetes.io/serviceaccount/secret.name": secret,
        "kubernetes.io/serviceaccount/service-account.name": name,
        "kubernetes.io/serviceaccount/service-account.uid": grant.user.uid,
        "sub": grant.user.name,
    })
}

/// A token with these claims.
pub(crate) fn signed(claims: &Value, key: &[u8; 32]) -> String {
    let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
    let header = encode(br#"{"alg":"HS256"}"#);
    let text = format!("{header}.{}", encode(claims.to_string().as_bytes()));
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let signature = encode(hmac::sign(&key, text.as_bytes()).as_ref());
    format!("{text}.{signature}")
}
