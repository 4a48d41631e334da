//! Kills a restore, save or compaction before each of its steps, and checks that the output is either missing or
//! complete. Guards against an incomplete data dir with its final name, and against losing a snapshot that existed
//! before.
//!
//! A child process does the work and exits without cleaning up before step number N. The test examines the files for
//! every N.

use std::{
    collections::BTreeMap,
    fs,
    io::Read as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
};

use etcdsnap_engine::{
    internal::staging::remains,
    limits::Limits,
    progress::{Progress, Step},
    restore::{Error, Options, Target},
    rewrite::{ReadBack, Rewrite},
    snapshot::{self, Form, Image},
    testkit::restore::{Plan, prepare},
};

use crate::{
    members::databases,
    sweep::{amount, sampled},
};

/// Pass the scene, the directory and the step to the child.
const SCENE: &str = "ETCDSNAP_TEST_SCENE";

/// The work to do, and the files that exist before.
#[derive(Clone, Copy, Debug)]
struct Scene {
    name: &'static str,
    /// Directories that exist before.
    before: &'static [&'static str],
    /// Files and directories that the work creates.
    targets: &'static [&'static str],
    /// Number of renames. If the process is killed between two of them, the first target exists.
    renames: usize,
}

const SCENES: [Scene; 9] = [
    Scene { name: "one", before: &[], targets: &["deep/er/data"], renames: 1 },
    Scene { name: "one-in-empty", before: &["data"], targets: &["data/member"], renames: 1 },
    Scene { name: "wal-apart", before: &[], targets: &["wal", "data"], renames: 2 },
    Scene {
        name: "wal-in-empty",
        before: &["wal"],
        targets: &["wal/0000000000000000-0000000000000000.wal", "data"],
        renames: 2,
    },
    Scene { name: "all", before: &[], targets: &["root"], renames: 1 },
    Scene {
        name: "all-over-empty",
        before: &["root"],
        targets: &["root/a", "root/b", "root/c"],
        renames: 1,
    },
    Scene { name: "all-compacted", before: &[], targets: &["wals", "root"], renames: 2 },
    Scene { name: "save", before: &[], targets: &["out.db"], renames: 1 },
    Scene { name: "compact", before: &[], targets: &["out.db"], renames: 1 },
];

/// The scenes of a run that is not long.
const USUAL: [&str; 2] = ["wal-apart", "save"];

/// Exits the process before a given step.
struct Kill {
    before: usize,
    steps: AtomicUsize,
}

impl Progress for Kill {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}
    fn step(&self, _: Step, _: &Path) {
        if self.steps.fetch_add(1, Ordering::Relaxed) == self.before {
            std::process::abort();
        }
    }
    fn interrupted(&self) -> bool {
        false
    }
}

fn plan(scene: &str, dir: &Path) -> Result<Plan, Error> {
    let one = |data: &str, wal: Option<&str>| Target::One {
        name: "a".into(),
        initial_advertise_peer_urls: "http://h:1".into(),
        data_dir: dir.join(data),
        wal_dir: wal.map(|wal| dir.join(wal)),
    };
    let all = |wal: Option<&str>| Target::All {
        root: dir.join("root"),
        wal_root: wal.map(|wal| dir.join(wal)),
    };
    let target = match scene {
        "one" => one("deep/er/data", None),
        "one-in-empty" => one("data", None),
        "wal-apart" | "wal-in-empty" => one("data", Some("wal")),
        "all-compacted" => all(Some("wals")),
        _ => all(None),
    };
    let mut options = Options {
        initial_cluster: "a=http://h:1,b=http://h:2,c=http://h:3".into(),
        initial_cluster_token: "t".into(),
        target,
        ..Options::default()
    };
    options.contents.compact = scene == "all-compacted";
    Plan::new(&options)
}

/// Does the work of `scene` in `dir`.
fn work(
    scene: &str,
    dir: &Path,
    progress: &dyn Progress,
) -> Result<(), Box<dyn std::error::Error>> {
    let (_, bytes) = databases("clean-36").remove(0);
    let db = Image::split(&bytes).db(Limits::default())?;
    let out = dir.join("out.db");
    match scene {
        "save" => drop(
            snapshot::save_file(&db, None, &out, ReadBack::Ends, progress)?.publish(progress)?,
        ),
        "compact" => {
            let rewrite = Rewrite::new(db);
            snapshot::compact_file(&rewrite, Form::Snapshot, &out, ReadBack::All, progress)?
                .publish(progress)?;
        }
        _ => {
            let plan = plan(scene, dir)?;
            prepare(&plan, &db, progress)?.write(progress)?.publish(progress)?;
        }
    }
    Ok(())
}

