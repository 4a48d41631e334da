//! Translates the engine's hints into commands and flags of this program.

use etcdsnap_engine::{
    Hint, SystemFault,
    finding::{Action, Code},
    internal::diagnose,
};

const SALVAGE: &str = "`etcdsnap salvage` saves the data that is still readable";

const SAVE_FROM_SERVER: &str = "etcdsnap save --endpoints URL OUT";
const SAVE_FROM_LOCAL_SERVER: &str = "etcdsnap save --endpoints URL --data-dir DIR OUT";

const ORPHANS: &str = "pass --orphan-leases with keep (etcd logs an error for each of these keys and never expires them), \
                       drop-keys (omits the keys) or detach (keeps the keys without their lease). To list all of the keys, pass \
                       --orphan-leases keep --dry-run -w json";

/// Returns the advice for `hint`, which follows an error after a semicolon.
pub fn advice(hint: Hint) -> String {
    match hint {
        Hint::Salvage | Hint::CheckAndSalvage | Hint::VerifyAndSalvage => SALVAGE.to_owned(),
        Hint::WrongDigest => "use another backup, or add --skip-hash-check and review the objects before you apply them".to_owned(),
        Hint::SkipHashCheck => "pass --skip-hash-check to read it anyway".to_owned(),
        Hint::RecoverOrSkipHashCheck => "use `etcdsnap recover FILE`, which accepts db files, or pass --skip-hash-check".to_owned(),
        Hint::ChooseCluster => "select one with --etcd-prefix".to_owned(),
        Hint::DataDirOrDbAlone => "restore the data dir to keep them, or the db alone to drop them. All members must restore the same data".to_owned(),
        Hint::DoctorOrDbAlone => "diagnose the data dir, or restore the db alone".to_owned(),
        Hint::DiskImage => "if this is a disk image, `etcdsnap salvage IMAGE --output NEW.db` extracts the keys from the image".to_owned(),
        Hint::Doctor => "run `etcdsnap doctor` on the data dir to see the next step".to_owned(),
        Hint::Verify => "see `etcdsnap verify`".to_owned(),
        Hint::DbAlone => "--no-wal reads only the db".to_owned(),
        Hint::DbOrLog => "--no-wal reads only the db; --from-wal reads only the WAL".to_owned(),
        Hint::LogAlone => "run `etcdsnap recover DATA-DIR BACKUP` with the backup that this member was restored from, or pass --from-wal to read only the writes made since the restore".to_owned(),
        Hint::OtherEnd => "choose another --to".to_owned(),
        Hint::Quota => "free up space by compacting (`etcdctl compact REVISION`) and defragmenting (`etcdctl defrag --cluster`), or raise etcd's --quota-backend-bytes. If the input is that server's data dir, copy it first".to_owned(),
        Hint::ApiServer => "`etcdsnap kube get --clean` prints the objects in a format suitable for kubectl".to_owned(),
        Hint::ManifestOrNodeFiles => "pass etcd's static pod manifest or systemd unit file with --manifest. If this machine replaces a lost node, run `etcdsnap restore BACKUP --node-files --apply --identity KEY`".to_owned(),
        Hint::Manifest => "pass etcd's static pod manifest or systemd unit file with --manifest".to_owned(),
        Hint::Unit => "pass the name of the systemd unit with --unit".to_owned(),
        Hint::SnapshotForManager => "to create a snapshot for your distribution's restore procedure, run `etcdsnap recover PATH --output SNAPSHOT`".to_owned(),
        Hint::ForRelease => "add --for-etcd with the node's etcd version".to_owned(),
        Hint::AllowPath => "if this is intended, add --allow-path for each path or its directory".to_owned(),
        Hint::FilesOnly => "add --files-only to restore only the certificates and configuration, then restore the data separately".to_owned(),
        Hint::FewerKeys => "or leave keys out with --drop-prefix".to_owned(),
        Hint::Past => "with --past, `history`, `log`, `get`, `kube history` and `kube get` also read older changes from the WAL".to_owned(),
        Hint::PastVersions => "`history --past` and `kube history --past` list the known versions".to_owned(),
        Hint::Moments => "`etcdsnap info` lists the time ranges covered by the continuous archive".to_owned(),
        Hint::GoOnTo(to) | Hint::PiecesTo(to) => format!("add --to {to} to use only the intact part of the input"),
        Hint::PagesOnly => "`etcdsnap check`, `pages`, `page` and `buckets` work with any bbolt file".to_owned(),
        Hint::NoLogOptions => "--commit, --to and --from-wal apply to a data dir or member dir, or to a file with --wal-dir".to_owned(),
        Hint::WalDir => "pass the WAL directory with --wal-dir (--source-wal-dir in restore and salvage)".to_owned(),
        Hint::WalDirOrDbAlone => "pass that directory with --wal-dir (--source-wal-dir in restore and salvage), or pass --no-wal to read only the db".to_owned(),
        Hint::MemberWithLog => "pass a member's data dir, without --no-wal".to_owned(),
        Hint::Log => "`etcdsnap wal` lists its entries".to_owned(),
        Hint::Info => "use `etcdsnap info`".to_owned(),
        Hint::StopServer => format!("{} ({SAVE_FROM_LOCAL_SERVER})", diagnose::RUNNING),
        Hint::EmptyValues => "dump the keys again without --keys-only. If the values really are empty, pass --allow-empty-values".to_owned(),
        Hint::SaveIntoStream => "to write to a stream, use `etcdsnap save --compact`".to_owned(),
        Hint::BumpAndMark => "omit either --mark-compacted or --bump-revision 0".to_owned(),
        Hint::NewTokenAndBump { token, bump } => format!("repeat the restore on every node, including those on which this restore has succeeded. On those nodes, first stop etcd and move the new data dir away. On all nodes, pass --initial-cluster-token after-{token:x} --bump-revision {bump}"),
        Hint::OtherDataDir => "choose another directory with --data-dir (or with --output for `salvage`)".to_owned(),
        Hint::OrphanLeases => ORPHANS.to_owned(),
        Hint::RecoverFolder => "run `etcdsnap recover` on the directory to compare all of its files and find the newest data".to_owned(),
        Hint::AllowRedacted => "use a real backup. To start a test cluster on this copy, pass --allow-redacted to `restore` or `recover`".to_owned(),
        Hint::Recover => "run `etcdsnap recover` to rebuild the damaged values from the WAL".to_owned(),
        Hint::ChooseRevision => "name a revision with --rev instead of a time. `etcdsnap log` lists the changes with their revisions".to_owned(),
        Hint::Entry => "choose one with --entry NAME".to_owned(),
        Hint::MostBytes => "if you trust the file, raise the limit with --max-unpacked SIZE".to_owned(),
        Hint::DeltasTo(to) => format!("add --to {to} to `restore` or `save` to use the deltas up to that revision"),
        Hint::Plaintext => PLAINTEXT.to_owned(),
        Hint::AllowPlaintext => "to allow an unencrypted temporary file, set TMPDIR to a trusted directory and pass --allow-plaintext-temp".to_owned(),
        Hint::Identity => "pass its key with --identity FILE".to_owned(),
        Hint::Stores => "`cargo install --locked --path cli --features stores` builds etcdsnap with support for object stores".to_owned(),
        _ => "see `etcdsnap help`".to_owned(),
    }
}

