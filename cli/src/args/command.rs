//! The command line: flags of every command, and the subcommands.

use clap::{Parser, Subcommand};

use super::{
    Archive, Bench, Carve, Compact, Connection, Convert, Diff, Doctor, Explain, File, Get, Global,
    HashKv, History, Input, InputAt, Keys, List, Log, Node, Page, Prune, PutBack, Recover, Redact,
    RepairMembership, Report, Restore, Salvage, Save, Top, Verify, Wal, WhatHappened,
    defrag::{DEFRAG_HELP, Defrag},
    find::{FIND_HELP, Find},
    kube::Kube,
    undo::{ARCHIVE_HELP, PUT_BACK_HELP},
};

const RESTORE_HELP: &str = "Without --apply, restore only creates new data dirs and does not affect a running etcd. It verifies the input and checks for free disk space before it puts a new data dir in place.

--keep-prefix, --drop-prefix and --orphan-leases drop-keys remove keys together with their history. The remaining keys are compacted to the restored revision, \
and the revision stays the same.

Example:
  etcdsnap restore backup.db --data-dir /var/lib/etcd-restored
  etcdsnap restore backup.db --apply    # replace the data of this node's etcd
  etcdsnap restore backup.db --data-dir /restored --rev 81234 --dry-run
  etcdsnap restore backup.db --manifest /etc/kubernetes/manifests/etcd.yaml
  etcdsnap restore backup.db --plan-from cp1.yaml cp2.yaml --all-members /new
  etcdsnap restore backup.db --all-members /restored \\
    --initial-cluster cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380
  etcdsnap restore backup.db --data-dir /restored \\
    --drop-prefix /registry/events/ --compact";

const RECOVER_HELP: &str = "The command rebuilds the data that `doctor` reports as recoverable, and checks the result against every input. It repairs damaged values from the WAL, preserves member names and URLs, bumps the revision, and discards history and alarms. With --apply, this node's own data is also used as an input.

Exit code 0 means that the recovered data contains every write found in the inputs. Exit code 1 means that recover omitted some data, which the output lists, or that it wrote nothing because the inputs conflict.

Example:
  etcdsnap recover /backup/cp1 last.db --output recovered.db
  etcdsnap recover /backup/cp1 /backup/cp2 last.db --all-members /restored
  etcdsnap recover last.db --apply    # replace the data of this node's etcd
  etcdsnap recover /backup/cp1 --manifest /etc/kubernetes/manifests/etcd.yaml";

const SAVE_HELP: &str = "For a running member, save accepts the same connection flags and ETCDCTL_* variables as etcdctl. You do not need etcdsnap to read the output: \
`age -d` and `zstd -d` convert it back to a plain snapshot.

Example:
  etcdsnap save /var/lib/etcd backup.db
  etcdsnap save --endpoints https://127.0.0.1:2379 --cacert ca.crt \\
    --cert client.crt --key client.key backup.db.zst";

const STATUS_HELP: &str = "The output matches `etcdutl snapshot status`. The exit code is 1 if the SHA-256 checksum is wrong. For compatibility with etcdctl scripts, status accepts --endpoints, --cacert, --cert, \
--key and the other connection flags of `save`, but it never connects to a server.

Example:
  etcdsnap status backup.db -w json";

const PRUNE_HELP: &str = "The retention rules are the same as in `restic forget`. They use UTC and apply to each cluster separately. N can be `unlimited`.

By default, prune only removes compressed snapshots with readable metadata. It never removes the newest intact backup. A damaged backup does not count \
towards any rule.

Example:
  etcdsnap prune /backups --keep-daily 7 --keep-weekly 4 --dry-run";

const REDACT_HELP: &str = "The command removes values, password hashes, member names and addresses, and any unrecognised data. In free pages and unused space, it redacts any leftover records and erases everything else.

Keys, and the names of users and roles, are replaced by others of the same length. The copy retains pages, sizes, revisions, leases, IDs, versions and the names of buckets.

Checking the copy should reveal the same problems as checking the original. If the findings differ, redact reports the difference. The copy's SHA-256 checksum is valid only if the original checksum was valid.

Example:
  etcdsnap redact /var/lib/etcd/member/snap/db to-share.db";

#[cfg(feature = "serve")]
const SERVE_HELP: &str = "You can read the data with any etcd client, such as etcdctl, a dashboard, or an API server with kubectl. Nothing is restored, and the file is never modified. \
Press Ctrl-C to stop the server.

Writes are rejected unless you pass --scratch, which keeps them in memory. Add --save to write the result as a snapshot when the server stops. Leases only expire with \
--expire-leases. By default, only you and root can connect.

