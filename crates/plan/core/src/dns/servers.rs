//! Finds a name's authoritative servers, and reads what each of them serves.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use farshore_common::{Cause, Problem, words};
use farshore_plan_api::dns::Dns;
use serde::Deserialize;

use super::alias::{self, Form};
use super::records::{A, AAAA, CNAME, Records};
use crate::facts::{Facts, Query, Question};

#[derive(Deserialize)]
struct Answer {
    authoritative: bool,
    records: Vec<Record>,
}

#[derive(Deserialize)]
pub(super) struct Record {
    name: String,
    #[serde(rename = "type")]
    type_: String,
    ttl: i64,
    pub data: String,
}

/// One address of an authoritative server.
#[derive(Clone)]
pub(crate) struct Server {
    /// Empty if the plan gives its address.
    host: String,
    address: IpAddr,
    /// Whether it is a resolver of a private zone, which has no authoritative server that we could ask.
    is_resolver: bool,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.as_str() {
            "" => write!(f, "{}", self.address),
            host => write!(f, "{host} ({})", self.address),
        }
    }
}

/// What a server has for the name.
pub(crate) struct Served {
    pub server: Server,
    /// An alias of a site's target counts as a CNAME to it.
    pub records: Records,
    /// The addresses that it serves, if they can be those of an alias.
    pub alias: Option<Records>,
    /// The longest of them, in seconds. 0 on a resolver, which reports only what is left of it.
    pub ttl: i64,
}

impl Served {
    /// None if the name has no record, or one that no host name can replace.
    pub fn form(&self) -> Option<Form> {
        if self.alias.is_some() {
            return Some(Form::Alias);
        }
        self.records.types().contains(CNAME).then_some(Form::Cname)
    }
}

/// What all authoritative servers have for the name.
#[derive(Default)]
pub(crate) struct Survey {
    pub served: Vec<Served>,
    /// The servers that gave no answer, each with its cause.
    unread: Vec<(String, Cause)>,
}

fn ask(
    server: Option<IpAddr>,
    name: &str,
    type_: &'static str,
    facts: &Facts,
) -> Result<Answer, Cause> {
    let question = Question {
        server,
        name: name.into(),
        type_,
    };
    let answer = facts.ask(Query::Dns(question)).known()?;
    answer.ok_or_else(|| "it gave no answer".into())
}

impl Server {
    /// The name's own records of a type. Those of a cache do not count, and neither do those behind a CNAME.
    pub(super) fn records(
        &self,
        name: &str,
        type_: &'static str,
        facts: &Facts,
    ) -> Result<Vec<Record>, Cause> {
        let mut answer = ask(Some(self.address), name, type_, facts)?;
        if !answer.authoritative && !self.is_resolver {
            return Err(format!("it is not authoritative for {name}").into());
        }
        answer
            .records
            .retain(|it| it.name == name && it.type_ == type_);
        Ok(answer.records)
    }

    fn served(&self, dns: &Dns, facts: &Facts) -> Result<Served, Cause> {
        let mut served = Served {
            server: self.clone(),
            records: Records::default(),
            alias: None,
            ttl: 0,
        };
        for type_ in [CNAME, A, AAAA] {
            for record in self.records(&dns.name, type_, facts)? {
                if !self.is_resolver {
                    served.ttl = served.ttl.max(record.ttl);
                }
                served.records.0.insert((type_, record.data));
            }
            // A CNAME has no other record beside it, and asking for one would have the server follow it.
            if served.records.types().contains(CNAME) {
                return Ok(served);
            }
        }
        if alias::is_possible(dns) && !served.records.0.is_empty() {
            let targets = aliased_targets(dns, &served.records, facts)?;
            served.alias = Some(std::mem::replace(&mut served.records, targets));
        }
        Ok(served)
    }
}

