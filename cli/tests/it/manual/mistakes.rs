//! Command lines that people type from habit. Guards against an error that does not name the fix, that repeats a password, or that
//! suggests a line which fails too.

use std::path::Path;

use crate::{
    inspect::facts::{state, unpack},
    support::program::etcdsnap_command,
    support::sweep::sampled,
};

/// What was typed, and the whole line that the error suggests.
const CORRECTED: &[(&str, &str)] = &[
    // The file is not the first argument.
    ("get /a snapshot.db", "get snapshot.db /a"),
    ("keys /registry/ data", "keys data /registry/"),
    ("find shop snapshot.db", "find snapshot.db shop"),
    ("history /a snapshot.db", "history snapshot.db /a"),
    ("page 3 snapshot.db", "page snapshot.db 3"),
    ("kube get pods -n shop snapshot.db", "kube get snapshot.db pods -n shop"),
    ("kube history pod web data", "kube history data pod web"),
    ("kube deleted -n shop pods data", "kube deleted -n shop data pods"),
    ("save out.db data", "save data out.db"),
    ("snapshot.db kube get pods", "kube get snapshot.db pods"),
    ("kube data get pods", "kube get data pods"),
    // The format.
    ("verify snapshot.db --json", "verify snapshot.db -w json"),
    ("verify snapshot.db -json", "verify snapshot.db -w json"),
    ("status snapshot.db -format json", "status snapshot.db -w json"),
    ("kube get data pods -yaml", "kube get data pods -o yaml"),
    ("info --format json data", "info -w json data"),
    ("kube get data pods -w yaml", "kube get data pods -o yaml"),
    // The output.
    ("recover data -o out.db", "recover data --output out.db"),
    ("save data -o out.db", "save data out.db"),
    ("kube export data -o out", "kube export data out"),
    ("restore snapshot.db --datadir new", "restore snapshot.db --data-dir new"),
    ("report data --html out.html", "report data --output out.html"),
    ("restore snapshot.db new", "restore snapshot.db --data-dir new"),
    ("report data out.html", "report data --output out.html"),
    // The input.
    ("info --data-dir data", "info data"),
    ("get --db=snapshot.db /a", "get snapshot.db /a"),
    ("restore --snapshot snapshot.db --target new", "restore snapshot.db --data-dir new"),
    ("defrag data", "defrag --data-dir data --dry-run"),
    // Commands of etcdctl, etcdutl and kubectl.
    ("endpoint status data", "info data"),
    ("member list snapshot.db -w table", "members snapshot.db -w table"),
    ("auth status snapshot.db", "auth snapshot.db"),
    ("snapshot verify snapshot.db", "verify snapshot.db"),
    ("etcdutl snapshot status snapshot.db", "snapshot status snapshot.db"),
    ("get pods -n shop snapshot.db", "kube get snapshot.db pods -n shop"),
    ("kubectl get pods -A data", "kube get data pods -A"),
    ("kube describe data pod web", "kube get -o yaml data pod web"),
    ("deleted data -n shop", "kube deleted data -n shop"),
    // Flags of other tools, typing errors, and values that belong to another flag.
    ("get data /a --revision 5", "get data /a --rev 5"),
    ("get data /a -revision 5", "get data /a --rev 5"),
    ("get data /a --rev 2h", "get data /a --at 2h"),
    (
        "kube get data secrets --encryption-key k.json",
        "kube get data secrets --encryption-config k.json",
    ),
    ("prune . --keep-lats 7 --dryrun", "prune . --keep-last 7 --dry-run"),
    ("log data -n 10", "log data --tail 10"),
    ("kube get data pods --all --context prod", "kube get data pods --all-namespaces"),
    ("restore snapshot.db -data-dir new", "restore snapshot.db --data-dir new"),
    ("save data out.db --compress 3", "save data out.db --compress=3"),
    ("get data /a --prefix=true", "get data /a --prefix"),
    ("get data --prefix=/a", "get data /a --prefix"),
    ("save data out.db --dry-run=client", "save data out.db --dry-run"),
    ("log data -5", "log data --tail 5"),
    ("diff data 100 200", "diff data --from 100 --to 200"),
    ("get data deploy web", "kube get data deploy web"),
    ("kube pods data", "kube get data pods"),
    // Habits from tar and git.
    ("--verify snapshot.db", "verify snapshot.db"),
    ("restore new snapshot.db", "restore snapshot.db --data-dir new"),
    ("diff data 600..700", "diff data --from 600 --to 700"),
    // Habits from restic.
    ("forget . --keep-last 3 --prune", "prune --dry-run . --keep-last 3"),
];

