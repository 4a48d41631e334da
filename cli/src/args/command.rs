//! The command line: flags of every command, and the subcommands.

use clap::{Parser, Subcommand};

use super::{
    Archive, Bench, Carve, Compact, Connection, Convert, Diff, Doctor, Explain, File, Get, Global,
    HashKv, History, Input, InputAt, Keys, List, Log, Node, Page, Prune, PutBack, Recover, Redact,
    RepairMembership, Report, Restore, Salvage, Save, Top, Verify, Wal,
    defrag::{DEFRAG_HELP, Defrag},
    find::{FIND_HELP, Find},
    kube::Kube,
    undo::{ARCHIVE_HELP, PUT_BACK_HELP},
};

const RESTORE_HELP: &str = "Without --apply, restore only creates new data dirs, and a running etcd is unchanged. No data dir appears until restore has verified the \
input and checked the free space.

--keep-prefix, --drop-prefix and --orphan-leases drop-keys remove keys together with their history. The remaining keys are compacted to the restored revision, \
and the revision stays the same.

Example:
  etcdsnap restore backup.db --data-dir /var/lib/etcd-restored
  etcdsnap restore backup.db --apply    # replace the data of this node's etcd
  etcdsnap restore backup.db --data-dir /restored --rev 81234 --dry-run
  etcdsnap restore backup.db --manifest /etc/kubernetes/manifests/etcd.yaml
  etcdsnap restore backup.db --plan-from cp1.yaml cp2.yaml --all-members /new
  etcdsnap restore backup.db --all-members /restored \\
    --initial-cluster cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380 \\
    --initial-cluster-token restore-1
  etcdsnap restore backup.db --data-dir /restored \\
    --drop-prefix /registry/events/ --compact";

const RECOVER_HELP: &str = "Recover builds the data that `doctor` describes, and checks it against every input. It repairs damaged values from the WAL, keeps the \
names and URLs of the members, bumps the revision, and leaves out the history and the alarms. With --apply, this node's own data is an input too.

Exit code 0 means that the recovered data contains every write found in the inputs. Exit code 1 means that recover left something out, which it lists, or that it \
wrote nothing because the inputs contradict each other.

Example:
  etcdsnap recover /backup/cp1 last.db --output recovered.db
  etcdsnap recover /backup/cp1 /backup/cp2 last.db --all-members /restored
  etcdsnap recover last.db --apply    # replace the data of this node's etcd
  etcdsnap recover /backup/cp1 --manifest /etc/kubernetes/manifests/etcd.yaml";

const SAVE_HELP: &str = "For a running member, save takes the same connection flags and ETCDCTL_* variables as etcdctl. You do not need etcdsnap to read the output: \
`age -d` and `zstd -d` turn it back into a plain snapshot.

Example:
  etcdsnap save /var/lib/etcd backup.db
  etcdsnap save --endpoints https://127.0.0.1:2379 --cacert ca.crt \\
    --cert client.crt --key client.key backup.db.zst";

const STATUS_HELP: &str = "The output is that of `etcdutl snapshot status`. For scripts that were written for etcdctl, status accepts --endpoints, --cacert, --cert, \
--key and the other connection flags of `save`, but it never connects to a server.

Example:
  etcdsnap status backup.db -w json";

const PRUNE_HELP: &str = "The rules are those of `restic forget`. They use UTC, and apply to each cluster separately. N can be `unlimited`.

By default, prune only removes compressed snapshots whose metadata it can read. It never removes the newest intact backup. A damaged backup does not count \
towards any rule.

Example:
  etcdsnap prune /backups --keep-daily 7 --keep-weekly 4 --dry-run";

const REDACT_HELP: &str = "Redact removes values, password hashes, and the names and addresses of members. It also removes everything on free pages and in unused space that \
is not a record, and everything that it does not recognise.

It keeps pages, sizes, revisions, leases, IDs, versions, and the names of buckets, users and roles. It also keeps the keys, unless you pass --redact-keys.

The copy should have the same findings as the original, and redact reports any difference. The SHA-256 checksum of the copy is valid only if the checksum of the \
original was valid.

Example:
  etcdsnap redact /var/lib/etcd/member/snap/db to-share.db --redact-keys";

