//! Chooses addresses and ports that do not collide.

use std::net::IpAddr;

use super::Node;
use crate::{
    base::{ids::MemberId, url::PeerUrl},
    keyspace::schema::members,
};

/// etcd's default port for clients.
const CLIENT_PORT: u16 = 2379;
/// The lowest port that a process may listen on without privileges.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;
/// How many client URLs of a member are considered. A corrupted file may list any number.
const MAX_CLIENT_URLS: usize = 16;

/// Returns the URLs that etcd must listen on to be reachable under `urls`. It listens on IP
/// addresses and `localhost` only, so any other name becomes `0.0.0.0`. If one URL covers all
/// addresses, the specific ones with the same port are dropped.
pub(super) fn listen_urls(urls: &[String]) -> Vec<String> {
    let mut listeners: Vec<(String, Option<Endpoint>)> = Vec::new();
    for url in urls {
        let endpoint = Endpoint::of(url).map(|(_, endpoint)| endpoint);
        let named = endpoint.filter(|endpoint| endpoint.address().is_none());
        let listener = match named {
            Some(Endpoint { scheme, port, .. }) => {
                let wildcard = Endpoint { scheme, host: "0.0.0.0".to_owned(), port };
                (wildcard.to_string(), Some(wildcard))
            }
            None => (url.clone(), Endpoint::of(url).map(|(_, endpoint)| endpoint)),
        };
        if !listeners.contains(&listener) {
            listeners.push(listener);
        }
    }

    let is_wildcard =
        |endpoint: &Endpoint| endpoint.address().is_some_and(|address| address.is_unspecified());
    let is_covered = |endpoint: &Endpoint| {
        let others = listeners.iter().filter_map(|(_, other)| other.as_ref());
        !is_wildcard(endpoint)
            && others.into_iter().any(|other| is_wildcard(other) && other.port == endpoint.port)
    };
    let kept = listeners.iter().filter(|(_, endpoint)| !endpoint.as_ref().is_some_and(is_covered));
    kept.map(|(url, _)| url.clone()).collect()
}

/// Chooses the client URLs of each member, so that they collide with no peer URL and with no other
/// member on the same machine. The result is sorted by the members' names.
pub(super) fn client_urls<'m>(
    members: &'m [Node],
    old: &[members::Member],
) -> Vec<(&'m Node, Vec<String>)> {
    let mut members: Vec<&Node> = members.iter().collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));

    let mut ports = Ports::default();
    for member in &members {
        let machine = hosts(&member.peer_urls);
        let peers = endpoints(&member.peer_urls);
        ports.0.extend(peers.map(|endpoint| UsedPort {
            machine: machine.clone(),
            client_of: None,
            endpoint,
        }));
    }

    let assigned = members.into_iter().map(|member| {
        let old_member = old.iter().find(|old| !old.name.is_empty() && old.name == member.name);
        (member, assign_client_urls(member, old_member, &mut ports))
    });
    assigned.collect()
}

/// Chooses and reserves the client URLs of `member`. It keeps those of `old_member`, with the host
/// replaced if the member has moved. Without any, it gets the default port on its first peer host.
fn assign_client_urls(
    member: &Node,
    old_member: Option<&members::Member>,
    ports: &mut Ports,
) -> Vec<String> {
    let own_hosts = hosts(&member.peer_urls);
    let peers: Vec<Endpoint> = endpoints(&member.peer_urls).collect();
    let first_peer = peers.first().cloned();
    // Prefer the port below a peer port, as in 2379 and 2380.
    let preferred: Vec<u16> = peers.iter().filter_map(|peer| peer.port.checked_sub(1)).collect();

    let mut urls = Vec::new();
    for url in old_member.iter().flat_map(|old| &old.client_urls).take(MAX_CLIENT_URLS) {
        let Ok(parsed) = PeerUrl::parse(url) else { continue };
        let Some((_, mut endpoint)) = Endpoint::of(url) else {
            urls.push(parsed.to_string());
            continue;
        };
        let old_hosts = old_member.map(|old| hosts(&old.peer_urls)).unwrap_or_default();
        let host = endpoint.machine();
        if old_hosts.contains(&host)
            && !own_hosts.contains(&host)
            && let Some(peer) = &first_peer
        {
            endpoint.host.clone_from(&peer.host);
        }
        urls.push(ports.reserve(member, &own_hosts, &preferred, endpoint).to_string());
    }

    if urls.is_empty() {
        let (scheme, host) = first_peer
            .map(|peer| (peer.scheme, peer.host))
            .unwrap_or_else(|| ("http".to_owned(), "localhost".to_owned()));
        let default_endpoint = Endpoint { scheme, host, port: CLIENT_PORT };
        urls.push(ports.reserve(member, &own_hosts, &preferred, default_endpoint).to_string());
    }
    urls
}

