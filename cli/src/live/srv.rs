//! Finds the endpoints of a cluster in the SRV records of its domain.
//!
//! Source: etcd `client/pkg/srv/srv.go`.

use std::{
    hash::{BuildHasher as _, RandomState},
    io::{Read as _, Write as _},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::internal::edited;
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer, rdata::RData,
};

const DNS_PORT: u16 = 53;

/// Returns the name servers in `/etc/resolv.conf`, or localhost if it has none.
pub fn name_servers() -> Vec<SocketAddr> {
    // A comment may be in any encoding.
    let bytes = edited::read_bytes("/etc/resolv.conf").unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let server =
        |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
    let mut servers: Vec<IpAddr> = text.lines().filter_map(server).collect();
    if servers.is_empty() {
        servers.push(Ipv4Addr::LOCALHOST.into());
    }
    servers.into_iter().map(|server| (server, DNS_PORT).into()).collect()
}

/// Returns the client URLs in `domain`, those with TLS first. `service` tells clusters of one
/// domain apart, and may be empty.
pub fn endpoints(
    servers: &[SocketAddr],
    domain: &str,
    service: &str,
    time_limit: Duration,
) -> Result<Vec<String>> {
    let suffix = if service.is_empty() { String::new() } else { format!("-{service}") };
    let [secure, plain] = [("https", "-ssl"), ("http", "")].map(|(scheme, kind)| {
        let name = format!("_etcd-client{kind}{suffix}._tcp.{domain}");
        let mut found = Err(anyhow!("no DNS server is available"));
        for server in servers {
            found = found.or_else(|_| look_up(*server, &name, time_limit));
        }
        let found = found.with_context(|| format!("look up {name}"))?;
        anyhow::Ok(found.iter().map(|address| format!("{scheme}://{address}")).collect::<Vec<_>>())
    });

    // One successful lookup is enough.
    match (secure, plain) {
        (Err(error), Err(_)) => Err(error),
        (secure, plain) => Ok(secure.into_iter().chain(plain).flatten().collect()),
    }
}

/// Returns `HOST:PORT` for each SRV record of `name`.
fn look_up(server: SocketAddr, name: &str, time_limit: Duration) -> Result<Vec<String>> {
    let mut query = Packet::new_query(RandomState::new().hash_one(name) as u16);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(
        Name::new(name)?,
        TYPE::SRV.into(),
        CLASS::IN.into(),
        false,
    ));

    let answer = exchange(server, &query.build_bytes_vec()?, time_limit)?;
    let answer = Packet::parse(&answer)?;
    let is_answer =
        answer.id() == query.id() && matches!(answer.rcode(), RCODE::NoError | RCODE::NameError);
    ensure!(is_answer, "{server} answered {:?}", answer.rcode());
    let found = answer.answers.iter().filter_map(|record| match &record.rdata {
        RData::SRV(record) => Some(format!("{}:{}", record.target, record.port)),
        _ => None,
    });
    Ok(found.collect())
}

/// Asks over UDP, and over TCP if the answer is too long for that.
fn exchange(server: SocketAddr, query: &[u8], time_limit: Duration) -> Result<Vec<u8>> {
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(time_limit))?;
    socket.send(query)?;
    let mut answer = vec![0; usize::from(u16::MAX)];
    let len = socket.recv(&mut answer).with_context(|| format!("{server} did not answer"))?;
    if !header_buffer::has_flags(&answer, PacketFlag::TRUNCATION)? {
        answer.truncate(len);
        return Ok(answer);
    }

    // Over TCP, each message is preceded by its length in two bytes.
    let mut stream = TcpStream::connect_timeout(&server, time_limit)?;
    stream.set_read_timeout(Some(time_limit))?;
    stream.write_all(&[&u16::try_from(query.len())?.to_be_bytes(), query].concat())?;
    let mut len = [0; 2];
    stream.read_exact(&mut len)?;
    answer.truncate(u16::from_be_bytes(len).into());
    stream.read_exact(&mut answer)?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use simple_dns::{ResourceRecord, rdata::SRV};

    use super::*;

    #[test]
    fn records_with_and_without_tls_become_endpoints() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((len, client)) = socket.recv_from(&mut query) {
                let mut answer = Packet::parse(&query[..len]).unwrap().into_reply();
                let name = answer.questions[0].qname.clone();
                let port = match name.to_string().as_str() {
                    "_etcd-client-ssl-a._tcp.example.org" => Some(1),
                    "_etcd-client-a._tcp.example.org" => Some(2),
                    _ => None,
                };
                let target = Name::new("m1.example.org").unwrap();
                let record =
                    port.map(|port| RData::SRV(SRV { priority: 0, weight: 0, port, target }));
                answer
                    .answers
                    .extend(record.map(|data| ResourceRecord::new(name, CLASS::IN, 1, data)));
                socket.send_to(&answer.build_bytes_vec().unwrap(), client).unwrap();
            }
        });
        let found = |service| {
            endpoints(&[address], "example.org", service, Duration::from_secs(60)).unwrap()
        };
        assert_eq!(found("a"), ["https://m1.example.org:1", "http://m1.example.org:2"]);
        assert!(found("").is_empty());
    }
}
