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
    draw::{Drawn, draw},
    judge::{Judge, Verdict},
    life::Life,
    outcome::{Find, Outcome},
    tally::{Fault, Tally},
};

/// What is checked besides that no exit 0 is wrong. By default, nothing.
#[derive(Clone, Copy, Default)]
pub struct Checks {
    /// The order of the paths, one input less, and false alarms.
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
    // As the program does. Reading would copy 64 MB for each log.
    options.reading.access = FaultGuard::install().map_or(Access::Read, Access::Map);
    let sound = tempfile::tempdir().unwrap();
    let run = Run {
        checks,
        find,
        options,
        lives: Life::all(),
        sound: sound.path(),
        tally: Mutex::default(),
    };
    for life in &run.lives {
        for input in &life.inputs {
            Drawn::sound(input).write(&run.sound.join(&life.name));
        }
    }
    each_seed((500, 20_000), &|seed| run.one(seed));
    run.tally.into_inner().unwrap()
}

/// Calls `draw` with the seeds that the environment selects. `counts` are those of the gate and of a long run.
pub fn each_seed(counts: (u64, u64), draw: &(dyn Fn(u64) + Sync)) {
    let seeds = Mutex::new(seeds(counts));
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
        None if env::var("ETCDSNAP_LONG").is_ok_and(|it| it == "1") => (0, long),
        None => (0, short),
    };
    first..first + number("ETCDSNAP_DRAWS").unwrap_or(usual)
}

impl Run<'_> {
    fn one(&self, seed: u64) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let life = rng.choice(&self.lives).expect("testdata/lives has lives");
        let drawn = draw(life, &mut rng);
        let judge = Judge::new(life, &drawn);
        if let Some(folder) = env::var_os("ETCDSNAP_DRAW_KEEP") {
            let folder = Path::new(&folder).join(seed.to_string());
            let paths: Vec<_> =
                drawn.iter().map(|one| one.write(&folder).display().to_string()).collect();
            println!("seed {seed} {} {}\nkept: {}", life.name, judge.words(), paths.join(" "));
        }
        let (sound, damaged) = (self.sound.join(&life.name), tempfile::tempdir().unwrap());
        let place = |one: &Drawn<'_>| match one.damage {
            Some(_) => one.write(damaged.path()),
            None => sound.join(&one.input.path),
        };
        let paths: Vec<_> = drawn.iter().map(place).collect();
        let (answer, verdicts) =
            catch_unwind(AssertUnwindSafe(|| self.check(seed, &judge, &paths)))
                .unwrap_or_else(|_| (String::new(), vec![Err((Fault::Panic, "see above".into()))]));
        for (fault, why) in verdicts.into_iter().filter_map(Result::err) {
            let mut line =
                format!("{} {} {why} <= {answer}", life.name, judge.words()).replace('\n', " ");
            for root in [&sound, damaged.path()] {
                line = line.replace(&format!("{}/", root.display()), "");
            }
            self.tally.lock().unwrap().failures.entry(fault).or_default().insert(seed, line);
        }
    }

    /// Returns the answer in words, and the verdict of each rule that applies.
    fn check(&self, seed: u64, judge: &Judge<'_>, paths: &[PathBuf]) -> (String, Vec<Verdict>) {
        let recover = |paths: &[PathBuf]| Outcome((self.find)(paths, &self.options));
        let outcome = recover(paths);
        let mut verdicts = Vec::new();
        if outcome.exit() == 0 {
            verdicts.push(judge.exit_0(&outcome));
        } else if self.checks.choice && judge.is_ordinary() {
            verdicts.push(Err((Fault::FalseAlarm, "want exit 0".into())));
        }
        // Each of these doubles the cost of a draw, so each gets a quarter of them.
        if self.checks.choice && paths.len() > 1 {
            match seed % 4 {
                0 => {
                    let reversed: Vec<_> = paths.iter().rev().cloned().collect();
                    verdicts.push(Judge::same(&outcome, &recover(&reversed)));
                }
                1 if outcome.exit() == 0 => {
                    verdicts.push(judge.no_worse(&outcome, &recover(&paths[1..])))
                }
                _ => {}
            }
        }
        let mut tally = self.tally.lock().unwrap();
        tally.exits[outcome.exit()] += 1;
        tally.ordinary += usize::from(judge.is_ordinary());
        (outcome.words(), verdicts)
    }
}