#[cfg(feature = "serve")]
const SERVE_HELP: &str = "Any etcd client can read the data, such as etcdctl, a dashboard, or an API server with kubectl. Nothing is restored, and the file never changes. \
Press Ctrl-C to stop the server.

Writes are refused, unless you pass --scratch, which keeps them in memory. Add --save to write the result as a snapshot when the server stops. Leases only expire with \
--expire-leases. Without --auth, clients need no password.

With --rev or --at, reads see that revision, and watches continue through the later ones. The lists of members, users, leases and alarms are always the latest ones.

Example:
  etcdsnap serve backup.db
  etcdsnap serve backup.db --scratch --save repaired.db
  etcdctl --endpoints 127.0.0.1:2379 get --prefix /registry/ --keys-only";

const SALVAGE_HELP: &str = "Salvage is the last resort. If you have a backup or another member, use `recover`. Run salvage with --dry-run first.

It reads the pages that the B+tree still reaches, and fills missing ranges of keys from pages that it recognises by their content. It skips a record on a free page if a \
newer record or a compaction contradicts that record. If the db has lost records and the WAL has every entry since the first, salvage uses the WAL instead of the db.

Exit code 1 means that the db has lost data or has unverified keys. The report lists them.

Example:
  etcdsnap salvage /backup/cp1 --output /restored --dry-run
  etcdsnap salvage broken.db --output saved.db
  etcdsnap salvage broken.db --output /restored --name cp1 \\
    --initial-cluster cp1=https://10.0.0.1:2380 \\
    --initial-advertise-peer-urls https://10.0.0.1:2380 \\
    --initial-cluster-token restore-1 -w json > loss.json";

const BENCH_HELP: &str = "The basic jobs are status, hashkv, check, verify, top, carve, diff (against a copy without a checksum), save, restore, restore-all (three members), \
compact, compress and save-live (from a running server).

Three jobs restore with a bumped revision: first-write (from the start of the restore until etcd accepts a write), etcd-start (only the part after the restore) and compacted \
(until etcd has finished compacting). Add -3 to their names for three members. The jobs restore-serve and etcd-start-plain restore without flags. The jobs info, doctor, \
recover, kube-get and kube-export only run if you list them in --job.

Each job runs alone, as a separate command, with the input in the page cache. etcdsnap and the other tools on PATH take turns. The times of etcd's tools include `age -d` and \
`zstd -d` if the input needs them. If the input is a data dir, those tools get only its db.

SPREAD is the slowest round minus the fastest, as a share of the median. RSSANON is the peak memory use, without mapped files. Ctrl-C prints the rounds that have finished.

Example:
  etcdsnap bench backup.db --rounds 7
  etcdsnap bench backup.db --cold --scaling --etcd /opt/etcd-3.5,/opt/etcd-3.7
  etcdsnap bench --compare old.json new.json";

