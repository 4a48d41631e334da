//! Tries the claims of `cli/docs/reference/security.md`.
//!
//! Guards against files that others can read, writes outside the target, and secrets in messages and reports.

use std::fs;
use std::path::{Component, Path};

use anyhow::{Context, Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustix::process::Signal;

use crate::{
    faults::writing_commands::{ALL, Writing},
    support::{
        files::{names, traces},
        fixtures::Fixture,
        markdown::repository,
        peers::{Line, Needs},
        serving::{Serving, ask},
        suite::Suite,
        tracer::CHANGES,
        workdir::Desk,
    },
};

const SECRET: &str = "hunter2hunter2hunter2xyz";
const KEY: &str = "/registry/secrets/default/db";

pub fn trials(suite: &mut Suite) {
    for &writing in ALL {
        let name = format!("security::{}_writes_only_its_private_output", writing.tag());
        suite.add(name, Writing::needs(), move |dir| confined(writing, dir));
    }
    let needs =
        || Needs::lines(&[Line::V36]).and_fixtures().and_tools(&["age-keygen", "gzip", "zstd"]);
    suite.add("security::no_name_leads_out_of_the_target", needs(), hostile_names);
    suite.add("security::values_are_printed_only_on_request", needs(), values);
    suite.add("security::errors_repeat_no_credentials", needs(), credentials);
    suite.add("security::password_hashes_are_printed_only_on_request", needs(), hashes);
    suite.add("security::serving_is_private", needs(), |dir| {
        let desk = store(dir, &[KEY])?;
        desk.expect("stat -c %a access.log", 0, &["600"])?;
        desk.expect("timeout 60 \"$PROGRAM\" serve s.db --listen 0.0.0.0:0", 2, &["--insecure"])
            .map(drop)
    });
}

fn confined(writing: Writing, dir: &Path) -> Result<()> {
    let prepared = writing.prepare(dir)?;
    let (out, tmp) = (prepared.desk.dir.join("out"), prepared.desk.dir.join("tmp"));
    let ran = prepared.run_again()?;
    ensure!(ran.code == 0, "{}", ran.said);
    // Pipes and sockets have no absolute path.
    let changes = Vec::from_iter(
        ran.calls.iter().filter(|call| CHANGES.contains(&call.kind) && call.path.has_root()),
    );
    ensure!(!changes.is_empty(), "the tracer saw nothing");
    for call in changes {
        let is_in_memory = call.path.to_string_lossy().starts_with("/memfd:");
        let is_inside = call.path.starts_with(&out) || call.path.starts_with(&tmp) || is_in_memory;
        ensure!(
            is_inside && call.path.components().all(|part| part != Component::ParentDir),
            "{call:?}"
        );
    }
    let needs_network = writing.words.contains("--endpoints") || writing.words.contains("--listen");
    ensure!(ran.calls.iter().any(|call| call.kind == "network") == needs_network, "the network");
    for (name, trace) in traces(&out)?.into_iter().skip(1) {
        let wanted = match name.extension().and_then(|end| end.to_str()) {
            _ if out.join(&name).is_dir() => 0o700,
            Some("prom") => 0o644,
            Some("snap") => 0o666,
            Some("yaml") if writing.words.starts_with("restore") => 0o640,
            _ => 0o600,
        };
        ensure!(trace.mode == wanted, "{} has mode {:o}", name.display(), trace.mode);
    }
    Ok(())
}

/// Creates `s.db` with a Secret under each of `keys`, and the access log of these writes.
fn store(dir: &Path, keys: &[&str]) -> Result<Desk> {
    let desk = Desk::new(dir);
    let case = repository().join("testdata/cases/forced-36/forced-36.tar.zst");
    desk.ok(&format!("tar xf '{}'; etcdsnap save n2 first.db", case.display()))?;
    let [out, log] = ["s.db", "access.log"].map(|name| dir.join(name).display().to_string());
    let serving = Serving::start(
        &dir.join("first.db"),
        &["--scratch", "--save", &out, "--access-log", &log],
    )?;
    let namespace = r#"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"default"}}"#;
    let secret = |data| {
        format!(
            r#"{{"apiVersion":"v1","kind":"Secret","metadata":{{"name":"db","creationTimestamp":"2026-12-01T00:00:00Z"}},"data":{{"a":"{data}"}}}}"#
        )
    };
    let secrets = keys.iter().flat_map(|key| [(*key, secret("b2xk")), (*key, secret(SECRET))]);
    for (key, value) in
        [("/registry/namespaces/default", namespace.to_owned())].into_iter().chain(secrets)
    {
        let ran = ask(Line::V36, &serving.url, &["put", key, &value])?;
        ensure!(ran.code == Some(0), "{ran}");
    }
    serving.stop(Signal::TERM)?;
    Ok(desk)
}

fn hostile_names(dir: &Path) -> Result<()> {
    let keys = [
        "/registry/secrets/../..",
        "/registry/secrets/../../../../x",
        "/registry/../../x",
        "/registry/secrets/a//x",
    ];
    let desk = store(dir, &keys)?;
    desk.ok("mkdir -p a/b/c; cp s.db ..Zx; gzip ..Zx; LC_ALL=C sed '1s|\\.\\.Zx|../x|' ..Zx.gz > named.gz")?;
    let before = names(dir)?;
    desk.expect("etcdsnap kube export s.db a/b/c/out", 1, &["2 objects are omitted"])?;
    desk.expect("ls a/b/c/out/namespaces", 0, &["%2E."])?;
    desk.expect(
        "etcdsnap restore s.db --all-members a/b/c/all --initial-cluster ../x=http://a:1",
        2,
        &["../x"],
    )?;
    desk.ok("cd a/b; TMPDIR=. etcdsnap convert ../../named.gz c/out/s.db")?;
    let left = desk.ok("rm -r a/b/c/out; find a")?;
    ensure!(left == "a\na/b\na/b/c\n" && names(dir)? == before, "{left}");
    Ok(())
}

/// Runs `script`, and returns its exit code and whether it prints `secret`: as it is, in hex or in base64.
fn shows(desk: &Desk, script: &str, secret: &str) -> Result<(i32, bool)> {
    let ran = desk.run(script)?;
    let said = (ran.stdout_text() + &ran.stderr_text()).to_lowercase();
    ensure!(!said.contains("usage:"), "{ran}");
    let base64 =
        (0..3).map(|skip| STANDARD.encode(&secret[skip..][..(secret.len() - skip) / 3 * 3]));
    let is_shown = base64
        .chain([secret.to_owned(), hex::encode(secret)])
        .any(|form| said.contains(&form.to_lowercase()));
    Ok((ran.code.context("it was killed")?, is_shown))
}

fn values(dir: &Path) -> Result<()> {
    let desk = store(dir, &[KEY])?;
    let revision = desk.json("status s.db")?["revision"].as_i64().context("a revision")?;
    let changes = [
        "kube history s.db -A".to_owned(),
        "kube audit s.db".to_owned(),
        format!("kube diff s.db --from {}", revision - 1),
    ];
    let history = format!("history s.db {KEY} -w json");
    let mut requests = vec![
        ("keys s.db", "-w json"),
        ("log s.db", "-w json --values"),
        ("log s.db -w json", "--values"),
        (&history, "--values"),
        ("diff first.db s.db -w json", "--values"),
        ("kube get s.db secrets -A", "-o yaml"),
    ];
    requests.extend(changes.iter().map(|words| (words.as_str(), "--show-secrets")));
    for (words, flag) in requests {
        ensure!(
            matches!(shows(&desk, &format!("etcdsnap {words}"), SECRET)?, (0 | 1, false)),
            "{words}"
        );
        ensure!(shows(&desk, &format!("etcdsnap {words} {flag}"), SECRET)?.1, "{words} {flag}");
    }
    ensure!(
        shows(&desk, "cat access.log; etcdsnap redact s.db r.db; cat r.db", SECRET)? == (0, false)
    );

    // In one copy the Secret's records cannot be decoded, and in the other its JSON. Neither has a digest.
    let whole = fs::read(dir.join("s.db"))?;
    for (name, mark) in [("record.db", KEY), ("object.db", SECRET)] {
        let mut bytes = whole[..whole.len() - 32].to_vec();
        (0..whole.len())
            .filter(|at| whole[*at..].starts_with(mark.as_bytes()))
            .for_each(|at| bytes[at - 2] = 0x0f);
        fs::write(dir.join(name), bytes)?;
    }
    desk.expect("etcdsnap verify record.db", 1, &[])?;
    desk.expect("etcdsnap kube get object.db secrets -A -o yaml", 1, &[])?;
    for words in [
        "doctor",
        "verify",
        "info",
        "top",
        "kube audit",
        "kube certs",
        "kube check",
        "salvage --output x --dry-run",
        "report -o $file.html",
    ] {
        let script = format!(
            "for file in s record object; do for format in simple json; do etcdsnap {words} $file.db -w $format || true; done; done"
        );
        ensure!(!shows(&desk, &script, SECRET)?.1, "{words} shows a value");
    }
    ensure!(shows(&desk, "cat s.html record.html object.html", SECRET)? == (0, false));
    Ok(())
}

fn credentials(dir: &Path) -> Result<()> {
    let mut desk = store(dir, &[])?;
    desk.variables.push(("S", SECRET.to_owned()));
    desk.ok("age-keygen -o key; etcdsnap save s.db s.age --encrypt $(age-keygen -y key)")?;
    let configuration = |keys: &str| {
        format!(
            "echo \"{{kind: EncryptionConfiguration, apiVersion: apiserver.config.k8s.io/v1, \
         resources: [{{resources: [secrets], providers: [{{aescbc: {{keys: {keys}}}}}]}}]}}\" > c
        etcdsnap kube get s.db secrets --encryption-config c"
        )
    };
    let malformed = [
        "[{name: a, secret: $S}]",
        "[{name: a, secret: $S%}]",
        "[{name: a, secret: '$S}]",
        "[{name: a, secret:$S}]",
        "[$S]",
        "$S",
    ];
    let others = [
        "etcdsnap save --endpoints 127.0.0.1:1 --dial-timeout 10ms --user root:$S o",
        "ETCDCTL_PASSWORD=$S etcdsnap save --endpoints 127.0.0.1:1 --dial-timeout 10ms --user root o",
        "ETCDCTL_USER=root:$S etcdsnap save --endpoints 127.0.0.1:1 --dial-timeout 10ms --user root:$S o",
        "ETCDSNAP_PASSPHRASE=$S etcdsnap status s.age",
        "echo AGE-SECRET-KEY-1$S > k; etcdsnap status s.age --identity k",
        "echo AGE-SECRET-KEY-1$S > k; etcdsnap save s.db o --encrypt k",
        "etcdsnap save s.db o --encrypt AGE-SECRET-KEY-1$S",
        "etcdsnap status s.age --identity AGE-SECRET-KEY-1$S",
        "etcdsnap status s.age --identity age-secret-key-1$S",
        "etcdsnap status AGE-SECRET-KEY-1$S",
        "etcdsnap status s.db --threads=AGE-SECRET-KEY-1$S",
        "etcdsnap save s.db o --passphrase $S",
        "etcdsnap save s.db o --passphrase=$S",
        "etcdsnap save --endpoints http://root:$S,a@127.0.0.1:1 o",
        "etcdsnap get n2/member/wal AGE-SECRET-KEY-1$S",
        "etcdsnap get n2/member/wal \"AGE-SECRET-KEY-1$S'\"",
        "etcdsnap get n2/member/wal \"https://root:'$S@host\"",
        "etcdsnap status ftp://root:$S@host/x",
    ];
    ensure!(
        shows(&desk, "etcdsnap save n2/member/wal age-secret-key-1.db", "key-1.db")? == (2, true)
    );
    let mut wrong = Vec::new();
    for script in malformed.map(configuration).into_iter().chain(others.map(str::to_owned)) {
        if shows(&desk, &script, SECRET)? != (2, false) {
            wrong.push(desk.run(&script)?.to_string());
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let help = "ETCDCTL_PASSWORD=$S ETCDCTL_USER=root:$S ETCDSNAP_PASSPHRASE=$S etcdsnap save --help | grep -v Usage:";
    ensure!(shows(&desk, help, SECRET)? == (0, false), "the help shows a variable");
    Ok(())
}

fn hashes(dir: &Path) -> Result<()> {
    let desk = Desk::new(&Fixture::unpack("authon-36", dir)?.root);
    let found = desk.ok("LC_ALL=C grep -ao '[$]2a[$].\\{56\\}' snapshot.db")?;
    let hash = found.lines().next().context("no hash")?;
    let quiet = "for name in auth info wal; do etcdsnap $name data -w json; done; etcdsnap report snapshot.db -o r.html; cat r.html";
    ensure!(shows(&desk, quiet, hash)? == (0, false));
    ensure!(shows(&desk, "etcdsnap wal data -w json --show-passwords", hash)? == (0, true));
    Ok(())
}
