//! What a failover would do: the answer of a dry run, which the zone's manager gives.

use anyhow::{Context, bail};
use farshore_api::FailoverRequest;
use farshore_core::failover::plan::WHOLE;
use http::header::{CONTENT_TYPE, WARNING};
use http_body_util::BodyExt;
use kube::core::Status;
use kube::{Client, Resource};

/// The sentences of the plan, in order. Nothing is stored. The hub also accepts a request that nobody has planned, so
/// that less than a whole plan is an error.
pub async fn plan(hub: &Client, request: &FailoverRequest) -> anyhow::Result<Vec<String>> {
    let namespace = request.metadata.namespace.as_deref();
    let path = FailoverRequest::url_path(&(), namespace);
    let asked = http::Request::post(format!("{path}?dryRun=All"))
        .header(CONTENT_TYPE, "application/json")
        .body(serde_json::to_vec(request)?.into())?;
    let answer = hub.send(asked).await.context("asking the hub")?;
    if !answer.status().is_success() {
        let code = answer.status();
        let body = answer.into_body().collect().await?.to_bytes();
        let said = serde_json::from_slice(&body)
            .unwrap_or_else(|_| Status::failure(&code.to_string(), ""));
        return Err(kube::Error::Api(said.with_code(code.as_u16()).boxed()).into());
    }
    let warnings = answer.headers().get_all(WARNING).iter();
    let lines: Vec<String> = warnings
        .map(|w| text(&String::from_utf8_lossy(w.as_bytes())))
        .collect();
    whole(lines, namespace.unwrap_or_default())
}

fn whole(lines: Vec<String>, namespace: &str) -> anyhow::Result<Vec<String>> {
    if lines.iter().any(|line| line == WHOLE) {
        return Ok(lines);
    }
    if lines.is_empty() {
        bail!(
            "nobody has planned it: only the manager of a zone does, for the zone's own namespace. Name that with -n (this was {namespace}): kubectl get protectionzones -A. If it is the right one, see whether its manager runs: kubectl -n {namespace} get pods"
        );
    }
    bail!("this is not a whole plan:\n{}", lines.join("\n"))
}

/// The text of a warning (`299 - "…"`), as an API server writes it.
fn text(warning: &str) -> String {
    let quoted = warning.split_once('"').map_or(warning, |(_, rest)| rest);
    let quoted = quoted.strip_suffix('"').unwrap_or(quoted);
    let mut text = String::new();
    let mut rest = quoted.chars();
    while let Some(next) = rest.next() {
        text.extend(if next == '\\' {
            rest.next()
        } else {
            Some(next)
        });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{WHOLE, text, whole};

    #[test]
    fn a_warning_is_told_without_its_quotes() {
        assert_eq!(text(r#"299 - "Job \"a\" runs""#), r#"Job "a" runs"#);
        assert_eq!(text("299 - \"\""), "");
    }

    #[test]
    fn less_than_a_whole_plan_is_an_error() {
        let lines = |all: &[&str]| all.iter().map(|l| l.to_string()).collect::<Vec<_>>();
        let plan = lines(&["Stop VM a.", WHOLE]);
        assert_eq!(whole(plan.clone(), "dr-m").unwrap(), plan);
        let cut = whole(lines(&["Stop VM a."]), "dr-m").unwrap_err();
        assert!(cut.to_string().ends_with("\nStop VM a."));
        let nobody = whole(vec![], "default").unwrap_err().to_string();
        assert!(nobody.contains("-n (this was default)"), "{nobody}");
    }
}
