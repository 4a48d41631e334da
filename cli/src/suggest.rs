//! Suggests the command to run after a command has failed. It is the same command line with another
//! path or an additional flag, or `doctor` or `recover` for the same input.

use std::path::{Path, PathBuf};

use clap::Arg;
use etcdsnap_engine::{
    Cause, Error, ErrorKind, Hint, datadir,
    internal::{self, shell},
    member,
};

use crate::hint;
use crate::request::Request;

/// An error that carries the command to run next.
#[derive(Debug)]
pub struct Next {
    /// What failed.
    pub message: String,
    /// What to try instead.
    pub command: String,
}

impl std::fmt::Display for Next {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Next {}

/// Returns the command to try after `error`, if there is one. It corrects a path that is one level
/// off, stops at the intact part of a WAL, recovers the input, or comes from a [`Next`].
pub fn command(error: &anyhow::Error) -> Option<String> {
    let engine_error = error.chain().find_map(|cause| cause.downcast_ref::<Error>());
    let Some(
        hint @ (Hint::GoOnTo(_)
        | Hint::PiecesTo(_)
        | Hint::DeltasTo(_)
        | Hint::DataDirOrDbAlone
        | Hint::DoctorOrDbAlone
        | Hint::RecoverOrSkipHashCheck
        | Hint::Recover
        | Hint::RecoverFolder),
    ) = engine_error.and_then(Error::next)
    else {
        return with_nearby_path(error)
            .or_else(|| Some(error.downcast_ref::<Next>()?.command.clone()));
    };

    let request = Request::of_process();
    let makes_a_copy = matches!(request.verb(), "save" | "restore");
    let next = match hint {
        Hint::GoOnTo(to) if !makes_a_copy => request.with("--to", to.to_string()),
        Hint::PiecesTo(to) => request.with("--to", to.to_string()),
        Hint::DeltasTo(to) => makes_a_copy.then(|| request.with("--to", to.to_string()))?,
        Hint::DataDirOrDbAlone => {
            let db = engine_error?.path()?;
            request
                .with_input(db, &internal::datadir::dir_with_wal_of(db)?)?
                .without(&["--skip-hash-check"])
        }
        Hint::DoctorOrDbAlone => {
            Request::new("doctor", [&internal::datadir::dir_with_wal_of(engine_error?.path()?)?])
        }
        Hint::RecoverFolder if makes_a_copy => recover_request(&request, request.operands.first()?),
        Hint::RecoverFolder => Request::new("doctor", &request.operands).keeping(&request, &[]),
        Hint::RecoverOrSkipHashCheck => {
            with_default_member(recover_request(&request, engine_error?.path()?))
        }
        _ => recover_request(&request, engine_error?.path()?),
    };
    Some(next.unconfirmed().to_string())
}

/// Returns the command that uses the db alone, if `error` leaves the user the choice between a db
/// and its data dir.
pub fn alternative(error: &anyhow::Error) -> Option<String> {
    let hint = error.chain().find_map(|cause| cause.downcast_ref::<Error>())?.next()?;
    matches!(hint, Hint::DataDirOrDbAlone | Hint::DoctorOrDbAlone).then(|| {
        let request = Request::of_process().unconfirmed().without(&["--skip-hash-check"]);
        request.with_switch("--no-wal", true).with_switch("--skip-hash-check", true).to_string()
    })
}

/// Returns the next step if `error` refuses a damaged input: this command line with `--salvage` if
/// the command has that flag, and otherwise `doctor`.
pub fn after_damage(error: &anyhow::Error) -> Option<String> {
    let error = error.chain().find_map(|cause| cause.downcast_ref::<Error>())?;
    let is_damage = error.kind() == ErrorKind::Damage;
    match (error.next(), error.cause()) {
        (Some(Hint::StopServer), _) => None,
        // `doctor` cannot open these files either.
        (Some(Hint::Salvage), cause) if !is_damage || matches!(cause, Cause::Archive(_)) => {
            with_salvage()
        }
        (Some(hint), _) if hint::is_about_damaged_db(hint) => {
            with_salvage().or_else(doctor_of_input)
        }
        (_, Cause::NotReplayed(_) | Cause::Open(member::Error::Digest { .. })) if is_damage => {
            with_salvage()
        }
        (None | Some(Hint::Verify), Cause::Snapshot(_)) if is_damage => doctor_of_input(),
        _ => None,
    }
}

/// Returns `doctor` for this command's input, if that is one local file or directory.
pub fn doctor_of_input() -> Option<String> {
    let request = Request::of_process();
    let has_own_advice = ["doctor", "recover", "salvage"].contains(&request.verb());
    let has_other_input =
        request.verb().ends_with("diff") || request.has("--apply") || request.has("--endpoints");
    // For `restore`, this flag names the output.
    let data_dir = request.value("--data-dir").filter(|_| request.verb() != "restore");
    let path = data_dir.map(PathBuf::from).or_else(|| request.operands.first().cloned())?;
    let can_be_read_again = path.is_file() || path.is_dir();

    (can_be_read_again && !has_own_advice && !has_other_input)
        .then(|| Request::new("doctor", [&path]).keeping(&request, &["--wal-dir"]).to_string())
}

/// Returns this command line with `--salvage`, if the command can use that flag and lacks it.
pub fn with_salvage() -> Option<String> {
    let request = Request::of_process();
    // The flag of `recover` accepts a loss, which only the user may decide. The other three
    // commands ignore it.
    let has_flag = request.argument("--salvage").is_some()
        && !["recover", "info", "wal", "report"].contains(&request.verb());
    // A salvage does not stop at a raft index, and cannot help a WAL alone.
    let ends_at_index =
        request.has("--to") && !["log", "diff", "kube diff"].contains(&request.verb());
    if !has_flag || ends_at_index || request.has("--from-wal") || request.has("--salvage") {
        return None;
    }
    Some(request.with_switch("--salvage", true).to_string())
}

/// Returns the `recover` for the input at `path`, with every flag of `request` that means the same
/// there. If `request` has no destination that `recover` can use, the output is named `recovered`,
/// or `recovered.db` with a number if that file exists.
fn recover_request(request: &Request, path: &Path) -> Request {
    const KEPT_FROM_ANY_COMMAND: [&str; 8] = [
        "--wal-dir",
        "--dry-run",
        "--rev",
        "--at",
        "--before",
        "--compress",
        "--encrypt",
        "--passphrase",
    ];
    let restores = request.verb() == "restore";
    let mut next = Request {
        command: "recover".to_owned(),
        operands: vec![shell::operand(path).into_owned().into()],
        flags: Vec::new(),
    };

    for mut flag in request.flags.iter().cloned() {
        match flag.name.as_str() {
            "--wal-dir" if restores => flag.name = "--new-wal-dir".to_owned(),
            "--source-wal-dir" => flag.name = "--wal-dir".to_owned(),
            // `recover` always marks a bumped revision as compacted.
            "--mark-compacted" => continue,
            // `compact` means another thing by a revision.
            "--rev" | "--at" if request.verb() == "compact" => continue,
            _ => {}
        }
        // The hidden flags are the connection flags, which `recover` only uses with `--apply`.
        let is_kept = |arg: &Arg| {
            (restores || arg.is_global_set() || KEPT_FROM_ANY_COMMAND.contains(&flag.name.as_str()))
                && (!arg.is_hide_set() || request.has("--apply"))
        };
        if next.argument(&flag.name).is_some_and(is_kept) {
            next.flags.push(flag);
        }
    }

    let has_any = |flags: &[&str]| flags.iter().any(|flag| request.has(flag));
    if !restores {
        let numbered = (2..).map(|number| format!("recovered-{number}.db"));
        let mut names = ["recovered.db".to_owned()].into_iter().chain(numbered);
        next.with_some("--output", names.find(|name| Path::new(name).symlink_metadata().is_err()))
    } else if has_any(&["--apply", "--data-dir", "--all-members", "--manifest", "--plan-from"]) {
        next
    } else if has_any(&["--name", "--initial-advertise-peer-urls"]) {
        next.with("--data-dir", "recovered")
    } else {
        next.with("--all-members", "recovered")
    }
}

/// Makes `recover` write the one member that `restore --data-dir` writes by default. On its own,
/// `recover` keeps the old members, and a db alone does not show which of them it belongs to.
fn with_default_member(recover: Request) -> Request {
    if !recover.has("--data-dir") || recover.has("--name") || recover.has("--manifest") {
        return recover;
    }
    let with_name = recover.with("--name", "default");
    if with_name.has("--initial-cluster") {
        return with_name;
    }
    with_name.with("--initial-cluster", "default=http://localhost:2380")
}

/// Returns this command line with one node's `flags` instead of `--plan-from`. It is never a dry
/// run, and `--rev` replaces a time.
pub fn with_node_flags(flags: &[(&str, &String)]) -> String {
    let mut request = Request::of_process().without(&["--plan-from", "--dry-run"]);
    if flags.iter().any(|(flag, _)| *flag == "--rev") {
        request = request.without(&["--at", "--before"]);
    }
    flags.iter().fold(request, |request, (flag, value)| request.with(flag, value)).to_string()
}

/// Returns this command line with another input, if `error` says that the input has no db but that
/// a path near it was probably meant.
fn with_nearby_path(error: &anyhow::Error) -> Option<String> {
    let located = error.chain().find_map(|cause| match cause.downcast_ref::<Error>() {
        Some(error) => match error.cause() {
            Cause::Locate(error) => Some(error),
            _ => None,
        },
        None => cause.downcast_ref(),
    });
    let Some(datadir::Error::NoDatabase { path, nearby }) = located else { return None };
    Some(Request::of_process().with_input(path, nearby.meant()?)?.unconfirmed().to_string())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::{args::Arguments, request::Flag};

    #[test]
    fn a_suggested_recovery_parses_and_keeps_the_request() {
        for (typed, expected) in [
            (
                "restore d --rev 20 --dry-run --drop-prefix /x --data-dir o",
                "--rev 20 --dry-run --drop-prefix /x --data-dir o",
            ),
            (
                "restore d --wal-dir n --source-wal-dir o --name a",
                "--new-wal-dir n --wal-dir o --name a --data-dir recovered",
            ),
            (
                "snapshot restore d --cacert c --disable-auth",
                "--disable-auth --all-members recovered",
            ),
            (
                "restore d --apply --unit u --others-stopped --cacert c",
                "--apply --unit u --others-stopped --cacert c",
            ),
            ("save --data-dir d out --encrypt r", "--encrypt r --output recovered.db"),
        ] {
            let next = recover_request(&Request::parse(typed.split(' ')).unwrap(), "d".as_ref());
            assert_eq!(next.to_string(), format!("etcdsnap recover d {expected}"));
            assert_eq!(Request::parse(next.words()).unwrap(), next);
        }
    }

    #[test]
    fn only_these_flags_of_restore_are_dropped() {
        let program = Arguments::command();
        let names =
            program.find_subcommand("restore").unwrap().get_arguments().filter_map(Arg::get_long);
        let dropped = names.filter(|name| {
            let flags = vec![Flag { name: format!("--{name}"), value: Some("given".into()) }];
            !recover_request(
                &Request { command: "restore".to_owned(), flags, ..Request::default() },
                "d".as_ref(),
            )
            .to_string()
            .contains("given")
        });
        assert_eq!(
            Vec::from_iter(dropped).join(" "),
            "skip-hash-check mark-compacted initial-memory-map-size no-wal commit to from-wal node-files node-files-sha256 allow-path files-only"
        );
    }
}
