//! Real servers start after a lost password of root, and after a failed upgrade.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    facts::{content, keys_at},
    gateway::{Gateway, key},
    markdown::repository,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    suite.add(
        "rescues::root_gets_a_new_password",
        Needs::lines(&[Line::V36]).and_tools(&["zstd"]),
        password,
    );
    for line in [Line::V34, Line::V35, Line::V36] {
        let name = format!("rescues::{}_serves_the_data_of_3_7", line.tag());
        suite.add(name, Needs::lines(&[line, Line::V37]).and_tools(&["zstd"]), move |dir| {
            earlier(line, dir)
        });
    }
}

fn unpack(case: &str, dir: &Path) -> Result<()> {
    let input = repository().join("testdata/cases").join(case).join("input.tar.zst");
    Desk::new(dir).ok(&format!("tar xf '{}'", input.display())).map(drop)
}

/// Starts a server on what `command` writes, and compares its keys with the client's record.
fn started(line: Line, (command, rest): (&str, &str), dir: &Path) -> Result<Member> {
    let peer = free_url()?;
    let member =
        format!("--name m1 --initial-cluster m1={peer} --initial-advertise-peer-urls {peer}");
    Desk::new(dir).json(&format!("{command} {rest} --data-dir {command} {member}"))?;
    let member = Member::start(Spec::single(line, &dir.join(command), &peer))?;
    has_record(&member.gateway(), dir)?;
    Ok(member)
}

fn has_record(gateway: &Gateway, dir: &Path) -> Result<()> {
    let acked: BTreeMap<String, String> =
        serde_json::from_slice(&fs::read(dir.join("acked.json"))?)?;
    let acked = acked.iter().map(|(name, value)| (key(name.as_bytes()), key(value.as_bytes())));
    let served = keys_at(gateway, 0)?.1.into_iter().filter(|kv| !kv.key.is_empty());
    ensure!(served.map(|kv| (kv.key, kv.value)).eq(acked), "not the acknowledged keys");
    Ok(())
}

fn password(dir: &Path) -> Result<()> {
    unpack("forgotten-root-password", dir)?;
    for command in ["restore", "recover"] {
        let member = started(Line::V36, (command, "n1 --disable-auth"), dir)?;
        let mut gateway = member.gateway();
        let kept = content(&gateway)?;
        ensure!(!kept.roles[&kept.users["shop"][0]].is_empty(), "{:?}", kept.roles);
        gateway.call("auth/user/changepw", &json!({ "name": "root", "password": "new" }))?;
        gateway.call("auth/enable", &json!({}))?;
        ensure!(keys_at(&gateway, 0).is_err(), "authentication is still off");
        gateway.log_in("shop", "shop-pw")?;
        gateway.log_in("root", "new")?;
        has_record(&gateway, dir)?;
    }
    Ok(())
}

fn earlier(line: Line, dir: &Path) -> Result<()> {
    unpack("back-from-3-7", dir)?;
    for command in ["restore", "recover"] {
        let flags = format!("data --for-etcd {}", line.release().trim_end_matches('.'));
        let spec = started(line, (command, &flags), dir)?.sigterm()?;
        // After 3.6, the upgrade can be tried again.
        let line = if line == Line::V36 { Line::V37 } else { line };
        has_record(&Member::start(Spec { line, ..spec })?.gateway(), dir)?;
    }
    Ok(())
}
