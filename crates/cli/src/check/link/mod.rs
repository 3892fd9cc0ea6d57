//! `kubectl dr check --link`: has the node agents measure a zone's replication link. Every node probes one of the other
//! cluster, and then one pair makes a transfer in each direction.

mod agent;
mod judge;
mod observe;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::words;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_core::drbd::link_test::{self, State, Task, Throughput};
use futures::future::join_all;
use kube::ResourceExt;
use serde_json::json;

use self::judge::Path;
pub use self::observe::Api;
use self::observe::{End, Usage};
use super::finding::{Finding, Report};
use super::read::look;
use crate::cluster::host;
use crate::exit::Exit;
use crate::{output, rest};

/// Pairs that probe at one time. A firewall between the sites tracks each handshake.
const AT_ONCE: usize = 8;

/// Measures the link between two sites. `only` names the nodes to use; a site of which it names none takes part with all.
///
/// # Errors
/// If the sites are not those of one zone, or `only` names no node of theirs.
pub async fn report(hub: &Api, sites: &[Api], only: &[String]) -> anyhow::Result<Report> {
    let [one, other] = sites else {
        return Err(Exit::Usage
            .because("--link needs both clusters of a zone, such as --site east --site west"));
    };
    let mut report = Report::default();
    let (zone, [ones, others]) = match observe::zone_and_nodes(hub, [one, other], only).await? {
        Ok(seen) => seen,
        Err(unread) => {
            report.checks.push(unread);
            return Ok(report);
        }
    };
    let [ones, others] = [ones, others].map(|all| {
        let usable = |end: Result<_, _>| end.map_err(|why| report.checks.push(why)).ok();
        Vec::from_iter(all.into_iter().filter_map(usable))
    });
    let mut test = Test {
        hub,
        sites,
        zone,
        report,
        asked: 0,
    };
    if let Err(why) = test.run(&ones, &others).await {
        test.report.checks.push(why);
    }
    join_all(ones.iter().chain(&others).map(agent::withdraw)).await;
    Ok(test.report)
}

/// Pairs of indexes in which every node occurs, in rounds in which none occurs twice.
fn rounds(ones: usize, others: usize) -> Vec<Vec<(usize, usize)>> {
    let fewer = ones.min(others);
    if fewer == 0 {
        return Vec::new();
    }
    let pairs = Vec::from_iter((0..ones.max(others)).map(|n| (n % ones, n % others)));
    pairs.chunks(fewer.min(AT_ONCE)).map(Vec::from).collect()
}

struct Test<'a> {
    hub: &'a Api,
    sites: &'a [Api],
    zone: ProtectionZone,
    report: Report,
    asked: usize,
}

