//! Runs the draws that the environment selects.

use std::{
    env,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
};

use etcdsnap_engine::{
    jobs::doctor::Options,
    source::{Access, FaultGuard},
};

use super::{
    draw::{Drawn, choose_life, draw},
    judge::{Judge, Verdict},
    layout::{Layout, pack},
    life::Life,
    outcome::{Find, Outcome},
    permissions::{Denied, chmod},
    tally::{Fault, Tally},
};
use crate::sweep::{TestLevel, amount, sample_or};

/// Draws of kinds that are too rare for a short run.
const RARE: &[u64] = &[
    214_409, // The newest run of an archive has lost its base, and its entries write nothing.
    204_804, // A db lacks the last of two equal puts.
    209_827, // The same after a restore, beside the db that the restore made.
    218_816, // An old value has lost its overflow page.
    205_199, // A forced start lies in a hole of the log.
    2785, // A stale root page has the index of the leader's snapshot, at which the WAL has a gap.
    203_993, // A tar has its db in another folder of the data dir.
    211_249, // The same with its log.
    215_407, // A tar has a later log in a folder that is no member dir.
    301_118, // A tar has no db, and its only segment is renamed.
    303_477, // Only a renamed segment shows that the db lacks writes.
    314_405, // The root page of a restored db has its earlier content.
    315_429, // The same for a db of 3.4 whose last write was a lease.
    403_826, // A bare db has lost the only write of its own history, which no input shows.
    3513, // A data dir has writes that the first of two restores discarded.
    4354, // A tar has nothing of its data dir but a renamed db.
    19_525, // A compaction in the WAL would hide the revisions that a stale page has lost.
];

/// What is checked besides that no exit 0 is wrong. By default, nothing.
#[derive(Clone, Copy, Default)]
pub struct Checks {
    /// The order of the paths, their packing, one input less, and false alarms.
    pub choice: bool,
}

struct Run<'r> {
    checks: Checks,
    find: Find<'r>,
    options: Options,
    lives: Vec<Life>,
    /// The folder with the undamaged inputs, which all draws share.
    sound: &'r Path,
    tally: Mutex<Tally>,
}

/// Judges `find`. Each call of it stays on one thread.
pub fn run(checks: Checks, find: Find<'_>) -> Tally {
    let mut options = Options::default();
    options.reading.accept_loss = true;
    // As the program does. Reading would copy 64 MB for each log.
    options.reading.access = FaultGuard::install().map_or(Access::Read, Access::Map);
    let sound = tempfile::tempdir().unwrap();
    let run = Run {
        checks,
        find,
        options,
        lives: Life::small(),
        sound: sound.path(),
        tally: Mutex::default(),
    };
    for life in run.lives.iter().chain([Life::kubernetes()]) {
        for input in &life.inputs {
            Drawn::sound(input).write(&run.sound.join(&life.name));
        }
    }
    each_seed((500, 20_000), &|seed| run.one(seed));
    if env::var_os("ETCDSNAP_DRAW_SEED").is_none() {
        each_of(RARE.iter().copied(), &|seed| run.one(seed));
    }
    run.tally.into_inner().unwrap()
}

/// Calls `draw` with the seeds that the environment selects. `counts` are those of the gate and of a long run.
/// The README's command takes a tenth of the first.
pub fn each_seed(counts: (u64, u64), draw: &(dyn Fn(u64) + Sync)) {
    each_of(seeds(counts), draw);
}

fn each_of(seeds: impl Iterator<Item = u64> + Send, draw: &(dyn Fn(u64) + Sync)) {
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..rayon::current_num_threads() {
            // On such small files, the threads of a shared pool would mostly wake each other.
            scope.spawn(|| {
                let pool = rayon::ThreadPoolBuilder::new().num_threads(1).build().unwrap();
                pool.install(|| std::iter::from_fn(next).for_each(draw));
            });
        }
    });
}

fn seeds((short, long): (u64, u64)) -> Range<u64> {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let (first, usual) = match number("ETCDSNAP_DRAW_SEED") {
        Some(seed) => (seed, 1),
        None => (0, sample_or(short / 10, amount(short, long))),
    };
    first..first + number("ETCDSNAP_DRAWS").unwrap_or(usual)
}

/// Whether the environment leaves the choice of the draws to the gate.
fn has_fixed_seeds() -> bool {
    let names = ["ETCDSNAP_DRAW_SEED", "ETCDSNAP_DRAWS", "ETCDSNAP_DRAW_ONLY"];
    names.iter().all(|name| env::var_os(name).is_none()) && TestLevel::selected() != TestLevel::Long
}

/// Removes the temporary directories from the paths in `text`.
fn without_roots(text: &str, roots: &[&Path]) -> String {
    roots
        .iter()
        .fold(text.to_owned(), |text, root| text.replace(&format!("{}/", root.display()), ""))
}

