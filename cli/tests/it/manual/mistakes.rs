//! Command lines that people type from habit. Guards against an error that does not name the fix,
//! that repeats a password, or that points to a flag which could remove or reveal data.

use std::path::Path;

use crate::{
    inspect::facts::{state, unpack},
    support::program::etcdsnap_command,
    support::sweep::sampled,
};

/// What was typed, and a part of the error.
const EXPLAINED: &[(&str, &str)] = &[
    // Commands of etcdctl, etcdutl, kubectl and restic.
    ("endpoint status data", "use `etcdsnap info`"),
    ("endpoint health", "use `etcdsnap doctor`"),
    ("member list snapshot.db -w table", "use `etcdsnap members`"),
    ("member add cp4", "etcdsnap node rejoin"),
    ("member remove 8e9e05c52164694d", "use etcdctl"),
    ("alarm disarm", "--clear-alarms"),
    ("user list", "use `etcdsnap auth`"),
    ("auth status", "note: etcdsnap has no command 'auth status': use `etcdsnap auth`"),
    ("auth status snapshot.db", "tip: etcdsnap has no command 'auth status'"),
    ("put /a b", "etcdsnap put-back"),
    ("del /a", "--drop-prefix"),
    ("compaction 5", "--compaction REVISION"),
    ("compact 5", "etcdctl compaction"),
    ("check perf", "etcdsnap bench"),
    ("migrate --data-dir data", "--for-etcd"),
    ("etcdutl snapshot status snapshot.db", "must directly follow"),
    ("kube describe data pod web", "use `etcdsnap kube get -o yaml`"),
    ("kube logs web", "use kubectl"),
    ("forget . --keep-last 3 --prune", "use `etcdsnap prune --dry-run`"),
    ("init", "no repository"),
    // Our own commands.
    ("snapshot verify snapshot.db", "use `etcdsnap verify`"),
    ("deleted data -n shop", "use `etcdsnap kube deleted`"),
    ("snapshot.db kube get pods", "must come before the file"),
    ("verfy data", "example: etcdsnap verify"),
    ("extract snapshot.db -C new", "example: etcdsnap restore "),
    // Flags of other tools and of other commands.
    ("verify snapshot.db --json", "tip: use -w "),
    ("verify snapshot.db -json", "tip: use -w "),
    ("kube get data pods --yaml", "tip: use -o,"),
    ("kube get data pods -w", "does not watch"),
    ("report data --format pdf", "only HTML"),
    ("info data -o out.txt", "redirect"),
    ("save data -o snapshot.db", "the last positional argument"),
    ("info --data-dir data", "the first positional argument"),
    ("restore snapshot.db --datadir new", "tip: use --data-dir\n"),
    ("restore snapshot.db -data-dir new", "write --data-dir with two dashes"),
    ("restore snapshot.db -dry-run", "write --dry-run with two dashes"),
    ("kube get pods -A", "as in `etcdsnap kube get FILE ...`"),
    ("restore snapshot.db --exclude-prefix /a", "use --drop-prefix"),
    ("save data snapshot.db --no-overwrite", "replaces an existing snapshot"),
    ("restore snapshot.db --force", "Pass a new directory to --data-dir"),
    ("restore latest --repo . --data-dir new", "no repository"),
    ("get data /a --revision 5", "tip: use --rev\n"),
    ("get data /a -revision 5", "tip: use --rev\n"),
    ("get pods -n shop snapshot.db", "etcdsnap kube get FILE -n NAMESPACE"),
    ("log data -n 10", "tip: use --tail\n"),
    ("bench snapshot.db --jobs verify", "tip: use --job\n"),
    ("bench snapshot.db -j 4", "tip: use --threads\n"),
    ("verify snapshot.db --jobs 4", "tip: use --threads\n"),
    ("keys data --values", "etcdsnap get FILE PREFIX --prefix"),
    ("keys --endpoints 127.0.0.1:1", "etcdsnap save --endpoints URL"),
    ("info data --endpoints 127.0.0.1:1", "etcdsnap save --endpoints URL"),
    ("doctor data --fix", "never changes anything"),
    ("verify data --tail 5", "It belongs to `log` and `wal`"),
    ("log data --oneline", "Main flags of `log`: --since"),
    ("find data --frobnicate", "put -- before it"),
    ("prune . --keep-lats 7", "a similar argument exists: '--keep-last'"),
    // Values and missing arguments.
    ("get data /a --rev -1", "must not be negative"),
    ("get data /a --rev latest", "tip: --rev <N>: "),
    ("get data /a --rev", "example: etcdsnap get /var/lib/etcd /app/ --prefix --rev 1200"),
    ("get snapshot.db", "example: etcdsnap get "),
    ("log data --from 300 --to 200", "swap"),
    ("recover data", "pass --output FILE for a snapshot"),
    ("kube can-i data get pods", "--as USER"),
];

