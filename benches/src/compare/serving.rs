//! The jobs that need a real server. Each runs once for each installation of etcd.

use std::{fs, path::Path};

use anyhow::Result;

use super::{
    command::Variables,
    contender::{Contender, Finish, OURS, Until},
    jobs::{BUMP, CRASH, Job, NAMES, NO_BUMP, other, words_of},
    live::{self, DIRECT, LIVE},
    peers::{Installation, Peer, Peers},
    server::Member,
};

/// A restore and the start of its members.
struct Outage {
    name: &'static str,
    /// See [`Job::more`].
    more: &'static [&'static str],
    members: usize,
    flags: &'static [&'static str],
    until: Until,
}

#[rustfmt::skip]
const OUTAGES: [Outage; 3] = [
    Outage { name: "restore-serve", more: &["etcd-start-plain"], members: 1, flags: &[], until: Until::Healthy },
    Outage { name: "first-write", more: &["etcd-start", "compacted"], members: 1, flags: BUMP, until: Until::Written },
    Outage { name: "first-write-3", more: &["etcd-start-3", "compacted-3"], members: 3, flags: BUMP, until: Until::Written },
];

/// The names of all jobs.
pub fn names() -> Vec<&'static str> {
    let rows = OUTAGES.iter().flat_map(|one| [&one.name].into_iter().chain(one.more));
    let more = rows.copied().filter(|name| !NAMES.contains(name));
    NAMES.into_iter().chain(more).chain([LIVE, DIRECT]).chain(CRASH).collect()
}

/// Returns the jobs for the snapshot `input`. They write to `work`, which must be private.
pub fn jobs(program: &Path, peers: &Peers, input: &Path, work: &Path) -> Result<Vec<Job>> {
    let (root, mut jobs) = (work.join("data"), Vec::new());
    for installation in &peers.installations {
        let Some(etcd) = &installation.etcd else { continue };
        let members = Member::three(&root, work)?;
        let all = Commands { program, peers, installation, etcd, input, work, root: &root };
        jobs.extend(OUTAGES.iter().map(|outage| all.outage(outage, &members[..outage.members])));
        let [mut member, ..] = members;
        member.data = work.join("served");
        jobs.extend([
            all.live(member.clone(), None)?,
            all.live(member.clone(), Some(&member.data))?,
        ]);
    }
    Ok(jobs)
}

/// Everything that the commands are built from.
struct Commands<'c> {
    program: &'c Path,
    peers: &'c Peers,
    installation: &'c Installation,
    etcd: &'c Peer,
    input: &'c Path,
    work: &'c Path,
    /// The directory with the data dirs of the members.
    root: &'c Path,
}

impl Commands<'_> {
    /// The same servers start after both restores, so that only the restore differs.
    fn outage(&self, outage: &Outage, members: &[Member]) -> Job {
        let cluster =
            Vec::from_iter(members.iter().map(|one| format!("{}={}", one.name, one.peer_url())))
                .join(",");
        let finish = |restore: Contender| {
            restore
                .with(["--initial-cluster", &cluster])
                .with(outage.flags)
                .making(vec![self.root.to_owned()])
                .finishing(Finish::Serve(self.etcd.clone(), members.to_vec(), outage.until))
        };
        // Before 3.4.27, etcdctl cannot raise the revision, and a later etcdutl does it for that line.
        let own = self.installation.tool.as_ref();
        let is_old = self.etcd.is_of_line(4) && !outage.flags.is_empty();
        let later = self.peers.tools().find(|tool| is_old && !tool.is_of_line(4));
        let theirs = later.or(own).map(|tool| {
            let restore = other(tool, &["snapshot", "restore"], &[self.input]);
            let commands = members.iter().flat_map(|one| {
                let flags = ["--name", &one.name, "--initial-advertise-peer-urls", &one.peer_url()];
                restore
                    .clone()
                    .with(flags)
                    .with(["--data-dir".as_ref(), one.data.as_path()])
                    .commands
            });
            finish(Contender { commands: commands.collect(), ..restore.clone() })
        });
        let ours = words_of(self.program, &["restore", "--all-members"], &[self.root, self.input]);
        let ours = Contender::new(OURS, ours).with(outage.flags.is_empty().then_some(NO_BUMP));
        let job = Job::new(outage.name, finish(ours), theirs.into_iter().collect());
        Job { more: outage.more, ..job }
    }

    /// All clients take the snapshot of one running server. curl discards the stream, so it shows the speed of the server.
    fn live(&self, member: Member, data_dir: Option<&Path>) -> Result<Job> {
        let flags = ["--endpoints", &member.endpoint(), "--command-timeout", "1h"];
        let connection = (&flags[..], &Variables::default());
        let mut job =
            live::job(self.program, &self.installation.etcdctl, connection, data_dir, self.work);
        // An empty message in the framing of gRPC.
        let request = self.work.join("request");
        fs::write(&request, [0; 5])?;
        let curl = self.peers.named("curl").map(|curl| {
            other(curl, &["-q", "-sSf", "--noproxy", "*", "--http2-prior-knowledge"], &[])
                .with(["-H", "content-type: application/grpc", "-H", "te: trailers"])
                .with(["--data-binary", &format!("@{}", request.display())])
                .with(["--unix-socket".as_ref(), member.socket().as_path()])
                .with(["http://localhost/etcdserverpb.Maintenance/Snapshot"])
        });
        job.peers.extend(curl.filter(|_| data_dir.is_none()));
        let restore = ["restore", "-q", "--skip-hash-check", NO_BUMP, "--data-dir"];
        let restore = words_of(self.program, &restore, &[&member.data, self.input]);
        Ok(Job { beside: Some((self.etcd.clone(), member, restore)), ..job })
    }
}