/// A draw on the disk.
#[derive(Default)]
struct Written {
    /// What `recover` gets.
    paths: Vec<PathBuf>,
    /// The same before packing.
    unpacked: Vec<PathBuf>,
    /// The paths to make unreadable.
    modes: Vec<(PathBuf, u32)>,
}

impl Written {
    /// Writes below `root` what is not already below `sound`.
    fn new(drawn: &[Drawn<'_>], root: &Path, sound: Option<&Path>) -> Self {
        let mut written = Self::default();
        for parts in drawn.chunk_by(|_, next| next.layout.is_copy) {
            let (host, layout) = (parts[0].input, &parts[0].layout);
            let is_unchanged =
                parts.iter().all(|it| it.damage.is_none() && it.layout == Layout::default());
            let shared = sound.filter(|_| is_unchanged);
            for part in parts.iter().filter(|_| shared.is_none()) {
                part.write(root);
            }
            let path = shared.unwrap_or(root).join(&host.path);
            // An archive may have lost its only file.
            let packed = layout.packed.filter(|_| path.exists());
            written.paths.push(packed.map_or_else(|| path.clone(), |it| pack(&path, it)));
            written.unpacked.push(path);
            written.modes.extend(layout.unreadable.iter().map(|(it, mode)| (root.join(it), *mode)));
        }
        written
    }
}

impl Run<'_> {
    fn one(&self, seed: u64) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let life = choose_life(&self.lives, &mut rng);
        let drawn = draw(life, &mut rng);
        if let Ok(wanted) = env::var("ETCDSNAP_DRAW_ONLY") {
            let words = life.name.clone() + &String::from_iter(drawn.iter().map(Drawn::words));
            if !wanted.split(' ').all(|word| words.contains(word)) {
                return;
            }
        }
        let judge = Judge::new(life, &drawn);
        if let Some(folder) = env::var_os("ETCDSNAP_DRAW_KEEP") {
            let folder = Path::new(&folder).join(seed.to_string());
            let kept = Written::new(&drawn, &folder, None);
            kept.modes.iter().for_each(|(path, mode)| chmod(path, *mode));
            let paths = Vec::from_iter(kept.paths.iter().map(|it| it.display().to_string()));
            println!("seed {seed} {} {}\nkept: {}", life.name, judge.words(), paths.join(" "));
        }
        // Among equal inputs, the path decides. So a random name must not change the order of these two.
        let sound = self.sound.join(&life.name);
        let damaged = tempfile::TempDir::with_prefix_in("~", self.sound).unwrap();
        let written = Written::new(&drawn, damaged.path(), Some(&sound));
        let roots = [sound.as_path(), damaged.path()];
        let _denied = Denied::new(&written.modes);
        let (answer, verdicts) =
            catch_unwind(AssertUnwindSafe(|| self.check(seed, &judge, &written, &roots)))
                .unwrap_or_else(|_| (String::new(), vec![Err((Fault::Panic, "see above".into()))]));
        for (fault, why) in verdicts.into_iter().filter_map(Result::err) {
            let line =
                format!("{} {} {why} <= {answer}", life.name, judge.words()).replace('\n', " ");
            let line = without_roots(&line, &roots);
            self.tally.lock().unwrap().failures.entry(fault).or_default().insert(seed, line);
        }
    }

    /// Returns the answer in words, and the verdict of each rule that applies.
    fn check(
        &self,
        seed: u64,
        judge: &Judge<'_>,
        written: &Written,
        roots: &[&Path],
    ) -> (String, Vec<Verdict>) {
        let recover = |paths: &[PathBuf]| Outcome((self.find)(paths, &self.options));
        let paths = &written.paths;
        let outcome = recover(paths);
        let mut verdicts = Vec::new();
        if outcome.exit() == 0 {
            verdicts.push(judge.exit_0(&outcome));
        } else if self.checks.choice && judge.is_ordinary() {
            verdicts.push(Err((Fault::FalseAlarm, "want exit 0".into())));
        }
        if self.checks.choice && *paths != written.unpacked {
            verdicts.push(judge.same_when_packed(&outcome, &recover(&written.unpacked)));
        }
        // Each of these doubles the cost of a draw, so each gets a quarter of them.
        if self.checks.choice && paths.len() > 1 {
            match seed % 4 {
                0 => {
                    let reversed: Vec<_> = paths.iter().rev().cloned().collect();
                    verdicts.push(Judge::same(&outcome, &recover(&reversed), Fault::OrderMatters));
                }
                1 if outcome.exit() == 0 => {
                    verdicts.push(judge.no_worse(&outcome, &recover(&paths[1..])))
                }
                _ => {}
            }
        }
        let mut tally = self.tally.lock().unwrap();
        if has_fixed_seeds() {
            tally.answers.insert(seed, (outcome.exit(), without_roots(&outcome.json(), roots)));
        }
        tally.exits[outcome.exit()] += 1;
        tally.ordinary += usize::from(judge.is_ordinary());
        (outcome.words(), verdicts)
    }
}