/// A line for which the obvious guess could remove, overwrite or reveal data, a part of its error,
/// and what the error must not contain.
const GUARDED: &[(&str, &str, &str)] = &[
    ("prune . --older-than 7", "with a unit", "similar"),
    ("prune . --keep 7", "with a unit", "similar"),
    ("prune . --keep-days 7", "with a unit", "similar"),
    ("prune . --keep-last 7d", "--keep-within with a unit", "similar"),
    ("save data ./ --keep-weeks 2", "with a unit", "--keep-weekly"),
    ("archive data a --keep 6m", "6min for minutes, or 6months for months", "similar"),
    ("save snapshot.db --input data", "has no such flag", "-- --input"),
    ("restore snapshot.db --reply", "has no such flag", "etcdsnap restore --apply"),
    ("restore snapshot.db --in-place", "has no such flag", "similar"),
    ("restore snapshot.db --yes", "replaces its data", "similar"),
    ("convert snapshot.db new.db --decompress", "has no such flag", "'--compress'"),
    ("defrag --data-dir data --output new", "works in place", "similar"),
    ("put-back data --no-overwrite", "already the default", "--overwrite"),
    ("find data shop --hide-secrets", "already the default", "--show-secrets"),
    ("recover --data-dir data", "specify it as an input", "similar"),
    ("recover snapshot.db --data-dir data", "specify it as an input", "similar"),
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
#[ignore = "slow: runs in the gate"]
fn each_kind_of_mistake_gets_its_tip_and_nothing_is_run() {
    let dir = unpack("kube-36");
    let before = state(dir.path());
    for (typed, tip) in sampled(6, EXPLAINED) {
        let said = refusal(dir.path(), typed);
        assert!(said.contains(tip) && !said.contains("next: "), "{typed}: {said}");
    }
    assert!(state(dir.path()) == before);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_tip_leads_to_a_loss_of_data() {
    let dir = unpack("kube-36");
    let before = state(dir.path());
    for (typed, tip, guess) in GUARDED {
        let said = refusal(dir.path(), typed);
        assert!(said.contains(tip), "{typed}: {said}");
        for harmful in [*guess, "as a value", "next: "] {
            assert!(!said.contains(harmful), "{typed}: {said}");
        }
    }
    assert!(state(dir.path()) == before);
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
fn an_error_repeats_no_password() {
    let dir = tempfile::tempdir().unwrap();
    for flags in [
        "--user root:sesame --json",
        "--user root --password=sesame --json",
        "--username root --pasword sesame",
        "--pasword=sesame",
        "--frobnicate -password=sesame",
        "--auth-jwt-token sesame --json",
        "--endpoint http://root:sesame@127.0.0.1:1",
        "other.db http://root:sesame@127.0.0.1:1",
        "--json --passphrase sesame",
        "other.db --passphrase sesame",
        "--json --user root sesame",
        "other.db --user root sesame",
        "other.db --password open sesame",
        "--user root sesame",
    ] {
        let said = refusal(dir.path(), &format!("save out.db --endpoints 127.0.0.1:1 {flags}"));
        assert!(!said.contains("sesame"), "{flags}: {said}");
    }
    assert!(!refusal(dir.path(), "--user root sesame save out.db").contains("sesame"));
}

#[test]
fn a_secret_that_could_be_a_path_is_refused() {
    let dir = unpack("kube-36");
    let before = state(dir.path());
    for (line, tip) in [
        ("doctor snapshot.db AGE-SECRET-KEY-1sesame00", "--identity"),
        ("verify snapshot.db AGE-SECRET-KEY-1sesame00", "--identity"),
        ("save snapshot.db AGE-SECRET-KEY-1sesame00", "--identity"),
        ("restore snapshot.db --data-dir AGE-SECRET-KEY-1sesame00", "--identity"),
        ("salvage snapshot.db --output=AGE-SECRET-KEY-1sesame00", "--identity"),
        ("verify snapshot.db AGE-SECRET-KEY-PQ-1sesame00", "--identity"),
        ("convert snapshot.db AGE-SECRET-KEY-PQ-1sesame00", "--identity"),
        ("convert snapshot.db AGE-PLUGIN-PQ-1sesame00", "--identity"),
        ("convert snapshot.db age-secret-key-pq-1sesame00", "--identity"),
        ("convert snapshot.db Age-Plugin-YubiKey-1sesame00", "--identity"),
        ("save snapshot.db --passphrase sesame", "takes no value"),
        ("save snapshot.db --passphrase open.sesame", "takes no value"),
        ("save snapshot.db --passphrase --open=sesame", "takes no value"),
        ("save snapshot.db --passphrase open/sesame", "takes no value"),
        ("save snapshot.db --passphrase sesame/", "takes no value"),
        ("save snapshot.db --passphrase open.sesame out.age", "takes no value"),
        ("save --endpoints 127.0.0.1:1 --passphrase open.sesame out.age", "takes no value"),
        ("convert --passphrase /sesame out.age", "takes no value"),
        ("convert --passphrase sesame out.age", "takes no value"),
    ] {
        let said = refusal(dir.path(), line);
        assert!(said.contains(tip) && !said.contains("sesame"), "{line}: {said}");
    }
    assert_eq!(state(dir.path()), before);
    let search = "find snapshot.db --prefix /registry/pods/ AGE-SECRET-KEY-1sesame00";
    assert_eq!(run(dir.path(), search).0, Some(1));
}

#[test]
fn the_name_of_a_backup_may_follow_the_flag_for_a_passphrase() {
    let dir = unpack("clean-36");
    for words in [
        "snapshot.db --passphrase out.age",
        "snapshot.db --passphrase ./out",
        "--passphrase snapshot.db out",
    ] {
        let mut command = etcdsnap_command();
        command.args(["save", "--dry-run"]).args(words.split(' ')).current_dir(&dir);
        let ran = command.env("ETCDSNAP_PASSPHRASE", "sesame").output().unwrap();
        assert!(ran.status.success(), "{words}: {ran:?}");
    }
}

#[test]
fn a_key_in_the_place_of_a_path_is_not_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let pem = "-----BEGIN EC PRIVATE KEY-----\nsesameLineOne\nsesameLineTwo\n-----END EC PRIVATE KEY-----";
    let save = "save out.db --endpoints unix:none --cacert";
    for (line, secret) in [
        ("status --", pem),
        (save, pem),
        ("verify a.db", "AGE-SECRET-KEY-1sesamesesame"),
        ("verify -w json a.db", "AGE-SECRET-KEY-1sesamesesame"),
    ] {
        let mut command = etcdsnap_command();
        let ran = command.args(line.split(' ')).arg(secret).current_dir(&dir).output().unwrap();
        let said = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
        assert!(ran.status.code() == Some(2) && !said.contains("sesame"), "{line}: {said}");
    }
}

#[test]
fn an_error_repeats_no_control_character() {
    let dir = tempfile::tempdir().unwrap();
    let said = refusal(dir.path(), "info a.db b\u{202e}\r.db");
    assert!(said.contains("unexpected argument") && !said.contains(['\u{202e}', '\r']), "{said:?}");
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
#[ignore = "slow: runs in the gate"]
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
