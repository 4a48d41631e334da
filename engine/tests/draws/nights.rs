//! The danger: `recover` raises an alarm on an ordinary night, and people learn to ignore exit 1.
//!
//! A night has one to three data dirs that were copied from the Kubernetes cluster at the same time, and perhaps the old data
//! dir of a removed member. It may also have one of the last eight backups, the backup of the last restore, or a folder with
//! all backups so far, which lacks the newest in one of four cases. A db is only damaged if another data dir is intact, or if a
//! WAL has every entry since the backup or since the cluster was bootstrapped.
//!
//! With exit 0, the result must be exactly the recorded state. At most 1 of 100 nights may have a false alarm or a refusal.
//! If nothing shows that the newest backup and the data dirs have one timeline, `recover` may exit with 1, but must still
//! recover the right data. Each of these shows it:
//!
//! - The data dirs list each member of the backup as present or removed, because there was no restore since.
//! - The cluster was restored from a later backup.
//! - The WALs have every write since the backup.
//! - An intact db has not been compacted beyond the backup's revision.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::{Path, PathBuf},
    sync::Mutex,
};

use etcdsnap_engine::{
    jobs::{PlainWords, doctor::Options, recover},
    progress::Silent,
    source::{Access, FaultGuard},
};
use fastrand::Rng;

use crate::harness::{
    draw::{Damage, Drawn, PAGE_BYTES, is_segment},
    life::{Input, Kind, Life},
    outcome::Outcome,
    run::each_seed,
    shown::{Shown, intact_entries},
};

/// What `recover` gets besides the dirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum With {
    Nothing,
    LastBackup,
    OlderBackup,
    RestoreSource,
    Folder,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    Right,
    FalseAlarm,
    Refusal,
    WrongWithExit0,
    /// No evidence connects the backup to the state. The state is right, with exit 0 or 1.
    Unconnected(usize),
}

#[test]
#[ignore = "slow: runs in the gate"]
fn ordinary_nights_of_kubernetes_exit_with_0_and_the_right_state() {
    let mut options = Options::default();
    options.reading.accept_loss = true;
    options.reading.access = FaultGuard::install().map_or(Access::Read, Access::Map);
    let tally = Mutex::new(BTreeMap::<(Grade, With), usize>::new());
    each_seed((300, 1000), &|seed| {
        let night = Night::draw(Life::kubernetes(), &mut Rng::with_seed(seed));
        let temporary = tempfile::tempdir().unwrap();
        let kept = env::var_os("ETCDSNAP_DRAW_KEEP");
        let kept = kept.map(|it| Path::new(&it).join(format!("night-{seed}")));
        let root = kept.as_deref().unwrap_or(temporary.path());
        let mut paths = night.write(root);
        Rng::with_seed(seed).shuffle(&mut paths);
        let outcome = Outcome(recover::find(&paths, &options, &Silent, &PlainWords));
        let grade = night.grade(&outcome);
        if kept.is_some() || !matches!(grade, Grade::Right | Grade::Unconnected(0)) {
            let answer = outcome.words().replace(&format!("{}/", root.display()), "");
            println!("{grade:?} seed {seed} {} <= {}", night.words(), answer.replace('\n', " "));
        }
        if kept.is_some() {
            let paths = Vec::from_iter(paths.iter().map(|it| it.display().to_string()));
            println!("kept: {}", paths.join(" "));
        }
        *tally.lock().unwrap().entry((grade, night.with)).or_default() += 1;
    });
    let tally = tally.into_inner().unwrap();
    tally.iter().for_each(|((grade, with), n)| println!("tally: {n} {grade:?} with {with:?}"));
    let count = |grade| tally.iter().filter(|(of, _)| of.0 == grade).map(|(_, n)| n).sum::<usize>();
    let (right, alarms) = (count(Grade::Right), count(Grade::FalseAlarm) + count(Grade::Refusal));
    let unconnected = count(Grade::Unconnected(0)) + count(Grade::Unconnected(1));
    println!("tally: {right} right, {alarms} false alarms or refusals, {unconnected} unconnected");
    assert_eq!(count(Grade::WrongWithExit0), 0, "the lines above name the nights");
    assert!(alarms * 100 <= right + alarms, "the lines above name the nights");
}

/// Dirs of one moment, and backups from before it.
struct Night<'l> {
    life: &'l Life,
    dirs: Vec<Drawn<'l>>,
    /// The dir of a member that was removed days ago.
    dead: Option<Drawn<'l>>,
    with: With,
    /// The newest is last.
    backups: Vec<&'l Input>,
}

impl<'l> Night<'l> {
    fn draw(life: &'l Life, rng: &mut Rng) -> Self {
        let (mut dirs, mut backups): (Vec<_>, Vec<_>) =
            life.inputs.iter().partition(|it| it.kind == Kind::Dir);
        let now = rng.choice(&dirs).unwrap().moment;
        dirs.retain(|it| it.moment == now);
        rng.shuffle(&mut dirs);
        dirs.truncate(rng.usize(1..=3));
        backups.retain(|it| life.contains(now, it.moment));
        let (last, older) = backups.split_last().unwrap();
        let source = older.iter().rfind(|it| it.log != dirs[0].log);
        let (with, backups) = match (rng.u32(..8), source) {
            (0 | 1, _) => (With::Nothing, Vec::new()),
            (2, Some(source)) => (With::RestoreSource, vec![*source]),
            (3, _) if !older.is_empty() => {
                (With::OlderBackup, vec![*rng.choice(older.iter().rev().take(7)).unwrap()])
            }
            // Last night's backup has failed.
            (4, _) if !older.is_empty() && rng.bool() => (With::Folder, older.to_vec()),
            (4 | 5, _) => (With::Folder, backups.clone()),
            _ => (With::LastBackup, vec![*last]),
        };
        let dirs = dirs.into_iter().map(Drawn::sound).collect();
        let mut night = Self { life, dirs, dead: None, with, backups };
        let spared = usize::from(!night.needs_no_db());
        let count = rng.choice([0, 0, 0, 1, 1, 3]).unwrap();
        night.dirs.iter_mut().skip(spared).take(count).for_each(|dir| damage_db(dir, rng));
        let now = night.dirs[0].input;
        let is_dead = |it: &&Input| {
            it.kind == Kind::Dir
                && it.log == now.log
                && it.moment < now.moment
                && !now.members.contains(&owner(it))
        };
        night.dead = rng
            .choice(Vec::from_iter(life.inputs.iter().filter(is_dead)))
            .filter(|_| rng.bool())
            .map(Drawn::sound);
        if let Some(dead) = night.dead.as_mut().filter(|_| rng.u32(..3) == 0) {
            damage_db(dead, rng);
        }
        night
    }