/// Back up, inspect and recover etcd from its files.
#[derive(Debug, Parser)]
#[command(
    version = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("COMMIT"), ")"),
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = false,
    after_help = "The exit code is 0 on success, 1 if the command found damage or a difference, and 2 if it failed. Most commands check only what they read, so use `verify` to find out whether an input is intact.\n\nExample:\n  etcdsnap doctor /var/lib/etcd\n  etcdsnap verify backup.db"
)]
pub struct Arguments {
    /// Flags of every command.
    #[command(flatten)]
    pub global: Global,
    /// etcdctl's connection flags, for the commands that talk to a server.
    #[command(flatten)]
    pub connection: Connection,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Save a snapshot of a running, stopped or crashed member.
    #[command(
        override_usage = "etcdsnap save [OPTIONS] <PATH> <OUT>\n       etcdsnap save [OPTIONS] --data-dir <DIR> <OUT>\n       etcdsnap save [OPTIONS] --endpoints <URL> <OUT>",
        after_help = SAVE_HELP
    )]
    Save(Save),
    /// Print the hash, revision, key count and size. To check a backup, use `verify`.
    #[command(after_help = STATUS_HELP)]
    Status(InputAt),
    /// Check that a backup or data dir is intact.
    #[command(
        after_help = "Verify checks everything that can be checked without a restore: the SHA-256 checksum, the pages of the db, the keys, the records and the members.\n\nExample:\n  etcdsnap verify backup.db\n  etcdsnap verify /var/lib/etcd\n  etcdsnap verify /backups --max-age 26h"
    )]
    Verify(Verify),
    /// Restore a backup into new data dirs, or onto this node with --apply.
    #[command(after_help = RESTORE_HELP)]
    Restore(Box<Restore>),
    /// Write a smaller copy without free pages, and optionally compact its history.
    #[command(
        after_help = "The copy of a snapshot is a snapshot, and the copy of a db or a data dir is a db. Do not replace a member's db with the copy, because the copy may contain uncommitted writes from the WAL. Use `defrag` for that.\n\nExample:\n  etcdsnap compact backup.db small.db --compaction 1200"
    )]
    Compact(Compact),
    /// Defragment the db of a stopped member in place, like `etcdutl defrag`.
    #[command(after_help = DEFRAG_HELP)]
    Defrag(Defrag),
    /// Compress, encrypt, decompress or decrypt a snapshot.
    #[command(
        after_help = "Converting a snapshot back gives exactly the original bytes.\n\nExample:\n  etcdsnap convert backup.db backup.db.zst\n  etcdsnap convert backup.db.zst.age backup.db --identity key.txt"
    )]
    Convert(Convert),
    /// List the backups in a directory, with their time, cluster, revision and size.
    #[command(
        after_help = "Example:\n  etcdsnap list /backups\n  etcdsnap list /backups --state /backups/verified.json"
    )]
    List(List),
    /// Remove old backups from a directory, except those that a --keep rule keeps.
    #[command(after_help = PRUNE_HELP)]
    Prune(Prune),
    /// Back up a running member continuously, for point-in-time recovery.
    #[command(override_usage = "etcdsnap archive [OPTIONS] <DATA-DIR> <DEST> --endpoints <URL>", after_help = ARCHIVE_HELP)]
    Archive(Archive),
    /// Write keys from a backup or data dir back into a running etcd.
    #[command(override_usage = "etcdsnap put-back [OPTIONS] <PATH> --prefix <PREFIX> --endpoints <URL>", after_help = PUT_BACK_HELP)]
    PutBack(PutBack),
    /// Compute etcd's HashKV at the latest or an older revision.
    #[command(after_help = "Example:\n  etcdsnap hashkv backup.db --rev 1200")]
    Hashkv(HashKv),
    /// Check only the pages of a db, like `bbolt check`. For a backup, use `verify`.
    #[command(
        after_help = "The findings are in bbolt's words. This check does not notice a changed value, which `verify` does look for.\n\nExample:\n  etcdsnap check /var/lib/etcd/member/snap/db"
    )]
    Check(File),
    /// Show the revision, size, raft position and versions of a file or data dir.
    #[command(after_help = "Example:\n  etcdsnap info /var/lib/etcd")]
    Info(InputAt),
    /// List keys in order.
    #[command(
        after_help = "With -w json, the output is the same as that of etcdctl, and includes the values.\n\nExample:\n  etcdsnap keys /var/lib/etcd /registry/secrets/"
    )]
    Keys(Keys),
    /// Read keys and values, like `etcdctl get`.
    #[command(
        after_help = "Example:\n  etcdsnap get backup.db /app/config\n  etcdsnap get /var/lib/etcd /app/ --prefix --rev 1200"
    )]
    Get(Get),
    /// Search keys, values and Kubernetes objects for text, like grep.
    #[command(after_help = FIND_HELP)]
    Find(Box<Find>),
    /// Show every put and deletion of a key that is still in the file.
    #[command(
        after_help = "PATH can also be a directory of backups. The command then shows in which backup the key appeared, changed and was last seen, and how to get it back. Exit code 1 means that a backup could not be read.\n\nExample:\n  etcdsnap history backup.db /registry/deployments/shop/web\n  etcdsnap history /backups /app/config --values"
    )]
    History(History),
    /// List all changes in revision order.
    #[command(
        after_help = "With --from, the command prints what a watch from that revision would receive. That revision must not be below the compacted revision. Without --from, the list includes compacted changes that are still in the file.\n\nExample:\n  etcdsnap log /var/lib/etcd --since 1h\n  etcdsnap log /var/lib/etcd /registry/secrets/ --from 81000 -w json"
    )]
    Log(Log),
    /// Compare the keys of two inputs, or of two revisions of one input.
    #[command(
        after_help = "A key has changed if its value, lease, version or revision differs. Exit code 1 means that the inputs differ.\n\nExample:\n  etcdsnap diff monday.db tuesday.db\n  etcdsnap diff backup.db --from 81000 --to 81234"
    )]
    Diff(Diff),
    /// List every page of the file, like `bbolt pages`.
    #[command(after_help = "Example:\n  etcdsnap pages /var/lib/etcd -w table")]
    Pages(File),
    /// Show the header, elements and bytes of one page, even a free or overflow page.
    #[command(after_help = "Example:\n  etcdsnap page backup.db 4711")]
    Page(Page),
    /// List the buckets and their pages.
    #[command(after_help = "Example:\n  etcdsnap buckets backup.db -w table")]
    Buckets(File),
    /// Show which key prefixes use the space, and how much of it can be freed.
    #[command(
        after_help = "The command shows the live and historical bytes of each prefix, and what a compaction and a defragmentation would free.\n\n--depth sets how many parts of a key form a prefix. A prefix ends with the separator, and a separator at the start of a key does not count. A key with fewer parts is counted under the parts that it has. For keys without a separator, --separator '' --depth 3 groups them by their first three bytes.\n\nExample:\n  etcdsnap top backup.db\n  etcdsnap top backup.db --depth 3 --prefix /registry/"
    )]
    Top(Top),
    /// List the leases and the keys attached to them.
    #[command(after_help = "Example:\n  etcdsnap leases backup.db")]
    Leases(InputAt),
    /// Show whether auth is enabled, and list the users, roles and permissions.
    #[command(after_help = "Example:\n  etcdsnap auth backup.db")]
    Auth(InputAt),
    /// List the active alarms.
    #[command(after_help = "Example:\n  etcdsnap alarms backup.db")]
    Alarms(InputAt),
    /// List the members that the db records, and raft's conf state.
    #[command(after_help = "Example:\n  etcdsnap members backup.db")]
    Members(InputAt),
    /// List the records of a member's WAL with their requests.
    #[command(
        after_help = "The record types are metadata, entry, state, crc and snapshot. The entry types are put, delete-range, txn, range, compaction, lease-grant, lease-revoke, lease-checkpoint, alarm, auth-…, cluster-…, downgrade-…, conf-change, v2 and empty.\n\nExample:\n  etcdsnap wal /var/lib/etcd --tail 20\n  etcdsnap wal /var/lib/etcd --type put,txn --key-prefix /registry/secrets/"
    )]
    Wal(Wal),
    /// Export the keys of the v2 API (up to etcd 3.5) from a data dir as JSON.
    #[command(
        name = "export-v2",
        after_help = "Only raft snapshots (.snap files) and the WAL contain v2 keys, so a backup snapshot has none. etcd 3.6 does not start on a data dir with v2 keys.\n\nThe command prints one object with the index of the v2 store, and all keys and directories ordered by path, including hidden ones. A path or value that is not UTF-8 is printed in base64, as pathBase64 or valueBase64.\n\nExample:\n  etcdsnap export-v2 /var/lib/etcd > v2-keys.json"
    )]
    ExportV2(Input),
    /// Find out what is wrong with this node or with data dirs, and what to run next.
    #[command(
        after_help = "Doctor checks the db, the WAL, the raft snapshots and the membership. It works out which data can be recovered from all inputs together, and checks that data against each input. The first line of its answer is the verdict.\n\nWithout a path, doctor examines this node, and connects to its etcd and to the other members. With a path, it opens no connection.\n\nExample:\n  etcdsnap doctor    # this node's etcd\n  etcdsnap doctor /var/lib/etcd\n  etcdsnap doctor /backup/cp1 /backup/cp2 /backup/cp3 last.db"
    )]
    Doctor(Doctor),
    /// Rebuild a cluster from its data dirs and backups, keeping the latest writes.
    #[command(
        override_usage = "etcdsnap recover [OPTIONS] <PATH>... --output <FILE>\n       etcdsnap recover [OPTIONS] <PATH>... --data-dir <DIR>\n       etcdsnap recover [OPTIONS] <PATH>... --all-members <ROOT>\n       etcdsnap recover [OPTIONS] [PATH]... --apply",
        after_help = RECOVER_HELP
    )]
    Recover(Box<Recover>),
    /// Stop or start this node's etcd and control plane, or rejoin its cluster.
    #[command(subcommand, after_help = "Example:\n  etcdsnap node stop\n  etcdsnap node rejoin")]
    Node(Node),
    /// Write a copy without values for a bug report, keeping structure and sizes.
    #[command(after_help = REDACT_HELP)]
    Redact(Redact),
    /// Copy a data dir, and correct the member list in its db to match raft's.
    #[command(
        after_help = "etcd 3.5.0 to 3.5.19 did not record the promotion of a learner in the db, and a restore with etcd 3.4 left the members of the old cluster in it. etcd 3.6 refuses such a db, so repair the data dir of every member before you start etcd 3.6. The command changes nothing else, and writes nothing if the member list is correct.\n\nExample:\n  etcdsnap repair-membership /var/lib/etcd /var/lib/etcd.repaired"
    )]
    RepairMembership(RepairMembership),
    /// Write a report on health, space, history and members as one HTML page.
    #[command(
        after_help = "The page is self-contained: it loads nothing and sends nothing. It shows keys, but no values.\n\nExample:\n  etcdsnap report /var/lib/etcd -o report.html"
    )]
    Report(Report),
    /// List deleted, compacted and overwritten key records that are still in the file.
    #[command(
        after_help = "Carve searches free pages, the B+tree of the older meta page, the remains of overwritten pages, unused space in pages, and any bytes after the end of the db. In a data dir, it reads only the db file.\n\nEach record has a state: superseded (its key has a newer record), deleted (its key does not exist), compacted (either superseded or deleted), uncommitted, live (only in a damaged db) or unknown. Its tier says how sure that state is: certain, inferred or unknown.\n\nExample:\n  etcdsnap carve backup.db /registry/secrets/ -w json"
    )]
    Carve(Carve),
    /// Save what is left of a damaged db, as a last resort. Try `recover` first.
    #[command(after_help = SALVAGE_HELP)]
    Salvage(Box<Salvage>),
    /// Serve a file to etcd clients over gRPC, without changing the file.
    #[cfg(feature = "serve")]
    #[command(after_help = SERVE_HELP)]
    Serve(Box<super::Serve>),
    /// Show, export and check the Kubernetes objects in a file.
    #[command(
        subcommand,
        after_help = "Example:\n  etcdsnap kube get backup.db pods -n shop\n  etcdsnap kube deleted /var/lib/etcd -n shop\n  etcdsnap kube certs /var/lib/etcd --warn-before 30d"
    )]
    Kube(Kube),
    /// Measure etcdsnap's speed, and compare it with etcd's tools and others.
    #[command(
        after_help = BENCH_HELP
    )]
    Bench(Bench),
    /// Explain a finding, an error or etcd's log, and what to do about it.
    #[command(
        after_help = "Without an argument, explain lists all codes.\n\nExample:\n  etcdsnap explain multiple-references\n  etcdsnap explain 'walpb: crc mismatch'\n  etcdsnap explain 'Error: snapshot missing hash'\n  journalctl -u etcd | etcdsnap explain -"
    )]
    Explain(Explain),
    /// Recover a damaged sample member, and check that no write is lost.
    #[command(after_help = "Example:\n  etcdsnap demo")]
    Demo {
        /// Work in this new directory and keep it, so that you can try other commands on its files.
        #[arg(long, value_name = "DIR")]
        keep: Option<std::path::PathBuf>,
    },
    /// Print the version of etcdsnap.
    #[command(after_help = "Example:\n  etcdsnap version")]
    Version,
    /// Print a completion script for a shell.
    #[command(
        after_help = "In bash, zsh and fish, Tab also completes keys and prefixes from the file on the command line. The search for keys stops after 2 seconds, or after the time in ETCDSNAP_COMPLETION_TIMEOUT.\n\nExample:\n  etcdsnap completion bash > /etc/bash_completion.d/etcdsnap"
    )]
    Completion {
        /// The shell to print the script for.
        #[arg(value_enum)]
        shell: clap_complete::Shell,
        /// The command line that the script wants to complete.
        #[arg(last = true, hide = true)]
        words: Vec<std::ffi::OsString>,
        /// How long to look for keys.
        #[arg(long, hide = true, env = "ETCDSNAP_COMPLETION_TIMEOUT", default_value = "2s", value_parser = humantime::parse_duration)]
        wait: std::time::Duration,
    },
    /// Write a man page for each command.
    #[command(after_help = "Example:\n  etcdsnap man /usr/local/share/man/man1")]
    Man {
        /// An existing directory. Man pages of the same name in it are overwritten.
        dir: std::path::PathBuf,
    },
    /// Run save, status or restore under the names that etcdctl and etcdutl use.
    #[command(subcommand, after_help = "Example:\n  etcdsnap snapshot status backup.db")]
    Snapshot(Snapshot),
}