With --rev or --at, reads return the data as of the selected revision, and watches also receive the changes from later revisions. Members, users, leases and alarms always reflect the latest state.

Example:
  etcdsnap serve backup.db
  etcdsnap serve backup.db --scratch --save repaired.db
  etcdctl --endpoints 127.0.0.1:2379 get --prefix /registry/ --keys-only";

const SALVAGE_HELP: &str = "Salvage is a last resort. If you have a backup or another member, use `recover`. Run salvage with --dry-run first.

The command reads all reachable B+tree pages. To recover missing key ranges, it then searches the remaining pages for records. A record on a free page is skipped if it conflicts with a newer record or a compaction. If the db has lost records and the WAL is complete from the first entry, salvage uses the WAL instead of the db.

Exit code 1 means that the db has lost data or contains unverified keys. See the report for details.

Example:
  etcdsnap salvage /backup/cp1 --output /restored --dry-run
  etcdsnap salvage broken.db --output saved.db
  etcdsnap salvage broken.db --output /restored --name cp1 \\
    --initial-cluster cp1=https://10.0.0.1:2380 \\
    --initial-advertise-peer-urls https://10.0.0.1:2380 -w json > loss.json";

const BENCH_HELP: &str = "By default, bench measures verify, restore, first-write and save-live. It adds save if etcd is not installed, or if you pass an option of `save`. Both tools restore with the same revision bump.

With --endpoints, bench measures only the backup of that member, and the latency of reads before and during each save. It never writes to the cluster.

The basic jobs are status, hashkv, status-skip-hash and hashkv-skip-hash (with --skip-hash-check), check, verify, top, carve, diff (against a copy without a checksum), save, restore, restore-all (three members), \
compact, compress, save-live (from a running server) and save-direct (from its db file).

Three jobs restore with a bumped revision and then start etcd. The first-write job measures the time from the start of the restore until etcd accepts a write, etcd-start excludes the restore from that time, and compacted measures the time until etcd has finished compacting. Append -3 to these names to use three members. The jobs restore-serve and etcd-start-plain start etcd after a restore with default options. The other jobs are info, doctor, \
recover, kube-get and kube-export.

Each job runs alone, as a separate command, with the input in the page cache. etcdsnap and the other tools on PATH run in turn. Timings for etcd's tools include `age -d` and \
`zstd -d` where required. If the input is a data dir, those tools receive only the db.

With --verbose, the table has more columns and programs. SPREAD is the slowest round minus the fastest, relative to the median. MEMORY is the peak memory usage, excluding mapped files. Ctrl-C prints the results of completed rounds.

Example:
  etcdsnap bench backup.db --scale 1,4
  etcdsnap bench --endpoints 127.0.0.1:2379 --destination /backups/
  etcdsnap bench --compare old.json new.json
  etcdsnap bench backup.db --cold --scaling --etcd /opt/etcd-3.5,/opt/etcd-3.7";

