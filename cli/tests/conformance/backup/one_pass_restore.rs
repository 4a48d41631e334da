//! Restores from a compressed snapshot that stays compressed.
//!
//! Guards against a db that differs in any byte from that of the plain snapshot, against a second pass where the index
//! predicts the leaves, and against trust in an index that is wrong.

use std::{fs, path::Path, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    container::{self, Container, Contents, Entry},
    jobs,
    progress::Silent,
    restore,
};
use serde_json::json;

use super::one_pass::Unpacked;
use crate::support::{
    dataset::{loaded, small},
    fixtures::Fixture,
    gateway::key,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("one_pass::a_restore_decompresses_once", needs().and_fixtures(), once);
    suite.add("one_pass::a_wrong_index_changes_no_restore", needs(), wrong_index);
    suite.add("one_pass::every_kind_of_restore_equals_the_plain_one", needs(), kinds);
}

/// The db of a restore that raises the revision, and whether it took a second pass.
fn restored(input: &Path, dir: &Path) -> Result<(Vec<u8>, bool)> {
    let (out, again) = (tempfile::tempdir_in(dir)?, Unpacked::default());
    let mut options = jobs::restore::Options::default();
    options.plan = restore::Options::one_member("m", "http://127.0.0.1:1", out.path().join("d"));
    (options.plan.bump_revision, options.plan.mark_compacted) = (9, true);
    jobs::restore::restore(input, &options, &again)?;
    Ok((fs::read(out.path().join("d/member/snap/db"))?, again.0.into_inner()))
}

fn once(dir: &Path) -> Result<()> {
    Desk::new(dir).ok(&format!(
        "cp {} loaded; etcdsnap save {} kube
        etcdsnap bench --make long --size 12MiB --keys 4 --value-size 1-1400000
        etcdsnap bench --make short --size 6MiB --value-size 0-3
        etcdsnap restore kube --data-dir d --bump-revision 5 --mark-compacted; etcdsnap save d raised
        for s in loaded kube long short; do etcdsnap convert $s $s.zst; done; etcdsnap save d raised.zst",
        loaded(Line::V36)?.snapshot.display(),
        Fixture::unpack("kube-36", dir)?.root.join("data").display()
    ))?;
    for name in ["loaded", "kube", "long", "short", "raised"] {
        let (db, again) = restored(&dir.join(format!("{name}.zst")), dir)?;
        ensure!(db == restored(&dir.join(name), dir)?.0, "{name}: the dbs differ");
        ensure!(!again, "{name} was decompressed twice");
    }
    Ok(())
}

fn wrong_index(dir: &Path) -> Result<()> {
    let (plain, packed) = (&loaded(Line::V36)?.snapshot, dir.join("s.zst"));
    Desk::new(dir).ok(&format!("etcdsnap convert {} s.zst", plain.display()))?;
    let container = Container::open(Arc::new(fs::read(&packed)?))?.context("no container")?;
    let (facts, mut keys) = (&container.manifest().context("no manifest")?.facts, Vec::new());
    container.keys(b"", |it| {
        keys.push((it.key.to_vec(), it.record.clone()));
        true
    })?;
    let (bytes, (wanted, _)) = (&fs::read(plain)?, restored(plain, dir)?);
    let lies: [fn(&mut Vec<Entry<'_>>); 8] = [
        |_| {},
        |all| all.clear(),
        |all| all.truncate(all.len() - 1),
        |all| all[7].record.end -= 1,
        |all| all[7].record.end += 1,
        |all| all[7].record.end = u64::MAX,
        |all| all[7].record = all[8].record.clone(),
        // No revision precedes this, so the block gets none, like those of earlier releases.
        |all| all[7].record = 0..9,
    ];
    for (number, lie) in lies.into_iter().enumerate() {
        let mut all =
            Vec::from_iter(keys.iter().map(|(key, at)| Entry { key, record: at.clone() }));
        lie(&mut all);
        let contents = Contents::File { bytes, sha256: None };
        container::write(contents, facts, &all, 1, &mut fs::File::create(&packed)?, &Silent)?;
        let (db, again) = restored(&packed, dir)?;
        ensure!(db == wanted && again == (number > 0), "lie {number}; a second pass: {again}");
    }
    Ok(())
}

/// The store has empty values, deletions, keys of a lost lease, and so many roles that their pages precede those of the keys.
fn kinds(dir: &Path) -> Result<()> {
    let member = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    let gateway = member.gateway();
    gateway.call("lease/grant", &json!({"ID": 7, "TTL": 9000}))?;
    for number in 0..60 {
        let (name, value) =
            (format!("k{}", number % 45), number.to_string().repeat(number % 7 * 90));
        let lease = if number % 2 == 0 { 7 } else { 0 };
        gateway.call(
            "kv/put",
            &json!({"key": key(name.as_bytes()), "value": key(value.as_bytes()), "lease": lease}),
        )?;
        gateway.call("auth/role/add", &json!({"name": format!("role-{number}")}))?;
    }
    gateway.call("lease/revoke", &json!({"ID": 7}))?;
    Desk::new(dir).ok(&format!(
        "etcdsnap save --endpoints {} --dial-timeout 30s s; cp {} inline
        for s in s inline; do etcdsnap convert $s $s.zst; done
        same() {{
            for s in $1 $1.zst; do
                etcdsnap restore $s --data-dir d-$s $2 --dry-run -w json > plan
                etcdsnap restore $s --data-dir d-$s $2; grep -w $(stat -c %s d-$s/member/snap/db) plan
            done
            cmp d-$1{{,.zst}}/member/snap/db; rm -r d-*
        }}
        for how in --compact '--bump-revision 9 --mark-compacted'; do
            same inline \"$how\"
            for part in '' '--drop-prefix k' '--rev 60 --orphan-leases '{{keep,drop-keys,detach{{,' --keep-prefix k22'}}}}; do same s \"$how $part\"; done
        done",
        member.client_url,
        small()?.snapshot.display()
    )).map(drop)
}
