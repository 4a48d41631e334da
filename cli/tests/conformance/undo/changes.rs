//! Archives of earlier releases whose clock, key, version or cluster has changed. They are read, and continued.

use std::path::Path;

use anyhow::{Result, ensure};

use super::{Archiver, caught_up, eventually, put, serve, spans};
use crate::support::{
    api_server::case,
    facts::keys_at,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["zstd", "age-keygen"]);
    suite.add("undo::an_archive_of_a_clock_that_was_ahead_is_read_and_continued", needs(), ahead);
    suite.add("undo::an_archive_of_a_clock_that_was_behind_stays_safe", needs(), behind);
    suite.add("undo::a_run_that_was_numbered_anew_is_the_newest", needs(), numbered_anew);
    suite.add(
        "undo::the_older_release_starts_on_an_archive_after_a_downgrade",
        needs(),
        downgraded,
    );
    suite.add("undo::a_new_recipient_gets_a_base_of_its_own", needs(), recipient);
    suite.add("undo::another_cluster_is_refused_and_removes_no_end", needs(), stranger);
    suite.add("undo::a_run_of_the_first_release_goes_on_from_its_wal", needs(), continued);
    suite.add("undo::the_stored_notes_of_an_encrypted_archive_admit_its_member", needs(), noted);
}

/// Starts a member on the newest state of `input`.
fn restored(desk: &mut Desk, input: &str) -> Result<Member> {
    desk.ok(&format!("etcdsnap restore {input} --data-dir data --bump-revision 0"))?;
    serve(Line::V36, desk, &[])
}

fn ahead(dir: &Path) -> Result<()> {
    let mut desk = case("archive-clock-ahead", dir)?;
    let keys = desk.ok("etcdsnap keys a --before 2026-12-28T04:13:45.303Z")?.lines().count();
    ensure!((452..=457).contains(&keys), "{keys}");
    desk.expect("etcdsnap verify a", 0, &["clock jumped", "to 2027-01-27"])?;
    desk.expect("etcdsnap log a --since 2026-12-28T04:13:45Z", 0, &["clock jumped"])?;
    let (bases, member) = (desk.ok("ls a/*/base-*")?, restored(&mut desk, "a")?);
    let archiver = Archiver::start(&desk, "data a $E --keep 7d --base-every 1s")?;
    archiver.says("stored a base")?;
    put(&member.gateway(), "k", "")?;
    archiver.says("its HashKV matches the member's")?;
    archiver.stop()?;
    ensure!(desk.ok("ls a/*/base-*")?.starts_with(&bases));
    Ok(())
}

fn behind(dir: &Path) -> Result<()> {
    let desk = case("archive-clock-behind", dir)?;
    desk.expect(
        "etcdsnap get a /shop/001 --before 2026-12-28T04:13:24.852Z",
        0,
        &["good", "ran backwards"],
    )?;
    desk.expect("etcdsnap get a /shop/001", 0, &["bad"])?;
    let span = "the times from 2026-12-28T04:13:20.831Z to 2026-12-28T04:13:30.954Z";
    desk.expect("etcdsnap info a", 0, &[span])?;
    desk.expect("etcdsnap verify a", 0, &[span]).map(drop)
}

fn numbered_anew(dir: &Path) -> Result<()> {
    let mut desk = case("archive-late-mount", dir)?;
    desk.expect("etcdsnap get archive /k --rev 22", 0, &["later 19"])?;
    desk.expect("etcdsnap history archive /k --values", 0, &["day 1", "later 19"])?;
    desk.expect("etcdsnap verify archive", 0, &["mounted late"])?;
    let member = restored(&mut desk, "archive")?;
    ensure!(put(&member.gateway(), "new", "restored")? == 23);
    let archiver = Archiver::start(&desk, "data archive $E")?;
    archiver.says("stored a base")?;
    archiver.stop()?;
    let spans = spans(&desk, "archive")?;
    ensure!(spans.iter().map(|span| &span["history"]).eq(&[1, 2, 2, 3]), "{spans:?}");
    desk.expect("etcdsnap get archive new", 0, &["restored"]).map(drop)
}

fn downgraded(dir: &Path) -> Result<()> {
    let member = restored(&mut case("archive-after-downgrade", dir)?, "a")?;
    ensure!(keys_at(&member.gateway(), 0)?.1.len() == 391);
    Ok(())
}