/// Back up, inspect and recover etcd from its files.
#[derive(Debug, Parser)]
#[command(
    version = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("COMMIT"), ")"),
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = false,
    after_help = "The exit code is 0 on success, 1 if the command found damage or a difference, and 2 if it failed. Most commands check only what they read, so use `verify` to find out whether an input is intact.\n\nFor the flags that connect to a running etcd, see `etcdsnap help connection`.\n\nExample:\n  etcdsnap doctor /var/lib/etcd\n  etcdsnap verify backup.db"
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
        override_usage = "etcdsnap save [OPTIONS] <PATH> <OUT>\n       etcdsnap save [OPTIONS] --data-dir <DIR> <OUT>\n       etcdsnap save [OPTIONS] --endpoints <URL> [--data-dir DIR] <OUT>",
        after_help = SAVE_HELP
    )]
    Save(Save),
    /// Print the hash, revision, key count and size. To check a backup, use `verify`.
    #[command(after_help = STATUS_HELP)]
    Status(InputAt),
    /// Check that a backup or data dir is intact.
    #[command(
        after_help = "The command checks everything that can be verified without a restore: the SHA-256 checksum, db pages, keys, records and members.\n\nExample:\n  etcdsnap verify backup.db\n  etcdsnap verify /var/lib/etcd\n  etcdsnap verify /backups --max-age 26h"
    )]
    Verify(Verify),
    /// Restore a backup into new data dirs, or onto this node with --apply.
    #[command(after_help = RESTORE_HELP)]
    Restore(Box<Restore>),
    /// Write a smaller copy without free pages, and optionally compact its history.
    #[command(
        after_help = "Compacting a db file produces a db, and compacting any other input produces a snapshot. Do not replace a member's db with the copy, because the copy may contain uncommitted writes from the WAL. To shrink a member's db, use `defrag`.\n\nExample:\n  etcdsnap compact backup.db small.db --compaction 1200"
    )]
    Compact(Compact),
    /// Defragment the db of a stopped member in place, like `etcdutl defrag`.
    #[command(after_help = DEFRAG_HELP)]
    Defrag(Defrag),
    /// Compress, encrypt, decompress or decrypt a snapshot.
    #[command(
        after_help = "Conversion is lossless: decompressing or decrypting the output reproduces the original snapshot byte for byte.\n\nExample:\n  etcdsnap convert backup.db backup.db.zst\n  etcdsnap convert backup.db.zst.age backup.db --identity key.txt"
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
        after_help = "The command reports problems with the same messages as bbolt. It does not detect corruption inside values; use `verify` to check the values.\n\nExample:\n  etcdsnap check /var/lib/etcd/member/snap/db"
    )]
    Check(File),
    /// Show the revision, size, raft position and versions of a file or data dir.
    #[command(after_help = "Example:\n  etcdsnap info /var/lib/etcd")]
    Info(super::reading::Info),
    /// List keys in order.
    #[command(
        after_help = "With -w json, the command also prints the values, and the output is identical to that of etcdctl.\n\nExample:\n  etcdsnap keys /var/lib/etcd /registry/secrets/"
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
    /// List what stands out in the history: large deletions, bursts, changes of access.
    #[command(
        after_help = "The command reads the whole WAL, also after a compaction and beside a damaged db. It compares each part of the history with the rest, and lists what is unusual, with a command that shows its details. It prints keys but no values.\n\nExit code 1 means that an input is damaged, or that members differ. It does not depend on whether something stands out.\n\nExample:\n  etcdsnap what-happened /var/lib/etcd\n  etcdsnap what-happened /backups --since 2d"
    )]
    WhatHappened(WhatHappened),
    /// Show every put and deletion of a key that is still in the file.
    #[command(
        after_help = "PATH can also be a directory of backups. The command then shows the backups in which the key appeared, changed and was last seen, along with recovery instructions. Exit code 1 means that a backup could not be read.\n\nExample:\n  etcdsnap history backup.db /registry/deployments/shop/web\n  etcdsnap history /backups /app/config --values"
    )]
    History(History),
    /// List all changes in revision order.
    #[command(
        after_help = "With --from, the command prints what a watch from that revision would receive. The revision must not be older than the compacted revision. Without --from, the list includes compacted changes that are still in the file.\n\nExample:\n  etcdsnap log /var/lib/etcd --since 1h\n  etcdsnap log /var/lib/etcd /registry/secrets/ --from 81000 -w json"
    )]
    Log(Log),
    /// Compare the keys of two inputs, or of two revisions of one input.
    #[command(
        after_help = "A key is considered changed if its value, lease, version or revision differs. Exit code 1 means that the inputs differ.\n\nExample:\n  etcdsnap diff monday.db tuesday.db\n  etcdsnap diff backup.db --from 81000 --to 81234"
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
        after_help = "The command shows the size of live and historical data per prefix, and how much space compaction and defragmentation would free.\n\n--depth sets how many parts of a key form a prefix. A prefix ends with the separator, and a separator at the start of a key does not count. If a key has fewer parts than --depth, it is grouped under a shorter prefix. If keys contain no separator, use --separator '' --depth 3 to group them by their first three bytes.\n\nExample:\n  etcdsnap top backup.db\n  etcdsnap top backup.db --depth 3 --prefix /registry/"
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
        after_help = "v2 keys are stored only in raft snapshots (.snap files) and the WAL, not in backup snapshots. etcd 3.6 does not start if the data dir contains v2 keys.\n\nThe command prints a single object containing the v2 store index and all keys and directories (including hidden ones), sorted by path. A path or value that is not UTF-8 is printed in base64, as pathBase64 or valueBase64.\n\nExample:\n  etcdsnap export-v2 /var/lib/etcd > v2-keys.json"
    )]
    ExportV2(Input),
    /// Find out what is wrong with this node or with data dirs, and what to run next.
    #[command(
        after_help = "The command checks the db, the WAL, the raft snapshots and the membership. It determines which data can be recovered from the combined inputs and checks that data against each input. The first line of output is the verdict.\n\nWithout a path, doctor examines this node and connects to the local etcd and the other members. With a path, no connections are made.\n\nExample:\n  etcdsnap doctor    # this node's etcd\n  etcdsnap doctor /var/lib/etcd\n  etcdsnap doctor /backup/cp1 /backup/cp2 /backup/cp3 last.db"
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
        after_help = "etcd 3.5.0 to 3.5.19 did not record learner promotions in the db, and restoring with etcd 3.4 left the old cluster's members in the db. etcd 3.6 rejects such a db, so repair the data dir of every member before you start etcd 3.6. The command makes no other changes and writes nothing if the member list is correct.\n\nExample:\n  etcdsnap repair-membership /var/lib/etcd /var/lib/etcd.repaired"
    )]
    RepairMembership(RepairMembership),
    /// Write a report on health, space, history and members as one HTML page.
    #[command(
        after_help = "The report is a self-contained HTML page that makes no network requests. It includes keys but not values.\n\nExample:\n  etcdsnap report /var/lib/etcd -o report.html"
    )]
    Report(Report),
    /// List deleted, compacted and overwritten key records that are still in the file.
    #[command(
        after_help = "The command searches free pages, the B+tree of the older meta page, the remains of overwritten pages, unused space in pages, and any bytes after the end of the db. In a data dir, it reads only the db file.\n\nEach record has a state: superseded (its key has a newer record), deleted (its key does not exist), compacted (either superseded or deleted), uncommitted, live (only in a damaged db) or unknown. Each record also has a tier, which shows how reliably the state was determined: certain, inferred or unknown.\n\nExample:\n  etcdsnap carve backup.db /registry/configmaps/ -w json"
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
    Bench(Box<Bench>),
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
        after_help = "In bash, zsh and fish, Tab also completes keys and prefixes from the file on the command line. Key lookup times out after 2 seconds. Set ETCDSNAP_COMPLETION_TIMEOUT to change the timeout.\n\nExample:\n  etcdsnap completion bash > /etc/bash_completion.d/etcdsnap"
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
        override_usage = "etcdsnap snapshot save [OPTIONS] <PATH> <OUT>\n       etcdsnap snapshot save [OPTIONS] --data-dir <DIR> <OUT>\n       etcdsnap snapshot save [OPTIONS] --endpoints <URL> [--data-dir DIR] <OUT>",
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

    /// Whether the answer begins with a verdict on files, which the notices must follow. A command
    /// on a node asks questions, so its notices cannot wait.
    pub fn has_verdict(&self) -> bool {
        let judges_inputs = matches!(
            self,
            Self::Doctor(_)
                | Self::Verify(_)
                | Self::Recover(_)
                | Self::Restore(_)
                | Self::Snapshot(Snapshot::Restore(_))
                | Self::Salvage(_)
        );
        judges_inputs && !self.is_on_node()
    }

    /// Whether this is a command that only reads, and has `--skip-hash-check`.
    pub fn skips_hash_check(&self) -> bool {
        let hashing = match self {
            Self::Status(args)
            | Self::Snapshot(Snapshot::Status(args))
            | Self::Leases(args)
            | Self::Auth(args)
            | Self::Alarms(args)
            | Self::Members(args) => args.input.hashing,
            Self::Info(args) => args.input.input.hashing,
            Self::Hashkv(args) => args.input.hashing,
            Self::Keys(args) => args.input.hashing,
            Self::Get(args) => args.input.hashing,
            Self::Find(args) => args.hashing,
            Self::History(args) => args.input.hashing,
            Self::Log(args) => args.hashing,
            Self::Diff(args) => args.sides.hashing,
            Self::Top(args) => args.input.hashing,
            Self::Page(args) => args.hashing,
            Self::Carve(args) => args.hashing,
            Self::ExportV2(args) => args.hashing,
            #[cfg(feature = "serve")]
            Self::Serve(args) => args.input.hashing,
            Self::Kube(kube) => kube.hashing(),
            _ => return false,
        };
        hashing.skip_hash_check
    }

    /// Whether this is a command that only reads, and has `--salvage`. It then answers from what is
    /// left of a damaged input.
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
        let is_unencrypted =
            |packing: &super::Packing| packing.encrypt.is_empty() && !packing.passphrase;
        match self {
            _ if self.is_on_node() => false,
            Self::Save(args) | Self::Snapshot(Snapshot::Save(args)) => {
                !args.dry_run && is_unencrypted(&args.packing)
            }
            Self::Convert(args) => !args.dry_run && is_unencrypted(&args.packing),
            Self::Recover(args) => !args.dry_run && is_unencrypted(&args.packing),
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
