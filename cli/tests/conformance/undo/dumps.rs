//! Puts back the keys of JSON dumps that real releases of etcdctl have printed.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{put, serve};
use crate::support::{
    api_server::case,
    facts::keys_at,
    gateway::{Gateway, key},
    markdown::repository,
    peers::{Line, Needs, programs},
    server::Member,
    suite::Suite,
    workdir::Desk,
};

const PUT_BACK: &str = "etcdsnap put-back dump.json --prefix '' $E";
const LEASE: i64 = 7_587_869_753_155_676_421;
/// What jq 1.6 prints for it.
const ROUNDED_LEASE: i64 = 7_587_869_753_155_676_000;

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("dumps::binary_keys_and_values_survive_etcdctl_{}", line.tag());
        suite.add(name, Needs::lines(&[line]), move |dir| survive(line, dir));
    }
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["zstd"]);
    suite.add("dumps::a_faulty_dump_writes_nothing_wrong", needs(), faulty);
    suite.add("dumps::the_findings_of_our_own_dump_are_repeated", needs(), findings);
    suite.add("dumps::a_wal_gives_only_its_proven_conditional_puts", needs(), conditional);
}

fn filled_server(line: Line, desk: &mut Desk) -> Result<Member> {
    let member = serve(line, desk, &[])?;
    desk.variables.push(("CTL", programs(line)?.etcdctl.display().to_string()));

    let gateway = member.gateway();
    let bytes = key(&Vec::from_iter(0..=255));
    gateway.call("lease/grant", &json!({"ID": LEASE.to_string(), "TTL": 9000}))?;
    gateway.call("kv/put", &json!({"key": bytes, "value": bytes}))?;
    gateway.call(
        "kv/put",
        &json!({"key": key(b"leased"), "value": bytes, "lease": LEASE.to_string()}),
    )?;
    put(&gateway, "empty", "")?;
    Ok(member)
}

fn dump(desk: &Desk, flags: &str) -> Result<String> {
    desk.ok(&format!("\"$CTL\" $E get '' --prefix -w json {flags}"))
}

/// Returns the keys with their values and leases.
fn delete_all(gateway: &Gateway) -> Result<Vec<Value>> {
    let (_, keys) = keys_at(gateway, 0)?;
    gateway.call("kv/deleterange", &json!({"key": key(b"\0"), "range_end": key(b"\0")}))?;
    Ok(keys.into_iter().map(|kv| json!([kv.key, kv.value, kv.lease])).collect())
}

fn survive(line: Line, dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = filled_server(line, &mut desk)?;
    let plain = dump(&desk, "")?;
    let own = desk.ok("etcdsnap save $E b.db >&2; etcdsnap get b.db '' --prefix -w json")?;
    let for_windows = format!("\u{feff}{:#}\n", plain.parse::<Value>()?).replace('\n', "\r\n");
    let utf16 = Vec::from_iter(for_windows.encode_utf16().flat_map(u16::to_le_bytes));
    let wanted = delete_all(&member.gateway())?;

    for file in [plain.into(), own.into(), for_windows.into(), utf16] {
        fs::write(dir.join("dump.json"), file)?;
        desk.expect(PUT_BACK, 0, &["3 created"])?;
        ensure!(delete_all(&member.gateway())? == wanted);
    }
    desk.expect("cat dump.json | etcdsnap put-back - --prefix le $E", 0, &["1 created"]).map(drop)
}

fn faulty(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = filled_server(Line::V36, &mut desk)?;
    let gateway = member.gateway();
    let [whole, limited, keys_only] =
        ["", "--limit=1", "--keys-only"].map(|flags| dump(&desk, flags));
    let whole = whole?;
    delete_all(&gateway)?;

    for (file, why) in [
        (whole[..whole.len() - 20].to_owned(), "truncated"),
        (whole.repeat(2), "several JSON documents"),
        (whole.clone() + "\nDone", "malformed at line"),
        (whole.replace(&key(b"leased"), "leased!"), "item 3"),
        (whole.replace(&key(b"leased"), &key(b"empty")), "two versions"),
        (keys_only?, "--allow-empty-values"),
    ] {
        fs::write(dir.join("dump.json"), file)?;
        desk.expect(PUT_BACK, 2, &["nothing was written", why])?;
        ensure!(delete_all(&gateway)?.is_empty(), "{why}");
    }
    desk.expect(&format!("{PUT_BACK} --allow-empty-values --dry-run"), 0, &["3 created"])?;

    fs::write(dir.join("dump.json"), limited?)?;
    desk.expect(&format!("{PUT_BACK} -q"), 1, &["cut by a limit", "1 of the 3", "1 created"])?;

    // The rounded ID is that of another lease.
    gateway.call("lease/grant", &json!({"ID": ROUNDED_LEASE.to_string(), "TTL": 9000}))?;
    fs::write(
        dir.join("dump.json"),
        whole.replace(&LEASE.to_string(), &ROUNDED_LEASE.to_string()),
    )?;
    desk.expect(PUT_BACK, 1, &["skipped leased (the lease ID looks rounded"])?;
    desk.expect(&format!("{PUT_BACK} --detach-leases"), 0, &["leased (without its lease)"])
        .map(drop)
}

fn findings(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    desk.ok(&format!(
        "tar xf {:?}",
        repository().join("testdata/cases/wrong-client-named/member.tar.zst")
    ))?;
    desk.ok(
        "mv data old; dd if=/dev/zero of=old/member/snap/db bs=4096 seek=40 count=1 conv=notrunc",
    )?;
    desk.expect(
        "etcdsnap get old /registry/configmaps/shop/payments --salvage -w json > dump.json",
        1,
        &[],
    )?;
    let _member = serve(Line::V36, &mut desk, &[])?;

    desk.expect(PUT_BACK, 2, &["Kubernetes object"])?;
    let words = ["when the dump was made: page 40", "1 created"];
    desk.expect(&format!("{PUT_BACK} --bypass-api-server"), 1, &words).map(drop)
}

fn conditional(dir: &Path) -> Result<()> {
    let mut desk = case("repeated-create-called-applied", dir)?;
    desk.ok("mv data old; etcdsnap save old b.db; etcdsnap restore b.db --data-dir data")?;
    let member = serve(Line::V36, &mut desk, &[])?;
    let gateway = member.gateway();
    put(&gateway, "/a", "first")?;
    for value in ["second", "refused"] {
        let is_first = json!({"key": key(b"/a"), "target": "VALUE", "value": key(b"first")});
        let put = json!({"request_put": {"key": key(b"/a"), "value": key(value.as_bytes())}});
        gateway.call("kv/txn", &json!({"compare": [is_first], "success": [put]}))?;
    }
    member.sigterm()?;
    desk.ok("mv data restored")?;
    let member = serve(Line::V36, &mut desk, &[])?;

    let failed = desk.run("etcdsnap put-back old --from-wal --prefix /config/ $E")?;
    ensure!(failed.code != Some(0), "{failed}");
    desk.ok("etcdsnap put-back restored --from-wal --prefix /a $E")?;
    ensure!(delete_all(&member.gateway())? == [json!([key(b"/a"), key(b"second"), 0])]);
    Ok(())
}
