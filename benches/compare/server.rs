//! Runs real servers on restored data, and notes when they serve.

use std::{
    fmt,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::progress::Progress;

use super::peers::Peer;
use crate::etcd::Etcd;

/// The context of every error of a starting server.
#[derive(Debug)]
pub struct NotServing;

impl fmt::Display for NotServing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("etcd does not serve the restored data")
    }
}

/// The name, the data dir and the addresses of a server.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub data: PathBuf,
    pub client: SocketAddr,
    pub peer: SocketAddr,
}

impl Member {
    /// Describes three members with data dirs in `root`.
    pub fn three(root: &std::path::Path) -> Result<[Self; 3]> {
        // The ports must stay free for minutes, and other programs take theirs on 127.0.0.1.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let own = Ipv4Addr::new(127, high.saturating_add(1), middle, low);
        let mut held = Vec::new();
        let mut free = || {
            let listener =
                TcpListener::bind((own, 0)).or_else(|_| TcpListener::bind("127.0.0.1:0"))?;
            listener.local_addr().inspect(|_| held.push(listener))
        };
        let [a, b, c] = ["a", "b", "c"].map(|name| {
            let (client, peer) = (free().context("find a free port")?, free()?);
            anyhow::Ok(Self { name: name.to_owned(), data: root.join(name), client, peer })
        });
        Ok([a?, b?, c?])
    }

    /// Sends one HTTP request. etcdctl would distort the time, because it waits for a second after a refused connection.
    fn ask(&self, request: &str, body: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.client)?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        let head = format!("Host: localhost\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.client)
    }

    pub fn peer_url(&self) -> String {
        format!("http://{}", self.peer)
    }
}

/// A server on the loopback interface. Dropping it stops the server and removes its data dir.
pub struct Server {
    etcd: Etcd,
    member: Member,
}

impl Server {
    /// Starts `etcd` on the data dir of `member`.
    pub fn spawn(etcd: &Peer, member: &Member) -> Result<Self> {
        let (client, peer) = (member.endpoint(), member.peer_url());
        let etcd = Etcd::spawn(
            Command::new(&etcd.path),
            &member.name,
            &member.data,
            [&client, &peer],
            1 << 40,
        );
        Ok(Self { etcd: etcd.context(NotServing)?, member: member.clone() })
    }

    /// Waits for `/health`, which needs a leader and a read through raft.
    pub fn wait_for_health(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |member, _| {
            let health = member.ask("GET /health", "").unwrap_or_default();
            ensure!(!health.contains("ALARM"), "the data has an active alarm");
            Ok(health.contains(r#""health":"true""#))
        })
    }

    /// Waits until the server has acknowledged a write.
    pub fn wait_for_write(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |member, _| {
            let answer = member.ask("POST /v3/kv/put", r#"{"key":"YmVuY2g="}"#).unwrap_or_default();
            ensure!(
                !answer.contains("user name"),
                "the data has auth enabled, so a write needs a password"
            );
            let has_alarm = answer.contains("space exceeded") || answer.contains("corrupt");
            ensure!(!has_alarm, "the data has an active alarm");
            Ok(answer.contains(r#""revision""#))
        })
    }

    /// Waits until a server that serves has finished the compaction that it resumed at its start. Only its log says that
    /// there is one.
    pub fn wait_for_compaction(&mut self, progress: &dyn Progress) -> Result<()> {
        self.wait(progress, |_, etcd| {
            let log = etcd.log()?;
            Ok(!log.contains("resume scheduled compaction")
                || log.contains("finished scheduled compaction"))
        })
    }

    fn wait(
        &mut self,
        progress: &dyn Progress,
        is_done: impl Fn(&Member, &Etcd) -> Result<bool>,
    ) -> Result<()> {
        let waited =
            self.etcd.wait(progress, |etcd| Ok(is_done(&self.member, etcd)?.then_some(())));
        progress.go_on()?;
        waited.context(NotServing)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.etcd.kill();
        // Its files are in a temporary directory.
        let _ = std::fs::remove_dir_all(&self.member.data);
    }
}
