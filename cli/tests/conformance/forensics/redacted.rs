//! Redacts files of real servers. The test puts secrets everywhere a server stores data, and the copy must not
//! contain any of them.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::snapshot::Digest;
use fastrand::Rng;
use serde_json::{Value, json};

use crate::support::{
    dataset::{loaded, seed},
    gateway::{Gateway, int, key},
    ours,
    peers::{self, Line, Needs},
    restore_flags::RestoreFlags,
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

/// A copy must not contain this many consecutive bytes of a secret.
const WINDOW: usize = 8;

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("redacted::no_secret_of_a_{}_server_is_in_the_copy", line.tag()),
            Needs::lines(&[line]).and_bbolt(),
            move |dir| no_secret_stays(line, dir),
        );
    }
    suite.add(
        "redacted::a_server_boots_from_the_copy_and_has_every_key",
        Needs::lines(&[Line::V36]).and_bbolt(),
        a_server_boots,
    );
    suite.add(
        "redacted::keys_and_names_are_replaced_by_default",
        Needs::lines(&[Line::V36]).and_bbolt(),
        no_name_stays,
    );
}

/// Unique texts, and all parts of them with this length.
struct Secrets {
    rng: Rng,
    windows: HashSet<[u8; WINDOW]>,
}

impl Secrets {
    fn next(&mut self, len: usize) -> Vec<u8> {
        let secret: Vec<u8> =
            std::iter::repeat_with(|| self.rng.alphanumeric() as u8).take(len).collect();
        self.windows.extend(
            secret.windows(WINDOW).filter_map(|window| <[u8; WINDOW]>::try_from(window).ok()),
        );
        secret
    }

    /// Returns how many parts of secrets are in `bytes`.
    fn in_bytes(&self, bytes: &[u8]) -> usize {
        bytes
            .windows(WINDOW)
            .filter(|window| {
                <[u8; WINDOW]>::try_from(*window).is_ok_and(|window| self.windows.contains(&window))
            })
            .count()
    }
}

fn put(gateway: &Gateway, name: &str, value: &[u8]) -> Result<i64> {
    let body = json!({"key": key(name.as_bytes()), "value": key(value)});
    int(&gateway.call("kv/put", &body)?["header"]["revision"])
}

fn no_secret_stays(line: Line, dir: &Path) -> Result<()> {
    let live = dir.join("live");
    let member = Member::start(Spec::single(line, &live, &free_url()?))?;
    let gateway = member.gateway();
    let mut secrets = Secrets { rng: Rng::with_seed(seed() ^ 0x5ec2e7), windows: HashSet::new() };
    // Small values share pages, and large ones extend over several. Most are overwritten, or deleted and compacted.
    let mut revision = 0;
    for round in 0..3 {
        for number in 0..60 {
            let len = secrets.rng.usize(8..if number % 10 == 0 { 20_000 } else { 400 });
            let secret = secrets.next(len);
            revision =
                put(&gateway, &format!("/registry/secrets/ns-{}/s-{number}", number % 4), &secret)?;
        }
        for number in (round..60).step_by(3) {
            let name = format!("/registry/secrets/ns-{}/s-{number}", number % 4);
            gateway.call("kv/deleterange", &json!({"key": key(name.as_bytes())}))?;
        }
        gateway
            .call("kv/compaction", &json!({"revision": revision.to_string(), "physical": true}))?;
    }
    for name in ["root", "alice"] {
        let password = String::from_utf8(secrets.next(20))?;
        gateway.call("auth/user/add", &json!({"name": name, "password": password}))?;
    }
    member.wait_until_idle(&gateway)?;
    let snapshot = dir.join("snapshot.db");
    let args = ["snapshot".as_ref(), "save".as_ref(), snapshot.as_os_str()];
    peers::etcdctl(line, &member.client_url, None, &args)?;
    member.sigkill()?;
    for (name, path) in [("snapshot", snapshot), ("db", live.join("member/snap/db"))] {
        let bytes = fs::read(&path)?;
        let hashes: Vec<&[u8]> = hashes(&bytes);
        let planted = secrets.in_bytes(&bytes);
        let copy = dir.join(format!("{name}.copy"));
        let said = redact(&path, &copy, &[])?;
        ensure!(said["sameFindings"] == true, "{name}: {said}");
        let copied = fs::read(&copy)?;
        ensure!(
            planted > 5_000 && hashes.len() >= 2,
            "{name}: {planted} planted, {} hashes",
            hashes.len()
        );
        let left = secrets.in_bytes(&copied);
        ensure!(left == 0, "{name}: {left} of {planted} windows are still there");
        for hash in hashes {
            let there =
                hash.windows(WINDOW).find(|part| copied.windows(WINDOW).any(|at| at == *part));
            ensure!(
                there.is_none_or(|part| part.starts_with(b"$2a$04$")),
                "{name}: a password's hash"
            );
        }
        peers::bbolt_check(&copy)?;
        // These were deleted and compacted but must still be in the file. Otherwise the test would prove nothing.
        let values = kvs(&path)?;
        let shown: usize = values.iter().map(|value| value.len()).sum();
        ensure!(planted > shown, "{name}: {planted} windows, {shown} bytes of live values");
        if name == "snapshot" {
            let (database, trailer) = copied.split_at(copied.len() - 32);
            ensure!(Digest::of(database).0 == trailer, "the copy's digest is wrong");
        }
    }
    Ok(())
}

