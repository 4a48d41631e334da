//! All calls of `etcdsnap` in this suite, so that a change of its command line only affects this file.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use crate::support::{
    facts::{self, Content, MemberFact},
    gateway::{int, list, text},
    peers::HashKv,
    restore_flags::RestoreFlags,
    run::{Ran, run},
};

/// Reads only the db of a data dir, like the other tools.
pub const NO_WAL: &str = "--no-wal";

/// The output of `status -w json`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    pub hash: u32,
    pub revision: i64,
    /// Number of live keys, as in 3.6 and later.
    pub total_key: u64,
    pub total_size: u64,
    pub version: String,
    /// Number of pairs in all buckets, which 3.5 calls totalKey.
    pub entries: u64,
    /// −1 if the history was never compacted.
    pub compact_revision: i64,
    pub kind: String,
}

/// A line of `verify -w json`.
#[derive(Clone, Debug, Deserialize)]
pub struct Verified {
    pub path: String,
    pub sound: bool,
    pub checks: Vec<Check>,
    pub findings: Vec<Finding>,
}

/// A check that `verify` made.
#[derive(Clone, Debug, Deserialize)]
pub struct Check {
    pub name: String,
    pub sound: bool,
    pub detail: String,
}

/// A finding.
#[derive(Clone, Debug, Deserialize)]
pub struct Finding {
    pub severity: String,
    pub code: String,
    #[serde(rename = "where")]
    pub place: String,
    pub message: String,
}

/// Creates a command for the program, without arguments.
pub fn command() -> Command {
    let built = || OsString::from(env!("CARGO_BIN_EXE_etcdsnap"));
    let mut command = Command::new(std::env::var_os("ETCDSNAP_PROGRAM").unwrap_or_else(built));
    crate::support::declared::confine(&mut command).stdin(Stdio::null());
    command
}

/// Runs `etcdsnap`, and checks what every command guarantees: exit code 0, 1 or 2, no signal or panic, and a message
/// on stderr or stdout if the code is not 0.
pub fn etcdsnap(args: &[impl AsRef<OsStr>]) -> Result<Ran> {
    promised(run(command().args(args))?)
}

fn promised(ran: Ran) -> Result<Ran> {
    ensure!(matches!(ran.code, Some(0..=2)), "not one of the exit codes 0, 1, 2: {ran}");
    let said = ran.stderr_text();
    ensure!(!said.contains("panicked at"), "a panic: {ran}");
    let silent = said.trim().is_empty() && ran.stdout_text().trim().is_empty();
    ensure!(ran.code == Some(0) || !silent, "no word about what went wrong: {ran}");
    Ok(ran)
}

/// Like [`etcdsnap`], but fails if the exit code is not 0.
pub fn succeed(args: &[impl AsRef<OsStr>]) -> Result<Ran> {
    let ran = etcdsnap(args)?;
    ensure!(ran.code == Some(0), "{ran}");
    Ok(ran)
}

/// Combines several words and one path, in the given order.
pub fn words<'a>(words: &[&'a str], path: &'a Path, more: &[&'a str]) -> Vec<&'a OsStr> {
    let before = words.iter().map(|word| OsStr::new(*word));
    before.chain([path.as_os_str()]).chain(more.iter().map(|word| OsStr::new(*word))).collect()
}

pub fn status(path: &Path, more: &[&str]) -> Result<Status> {
    let ran = succeed(&[words(&["status", "-w", "json"], path, more)].concat())?;
    serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))
}

/// Runs `members -w json` and returns the members in the database.
pub fn members(path: &Path, more: &[&str]) -> Result<Vec<MemberFact>> {
    let ran = succeed(&words(&["members", "-w", "json"], path, more))?;
    let answer: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    let member = |member: &Value| -> Result<MemberFact> {
        let id = text(&member["id"]);
        Ok(MemberFact {
            id: u64::from_str_radix(&id, 16).with_context(|| format!("{id:?} as an id"))?,
            name: text(&member["name"]),
            peer_urls: list(&member["peerURLs"]).iter().map(text).collect(),
            is_learner: member["isLearner"] == Value::Bool(true),
        })
    };
    list(&answer["members"]).iter().map(member).collect()
}

/// Returns the member id from `info -w json`.
pub fn own_id(path: &Path) -> Result<u64> {
    let ran = succeed(&words(&["info", "-w", "json"], path, &[]))?;
    let answer: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    u64::from_str_radix(&text(&answer["memberId"]), 16).with_context(|| format!("{ran}"))
}

/// Returns the codes of the findings in `doctor -w json`.
pub fn diagnosed(path: &Path) -> Result<Vec<String>> {
    let ran = etcdsnap(&words(&["doctor", "-w", "json"], path, &[]))?;
    let answer: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    Ok(list(&answer["findings"]).iter().map(|finding| text(&finding["code"])).collect())
}

/// Returns whether `id` is a member, and whether it was removed, from `members -w json`.
pub fn standing(path: &Path, id: u64) -> Result<(bool, bool)> {
    let ran = succeed(&words(&["members", "-w", "json"], path, &[]))?;
    let answer: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    let hex = format!("{id:x}");
    let is_member = list(&answer["members"]).iter().any(|member| member["id"] == hex.as_str());
    let is_removed = list(&answer["removed"]).iter().any(|removed| *removed == hex.as_str());
    Ok((is_member, is_removed))
}

