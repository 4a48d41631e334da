//! `bbolt surgery clear-page-elements` has removed records from a member. Guards against refusing what etcd serves and
//! etcdutl restores, and against taking a damaged count for a repair.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::support::{
    gateway::key,
    peers::{self, Line, Needs},
    server::{Member, Spec, start_cluster},
    suite::Suite,
    workdir::Desk,
};

const LINE: Line = Line::V36;
const PAGE_BYTES: usize = 4096;
const REMOVED: &str = "removed from the end of the page";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[LINE]).and_bbolt().and_tools(&["age-keygen"]);
    suite.add("repaired::a_repaired_member_is_saved_and_restored", needs(), |dir| {
        saved_and_restored(dir, History::Compacted, 1)
    });
    suite.add("repaired::a_repair_explains_a_gap_in_the_history", needs(), |dir| {
        saved_and_restored(dir, History::Complete, 3)
    });
    suite.add("repaired::the_last_backup_before_a_repair_stays", needs(), last_one_stays);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum History {
    Compacted,
    Complete,
}

fn start(dir: &Path, history: History) -> Result<(Member, Desk)> {
    let member = start_cluster(Spec::cluster(LINE, dir, 1)?)?.remove(0);
    (0..60).try_for_each(|number| put(&member, &format!("/app/k{number:03}")))?;
    if history == History::Compacted {
        member.gateway().call("kv/compaction", &json!({"revision": 61, "physical": true}))?;
    }
    let mut desk = Desk::new(dir);
    desk.variables.push(("BBOLT", peers::bbolt()?.display().to_string()));
    Ok((member, desk))
}

fn put(member: &Member, name: &str) -> Result<()> {
    let request = json!({"key": key(name.as_bytes()), "value": key(&[b'v'; 200])});
    member.gateway().call("kv/put", &request).map(drop)
}

/// Removes the last `count` elements of the leaf with the 21st key. Returns the restarted member and the page.
fn repair(member: Member, desk: &Desk, count: usize) -> Result<(Member, usize)> {
    let spec = member.sigterm()?;
    let page = desk.ok(&format!(
        r#"db=m0/member/snap/db
        "$BBOLT" pages $db | while read -r page kind items _; do
            if [ "$kind" = leaf ] && "$BBOLT" page $db "$page" --format-value bytes | grep -ac /app/k020 > /dev/null; then
                "$BBOLT" surgery clear-page-elements $db --output repaired.db --pageId "$page" \
                    --from-index $((items - {count})) --to-index -1 > /dev/null
                echo "$page"
            fi
        done
        "$BBOLT" check repaired.db > /dev/null; cp repaired.db $db"#
    ))?;
    Ok((Member::start(spec)?, page.trim().parse().context("no such leaf")?))
}

