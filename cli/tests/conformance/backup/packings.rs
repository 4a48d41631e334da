//! Backups that the real tar, zip and compressors have packed, and that shells and `split` have spoiled.
//!
//! Guards against a packed backup that gives another answer than the plain one, and against a cut archive that is called sound.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::support::{fixtures::Fixture, peers::Needs, suite::Suite, workdir::Desk};

const TOOLS: &[&str] = &["age", "age-keygen", "bzip2", "gzip", "python3", "tar", "xz", "zstd"];

/// Defines `zip OUT FILE…`, `zlib` and `lzw`. The last writes what Go's compress/lzw writes with the lowest bit first.
pub const PACKERS: &str = r#"zip() { python3 -m zipfile -c "$@"; }
zlib() { python3 -c 'import sys,zlib; sys.stdout.buffer.write(zlib.compress(sys.stdin.buffer.read()))'; }
lzw() { python3 -c '
import sys
out, bits, count, width, high, table, code = bytearray(), 256, 9, 9, 257, {}, None
def put(one):
    global bits, count
    bits |= one << count; count += width
    while count >= 8: out.append(bits & 255); bits >>= 8; count -= 8
def grow():
    global high, width
    high += 1
    if high == 1 << width: width += 1
    if high == 4095: put(256); width, high = 9, 257; table.clear(); return False
    return True
for byte in sys.stdin.buffer.read():
    if code is None: code = byte
    elif (code, byte) in table: code = table[code, byte]
    else:
        put(code)
        if grow(): table[code, byte] = high
        code = byte
put(code); grow(); put(257); out.append(bits & 255)
sys.stdout.buffer.write(out)'; }
"#;

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::default().and_tools(TOOLS).and_fixtures();
    suite.add("packings::every_packing_gives_the_same_snapshot", needs(), same_snapshot);
    suite.add("packings::a_packed_data_dir_is_read_with_its_log", needs(), data_dirs);
    suite.add("packings::several_backups_are_listed_and_one_is_chosen", needs(), several);
    suite.add("packings::a_cut_archive_is_never_sound", needs(), cut);
    suite.add("packings::a_bomb_is_refused_until_the_limit_is_raised", needs(), bombs);
    suite.add("packings::damage_in_transit_is_undone_or_named", needs(), transit);
}

/// Creates `s.db`, a snapshot of a real server, and a key for age.
pub fn with_snapshot(dir: &Path) -> Result<Desk> {
    let (desk, fixture) = (Desk::new(dir), Fixture::unpack("clean-36", dir)?);
    let root = fixture.root.display();
    desk.ok(&format!(
        "mv {root}/snapshot.db s.db; touch s.db; rm -r {root}; age-keygen -o key; echo notes > notes"
    ))?;
    Ok(desk)
}

