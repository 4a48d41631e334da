//! Jobs that judge a compressed snapshot from one pass over it. Real servers wrote the files, so their pages are scattered, and
//! free pages hold old records.
//!
//! Guards against a temporary copy, and against any answer that differs from the one about the plain snapshot.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    bolt::{Db, PageId, page::Node},
    container::{self, Container, Contents, Facts},
    finding::Code,
    jobs::verify,
    limits::Limits,
    progress::{Progress, Silent},
    snapshot::Digest,
    status_hash::status_hash,
};
use fastrand::Rng;
use serde_json::json;

use crate::support::{
    dataset::{loaded, seed, small},
    fixtures::Fixture,
    gateway::key,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::{Suite, is_long},
    workdir::Desk,
};

/// Gives `plain/s` the twins `zst/s` and `age/s`. All have one name, so that their answers can be equal.
const PACK: &str = "age-keygen -o key; mkdir zst age
    for s in $(ls plain); do
        etcdsnap convert plain/$s s.zst; mv s.zst zst/$s
        etcdsnap convert plain/$s s.age --encrypt $(age-keygen -y key); mv s.age age/$s
    done";
/// After this, a process cannot write to any file, not even to one in memory.
const NO_FILES: &str = "ulimit -f 0";
const PAGE: usize = 4096;

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["age-keygen"]);
    suite.add("one_pass::answers_are_equal_and_need_no_file", needs().and_fixtures(), alone);
    suite.add("one_pass::backups_are_compared_with_a_member", needs(), with_member);
    suite.add("one_pass::damaged_files_have_the_same_findings", needs(), damaged);
}

/// Runs a command on each form after `limit`. Returns the answer, which must be the same for all.
fn same(desk: &Desk, limit: &str, words: &str) -> Result<String> {
    let [plain, zst, age] = ["plain", "zst", "age"].map(|form| {
        let ran = desk.run(&format!(
            "cd {form}; {limit}; etcdsnap --identity ../key {words} -w json |
                sed -E 's/available.: ?[0-9]+//; s,/{form}\\b,,g; s, --identity ../key,,g'"
        ))?;
        ensure!(matches!(ran.code, Some(0 | 1)) && ran.stdout_text().contains('{'), "{ran}");
        anyhow::Ok(format!("{} exit {:?}", ran.stdout_text(), ran.code))
    });
    let plain = plain?;
    for packed in [zst?, age?] {
        ensure!(packed == plain, "{words}: {packed}\nbut of the plain file: {plain}");
    }
    Ok(plain)
}