fn endpoints(urls: &[String]) -> impl Iterator<Item = Endpoint> {
    urls.iter().filter_map(|url| Endpoint::of(url)).map(|(_, endpoint)| endpoint)
}

/// Returns the host of each URL, in the form of [`Endpoint::machine`].
fn hosts(urls: &[String]) -> Vec<String> {
    endpoints(urls).map(|endpoint| endpoint.machine()).collect()
}

/// The ports in use on each host.
#[derive(Default)]
struct Ports(Vec<UsedPort>);

/// A port in use. Two members are on the same machine if their peer URLs have a host in common.
struct UsedPort {
    machine: Vec<String>,
    /// The member whose clients use it. Several client URLs of one member may have the same port.
    client_of: Option<MemberId>,
    endpoint: Endpoint,
}

impl Ports {
    /// Reserves `wanted` for the clients of `member`. If its port is in use, takes the first free
    /// one among `preferred`, then above the highest port in use, and then below that.
    fn reserve(
        &mut self,
        member: &Node,
        machine: &[String],
        preferred: &[u16],
        wanted: Endpoint,
    ) -> Endpoint {
        let preferred = preferred.iter().copied().filter(|port| *port > 0);
        let highest_port =
            self.0.iter().map(|used| used.endpoint.port).max().unwrap_or(CLIENT_PORT);
        let higher_ports = highest_port.checked_add(1).into_iter().flat_map(|next| next..=u16::MAX);
        let candidates = [wanted.port]
            .into_iter()
            .chain(preferred)
            .chain(higher_ports)
            .chain(FIRST_UNPRIVILEGED_PORT..highest_port);

        let with_port = |port| Endpoint { port, ..wanted.clone() };
        let is_free = |endpoint: &Endpoint| {
            !self.0.iter().any(|used| {
                used.endpoint.port == endpoint.port
                    && used.client_of != Some(member.id)
                    && machine.iter().any(|host| used.machine.contains(host))
                    && used.endpoint.conflicts_with(endpoint)
            })
        };
        let endpoint = candidates.map(with_port).find(is_free).unwrap_or(wanted);

        let (machine, client_of) = (machine.to_vec(), Some(member.id));
        self.0.push(UsedPort { machine, client_of, endpoint: endpoint.clone() });
        endpoint
    }
}

/// Scheme, host and port of a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    scheme: String,
    /// A name or an address, without brackets.
    host: String,
    port: u16,
}

impl Endpoint {
    /// Parses a URL. Returns `None` for a Unix socket, or if the port is not a number.
    fn of(url: &str) -> Option<(PeerUrl, Self)> {
        let url = PeerUrl::parse(url).ok()?;
        let (scheme, host, port) = url.tcp_address()?;
        let endpoint = Self { scheme: scheme.to_owned(), host: host.to_owned(), port };
        Some((url, endpoint))
    }

    /// Returns the host, with `localhost` replaced by `127.0.0.1` so that the two compare as equal.
    fn machine(&self) -> String {
        let host = if self.host == "localhost" { "127.0.0.1" } else { &self.host };
        host.to_owned()
    }

    /// The address that etcd would listen on, or `None` for a name, which it does not accept.
    fn address(&self) -> Option<IpAddr> {
        if self.host == "localhost" { Some([127, 0, 0, 1].into()) } else { self.host.parse().ok() }
    }