/// Combines the output of `keys`, `leases`, `auth` and `alarms`.
pub fn content(path: &Path, more: &[&str]) -> Result<Content> {
    let ask = |command: &str| -> Result<Value> {
        let ran = succeed(&words(&[command, "-w", "json"], path, more))?;
        serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))
    };
    let hex = |value: &Value| -> Result<u64> {
        let id = text(value);
        u64::from_str_radix(&id, 16).with_context(|| format!("{id:?} as an id"))
    };
    let (keys, leases, auth, alarms) = (ask("keys")?, ask("leases")?, ask("auth")?, ask("alarms")?);
    let lease = |lease: &Value| -> Result<(i64, (i64, Vec<String>))> {
        let mut keys: Vec<String> =
            list(&lease["keys"]).iter().map(|key| text(&key["keyBase64"])).collect();
        keys.sort();
        Ok((hex(&lease["id"])?.cast_signed(), (int(&lease["ttl"])?, keys)))
    };
    let user = |user: &Value| {
        let mut roles: Vec<String> = list(&user["roles"]).iter().map(text).collect();
        roles.sort();
        (text(&user["name"]), roles)
    };
    let role = |role: &Value| {
        let permissions = list(&role["permissions"])
            .iter()
            .map(|one| (text(&one["type"]), text(&one["keyBase64"]), text(&one["rangeEndBase64"])));
        (text(&role["name"]), permissions.filter(|(_, key, _)| !key.is_empty()).collect())
    };
    let alarm = |alarm: &Value| -> Result<(u64, String)> {
        Ok((hex(&alarm["memberId"])?, text(&alarm["alarm"])))
    };
    let mut alarms = list(&alarms["alarms"]).iter().map(alarm).collect::<Result<Vec<_>>>()?;
    alarms.sort();
    Ok(Content {
        revision: int(&keys["header"]["revision"])?,
        keys: list(&keys["kvs"]).iter().map(facts::kv).collect::<Result<_>>()?,
        leases: list(&leases["leases"]).iter().map(lease).collect::<Result<_>>()?,
        users: list(&auth["users"]).iter().map(user).collect(),
        roles: list(&auth["roles"]).iter().map(role).collect(),
        alarms,
    })
}

/// Returns HashKV at `revision`. 0 means the latest, and omits the flag.
pub fn hashkv(path: &Path, revision: i64, more: &[&str]) -> Result<HashKv> {
    let revision_text = revision.to_string();
    let mut args = words(&["hashkv", "-w", "json"], path, more);
    if revision != 0 {
        args.extend([OsStr::new("--rev"), OsStr::new(&revision_text)]);
    }
    let ran = succeed(&args)?;
    serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))
}

/// Returns the latest HashKV of a member whose last WAL segment is shorter than etcd allocates it. Such a file may be an
/// incomplete copy, so the answer must have exit code 1 and say so.
pub fn hashkv_of_cut_wal(path: &Path) -> Result<HashKv> {
    let ran = etcdsnap(&words(&["hashkv", "-w", "json"], path, &[]))?;
    ensure!(ran.code == Some(1) && ran.stderr_text().contains("[torn-wal]"), "{ran}");
    serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))
}

/// Runs `save --data-dir FROM OUT`. `from` may be a data dir or a db file.
pub fn save(from: &Path, out: &Path, more: &[&str]) -> Result<Ran> {
    etcdsnap(&save_args(from, out, more))
}

pub fn save_args<'a>(from: &'a Path, out: &'a Path, more: &[&'a str]) -> Vec<&'a OsStr> {
    let mut args = words(&["save", "--data-dir"], from, &[]);
    args.push(out.as_os_str());
    args.extend(more.iter().map(|word| OsStr::new(*word)));
    args
}

/// Runs `restore PATH` with etcdutl's flags.
pub fn restore(path: &Path, flags: &RestoreFlags, more: &[&str]) -> Result<Ran> {
    promised(run(&mut restore_command(path, flags, more))?)
}

pub fn restore_command(path: &Path, flags: &RestoreFlags, more: &[&str]) -> Command {
    let mut command = command();
    command.arg("restore").arg(path).args(flags.args()).args(more);
    // With a token, the tests expect etcdutl's result, which has no bump.
    let chooses_bump = |word: &&str| {
        ["--bump-revision", "--rev", "--at", "--before"].iter().any(|it| word.starts_with(it))
    };
    if !flags.token.is_empty() && flags.bump.is_none() && !more.iter().any(chooses_bump) {
        command.arg("--bump-revision=0");
    }
    command
}

/// Like [`restore`] with `-w json`. Fails if the exit code is not 0, and returns the output.
pub fn restored(path: &Path, flags: &RestoreFlags, more: &[&str]) -> Result<Value> {
    let ran = restore(path, flags, &[more, &["-w", "json"]].concat())?;
    ensure!(ran.code == Some(0), "{ran}");
    serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))
}

/// Runs `compact PATH OUT -w json`, which must succeed.
pub fn compact(path: &Path, out: &Path, more: &[&str]) -> Result<Value> {
    let mut args = words(&["compact", "-w", "json"], path, &[]);
    args.push(out.as_os_str());
    args.extend(more.iter().map(|word| OsStr::new(*word)));
    let ran = succeed(&args)?;
    serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))
}

/// Runs `verify -w json` with one path.
pub fn verify(path: &Path, more: &[&str]) -> Result<(Ran, Verified)> {
    let ran = etcdsnap(&words(&["verify", "-w", "json"], path, more))?;
    let verified: Verified =
        serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    ensure!(Path::new(&verified.path) == path, "the report is about {:?}", verified.path);
    Ok((ran, verified))
}
