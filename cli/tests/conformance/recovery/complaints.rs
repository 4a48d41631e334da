//! Real programs print the messages about backups, settings and connections, and the commands of `explain` run.
//!
//! The dangers: a wording that no program prints, and advice to stop a healthy etcd. The scenes are in `complaints.sh`.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::ward::Ward;
use crate::support::{
    api_server::{Cluster, LOOPBACK_SERVICES, case},
    gateway::{key, list, text},
    machine::Ability,
    markdown::repository,
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    tracer::Tracer,
    workdir::Desk,
};

/// Each release, and the scenes that it plays.
const SCENES: [(Line, &str); 4] = [
    (Line::V34, "tool-api"),
    (
        Line::V35,
        "backup-no-hash backup-hash backup-unwritable read-only disk-error file-system no-memory open-files db-history \
         db-crash page-index elections snapfile files-gone wal-repaired dir-mode no-voters peer-down no-leader not-authorised tls-mismatch \
         read-index auth-revision-old",
    ),
    (
        Line::V36,
        "backup-empty restore-tool tool-arguments flag-and-variable restore-bump file-forbidden address-in-use \
         address-foreign peer-url-unlisted peer-url-taken change-refused learner-behind learner-asked certificate-expired \
         certificate-address certificate-refused slow no-answer",
    ),
    (
        Line::V37,
        "backup-damaged backup-endpoints restore-dir file-missing name-unlisted member-not-found revision-ahead \
         revision-compacted",
    ),
];

/// In these scenes, a system call is made to fail.
const TRACED: [&str; 3] = ["disk-error", "file-system", "open-files"];

/// A message, and a stored Secret that causes it. The first of each message causes its very words.
const OBJECTS: [(&str, &[u8]); 5] = [
    ("object-encrypted", b"k8s:enc:aescbc:v1:lost:0123456789abcdef0123456789abcdef"),
    ("object-undecodable", b"k8s\0\n\x0c\n\x02v1\x12\x06Secreu\x12\0"),
    ("object-undecodable", b"k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12\x02\x08\x01"),
    ("object-undecodable", b"k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12\x02\n\x09"),
    ("object-undecodable", b"k8s\x01\n\x0c\n\x02v1\x12\x06Secret\x12\0"),
];

const TOKEN: &str = "token-signature";

/// What the words in capitals are in a scene.
const WORDS: [(&str, &str); 7] = [
    (" OTHER-DATA-DIRS", ""),
    ("DATA-DIR", "data"),
    ("BACKUP", "good.db"),
    ("NEW-DIR", "new"),
    ("NEW-FILE", "saved.db"),
    ("FILE", "$FILE"),
    ("CLIENT-URL", "$URL"),
];

/// The messages that are tested here.
pub fn ids() -> impl Iterator<Item = &'static str> {
    SCENES
        .iter()
        .flat_map(|(_, ids)| ids.split(' '))
        .chain(OBJECTS.map(|(id, _)| id))
        .chain([TOKEN])
}

pub fn trials(suite: &mut Suite) {
    let can_trace = Ability::Tracing.missing().is_none();
    for (line, ids) in SCENES {
        let needs = || Needs::lines(&[line]).and_tools(&["openssl", "ss", "zstd"]);
        for id in ids.split(' ').filter(|id| can_trace || !TRACED.contains(id)) {
            let name = format!("complaints::a_real_program_prints_{}", id.replace('-', "_"));
            suite.add_isolated(name, needs(), move |dir| scene(dir, line, id));
        }
        let name = |what: &str| format!("complaints::{what}_{}", line.tag());
        suite.add(name("a_bad_backup_stops_no_server"), needs(), move |dir| bad_backups(dir, line));
        suite.add(name("a_healthy_log_has_no_cause"), needs(), move |dir| healthy(dir, line));
    }
    let needs = || Needs::lines(&[Line::V36]).and_kube().and_tools(&["openssl"]);
    suite.add("complaints::an_api_server_with_a_new_key_rejects_old_tokens", needs(), token);
    suite.add("complaints::kube_check_names_the_object_that_kubectl_cannot_get", needs(), objects);
}

/// The commands of a message, as a script. Exit code 1 of `doctor` is a diagnosis.
fn commands(message: &Value) -> String {
    let each = list(&message["commands"]).iter().map(|command| {
        let command =
            WORDS.iter().fold(text(command), |all, (word, value)| all.replace(word, value));
        let lenient = if command.starts_with("etcdsnap doctor ") { " || [ $? = 1 ]" } else { "" };
        format!("{command}{lenient}\n")
    });
    each.collect()
}

/// Checks that the file `said` is explained as `id`, and returns that message.
fn explained(desk: &Desk, id: &str, has_very_words: bool) -> Result<Value> {
    let said = desk.ok("cat said")?.replace('\\', "");
    let first = desk.json("explain - < said").with_context(|| said.clone())?["messages"][0].take();
    ensure!(first["id"] == id, "{first:#}\n{said}");
    let words = text(&first["text"]);
    let has = said.lines().any(|line| words.split('…').all(|part| line.contains(part)));
    ensure!(has || !has_very_words, "no {words:?} in {said}");
    Ok(first)
}