/// What was typed, and a part of the fix.
const EXPLAINED: &[(&str, &str)] = &[
    ("info snapshot.bd", "did you mean snapshot.db?"),
    ("verify snapshot.bd", "did you mean snapshot.db?"),
    ("diff data snapshot.bd", "did you mean snapshot.db?"),
    ("verify *.db", "does not expand"),
    ("find snapshot.db -name shop", "like grep"),
    ("get data /a --limit ten", "specify a whole number"),
    ("get /a", "usage: etcdsnap get FILE-OR-DATA-DIR /a\n"),
    ("kube get pods -n shop", "usage: etcdsnap kube get FILE-OR-DATA-DIR pods -n shop\n"),
    ("get snapshot.db", "KEY is missing: the key, such as /app/config\nexample: etcdsnap get "),
    ("recover data", "pass --output FILE for a snapshot"),
    ("restore snapshot.db --yes", "only works with --apply"),
    ("save data out.db --encrypt", "public key"),
    ("report data --format pdf", "only HTML"),
    ("info data -o out.txt", "redirect"),
    ("get data /a /b", "use --prefix"),
    ("explain crc mismatch", "in quotes"),
    ("endpoint health", "use `etcdsnap doctor`"),
    ("endpoint hashkv --cluster", "example: etcdsnap hashkv "),
    ("member add cp4", "etcdsnap node rejoin"),
    ("member remove 8e9e05c52164694d", "use etcdctl"),
    ("alarm list", "use `etcdsnap alarms`"),
    ("alarm disarm", "--clear-alarms"),
    ("lease list", "use `etcdsnap leases`"),
    ("user list", "use `etcdsnap auth`"),
    ("auth status", "use `etcdsnap auth`"),
    ("put /a b", "etcdsnap put-back"),
    ("del /a", "--drop-prefix"),
    ("watch /a", "etcdsnap log"),
    ("compaction 5", "--compaction REVISION"),
    ("compact 5", "--compaction 5"),
    ("check perf", "etcdsnap bench"),
    ("migrate --data-dir data", "--for-etcd"),
    ("kube logs web", "use kubectl"),
    ("restore snapshot.db --force", "Pass a new directory to --data-dir"),
    ("keys data --namespace shop", "etcdsnap kube get FILE -n NAMESPACE"),
    ("keys --endpoints 127.0.0.1:1", "etcdsnap save --endpoints URL"),
    ("info data --endpoints 127.0.0.1:1", "etcdsnap save --endpoints URL"),
    ("info https://127.0.0.1:1", "etcdsnap save --endpoints URL"),
    ("verify data --tail 5", "It belongs to `log` and `wal`"),
    ("get data /a --rev -1", "pass a positive number"),
    ("get data /a --rev latest", "leave out the flag"),
    ("get data /a --rev 5 --at 1h", "remove one of them\nnote: --rev: "),
    ("get data /a --rev", "example: etcdsnap get /var/lib/etcd /app/ --prefix --rev 1200"),
    ("kube get data pods -n a -n b", "pass it only once"),
    ("keys data --values", "etcdsnap get FILE PREFIX --prefix"),
    ("keys data --grep shop", "etcdsnap find"),
    ("keys data --frobnicate", "example: etcdsnap keys"),
    ("keys snapshot", "did you mean snapshot.db?"),
    ("verfy data", "example: etcdsnap verify"),
    ("info *.db", "does not expand"),
    ("log data --from 300 --to 200", "swap"),
    ("init", "no repository"),
    ("mount snapshot.db mnt", "etcdsnap keys FILE"),
    ("restore latest --target new", "etcdsnap list DIR"),
    ("restore . latest", "etcdsnap list DIR"),
    ("restore snapshot.db --data-dir new --name cp1", "all three flags"),
    ("list snapshot.db", "etcdsnap keys FILE"),
    ("prune . --keep-days 7", "--keep-within 7d"),
    ("prune .", "--keep-last 7"),
    ("prune . --keep-last 7d", "--keep-within with a duration"),
    ("save data missing/out.db", "create the directory missing"),
    ("save data out.db --compress gzip", "--compress without a value"),
    ("compact snapshot.db snapshot.db", "pass a new path"),
    ("defrag snapshot.db", "etcdsnap compact FILE OUT"),
    ("kube get data deploymnts", "did you mean deployments?"),
    ("kube get data deploy shop/web", "with -n"),
    ("kube get data /registry/pods", "etcdsnap get FILE KEY"),
    ("kube get data pods -w", "does not watch"),
    ("kube can-i data get pods", "--as USER"),
    ("extract snapshot.db -C new", "example: etcdsnap restore "),
    ("blame data /a", "example: etcdsnap history "),
    ("get data /a --rev yesterday", "use --at"),
    ("log data --from yesterday", "use --since"),
    ("kube get data secrets --encryption-file k.json", "usage: etcdsnap kube get"),
    ("log data --oneline", "Main flags of `log`: --since"),
    ("info kubectl-get-all.json", "specify an etcd snapshot"),
    ("prune . 3", "--keep-last"),
    ("restore --list snapshot.db", "etcdsnap keys FILE"),
    ("-v", "etcdsnap --version"),
    // A guess could remove, overwrite or reveal data.
    ("prune . --older-than 7", "with a unit"),
    ("prune . --keep 7", "with a unit"),
    ("archive data a --keep 6m", "6min for minutes, or 6months for months"),
    ("save data ./ --keep-weeks 2", "with a unit"),
    ("save data -o snapshot.db", "usage: etcdsnap save"),
    ("save snapshot.db --input data", "usage: etcdsnap save"),
    ("restore snapshot.db --in-place", "usage: etcdsnap restore"),
    ("convert snapshot.db new.db --decompress", "usage: etcdsnap convert"),
    ("put-back data --no-overwrite", "already the default"),
    ("find data shop --hide-secrets", "already the default"),
    ("recover --data-dir data", "specify it as an input"),
    ("recover snapshot.db --data-dir data", "specify it as an input"),
    ("doctor data --fix", "never changes anything"),
    ("restore latest --repo . --data-dir new", "no repository"),
];

