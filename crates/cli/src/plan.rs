//! The plan of a failover: the zone manager's response to a dry run.

use anyhow::bail;
use farshore_client::rest;
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_core::failover::plan::WHOLE;
use kube::{Client, Resource};

/// The lines of the plan, in order. Nothing is stored. The hub also accepts a dry run that no manager has seen, so
/// an incomplete plan is an error.
pub async fn plan(hub: &Client, request: &FailoverRequest) -> anyhow::Result<Vec<String>> {
    let namespace = request.metadata.namespace.as_deref();
    let path = FailoverRequest::url_path(&(), namespace);
    let lines = rest::warnings(hub, &path, &serde_json::to_value(request)?).await;
    let lines = lines.map_err(|error| match error {
        refusal @ kube::Error::Api(_) => refusal.into(),
        error => anyhow::Error::from(error).context("requesting the preview"),
    })?;
    complete(lines, namespace.unwrap_or_default())
}

fn complete(lines: Vec<String>, namespace: &str) -> anyhow::Result<Vec<String>> {
    if lines.iter().any(|line| line == WHOLE) {
        return Ok(lines);
    }
    if lines.is_empty() {
        bail!(
            "no preview was returned: the zone manager is down, or {namespace} is not a zone's namespace (select it with -n). Run: kubectl -n {namespace} get protectionzones,pods"
        );
    }
    bail!("the preview is incomplete:\n{}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::{WHOLE, complete};

    #[test]
    fn an_incomplete_plan_is_an_error() {
        let lines = |all: &[&str]| all.iter().map(|l| l.to_string()).collect::<Vec<_>>();
        let plan = lines(&["Stop VM a.", WHOLE]);
        assert_eq!(complete(plan.clone(), "dr-m").unwrap(), plan);
        let cut = complete(lines(&["Stop VM a."]), "dr-m").unwrap_err();
        assert!(cut.to_string().ends_with("\nStop VM a."));
        let missing = complete(vec![], "default").unwrap_err().to_string();
        assert!(
            missing.contains("default is not a zone's namespace"),
            "{missing}"
        );
    }
}