fn alone(dir: &Path) -> Result<()> {
    let (desk, set) = (Desk::new(dir), loaded(Line::V36)?);
    desk.ok(&format!(
        "mkdir plain; cp {} plain/loaded; cp {} plain/inline; etcdsnap save {} plain/kube
        head -c -32 plain/inline > plain/bare
        etcdsnap bench --make plain/long --size 12MiB --keys 4 --value-size 1-1400000; {PACK}",
        set.snapshot.display(),
        small()?.snapshot.display(),
        Fixture::unpack("kube-36", dir)?.root.join("data").display()
    ))?;
    for name in ["loaded", "inline", "kube", "bare", "long"] {
        for words in ["hashkv", "top", "doctor"] {
            same(&desk, NO_FILES, &format!("{words} {name}"))?;
        }
        let wanted = findings(&dir.join("plain").join(name), &Silent);
        ensure!(findings(&dir.join("zst").join(name), &Silent) == wanted, "{name}: {wanted}");
        desk.ok(&format!(
            "{NO_FILES}; etcdsnap verify zst/{name} --threads 1; etcdsnap verify age/{name} --identity key --threads 8"
        ))?;
    }
    for hash in &set.hashes {
        let revision = hash.hash_revision;
        let answer = same(&desk, NO_FILES, &format!("hashkv loaded --rev {revision}"))?;
        ensure!(answer.contains(&hash.hash.to_string()), "{answer}, but the server: {hash:?}");
    }
    same(&desk, NO_FILES, "top kube --rev 700")?;
    let cut = desk.run(
        "head -c -10 age/loaded > cut; etcdsnap restore cut --identity key --data-dir d 2>&1",
    )?;
    ensure!(cut.code == Some(1) && cut.stdout_text().contains("salvage"), "no next step: {cut}");
    desk.ok("for form in plain zst age; do
            etcdsnap restore $form/loaded --identity key --data-dir $form/new --bump-revision 9 --mark-compacted
            cmp {plain,$form}/new/member/snap/db
        done
        mkdir shelf; for day in 1 2; do cp zst/loaded shelf/s-2024-01-0$day.db.zst; done
        ulimit -f 16; etcdsnap verify shelf; etcdsnap prune shelf --keep-last 1; test $(ls shelf | wc -l) = 1")
        .map(drop)
}

fn with_member(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    let member = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    for name in ["old", "middle", "new"] {
        for number in 0..30 {
            let value = format!("<{name}-{number}>").repeat(number * 9);
            let name = format!("k{}", number % (5 * name.len()));
            member.gateway().call(
                "kv/put",
                &json!({"key": key(name.as_bytes()), "value": key(value.as_bytes())}),
            )?;
        }
        if name == "new" {
            member.gateway().call("kv/compaction", &json!({"revision": 70, "physical": true}))?;
        }
        let url = &member.client_url;
        desk.ok(&format!(
            "mkdir -p plain; etcdsnap save --endpoints {url} --dial-timeout 30s plain/{name}"
        ))?;
    }
    member.sigkill()?;
    // One value differs under a right digest. Free pages may have it too.
    let mut bytes = fs::read(dir.join("plain/middle"))?;
    for at in 0..bytes.len() {
        bytes[at] ^= u8::from(bytes[at..].starts_with(b"<middle-20>"));
    }
    seal(&mut bytes);
    fs::write(dir.join("plain/other"), bytes)?;
    desk.ok(&format!("{PACK}; cp -r data lost; rm lost/member/snap/db"))?;
    for inputs in ["../data old", "../data middle new", "old middle new", "../lost middle"] {
        same(&desk, NO_FILES, &format!("doctor {inputs}"))?;
        desk.ok(&format!(
            "for form in plain zst; do
                (cd $form; {NO_FILES}; etcdsnap recover {inputs} --data-dir d --dry-run)
                (cd $form; etcdsnap recover {inputs} --data-dir d; etcdsnap recover {inputs} --output o.db)
            done
            cmp {{plain,zst}}/d/member/snap/db; cmp {{plain,zst}}/o.db; rm -r {{plain,zst}}/{{d,o.db}}"
        ))?;
    }
    restored_log(&desk, dir)?;
    for inputs in ["../data other", "middle other", "other new"] {
        let answer = same(&desk, "true", &format!("doctor {inputs}"))?;
        ensure!(answer.contains("k20"), "{inputs}: the key that differs is not named: {answer}");
    }
    Ok(())
}

/// A member that was restored from `new` writes `k20`, and loses its db. Only a log that needs an old value may unpack the backup.
fn restored_log(desk: &Desk, dir: &Path) -> Result<()> {
    let put = |value: &[u8]| json!({"key": key(b"k20"), "value": key(value)});
    let old = key("<middle-20>".repeat(180).as_bytes());
    let compare = json!([{"key": key(b"k20"), "target": "VALUE", "value": old}]);
    for (call, request, limit, wanted) in [
        ("kv/put", put(b"\0\0zeros"), NO_FILES, "zeros"),
        ("kv/put", json!({"key": key(b"k20"), "ignore_value": true}), "true", "<middle-20>"),
        (
            "kv/txn",
            json!({"compare": compare, "success": [{"request_put": put(b"equal")}]}),
            "true",
            "equal",
        ),
    ] {
        let peer = free_url()?;
        desk.ok(&format!("rm -rf next; etcdsnap restore plain/new --data-dir next --name m1 --initial-cluster m1={peer} --initial-advertise-peer-urls {peer}"))?;
        let member = Member::start(Spec::single(Line::V36, &dir.join("next"), &peer))?;
        member.gateway().call(call, &request)?;
        member.sigkill()?;
        desk.ok(&format!(
            "rm next/member/snap/db
            ({limit}; etcdsnap recover next zst/new --restored-with-bump 0 --data-dir d --dry-run)
            for others in '' data; do
                for form in plain zst; do etcdsnap recover next $others $form/new --restored-with-bump 0 --data-dir $form/d; done
                cmp {{plain,zst}}/d/member/snap/db; etcdsnap get zst/d k20 | grep -a '{wanted}'; rm -r {{plain,zst}}/d
            done"
        ))?;
    }
    Ok(())
}

/// Gives a snapshot the right digest.
fn seal(snapshot: &mut [u8]) {
    let (db, digest) = snapshot.split_at_mut(snapshot.len() - 32);
    digest.copy_from_slice(&Digest::of(db).0);
}

/// Notes whether a job has unpacked its input.
#[derive(Default)]
pub(super) struct Unpacked(pub AtomicBool);

impl Progress for Unpacked {
    fn begin(&self, stage: &'static str, _: u64) {
        self.0.fetch_or(stage == "unpack", Relaxed);
    }
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        false
    }
}