/// Whether `hint` only says in general what to do with a damaged db.
pub fn is_about_damaged_db(hint: Hint) -> bool {
    matches!(hint, Hint::Salvage | Hint::CheckAndSalvage | Hint::VerifyAndSalvage | Hint::Doctor)
}

/// What to do about a lack of memory.
pub const MEMORY: &str =
    "this process needs more memory: raise its memory limit, or use a larger machine";
const PLAINTEXT: &str = "give etcdsnap more memory, or set TMPDIR to a trusted directory and pass --allow-plaintext-temp";
/// What to do if the system refuses another thread. It does not say which limit was reached.
pub const THREADS: &str = "raise the memory limit or the process limit, or pass --threads 1";

/// Returns what to do about a problem of the machine.
pub fn of_fault(fault: SystemFault) -> Option<&'static str> {
    Some(match fault {
        SystemFault::NoSpace => "free some space, or write to another disk",
        SystemFault::DiskError => "the disk may be failing: check `dmesg` and use another disk",
        SystemFault::ReadOnly => "write to another disk, and check `dmesg` for disk errors",
        SystemFault::PermissionDenied => "check the owner and mode of the file and its directory",
        SystemFault::OutOfMemory => MEMORY,
        SystemFault::PlaintextTooLarge => PLAINTEXT,
        SystemFault::FileChanged => "stop the process that is writing to the file",
        SystemFault::CannotMap => "pass --no-mmap to read the file instead",
        SystemFault::AppendOnly => {
            "write to a local disk, or mount with a write cache (for rclone, --vfs-cache-mode writes)"
        }
        _ => return None,
    })
}

