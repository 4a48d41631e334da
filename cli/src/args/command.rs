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

const RESTORE_HELP: &str = "--keep-prefix, --drop-prefix and --orphan-leases drop-keys remove keys together with their history: the remaining keys are \
compacted to the restored revision. The revision of the store stays the same. No data dir appears until restore has verified the input and checked the free space. \
With --apply, it also takes --endpoints, --cacert and the other connection flags of `save`.

Example:
  etcdsnap restore backup.db --apply
  etcdsnap restore backup.db --data-dir /var/lib/etcd
  etcdsnap restore backup.db --all-members /restored --initial-cluster-token again-1 \\
    --initial-cluster cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380,cp3=https://10.0.0.3:2380
  etcdsnap restore backup.db --manifest /etc/kubernetes/manifests/etcd.yaml
  etcdsnap restore backup.db --plan-from cp1.yaml cp2.yaml cp3.yaml --all-members /restored
  etcdsnap restore backup.db --data-dir /restored --rev 81234 --dry-run
  etcdsnap restore backup.db --data-dir /restored --drop-prefix /registry/events/ --compact";

const RECOVER_HELP: &str = "Recover builds the state that doctor describes, and checks it against every input. It takes damaged values \
from the log, keeps the names and URLs of the members, raises the revision, and leaves out history and alarms. Exit code 0: it has every write \
that an input holds. Exit code 1: it names what it left out, or it wrote nothing because the inputs contradict each other. With --apply, \
this node's own data is an input too, and recover takes --endpoints, --cacert and the other connection flags of `save`.

Example:
  etcdsnap recover last.db --apply
  etcdsnap recover /backup/cp1 /backup/cp2 last.db --all-members /restored
  etcdsnap recover /backup/cp1 last.db --manifest /etc/kubernetes/manifests/etcd.yaml
  etcdsnap recover /backup/cp1 --output night.db";

const SAVE_HELP: &str = "For a running member, save takes etcdctl's flags and ETCDCTL_* variables: --endpoints, --cacert, --cert, --key, --user, --password, \
--insecure-skip-tls-verify, --insecure-transport, --discovery-srv, --dial-timeout, --command-timeout. `age -d` and `zstd -d` turn every output back into a plain snapshot.

Example:
  etcdsnap save /var/lib/etcd backup.db
  etcdsnap save --endpoints https://127.0.0.1:2379 --cacert ca.crt --cert client.crt \\
    --key client.key backup.db.zst";

const PRUNE_HELP: &str = "The rules are those of `restic forget`, in UTC, and apply to each cluster on its own. N can be `unlimited`. Prune only removes \
compressed snapshots whose manifest it can read, and never the newest intact one. A damaged backup does not count for a rule.

Example:
  etcdsnap prune /backups --keep-last 3 --keep-daily 7 --keep-weekly 4 --dry-run";

const REDACT_HELP: &str = "Redact removes values, password hashes, names and addresses of members, everything on free pages and in unused space that is \
not a record, and everything that it does not recognise. It keeps pages, sizes, revisions, leases, ids, versions, names of buckets, users and roles, and the keys unless \
you give --redact-keys. The copy has the same findings as the original; redact reports any difference. The digest of the copy is valid only if the \
digest of the original was.

Example:
  etcdsnap redact /var/lib/etcd/member/snap/db to-share.db --redact-keys";

#[cfg(feature = "serve")]
const SERVE_HELP: &str = "Every client of etcd can read the store: etcdctl, an API server with kubectl, dashboards. Nothing is restored and the file never changes; \
writes are refused. With --scratch, writes are accepted but only kept in memory; --save writes the result as a snapshot when the server ends. Leases only expire with --expire-leases. Without --auth, clients need no password. With --rev or --at, reads see that revision, and watches go on through the later ones; lists of members, users, leases and alarms are \
the latest ones. Ctrl-C ends the server.

Example:
  etcdsnap serve backup.db
  etcdsnap serve backup.db --scratch --save repaired.db
  ETCDCTL_API=3 etcdctl --endpoints 127.0.0.1:2379 get --prefix /registry/namespaces/ --keys-only";

const SALVAGE_HELP: &str = "Salvage reads the pages that the tree still reaches, and fills missing ranges of keys with pages that it recognises by their \
content. It skips a record on a free page if a newer record or a compaction contradicts it. A WAL with every entry since the first \
replaces a db that lacks records. Exit code 1 means that the db has lost data or has doubtful keys; the report lists them. Run it with --dry-run first.

Example:
  etcdsnap salvage /backup/evidence-cp1 --output /restored --dry-run
  etcdsnap salvage broken.db --output /restored --name cp1 --initial-cluster cp1=https://10.0.0.1:2380 \\
    --initial-advertise-peer-urls https://10.0.0.1:2380 --initial-cluster-token again-1 -w json > loss.json
  etcdsnap salvage broken.db --output saved.db";