    /// Whether two servers on the same machine cannot both listen on these endpoints, given the
    /// same port.
    fn conflicts_with(&self, other: &Self) -> bool {
        let specific =
            |endpoint: &Self| endpoint.address().filter(|address| !address.is_unspecified());
        !matches!((specific(self), specific(other)), (Some(ours), Some(theirs)) if ours != theirs)
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { scheme, host, port } = self;
        if host.contains(':') {
            write!(f, "{scheme}://[{host}]:{port}")
        } else {
            write!(f, "{scheme}://{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(text: &str) -> Vec<Node> {
        let one = |(id, pair): (u64, &str)| {
            let (name, url) = pair.split_once('=').unwrap();
            Node { id: MemberId(id), name: name.to_owned(), peer_urls: vec![url.to_owned()] }
        };
        (1..).zip(text.split(',')).map(one).collect()
    }

    fn known(name: &str, peers: &[&str], clients: &[&str]) -> members::Member {
        let texts = |urls: &[&str]| urls.iter().map(|url| (*url).to_owned()).collect();
        members::Member {
            id: MemberId(1),
            peer_urls: texts(peers),
            is_learner: false,
            name: name.to_owned(),
            client_urls: texts(clients),
        }
    }

    fn clients(initial: &str, old: &[members::Member]) -> Vec<(String, String)> {
        let members = cluster(initial);
        let found = client_urls(&members, old);
        found.into_iter().map(|(member, urls)| (member.name.clone(), urls.join(","))).collect()
    }

    #[test]
    fn etcd_listens_on_addresses_where_a_url_has_a_name() {
        for (urls, expected) in [
            ("http://localhost:2380", "http://localhost:2380"),
            ("https://10.0.0.1:2380", "https://10.0.0.1:2380"),
            ("https://[fd00::1]:2380", "https://[fd00::1]:2380"),
            ("https://cp1.example:2380", "https://0.0.0.0:2380"),
            ("http://[fe80::1%25eth0]:2380", "http://0.0.0.0:2380"),
            ("http://a:1,http://b:1,http://b:2", "http://0.0.0.0:1,http://0.0.0.0:2"),
            ("http://10.0.0.1:1,http://b:1", "http://0.0.0.0:1"),
            ("unix:///run/etcd", "unix:///run/etcd"),
        ] {
            let urls: Vec<String> = urls.split(',').map(str::to_owned).collect();
            assert_eq!(listen_urls(&urls).join(","), expected, "{urls:?}");
        }
    }

    #[test]
    fn clients_are_served_where_they_were_or_at_the_new_host() {
        let old = [
            known(
                "a",
                &["http://10.0.0.1:2380"],
                &["http://10.0.0.1:4001", "http://127.0.0.1:4001"],
            ),
            known(
                "b",
                &["http://10.0.0.2:2380"],
                &["https://etcd.example:2379", "https://10.0.0.2:2379"],
            ),
            known("c", &["http://10.0.0.3:2380"], &[]),
        ];
        let same = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=https://10.0.0.3:2380";
        assert_eq!(
            clients(same, &old),
            [
                ("a".into(), "http://10.0.0.1:4001,http://127.0.0.1:4001".into()),
                ("b".into(), "https://etcd.example:2379,https://10.0.0.2:2379".into()),
                ("c".into(), "https://10.0.0.3:2379".into()),
            ]
        );
        assert_eq!(
            clients("a=http://192.0.2.1:2380", &old),
            [("a".to_owned(), "http://192.0.2.1:4001,http://127.0.0.1:4001".to_owned())]
        );
        let unnamed = [known("", &["http://10.0.0.1:2380"], &["http://10.0.0.1:1"])];
        assert_eq!(clients("=http://10.0.0.1:2380", &unnamed)[0].1, "http://10.0.0.1:2379");
    }

    #[test]
    fn members_of_one_host_get_ports_of_their_own_and_members_of_several_the_usual_one() {
        let ports = |initial: &str, old: &[members::Member]| -> Vec<String> {
            clients(initial, old).into_iter().map(|(_, urls)| urls).collect()
        };
        assert_eq!(
            ports("a=http://localhost:2380,b=http://127.0.0.1:12380,c=http://localhost:22380", &[]),
            ["http://localhost:2379", "http://127.0.0.1:12379", "http://localhost:22379"]
        );
        assert_eq!(
            ports("a=http://h:2380,b=http://h:2381,c=http://h:2382", &[]),
            ["http://h:2379", "http://h:2383", "http://h:2384"]
        );
        assert_eq!(ports("a=http://h:2379", &[]), ["http://h:2378"]);
        assert_eq!(
            ports("a=http://127.0.0.1:2380,b=http://127.0.0.2:2380", &[]),
            ["http://127.0.0.1:2379", "http://127.0.0.2:2379"]
        );
        // Members that were on three hosts are now on one.
        let three = ["a", "b", "c"].map(|name| {
            known(name, &[&format!("http://{name}:2380")], &[&format!("http://{name}:2379")])
        });
        assert_eq!(
            ports("a=http://h:2380,b=http://h:3380,c=http://h:4380", &three),
            ["http://h:2379", "http://h:3379", "http://h:4379"]
        );
        assert_eq!(ports("a=http://h:65535,b=http://h:65534", &three).len(), 2);
    }
}
