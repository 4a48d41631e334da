//! `etcdsnap`: inspect, verify, snapshot and restore etcd data offline.
//!
//! This file parses the command line, sets up the process and exits. `args/` contains the flags,
//! and `commands/` one file for each subcommand.

mod args;
mod commands;
mod context;
mod exit;
mod hint;
mod host_guard;
#[cfg(feature = "grpc")]
mod http1;
mod input;
#[cfg(feature = "live")]
mod live;
#[cfg(feature = "live")]
mod node;
mod output;
mod passphrase;
mod request;
#[cfg(feature = "serve")]
mod serve;
#[cfg(feature = "grpc")]
mod sockets;
#[cfg(feature = "stores")]
mod stores;
mod suggest;
mod task;
#[cfg(feature = "grpc")]
mod tls;
mod ui;

use std::process::ExitCode;

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::exit::Exit;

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
        raise_open_file_limit();
        let arguments = match args::parse(wrapped_help) {
            Ok(arguments) => arguments,
            Err(error) => return exit::usage(error),
        };
        let (threads, quiet) = (arguments.global.threads, arguments.global.quiet);
        let pool = match thread_pool(threads) {
            Ok(pool) => pool,
            Err(error) => return exit::fail(&error, quiet, None),
        };

        match pool.install(|| commands::run(arguments)) {
            Ok(answer) => {
                let signal = ui::next_signal();
                // After a signal, a short answer is still printed: it may say what was written.
                if ui::has_signal() && answer.long.is_some() {
                    return exit::fail(&anyhow::anyhow!("interrupted"), quiet, None);
                }
                exit::unless_interrupted(&pool, &signal, || {
                    let code = exit::finish(answer);
                    exit::offer_explanation(quiet);
                    code
                })
            }
            Err(error) => fail(&error, quiet),
        }
    })
}

/// Wraps a line of the help. Unlike an answer, the help is also wrapped in a pipe, which usually
/// leads to a pager.
fn wrapped_help(first: &str, text: &str) -> String {
    output::within(first, text, Some(output::columns().unwrap_or(80).min(100)))
}

/// Prints why the command has failed, and what to run instead.
fn fail(error: &anyhow::Error, quiet: bool) -> ExitCode {
    let next = suggest::after_damage(error).or_else(|| suggest::command(error));
    let code = exit::fail(error, quiet, next.as_deref());
    suggest::alternative(error).iter().for_each(|command| exit::say_command("or: ", command));

    if next.is_none()
        && exit::fail_code(error) == Exit::Failure
        && let Some(tip) = args::tip_after_failure()
    {
        exit::say(&output::escape(&format!("note: {}", args::secrets::hidden(&tip))));
    }
    code
}

/// Raises the soft limit of open files to the hard limit. A member can have thousands of segments
/// and snapfiles, and all of them stay open until the program has checked that they did not change.
/// If the system refuses, the limit stays.
fn raise_open_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _refused = setrlimit(Resource::Nofile, limit);
}

/// Creates the thread pool, with one thread per core by default.
fn thread_pool(threads: Option<u16>) -> anyhow::Result<rayon::ThreadPool> {
    rayon::ThreadPoolBuilder::new()
        .num_threads(threads.map_or(0, usize::from))
        .build()
        .map_err(|error| anyhow::anyhow!("cannot start threads: {error}; {}", hint::THREADS))
}
