//! Commands write to the name of an earlier backup.

use std::{fs, path::Path, thread};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    recovery::wiped::put_keys,
    support::{
        peers::{self, Line, Needs},
        server::{Member, Spec, start_cluster},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["age", "age-keygen", "zstd"]);
    for (form, words) in [("plain", "last.db"), ("encrypted", "last.db.zst.age --encrypt public")] {
        let name = format!("replacing::saves_from_a_busy_cluster_leave_one_file::{form}");
        suite.add(name, needs(), move |dir| busy_cluster(dir, words));
    }
    suite.add("replacing::a_corrupt_member_fails_and_keeps_the_backup", needs(), corrupt_member);
    suite.add(
        "replacing::an_encrypted_backup_is_kept_without_its_key",
        needs(),
        wiped_member_without_key,
    );
    suite.add(
        "replacing::an_older_redacted_or_partial_file_displaces_nothing",
        needs(),
        worse_files,
    );
    suite.add("replacing::a_higher_revision_is_kept_in_each_format", needs(), dropped_revision);
}

fn busy_cluster(dir: &Path, words: &str) -> Result<()> {
    let members = start_cluster(Spec::cluster(Line::V36, dir, 3)?)?;
    put_keys(&members[0], "/app/", 200)?;
    let urls = Vec::from_iter(members.iter().map(|member| member.client_url.as_str())).join(",");
    let desk = Desk::new(dir);
    desk.ok("mkdir backups; age-keygen -o key; age-keygen -y key > public")?;

    let save = format!("etcdsnap save --dial-timeout 60s --any --endpoints {urls} backups/{words}");
    thread::scope(|scope| {
        let saves = scope.spawn(|| {
            (0..100).try_for_each(|_| {
                let ran = desk.run(&save)?;
                ensure!(ran.code == Some(0) && !ran.stderr_text().contains("warning"), "{ran}");
                Ok(())
            })
        });
        while !saves.is_finished() {
            let _may_time_out = put_keys(&members[0], "/app/", 2);
            thread::sleep(std::time::Duration::from_millis(50));
        }
        saves.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;

    let listed = desk.ok("ls backups")?;
    ensure!(listed.lines().count() == 1, "{listed}");
    Ok(())
}

/// A member whose revision is one more than its number of `keys`, and a desk with a key pair.
fn start(dir: &Path, keys: usize) -> Result<(Member, Desk)> {
    let member = start_cluster(Spec::cluster(Line::V36, dir, 1)?)?.remove(0);
    put_keys(&member, "/app/", keys)?;
    let desk = Desk::new(dir);
    desk.ok("mkdir b; age-keygen -o key; age-keygen -y key > public")?;
    Ok((member, desk))
}

fn corrupt_member(dir: &Path) -> Result<()> {
    let (member, desk) = start(dir, 50)?;
    let save = format!("etcdsnap save --endpoints {}", member.client_url);
    let outputs = ["b/last.db", "b/last.db.zst", "b/last.db.zst.age --encrypt public"];
    outputs.iter().try_for_each(|out| desk.ok(&format!("{save} {out}")).map(drop))?;
    desk.ok("cp -a b good")?;

    let id = member.gateway().call("maintenance/status", &json!({}))?["header"]["member_id"].take();
    let alarm = json!({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": id});
    member.gateway().call("maintenance/alarm", &alarm)?;
    for out in outputs {
        desk.expect(&format!("{save} {out}"), 1, &["CORRUPT alarm", "last.kept-r51.db"])?;
        desk.expect(&format!("{save} {out}"), 1, &["does not count as a backup"])?;
    }
    desk.ok("for end in db db.zst db.zst.age; do cmp good/last.$end b/last.kept-r51.$end; done")?;
    ensure!(desk.ok("ls b")?.lines().count() == 6);

    // A copy has no attributes, so only the alarm in its data shows what it is.
    desk.ok("cat b/last.db > copy.db")?;
    for input in ["b/last.db", "b/last.db.zst", "copy.db"] {
        desk.expect(&format!("etcdsnap verify {input} --max-age 1h"), 1, &["CORRUPT alarm"])?;
    }
    desk.expect("etcdsnap compact copy.db good/last.db", 0, &["last.kept-r51.db"]).map(drop)
}

fn wiped_member_without_key(dir: &Path) -> Result<()> {
    let (member, desk) = start(dir, 200)?;
    let save = |member: &Member| {
        format!(
            "etcdsnap save --endpoints {} b/last.db.zst.age --encrypt public",
            member.client_url
        )
    };
    desk.ok(&format!("{}; cp b/last.db.zst.age good", save(&member)))?;
    let spec = member.sigterm()?;
    fs::remove_dir_all(&spec.data_dir)?;
    let member = Member::start(spec)?;
    put_keys(&member, "/lock/", 1)?;

    desk.expect(&save(&member), 0, &["warning", "from 201 to 2"])?;
    desk.ok(&format!("{} 2> said; if grep warning said; then false; fi", save(&member)))?;
    ensure!(desk.ok("LC_ALL=C ls b")? == "last.db.zst.age\nlast.kept-r201.db.zst.age\n");
    desk.ok("cmp good b/last.kept-r201.db.zst.age; age -d -i key good | zstd -d > plain.db")?;
    ensure!(peers::status(Line::V36, &dir.join("plain.db"))?.revision == 201);

    // Earlier releases did not state the revision in the header.
    desk.ok("rm b/*; age -d -i key good | age -R public > old; cp old b/last.db.zst.age")?;
    desk.expect(&save(&member), 0, &["cannot be read"])?;
    desk.ok(&format!("{}; cmp old b/last.kept-unknown.db.zst.age", save(&member)))?;
    ensure!(desk.ok("ls b")?.lines().count() == 2);
    Ok(())
}

fn worse_files(dir: &Path) -> Result<()> {
    let (member, desk) = start(dir, 200)?;
    member.sigterm()?;
    desk.ok("etcdsnap save m0 good.db; etcdsnap redact good.db redacted.db")?;
    let over_good = |command: &str, code: i32, words: &[&str]| {
        desk.ok("rm -f b/*; cp good.db b/last.db")?;
        desk.expect(command, code, words)?;
        // A second run replaces its own output.
        desk.expect(command, code, &[])?;
        let (kept, files) = if code == 2 { ("last.db", 1) } else { ("last.kept-r201.db", 2) };
        desk.ok(&format!("cmp good.db b/{kept}"))?;
        ensure!(desk.ok("ls b")?.lines().count() == files, "{command}");
        Ok(())
    };

    let chosen = "etcdsnap save m0 b/last.db --rev 200 2> said; if grep emptied said; then false; fi; cat said";
    over_good(chosen, 0, &["revision 200 is earlier"])?;
    desk.ok("cp b/last.db earlier.db")?;
    over_good("etcdsnap compact earlier.db b/last.db", 0, &["from 201 to 200"])?;
    over_good("etcdsnap recover earlier.db --output b/last.db --bump-revision 1000", 0, &["kept"])?;
    for command in ["save", "convert", "compact"] {
        over_good(&format!("etcdsnap {command} redacted.db b/last.db"), 2, &["a redacted copy"])?;
    }

    // The salvage loses a leaf in the middle of the history, and keeps the revision.
    let mut db = fs::read(dir.join("good.db"))?;
    let has_key = |page: &[u8]| page.windows(8).any(|bytes| bytes == b"/app/100");
    db.chunks_mut(4096).filter(|page| has_key(page)).for_each(|page| page.fill(0));
    fs::write(dir.join("damaged.db"), db)?;
    over_good("etcdsnap salvage damaged.db --output b/last.db", 1, &["may lack data"])?;
    desk.ok("cat b/last.db > partial.db")?;
    over_good("etcdsnap save partial.db b/last.db --compress", 0, &["may lack data"])?;

    desk.ok("echo keys > b/last.db.node.tar.zst.age")?;
    desk.expect(
        "etcdsnap convert good.db b/last.db.node.tar.zst.age --encrypt public",
        2,
        &["bundle"],
    )?;
    desk.ok("rm b/*; cp good.db b/last.db; echo keys > b/last.db.node.tar.zst.age")?;
    desk.expect("etcdsnap convert good.db b/last.db --compress", 0, &["has no certificate"])?;
    let listed = desk.ok("LC_ALL=C ls b")?;
    ensure!(
        listed == "last.db\nlast.kept-r201.db\nlast.kept-r201.db.node.tar.zst.age\n",
        "{listed}"
    );
    desk.ok("etcdsnap verify b/last.db").map(drop)
}

fn dropped_revision(dir: &Path) -> Result<()> {
    let member = start_cluster(Spec::cluster(Line::V36, dir, 1)?)?.remove(0);
    put_keys(&member, "/app/", 29)?;
    member.sigterm()?;
    let mut desk = Desk::new(dir);
    desk.variables.push(("ETCDSNAP_PASSPHRASE", "sesame".to_owned()));
    desk.ok("etcdsnap save m0 low.db --rev 5; etcdsnap save m0 lagging.db --rev 29")?;

    for (extension, flags) in [("db", ""), ("db.zst", ""), ("db.zst.age", "--passphrase")] {
        desk.ok(&format!(
            "last=b/last.{extension} kept=b/last.kept-r30.{extension} bundle=.node.tar.zst.age
            rm -rf b; mkdir b; etcdsnap save m0 $last {flags}; cp $last good; echo keys > $last$bundle
            etcdsnap convert low.db $last {flags} --quiet 2> said
            grep $kept said; cmp good $kept; grep keys $kept$bundle; test ! -e $last$bundle"
        ))?;
    }

    // Within five minutes, a member that lags explains a small drop.
    desk.ok("rm -r b; mkdir b; etcdsnap save m0 b/last.db; etcdsnap save lagging.db b/last.db")?;
    desk.ok("etcdsnap save low.db b/last.db --dry-run")?;
    ensure!(desk.ok("ls b")? == "last.db\n");

    for _ in 0..2 {
        desk.ok("etcdsnap save m0 b/last.db; touch -d '2 days ago' b/last.db; etcdsnap save lagging.db b/last.db")?;
    }
    desk.ok("etcdsnap verify b --max-age 1h; etcdsnap prune b --keep-last 1")?;
    desk.expect("etcdsnap save m0 b/last.kept-r30.db", 2, &["choose another name"])?;
    ensure!(desk.ok("LC_ALL=C ls b")? == "last.db\nlast.kept-r30-2.db\nlast.kept-r30.db\n");
    Ok(())
}
