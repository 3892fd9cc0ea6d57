//! The move of one replica to another node of its site, for `vm replace-node` and `node evacuate --within-site`.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::NODE_LOST;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_core::protection::replace_node::{
    MOVING_NODE, PRIMARY, STANDBY, requested,
};
use kube::ResourceExt;
use serde_json::json;

use super::options::WaitOptions;
use super::protect;
use super::session::Session;
use crate::exit::Exit;
use crate::rest;

/// The node that holds a VM's disks on a cluster.
pub fn node_of<'a>(request: &'a ProtectionRequest, cluster: &str) -> Option<&'a str> {
    let status = request.status.as_ref()?;
    let of_role = match request.spec.source_cluster == cluster {
        true => &status.source_node,
        false => &status.target_node,
    };
    status
        .nodes
        .get(cluster)
        .or(of_role.as_ref())
        .map(String::as_str)
}

/// A VM's replica on one node.
pub struct Replica<'a> {
    pub request: &'a ProtectionRequest,
    pub cluster: &'a str,
    pub node: &'a str,
}

impl Replica<'_> {
    fn is_primary(&self) -> bool {
        self.request.spec.source_cluster == self.cluster
    }

    fn annotation(&self) -> String {
        let role = match self.request.condition(NODE_LOST) {
            _ if self.is_primary() => PRIMARY,
            // This form lapses if the node returns.
            Some(_) => "",
            None => STANDBY,
        };
        format!("{role}{}", self.node)
    }

    /// The zone manager's plan. Fails with [`Exit::Refused`] if it would not begin.
    pub async fn plan(&self, session: &Session) -> anyhow::Result<Vec<String>> {
        let path = rest::path::<ProtectionRequest>(&session.namespace, &self.request.name_any());
        let patch = json!({"metadata": {"annotations": {REPLACE_NODE: self.annotation()}}});
        let plan = rest::patch_warnings(&session.cluster.client, &path, &patch).await;
        let mut plan = plan.map_err(|error| session.cluster.failed(error))?;
        if plan.is_empty() {
            let worst = match self.is_primary() {
                true => "restarts it",
                false => "may leave it with one copy until a full resync has ended",
            };
            plan.push(format!(
                "The zone manager returned no preview for VM {}. The move {worst}.",
                self.request.vm()
            ));
        }
        Ok(plan)
    }

    /// Requests the move. With `--wait`, fails unless the replica ends on another node.
    pub async fn leave(
        &self,
        session: &Session,
        waiting: WaitOptions,
    ) -> anyhow::Result<ProtectionRequest> {
        let request = session
            .annotate(self.request, REPLACE_NODE, &self.annotation())
            .await?;
        let stays = |now: &ProtectionRequest| node_of(now, self.cluster) == Some(self.node);
        let poll = |now: &ProtectionRequest| {
            let is_over = requested(now).is_none() && now.condition(MOVING_NODE).is_none();
            let is_protected = protect::phase(now) == ProtectionPhase::Protected;
            (
                vec![protect::progress(now)],
                is_over && (is_protected || stays(now)),
            )
        };
        let request = session
            .follow(request, waiting, "status --watch", poll)
            .await?;
        if waiting.wait && stays(&request) {
            return Err(Exit::Error.because(format!(
                "the replica of {} is still on node {}; the request's events have the cause. Run: kubectl -n {} describe protectionrequest {}",
                request.vm(),
                self.node,
                session.namespace,
                request.name_any()
            )));
        }
        Ok(request)
    }
}
