//! Decides how many cases a sweep tries, and which slow tests run. A sweep is a test that repeats
//! one check for many inputs, such as a flipped bit at each position of a file.

/// Says how thorough a run of the tests is. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TestLevel {
    /// The default level, which the README's command uses. It tries a small sample of each sweep.
    #[default]
    Sample,
    /// `ETCDSNAP_TESTS=gate` selects this level, which adds slow tests but keeps the samples.
    Gate,
    /// `ETCDSNAP_TESTS=extended` selects this level, at which the sweeps have their normal size.
    Extended,
    /// `ETCDSNAP_TESTS=release` selects this level.
    Release,
    /// `ETCDSNAP_LONG=1` selects this level, which makes the sweeps exhaustive.
    Long,
}

impl TestLevel {
    /// Returns the level that the environment selects.
    pub fn selected() -> Self {
        if std::env::var("ETCDSNAP_LONG").is_ok_and(|value| !value.is_empty() && value != "0") {
            return Self::Long;
        }
        match std::env::var("ETCDSNAP_TESTS").unwrap_or_default().as_str() {
            "" => Self::Sample,
            "gate" => Self::Gate,
            "extended" => Self::Extended,
            "release" => Self::Release,
            other => panic!("ETCDSNAP_TESTS must be gate, extended or release, not {other}"),
        }
    }
}

/// Returns `long` in a long run, and otherwise `usual`.
pub fn amount<T>(usual: T, long: T) -> T {
    if TestLevel::selected() == TestLevel::Long { long } else { usual }
}

/// Returns `sample` below [`TestLevel::Extended`], and otherwise `whole`.
pub fn sample_or<T>(sample: T, whole: T) -> T {
    if TestLevel::selected() < TestLevel::Extended { sample } else { whole }
}

/// Returns one of every `stride` cases below [`TestLevel::Extended`], and otherwise all of them.
pub fn sampled<T>(stride: usize, cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().step_by(sample_or(stride, 1))
}

/// Returns every position below `len` in a long run. Otherwise it returns one random position out
/// of every `stride`, with a fixed seed.
pub fn positions(len: usize, stride: usize) -> impl Iterator<Item = usize> {
    let (stride, mut rng) = (amount(stride, 1), fastrand::Rng::with_seed(1));
    (0..len).step_by(stride).map(move |first| rng.usize(first..len.min(first + stride)))
}