/// Returns the flags or commands that do what the message of a finding with this `code` suggests.
pub fn remedies(code: Code) -> &'static [&'static str] {
    match code {
        Code::ArchiveGap => &["etcdsnap log", "--rev"],
        Code::AuthEnabled => &["--disable-auth"],
        Code::Downgrade => &["restore --cancel-downgrade"],
        Code::FileOwner => &["--owner"],
        Code::LearnerFlag => &["repair-membership", "restore"],
        Code::MembersChanged => &["--initial-cluster"],
        Code::OldWalDir => &["etcd --wal-dir"],
        Code::RefusingServers => &["restore --for-etcd"],
        Code::RevisionLower => &["--bump-revision"],
        Code::RevisionsLost | Code::ValueChanged => &["etcdsnap recover"],
        Code::SameClusterId => &["--initial-cluster-token"],
        Code::Transit => &["etcdsnap convert FILE OUT"],
        Code::WalMissing => &["--wal-dir"],
        _ => &[],
    }
}

/// Returns the command line for `action`. Words in capitals are placeholders.
pub fn command(action: Action) -> &'static str {
    match action {
        Action::Buckets => "etcdsnap buckets PATH",
        Action::CancelDowngrade => "etcdctl downgrade cancel",
        Action::Check => "etcdsnap check PATH",
        Action::CompareWithLog => "etcdsnap verify --against-wal PATH",
        Action::Convert => "etcdsnap convert PATH OUT",
        Action::Diagnose => "etcdsnap doctor PATH",
        Action::DiagnoseAll => "etcdsnap doctor DIR1 DIR2 DIR3",
        Action::DiagnoseWithLog => "etcdsnap doctor --wal-dir DIR PATH",
        Action::Diff => "etcdsnap diff A B",
        Action::DisarmAlarms => "etcdctl alarm disarm",
        Action::ExportV2 => "etcdsnap export-v2 PATH > v2-keys.json",
        Action::History => "etcdsnap history PATH KEY",
        Action::Info => "etcdsnap info PATH",
        Action::Keys => "etcdsnap keys PATH PREFIX",
        Action::Recover => "etcdsnap recover PATH... --all-members ROOT",
        Action::RecoverWithBump => {
            "etcdsnap recover PATH BACKUP --restored-with-bump N --all-members ROOT"
        }
        Action::RepairMembership => "etcdsnap repair-membership PATH OUT",
        Action::Restore => "etcdsnap restore PATH --data-dir DIR",
        Action::RestoreHigherRevision => "etcdsnap restore PATH --data-dir DIR --bump-revision N",
        Action::RestoreUnchecked => "etcdsnap restore PATH --data-dir DIR --skip-hash-check",
        Action::RestoreWithoutAlarms => "etcdsnap restore PATH --data-dir DIR --clear-alarms",
        Action::RestoreWithoutDowngrade => {
            "etcdsnap restore PATH --data-dir DIR --cancel-downgrade"
        }
        Action::RestoreWithoutOrphans => {
            "etcdsnap restore PATH --data-dir DIR --orphan-leases detach"
        }
        Action::Salvage => "etcdsnap salvage PATH --output DIR --dry-run",
        Action::Save => "etcdsnap save PATH OUT",
        Action::SaveDbAlone => "etcdsnap save --no-wal PATH OUT",
        Action::SaveLogAlone => "etcdsnap save --from-wal PATH OUT",
        Action::SaveUpTo => "etcdsnap save --to INDEX PATH OUT",
        Action::ShowLeases => "etcdsnap leases PATH",
        Action::ShowLog => "etcdsnap wal PATH",
        Action::ShowMembers => "etcdsnap members PATH",
        Action::ShowSpace => "etcdsnap top PATH",
        Action::ShowUsers => "etcdsnap auth PATH",
        Action::SnapshotFromServer => SAVE_FROM_SERVER,
        Action::Verify => "etcdsnap verify PATH",
        _ => "etcdsnap help",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    #[test]
    #[ignore = "slow: runs in the gate"]
    fn each_command_can_be_run() {
        for code in Code::ALL {
            for action in code.entry().actions {
                let line = command(*action);
                assert_ne!(line, "etcdsnap help", "{action:?}");
                if line.starts_with("etcdsnap ") {
                    let words = line.split(" > ").next().unwrap_or_default().split(' ');
                    let words =
                        words.map(|word| if matches!(word, "INDEX" | "N") { "7" } else { word });
                    let parsed = crate::args::Arguments::try_parse_from(words);
                    assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
                }
            }
        }
    }
}