/// The checks and the findings about the db, without those about its container.
fn findings(path: &Path, progress: &dyn Progress) -> String {
    let verified = verify::verify(path, &verify::Options::default(), progress).map(|it| {
        let (mut checks, mut findings) = (it.answer.checks, it.answer.findings);
        checks.retain(|check| check.name != "archive");
        findings.retain(|finding| finding.code != Code::ManifestDiffers);
        (checks, findings)
    });
    format!("{:?}", verified.map_err(|error| error.kind()))
}

/// The damage comes before the compression. The digest and the status hash mostly fit it, so only the checks can notice it.
fn damaged(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    Desk::new(dir).ok(&format!("etcdsnap convert {} s.zst", set.snapshot.display()))?;
    let container = Container::open(Arc::new(fs::read(dir.join("s.zst"))?))?;
    let facts = &container.as_ref().and_then(Container::manifest).context("no manifest")?.facts;
    let (sound, mut rng) = (fs::read(&set.snapshot)?, Rng::with_seed(seed()));
    let (places, of_sound) = (places(&sound)?, findings(&set.snapshot, &Silent));
    let (files, mut noticed, mut in_place) = (if is_long() { 1000 } else { 10 }, 0, 0);
    while noticed < files || in_place == 0 {
        let mut bytes = sound.clone();
        let what = damage(&mut bytes, &places, &mut rng);
        if rng.u8(..8) > 0 {
            seal(&mut bytes);
        }
        let (twins, unpacked) = (tempfile::tempdir_in(dir)?, Unpacked::default());
        let [plain, packed] = ["s.db", "s.zst"].map(|name| twins.path().join(name));
        fs::write(&packed, compressed(&bytes, facts)?)?;
        fs::write(&plain, bytes)?;
        let (wanted, found) = (findings(&plain, &Silent), findings(&packed, &unpacked));
        ensure!(found == wanted, "ETCDSNAP_SEED={}, {what}: {found}\nplain: {wanted}", seed());
        if wanted.matches("Finding").count() != of_sound.matches("Finding").count() {
            noticed += 1;
            in_place += u32::from(!unpacked.0.into_inner());
        }
        ensure!(noticed < 500 || in_place > 0, "every damaged file was unpacked");
    }
    eprintln!("conformance: {noticed} files with findings, {in_place} of them read in place");
    Ok(())
}

fn compressed(bytes: &[u8], facts: &Facts) -> Result<Vec<u8>> {
    let db = Db::from_bytes(bytes, Limits::default()).ok();
    let status = db.and_then(|db| status_hash(&db, &Silent).ok());
    let (hash, entries) = status.unwrap_or((facts.hash, facts.entries));
    let (facts, mut out) = (Facts { hash, entries, ..facts.clone() }, Vec::new());
    container::write(Contents::File { bytes, sha256: None }, &facts, &[], 1, &mut out, &Silent)?;
    Ok(out)
}

/// Offsets and lengths of what has a meaning, by kind: the metas and the root page, branches, the heads of leaves, and records.
type Places = [Vec<(usize, usize)>; 4];

fn places(snapshot: &[u8]) -> Result<Places> {
    let db = Db::from_bytes(snapshot, Limits::default())?;
    let start = |id: PageId| id.0 as usize * PAGE;
    let root = start(db.meta().root);
    let mut places: Places = Default::default();
    places[0] = vec![(0, 80), (PAGE, 80), (root, 200), (root, 1000), (root, 2000)];
    for id in (2..db.pages_in_file()).map(PageId) {
        if let Ok(Node::Branch(branch)) = db.node(id) {
            places[1].push((start(id), 16 + 33 * branch.count()));
        }
    }
    for leaf in db.root().bucket(b"key")?.context("no keys")?.leaves() {
        let leaf = leaf?;
        places[2].push((start(leaf.page()), 16 + 16 * leaf.count()));
        for item in leaf.items() {
            let item = item?;
            let offset = db.offset_of(item.key).context("outside")? as usize;
            places[3].push((offset, item.key.len() + item.value.len().min(50)));
        }
    }
    Ok(places)
}

/// Damages one of the `places`, and says how.
fn damage(bytes: &mut [u8], places: &Places, rng: &mut Rng) -> String {
    let kind = &places[rng.usize(..places.len())];
    let [(start, len), (other, _)] = [(); 2].map(|()| kind[rng.usize(..kind.len())]);
    let (at, how) = (start + rng.usize(..len), rng.u8(..10));
    let [page, other] = [at, other].map(|at| at - at % PAGE);
    match how {
        0 => bytes[at..page + PAGE].fill(0),
        // The page keeps its id.
        1 => bytes.copy_within(other + 8..other + PAGE, page + 8),
        2 => bytes[at] = rng.u8(..),
        3 => bytes[at] = bytes[at].wrapping_sub(1),
        _ => bytes[at] ^= 1 << rng.u8(..8),
    }
    format!("change {how} at byte {at}")
}
