//! Lives the nights of the chapter "Undo a mistake" with its own commands.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::time::Time;
use serde_json::json;

use super::{Archiver, caught_up, eventually, put, serve};
use crate::support::{
    authority::Authority,
    facts::keys_at,
    gateway::key,
    markdown::{Page, ensure_shown},
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    serving::etcdctl,
    suite::Suite,
    workdir::Desk,
};

pub const CHAPTER: &str = "cli/docs/undo.md";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["zstd"]);
    suite.add("undo::a_prefix_comes_back_beside_a_writer", needs(), prefix);
    suite.add(
        "undo::the_archiver_works_with_tls_and_users",
        Needs::lines(&[Line::V36]).and_tools(&["openssl"]),
        guarded,
    );
}

/// The blocks for the archiver, a look, a prefix, a namespace, a change and a restore, with the test's paths.
pub(super) fn blocks() -> Result<[String; 6]> {
    let blocks = Page::read(CHAPTER)?.blocks("sh").into_iter();
    let own = [
        ("/backups/archive", "a"),
        ("/var/lib/etcd", "data"),
        ("--endpoints 127.0.0.1:2379", "$E"),
        ("/etc/kubernetes/encryption.yaml", "encryption.json"),
    ];
    let blocks =
        blocks.map(|body| own.iter().fold(body, |body, (theirs, own)| body.replace(theirs, own)));
    Vec::from_iter(blocks).try_into().ok().context("each block needs a test")
}

pub(super) fn start(desk: &Desk, block: &str) -> Result<Archiver> {
    Archiver::start(desk, block.trim().strip_prefix("etcdsnap archive").context("a command")?)
}

pub(super) fn at(block: &str, time: Time) -> String {
    block.replace("'10 minutes ago'", &time.to_string())
}

fn prefix(dir: &Path) -> Result<()> {
    let (mut desk, [keep, look, back, _, _, restore]) = (Desk::new(dir), blocks()?);
    let member = serve(Line::V36, &mut desk, &[])?;
    let (gateway, archiver) = (member.gateway(), start(&desk, &keep)?);
    let name = |number| format!("/shop/cfg/{number:03}");
    (0..400).try_for_each(|number| put(&gateway, &name(number), "old").map(drop))?;
    let time = caught_up(&desk, "a")?;
    gateway.call("kv/deleterange", &json!({"key": key(b"/shop/"), "range_end": key(b"/shop0")}))?;
    gateway.call("kv/compaction", &json!({"revision": put(&gateway, &name(0), "new")?}))?;
    caught_up(&desk, "a")?;
    desk.expect(&look, 0, &[": OK", "delete", "undo: etcdsnap put-back"])?;
    let mut written = 1;
    let printed = std::thread::scope(|scope| {
        let putting = scope.spawn(|| desk.ok(&at(&back, time)));
        while written < 300 && !putting.is_finished() {
            put(&gateway, &name(written), "new")?;
            written += 1;
        }
        putting.join().expect("no panic")
    })?;
    ensure_shown(&Page::read(CHAPTER)?.blocks("text").concat(), &printed)?;
    let wanted = (0..400).map(|number| key(if number < written { b"new" } else { b"old" }));
    ensure!(keys_at(&gateway, 0)?.1.into_iter().map(|kv| kv.value).eq(wanted));
    desk.ok(&at(&restore, time))?;
    ensure!(desk.ok("etcdsnap get restored --prefix / --print-value-only")? == "old\n".repeat(400));
    archiver.stop().map(drop)
}

fn guarded(dir: &Path) -> Result<()> {
    let (desk, url) = (Desk::new(dir), free_url()?.replace("http:", "https:"));
    desk.ok("mkdir pki")?;
    Authority::new(dir)?.issue(&dir.join("pki"), &["127.0.0.1".to_owned()])?;
    let mut spec = Spec::single(Line::V36, &dir.join("data"), &free_url()?);
    for (flag, file) in [("cert", "server.crt"), ("key", "server.key"), ("trusted-ca", "ca.crt")] {
        spec.extra.push(format!("--{flag}-file={}/pki/{file}", dir.display()));
    }
    spec.extra.push("--client-cert-auth".to_owned());
    let _member = Member::spawn_at(spec, url.clone())?;
    let flags =
        format!("--endpoints={url} --cacert=pki/ca.crt --cert=pki/peer.crt --key=pki/peer.key");
    let program = etcdctl(Line::V36, &url)?.get_program().display().to_string();
    let ctl = |words: &str| desk.ok(&format!("{program} {flags} {words}"));
    eventually(|| ctl("put k open"))?;
    let archiver = Archiver::start(&desk, &format!("data a {flags} --keep 7d --base-every 1s"))?;
    archiver.says("stored a base")?;

    // The name in the certificate is the user.
    for user in ["root", "peer"] {
        ctl(&format!("user add {user}:secret"))?;
        ctl(&format!("user grant-role {user} root"))?;
    }
    for words in ["user add guest:secret", "auth enable", "put k guarded"] {
        ctl(words)?;
    }
    // The log has this write, and the server refuses it when it applies the entry.
    ensure!(ctl("--user guest:secret put k refused").is_err());
    let time = caught_up(&desk, "a")?;
    ctl("del k")?;
    caught_up(&desk, "a")?;
    let back = format!("etcdsnap put-back a --prefix k --before {time} {flags} --dial-timeout 30s");
    desk.expect(&format!("{back} --user guest:secret"), 2, &["permission denied"])?;
    desk.expect(&format!("{back} --user root:secret"), 0, &["1 created"])?;
    ensure!(ctl("get k")? == "k\nguarded\n");
    archiver.says("its HashKV matches the member's")?;
    ensure!(!archiver.stop()?.contains("a different HashKV"));
    desk.expect("etcdsnap auth a", 0, &["guest"]).map(drop)
}