impl Test<'_> {
    /// Fails with what kept it from going on.
    async fn run(&mut self, ones: &[End<'_>], others: &[End<'_>]) -> Result<(), Finding> {
        let mut connected = None;
        for round in rounds(ones.len(), others.len()) {
            let pairs = Vec::from_iter(round.iter().map(|(a, b)| [&ones[*a], &others[*b]]));
            connected = connected.or(self.probe(&pairs).await?);
        }
        let Some(([one, other], blocked)) = connected else {
            let what = "Throughput and MTU: no two nodes are known to reach each other.";
            self.report.not_checked.push(what);
            return Ok(());
        };
        let mut measured = BTreeMap::new();
        for (from, to) in [(one, other), (other, one)] {
            let rate = self.transfer(from, to, &blocked).await?;
            measured.extend(rate.map(|rate| (from.site.place.name.clone(), rate)));
        }
        if ones.len() + others.len() > 2 {
            let what = "Other pairs of nodes. To choose one, write --link=NODE,NODE.";
            self.report.not_checked.push(what);
        }
        self.store(measured).await;
        Ok(())
    }

    /// Read before each step, because a VM may be protected meanwhile.
    async fn usage(&self) -> Result<Usage, Finding> {
        observe::usage(self.hub, self.sites, &self.zone).await
    }

    fn next_id(&mut self) -> String {
        self.asked += 1;
        format!("{}/{}", host::clock().now(), self.asked)
    }

    fn too_few_ports(&self, check: &'static str, what: &str) -> Finding {
        let zone = self.zone.name_any();
        self.hub.place.check(check).unknown(
            format!(
                "{what} not measured: zone {zone} has too few reachable ports that no disk has"
            ),
            "Widen spec.ports of the zone, and allow these ports between the sites",
        )
    }

    /// Returns the first pair that is connected in both directions, and its blocked ports.
    async fn probe<'e, 's>(
        &mut self,
        pairs: &[[&'e End<'s>; 2]],
    ) -> Result<Option<([&'e End<'s>; 2], BTreeSet<u16>)>, Finding> {
        let (usage, id) = (self.usage().await?, self.next_id());
        if usage.free.is_empty() {
            return Err(self.too_few_ports("link-ports", "the link is"));
        }
        let names = words::list_by(pairs, |[a, b]| format!("{} with {}", a.node, b.node));
        output::note(&format!("Probing the ports: {names}."));
        let probe = async |from: &End<'_>, to: &End<'_>| {
            let state = agent::ask(from, to, &id, Task::Probe(usage.free.clone())).await;
            let path = Path::of(from, to);
            match state {
                Ok(State::Probed(probed)) => (path.probed(&probed, usage.used), Some(probed)),
                Ok(other) => (vec![path.aborted("link-ports", &other)], None),
                Err(why) => (vec![why], None),
            }
        };
        let both = pairs
            .iter()
            .map(|[a, b]| futures::future::join(probe(a, b), probe(b, a)));
        let mut connected = None;
        for (pair, (there, back)) in pairs.iter().zip(join_all(both).await) {
            self.report.checks.extend(there.0.into_iter().chain(back.0));
            let probed = there.1.zip(back.1);
            let probed = probed.filter(|(a, b)| a.reachable > 0 && b.reachable > 0);
            connected = connected.or(probed.map(|(a, b)| (*pair, &a.blocked | &b.blocked)));
        }
        Ok(connected)
    }

    async fn transfer(
        &mut self,
        from: &End<'_>,
        to: &End<'_>,
        blocked: &BTreeSet<u16>,
    ) -> Result<Option<Throughput>, Finding> {
        let (usage, id) = (self.usage().await?, self.next_id());
        if let Some(failover) = &usage.failover {
            return Err(self.hub.place.check("link-throughput").unknown(
                format!("throughput and MTU are not measured while FailoverRequest {failover} needs the link"),
                "Repeat the check when it has ended",
            ));
        }
        let Some(port) = link_test::spare_port(&usage.free, usage.last, blocked) else {
            return Err(self.too_few_ports("link-throughput", "throughput and MTU are"));
        };
        output::note(&format!("Sending from {} to {}.", from.node, to.node));
        let path = Path::of(from, to);
        // The sender is asked only once the port is known to be the receiver's.
        let ready = agent::ask(to, from, &id, Task::Receive(port)).await?;
        if ready != State::Listening {
            return Err(path.aborted("link-throughput", &ready));
        }
        let mtu = match agent::ask(from, to, &id, Task::Send(port)).await? {
            State::Sent(mtu) => mtu,
            // The receiver may have closed the port for a reason of its own.
            State::Unreachable(error) => match agent::state(to, &id).await? {
                Some(state @ State::Aborted(_)) => {
                    return Err(path.aborted("link-throughput", &state));
                }
                _ => {
                    self.report.checks.push(path.rejected(port, &error));
                    return Ok(None);
                }
            },
            other => return Err(path.aborted("link-throughput", &other)),
        };
        let received = match agent::wait(to, &id, |state| *state != State::Listening).await? {
            State::Received(received) => received,
            other => return Err(path.aborted("link-throughput", &other)),
        };
        self.report.checks.extend(path.transferred(received, mtu));
        Ok((received.bytes > 0).then(|| Throughput {
            bytes_per_second: received.bytes_per_second(),
            measured_at: host::clock().now(),
        }))
    }

    /// Keeps the throughput on the zone, for the plan of `protect`.
    async fn store(&mut self, measured: BTreeMap<String, Throughput>) {
        if measured.is_empty() {
            return;
        }
        let patch =
            json!({"metadata": {"uid": self.zone.uid()}, "status": {"linkThroughput": measured}});
        let (namespace, name) = (self.zone.namespace(), self.zone.name_any());
        let path = rest::path::<ProtectionZone>(&namespace.unwrap_or_default(), &name);
        let stored = look(rest::patch(
            &self.hub.client,
            &format!("{path}/status"),
            &patch,
        ))
        .await;
        let check = self.hub.place.check("link-stored");
        self.report.checks.push(match stored.present() {
            Some(_) => check.passed(format!(
                "zone {name} has the throughput now, and `protect` predicts the first sync with it"
            )),
            None => check.warning(
                format!(
                    "cannot store the throughput on zone {name}: {}",
                    stored.unknown().map_or("it is gone".into(), ToString::to_string)
                ),
                "For `protect` to predict with it, repeat the check with the permission to patch protectionzones/status",
            ),
        });
    }
}
