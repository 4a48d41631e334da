//! The danger: a log on a backup that stays compressed gives another data dir than on the plain backup.
//!
//! The later WALs have lost their dbs. Both forms of the backup must give the same records.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use etcdsnap_engine::{
    bolt::Db,
    jobs::{PlainWords, doctor::Options, recover},
    limits::Limits,
    progress::{Progress, Silent},
    source::{Access, FaultGuard},
    status_hash::status_hash,
};

use crate::harness::{
    draw::Drawn,
    life::{Kind, Life},
    run::each_seed,
};

#[test]
#[ignore = "slow: runs in the gate"]
fn a_log_continues_a_compressed_backup_without_unpacking_it() {
    let mut options = Options::default();
    options.reading.accept_loss = true;
    options.reading.access = FaultGuard::install().map_or(Access::Read, Access::Map);
    options.only_data_dirs = true;
    let (lives, continued) = (Life::small(), AtomicUsize::new(0));
    each_seed((100, 2000), &|seed| {
        let (mut rng, root) = (fastrand::Rng::with_seed(seed), tempfile::tempdir().unwrap());
        let Some(paths) = draw(rng.choice(&lives).unwrap(), &mut rng, root.path()) else { return };
        let [unpacked, of_archives] = <[Unpacked; 2]>::default();
        let packed = recovered(&paths, &options, seed, &unpacked);
        fs::write(&paths[0], zstd::decode_all(fs::File::open(&paths[0]).unwrap()).unwrap())
            .unwrap();
        let plain = recovered(&paths, &options, seed, &of_archives);
        assert_eq!(packed, plain, "seed {seed}: {paths:?}");
        if packed.is_some_and(|it| it.is_whole && it.is_continued) {
            continued.fetch_add(1, Relaxed);
            assert_eq!(unpacked.0.into_inner(), of_archives.0.into_inner(), "seed {seed} unpacks");
        }
    });
    assert!(continued.into_inner() > 0, "no backup was continued");
}

/// A late compressed backup, since early logs are complete and need none. And later logs:
/// of archives, and of dirs whose dbs are lost or cut.
fn draw(life: &Life, rng: &mut fastrand::Rng, root: &Path) -> Option<Vec<PathBuf>> {
    let backup = rng.choice(Vec::from_iter(
        life.inputs.iter().filter(|it| it.kind == Kind::Compressed).rev().take(2),
    ))?;
    let logs = life.inputs.iter().filter(|it| matches!(it.kind, Kind::Dir | Kind::Archive));
    let (later, count) = (logs.filter(|it| it.moment > backup.moment).take(3), rng.usize(1..=2));
    let mut paths = vec![Drawn::sound(backup).write(root)];
    for input in rng.choose_multiple(later, count) {
        let path = Drawn::sound(input).write(root);
        let db = path.join("member/snap/db");
        match (input.kind, rng.u8(..4) > 0) {
            (Kind::Dir, true) => fs::remove_file(db).unwrap(),
            (Kind::Dir, false) => fs::write(&db, &fs::read(&db).unwrap()[..3 * 4096]).unwrap(),
            _ => {}
        }
        paths.push(path);
    }
    Some(paths)
}

#[derive(Debug, PartialEq)]
struct Recovered {
    is_whole: bool,
    /// Whether a log was applied to the backup.
    is_continued: bool,
    cluster_id: u64,
    /// The status hash of the new db, and the number of its records.
    content: (u32, u64),
}

fn recovered(
    paths: &[PathBuf],
    options: &Options,
    seed: u64,
    progress: &dyn Progress,
) -> Option<Recovered> {
    let found = recover::find(paths, options, progress, &PlainWords).unwrap();
    let (recovery, out) = (found.answer.recovery.as_ref()?, tempfile::tempdir().unwrap());
    let mut cluster = recover::Cluster::default();
    cluster.root = Some(out.path().join("new"));
    // Without a bump, the history stays.
    cluster.bump_revision = seed.is_multiple_of(2).then_some(0);
    let restored = found.data_dirs(&cluster, &Silent).unwrap();
    let db = fs::read(restored.restored[0].data_dir.join("member/snap/db")).unwrap();
    Some(Recovered {
        is_whole: recovery.is_whole(),
        is_continued: Path::new(&recovery.base) == paths[0] && recovery.entries_applied > 0,
        cluster_id: restored.cluster_id.0,
        content: status_hash(&Db::from_bytes(&db, Limits::default()).unwrap(), &Silent).unwrap(),
    })
}

/// Counts how often a job unpacks an input.
#[derive(Default)]
struct Unpacked(AtomicUsize);

impl Progress for Unpacked {
    fn begin(&self, stage: &'static str, _: u64) {
        self.0.fetch_add(usize::from(stage == "unpack"), Relaxed);
    }
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        false
    }
}