/// Inspect, verify, snapshot and restore etcd data from its files, without a running etcd.
#[derive(Debug, Parser)]
#[command(
    version = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("COMMIT"), ")"),
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = false,
    after_help = "Exit codes: 0 success; 1 found damage or a difference; 2 failed. Most commands check only what they read: use `verify` to learn whether an input is intact.\n\nExample:\n  etcdsnap doctor /var/lib/etcd\n  etcdsnap verify backup.db"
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
    /// Save a snapshot from the files of a stopped or crashed member, or from a running member.
    #[command(
        override_usage = "etcdsnap save [OPTIONS] <PATH> <OUT>\n       etcdsnap save [OPTIONS] --data-dir <DIR> <OUT>\n       etcdsnap save [OPTIONS] --endpoints <URL> <OUT>",
        after_help = SAVE_HELP
    )]
    Save(Save),
    /// Print hash, revision, number of keys and size, like `etcdutl snapshot status`. To learn whether a backup is intact, use `verify`.
    #[command(after_help = "Example:\n  etcdsnap status backup.db -w json")]
    Status(InputAt),
    /// Verify everything that can be checked without a restore: digest, page tree, key space, records, members.
    #[command(after_help = "Example:\n  etcdsnap verify backups/*.db")]
    Verify(Verify),
    /// Restore a new data dir for one member, or for every member of a new cluster.
    #[command(after_help = RESTORE_HELP)]
    Restore(Box<Restore>),
    /// Write a smaller copy without free pages, and optionally with compacted history.
    #[command(
        after_help = "The copy of a snapshot is a snapshot. The copy of a db or a data dir is a db. Do not replace a member's db with it, because it may contain uncommitted writes from the WAL: use `defrag` for that.\n\nExample:\n  etcdsnap compact backup.db small.db --compaction 1200"
    )]
    Compact(Compact),
    /// Defragment the db of a stopped member in place, like `etcdutl defrag`.
    #[command(after_help = DEFRAG_HELP)]
    Defrag(Defrag),
    /// Compress, encrypt or unpack a snapshot. Unpacking gives back exactly the same bytes.
    #[command(after_help = "Example:\n  etcdsnap convert backup.db backup.db.zst")]
    Convert(Convert),
    /// List the backups in a directory: time, cluster, revision, keys, size, when verified.
    #[command(after_help = "Example:\n  etcdsnap list /backups --state /backups/verified.json")]
    List(List),
    /// Remove the backups in a directory that no rule keeps.
    #[command(after_help = PRUNE_HELP)]
    Prune(Prune),
    /// Keep a continuous archive of a running member, from which you can restore any point in time.
    #[command(override_usage = "etcdsnap archive [OPTIONS] <DATA-DIR> <DEST> --endpoints <URL>", after_help = ARCHIVE_HELP)]
    Archive(Archive),
    /// Write keys from a backup, an archive or a data dir back into a running etcd.
    #[command(override_usage = "etcdsnap put-back [OPTIONS] <PATH> --prefix <PREFIX> --endpoints <URL>", after_help = PUT_BACK_HELP)]
    PutBack(PutBack),
    /// Compute etcd's HashKV at the latest or an older revision.
    #[command(after_help = "Example:\n  etcdsnap hashkv backup.db --rev 1200")]
    Hashkv(HashKv),
    /// Check only the page tree, and print findings in bbolt's words. This misses a changed value, so use `verify` to check a backup.
    #[command(after_help = "Example:\n  etcdsnap check /var/lib/etcd/member/snap/db")]
    Check(File),
    /// Describe a file or data dir: kind, revisions, raft position, versions.
    #[command(after_help = "Example:\n  etcdsnap info /var/lib/etcd")]
    Info(InputAt),
    /// List keys in order; -w json prints what etcdctl prints, with values.
    #[command(after_help = "Example:\n  etcdsnap keys /var/lib/etcd /registry/secrets/")]
    Keys(Keys),
    /// Get keys and values, like `etcdctl get`.
    #[command(
        after_help = "Example:\n  etcdsnap get backup.db /registry/namespaces/default --rev 1200"
    )]
    Get(Get),
    /// Search keys and values for a text, also in Kubernetes objects and in what is packed into them.
    #[command(after_help = FIND_HELP)]
    Find(Box<Find>),
    /// Show every put and deletion of a key that is still in the file.
    #[command(
        after_help = "PATH can also be a folder of backups. The command then shows in which one the key appeared, changed and was last seen, and how to get it back. Exit code 1 means that a backup could not be read.\n\nExample:\n  etcdsnap history backup.db /registry/deployments/shop/web\n  etcdsnap history /backups /app/config --values"
    )]
    History(History),
    /// List all changes in revision order.
    #[command(
        after_help = "--from prints what a watch from that revision receives, and must not be below the compacted revision. Without --from, the list includes compacted changes that are still in the file.\n\nExample:\n  etcdsnap log /var/lib/etcd --from 81000 /registry/secrets/ -w json"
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
    /// Show one page: header, elements, bytes. Works for free and overflow pages too.
    #[command(after_help = "Example:\n  etcdsnap page backup.db 4711")]
    Page(Page),
    /// List the buckets and their pages.
    #[command(after_help = "Example:\n  etcdsnap buckets backup.db -w table")]
    Buckets(File),
    /// Show what uses space: bytes by key prefix, live and historical, and what compaction and defragmentation would free.
    #[command(
        after_help = "--depth sets how many parts of a key form a prefix. A prefix ends with the separator; a separator at the start of a key does not count. A key with fewer parts is counted under the parts it has. For keys without a separator, --separator '' --depth 3 groups by the first three bytes.\n\nExample:\n  etcdsnap top backup.db --depth 3 --prefix /registry/"
    )]
    Top(Top),
    /// List the leases and the keys attached to them.
    #[command(after_help = "Example:\n  etcdsnap leases backup.db")]
    Leases(InputAt),
    /// Show whether auth is enabled, users with their roles, and roles with their permissions.
    #[command(after_help = "Example:\n  etcdsnap auth backup.db")]
    Auth(InputAt),
    /// List the active alarms.
    #[command(after_help = "Example:\n  etcdsnap alarms backup.db")]
    Alarms(InputAt),
    /// List the members in the database, and raft's conf state.
    #[command(after_help = "Example:\n  etcdsnap members backup.db")]
    Members(InputAt),
    /// List the records of a member's WAL with their requests.
    #[command(
        after_help = "Record types: metadata, entry, state, crc, snapshot. Entry types: put, delete-range, txn, range, compaction, lease-grant, lease-revoke, lease-checkpoint, alarm, auth-…, cluster-…, downgrade-…, conf-change, v2, empty.\n\nExample:\n  etcdsnap wal /var/lib/etcd --type put,txn --key-prefix /registry/secrets/ -w json"
    )]
    Wal(Wal),
    /// Export the keys of the v2 API (up to etcd 3.5) as JSON. Only snapfiles and the WAL hold them.
    #[command(
        name = "export-v2",
        after_help = "Prints one object: the index of the store, and all keys and directories ordered by path, including hidden ones. A path or value that is not UTF-8 is printed in base64, as pathBase64 or valueBase64. etcd 3.6 does not start on a data dir with v2 keys, and snapshots do not contain them.\n\nExample:\n  etcdsnap export-v2 /var/lib/etcd > v2-keys.json"
    )]
    ExportV2(Input),
    /// Diagnose this node, or one or more data dirs, and print the next command to run.
    #[command(
        after_help = "Checks db, WAL, snapfiles and membership, builds the best state of all inputs, and checks that against each of them. The first line is the verdict, and the second the next step. Without a path, doctor examines this node, and asks its etcd and the other members; with one, it opens no connection.\n\nWithout a path, it also takes --endpoints and the other connection flags of `save`.\n\nExample:\n  etcdsnap doctor\n  etcdsnap doctor /backup/cp1 /backup/cp2 /backup/cp3"
    )]
    Doctor(Doctor),
    /// Write the best state of all data dirs and backups, as data dirs for a new cluster or as a snapshot.
    #[command(after_help = RECOVER_HELP)]
    Recover(Box<Recover>),
    /// Stop or start this node's etcd with its control plane, or let it join its cluster again.
    #[command(subcommand, after_help = "Example:\n  etcdsnap node stop\n  etcdsnap node rejoin")]
    Node(Node),
    /// Write a copy for a bug report, with the same structure, sizes and revisions but without values.
    #[command(after_help = REDACT_HELP)]
    Redact(Redact),
    /// Write a copy of a data dir in which the db lists the members that raft knows.
    #[command(
        after_help = "etcd 3.5.0 to 3.5.19 did not record promotions of learners in the db, and restores with etcd 3.4 left members of the old cluster in it. etcd 3.6 refuses such a db: repair the data dir of every member before you start etcd 3.6. The command changes nothing else, and writes nothing if the members are right.\n\nExample:\n  etcdsnap repair-membership /var/lib/etcd /var/lib/etcd.mended"
    )]
    RepairMembership(RepairMembership),
    /// Write a self-contained HTML report: verdict, page map, space, history, members, findings.
    #[command(
        after_help = "The page loads nothing and sends nothing. It shows keys but no values.\n\nExample:\n  etcdsnap report /var/lib/etcd -o report.html"
    )]
    Report(Report),
    /// List deleted, compacted and overwritten key records that are still in the file.
    #[command(
        after_help = "Searches free pages, the tree of the older meta page, remains of overwritten pages, unused space in pages, and bytes after the end of the database. Of a data dir it reads only the db file.\n\nEach record has a state: superseded (its key has a newer record), deleted (its key does not exist), compacted (one of these two), uncommitted, live (only in a damaged db) or unknown. Its tier says how well that is known: certain, inferred or unknown.\n\nExample:\n  etcdsnap carve backup.db /registry/secrets/ -w json"
    )]
    Carve(Carve),
    /// Save what a damaged db still has, and report what is lost. This is the last resort: if you have a backup or another member, use `recover`.
    #[command(after_help = SALVAGE_HELP)]
    Salvage(Box<Salvage>),
    /// Serve a file to etcd's clients over gRPC, without changing it.
    #[cfg(feature = "serve")]
    #[command(after_help = SERVE_HELP)]
    Serve(Box<super::Serve>),
    /// Show, export and check the Kubernetes objects in a file.
    #[command(
        subcommand,
        after_help = "Example:\n  etcdsnap kube certs /var/lib/etcd --warn-before 30d"
    )]
    Kube(Kube),
    /// Measure how long each job takes, and compare with etcd's tools, bbolt, zstd, openssl and others.
    #[command(
        after_help = "Jobs: status, hashkv, check, verify, top, carve, diff (with a copy without digest), save, restore, restore-all (three members), compact, compress, save-live (from a running server). With a raised revision: first-write (restore until etcd takes a write), etcd-start (the part after the restore), compacted (until etcd has no compaction left), and each with -3 for three members. Without flags: restore-serve, etcd-start-plain. info, doctor, recover, kube-get and kube-export run only if --job names them. The times of etcd's tools include `age -d` and `zstd -d` if the input needs them; of a data dir, they get only the db. Each job runs alone, as a command, with the input in the page cache; etcdsnap and the other tools on PATH take turns. SPREAD is the slowest minus the fastest round, as a share of the median. RSSANON is the peak of memory that maps no file. Ctrl-C prints the rounds that are done.\n\nExample:\n  etcdsnap bench backup.db --rounds 7\n  etcdsnap bench backup.db --cold --scaling --etcd /opt/etcd-3.5,/opt/etcd-3.7\n  etcdsnap bench --compare old.json new.json"
    )]
    Bench(Bench),
    /// Explain a finding, an error or etcd's log, and what to do about it.
    #[command(
        after_help = "Without an argument, explain lists all codes.\n\nExample:\n  etcdsnap explain multiple-references\n  etcdsnap explain 'walpb: crc mismatch'\n  etcdsnap explain 'Error: snapshot missing hash'\n  journalctl -u etcd | etcdsnap explain -"
    )]
    Explain(Explain),
    /// Recover a damaged member that ships with the program, and check that no write is lost.
    #[command(after_help = "Example:\n  etcdsnap demo")]
    Demo {
        /// Work in this new directory and keep it, to try other commands on its files.
        #[arg(long, value_name = "DIR")]
        keep: Option<std::path::PathBuf>,
    },
    /// Print the version of etcdsnap.
    #[command(after_help = "Example:\n  etcdsnap version")]
    Version,
    /// Print a completion script for a shell.
    #[command(
        after_help = "In bash, zsh and fish, Tab also completes keys and prefixes from the file on the command line. It gives up after 2s, or after ETCDSNAP_COMPLETION_TIMEOUT.\n\nExample:\n  etcdsnap completion bash > /etc/bash_completion.d/etcdsnap"
    )]
    Completion {
        /// The shell.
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
        /// An existing directory. Older pages in it are overwritten.
        dir: std::path::PathBuf,
    },
    /// Run save, status or restore with the spelling of etcdctl and etcdutl.
    #[command(subcommand, after_help = "Example:\n  etcdsnap snapshot status backup.db")]
    Snapshot(Snapshot),
}

/// Commands with etcdutl's spelling.
#[derive(Debug, Subcommand)]
pub enum Snapshot {
    /// Save a snapshot from the files of a stopped or crashed member, or from a running member.
    #[command(
        override_usage = "etcdsnap snapshot save [OPTIONS] <PATH> <OUT>\n       etcdsnap snapshot save [OPTIONS] --data-dir <DIR> <OUT>\n       etcdsnap snapshot save [OPTIONS] --endpoints <URL> <OUT>",
        after_help = SAVE_HELP
    )]
    Save(Save),
    /// Print hash, revision, number of keys and size, like `etcdutl snapshot status`. To learn whether a backup is intact, use `verify`.
    #[command(after_help = "Example:\n  etcdsnap status backup.db -w json")]
    Status(InputAt),
    /// Restore a new data dir for one member, or for every member of a new cluster.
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
