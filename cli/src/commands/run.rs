//! Runs the subcommand from the command line.

use anyhow::{Context as _, Result};

#[cfg(feature = "live")]
use super::node::{self, Source};
use super::{
    alarms, auth, bench, buckets, carve, changes, check, compact, completion, defrag, demo, diff,
    doctor, explain, export_v2, hashkv, info, keys, kube, leases, members, page, pages, recover,
    redact, repair_membership, report, restore, salvage, save, shelf, status, top, verify, wal,
};
use crate::{
    args::{Arguments, Command, Connection, Format, Snapshot, documented},
    context::Context,
    exit::{Answer, say_command},
    host_guard, input, output, suggest,
    ui::Ui,
};

/// Runs the command. The exit code is 1 if the answer comes from a damaged WAL or archive.
pub fn run(arguments: Arguments) -> Result<Answer> {
    let ui = Ui::new(arguments.global.progress, arguments.global.quiet);
    ui.catch_signals()?;
    let note = arguments.connection.check_use(&arguments.command)?;
    if arguments.command.is_on_node() {
        host_guard::before_examining_node();
    }

    let unpacking = input::unpacking(&arguments.global, &ui)?;
    output::set_verbose(arguments.global.verbose);
    if arguments.command.has_verdict() && arguments.global.format == Format::Simple {
        output::hold_notices();
    }
    output::spool_with(unpacking.clone());

    let mut context = Context::new(arguments.global, ui, unpacking);
    context.salvage = arguments.command.reads_damaged_input();
    context.skip_hash_check = arguments.command.skips_hash_check();
    note.iter().for_each(|note| context.warn(note));

    let writes_in_clear = arguments.command.writes_in_clear();
    // `find` has grep's exit codes, in which 1 means that nothing matched.
    let is_search = matches!(arguments.command, Command::Find(_));
    let mut answer = dispatch(&context, arguments.command, &arguments.connection)?;
    context.ui.complete();

    if writes_in_clear && context.unpacking.has_plaintext() {
        context.warn("note: the input is encrypted, and the output is not");
    }
    if context.has_skipped_db()
        && let Some(line) = suggest::with_salvage()
    {
        say_command("next: ", &line);
    }
    if !is_search {
        answer.exit = context.exit(answer.exit);
    }
    Ok(answer)
}

/// Calls the module that implements `command`. The commands that work on this node come first.
fn dispatch(context: &Context, command: Command, connection: &Connection) -> Result<Answer> {
    match command {
        #[cfg(feature = "live")]
        Command::Node(command) => node::run(context, connection, &command),
        #[cfg(feature = "live")]
        Command::Doctor(args) if args.evidence.paths.is_empty() => {
            node::doctor(context, connection, args)
        }
        #[cfg(feature = "live")]
        Command::Recover(args) if args.applying.apply => {
            node::apply(context, connection, Source::Recover(&args))
        }
        #[cfg(feature = "live")]
        Command::Restore(args) | Command::Snapshot(Snapshot::Restore(args))
            if args.applying.apply =>
        {
            node::apply(context, connection, Source::Restore(&args))
        }
        #[cfg(not(feature = "live"))]
        _ if command.is_on_node() => anyhow::bail!(super::OFFLINE),
        // Without an endpoint, only etcdctl's spelling `snapshot save` contacts a server, because
        // the user may simply have forgotten the second path of `save backup.db`.
        Command::Save(args) => {
            save::run(context, &args, (args.live || connection.is_given()).then_some(connection))
        }
        Command::Snapshot(Snapshot::Save(args)) => save::run(context, &args, Some(connection)),
        Command::Convert(args) => save::convert(context, &args),
        #[cfg(feature = "live")]
        Command::Archive(args) => super::archive::run(context, &args, connection),
        #[cfg(feature = "live")]
        Command::PutBack(args) => {
            super::put_back::run(context, &args, &crate::live::Session::new(context, connection)?)
        }
        #[cfg(not(feature = "live"))]
        Command::Archive(_) | Command::PutBack(_) | Command::Node(_) => {
            anyhow::bail!(super::OFFLINE)
        }
        Command::List(args) => shelf::list(context, &args),
        Command::Prune(args) => shelf::prune(context, &args),
        Command::Status(args) | Command::Snapshot(Snapshot::Status(args)) => {
            status::run(context, &args)
        }
        Command::Restore(args) | Command::Snapshot(Snapshot::Restore(args)) => {
            restore::run(context, &args)
        }
        Command::Verify(args) => verify::run(context, &args),
        Command::Compact(args) => compact::run(context, &args),
        Command::Defrag(args) => defrag::run(context, &args),
        Command::Hashkv(args) => hashkv::run(context, &args),
        Command::Check(args) => check::run(context, &args),
        Command::Info(args) => info::run(context, &args.input),
        Command::Keys(args) => keys::keys(context, &args),
        Command::Get(args) => keys::get(context, &args),
        Command::Find(args) => super::find::run(context, &args),
        Command::Leases(args) => leases::run(context, &args),
        Command::Auth(args) => auth::run(context, &args),
        Command::Alarms(args) => alarms::run(context, &args),
        Command::Members(args) => members::run(context, &args),
        Command::Wal(args) => wal::run(context, &args),
        Command::WhatHappened(args) => super::what_happened::run(context, &args),
        Command::History(args) => changes::history(context, &args),
        Command::Log(args) => changes::log(context, &args),
        Command::Diff(args) => diff::run(context, &args),
        Command::Pages(args) => pages::run(context, &args),
        Command::Page(args) => page::run(context, &args),
        Command::Buckets(args) => buckets::run(context, &args),
        Command::Top(args) => top::run(context, &args),
        Command::ExportV2(args) => export_v2::run(context, &args),
        Command::Doctor(args) => doctor::run(context, &args),
        Command::Recover(args) => recover::run(context, &args),
        Command::Redact(args) => redact::run(context, &args),
        Command::RepairMembership(args) => repair_membership::run(context, &args),
        Command::Report(args) => report::run(context, &args),
        Command::Carve(args) => carve::run(context, &args),
        Command::Salvage(args) => salvage::run(context, &args),
        #[cfg(feature = "serve")]
        Command::Serve(args) => super::serve::run(context, &args),
        Command::Kube(command) => kube::run(context, &command),
        Command::Bench(args) => bench::run(context, &args, connection),
        Command::Explain(args) => explain::run(context, &args),
        Command::Demo { keep } => demo::run(context, keep.as_deref()),
        Command::Version => Ok(Answer::success(version(context.global.format)?)),
        Command::Man { dir } => {
            clap_mangen::generate_to(documented(), &dir)
                .with_context(|| format!("{}: cannot write the man pages", dir.display()))?;
            Ok(Answer::success(""))
        }
        Command::Completion { shell, words, wait } => Ok(match words.is_empty() {
            true => Answer::success(completion::script(shell)),
            false => Answer::success(completion::answer(context, &words, wait).unwrap_or_default()),
        }),
    }
}

/// Formats the version of the program.
fn version(format: Format) -> Result<String> {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("COMMIT"));
    Ok(match format {
        Format::Json => output::json(&serde_json::json!({ "version": version, "commit": commit }))?,
        _ => <Arguments as clap::CommandFactory>::command().render_version(),
    })
}
