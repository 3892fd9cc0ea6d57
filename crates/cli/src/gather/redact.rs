//! Masks credentials. Secrets are never collected; this is for the other places where people and programs put them.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

pub const MASK: &str = "***";

/// Credentials that are known by their form. The first group is what stays of a match.
static FORMS: LazyLock<[Regex; 9]> = LazyLock::new(|| {
    [
        r#"((?i-u:shared[-_]?secret)\\?"?[ \t:=]+\\?")[^"\\]+"#,
        r#"((?i-u:password|passwd|token|(?:api|access|secret)[-_]?key)\\?"?[ \t]*[:=][ \t]*\\?")[^"\\\n]+"#,
        r#"((?i-u:secret|password|passwd|token)="?)[^ \t\n"&]+"#,
        r#"((?i-u:(?:password|passwd): +|(?:api|access|secret)[-_]?key(?:=|: +))'?)[^ \t\n"'\\&]+"#,
        r"((?i-u:authorization: basic ))[A-Za-z0-9+/=]+",
        r"(Bearer )[A-Za-z0-9._~+/=-]{8,}",
        r"()eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+",
        r"(://)[^/ \t\n:]*:[^/ \t\n]+@",
        r"(-----BEGIN [A-Z ]*PRIVATE KEY-----)[^-]+",
    ]
    .map(|form| Regex::new(form).expect("the tests compile each"))
});

/// A text with every credential masked that is known by its form.
pub fn text(text: &str) -> String {
    FORMS
        .iter()
        .fold(text.to_owned(), |text, form| match form.is_match(&text) {
            true => form
                .replace_all(&text, format!("${{1}}{MASK}"))
                .into_owned(),
            false => text,
        })
}

/// Masks the fields of an object that are free to hold credentials, and every text in it.
pub fn object(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            // A variable of an environment, or a header. Ours hold settings, which the reader needs.
            let setting = fields
                .get("name")
                .and_then(Value::as_str)
                .is_none_or(|name| SETTINGS.contains(&name));
            // A JSON patch, or a condition of one.
            let is_patch = fields.contains_key("path");
            for (key, value) in fields {
                if is_free_text(key)
                    || key == "value" && is_patch
                    || value.is_string() && (is_credential(key) || key == "value" && !setting)
                {
                    mask(value);
                } else {
                    object(value);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(object),
        // Annotations hold copies of objects: kubectl's last apply, a VM's volumes before protection.
        Value::String(string) => match serde_json::from_str(string) {
            Ok(mut copy @ (Value::Object(_) | Value::Array(_))) => {
                object(&mut copy);
                *string = copy.to_string();
            }
            _ => *string = text(string),
        },
        _ => {}
    }
}

/// The variables whose values stay.
const SETTINGS: [&str; 13] = [
    "ANCHOR_IMAGE",
    "CLUSTER_NAME",
    "IMAGE_PULL_SECRETS",
    "IMAGE_REGISTRY",
    "IMAGE_TAG",
    "RAMEN_TRANSPORT",
    "STACK_VALUES",
    "MANAGER_MONITORING",
    "MANAGER_USERS",
    "RUST_LOG",
    "WATCH_NAMESPACE",
    "WEBHOOKS",
    "ZONE_NAME",
];

fn is_free_text(key: &str) -> bool {
    matches!(
        key,
        "userData"
            | "userDataBase64"
            | "networkData"
            | "networkDataBase64"
            | "kubevirt.io/ignitiondata"
            | "kernelArgs"
            | "command"
            | "args"
            | "extraHeaders"
            // Testudo's modifiers, which may rewrite a Secret for the standby.
            | "sourceValue"
            | "targetValue"
            | "mergePatches"
            | "strategicPatches"
            | farshore_ramen_api::hub_copy::COPY
    )
}

/// Whether a field of this name holds a credential.
pub fn is_credential(key: &str) -> bool {
    let key = key.to_ascii_lowercase().replace(['-', '_'], "");
    let ends = [
        "password",
        "passphrase",
        "secret",
        "token",
        "accesskey",
        "secretkey",
        "apikey",
        "accesskeyid",
        "kubeconfig",
    ];
    ends.iter().any(|end| key.ends_with(end))
}

fn mask(value: &mut Value) {
    *value = match value {
        Value::Array(_) => vec![MASK].into(),
        _ => MASK.into(),
    };
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn credentials_in_a_text_are_masked_and_what_follows_stays() {
        for line in [
            r#"shared-secret   "hunter22"; rest"#,
            r#""shared-secret": "hunter22", rest"#,
            r#"error="{\"sharedSecret\":\"hunter22\"}" rest"#,
            "drbdsetup new-peer --shared-secret=hunter22 rest",
            "Authorization: Bearer hunter22 rest",
            "Authorization: Basic hunter22 rest",
            r#"{"db_password": "my hunter22"} rest"#,
            r#"{"token":"hunter22"} rest"#,
            "password: hunter22 rest",
            "AWS_SECRET_ACCESS_KEY=hunter22 rest",
            "eyJhbGc.hunter22.c2ln rest",
            "http://me:p@hunter22@proxy/rest",
            "-----BEGIN EC PRIVATE KEY-----\nhunter22\n-----END rest",
        ] {
            let masked = text(line);
            assert!(
                !masked.contains("hunter22") && masked.ends_with("rest"),
                "{masked}"
            );
        }
        let harmless = "the token of Secret a/b for https://east:6443/version has expired";
        assert_eq!(text(harmless), harmless);
    }

    #[test]
    fn credentials_in_an_object_are_masked_also_in_its_copy_in_an_annotation() {
        let spec = json!({
            "volumes": [{"cloudInitNoCloud": {"userData": "hunter22"}}, {"secret": {"secretName": "stays"}}],
            "env": [{"name": "DB", "value": "hunter22"}, {"name": "RUST_LOG", "value": "stays"}],
            "command": ["login", "hunter22"],
            "taints": [{"key": "k", "value": "stays"}],
            "volumeAttributes": {"chap_password": "hunter22"},
            "kubeConfig": "hunter22",
            "kubeConfigSecretRef": {"name": "stays"},
            "accessKey": "hunter22",
            "patches": [{"path": "/stays", "value": {"pin": "hunter22"}}],
            "pair": {"sourceValue": "hunter22", "targetValue": "hunter22"},
            "mergePatches": [{"patchData": "pin: hunter22"}],
            "ramendr.openshift.io/hub-copy": "hunter22",
        });
        let mut all = json!({"annotations": {"copy": format!("{spec}\n")}, "spec": spec});
        object(&mut all);
        assert!(!all.to_string().contains("hunter22"), "{all}");
        assert_eq!(all.to_string().matches("stays").count(), 10, "{all}");
    }
}
