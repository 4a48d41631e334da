//! Real servers with flags or in modes that change what we must say about them.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    support::{
        gateway::key,
        peers::{Line, Needs},
        server::{Member, Spec, free_url},
        suite::Suite,
        workdir::Desk,
    },
    undo::eventually,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("server_flags::two_learners_need_a_higher_limit", needs(), learners);
    suite.add("server_flags::a_proxy_is_no_unreachable_member", needs(), proxy);
    suite.add("server_flags::top_names_the_flags_that_shrink_a_wal", needs(), large_wal);
}

fn start(dir: &Path, flags: &[&str]) -> Result<Member> {
    let mut spec = Spec::single(Line::V36, &dir.join("data"), &free_url()?);
    spec.extra = flags.iter().map(ToString::to_string).collect();
    let member = Member::start(spec)?;
    member.gateway().call("kv/put", &json!({"key": key(b"a")}))?;
    Ok(member)
}

fn learners(dir: &Path) -> Result<()> {
    let member = start(dir, &["--max-learners=2"])?;
    for _ in 0..2 {
        let learner = json!({"peerURLs": [free_url()?], "isLearner": true});
        eventually(|| member.gateway().call("cluster/member/add", &learner))?;
    }
    let spec = member.sigterm()?;

    let desk = Desk::new(dir);
    let start = desk.json("doctor data")?["members"][0]["start"].take();
    ensure!(start["outcome"] == "unknown" && start["maxLearners"] == 2, "{start}");
    desk.expect("etcdsnap doctor data", 0, &["HEALTHY", "--max-learners=2"])?;

    ensure!(Member::start(Spec { extra: Vec::new(), ..spec.clone() }).is_err());
    Member::start(spec).map(drop)
}

fn proxy(dir: &Path) -> Result<()> {
    let member = start(dir, &[])?;
    let proxy = member.start_grpc_proxy()?;
    let url = &proxy.client_url;

    let text =
        eventually(|| Desk::new(dir).ok(&format!("etcdsnap save --endpoints {url} b.db 2>&1")))?;
    ensure!(text.contains("through a gRPC proxy") && !text.contains("did not respond"), "{text}");
    Ok(())
}

fn large_wal(dir: &Path) -> Result<()> {
    let member = start(dir, &[])?;
    let put = json!({"key": key(b"job"), "value": key(&vec![b'x'; 1_000_000])});
    for _ in 0..70 {
        let revision = member.gateway().call("kv/put", &put)?["header"]["revision"].take();
        member.gateway().call("kv/compaction", &json!({"revision": revision, "physical": true}))?;
    }
    let mut spec = member.sigterm()?;

    let desk = Desk::new(dir);
    let before = desk.json("top data")?["disk"]["wal"].as_u64();
    ensure!(before > Some(70_000_000));
    desk.expect("etcdsnap top data", 0, &["WAL (2 segments)", "--snapshot-count", "--max-wals"])?;

    // etcd purges segments when it starts, and then every 30 seconds.
    spec.extra = vec!["--snapshot-count=5".to_owned(), "--max-wals=1".to_owned()];
    let member = Member::start(spec)?.restart()?;
    eventually(|| desk.ok("test ! -e data/member/wal/0000000000000000-*"))?;
    member.sigterm()?;
    ensure!(desk.json("top data")?["disk"]["wal"].as_u64() < before);
    Ok(())
}