/// A line that finds nothing, a part of its note, and the line that the note suggests. FILE stands for the snapshot.
const UNMATCHED: &[(&str, &str, &str)] = &[
    (
        "get FILE /registry/namespaces",
        "6 keys begin with",
        "get FILE /registry/namespaces --prefix",
    ),
    ("get FILE registry/namespaces/db", "slashes", "get FILE /registry/namespaces/db"),
    ("get FILE /registry/namespaces/db/", "slashes", "get FILE /registry/namespaces/db"),
    ("get FILE /registry/namespaces/shpo", "spelling", "get FILE /registry/namespaces/shop"),
    ("get FILE /registry/pods/*", "wildcards", "get FILE /registry/pods/ --prefix"),
    ("get FILE /registry/nodes/node1", "kube get", "get FILE /registry/minions/node1"),
    ("get FILE /registry/pods/shop/none", "15 keys begin with", "keys FILE /registry/pods/shop/"),
    (
        "get FILE /registry/deployments/db/db-app2",
        "deleted at revision 612",
        "get FILE /registry/deployments/db/db-app2 --rev 611",
    ),
    (
        "keys FILE /registry/deployments/db/db-app2",
        "deleted at revision 612",
        "log FILE /registry/deployments/db/db-app2",
    ),
    ("keys FILE --prefix registry", "slashes", "keys FILE /registry"),
    ("keys FILE svc --rev 700", "at revision 700", "keys FILE /registry/services/specs/ --rev 700"),
    ("keys FILE *shop*", "first character", "find FILE shop --keys-only --fixed-strings"),
    (
        "history FILE deploy/shop-app0",
        "kube get",
        "history FILE /registry/deployments/shop/shop-app0",
    ),
    ("history data /registry/pods/", "add --prefix", "history data /registry/pods/ --prefix"),
    ("keys FILE deploy/web", "kube get", "keys FILE /registry/deployments/"),
    ("log FILE pods", "no changes", "log FILE /registry/pods/"),
    ("top FILE --prefix registry", "slashes", "top FILE --prefix /registry"),
    (
        "diff FILE data --prefix pods",
        "nothing was compared",
        "diff FILE data --prefix /registry/pods/",
    ),
    ("kube get FILE deploy -n shpo", "db, shop", "kube get FILE deploy --namespace shop"),
    (
        "kube get FILE pod once-lvcr8",
        "pods/once-lvcr8 exists",
        "kube get FILE pod once-lvcr8 --namespace shop",
    ),
    (
        "kube history FILE pod/once-lvcr8",
        "pods/once-lvcr8 exists",
        "kube history FILE pod/once-lvcr8 --namespace shop",
    ),
];

