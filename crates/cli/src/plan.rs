//! What a failover would do: the answer of a dry run, which the zone's manager gives.

use anyhow::bail;
use farshore_api::FailoverRequest;
use farshore_runtime::dry_run;
use farshore_site_recovery_core::failover::plan::WHOLE;
use kube::{Client, Resource};

/// The sentences of the plan, in order. Nothing is stored. The hub also accepts a request that nobody has planned, so
/// that less than a whole plan is an error.
pub async fn plan(hub: &Client, request: &FailoverRequest) -> anyhow::Result<Vec<String>> {
    let namespace = request.metadata.namespace.as_deref();
    let path = FailoverRequest::url_path(&(), namespace);
    let lines = dry_run::warnings(hub, &path, &serde_json::to_value(request)?).await;
    let lines = lines.map_err(|error| match error {
        refusal @ kube::Error::Api(_) => refusal.into(),
        error => anyhow::Error::from(error).context("asking the hub"),
    })?;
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

#[cfg(test)]
mod tests {
    use super::{WHOLE, whole};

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
