//! Restores a store that is mostly free pages after a compaction. Guards against skipping a page that is in use,
//! against free pages without disk blocks, which etcd cannot reuse on a full disk, and against bytes
//! that depend on whether the verification was faster than the copy.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    facts::keys_at,
    gateway::key,
    peers::{self, Line, Needs, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V37]).and_bbolt();
    suite.add("sparse::free_pages_are_skipped_but_keep_their_disk_blocks", needs, holes);
}

/// Writes 40 MB below `prefix`, and small keys before, between and after.
fn fill(member: &Member, prefix: &str) -> Result<()> {
    for n in 0..80_u8 {
        let (name, len) = if n % 20 == 19 { ("small", 9000) } else { (prefix, 1 << 19) };
        let name = format!("{name}/{n}");
        let put = json!({"key": key(name.as_bytes()), "value": key(&vec![n + 1; len])});
        member.gateway().call("kv/put", &put)?;
    }
    Ok(())
}

fn holes(dir: &Path) -> Result<()> {
    let (desk, peer) = (Desk::new(dir), free_url()?);
    let member = Member::start(Spec::single(Line::V37, &dir.join("old"), &peer))?;
    fill(&member, "gone")?;
    desk.ok(&format!(
        "c() {{ {} --endpoints {} --command-timeout 2m \"$@\"; }}
        c del --prefix gone/; c put last value; c compact --physical 83; c snapshot save s.db",
        programs(Line::V37)?.etcdctl.display(),
        member.client_url
    ))?;
    let (_, wanted) = keys_at(&member.gateway(), 0)?;
    member.sigkill()?;

    // A compressed snapshot is verified before the copy begins, and its first db is not a copy.
    desk.ok(&format!(
        "etcdsnap convert s.db s.zst
        for s in s.db s.zst; do etcdsnap restore $s --bump-revision 0 --all-members of-$s --initial-cluster a=http://a:1,b=http://b:1; done
        for db in of-s.{{db,zst}}/{{a,b}}/member/snap/db; do cmp $db of-s.db/a/member/snap/db; done
        etcdsnap restore - --bump-revision 0 --data-dir piped < <(cat s.db)
        for s in s.db s.zst; do etcdsnap restore $s --bump-revision 0 --compact --all-members compact-$s --initial-cluster a=http://a:1,b=http://b:1; done
        etcdsnap restore s.db --bump-revision 0 --data-dir new --name m1 --initial-cluster m1={peer} --initial-advertise-peer-urls {peer}"
    ))?;
    for data_dir in ["new", "piped", "of-s.db/b", "of-s.zst/a", "of-s.zst/b"] {
        let db = dir.join(data_dir).join("member/snap/db");
        let (len, allocated) = (db.metadata()?.len(), db.metadata()?.blocks() * 512);
        ensure!(len > 36 << 20 && allocated >= len, "{data_dir}: {allocated} of {len} bytes");
        peers::bbolt_check(&db)?;
    }
    desk.ok("for db in compact-*/*/member/snap/db; do (( $(stat -c '%b * %B >= %s' $db) )); done")?;

    let member = Member::start(Spec::single(Line::V37, &dir.join("new"), &peer))?;
    ensure!(keys_at(&member.gateway(), 0)?.1 == wanted, "the server has other keys");
    fill(&member, "again")?;
    member.sigterm()?;
    desk.ok("etcdsnap verify new").map(drop)
}
