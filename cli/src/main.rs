//! `etcdsnap`: inspect, verify, snapshot and restore etcd data offline.
//!
//! This file parses the command line, sets up the process and exits. `args/` contains the flags, and `commands/` one
//! file for each subcommand.

mod args;
mod commands;
mod context;
mod exit;
mod hint;
mod input;
#[cfg(feature = "live")]
mod live;
#[cfg(feature = "live")]
mod node;
mod output;
mod request;
mod secret;
#[cfg(feature = "serve")]
mod serve;
#[cfg(feature = "stores")]
mod stores;
mod suggest;
mod task;
#[cfg(feature = "grpc")]
mod tls;
mod ui;

use std::process::ExitCode;

use rustix::process::{Resource, getrlimit, setrlimit};

#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    #[cfg(feature = "live")]
    if let Some(code) = live::take_role() {
        return code;
    }
    exit::on_abort();
    exit::on_panic(|| {
        allow_open_files();
        let arguments = match args::parse(output::wrapped) {
            Ok(arguments) => arguments,
            Err(error) => return exit::usage(&error),
        };
        let (threads, quiet) = (arguments.global.threads, arguments.global.quiet);
        match pool(threads).and_then(|pool| pool.install(|| commands::run(arguments))) {
            Ok(answer) => {
                let code = exit::finish(answer);
                exit::offer_explanation(quiet);
                code
            }
            Err(error) => {
                let code = exit::fail(&error, quiet);
                exit::offer_explanation(quiet);
                if let Some(line) = suggest::command(&error) {
                    exit::say_next(&line);
                }
                code
            }
        }
    })
}

/// Raises the soft limit of open files to the hard limit. A member can have thousands of segments and snapfiles, and
/// all of them stay open until the program has checked that they did not change. If the system refuses, the limit
/// stays.
fn allow_open_files() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _refused = setrlimit(Resource::Nofile, limit);
}

/// Creates the thread pool, with one thread per core by default.
fn pool(threads: Option<u16>) -> anyhow::Result<rayon::ThreadPool> {
    rayon::ThreadPoolBuilder::new()
        .num_threads(threads.map_or(0, usize::from))
        .build()
        .map_err(|error| anyhow::anyhow!("start threads: {error}; {}", hint::THREADS))
}
