//! Whose a kubeconfig's credential is, and when it expires. Nothing else of it leaves this file.

use farshore_runtime::kubeconfig::Stored;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Expiry of the kubeconfig's token or client certificate, if it has one.
pub fn not_after(kubeconfig: &[u8]) -> Option<Time> {
    Stored::parse(kubeconfig).ok()?.expires().map(Time)
}

/// The ServiceAccount that the token of the kubeconfig's current user is of, as its user name. Who another credential
/// authenticates as only the cluster knows.
pub fn account(kubeconfig: &[u8]) -> Option<String> {
    let claims = Stored::parse(kubeconfig).ok()?.claims()?;
    let subject = claims["sub"].as_str()?;
    subject
        .starts_with("system:serviceaccount:")
        .then(|| subject.to_owned())
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    fn kubeconfig(token: &str) -> String {
        format!(
            "current-context: c\ncontexts: [{{name: c, context: {{cluster: k, user: u}}}}]\nclusters: [{{name: k}}]\nusers: [{{name: other, user: {{}}}}, {{name: u, user: {{token: '{token}'}}}}]\n"
        )
    }

    #[test]
    fn a_web_token_tells_its_expiry_and_its_account_and_an_opaque_one_nothing() {
        let claims = URL_SAFE_NO_PAD.encode(r#"{"exp":1800000000,"sub":"x"}"#);
        let expiry = not_after(kubeconfig(&format!("e30.{claims}.sig")).as_bytes()).unwrap();
        assert_eq!(expiry.0.as_second(), 1_800_000_000);
        assert_eq!(
            account(kubeconfig(&format!("e30.{claims}.sig")).as_bytes()),
            None
        );
        let claims = URL_SAFE_NO_PAD.encode(r#"{"sub":"system:serviceaccount:a:b"}"#);
        let account = account(kubeconfig(&format!("e30.{claims}.sig")).as_bytes());
        assert_eq!(account.as_deref(), Some("system:serviceaccount:a:b"));
        assert_eq!(not_after(kubeconfig("opaque").as_bytes()), None);
        assert_eq!(not_after(b": no kubeconfig"), None);
    }
}
