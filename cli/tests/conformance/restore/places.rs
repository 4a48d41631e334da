//! Output locations: mount points, other and small filesystems, other owners, and read-only inputs.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;

use crate::{
    restore::restoring::done,
    support::{
        boot::{self, Expected},
        dataset::loaded,
        files::{contents, copy_tree, names, traces},
        gateway::{Reply, id, key},
        machine::Ability,
        ours,
        peers::{Line, Needs, etcdctl},
        restore_flags::RestoreFlags,
        run::run,
        server::{Member, Spec, free_url},
        suite::Suite,
    },
};

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

pub fn trials(suite: &mut Suite) {
    type Test = fn(&Path) -> Result<()>;
    const MOUNTS: &[Ability] = &[Ability::Mounting];
    let tests: [(&str, &[Ability], Test); 8] = [
        ("data_dir_and_wal_dir_that_are_mount_points", MOUNTS, mount_points),
        ("a_mount_point_takes_all_members", MOUNTS, mounted_root),
        ("an_empty_root_keeps_its_owner_and_mode", &[], empty_root),
        ("a_small_filesystem_is_refused_before_the_first_byte", MOUNTS, small_filesystem),
        ("a_source_that_cannot_be_written", &[], source_without_write_bits),
        ("a_source_on_a_read_only_mount", MOUNTS, source_on_read_only_mount),
        ("everything_belongs_to_whom_it_is_given", &[], owners),
        ("cleared_alarms_let_the_new_cluster_write", &[], cleared_alarms),
    ];
    for (name, abilities, test) in tests {
        let needs = Needs::lines(&[Line::V36]).and_abilities(abilities);
        suite.add(format!("places::{name}"), needs, test);
    }
}

/// A filesystem in memory, which is unmounted when the test ends.
struct Mounted(PathBuf);

