//! Asks one DNS server one question. It uses TCP only, which every server must offer: a lost datagram would look like a
//! lost server, and clients do not retry.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Cause, CauseKind};
use futures::future::BoxFuture;
use serde::Serialize;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, ResourceRecord, TYPE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::failure::timed_out;

const PORT: u16 = 53;
/// For the connection and the answer together.
const TIMEOUT: Duration = Duration::from_secs(3);
const RESOLV_CONF: &str = "/etc/resolv.conf";
const TYPES: [(&str, TYPE); 5] = [
    ("A", TYPE::A),
    ("AAAA", TYPE::AAAA),
    ("CNAME", TYPE::CNAME),
    ("NS", TYPE::NS),
    ("TXT", TYPE::TXT),
];

/// Sends a message to a server, and returns its reply. No server means the recursive resolver.
pub type Exchange =
    dyn Fn(Option<IpAddr>, Vec<u8>) -> BoxFuture<'static, io::Result<Vec<u8>>> + Send + Sync;

/// How a process reaches DNS servers.
#[derive(Clone)]
pub struct Dns(Option<Arc<Exchange>>);

/// What a server has answered. A name that does not exist has no records.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Answer {
    /// Whether the server has the name's zone.
    pub authoritative: bool,
    /// Also those of the names that a CNAME leads to.
    pub records: Vec<Record>,
}

/// One record. Names are in lower case, without a final dot.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Record {
    /// The name that has it.
    pub name: String,
    /// Such as `AAAA`.
    #[serde(rename = "type")]
    pub type_: &'static str,
    /// In seconds.
    pub ttl: u32,
    /// An address, a name or a text.
    pub data: String,
}

impl Dns {
    /// Asks over the network.
    pub fn network() -> Self {
        Self(None)
    }

    /// Hands each message to `exchange`: virtual time has no sockets.
    pub fn in_process(exchange: Arc<Exchange>) -> Self {
        Self(Some(exchange))
    }

    /// Asks a server, or else the machine's resolvers, for the records of a type: A, AAAA, CNAME, NS or TXT.
    pub fn ask<'a>(
        &'a self,
        server: Option<IpAddr>,
        name: &'a str,
        type_: &'a str,
    ) -> BoxFuture<'a, Result<Answer, Cause>> {
        Box::pin(async move {
            let query = encode(name, type_)?;
            let servers = match (&self.0, server) {
                (Some(exchange), _) => return answer(exchange(server, query)).await,
                (None, Some(server)) => vec![server],
                (None, None) => {
                    resolvers(&std::fs::read_to_string(RESOLV_CONF).unwrap_or_default())
                }
            };
            let mut last = Err(format!("{RESOLV_CONF} names no resolver").into());
            for server in servers {
                last = answer(over_tcp(SocketAddr::new(server, PORT), &query)).await;
                if last.is_ok() {
                    break;
                }
            }
            last
        })
    }
}

fn resolvers(resolv_conf: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let mut words = line.strip_prefix("nameserver")?.split_whitespace();
        words.next()?.parse().ok()
    };
    resolv_conf.lines().filter_map(address).collect()
}

async fn answer(reply: impl Future<Output = io::Result<Vec<u8>>>) -> Result<Answer, Cause> {
    match tokio::time::timeout(TIMEOUT, reply).await {
        Ok(Ok(reply)) => decode(&reply),
        Ok(Err(error)) => Err(Cause::new(CauseKind::Unreachable, error.kind().to_string())),
        Err(_) => Err(timed_out(TIMEOUT)),
    }
}

async fn over_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(server).await?;
    let framed = [&length.to_be_bytes(), query].concat();
    stream.write_all(&framed).await?;
    let mut reply = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}

fn encode(name: &str, type_: &str) -> Result<Vec<u8>, Cause> {
    let known = TYPES.iter().find(|(text, _)| *text == type_);
    let (_, type_) = known.ok_or_else(|| format!("{type_} is no supported record type"))?;
    let invalid = |_| Cause::from(format!("{name:?} is not a DNS name"));
    // Each query has a connection of its own, so its ID tells nothing apart.
    let mut query = Packet::new_query(0);
    // The resolver of a private zone answers no other query. The reply shows whether it is authoritative.
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(invalid)?;
    let question = Question::new(name, (*type_).into(), CLASS::IN.into(), false);
    query.questions.push(question);
    query.build_bytes_vec().map_err(invalid)
}

