//! A db can be read while a running server has locked it.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    inspect::unchanged::{LOOKING, db_only},
    support::{
        dataset::copy_to,
        gateway::key,
        ours,
        peers::{self, Line, Needs},
        server::{Member, Spec, free_url},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("locked::a_running_{}_server_does_not_keep_us_out", line.tag()),
            Needs::lines(&[line, Line::V37]),
            move |dir| read_beside_server(line, dir),
        );
    }
}

fn read_beside_server(line: Line, dir: &Path) -> Result<()> {
    let data_dir = dir.join("live");
    let member = Member::start(Spec::single(line, &data_dir, &free_url()?))?;
    for n in 0..50 {
        let body = json!({"key": key(format!("k{n}").as_bytes()), "value": key(b"v")});
        member.gateway().call("kv/put", &body)?;
    }
    member.wait_until_idle(&member.gateway())?;
    // etcdutl would wait for the server's lock forever.
    for command in LOOKING {
        let flags = db_only(command).join(" ");
        Desk::new(dir).ok(&format!("timeout 120 \"$PROGRAM\" {command} live {flags}"))?;
    }
    let copy = copy_to(&data_dir.join("member/snap/db"), dir, "copy.db")?;
    let (own, peer) = (ours::status(&data_dir, &[ours::NO_WAL])?, peers::status(Line::V37, &copy)?);
    ensure!(own.hash == peer.hash && own.revision == peer.revision, "{own:?} {peer:?}");
    member.gateway().call("kv/put", &json!({"key": key(b"still"), "value": key(b"alive")}))?;
    Ok(())
}