impl Mounted {
    fn new(at: &Path, options: &str) -> Result<Self> {
        fs::create_dir_all(at)?;
        done(run(Command::new("mount").args(["-t", "tmpfs", "-o", options, "none"]).arg(at))?)?;
        Ok(Mounted(at.to_path_buf()))
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // If it is busy, it is unmounted when its last file is closed.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

fn mount_points(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let data_dir = dir.join("data");
    let wal_dir = dir.join("wal");
    let data = Mounted::new(&data_dir, "size=200m")?;
    let wal = Mounted::new(&wal_dir, "size=200m,mode=700")?;
    for mounted in [&data_dir, &wal_dir] {
        fs::create_dir(mounted.join("lost+found"))?;
    }
    let mut flags = RestoreFlags::single(data_dir.clone(), &free_url()?);
    flags.wal_dir = Some(wal_dir.clone());
    done(ours::restore(&set.snapshot, &flags, &[])?)?;
    ensure!(names(&data_dir)? == ["lost+found", "member"], "{:?}", names(&data_dir)?);
    ensure!(names(&wal_dir)? == [SEGMENT, "lost+found"], "{:?}", names(&wal_dir)?);
    boot::single_member_serves(Line::V36, &flags, &Expected::from(&*set))?;
    // A second restore finds existing directories.
    let ran = ours::restore(&set.snapshot, &flags, &[])?;
    ensure!(ran.code == Some(2), "{ran}");
    drop((data, wal));
    Ok(())
}

fn mounted_root(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let root = dir.join("root");
    let _mounted = Mounted::new(&root, "size=300m")?;
    fs::create_dir(root.join("lost+found"))?;
    done(all(&set.snapshot, &root, &[])?)?;
    ensure!(names(&root)? == ["a", "b", "lost+found"], "{:?}", names(&root)?);
    let elsewhere = dir.join("elsewhere");
    done(all(&set.snapshot, &elsewhere, &[])?)?;
    for name in ["a", "b"] {
        let (is, wanted) = (contents(&root.join(name))?, contents(&elsewhere.join(name))?);
        ensure!(is == wanted, "{name} differs on a mount point");
    }
    Ok(())
}

/// Restores the members `a` and `b`.
fn all(source: &Path, root: &Path, more: &[&str]) -> Result<crate::support::run::Ran> {
    let mut args: Vec<OsString> = vec!["restore".into(), source.into()];
    args.extend(
        ["--initial-cluster", "a=http://h:1,b=http://h:2", "--all-members"].map(Into::into),
    );
    args.push(root.into());
    args.extend(more.iter().map(OsString::from));
    ours::etcdsnap(&args)
}

fn empty_root(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let root = dir.join("root");
    fs::create_dir(&root)?;
    fs::set_permissions(&root, Permissions::from_mode(0o2751))?;
    // Only root can change the owner; for other users it stays the same.
    let _ = std::os::unix::fs::chown(&root, Some(4321), Some(1234));
    let before = fs::metadata(&root)?;
    done(all(&set.snapshot, &root, &[])?)?;
    let after = fs::metadata(&root)?;
    let facts = |meta: &fs::Metadata| (meta.mode(), meta.uid(), meta.gid());
    ensure!(facts(&before) == facts(&after), "{:?} became {:?}", facts(&before), facts(&after));
    ensure!(names(&root)? == ["a", "b"], "{:?}", names(&root)?);
    Ok(())
}

fn small_filesystem(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let small = dir.join("small");
    let _mounted = Mounted::new(&small, "size=64k")?;
    let out = small.join("out");
    let out = out.to_str().context("a path of this test is text")?;
    let snapshot = set.snapshot.to_str().context("a path of this test is text")?;
    let data = set.data_dir.to_str().context("a path of this test is text")?;
    for command in [
        vec!["restore", snapshot, "--data-dir", out],
        vec!["restore", snapshot, "--data-dir", out, "--compact"],
        vec!["restore", snapshot, "--all-members", out],
        vec!["save", "--data-dir", data, out],
        vec!["save", "--data-dir", data, out, "--compact"],
        vec!["compact", snapshot, out],
    ] {
        for more in [None, Some("--dry-run")] {
            let ran = ours::etcdsnap(&[&command[..], more.as_slice()].concat())?;
            let said = ran.stderr_text();
            let named = said.contains("are needed") && said.contains("are free");
            ensure!(ran.code == Some(2) && named, "{command:?} {more:?}: {ran}");
            ensure!(names(&small)?.is_empty(), "{command:?} left {:?}", names(&small)?);
        }
    }
    // The WAL alone is too large for it.
    let apart = dir.join("data");
    let mut flags = RestoreFlags::single(apart.clone(), &free_url()?);
    flags.wal_dir = Some(small.join("wal"));
    let ran = ours::restore(&set.snapshot, &flags, &[])?;
    ensure!(ran.code == Some(2) && !apart.exists(), "{ran}");
    ensure!(names(&small)?.is_empty(), "{:?}", names(&small)?);
    Ok(())
}

fn source_without_write_bits(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let source = dir.join("source");
    copy_tree(&set.data_dir, &source)?;
    for (path, _) in traces(&source)? {
        let path = source.join(path);
        let mode = if path.is_dir() { 0o555 } else { 0o444 };
        fs::set_permissions(&path, Permissions::from_mode(mode))?;
    }
    is_only_read(&source, dir)
}

fn source_on_read_only_mount(dir: &Path) -> Result<()> {
    let mounted = Mounted::new(&dir.join("mounted"), "size=200m")?;
    let source = mounted.0.join("data");
    copy_tree(&loaded(Line::V36)?.data_dir, &source)?;
    done(run(Command::new("mount").args(["-o", "remount,ro"]).arg(&mounted.0))?)?;
    is_only_read(&source, dir)
}

/// Restores and saves `source`, which is a copy of the loaded member of 3.6.
fn is_only_read(source: &Path, dir: &Path) -> Result<()> {
    let before = traces(source)?;
    let flags = RestoreFlags::single(dir.join("data"), &free_url()?);
    done(ours::restore(source, &flags, &[])?)?;
    let out = dir.join("out.db");
    done(ours::save(source, &out, &["--compact"])?)?;
    let revision = crate::support::peers::status(Line::V36, &out)?.revision;
    ensure!(revision == loaded(Line::V36)?.content.revision, "{revision}");
    ensure!(before == traces(source)?, "the source changed");
    Ok(())
}

fn owners(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let mine = fs::metadata(dir)?;
    // Only root can give files to other users.
    let (uid, gid) = if mine.uid() == 0 { (12345, 23456) } else { (mine.uid(), mine.gid()) };
    let owner = format!("{uid}:{gid}");
    let before = fs::metadata(&set.snapshot)?;
    let mut flags = RestoreFlags::single(dir.join("deep/er/data"), &free_url()?);
    flags.wal_dir = Some(dir.join("wal/dir"));
    done(ours::restore(&set.snapshot, &flags, &["--owner", &owner])?)?;
    fs::create_dir(dir.join("empty"))?;
    done(all(&set.snapshot, &dir.join("empty"), &["--owner", &owner, "--compact"])?)?;
    for root in ["deep", "wal", "empty"] {
        for (path, _) in traces(&dir.join(root))? {
            let path = dir.join(root).join(path);
            let meta = fs::metadata(&path)?;
            ensure!((meta.uid(), meta.gid()) == (uid, gid), "{} is {}", path.display(), meta.uid());
        }
    }
    let after = fs::metadata(&set.snapshot)?;
    ensure!((before.uid(), before.gid()) == (after.uid(), after.gid()), "the input was given away");
    for wrong in ["etcd", "1", "1:", ":1", "-1:1", "4294967295:1", "1:2:3"] {
        let flags = RestoreFlags::single(dir.join("wrong"), &free_url()?);
        let ran = ours::restore(&set.snapshot, &flags, &["--owner", wrong])?;
        ensure!(ran.code == Some(2), "{wrong}: {ran}");
    }
    Ok(())
}

fn cleared_alarms(dir: &Path) -> Result<()> {
    let line = Line::V36;
    let member = Member::start(Spec::single(line, &dir.join("live"), &free_url()?))?;
    let status = member.gateway().call("maintenance/status", &json!({}))?;
    let own = id(&status["header"]["member_id"])?.to_string();
    let alarm = json!({"action": "ACTIVATE", "memberID": own, "alarm": "NOSPACE"});
    member.gateway().call("maintenance/alarm", &alarm)?;
    let snapshot = dir.join("snapshot.db");
    let args = ["snapshot".as_ref(), "save".as_ref(), snapshot.as_os_str()];
    etcdctl(line, &member.client_url, None, &args)?;
    member.sigkill()?;
    for (more, writes) in
        [(&[][..], false), (&["--clear-alarms"], true), (&["--clear-alarms", "--compact"], true)]
    {
        let flags = RestoreFlags::single(dir.join(format!("data{}", more.len())), &free_url()?);
        let ran = done(ours::restore(&snapshot, &flags, more)?)?;
        let told = ran.stdout_text();
        ensure!(told.contains("NOSPACE") != writes, "{ran}");
        ensure!(told.contains("removed: 1 alarm\n") == writes, "{ran}");
        let member = Member::start(boot::spec(line, &flags))?;
        let put = json!({"key": key(b"k"), "value": key(b"v")});
        match member.gateway().send("kv/put", &put)? {
            Reply::Done(_) if writes => {}
            Reply::Refused(message) if !writes && message.contains("space") => {}
            other => bail!("{more:?}: {other:?}"),
        }
    }
    Ok(())
}