fn decode(reply: &[u8]) -> Result<Answer, Cause> {
    let reply = Packet::parse(reply).map_err(|_| "its reply is no DNS message")?;
    if !reply.has_flags(PacketFlag::RESPONSE) || reply.has_flags(PacketFlag::TRUNCATION) {
        return Err("its reply is incomplete".into());
    }
    match reply.rcode() {
        RCODE::NoError | RCODE::NameError => Ok(Answer {
            authoritative: reply.has_flags(PacketFlag::AUTHORITATIVE_ANSWER),
            records: reply.answers.iter().filter_map(record).collect(),
        }),
        RCODE::Refused => Err("it refused the query".into()),
        other => Err(format!("it answered with the error {other:?}").into()),
    }
}

fn record(record: &ResourceRecord) -> Option<Record> {
    let plain = |name: &Name| name.to_string().to_lowercase();
    let (type_, data) = match &record.rdata {
        RData::A(it) => ("A", Ipv4Addr::from(it.address).to_string()),
        RData::AAAA(it) => ("AAAA", Ipv6Addr::from(it.address).to_string()),
        RData::CNAME(it) => ("CNAME", plain(&it.0)),
        RData::NS(it) => ("NS", plain(&it.0)),
        RData::TXT(it) => ("TXT", String::try_from(it.clone()).ok()?),
        _ => return None,
    };
    Some(Record {
        name: plain(&record.name),
        type_,
        ttl: record.ttl,
        data,
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// An authoritative reply: `Shop.example` is an alias of `lb.example`, which has 192.0.2.1. Its names are compressed.
    const REPLY: &[u8] = b"\0\0\x84\0\0\x01\0\x02\0\0\0\0\
        \x04Shop\x07example\0\0\x01\0\x01\
        \xc0\x0c\0\x05\0\x01\0\0\0\x0a\0\x05\x02lb\xc0\x11\
        \xc0\x2a\0\x01\0\x01\0\0\0\x3c\0\x04\xc0\0\x02\x01";

    #[tokio::test]
    async fn a_query_and_its_reply_cross_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let query = encode("shop.example", "A").unwrap();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut received = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut received).await.unwrap();
            stream.write_u16(REPLY.len() as u16).await.unwrap();
            stream.write_all(REPLY).await.unwrap();
            received
        };
        let (received, reply) =
            tokio::join!(server, over_tcp(listener.local_addr().unwrap(), &query));
        assert_eq!(
            received,
            b"\0\0\x01\0\0\x01\0\0\0\0\0\0\x04shop\x07example\0\0\x01\0\x01"
        );
        let answer = decode(&reply.unwrap()).unwrap();
        let line = |it: &Record| format!("{} {} {} {}", it.name, it.ttl, it.type_, it.data);
        assert!(answer.authoritative);
        assert_eq!(
            Vec::from_iter(answer.records.iter().map(line)),
            [
                "shop.example 10 CNAME lb.example",
                "lb.example 60 A 192.0.2.1"
            ]
        );
    }

    #[test]
    fn only_a_complete_reply_shows_that_a_name_has_no_record() {
        let with_flags = |flags: [u8; 2]| decode(&[&[0, 0], &flags[..], &[0; 8]].concat());
        assert_eq!(with_flags([0x84, 3]).unwrap().records, []);
        // Refused, a server's failure, a truncated reply, and the query itself.
        for flags in [[0x80, 5], [0x80, 2], [0x86, 0], [0, 0]] {
            assert!(with_flags(flags).is_err(), "{flags:?}");
        }
        for length in 0..REPLY.len() {
            assert!(decode(&REPLY[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn the_resolvers_keep_their_order() {
        let file = "search a.example\n# nameserver 192.0.2.9\nnameserver 192.0.2.2\nnameserver\t2001:db8::1 # second\n";
        let found = resolvers(file).into_iter().map(|it| it.to_string());
        assert_eq!(Vec::from_iter(found), ["192.0.2.2", "2001:db8::1"]);
    }
}