fn run(dir: &Path, line: &str) -> (Option<i32>, String, String) {
    let mut command = etcdsnap_command();
    let ran =
        command.args(line.split(' ')).current_dir(dir).env_remove("COLUMNS").output().unwrap();
    let [stdout, stderr] =
        [ran.stdout, ran.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (ran.status.code(), stdout, stderr)
}

fn refusal(dir: &Path, line: &str) -> String {
    let (code, stdout, stderr) = run(dir, line);
    assert!(
        code == Some(2) && stdout.is_empty() && stderr.starts_with("error: "),
        "{line}: {stderr}"
    );
    stderr
}

#[test]
fn each_kind_of_mistake_gets_its_fix_and_nothing_is_run() {
    let dir = unpack("kube-36");
    let before = state(dir.path());
    for (typed, corrected) in sampled(6, CORRECTED) {
        let said = refusal(dir.path(), typed);
        assert!(said.ends_with(&format!("\nnext: etcdsnap {corrected}\n")), "{typed}: {said}");
    }
    for (typed, fix) in sampled(6, EXPLAINED) {
        let said = refusal(dir.path(), typed);
        assert!(said.contains(fix) && !said.contains("next: "), "{typed}: {said}");
    }
    assert!(state(dir.path()) == before);
}

#[test]
fn jobs_means_job_in_bench_and_threads_elsewhere() {
    let dir = unpack("kube-36");
    for (typed, corrected) in [
        ("bench snapshot.db --jobs verify", "bench snapshot.db --job verify"),
        ("bench snapshot.db --jobs=verify,save", "bench snapshot.db --job verify,save"),
        ("bench snapshot.db -j 4", "bench snapshot.db --threads 4"),
        ("verify snapshot.db --jobs 4", "verify snapshot.db --threads 4"),
    ] {
        let said = refusal(dir.path(), typed);
        assert!(said.ends_with(&format!("\nnext: etcdsnap {corrected}\n")), "{typed}: {said}");
    }
}

#[test]
fn a_missing_file_in_the_right_place_is_only_reported() {
    let dir = unpack("kube-36");
    for line in ["get missing.db /", "keys data/missing", "convert missing.db snapshot.db"] {
        let said = refusal(dir.path(), line);
        assert!(said.contains("missing") && said.lines().count() == 1, "{line}: {said}");
    }
}

#[test]
fn a_corrected_line_has_no_password() {
    let dir = tempfile::tempdir().unwrap();
    for (flags, is_corrected) in [
        ("--user root:sesame --json", true),
        ("--user root --password=sesame --json", true),
        ("--username root --pasword sesame", true),
        ("--auth-jwt-token sesame --json", true),
        ("--endpoint http://root:sesame@127.0.0.1:1", true),
        ("--json --passphrase sesame", false),
        ("--json --user root sesame", false),
        ("other.db --user root sesame", false),
    ] {
        let said = refusal(dir.path(), &format!("save out.db --endpoints 127.0.0.1:1 {flags}"));
        assert!(!said.contains("sesame"), "{flags}: {said}");
        assert_eq!(said.contains("next: "), is_corrected, "{flags}: {said}");
    }
}

#[test]
fn a_duration_means_that_long_ago_as_in_kubectl() {
    let dir = unpack("kube-36");
    let [bare, signed] = ["--since=20y", "--since=-20y"]
        .map(|since| run(dir.path(), &format!("log snapshot.db /registry/namespaces/ {since}")));
    assert!(bare.0 == Some(0) && !bare.1.is_empty() && bare.1 == signed.1, "{bare:?}");
    assert!(refusal(dir.path(), "log snapshot.db --since 0").contains("invalid value '0'"));
}

#[test]
fn an_empty_answer_suggests_a_command_that_finds_something() {
    let dir = unpack("kube-36");
    for (typed, note, next) in sampled(4, UNMATCHED) {
        let [typed, next] = [typed, next].map(|line| line.replace("FILE", "snapshot.db"));
        let (code, stdout, said) = run(dir.path(), &typed);
        assert!(
            said.contains(note) && said.contains(&format!("\nnext: etcdsnap {next}\n")),
            "{typed}: {said}"
        );
        assert_eq!(
            run(dir.path(), &format!("{typed} --quiet")),
            (code, stdout.clone(), String::new()),
            "{typed}"
        );
        let (code, found, said) = run(dir.path(), &next);
        assert!(code == Some(0) && found != stdout && !said.contains("next: "), "{next}: {said}");
    }
}

#[test]
fn a_large_file_is_not_read_again_for_a_note() {
    let dir = unpack("kube-36");
    let db = "data/member/snap/db";
    std::fs::File::options()
        .write(true)
        .open(dir.path().join(db))
        .unwrap()
        .set_len(64 << 20)
        .unwrap();
    let (code, _, said) = run(dir.path(), &format!("get {db} /registry/pods"));
    assert!(
        code == Some(0) && said.contains("without --prefix") && !said.contains("next: "),
        "{said}"
    );
}

#[test]
fn no_example_replaces_the_data_of_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let said = refusal(dir.path(), "restore --data-dir new");
    assert!(
        said.contains("example: ") && !said.contains("--apply") && !said.contains("--drop-prefix"),
        "{said}"
    );
}