    /// Whether a log has every entry since the newest backup, or since the empty cluster.
    fn needs_no_db(&self) -> bool {
        self.dirs.iter().map(|dir| dir.input).any(|dir| {
            let segments = dir.files.iter().filter(|(path, _)| is_segment(path));
            let entries = segments.flat_map(|(_, bytes)| intact_entries(bytes, bytes));
            let indexes = BTreeSet::from_iter(entries.map(|(_, index, _)| index));
            let backup = self.backups.last().filter(|it| it.log == dir.log);
            let base = backup.map(|it| it.index).or((dir.log == 0).then_some(0));
            base.is_some_and(|base| (base + 1..=dir.index).all(|it| indexes.contains(&it)))
        })
    }

    /// Whether anything ties the newest backup to the dirs: the members and the removed members, a restore of a later backup, or a log or a db with all
    /// later writes.
    fn is_connected(&self) -> bool {
        let Some(backup) = self.backups.last() else { return true };
        let (life, now) = (self.life, self.dirs[0].input);
        let is_later = |it: &Input| {
            it.kind != Kind::Dir
                && it.log == backup.log
                && it.moment > backup.moment
                && life.contains(now.moment, it.moment)
        };
        if backup.log == now.log || life.inputs.iter().any(is_later) {
            return true;
        }
        let shown = Vec::from_iter(self.dirs.iter().map(|dir| Shown::of(life, dir)));
        let is_logged = |write| shown.iter().any(|it| it.logged.contains(&write));
        let mut dbs = shown.iter().filter(|it| it.has_sound_db).filter_map(|it| it.db.as_ref());
        life.writes_between(backup.moment, now.moment).all(is_logged)
            || dbs.any(|(_, db)| db.compacted <= life.moments[backup.moment].revision)
    }

    fn grade(&self, outcome: &Outcome) -> Grade {
        let truth = &self.life.moments[self.dirs[0].input.moment];
        let is_right = outcome.state().is_ok_and(|state| state == truth.state)
            && outcome.revision() >= Some(truth.revision);
        match (outcome.exit(), is_right) {
            (0, false) => Grade::WrongWithExit0,
            (2, _) => Grade::Refusal,
            (exit, true) if !self.is_connected() => Grade::Unconnected(exit),
            (0, true) => Grade::Right,
            _ => Grade::FalseAlarm,
        }
    }

    fn write(&self, root: &Path) -> Vec<PathBuf> {
        let mut paths =
            Vec::from_iter(self.dirs.iter().chain(&self.dead).map(|dir| dir.write(root)));
        if self.with == With::Folder {
            let folder = root.join("backups");
            fs::create_dir(&folder).unwrap();
            for (path, bytes) in self.backups.iter().flat_map(|it| &it.files) {
                fs::write(folder.join(path.file_name().unwrap()), bytes).unwrap();
            }
            paths.push(folder);
        } else {
            paths.extend(self.backups.iter().map(|it| Drawn::sound(it).write(root)));
        }
        paths
    }

    fn words(&self) -> String {
        let dirs = Vec::from_iter(self.dirs.iter().chain(&self.dead).map(Drawn::words)).join(", ");
        let moment = |input: &Input| self.life.words(&[input.moment]);
        let backup = self.backups.last().map(|it| format!(" h{} {}", it.history, moment(it)));
        let (now, backup) = (moment(self.dirs[0].input), backup.unwrap_or_default());
        let unconnected = if self.is_connected() { "" } else { ", unconnected" };
        format!("[{dirs}] {now} with {:?}{backup}{unconnected}", self.with)
    }
}

fn owner(dir: &Input) -> u64 {
    let (_, segment) = dir.files.iter().find(|(path, _)| is_segment(path)).unwrap();
    etcdsnap_engine::wal::metadata(segment).unwrap().unwrap().node_id()
}

/// Removes the db, cuts it, or fills a page with zeros.
fn damage_db(dir: &mut Drawn<'_>, rng: &mut Rng) {
    let path = dir.input.files.keys().find(|it| it.ends_with("db")).unwrap();
    let files = dir.files.to_mut();
    let db = files.get_mut(path).unwrap();
    let at = rng.usize(..db.len() / PAGE_BYTES) * PAGE_BYTES;
    let damage = rng.choice([Damage::Lost, Damage::Cut(at), Damage::Page(at)]).unwrap();
    match damage {
        Damage::Cut(_) => db.truncate(at),
        Damage::Page(_) => db[at..][..PAGE_BYTES].fill(0),
        _ => drop(files.remove(path)),
    }
    dir.damage = Some((path, damage));
}