fn no_name_stays(dir: &Path) -> Result<()> {
    let member = Member::start(Spec::single(Line::V36, &dir.join("live"), &free_url()?))?;
    let gateway = member.gateway();
    let deleted = "/reset-links/Rp8hY4nCd6JsE1";
    for name in ["/sessions/Zk3vQ9xLm2TbW7", "/users/jane.doe@example.com/role", deleted] {
        put(&gateway, name, b"user=7")?;
    }
    gateway.call("kv/deleterange", &json!({"key": key(deleted.as_bytes())}))?;

    // These users need several pages, so their names are also in a branch page.
    let users = (0..60).map(|number| format!("{number}-john.smith@example.org"));
    let users = Vec::from_iter(users.chain(["root".to_owned(), "former-employee".to_owned()]));
    for role in ["root", "payroll-team"] {
        gateway.call("auth/role/add", &json!({"name": role}))?;
    }
    let range = json!({"key": key(b"/salaries/"), "range_end": key(b"/salaries0")});
    gateway.call("auth/role/grant", &json!({"name": "payroll-team", "perm": range}))?;
    for user in &users {
        gateway.call("auth/user/add", &json!({"name": user, "password": "password"}))?;
        let role = if user == "root" { "root" } else { "payroll-team" };
        gateway.call("auth/user/grant", &json!({"user": user, "role": role}))?;
    }
    member.wait_until_idle(&gateway)?;
    gateway.call("auth/user/delete", &json!({"name": "former-employee"}))?;
    let snapshot = dir.join("snapshot.db");
    let args = ["snapshot".as_ref(), "save".as_ref(), snapshot.as_os_str()];
    peers::etcdctl(Line::V36, &member.client_url, None, &args)?;
    member.sigkill()?;

    let copy = dir.join("copy.db");
    for (flags, is_kept) in [(["--keep-keys"].as_slice(), true), (&[], false)] {
        let said = redact(&snapshot, &copy, flags)?;
        ensure!(said["sameFindings"] == true, "{said}");
        ensure!(said["keys"] == if is_kept { "kept" } else { "replaced" }, "{said}");
        let text = String::from_utf8_lossy(&fs::read(&copy)?).into_owned();
        for name in
            ["Zk3vQ9xL", "jane.doe", "Rp8hY4nC", "john.smith", "former-", "payroll", "salaries"]
        {
            ensure!(text.contains(name) == is_kept, "{flags:?}: {name}");
        }
    }

    peers::bbolt_check(&copy)?;
    let desk = Desk::new(dir);
    ensure!(desk.json("keys copy.db --count-only")?["count"] == 2, "the copy lacks a key");
    let auth = desk.json("auth copy.db")?;
    let users = auth["users"].as_array().context("no users")?;
    let roles = auth["roles"].as_array().context("no roles")?;
    let has_own_role = |user: &Value| {
        let role = &user["roles"][0];
        roles.iter().any(|it| it["name"] == *role) && (user["name"] == "root") == (role == "root")
    };
    ensure!(users.len() == 61 && users.iter().all(has_own_role), "{auth}");
    ensure!(users.iter().any(|user| user["name"] == "root"), "{auth}");
    Ok(())
}

/// Returns the bcrypt hashes in `bytes`.
fn hashes(bytes: &[u8]) -> Vec<&[u8]> {
    let starts =
        (0..bytes.len().saturating_sub(60)).filter(|at| bytes[*at..].starts_with(b"$2a$04$"));
    starts.map(|at| &bytes[at..at + 60]).collect()
}

fn kvs(path: &Path) -> Result<Vec<Vec<u8>>> {
    use base64::Engine as _;
    let ran = ours::succeed(&ours::words(&["keys", "-w", "json"], path, &[]))?;
    let said: Value = serde_json::from_str(&ran.stdout_text())?;
    let values =
        said["kvs"].as_array().context("kvs")?.iter().filter_map(|kv| kv["value"].as_str());
    values.map(|text| Ok(base64::engine::general_purpose::STANDARD.decode(text)?)).collect()
}

fn redact(path: &Path, copy: &Path, more: &[&str]) -> Result<Value> {
    let mut args: Vec<PathBuf> = ["redact", "-w", "json"].iter().map(PathBuf::from).collect();
    args.extend([path.to_path_buf(), copy.to_path_buf()]);
    args.extend(more.iter().map(PathBuf::from));
    let ran = ours::succeed(&args)?;
    Ok(serde_json::from_str(&ran.stdout_text())?)
}

fn a_server_boots(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    for more in [[].as_slice(), &["--keep-keys"]] {
        let dir = dir.join(more.len().to_string());
        fs::create_dir(&dir)?;
        let copy = dir.join("copy.db");
        redact(&set.snapshot, &copy, more)?;
        let before = peers::status(Line::V36, &set.snapshot)?;
        let after = peers::status(Line::V36, &copy)?;
        let facts = |status: &peers::Status| (status.revision, status.total_key, status.total_size);
        ensure!(facts(&before) == facts(&after), "{before:?} {after:?}");
        let url = free_url()?;
        let flags = RestoreFlags::single(dir.join("data"), &url);
        let restored = ours::restore(&copy, &flags, &["--allow-redacted"])?;
        ensure!(restored.code == Some(0), "the copy is not restored");
        let mut spec = Spec::single(Line::V36, &dir.join("data"), &url);
        spec.name = crate::support::boot::spec(Line::V36, &flags).name;
        spec.initial_cluster = format!("{}={url}", spec.name);
        let member = Member::start(spec)?;
        let all = json!({"key": key(b"\0"), "range_end": key(b"\0"), "count_only": true});
        let counted = int(&member.gateway().call("kv/range", &all)?["count"])?;
        ensure!(counted == after.total_key as i64, "{counted} of {} keys", after.total_key);
        member.sigkill()?;
    }
    Ok(())
}
