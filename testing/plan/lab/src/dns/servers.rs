//! The zone's authoritative servers and a recursive resolver, which read and write real DNS messages.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use farshore_runtime::dns::Dns;
use simple_dns::rdata::{CNAME, NS, RData, TXT};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord};

use super::zone::{SERVERS, State, Zone, is_in_zone};

/// A process's way to the zone's servers. Its resolver always answers, and no other address does.
pub fn connect(zone: &Zone) -> Dns {
    let zone = zone.clone();
    Dns::in_process(Arc::new(move |server, query| {
        let state = zone.state();
        let is_up = |address: IpAddr| {
            let mut up = SERVERS
                .iter()
                .filter(|(name, _)| !state.down.contains(*name));
            up.any(|(_, own)| *own == address.to_string())
        };
        if !server.is_none_or(is_up) {
            return Box::pin(std::future::pending());
        }
        let reply = reply(&state, &query, server.is_some()).map_err(io::Error::other);
        Box::pin(std::future::ready(reply))
    }))
}

fn rdata<'a>(type_: &str, data: &'a str) -> Result<RData<'a>> {
    Ok(match type_ {
        "A" => RData::A(data.parse::<Ipv4Addr>()?.into()),
        "AAAA" => RData::AAAA(data.parse::<Ipv6Addr>()?.into()),
        "CNAME" => RData::CNAME(CNAME(Name::new(data)?)),
        "NS" => RData::NS(NS(Name::new(data)?)),
        "TXT" => RData::TXT(TXT::try_from(data)?),
        other => bail!("the lab's DNS has no type {other}"),
    })
}

fn reply(state: &State, query: &[u8], is_authoritative: bool) -> Result<Vec<u8>> {
    let query = Packet::parse(query)?;
    let question = query.questions.first().context("no question")?;
    let name = question.qname.to_string();
    let mut reply = Packet::new_reply(query.id());
    reply.questions.push(question.clone());
    let is_served = match is_authoritative {
        true => is_in_zone(&name),
        false => query.has_flags(PacketFlag::RECURSION_DESIRED),
    };
    if !is_served {
        *reply.rcode_mut() = RCODE::Refused;
        return Ok(reply.build_bytes_vec()?);
    }
    if is_authoritative {
        reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    }
    *reply.rcode_mut() = RCODE::NameError;
    for ((_, type_), set) in state.records.iter().filter(|((own, _), _)| *own == name) {
        *reply.rcode_mut() = RCODE::NoError;
        for data in &set.data {
            let rdata = rdata(type_, data)?;
            if type_ == "CNAME" || question.qtype == QTYPE::TYPE(rdata.type_code()) {
                let record = ResourceRecord::new(question.qname.clone(), CLASS::IN, set.ttl, rdata);
                reply.answers.push(record);
            }
        }
    }
    Ok(reply.build_bytes_vec_compressed()?)
}