fn same_snapshot(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    desk.ok(&format!(
        r#"{PACKERS} mkdir in many; to=$(age-keygen -y key); for n in $(seq 300); do echo $n > many/$n; done
        for packer in 'xz -1' bzip2 zlib lzw 'zstd --long=31' "age -a -r $to"; do $packer < s.db > "in/${{packer%% *}}"; done
        gzip < notes | head -c 12 > cut.log.gz; tar cf in/tar many s.db notes cut.log.gz; zip in/zip many s.db
        (tar cz notes s.db; head -c 5000 /dev/zero) > in/padded; (gzip < s.db; echo pod deleted) > in/said; (head -c 9000 s.db | gzip; tail -c +9001 s.db | gzip) > in/members
        etcdsnap convert s.db ours.age --encrypt $to; tar c ours.age | gzip | age -r $to > in/secret
        gzip -k s.db; zip inner.zip s.db.gz notes; tar cf outer.tar inner.zip; zip in/nested outer.tar
        tar cP --transform 's,^,../../escaped/,' s.db > in/climbing"#
    ))?;
    desk.ok("for file in in/*; do
          etcdsnap verify $file --identity key; etcdsnap convert $file - --identity key | cmp - s.db
          cat $file | etcdsnap convert - - --identity key | cmp - s.db
        done; test ! -e ../../escaped")?;
    desk.expect("etcdsnap status in/nested", 0, &["the entry outer.tar/inner.zip/s.db.gz"])?;
    desk.expect("tar cf locked ours.age notes; etcdsnap status locked", 2, &["--identity"])?;
    desk.expect("gzip < notes > n.gz; etcdsnap status n.gz", 2, &["unpacks to a text file"])
        .map(drop)
}

fn data_dirs(dir: &Path) -> Result<()> {
    let (desk, crashed) = (Desk::new(dir), Fixture::unpack("crashed-36", dir)?);
    desk.ok(&format!(
        "{PACKERS} mv {}/data data; mkdir in; rm -f data/member/wal/*.tmp
        tar c data | zstd > in/zstd; tar cS -C data . > in/gnu-sparse; tar cS --format=posix data/member > in/pax
        tar cS --format=posix --sparse-version=0.1 -C data/member snap wal > in/old-pax
        tar cS --transform s,data/member/wal,elsewhere, data > in/apart",
        crashed.root.display()
    ))?;
    let right = desk.json("hashkv data")?;
    ensure!(desk.json("hashkv data --no-wal")?["hash"] != right["hash"], "the log adds nothing");
    for file in ["zstd", "gnu-sparse", "pax", "old-pax", "apart"] {
        ensure!(desk.json(&format!("hashkv in/{file}"))? == right, "{file}");
    }
    desk.expect(
        "etcdsnap verify in/pax",
        0,
        &["read the data dir data in the tar or zip file", "against-wal"],
    )?;
    desk.ok("etcdsnap restore - --data-dir restored --bump-revision 0 < in/pax; etcdsnap recover in/pax --data-dir recovered --bump-revision 0
        etcdsnap save in/pax saved.db; etcdsnap salvage in/pax --output salvaged.db; etcdsnap report in/pax -o report.html
        cmp <(etcdsnap wal in/pax) <(etcdsnap wal data)
        etcdsnap save data old.db --no-wal; tar cS --exclude db data > no-db; etcdsnap recover old.db no-db --output lent.db --bump-revision 0")?;
    for made in ["restored", "recovered", "saved.db", "salvaged.db", "lent.db"] {
        ensure!(desk.json(&format!("hashkv {made}"))?["hash"] == right["hash"], "{made}");
    }
    desk.expect("tar cSf no-log data/member/snap/db; etcdsnap verify no-log", 1, &["wal-missing"])?;
    desk.expect("etcdsnap convert in/pax out.db", 2, &["save a snapshot"]).map(drop)
}

fn several(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    let foreign =
        crate::support::markdown::repository().join("testdata/cases/plain-bbolt/raft.db.zst");
    desk.ok(&format!(
        "mkdir all; for day in 1 2 3 4; do cp s.db all/$day.db; done; etcdsnap bench --make all/5.db --size 1MiB
        tar czf all.tgz all/?.db; zstd -d '{}' -o raft.db; tar cf two.tar raft.db s.db",
        foreign.display()
    ))?;
    desk.expect(
        "etcdsnap status all.tgz",
        2,
        &["5 backups: all/1.db, all/2.db", "all/5.db", "--entry"],
    )?;
    desk.expect("etcdsnap status all.tgz --entry 6.db", 2, &["no backup named \"6.db\""])?;
    desk.ok("etcdsnap convert all.tgz - --entry 5.db | cmp - all/5.db; etcdsnap convert two.tar - | cmp - s.db")?;
    desk.expect(
        "etcdsnap doctor all.tgz --entry ./all/2.db",
        0,
        &["recover all.tgz --entry ./all/2.db"],
    )
    .map(drop)
}

fn cut(dir: &Path) -> Result<()> {
    let (desk, crashed) = (with_snapshot(dir)?, Fixture::unpack("crashed-36", dir)?);
    desk.ok(&format!(
        "mkdir in; head -c 300000 /dev/urandom > keys; tar cf s.tar s.db keys; gzip -k s.tar; xz -k1 s.tar
        for file in s.tar s.tar.gz s.tar.xz; do head -c 20000 $file > in/early-$file; head -c -100000 $file > late-$file; done
        tar cSf data.tar -C {} data/member/snap data/member/wal; head -c -100000 data.tar > in/in-the-log
        block=$(tar tRf data.tar | sed -n 's,^block \\([0-9]*\\): data/member/wal/$,\\1,p'); head -c $((block * 512)) data.tar > in/before-the-log",
        crashed.root.display()
    ))?;
    for file in crate::support::files::names(&dir.join("in"))? {
        // Not even the first block of xz is left.
        let words = if file.ends_with("xz") { "truncated or damaged" } else { "archive-cut" };
        desk.expect(&format!("etcdsnap verify in/{file}"), 1, &[words])?;
        desk.expect(&format!("etcdsnap restore in/{file} --data-dir new"), 1, &[])?;
        ensure!(!dir.join("new").exists(), "{file} was restored");
    }
    for file in ["late-s.tar", "late-s.tar.gz", "late-s.tar.xz"] {
        desk.expect(&format!("etcdsnap verify {file}"), 1, &["the snapshot in it is complete"])?;
    }
    Ok(())
}

fn bombs(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    desk.ok("head -c 256M /dev/zero | zstd > zeros; (zstd < s.db; for _ in $(seq 80); do cat zeros; done) > endless
        truncate -s 21G hole; tar cSf sparse.tar hole s.db; rm hole")?;
    // No file of the program may grow beyond 300 MB.
    for (file, words) in
        [("endless", "the meta pages describe a db of"), ("sparse.tar", "expands to more than")]
    {
        desk.expect(
            &format!("ulimit -f 300000; etcdsnap status {file}"),
            2,
            &[words, "--max-unpacked"],
        )?;
    }
    desk.expect("(zstd < s.db; cat zeros) > padded; etcdsnap status padded", 2, &["bomb"])?;
    ensure!(
        desk.json("hashkv padded --max-unpacked 1GiB")? == desk.json("hashkv s.db")?,
        "another hash"
    );
    desk.expect(
        "gzip -k s.db; etcdsnap status s.db.gz --max-unpacked 10kB",
        2,
        &["more than 10000"],
    )
    .map(drop)
}

fn transit(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    desk.ok(r#"tty() { python3 -c 'import sys; sys.stdout.buffer.write(sys.stdin.buffer.read().replace(b"\n", b"\r\n"))'; }
        mkdir in; etcdsnap convert s.db ours.zst; banner='Defaulted container "etcd"'
        tty < s.db > in/once; tty < s.db | tty > in/twice; tty < s.db | gzip > in/inside; gzip < s.db | tty > in/outside
        tty < ours.zst > in/ours; tar c s.db | tty > in/tar; (echo $banner; cat s.db) > in/text; (echo $banner; gzip < s.db) > in/text-gz
        (echo $banner; cat s.db; echo 'Connection closed.') | tty > in/all; split -n 3 s.db in/part-
        python3 -c 'open("utf16", "wb").write(open("s.db", "rb").read().decode("cp437").encode("utf-16"))'"#)?;
    for file in crate::support::files::names(&dir.join("in"))? {
        desk.expect(
            &format!("etcdsnap verify in/{file}"),
            1,
            &["result matches its SHA-256", "etcdsnap convert"],
        )?;
        desk.ok(&format!("etcdsnap convert in/{file} - | cmp - s.db"))?;
    }
    desk.expect("rm in/part-aa; etcdsnap verify in/part-ab", 2, &["a later part of a split file"])?;
    desk.expect("etcdsnap verify utf16", 2, &["UTF-16", "PowerShell", "cannot be undone"]).map(drop)
}
