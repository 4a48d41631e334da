//! A sole member of etcd 3.4 loses its WAL, and begins a new one beside its db.
//!
//! The server's answers decide which writes were acknowledged. A db that is copied over a young cluster's gives similar files, but there
//! the WAL has acknowledged writes.

use std::{fs, path::Path, thread::sleep, time::Duration};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    gateway::{Gateway, key},
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V34]);
    suite.add("new_wal::skipped_writes_are_no_loss", needs(), |dir| lost_wal(dir, 30, false));
    suite.add("new_wal::writes_after_the_db_are_kept", needs(), |dir| lost_wal(dir, 3, true));
    suite.add("new_wal::writes_under_a_copied_db_are_a_loss", needs(), copied_db);
    suite.add("new_wal::writes_beside_a_swapped_data_dir_are_a_loss", needs(), swapped_data_dir);
}

/// Tries `count` puts, and returns the keys of those that were acknowledged.
fn put(member: &Member, prefix: &str, count: usize, timeout: Duration) -> Vec<String> {
    let gateway = Gateway::with_timeout(&member.client_url, timeout);
    let names = (0..count).map(|number| format!("{prefix}{number:02}"));
    names
        .filter(|name| gateway.call("kv/put", &json!({ "key": key(name.as_bytes()) })).is_ok())
        .collect()
}

fn stopped_with_keys(spec: Spec, prefix: &str, count: usize) -> Result<(Spec, Vec<String>)> {
    let member = Member::start(spec)?;
    let keys = put(&member, prefix, count, Duration::from_secs(60));
    ensure!(keys.len() == count, "{keys:?}");
    Ok((member.sigterm()?, keys))
}

fn lost_wal(dir: &Path, old_keys: usize, passes_db: bool) -> Result<()> {
    let spec = Spec::single(Line::V34, &dir.join("etcd"), &free_url()?);
    let (spec, mut acknowledged) = stopped_with_keys(spec, "old", old_keys)?;
    fs::remove_dir_all(dir.join("etcd/member/wal"))?;
    // The db must be older than one that a first start would have created.
    sleep(Duration::from_secs(3));
    let member = Member::start(spec)?;
    let skipped = put(&member, "skipped", old_keys.min(3), Duration::from_millis(500));
    ensure!(skipped.is_empty(), "the server has answered {skipped:?}");
    if passes_db {
        let later = put(&member, "later", 6, Duration::from_secs(3));
        ensure!(!later.is_empty(), "the server has answered no write");
        acknowledged.extend(later);
    }
    member.sigkill()?;

    let desk = Desk::new(dir);
    let said = desk.run("etcdsnap doctor etcd")?.stdout_text().replace('\n', " ");
    ensure!(said.contains("etcd lost its WAL"), "{said}");
    // The files cannot show whether the lost WAL had writes that the db lacks.
    let code = i32::from(!passes_db);
    desk.expect("etcdsnap recover etcd --data-dir recovered", code, &["etcd lost its WAL"])?;
    let listed = desk.ok("etcdsnap get recovered '' --prefix --keys-only")?;
    let missing = acknowledged.iter().find(|name| !listed.contains(*name));
    ensure!(missing.is_none() && !listed.contains("skipped"), "{listed}");
    Ok(())
}

fn copied_db(dir: &Path) -> Result<()> {
    let spec = Spec::single(Line::V34, &dir.join("etcd"), &free_url()?);
    let (spec, _) = stopped_with_keys(spec, "old", 30)?;
    fs::rename(dir.join("etcd"), dir.join("old"))?;
    sleep(Duration::from_secs(3));
    stopped_with_keys(spec, "young", 3)?;
    fs::rename(dir.join("old/member/snap/db"), dir.join("etcd/member/snap/db"))?;
    Desk::new(dir).expect("etcdsnap recover etcd --data-dir recovered", 1, &["young00"])?;
    Ok(())
}

/// With a separate WAL dir, the times of the files are those of a WAL that was lost.
fn swapped_data_dir(dir: &Path) -> Result<()> {
    let mut spec = Spec::single(Line::V34, &dir.join("etcd"), &free_url()?);
    spec.wal_dir = Some(dir.join("wal"));
    let (spec, _) = stopped_with_keys(spec, "old", 30)?;
    let desk = Desk::new(dir);
    desk.ok("mv etcd old; rm -r wal; sleep 3")?;
    let (spec, _) = stopped_with_keys(spec, "young", 3)?;
    desk.ok("rm -r etcd; mv old etcd")?;
    Member::start(spec)?.sigkill()?;

    desk.expect("etcdsnap recover etcd --wal-dir wal --data-dir recovered", 1, &["young00"])?;
    Ok(())
}
