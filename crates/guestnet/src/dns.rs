//! DNS messages. Pure.
//!
//! A guest's query is never passed on as it is. A new one is made of its name and type, so that the identifier, the case
//! of letters and additional records carry nothing out.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use simple_dns::rdata::{A, OPT, RData};
use simple_dns::{CLASS, Name, OPCODE, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE};

use crate::limits::DNS_MESSAGE_BYTES_MAX;

const HEADER_BYTES: usize = 12;
/// Short, because a VM that is deleted and created again has another address.
const VM_TTL_SECONDS: u32 = 5;
/// As many as the C library uses.
const NAME_SERVERS_MAX: usize = 3;

pub(crate) struct Query {
    id: u16,
    question: Question<'static>,
    edns: bool,
    /// In lower case, without a dot at the end.
    pub name: String,
}

impl Query {
    pub fn parse(message: &[u8]) -> Option<Query> {
        // The parser allocates what the counts claim: one question, and at most one additional record.
        if message.len() > DNS_MESSAGE_BYTES_MAX.into()
            || !matches!(message.get(4..HEADER_BYTES)?, [0, 1, 0, 0, 0, 0, 0, 0 | 1])
        {
            return None;
        }
        let mut packet = Packet::parse(message).ok()?;
        if packet.has_flags(PacketFlag::RESPONSE) || packet.opcode() != OPCODE::StandardQuery {
            return None;
        }
        let question = packet.questions.pop()?.into_owned();
        let name = question.qname.to_string().to_ascii_lowercase();
        Some(Query { id: packet.id(), question, edns: packet.opt().is_some(), name })
    }

    /// Not a zone transfer, which a name server may grant to its own host, nor a name that reads like another one.
    pub fn is_ordinary(&self) -> bool {
        self.question.qclass == QCLASS::CLASS(CLASS::IN)
            && !matches!(self.question.qtype, QTYPE::AXFR | QTYPE::IXFR)
            && self.question.qname.as_bytes().flatten().all(|byte| byte.is_ascii_graphic() && !b".\\".contains(byte))
    }

    /// An answer of our own.
    pub fn answer(&self, code: RCODE, address: Option<Ipv4Addr>) -> Option<Vec<u8>> {
        let mut packet = self.with(Packet::new_reply(self.id), self.question.clone());
        packet.set_flags(PacketFlag::RECURSION_AVAILABLE);
        *packet.rcode_mut() = code;
        if let (Some(address), QTYPE::TYPE(TYPE::A) | QTYPE::ANY) = (address, self.question.qtype) {
            let data = RData::A(A { address: address.into() });
            packet.answers.push(ResourceRecord::new(self.question.qname.clone(), CLASS::IN, VM_TTL_SECONDS, data));
        }
        packet.build_bytes_vec_compressed().ok()
    }

    /// What the host's name server is asked.
    pub fn upstream(&self, id: u16) -> Option<Vec<u8>> {
        let question = Question::new(Name::new_unchecked(&self.name), self.question.qtype, CLASS::IN.into(), false);
        self.with(Packet::new_query(id), question).build_bytes_vec().ok()
    }

    /// The name server's answer to [`upstream`](Self::upstream) as the guest expects it. None if it answers something
    /// else, or says that the server cannot help.
    pub fn downstream(&self, id: u16, mut answer: Vec<u8>) -> Option<Vec<u8>> {
        let mut original = Packet::new_query(self.id);
        original.questions.push(self.question.clone());
        let original = original.build_bytes_vec().ok()?;
        let (header, question) = answer.get_mut(..original.len())?.split_at_mut(HEADER_BYTES);
        let helps = matches!(simple_dns::header_buffer::rcode(header), Ok(RCODE::NoError | RCODE::NameError));
        if !helps || header[..2] != id.to_be_bytes() || !question.eq_ignore_ascii_case(&original[HEADER_BYTES..]) {
            return None;
        }
        header[..2].copy_from_slice(&self.id.to_be_bytes());
        question.copy_from_slice(&original[HEADER_BYTES..]);
        Some(answer)
    }

    fn with<'a>(&self, mut packet: Packet<'a>, question: Question<'a>) -> Packet<'a> {
        packet.set_flags(PacketFlag::RECURSION_DESIRED);
        packet.questions.push(question);
        *packet.opt_mut() = self.edns.then(|| OPT {
            opt_codes: Vec::new(),
            udp_packet_size: DNS_MESSAGE_BYTES_MAX,
            version: 0,
            flags: 0,
        });
        packet
    }
}

/// The addresses in an answer, also behind aliases, with their TTLs.
pub(crate) fn addresses(answer: &[u8]) -> Vec<(Ipv4Addr, Duration)> {
    let records = Packet::parse(answer).map(|packet| packet.answers).unwrap_or_default();
    let address = |record: &ResourceRecord<'_>| match &record.rdata {
        RData::A(a) => Some((a.address.into(), Duration::from_secs(record.ttl.into()))),
        _ => None,
    };
    records.iter().filter_map(address).collect()
}

/// The name servers in the text of resolv.conf(5). Without any, it means the one on this host.
pub(crate) fn name_servers(resolv_conf: &str) -> Vec<SocketAddr> {
    let server = |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
    let mut servers: Vec<IpAddr> = resolv_conf.lines().filter_map(server).take(NAME_SERVERS_MAX).collect();
    if servers.is_empty() {
        servers.push(Ipv4Addr::LOCALHOST.into());
    }
    servers.into_iter().map(|address| SocketAddr::new(address, 53)).collect()
}
