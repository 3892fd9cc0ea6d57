//! Judges what two nodes have measured.

use std::collections::BTreeSet;
use std::net::IpAddr;

use farshore_common::words;
use farshore_site_recovery_core::drbd::link_test::{Probed, Received, State};
use farshore_site_recovery_core::drbd::node_report::ROUND_TRIP_LIMIT_MILLIS;

use super::super::finding::{Finding, Outcome, Place};
use super::observe::End;
use crate::time;

/// From this share of handshakes on, loss is a failure.
const LOSS_PERCENT: usize = 5;
/// A little less than a link of 100 Mbit/s carries.
const SLOW_BYTES_PER_SECOND: i64 = 10 << 20;
/// The disk of the example in a message.
const EXAMPLE_BYTES: i64 = 100 << 30;

/// One direction between two nodes.
pub struct Path<'a> {
    /// The sender's cluster.
    pub place: &'a Place,
    pub from: (&'a str, IpAddr),
    pub to: (&'a str, IpAddr),
}

impl<'a> Path<'a> {
    pub fn of(from: &'a End<'_>, to: &'a End<'_>) -> Self {
        Self {
            place: &from.site.place,
            from: (&from.node, from.address),
            to: (&to.node, to.address),
        }
    }

    fn say(&self, fact: impl AsRef<str>) -> String {
        format!("{} to {}: {}", self.from.0, self.to.0, fact.as_ref())
    }

    /// A command for the sending node, with the receiver's address at its end.
    fn run(&self, command: &str) -> String {
        format!("On node {}, run: {command} {}", self.from.0, self.to.1)
    }

    fn allow(&self, ports: &str) -> String {
        let (from, to) = (self.from.1, self.to.1);
        format!(
            "Allow TCP {ports} from {from} to {to}, on both nodes and on the firewalls between them"
        )
    }

    /// `used` ports were left out.
    pub fn probed(&self, probed: &Probed, used: usize) -> Vec<Finding> {
        let check = self.place.check("link-ports");
        let (blocked, error) = (ranges(&probed.blocked), probed.error.as_deref());
        let error = error.unwrap_or("no response");
        let Some(micros) = probed.round_trip_micros else {
            return vec![match probed.blocked.is_empty() {
                true => self.aborted("link-ports", &State::Aborted("disks have all ports".into())),
                false => check.failed(
                    self.say(format!("no port is reachable ({error})")),
                    format!("Check the link and its routes. {}", self.allow(&blocked)),
                ),
            }];
        };
        let left_out = match used {
            0 => String::new(),
            used => format!("; not probed: {used} in use by disks"),
        };
        let ports = match probed.blocked.len() {
            0 => check.passed(self.say(format!(
                "all {} free ports are reachable{left_out}",
                probed.reachable
            ))),
            count => check.failed(
                self.say(format!(
                    "{} blocked: {blocked} ({error}){left_out}",
                    words::count(count, "port")
                )),
                self.allow(&blocked),
            ),
        };
        vec![ports, self.round_trip(micros), self.loss(probed)]
    }

    fn round_trip(&self, micros: u64) -> Finding {
        let check = self.place.check("link-round-trip");
        let fact = self.say(format!("round trip {:.1} ms", micros as f64 / 1000.0));
        match micros <= ROUND_TRIP_LIMIT_MILLIS * 1000 {
            true => check.passed(fact),
            false => check.warning(
                format!("{fact}, above the limit of {ROUND_TRIP_LIMIT_MILLIS} ms. Every write of a protected VM waits that long"),
                format!("Find the slow hop, or use a shorter link. {}", self.run("tracepath")),
            ),
        }
    }

    fn loss(&self, probed: &Probed) -> Finding {
        let (check, lost, all) = (
            self.place.check("link-loss"),
            probed.lost,
            probed.handshakes,
        );
        let result = match lost {
            0 => return check.passed(self.say(format!("no loss in {all} handshakes"))),
            _ if lost.saturating_mul(100) < all.saturating_mul(LOSS_PERCENT) => Outcome::Warning,
            _ => Outcome::Failed,
        };
        let percent = 100.0 * lost as f64 / all as f64;
        check.finding(
            result,
            self.say(format!(
                "{lost} of {all} handshakes lost a packet ({percent:.1} %). Each lost packet stalls the writes of a VM"
            )),
            format!(
                "Find the hop that drops packets, or a firewall that limits new connections. {}",
                self.run("mtr --report")
            ),
        )
    }

    pub fn transferred(&self, received: Received, mtu: u32) -> Vec<Finding> {
        let check = self.place.check("link-mtu");
        if received.bytes == 0 {
            let headers = if self.to.1.is_ipv4() { 28 } else { 48 };
            let ping = format!("ping -M do -s {}", mtu.saturating_sub(headers));
            return vec![check.failed(
                self.say(format!(
                    "small packets arrive, but those of {mtu} bytes do not. DRBD would connect and then stall"
                )),
                format!(
                    "Lower the nodes' MTU to that of the path, or let ICMP \"packet too big\" through. {}",
                    self.run(&ping)
                ),
            )];
        }
        let mtu = check.passed(self.say(format!("MTU {mtu}")));
        let (check, rate) = (
            self.place.check("link-throughput"),
            received.bytes_per_second(),
        );
        let fact = self.say(format!(
            "throughput {}/s; a sync of {} takes about {}",
            words::bytes(rate),
            words::bytes(EXAMPLE_BYTES),
            time::short((EXAMPLE_BYTES / rate.max(1)).unsigned_abs())
        ));
        let throughput = match rate >= SLOW_BYTES_PER_SECOND {
            true => check.passed(fact),
            false => check.warning(
                format!("{fact}. No protected VM writes faster"),
                "Repeat the check when no disk syncs. If it stays this low, give replication more bandwidth",
            ),
        };
        vec![throughput, mtu]
    }

    /// A probe takes a refusal for the node's own. Only a listener shows that it was a firewall's.
    pub fn rejected(&self, port: u16, error: &str) -> Finding {
        self.place.check("link-ports").failed(
            self.say(format!(
                "cannot connect to port {port}, although the agent listens there ({error})"
            )),
            format!(
                "Look for a rule that rejects connections or translates addresses. {}",
                self.allow("to the zone's ports")
            ),
        )
    }

    /// An agent ended a task without a measurement.
    pub fn aborted(&self, check: &'static str, state: &State) -> Finding {
        let why = match state {
            State::Aborted(why) => why,
            _ => "an agent gave an unexpected response",
        };
        self.place.check(check).unknown(
            self.say(format!("not measured: {why}")),
            "Repeat the check, or choose other nodes with --link=NODE,NODE",
        )
    }
}

/// `7000-7009, 7500`.
fn ranges(ports: &BTreeSet<u16>) -> String {
    let ports = Vec::from_iter(ports.iter().copied());
    let runs = ports.chunk_by(|one, next| next - one == 1);
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    words::list(&Vec::from_iter(runs))
}