fn scene(dir: &Path, line: Line, id: &str) -> Result<()> {
    let mut desk = case("explain-backup-errors", dir)?;
    if TRACED.contains(&id) {
        desk.variables.push(("TRACER", Tracer::new(dir)?.program.display().to_string()));
    }
    let known = desk.json("explain --messages")?;
    let message = list(&known).iter().find(|one| one["id"] == id).context("no such message")?;
    let bin = programs(line)?.etcd.parent().context("a program is in a directory")?;
    let scenes = repository().join("cli/tests/conformance/recovery/complaints.sh");
    let ran = desk.ok(&format!(
        "PATH={bin:?}:$PATH; . {scenes:?}; {id} > said 2>&1 || true\n{}",
        commands(message)
    ));
    explained(&desk, id, true)?;
    ran.map(drop)
}

fn bad_backups(dir: &Path, line: Line) -> Result<()> {
    let desk = case("explain-backup-errors", dir)?;
    desk.ok(": > empty.db; base64 good.db > text.db; cp good.db zeroed.db")?;
    desk.ok("dd if=/dev/zero of=zeroed.db bs=4096 seek=2 count=4 conv=notrunc")?;
    let mut tool = format!("{:?}", programs(line)?.etcdutl);
    if line == Line::V34 {
        tool += &format!(" --endpoints {}", free_url()?);
    }
    for file in ["cut.db", "flip.db", "z.db.gz", "empty.db", "text.db", "zeroed.db"] {
        for job in ["status", "restore --data-dir x", "restore --data-dir x --skip-hash-check"] {
            if desk.run(&format!("rm -rf x; {tool} snapshot {job} {file} > said 2>&1"))?.code
                == Some(0)
            {
                ensure!(file == "flip.db", "{job} accepts {file}");
                continue;
            }
            let said = format!("{job} {file}: {}", desk.ok("cat said")?);
            let found = desk.json("explain - < said").with_context(|| said.clone())?;
            ensure!(list(&found["commands"]).contains(&json!("etcdsnap verify BACKUP")), "{said}");
            ensure!(!found.to_string().to_lowercase().contains("stop"), "{found}");
            // A panic in this goroutine shows nothing that a server would not.
            let is_unmarked =
                job == "status" && said.contains("created by go.etcd.io/bbolt.(*DB).freepages");
            let is_backup = |one: &Value| text(&one["id"]).starts_with("backup-");
            ensure!(
                is_unmarked || list(&found["messages"]).iter().all(is_backup),
                "{found}\n{said}"
            );
        }
    }
    Ok(())
}

fn healthy(dir: &Path, line: Line) -> Result<()> {
    let mut ward = Ward::new(dir, line, 1, &["--snapshot-count=15"])?;
    ward.nodes[0].stop()?;
    ward.nodes[0].start()?;
    ward.is_well()?;
    let found = ward.json(&format!("etcdsnap explain DATA-DIR.{}.log", line.tag()))?;
    let passing = ["slow", "no-answer", "no-leader", "read-index"].map(Value::from);
    ensure!(list(&found["messages"]).iter().all(|one| passing.contains(&one["id"])), "{found:#}");
    Ok(())
}

fn objects(dir: &Path) -> Result<()> {
    const KEY: &str = "/registry/secrets/default/one";
    let keys = json!({"keys": [{"name": "new", "secret": key(&[7; 32])}]});
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}, {"secretbox": keys}]}]});
    std::fs::write(dir.join("encryption.json"), file.to_string())?;
    let etcd = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    let cluster =
        Cluster::with_flags(dir, &etcd.client_url, &[LOOPBACK_SERVICES, "--watch-cache=false"])?;
    let (desk, mut last) = (Desk::new(dir), "");
    for (id, value) in OBJECTS {
        etcd.gateway().call("kv/put", &json!({"key": key(KEY.as_bytes()), "value": key(value)}))?;
        desk.run(&format!("{}; kubectl get secrets 2> said", cluster.kubectl_function()))?;
        let message = explained(&desk, id, id != last)?;
        desk.ok(&format!("rm -f good.db; etcdsnap save --endpoints {} good.db", etcd.client_url))?;
        desk.expect(&format!("FILE=encryption.json; {}", commands(&message)), 1, &[KEY])?;
        last = id;
    }
    Ok(())
}

fn token(dir: &Path) -> Result<()> {
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}]}]});
    std::fs::write(dir.join("encryption.json"), file.to_string())?;
    let etcd = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    // Each start generates a new signing key.
    let start = || Cluster::with_flags(dir, &etcd.client_url, &[LOOPBACK_SERVICES]);
    let cluster = start()?;
    cluster.kubectl(&["create", "serviceaccount", "app"])?;
    let token = cluster.kubectl(&["create", "token", "app"])?;
    drop(cluster);

    let (desk, cluster) = (Desk::new(dir), start()?);
    ensure!(cluster.kubectl(&["--token", token.trim(), "get", "--raw", "/api"]).is_err());
    desk.ok("grep 'Unable to authenticate' apiserver.log > said")?;
    let message = explained(&desk, TOKEN, true)?;
    desk.ok(&format!("etcdsnap save --endpoints {} good.db", etcd.client_url))?;
    desk.ok(&commands(&message)).map(drop)
}
