//! Changed values in members whose log lacks its beginning, because a restore created it.
//!
//! Guards against accepting a db whose values were changed although the log still has the true ones, and against calling
//! what a server wrote damage. Real servers write keys, leases, transactions and compactions before and after the restore.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use serde_json::json;

use crate::{
    recovery::rebuilt::{places_of, write},
    restore::restoring::done,
    support::{
        advice::doctor,
        boot,
        dataset::seed,
        gateway::key,
        ours,
        peers::{Line, Needs},
        restore_flags::RestoreFlags,
        server::{Member, Spec, free_url},
        suite::{Suite, is_long},
    },
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("partial_logs::show_changed_values_in_{}", line.tag()),
            Needs::lines(&[line]),
            move |dir| (0..rounds()).try_for_each(|round| changed(line, round, dir)),
        );
        suite.add(
            format!("partial_logs::accept_a_repeated_setup_in_{}", line.tag()),
            Needs::lines(&[line]),
            move |dir| repeated_setup(line, dir),
        );
    }
}

/// Returns the number of members for each version.
fn rounds() -> u64 {
    if is_long() { 25 } else { 2 }
}

/// Returns the usual number of changed values for each member.
fn changes() -> usize {
    if is_long() { 40 } else { 5 }
}

fn changed(line: Line, round: u64, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(67).wrapping_add(round * 8 + line as u64));
    let dir = &dir.join(round.to_string());
    fs::create_dir(dir)?;
    let first = Spec::single(line, &dir.join("first"), &free_url()?);
    write(Member::start(first.clone())?, false, &mut rng)?;
    let saved = dir.join("saved.db");
    done(ours::save(&first.data_dir, &saved, &[])?)?;
    let before = ours::status(&saved, &[])?.revision;
    let flags = RestoreFlags::single(dir.join("data"), &free_url()?);
    done(ours::restore(&saved, &flags, &[])?)?;
    write(Member::start(boot::spec(line, &flags))?, rng.bool(), &mut rng)?;

    let advice = doctor(&[&flags.data_dir])?;
    ensure!(advice.ran.code == Some(0) && advice.verdict == "healthy", "{}", advice.ran);
    let (ran, _) = ours::verify(&flags.data_dir, &["--against-wal"])?;
    ensure!(ran.code == Some(0), "{ran}");

    let path = flags.data_dir.join("member/snap/db");
    let db = fs::read(&path)?;
    let mut keys = ours::content(&flags.data_dir, &[])?.keys;
    rng.shuffle(&mut keys);
    let (mut found, mut noted, mut missed) = (0, 0, Vec::new());
    for kv in keys.iter().filter(|kv| kv.mod_revision > before) {
        let (name, value) = (STANDARD.decode(&kv.key)?, STANDARD.decode(&kv.value)?);
        let places = if value.len() < 16 { Vec::new() } else { places_of(&value, &db) };
        if places.is_empty() || !name.starts_with(b"app/") {
            // Another record can have the same value by chance, or the record is only in the log.
            continue;
        }
        let at = rng.usize(..value.len());
        let mut bytes = db.clone();
        places.iter().for_each(|start| bytes[start + at] ^= 1 << rng.u8(..8));
        fs::write(&path, &bytes)?;
        let advice = doctor(&[&flags.data_dir])?;
        let name = String::from_utf8(name)?;
        let text = advice.ran.stdout_text();
        let is_named = text.contains("write-not-in-db") && text.contains(&name);
        match advice.ran.code {
            Some(0) if is_named => noted += 1,
            Some(0) => missed.push(name),
            _ if is_named => found += 1,
            _ => bail!("{name}: {}", advice.ran),
        }

        // A few records have no proof in the WAL. A small sample can consist of these by chance,
        // so only all records together can fail the test.
        if found + noted + missed.len() >= changes() && found > 0 && missed.len() <= found + noted {
            break;
        }
    }
    fs::write(&path, &db)?;
    eprintln!(
        "conformance: {line} round {round}: {found} changed values found, {noted} noted, missed: {missed:?}; seed {}",
        seed()
    );
    ensure!(found > 0 && missed.len() <= found + noted, "missed {missed:?}");
    fs::remove_dir_all(dir).context("the data of a round")
}

/// After a restore, a client tries again to create keys that exist. The refused writes equal the old records.
fn repeated_setup(line: Line, dir: &Path) -> Result<()> {
    let setup = |member: Member, third: &str| -> Result<()> {
        let gateway = member.gateway();
        for (name, value) in [("a", "1"), ("b", "2"), ("c", third), ("d", "4")] {
            let (name, value) = (key(name.as_bytes()), key(value.as_bytes()));
            let absent = json!({"key": name, "target": "CREATE", "create_revision": "0"});
            let put = json!({"request_put": {"key": name, "value": value}});
            gateway.send("kv/txn", &json!({"compare": [absent], "success": [put]}))?;
        }
        member.sigterm().map(drop)
    };
    let first = Spec::single(line, &dir.join("first"), &free_url()?);
    setup(Member::start(first.clone())?, "3")?;
    let saved = dir.join("saved.db");
    done(ours::save(&first.data_dir, &saved, &[])?)?;
    let flags = RestoreFlags::single(dir.join("data"), &free_url()?);
    done(ours::restore(&saved, &flags, &[])?)?;
    setup(Member::start(boot::spec(line, &flags))?, "other")?;
    ensure!(ours::status(&flags.data_dir, &[])?.revision == 5, "the server accepted a write");

    let advice = doctor(&[&flags.data_dir])?;
    ensure!(advice.ran.code == Some(0) && advice.verdict == "healthy", "{}", advice.ran);
    let (ran, _) = ours::verify(&flags.data_dir, &["--against-wal"])?;
    let text = ran.stdout_text();
    ensure!(ran.code == Some(0) && !text.contains("write-not-in-db"), "{ran}");
    Ok(())
}
