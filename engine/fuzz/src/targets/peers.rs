//! Targets that compare the engine with the Go code of bbolt and etcd, in `testdata/peers/etcd-3.7/oracle`.

use std::{
    env, fs,
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Mutex, PoisonError},
};

use etcdsnap_engine::{
    bolt::{Bucket, Db, check::check, layout::LEAF_FLAG_BUCKET, write::FreelistKind},
    finding::{Code, Finding, Place, Severity},
    jobs::{hashkv, keys},
    pb::wire::WireError,
    progress::Silent,
    wal::{self, Kind, Log, LogEnd, Segment, records},
};
use prost::Message as _;

use super::{
    bolt::{open, verify},
    recipe::{Recipe, SEGMENT},
};

/// The path of the Go program, if it is built.
pub fn oracle() -> Option<PathBuf> {
    // Tests and fuzzers run at different depths below the workspace and its target directory.
    let own = env::current_exe().ok()?;
    let near = own.ancestors().flat_map(|dir| [dir.join("peers"), dir.join("target/peers")]);
    let dirs = env::var_os("ETCDSNAP_PEERS").map(PathBuf::from).into_iter().chain(near);
    dirs.map(|dir| dir.join("etcd-3.7/oracle")).find(|path| path.is_file())
}

/// Returns what the Go code reads at `path`, or why it refuses. It often crashes on damage, and then starts again.
fn ask(question: &str, path: &Path) -> Result<String, String> {
    static RUNNING: Mutex<Option<Child>> = Mutex::new(None);
    let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let child = running.get_or_insert_with(|| {
        let mut command = Command::new(oracle().expect("run testdata/peers/build first"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
    });
    writeln!(child.stdin.as_ref().unwrap(), "{question} {}", path.display()).unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    match line.trim_end().split_once(' ') {
        Some(("ok", answer)) => Ok(answer.to_owned()),
        Some(("refused", why)) => {
            // bbolt looks for free pages in a goroutine, whose panic can end the program after it has answered.
            if let Some(mut child) = running.take_if(|_| question == "bbolt") {
                child.kill().and_then(|()| child.wait()).unwrap();
            }
            Err(why.to_owned())
        }
        _ => Err(format!("crash: {line} {}", running.take().unwrap().wait().unwrap())),
    }
}

fn sum(bytes: &[u8]) -> String {
    format!("{}:{:x}", bytes.len(), crc32fast::hash(bytes))
}

fn content(bucket: &Bucket<'_>) -> String {
    let items =
        bucket.items().map(Result::unwrap).map(|item| match item.flags & LEAF_FLAG_BUCKET {
            0 => format!("{}={};", sum(item.key), sum(item.value)),
            _ => format!(
                "{}={};",
                sum(item.key),
                content(&Bucket::from_item(*bucket.db(), &item).unwrap())
            ),
        });
    format!("({})", items.collect::<String>())
}

/// Whether the engine and `bbolt check` disagree about this finding on purpose. The README gives the reasons.
fn is_deliberate(finding: &Finding, db: &Db<'_>) -> bool {
    match finding.code {
        Code::ElementBounds | Code::ElementFlags | Code::Unpacked | Code::EmptyKey => true,
        Code::Overflow | Code::LeafDepth | Code::MissingTail | Code::EmptyBranch => true,
        Code::OutOfBounds => finding.place == Place::Page(db.meta().high_water_mark.0),
        Code::KeyOrder | Code::Bucket => finding.message.contains("inline bucket"),
        Code::TornMeta => finding.message.contains("refuse it"),
        _ => false,
    }
}

pub fn against_bbolt(bytes: &[u8]) {
    let Some(db) = open(bytes) else { return };
    let findings = check(&db, &Silent).unwrap();
    let second_meta_agrees =
        db.metas().slots[1].is_ok_and(|meta| meta.page_size == db.meta().page_size);
    if findings.iter().any(|it| is_deliberate(it, &db))
        || (bytes.len() < 4096 && !second_meta_agrees)
    {
        return;
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    let theirs = ask("bbolt", file.path());
    match findings.iter().find(|finding| finding.severity == Severity::Damage) {
        None => assert_eq!(theirs, Ok(content(&db.root())), "{findings:?}"),
        Some(damage) => assert!(theirs.is_err(), "bbolt accepts {damage}"),
    }
}

/// Whether etcd's `ReadAll` alone says what a server does with this log. The README explains the exceptions.
fn is_comparable(log: &Log<'_>, bytes: &[u8]) -> bool {
    let intact: Vec<_> = records(bytes).map_while(Result::ok).collect();
    let mut metadata =
        intact.iter().filter(|record| record.kind == Kind::METADATA).map(|record| record.data);
    let first = metadata.next();
    metadata.all(|data| Some(data) == first)
        && !records(bytes).any(|record| {
            matches!(record, Err(wal::Error::Envelope { source: WireError::WireType { .. }, .. }))
        })
        && log.snapshots.iter().all(|mark| mark.index() > 0 || mark.term() == 0)
        && !matches!(&log.end, LogEnd::Damaged(at, _) if intact.iter().any(|record| record.offset == at.offset))
}

pub fn against_wal(bytes: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(SEGMENT.to_string()), bytes).unwrap();
    let log = Log::read(&[Segment { name: SEGMENT, bytes }]);
    if !is_comparable(&log, bytes) {
        return;
    }
    let is_refused = matches!(&log.end, LogEnd::Damaged(_, damage) if damage.servers() == "etcd refuses this WAL");
    let ours = log.entries_behind(0).ok().filter(|_| !is_refused).map(|entries| {
        let entries = entries
            .iter()
            .map(|one| format!(";{},{},{}", one.entry.term, one.entry.index, sum(one.entry.data)));
        let state = &log.hard_state;
        format!(
            "{},{},{}{}",
            state.term(),
            state.vote(),
            state.commit(),
            entries.collect::<String>()
        )
    });
    let theirs = ask("wal", dir.path());
    assert_eq!(
        ours.as_ref(),
        theirs.as_ref().ok(),
        "{:?}, but etcd: {:?}",
        log.end,
        theirs.as_ref().err()
    );
}

pub fn against_store(bytes: &[u8]) {
    let Some(db) = Recipe::decode(bytes).ok().and_then(|recipe| recipe.db(FreelistKind::Absent))
    else {
        return;
    };
    if !verify(&db).is_some_and(|verified| verified.is_sound()) {
        return;
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, db).unwrap();
    let line = |kv: keys::KeyValue| {
        format!(
            ";{}={},{},{},{},{}",
            sum(&kv.key),
            sum(&kv.value),
            kv.create_revision,
            kv.mod_revision,
            kv.version,
            kv.lease
        )
    };
    let Ok(keys) = keys::keys(file.path(), &Default::default(), &Silent, line, |_| Vec::new())
    else {
        return;
    };
    let Ok(hash) =
        hashkv::hashkv(file.path(), &Default::default(), &Silent).map(|hash| hash.answer)
    else {
        return;
    };
    let ours = format!("{},{}{}", hash.hash_revision, hash.hash, keys.answer.sink.concat());
    assert_eq!(Ok(ours), ask("store", file.path()));
}
