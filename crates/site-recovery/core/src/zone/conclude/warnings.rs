//! Conditions that limit what a zone can do. No failover and no installation waits for them.

use std::collections::BTreeSet;

use farshore_common::{Problem, text, words};
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::names;

use super::super::network::Cidr;
use super::super::{Claim, Cluster, hand_over, lvms, replication_tls, settings, toolkit};
use super::{NewCondition, Writer};
use crate::remedy;

impl Writer<'_> {
    /// Each of these conditions, or None where it is to be absent.
    pub(super) fn warnings(&self) -> Vec<(&'static str, Option<NewCondition>)> {
        if !self.observed.deployed() && !self.claims_held() {
            return Vec::new();
        }
        let mut all = vec![
            (types::MODULES_LOADED, Some(self.modules())),
            (types::LINK_HEALTHY, Some(self.link())),
            (types::SETTINGS_VALID, self.unknown_cluster()),
            (
                types::REPLICATION_CERTIFICATES_READY,
                (self.observed.uses_tls).then(|| {
                    replication_tls::condition(self.outcomes.replication_certificates.as_ref())
                }),
            ),
        ];
        let permissions = self.permissions();
        if permissions.is_some() || self.claims_held() {
            all.push((types::PERMISSIONS_COMPLETE, permissions));
        }
        // These stay as they are while a cluster is unreachable.
        if self.claims_held() {
            all.extend([
                (types::REPLICATION_NETWORK_READY, self.networks()),
                (types::REPLICAS_ADOPTED, self.orphans()),
                (types::DEVICE_DISCOVERY_SAFE, lvms::condition(self.observed)),
            ]);
        }
        all.extend(
            self.hub_on_site()
                .map(|c| (types::HUB_INDEPENDENT, Some(c))),
        );
        all
    }

    fn hub_on_site(&self) -> Option<NewCondition> {
        let clusters = || self.observed.clusters.iter();
        let host = &clusters().find(|c| self.observed.hosts_hub(c))?.name;
        let other = &clusters().find(|c| c.name != *host)?.name;
        let problem = Problem::new(
            format!("The hub would be lost with cluster {host}"),
            "that cluster hosts it",
        )
        .advise(format!(
            "After that, nothing fails over until you rebuild the hub on {other}"
        ))
        .run(format!(
            "kubectl dr recover --context {other} --from {other} --dry-run"
        ));
        Some(NewCondition::unmet(types::HUB_ON_SITE, problem))
    }

    /// Whether a cluster has agents, and none with a module: no VM can be protected then.
    pub(super) fn a_cluster_has_no_module(&self) -> bool {
        self.observed.clusters.iter().any(|cluster| {
            let agents = cluster.details.nodes.iter().filter(|n| n.report.is_some());
            settings::without_module(cluster) == agents.count().max(1)
        })
    }

    pub(super) fn modules(&self) -> NewCondition {
        let clusters = || self.observed.clusters.iter();
        let lacking: Vec<&Cluster> = clusters()
            .filter(|c| settings::without_module(c) > 0)
            .collect();
        if !lacking.is_empty() {
            return NewCondition::unmet(types::MODULE_MISSING, self.missing_modules(&lacking));
        }
        match clusters().find(|c| c.details.nodes.iter().all(|n| n.report.is_none())) {
            Some(cluster) => NewCondition::unknown(
                types::NO_AGENT_REPORTS,
                format!(
                    "There is no report from a node agent of cluster {}.",
                    cluster.name
                ),
            ),
            None => NewCondition::met("Loaded", self.loaded_modules()),
        }
    }

    fn loaded_modules(&self) -> String {
        let mut message = "Every node agent has a DRBD module.".to_owned();
        let mut old = Vec::new();
        for cluster in &self.observed.clusters {
            for node in &cluster.details.nodes {
                if node.report.as_ref().is_some_and(|r| r.module_lacks_fixes()) {
                    old.push(format!("{} (cluster {})", node.name, cluster.name));
                }
            }
        }
        if !old.is_empty() {
            message += &format!(
                " Upgrade DRBD to {} on {}: earlier versions can leave replicas different.",
                crate::drbd::release::FIXED,
                words::list(&old)
            );
        }
        message
    }

    fn missing_modules(&self, clusters: &[&Cluster]) -> Problem {
        let nodes = || clusters.iter().flat_map(|c| &c.details.nodes);
        let places = clusters.iter().map(|cluster| {
            let nodes: Vec<_> = cluster
                .details
                .nodes
                .iter()
                .filter(|n| n.lacks_module())
                .collect();
            format!(
                "{} (cluster {})",
                words::list_by(&nodes, |n| n.name.clone()),
                cluster.name
            )
        });
        let why = nodes().find_map(|n| n.report.as_ref()?.module_error.as_deref());
        let fact = format!(
            "No DRBD module is loaded on {}",
            places.collect::<Vec<_>>().join(" and ")
        );
        let mut problem = Problem::new(fact, why.unwrap_or("the agent reports no cause"))
            .advise("These nodes cannot hold protected disks");
        let loaders = &self.observed.zone.spec.module_loader;
        let off = clusters
            .iter()
            .filter(|c| !loaders.get(&c.name).is_some_and(|l| l.enabled));
        let off: Vec<String> = off
            .map(|c| format!(r#""{}":{{"enabled":true}}"#, c.name))
            .collect();
        if off.is_empty() {
            if nodes().any(|node| toolkit::lacks_headers(&node.os_image)) {
                problem = problem.advise("CoreOS needs the driver toolkit of its kernel: docs/install/openshift.md#the-drbd-module");
            }
            let cluster = clusters.first().map_or("", |c| &c.name);
            return problem.advise("The module loader is still running, or has failed. If its log has an error, fix the cause and delete the agent's pod").run(format!(
                "kubectl --context {cluster} -n {WORKLOAD_NAMESPACE} logs -l app.kubernetes.io/component=drbd-node-agent -c drbd-module-loader --prefix"
            ));
        }
        problem.advise("Install DRBD 9 on them, or turn the module loader on").run(format!(
            r#"kubectl -n {} patch protectionzone {} --type=merge -p '{{"spec":{{"moduleLoader":{{{}}}}}}}'"#,
            self.observed.namespace(),
            self.observed.name(),
            off.join(",")
        ))
    }

    fn unknown_cluster(&self) -> Option<NewCondition> {
        let mut named = self.observed.zone.spec.module_loader.keys();
        let name = named.find(|name| self.observed.clusters.iter().all(|c| c.name != **name))?;
        let cause = format!("the zone has no cluster {}", text::shell(name));
        let problem = Problem::new("An entry of spec.moduleLoader has no effect", cause);
        Some(NewCondition::unmet(
            types::UNKNOWN_CLUSTER,
            problem.run(self.edit_command()),
        ))
    }

    fn edit_command(&self) -> String {
        format!(
            "kubectl -n {} edit protectionzone {}",
            self.observed.namespace(),
            self.observed.name()
        )
    }

    fn networks(&self) -> Option<NewCondition> {
        let clusters = self.observed.clusters.iter();
        let set: Vec<_> = clusters
            .filter_map(|c| Some((c, self.observed.cidr(c)?)))
            .collect();
        let fault = set
            .iter()
            .find_map(|(cluster, cidr)| self.network(cluster, cidr));
        let in_force = words::list_by(&set, |(c, cidr)| format!("{cidr} on cluster {}", c.name));
        let message = format!("The replication network is {in_force}.");
        fault.or_else(|| (!set.is_empty()).then(|| NewCondition::met("InForce", message)))
    }

    fn network(&self, cluster: &Cluster, cidr: &str) -> Option<NewCondition> {
        let name = &cluster.name;
        let unused = format!("The nodes of cluster {name} replicate over their InternalIP");
        let network = match cidr.parse::<Cidr>() {
            Ok(network) => network,
            Err(why) => {
                let problem = Problem::new(unused, format!("its replicationNetwork.cidr {why}"));
                return Some(NewCondition::unmet(
                    types::INVALID_CIDR,
                    problem.run(self.edit_command()),
                ));
            }
        };
        if settings::network(self.observed, cluster).is_none() {
            let cause = format!(
                "its replicationNetwork.cidr {cidr} has never been in force, and only you may move the link"
            );
            let problem = Problem::new(unused, cause)
                .advise("Remove the field. Setting it again reconnects the protected VMs over it, without a full resync")
                .run(self.edit_command());
            return Some(NewCondition::unmet(types::NOT_ACTIVATED, problem));
        }
        let agents = cluster.details.nodes.iter().filter(|n| n.report.is_some());
        let outside: Vec<_> = agents
            .filter(|n| settings::address(n, Some(network)).is_none())
            .collect();
        (!outside.is_empty()).then(|| {
            let fact = format!("Some nodes of cluster {name} cannot hold protected disks");
            let cause = format!(
                "there is no address in {cidr} on {}",
                words::list_by(&outside, |n| n.name.clone())
            );
            let problem = Problem::new(fact, cause)
                .advise("Connect them to that network, or correct replicationNetwork.cidr");
            NewCondition::unmet(
                types::NODES_OUTSIDE_NETWORK,
                problem.run(self.edit_command()),
            )
        })
    }

    fn permissions(&self) -> Option<NewCondition> {
        let clusters = self.observed.clusters.iter();
        let clusters: Vec<_> = clusters.filter(|c| !c.details.lacking.is_empty()).collect();
        let lacking: BTreeSet<_> = clusters.iter().flat_map(|c| &c.details.lacking).collect();
        let lacking: Vec<String> = lacking.iter().map(ToString::to_string).collect();
        let names: Vec<&str> = clusters.iter().map(|c| c.name.as_str()).collect();
        let commands = names.iter().map(|name| remedy::grant_access(name));
        let cause = format!(
            "on cluster {}, the credential may not {}",
            names.join(" and "),
            lacking.join(", ")
        );
        let problem = Problem::new("A site's role is outdated", cause)
            .run(commands.collect::<Vec<_>>().join(" && "));
        (!clusters.is_empty())
            .then(|| NewCondition::unmet(types::INSUFFICIENT_PERMISSIONS, problem))
    }

    fn orphans(&self) -> Option<NewCondition> {
        let identity = hand_over::identity(self.observed);
        let requested = self.observed.requested.iter();
        let requested: BTreeSet<String> = requested
            .map(|vm| names::drbd_resource(&identity, vm))
            .collect();
        let clusters = &self.observed.clusters;
        let held = || clusters.iter().filter(|c| c.claim() == Some(&Claim::Held));
        let find = |is_meant: &dyn Fn(&(String, String)) -> bool| {
            held().find_map(|cluster| {
                let replicas = cluster.details.replicas.iter();
                let orphans = replicas.filter(|it| !requested.contains(&it.1) && is_meant(it));
                let orphans = Vec::from_iter(orphans);
                let cause = format!(
                    "no ProtectionRequest exists for DRBDResource {} on cluster {}",
                    words::list_by(&orphans, |(namespace, name)| format!("{namespace}/{name}")),
                    cluster.name
                );
                (!orphans.is_empty()).then_some((cluster.name.clone(), cause))
            })
        };
        // It may be what `abandon-standby` has left, or the last replica. Nothing here tells them apart.
        let lacks_peer = |replica: &(String, String)| {
            let mut all = clusters.iter();
            all.any(|c| c.details.replicas.binary_search(replica).is_err())
        };
        let (cluster, problem) = if let Some((cluster, cause)) = find(&lacks_peer) {
            let problem = Problem::new("Some replicas have no peer", cause)
                .advise(format!(
                    "If you unprotected their VMs with abandon-standby, their data is stale and they may run on both clusters: stop and delete them on {cluster}"
                ))
                .advise("Otherwise, create their ProtectionRequests again");
            (cluster, problem)
        } else {
            let (cluster, cause) = find(&|_| true)?;
            let problem = Problem::new("Some replicated VMs cannot fail over", cause)
                .advise("Create their ProtectionRequests again; they adopt the replicas");
            (cluster, problem)
        };
        let problem = problem.run(format!("kubectl --context {cluster} get drbdresources -A"));
        Some(NewCondition::unmet(types::REQUESTS_MISSING, problem))
    }
}
