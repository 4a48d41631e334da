//! The fuzz targets of the engine, their mutations and their first inputs. Start with `README.md`.

pub mod mutate;
pub mod seeds;
pub mod targets;

use std::{env, fs, path::Path};

/// Defines a target by its function, its mutation and its seeds.
#[macro_export]
macro_rules! target {
    ($module:ident::$run:ident, mutate::$mutate:ident, seeds::$seeds:ident) => {
        libfuzzer_sys::fuzz_target!(init: $crate::start($crate::seeds::$seeds), |bytes: &[u8]| {
            $crate::targets::$module::$run(bytes)
        });
        libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, most: usize, seed: u32| {
            let mut input = data[..size].to_vec();
            $crate::mutate::$mutate(&mut input, &mut fastrand::Rng::with_seed(seed.into()));
            input.truncate(most);
            data[..input.len()].copy_from_slice(&input);
            input.len()
        });
    };
}

/// Prepares the process. If `ETCDSNAP_SEEDS` names a directory, writes the seeds there and exits.
pub fn start(seeds: fn() -> Vec<Vec<u8>>) {
    // With one thread, an input has the same coverage each time.
    rayon::ThreadPoolBuilder::new().num_threads(1).use_current_thread().build_global().unwrap();
    if let Some(dir) = env::var_os("ETCDSNAP_SEEDS") {
        for (number, seed) in seeds().iter().enumerate() {
            fs::write(Path::new(&dir).join(format!("seed-{number}")), seed).unwrap();
        }
        std::process::exit(0);
    }
}