fn saved_and_restored(dir: &Path, history: History, count: usize) -> Result<()> {
    let (member, desk) = start(dir, history)?;
    let (member, page) = repair(member, &desk, count)?;
    put(&member, "/after")?;
    let theirs = dir.join("etcdctl.db");
    let save = ["snapshot".as_ref(), "save".as_ref(), theirs.as_os_str()];
    peers::etcdctl(LINE, &member.client_url, None, &save)?;

    let url = &member.client_url;
    for words in ["ours.db", "ours.db.zst", "compacted.db --compact"] {
        desk.expect(&format!("etcdsnap save --endpoints {url} {words}"), 0, &[REMOVED])?;
    }
    desk.expect("etcdsnap status etcdctl.db", 0, &[REMOVED, &format!(", 62, {}, ", 61 - count)])?;
    ensure!(peers::status(LINE, &dir.join("ours.db"))? == peers::status(LINE, &theirs)?);

    let live_keys = member
        .gateway()
        .call("kv/range", &json!({"key": key(b"/"), "range_end": key(b"0"), "count_only": true}))?;
    ensure!(live_keys["count"] == (61 - count).to_string().as_str(), "{live_keys}");
    let keys = desk.ok("etcdsnap keys etcdctl.db")?;
    for input in ["etcdctl.db", "ours.db.zst", "compacted.db"] {
        desk.ok(&format!(
            "etcdsnap verify {input}; etcdsnap check {input}; etcdsnap hashkv {input}"
        ))?;
        for flags in ["", "--skip-hash-check", "--compact"] {
            let restore = format!(
                "rm -rf new; etcdsnap restore {input} --data-dir new --bump-revision 0 {flags}"
            );
            desk.expect(&restore, 0, &[REMOVED])?;
            peers::bbolt_check(&dir.join("new/member/snap/db"))?;
            let restored = peers::status(LINE, &dir.join("new/member/snap/db"))?;
            ensure!(
                (restored.revision, restored.total_key) == (62, 61 - count as u64),
                "{restore}"
            );
            if history == History::Compacted {
                desk.ok("etcdsnap verify new")?;
                ensure!(desk.ok("etcdsnap keys new")? == keys, "{restore}");
            }
        }
    }

    let code = if history == History::Compacted { 0 } else { 2 };
    desk.expect("etcdsnap compact etcdctl.db small.db", code, &["remove"])?;
    desk.ok("etcdsnap compact etcdctl.db small.db --compaction 62; etcdsnap verify small.db")?;

    // Without a right checksum, nothing tells the repair from a damaged count.
    desk.expect("etcdsnap save repaired.db no.db", 1, &["[unpacked]"])?;
    desk.ok("cp etcdctl.db flipped.db")?;
    desk.flip("flipped.db", |len| len - 1)?;
    desk.expect("etcdsnap restore flipped.db --data-dir no --skip-hash-check", 1, &["[unpacked]"])?;

    // The second element begins where the first one does, under a right checksum.
    let mut db = fs::read(&theirs)?;
    db.truncate(db.len() - 32);
    let first_position = page * PAGE_BYTES + 20;
    let position = u32::from_le_bytes(db[first_position..][..4].try_into()?);
    db[first_position + 16..][..4].copy_from_slice(&(position - 16).to_le_bytes());
    db.extend(etcdsnap_engine::snapshot::Digest::of(&db).0);
    fs::write(dir.join("overlap.db"), db)?;
    desk.expect("etcdsnap verify overlap.db", 1, &["unpacked"]).map(drop)
}

fn last_one_stays(dir: &Path) -> Result<()> {
    let (member, desk) = start(dir, History::Compacted)?;
    desk.ok(
        "mkdir plain packed locked names secret own; age-keygen -o key; age-keygen -y key > public",
    )?;
    let night = |member: &Member, days_ago: u32| {
        put(member, "/night")?;
        desk.ok(&format!(
            r#"export SOURCE_DATE_EPOCH=$(date -d '{days_ago} days ago' +%s)
            save() {{ etcdsnap save --endpoints {} "$@"; }}
            save plain/last.db; save packed/last.db.zst; save locked/last.age --encrypt public
            save names/ --keep-last 1; save secret/ --keep-last 1 --encrypt public
            save own/{days_ago}.db.zst; etcdsnap prune own --keep-last 1"#,
            member.client_url
        ))
    };
    night(&member, 4)?;
    night(&member, 3)?;
    let (member, _) = repair(member, &desk, 1)?;
    for days_ago in [2, 1, 0] {
        night(&member, days_ago)?;
    }

    let listed = desk.ok(
        "for d in plain packed locked names secret own; do LC_ALL=C ls $d | sed 's/^etcd-.*-r/r/'; done | xargs",
    )?;
    let expected = "last.db last.kept-r63.db last.db.zst last.kept-r63.db.zst last.age last.kept-r63.age \
        r63.db.zst r66.repaired.db.zst r63.db.zst.age r66.repaired.db.zst.age 0.db.zst 3.db.zst\n";
    ensure!(listed == expected, "{listed}");
    desk.ok("etcdsnap verify names --max-age 1h").map(drop)
}
