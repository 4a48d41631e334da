//! Up to 3.6, a server applies some requests differently when it replays them after a crash.
//!
//! Guards against calling such a member damaged, and against real damage that hides behind these requests.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    dataset::seed,
    gateway::{Reply, key},
    kill_under_load::LAZY,
    peers::{ETCD_3_5_35, Line, Needs},
    server::{Member, Spec, free_url},
    suite::{Suite, is_long},
    workdir::Desk,
};

/// What happens to a member, in the words of [`live`]. Without `stop`, a crash ends the story.
const STORIES: [(&str, &str); 6] = [
    ("a_later_put_looks_like_a_refused_one", "txn same put txn txn same save put"),
    (
        "a_compaction_hides_refused_requests",
        "txn put txn txn put txn put txn txn put compact txn put",
    ),
    (
        "crashes_accept_some_refused_requests",
        "txn txn txn put save txn put txn txn crash txn put txn save txn txn crash txn txn put txn txn again compact put",
    ),
    ("a_crash_ends_the_unchecked_time_of_an_alarm", "txn put auth alarm save delete"),
    ("an_alarm_alone_changes_the_replay", "put auth alarm save delete"),
    ("a_backup_is_taken_under_an_alarm", "put auth alarm save delete stop"),
];

pub fn trials(suite: &mut Suite) {
    for (name, story) in STORIES {
        let name = format!("divergent::no_damage_if_{name}");
        let needs = Needs::lines(&[Line::V35]).and_tools(older_release_for(story).as_slice());
        suite.add(name, needs, move |dir| is_healthy(story, dir));
    }
    if is_long() {
        suite.add(
            "divergent::no_damage_in_random_stories",
            Needs::lines(&[Line::V35]),
            random_stories,
        );
    }
}

/// The stories with an alarm need a release that then skips the permission check.
fn older_release_for(story: &str) -> Option<&'static str> {
    story.contains("alarm").then_some(ETCD_3_5_35)
}

fn random_stories(dir: &Path) -> Result<()> {
    let words = Vec::from_iter(
        "txn txn txn txn txn txn put put put same again delete save save crash compact".split(' '),
    );
    let (mut rng, mut failed) = (fastrand::Rng::with_seed(seed()), Vec::new());
    for _ in 0..40 {
        let story = Vec::from_iter((0..30).map(|_| words[rng.usize(..words.len())])).join(" ");
        // No revision can be compacted twice.
        let story = story.replace("compact", "put compact");
        let outcome = is_healthy(&story, tempfile::tempdir_in(dir)?.path());
        failed.extend(outcome.err().map(|error| format!("{story}: {error:#}")));
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

fn is_healthy(story: &str, dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    live(story, &desk)?;
    desk.ok("etcdsnap save data now.db; etcdsnap verify data; etcdsnap recover data backup.db --output new.db")?;
    desk.expect("sed -i 's/<first>/<other>/g' data/member/snap/db; etcdsnap verify data", 1, &[])?;
    Ok(())
}

fn live(story: &str, desk: &Desk) -> Result<()> {
    let spec = Spec::single(Line::V35, &desk.dir.join("data"), &free_url()?);
    let spec = Spec {
        extra: LAZY.map(Into::into).into(),
        older_release: older_release_for(story),
        ..spec
    };
    let mut member = Member::start(spec.clone())?;
    let put = |name: &str, value: &[u8]| json!({"key": key(name.as_bytes()), "value": key(value)});
    member.gateway().call("kv/put", &put("first", b"<first>"))?;
    for (at, word) in ["save"].into_iter().chain(story.split(' ')).enumerate() {
        let mut gateway = member.gateway();
        // Under an alarm, a running server does not ask who deletes.
        let is_root = word != "delete" && gateway.try_log_in("root", "secret")?;
        let call = |path: &str, body| gateway.call(path, &body).map(drop);
        match word {
            "put" => call("kv/put", put(&format!("k{at}"), b"v"))?,
            "same" => call("kv/put", put("t", b"txn"))?,
            "again" => call("kv/put", put("t", b"again"))?,
            "delete" => call("kv/deleterange", json!({"key": key(b"k"), "range_end": key(b"l")}))?,
            // Only a server with a waiting client executes the read, which fails.
            "txn" => {
                let read = json!({"request_range": {"key": key(b"t"), "revision": 1000}});
                let txn = json!({"success": [{"request_put": put("t", b"txn")}, read]});
                ensure!(matches!(gateway.send("kv/txn", &txn)?, Reply::Refused(_)));
            }
            "compact" => {
                let read = gateway.call("kv/range", &json!({"key": key(b"t")}))?;
                call(
                    "kv/compaction",
                    json!({"revision": read["header"]["revision"], "physical": true}),
                )?;
            }
            "auth" => {
                call("auth/user/add", json!({"name": "root", "password": "secret"}))?;
                call("auth/user/grant", json!({"user": "root", "role": "root"}))?;
                call("auth/enable", json!({}))?;
            }
            "alarm" => call(
                "maintenance/alarm",
                json!({"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"}),
            )?,
            // The server commits its db before it sends a snapshot.
            "save" => {
                let user = if is_root { "--user root:secret" } else { "" };
                desk.ok(&format!(
                    "etcdsnap save --endpoints {} {user} backup.db",
                    member.client_url
                ))?;
            }
            "crash" => {
                member.sigkill()?;
                member = Member::start(spec.clone())?;
            }
            "stop" => return member.sigterm().map(drop),
            _ => anyhow::bail!("no such step: {word}"),
        }
    }
    member.sigkill().map(drop)
}