fn recipient(dir: &Path) -> Result<()> {
    let mut desk = case("archive-new-recipient", dir)?;
    let both = "--identity old.key --identity new.key";
    let member = restored(&mut desk, &format!("a {both}"))?;
    // The identities show that the restored cluster belongs here. The second key comes while the member is idle.
    for (key, flags, value) in [("new", both, "2"), ("old", "", "new"), ("new", both, "old")] {
        let words = format!("data a $E {flags} --encrypt $(age-keygen -y {key}.key)");
        let (archiver, get) =
            (Archiver::start(&desk, &words)?, format!("etcdsnap get a k --identity {key}.key"));
        archiver.says("from the member")?;
        ensure!(desk.ok(&get)? == format!("k\n{value}\n"));
        put(&member.gateway(), "k", key)?;
        archiver.stop()?;
        ensure!(desk.ok(&format!("rm archiver.log; {get}"))? == format!("k\n{key}\n"));
    }
    desk.ok(&format!("etcdsnap verify a {both}")).map(drop)
}

fn stranger(dir: &Path) -> Result<()> {
    let desk = case("archive-taken-by-other-cluster", dir)?;
    let mut spec = Spec::single(Line::V36, &dir.join("data"), &free_url()?);
    (spec.name, spec.initial_cluster) = ("test".to_owned(), format!("test={}", spec.peer_url));
    let (member, files) = (Member::start(spec)?, desk.ok("find a | sort")?);
    let words = format!(
        "data a --endpoints {} --keep 1s --base-every 1s --interval 50ms",
        member.client_url
    );
    let refused =
        desk.run(&format!("timeout 90 \"$PROGRAM\" archive {words} --dial-timeout 10s"))?;
    ensure!(refused.code == Some(2) && desk.ok("find a | sort")? == files, "{refused}");
    let advice = |said: String| {
        String::from_iter(said.lines().filter_map(|it| Some(it.split_once(", add ")?.1)))
    };

    let archiver = Archiver::start(&desk, &format!("{words} {}", advice(refused.stderr_text())))?;
    archiver.says("the end of timeline 1 is kept")?;
    let said = archiver.stop()?;
    ensure!(desk.ok("etcdsnap keys a/*-history1-*")?.lines().count() == 50);

    let archiver = Archiver::start(&desk, &format!("{words} {}", advice(said)))?;
    archiver
        .says("(expired): a/etcdsnap1-run0001-history1-1326246eb5130b72-1798431197631/base-")?;
    eventually(|| desk.ok("! ls a/*-history1-*"))?;
    caught_up(&desk, "a")?;
    archiver.stop().map(drop)
}

/// Without the key, only the notes beside the bases show that the archived member was called `default` too.
fn noted(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/released/35720b8");
    desk.ok(&format!(
        "tar -xf {stored:?}/archives.tar.zst; cp {stored:?}/files/identity.txt key; age-keygen -y key > public
        cp -r encrypted bare; rm bare/*/about-*"
    ))?;
    let mut spec = Spec::single(Line::V36, &dir.join("data"), &free_url()?);
    (spec.name, spec.initial_cluster) =
        ("default".to_owned(), format!("default={}", spec.peer_url));
    let member = Member::start(spec)?;
    let flags = format!("--endpoints {} --encrypt public", member.client_url);
    let bare = format!("timeout 90 \"$PROGRAM\" archive data bare {flags} --dial-timeout 10s");
    desk.expect(&bare, 2, &["--accept-cluster"])?;
    let archiver = Archiver::start(&desk, &format!("data encrypted {flags}"))?;
    archiver.says("stored a base")?;
    archiver.stop()?;
    ensure!(spans(&desk, "encrypted")?.len() == 2);
    desk.ok("etcdsnap verify encrypted --identity key").map(drop)
}

fn continued(dir: &Path) -> Result<()> {
    let desk = case("archive-before-with-wal-dir", dir)?;
    // The archive loses its pieces from the deletion on, and the member stays dead.
    desk.ok("mkdir -p data/member/snap; mv wal data/member/; zstd -qd a/*/base-* -o data/member/snap/db")?;
    while desk.ok("etcdsnap keys a")?.lines().count() != 51 {
        desk.ok("rm $(ls a/*/log-*/* | tail -1)")?;
    }
    let archiver = Archiver::start(&desk, &format!("data a --endpoints {}", free_url()?))?;
    archiver.says("continuing")?;
    archiver.stop()?;
    let keys = desk.ok("etcdsnap verify a >&2; tar cf a.tar a; etcdsnap keys a.tar")?;
    ensure!(keys.lines().count() == 1 && spans(&desk, "a")?.len() == 1, "{keys}");
    Ok(())
}
