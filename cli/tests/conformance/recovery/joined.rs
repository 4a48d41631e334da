//! Real servers start on what damaged members give together, with the HashKV of the undamaged members.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use serde_json::{Value, json};

use super::{
    starting::unpacked,
    ward::{Node, eventually},
};
use crate::support::{
    boot,
    facts::latest_hashkv,
    files::{copy_tree, entries},
    gateway::key,
    ours,
    peers::{HashKv, Line, Needs},
    restore_flags::RestoreFlags,
    server::{Member, free_url},
    suite::{Suite, is_long},
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("joined::damaged_members_of_{}_give_their_hashkv", line.tag());
        suite.add_isolated(name, Needs::lines(&[line]), move |dir| sample(line, dir));
    }
}

/// All keys, and the hash of the history.
fn served(member: &Member) -> Result<(HashKv, Value)> {
    let gateway = member.gateway();
    let mut keys =
        gateway.call("kv/range", &json!({"key": key(b"\0"), "range_end": key(b"\0")}))?;
    Ok((latest_hashkv(member, &gateway, false)?, keys["kvs"].take()))
}

fn sample(line: Line, dir: &Path) -> Result<()> {
    let mut dirs = unpacked("calm3", line, dir)?;
    dirs.retain(|path| path.join("member").is_dir());
    dirs.sort();
    // These three have purged their logs, one of them lags, and authentication is still off.
    let dirs = &dirs[dirs.len() - 6..][..3];
    let mut nodes = Vec::new();
    for (number, member) in dirs.iter().enumerate().skip(1) {
        let copy = dir.join(format!("sound-{number}"));
        copy_tree(member, &copy)?;
        nodes.push(Node::recorded(line, &copy)?);
    }
    nodes.iter_mut().try_for_each(Node::start)?;
    let right = eventually(|| served(nodes[0].server.as_ref().context("no server")?))?;
    drop(nodes);

    let mut left = if is_long() { 10 } else { 2 };
    for seed in 0..400 {
        let (place, mut rng) = (tempfile::tempdir_in(dir)?, Rng::with_seed(seed));
        let flags = RestoreFlags::single(place.path().join("new"), &free_url()?);
        let mut words = flags.args();
        words.splice(0..0, ["recover", "-w", "json", "--bump-revision", "0"].map(Into::into));
        for (number, member) in dirs.iter().enumerate() {
            let copy = place.path().join(number.to_string());
            copy_tree(member, &copy)?;
            damage(&copy, &mut rng)?;
            words.push(copy.into());
        }
        let ran = ours::etcdsnap(&words)?;
        let said: Value = serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())?;
        if ran.code == Some(0) && said["recovery"]["rule"] == "joined-copies" {
            let member = Member::start(boot::spec(line, &flags))?;
            let found = served(&member)?;
            ensure!(found == right, "seed {seed}: {found:?}, not {right:?}");
            left -= 1;
        }
        if left == 0 {
            return Ok(());
        }
    }
    anyhow::bail!("too few draws were joined")
}

/// Zeroes three pages of the db, and a sector of the log.
fn damage(member: &Path, rng: &mut Rng) -> Result<()> {
    for (path, _) in entries(member)? {
        let (count, size) = match path.extension() {
            Some(end) if end == "wal" => (1, 512),
            None if path.ends_with("db") => (3, 4096),
            _ => continue,
        };
        let mut bytes = fs::read(&path)?;
        let mut used =
            Vec::from_iter(bytes.chunks_mut(size).filter(|it| it.iter().any(|byte| *byte != 0)));
        // Nothing would show that every log has lost its end.
        used.pop();
        rng.choose_multiple(used, count).into_iter().for_each(|block| block.fill(0));
        fs::write(path, bytes)?;
    }
    Ok(())
}
