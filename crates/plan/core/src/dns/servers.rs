//! Finds a name's authoritative servers, and reads what each of them serves.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use farshore_common::{Cause, Problem, words};
use farshore_plan_api::dns::Dns;
use serde::Deserialize;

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
    pub records: Records,
    /// The longest of them, in seconds.
    pub ttl: i64,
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
        if !answer.authoritative {
            return Err(format!("it is not authoritative for {name}").into());
        }
        answer
            .records
            .retain(|it| it.name == name && it.type_ == type_);
        Ok(answer.records)
    }

    fn served(&self, name: &str, facts: &Facts) -> Result<Served, Cause> {
        let mut served = Served {
            server: self.clone(),
            records: Records::default(),
            ttl: 0,
        };
        for type_ in [CNAME, A, AAAA] {
            for record in self.records(name, type_, facts)? {
                served.ttl = served.ttl.max(record.ttl);
                served.records.0.insert((type_, record.data));
            }
            // An alias has no other record, and asking for one would have the server follow it.
            if served.records.types().contains(CNAME) {
                break;
            }
        }
        Ok(served)
    }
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
        let server = Server { host, address };
        match server.served(&dns.name, facts) {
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
