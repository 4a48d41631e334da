//! Finds the local user at the other end of a loopback connection.

use std::{fs, net::SocketAddr, time::Instant};

use procfs::net::TcpNetEntry;
use tokio::sync::Mutex;

use super::call::blocking;
use crate::sockets::{connected, tcp_sockets};

const ROOT: u32 = 0;
/// The user ID that the kernel shows by default for a user whom this user namespace does not map.
const OVERFLOW_UID: u32 = 65_534;
/// The length of a range in `uid_map` that covers every user ID.
const ALL_UIDS: &str = "4294967295";
/// How often the owner is looked up. The kernel can skip a socket if its table changes between two
/// reads.
const ATTEMPTS: usize = 5;

/// The sockets that were read last, and when that read began. A burst of connections shares one
/// read, because a busy machine has thousands of sockets.
static SOCKET_TABLE: Mutex<(Vec<TcpNetEntry>, Option<Instant>)> =
    Mutex::const_new((Vec::new(), None));

/// Returns why the client at `peer`, which is connected to `local`, is refused. This user and root
/// are admitted.
pub async fn refusal_reason(peer: SocketAddr, local: SocketAddr) -> Option<String> {
    let mut client_uid = None;
    for _ in 0..ATTEMPTS {
        client_uid = current_owner(peer, local).await;
        if client_uid.is_some() {
            break;
        }
    }

    let server_uid = rustix::process::geteuid().as_raw();
    let client = match client_uid.filter(|uid| Some(*uid) != unmapped_uid()) {
        Some(uid) if uid == server_uid || uid == ROOT => return None,
        Some(uid) => format!("this connection belongs to user ID {uid}"),
        None => "the owner of this connection is unknown".to_owned(),
    };
    let admitted = if server_uid == ROOT {
        "root".to_owned()
    } else {
        format!("user ID {server_uid} and root")
    };
    Some(format!(
        "etcdsnap serves this file only to {admitted}, but {client}; to admit every user, start `etcdsnap serve` with --insecure"
    ))
}

/// Looks up the client's user ID in a table of sockets whose read began after this call did.
async fn current_owner(peer: SocketAddr, local: SocketAddr) -> Option<u32> {
    let asked_at = Some(Instant::now());
    let (table, read_at) = &mut *SOCKET_TABLE.lock().await;
    // An earlier table may show another user's socket with the same address.
    if *read_at <= asked_at {
        let began = Instant::now();
        // A client's IPv6 socket can connect to an IPv4 address.
        *table = blocking(tcp_sockets).await.ok()?;
        *read_at = Some(began);
    }
    owner(table, peer, local)
}

/// Returns the user ID of the open socket that connects `peer` to `local`. Returns `None` if there
/// is no such socket, or if several have different owners.
fn owner(sockets: &[TcpNetEntry], peer: SocketAddr, local: SocketAddr) -> Option<u32> {
    let mut owners = connected(sockets, peer, local).map(|it| it.uid);
    let first = owners.next()?;
    owners.all(|other| other == first).then_some(first)
}

/// Returns the ID that stands for all users outside this user namespace, or `None` if every user is
/// mapped.
fn unmapped_uid() -> Option<u32> {
    let maps_everybody = match fs::read_to_string("/proc/self/uid_map") {
        Ok(map) => map.split_whitespace().nth(2) == Some(ALL_UIDS),
        // The kernel has no user namespaces.
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };
    let configured =
        || fs::read_to_string("/proc/sys/kernel/overflowuid").ok()?.trim().parse().ok();
    (!maps_everybody).then(|| configured().unwrap_or(OVERFLOW_UID))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use procfs::{FromReadSI as _, current_system_info, net::TcpNetEntries};

    use super::*;

    #[test]
    fn only_the_open_socket_of_the_client_names_the_owner() {
        let found = |lines: &[(&str, &str, &str, u32, u32)]| {
            let lines = lines.iter().map(|(local, remote, state, uid, inode)| {
                format!("0: {local} {remote} {state} 0:0 0:0 0 {uid} 0 {inode}\n")
            });
            let table = "header\n".to_owned() + &String::from_iter(lines);
            let [peer, local] = ["127.0.0.1:16", "127.0.0.1:32"].map(|it| it.parse().unwrap());
            let sockets = TcpNetEntries::from_read(table.as_bytes(), current_system_info());
            owner(&sockets.unwrap().0, peer, local)
        };
        let (client, server) = ("0100007F:0010", "0100007F:0020");
        let mapped = |address: &str| format!("0000000000000000FFFF0000{address}");
        assert_eq!(found(&[(server, client, "01", 0, 5), (client, server, "01", 7, 6)]), Some(7));
        assert_eq!(found(&[(&mapped(client), &mapped(server), "01", 7, 6)]), Some(7));
        assert_eq!(found(&[("0200007F:0010", server, "01", 0, 6)]), None);
        assert_eq!(found(&[(client, "0100007F:0021", "01", 0, 6)]), None);
        assert_eq!(found(&[(client, server, "06", 0, 0)]), None);
        assert_eq!(found(&[(client, server, "01", 0, 0)]), None);
        assert_eq!(found(&[(client, server, "01", 0, 5), (client, server, "01", 7, 6)]), None);
    }

    #[test]
    fn an_own_connection_is_admitted_until_it_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let refusal_reason = |peer, local| runtime.block_on(refusal_reason(peer, local));
        assert_eq!(refusal_reason(peer, local), None);
        client.shutdown(std::net::Shutdown::Both).unwrap();
        assert!(refusal_reason(peer, local).unwrap().contains("is unknown"));
    }
}