/// Commands with etcdutl's spelling.
#[derive(Debug, Subcommand)]
pub enum Snapshot {
    /// Save a snapshot of a running, stopped or crashed member.
    #[command(
        override_usage = "etcdsnap snapshot save [OPTIONS] <PATH> <OUT>\n       etcdsnap snapshot save [OPTIONS] --data-dir <DIR> <OUT>\n       etcdsnap snapshot save [OPTIONS] --endpoints <URL> <OUT>",
        after_help = SAVE_HELP
    )]
    Save(Save),
    /// Print the hash, revision, key count and size. To check a backup, use `verify`.
    #[command(after_help = STATUS_HELP)]
    Status(InputAt),
    /// Restore a backup into new data dirs, or onto this node with --apply.
    #[command(after_help = RESTORE_HELP)]
    Restore(Box<Restore>),
}

impl Command {
    /// Whether the command works on this machine's own etcd.
    pub fn is_on_node(&self) -> bool {
        match self {
            Self::Node(_) => true,
            Self::Doctor(args) => args.evidence.paths.is_empty(),
            Self::Recover(args) => args.applying.apply,
            Self::Restore(args) | Self::Snapshot(Snapshot::Restore(args)) => args.applying.apply,
            _ => false,
        }
    }

    /// Whether the command is to answer from what is left of a damaged input.
    pub fn reads_damaged_input(&self) -> bool {
        let salvaging = match self {
            Self::Keys(args) => args.salvaging,
            Self::Get(args) => args.salvaging,
            Self::Find(args) => args.salvaging,
            Self::History(args) => args.salvaging,
            Self::Log(args) => args.salvaging,
            Self::Diff(args) => args.sides.salvaging,
            Self::Top(args) => args.salvaging,
            Self::Kube(Kube::Get(args)) => args.salvaging,
            Self::Kube(Kube::Deleted(args)) => args.salvaging,
            Self::Kube(Kube::Check(args) | Kube::Encryption(args)) => args.salvaging,
            Self::Kube(Kube::Top(args)) => args.survey.salvaging,
            Self::Kube(Kube::History(args)) => args.salvaging,
            Self::Kube(Kube::Diff(args)) => args.sides.salvaging,
            Self::Kube(Kube::Audit(args)) => args.survey.salvaging,
            Self::Kube(Kube::Certs(args)) => args.survey.salvaging,
            Self::Kube(Kube::WhoCan(args)) => args.salvaging,
            Self::Kube(Kube::CanI(args)) => args.salvaging,
            _ => return false,
        };
        salvaging.salvage
    }

    /// Whether the command writes what it reads to an output that is not encrypted.
    pub fn writes_in_clear(&self) -> bool {
        let is_plain = |packing: &super::Packing| packing.encrypt.is_empty() && !packing.passphrase;
        match self {
            _ if self.is_on_node() => false,
            Self::Save(args) | Self::Snapshot(Snapshot::Save(args)) => {
                !args.dry_run && is_plain(&args.packing)
            }
            Self::Convert(args) => !args.dry_run && is_plain(&args.packing),
            Self::Recover(args) => !args.dry_run && is_plain(&args.packing),
            Self::Restore(args) | Self::Snapshot(Snapshot::Restore(args)) => !args.dry_run,
            Self::Compact(args) => !args.dry_run,
            Self::Salvage(args) => !args.dry_run,
            Self::Redact(args) => !args.dry_run,
            Self::Report(args) => !args.dry_run,
            Self::RepairMembership(args) => !args.dry_run,
            Self::Kube(Kube::Export(args)) => !args.dry_run,
            #[cfg(feature = "serve")]
            Self::Kube(Kube::Up(args)) => args.clients.save.is_some(),
            #[cfg(feature = "serve")]
            Self::Serve(args) => args.clients.save.is_some(),
            _ => false,
        }
    }
}