/// Replaces the addresses of each type by the targets that have one of them. One is enough, because each answer for a
/// load balancer has only some of its addresses.
fn aliased_targets(dns: &Dns, served: &Records, facts: &Facts) -> Result<Records, Cause> {
    let mut all = Records::default();
    for type_ in served.types() {
        let (mut targets, mut unread) = (Vec::new(), None);
        for target in dns.targets.values().flatten() {
            let is_served = |record: Record| served.0.contains(&(type_, record.data));
            match ask(None, target, type_, facts) {
                Ok(answer) => {
                    if answer.records.into_iter().any(is_served) {
                        targets.push((CNAME, target.clone()));
                    }
                }
                Err(why) => unread = Some(why.during("asking the hub's resolver for the targets")),
            }
        }
        if targets.is_empty() {
            if let Some(cause) = unread {
                return Err(cause);
            }
            targets.extend(served.0.iter().filter(|record| record.0 == type_).cloned());
        }
        all.0.extend(targets);
    }
    Ok(all)
}

/// The hosts in the NS records of the nearest zone that has the name.
fn discover(name: &str, facts: &Facts) -> Result<BTreeSet<String>, Cause> {
    let mut zone = name;
    // The servers of a top-level domain would only refer to others.
    while let Some((_, parent)) = zone.split_once('.') {
        let answer =
            ask(None, zone, "NS", facts).map_err(|why| why.during("asking the hub's resolver"))?;
        let own = answer
            .records
            .into_iter()
            .filter(|it| it.name == zone && it.type_ == "NS");
        let hosts = BTreeSet::from_iter(own.map(|it| it.data));
        if !hosts.is_empty() {
            return Ok(hosts);
        }
        zone = parent;
    }
    Err("the hub's resolver knows no NS record of its zone".into())
}

/// IPv6 counts only for a host without IPv4, because many clusters have no route for it.
fn addresses(host: &str, facts: &Facts) -> Result<Vec<IpAddr>, Cause> {
    for type_ in [A, AAAA] {
        let answer =
            ask(None, host, type_, facts).map_err(|why| why.during("asking the hub's resolver"))?;
        let found = Vec::from_iter(answer.records.iter().filter_map(|it| it.data.parse().ok()));
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Err("it has no address".into())
}

/// Asks every authoritative server. The error is the message that they cannot be found.
pub(crate) fn survey(dns: &Dns, facts: &Facts) -> Result<Survey, String> {
    let hosts = match &dns.name_servers[..] {
        [] => discover(&dns.name, facts).map_err(|cause| {
            let fact = format!("Cannot find the authoritative servers of {}", dns.name);
            String::from(
                Problem::new(fact, cause).advise("List their addresses in dns.nameServers"),
            )
        })?,
        named => named.iter().cloned().collect(),
    };
    // In the order of their addresses: resolvers shuffle records, and a message must stay the same.
    let (mut servers, mut survey) = (BTreeMap::new(), Survey::default());
    for host in hosts {
        if let Ok(address) = host.parse() {
            servers.insert(address, String::new());
            continue;
        }
        match addresses(&host, facts) {
            Ok(all) => servers.extend(all.into_iter().map(|address| (address, host.clone()))),
            Err(cause) => survey.unread.push((host, cause)),
        }
    }
    for (address, host) in servers {
        let server = Server {
            host,
            address,
            is_resolver: dns.private_zone,
        };
        match server.served(dns, facts) {
            Ok(served) => survey.served.push(served),
            Err(cause) => survey.unread.push((server.to_string(), cause)),
        }
    }
    Ok(survey)
}

impl Survey {
    /// The message about the servers that gave no answer, if there are any.
    pub fn unreachable(&self, name: &str) -> Option<String> {
        let (_, cause) = self.unread.first()?;
        let servers = words::list_by(&self.unread, |(server, _)| server.clone());
        let problem = Problem::new(format!("Cannot read {name} from {servers}"), cause).advise(
            "The hub needs TCP port 53 of each authoritative server, or of each in dns.nameServers",
        );
        Some(problem.into())
    }

    /// The first server that has other records than these.
    pub fn differing(&self, wanted: &Records) -> Option<&Served> {
        self.served.iter().find(|it| it.records != *wanted)
    }

    /// The servers that have these records, for a message.
    pub fn serving(&self, records: &Records) -> String {
        let all = self.served.iter().filter(|it| it.records == *records);
        words::list_by(&Vec::from_iter(all), |it| it.server.to_string())
    }
}
