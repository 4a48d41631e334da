//! Limits the CPU time of work on expensive input. Unlike the wall-clock time, it does not depend
//! on what else the machine is doing.

use std::time::Duration;

/// How many times as long the engine may take unless it is built with `.ci/optimised.toml`.
const UNOPTIMISED_FACTOR: u32 = 10;

/// Runs `work` in a thread pool of its own, and fails if the threads together exceed `limit`.
///
/// The pool has one thread, unless the caller has chosen a number by running in a pool.
#[track_caller]
pub fn within_cpu_time<T: Send>(limit: Duration, work: impl FnOnce() -> T + Send) -> T {
    let is_optimised = std::env::var_os("ETCDSNAP_OPTIMISED").is_some();
    let limit = if is_optimised { limit } else { limit * UNOPTIMISED_FACTOR };

    let threads = rayon::current_thread_index().map_or(1, |_| rayon::current_num_threads());
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
    let result = pool.install(work);

    let used: Duration = pool.broadcast(|_| cpu_time_of_thread()).into_iter().sum();
    assert!(used < limit, "the work took {used:?} of CPU time, and the limit is {limit:?}");
    result
}

/// Adds the fields `utime` and `stime` of proc_pid_stat(5), which count hundredths of a second.
fn cpu_time_of_thread() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let (_, after_name) = stat.rsplit_once(") ").unwrap();
    let fields = after_name.split(' ').skip(11).take(2);
    fields.map(|ticks| Duration::from_millis(10) * ticks.parse::<u32>().unwrap()).sum()
}