/// The child process.
fn child(told: &str) {
    let mut words = told.splitn(3, ' ');
    let (scene, before, dir) = (words.next(), words.next(), words.next());
    let kill = Kill { before: before.unwrap().parse().unwrap(), steps: AtomicUsize::new(0) };
    work(scene.unwrap(), Path::new(dir.unwrap()), &kill).unwrap();
}

/// Runs the child up to the step `before`. Returns whether it finished.
fn run(scene: &str, before: usize, dir: &Path) -> bool {
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--include-ignored", "--exact"])
        .arg("stepwise::a_kill_before_any_step_leaves_no_output_or_a_complete_one")
        .env(SCENE, format!("{scene} {before} {}", dir.display()))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    child.unwrap().success()
}

/// Returns every file in `root` with its length and its first MiB. The rest of a WAL segment is zeros.
fn contents(root: &Path) -> BTreeMap<PathBuf, (u64, Vec<u8>)> {
    let mut found = BTreeMap::new();
    let mut pending = vec![root.to_path_buf()];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.exists() {
            let (file, mut bytes) = (fs::File::open(&path).unwrap(), Vec::new());
            (&file).take(1 << 20).read_to_end(&mut bytes).unwrap();
            let len = file.metadata().unwrap().len();
            found.insert(path.strip_prefix(root).unwrap().to_path_buf(), (len, bytes));
        }
    }
    found
}

fn prepared(scene: Scene) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in scene.before {
        fs::create_dir(dir.path().join(name)).unwrap();
    }
    if matches!(scene.name, "save" | "compact") {
        fs::write(dir.path().join("out.db"), "yesterday's").unwrap();
    }
    dir
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_kill_before_any_step_leaves_no_output_or_a_complete_one() {
    if let Ok(told) = std::env::var(SCENE) {
        return child(&told);
    }
    for scene in
        sampled(3, SCENES.into_iter().filter(|scene| amount(USUAL.contains(&scene.name), true)))
    {
        let whole = prepared(scene);
        assert!(run(scene.name, usize::MAX, whole.path()), "{}", scene.name);
        let wanted: Vec<_> =
            scene.targets.iter().map(|target| contents(&whole.path().join(target))).collect();
        assert!(wanted.iter().all(|files| !files.is_empty()), "{}", scene.name);
        let (mut step, mut halves, mut left) = (0, 0, 0);
        loop {
            let dir = prepared(scene);
            let before: Vec<_> =
                scene.targets.iter().map(|target| contents(&dir.path().join(target))).collect();
            if run(scene.name, step, dir.path()) {
                break;
            }
            let found: Vec<_> =
                scene.targets.iter().map(|target| contents(&dir.path().join(target))).collect();
            let is_new: Vec<bool> = found
                .iter()
                .zip(&wanted)
                .zip(&before)
                .map(|((found, wanted), before)| {
                    assert!(
                        found == wanted || found == before,
                        "{scene:?} step {step}: half of it"
                    );
                    found == wanted
                })
                .collect();
            // Only the last target matters, because a WAL without its data dir cannot be started.
            assert!(is_new.is_sorted_by(|first, second| first >= second), "{scene:?} {is_new:?}");
            let some = is_new.iter().any(|new| *new) && !is_new.iter().all(|new| *new);
            halves += usize::from(some);
            // Remaining temporary files must be reported, and must not prevent a second run.
            left += usize::from(names_remains(scene, dir.path()));
            if !some {
                assert!(run(scene.name, usize::MAX, dir.path()), "{scene:?} after step {step}");
                for (target, wanted) in scene.targets.iter().zip(&wanted) {
                    assert!(contents(&dir.path().join(target)) == *wanted, "{scene:?} {step}");
                }
            }
            step += 1;
        }
        assert_eq!(halves, scene.renames - 1, "{scene:?}: only between renames");
        assert!(step > 3 && left > 1, "{scene:?}: {step} steps, {left} left something");
    }
}

/// Returns whether there are temporary files, and checks that all of them are reported.
fn names_remains(scene: Scene, dir: &Path) -> bool {
    let mut temporary = Vec::new();
    let mut pending = vec![dir.to_path_buf()];
    while let Some(path) = pending.pop() {
        for entry in fs::read_dir(&path).unwrap() {
            let path = entry.unwrap().path();
            if path.to_string_lossy().contains(".tmp-") {
                temporary.push(path);
            } else if path.is_dir() {
                pending.push(path);
            }
        }
    }
    let target = |name: &str| match scene.name {
        // A single rename creates all three.
        "all-over-empty" => dir.join("root"),
        _ => dir.join(name),
    };
    let mut named: Vec<PathBuf> =
        scene.targets.iter().flat_map(|name| remains(&target(name))).collect();
    named.sort();
    named.dedup();
    temporary.sort();
    assert_eq!(named, temporary, "{scene:?}");
    !temporary.is_empty()
}
