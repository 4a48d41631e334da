//! Searches values that are packed, hostile or deleted. Guards against "no match" for a text that the files still have.

use std::path::Path;

use anyhow::{Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::{finds, serve};
use crate::support::{
    gateway::{key, list, text},
    peers::{Line, Needs},
    suite::Suite,
};

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_tools(&["zstd"]);
    suite.add("search::packed_values_are_opened_within_bounds_or_counted", needs.clone(), packed);
    suite.add("search::the_past_has_old_revisions_the_wal_and_free_pages", needs, past);
}

fn packed(dir: &Path) -> Result<()> {
    let (member, desk) = serve(dir)?;
    desk.ok(r#"$CTL put good/escaped '{"a": "{\"b\": \"needle\\u0026\\ud83d\\ude00\"}"}'
        { seq 100; echo needle; } | gzip | base64 | sed 's/^/  /' | $CTL put good/lines
        { echo one | gzip; echo needle | gzip; } | $CTL put good/members
        printf 'needle\033]0;title\a \302\233 \342\200\256 \377' | $CTL put $'good/terminal\033[2J'
        $CTL put good/token "Bearer eyJhbGciOiJub25lIn0.$(printf '{"sub":"???needle"}' | basenc --base64url)"
        head -c 100M /dev/zero | gzip | gzip | $CTL put bomb
        head -c 2M /dev/zero | gzip | $CTL put steep
        seq 1000 | gzip > whole; head -c 200 whole | $CTL put cut
        seq 1000 | zstd | $CTL put foreign
        echo needle > deep; for n in $(seq 30); do gzip -n deep; mv deep.gz deep; done; $CTL put deep < deep"#)?;
    // The samples must meet the shortest base64 wherever it begins.
    for offset in 0..44 {
        let value = "7".repeat(offset) + &STANDARD.encode("a needle too");
        let put = json!({"key": key(format!("shifted/{offset}").as_bytes()), "value": key(value.as_bytes())});
        member.gateway().call("kv/put", &put)?;
    }
    desk.ok("etcdsnap save --endpoints $URL s.db")?;
    member.sigterm()?;
    let places = "good/escaped value > json.a > json.b
        good/lines value > base64 > gzip
        good/members value > gzip
        good/terminal\x1b[2J value
        good/token value > base64 > json.sub";
    finds(&desk, "s.db needle --prefix good/", places)?;
    finds(&desk, "s.db '^needle&😀$'", "good/escaped value > json.a > json.b")?;
    ensure!(desk.ok("etcdsnap find s.db -l 'a needle too'")?.lines().count() == 44);
    for flags in ["", "-l", "-w table", "-w fields", "--past"] {
        let printed =
            desk.expect(&format!("etcdsnap find s.db needle {flags}"), 0, &["terminal\\x1b[2J"])?;
        ensure!(
            !printed.contains(|it: char| it != '\n' && it.is_control() || it == '\u{202e}'),
            "{printed:?}"
        );
    }
    for (name, reason) in [
        ("bomb", "too large"),
        ("steep", "too large"),
        ("cut", "damaged gzip"),
        ("foreign", "zstd"),
        ("deep", "compressed more"),
    ] {
        desk.expect(
            &format!("etcdsnap find s.db needle -q --prefix {name}"),
            2,
            &["1 value not searched", reason],
        )?;
    }
    desk.expect("etcdsnap find s.db NEEDLE --prefix good/", 1, &[])?;
    desk.expect("etcdsnap find s.db 'needle('", 2, &["unclosed group"])?;
    desk.expect("head -c 12K s.db > cut.db; etcdsnap find cut.db absent", 2, &["error: "]).map(drop)
}

fn past(dir: &Path) -> Result<()> {
    let (member, desk) = serve(dir)?;
    // etcd reuses the first free pages at once, so only many values leave some behind.
    let gateway = member.gateway();
    for number in 0..60 {
        let value = STANDARD.encode(format!("{} compacted-word", "x ".repeat(1500)));
        gateway.call(
            "kv/put",
            &json!({"key": key(format!("c/{number}").as_bytes()), "value": key(value.as_bytes())}),
        )?;
    }
    desk.ok(
        r#"etcdsnap save --endpoints $URL whole.db; $CTL del --prefix c/; $CTL compact 62 --physical
        $CTL put k older-word; $CTL put k newer-word; $CTL role add role-word
        printf 'value("k") = "compared-word"\n\nput k refused-word\n\n\n' | $CTL txn"#,
    )?;
    member.sigterm()?;
    desk.ok("etcdsnap compact data clean.db --compaction 64; echo left-word > data/member/snap/db.tmp.1")?;
    for (word, wanted) in [
        ("newer", "current wal"),
        ("older", "history wal"),
        ("compacted", "free-pages wal"),
        ("refused", "wal"),
        ("compared", "other-bytes"),
        ("role", "other-bytes"),
        ("left", "other-bytes"),
    ] {
        let found = desk.json(&format!("find data {word}-word --past"))?;
        let mut places =
            Vec::from_iter(list(&found["matches"]).iter().map(|it| text(&it["place"])));
        // Which records lose their beginning depends on when etcd commits.
        places.retain(|place| word != "compacted" || place != "other-bytes");
        places.dedup();
        ensure!(places.join(" ") == wanted, "{word}: {places:?}");
        desk.expect(&format!("etcdsnap find data {word}-word"), i32::from(word != "newer"), &[])?;
    }
    desk.expect("etcdsnap find data older-word --rev 63", 0, &["k: value: older-word"])?;
    desk.expect("etcdsnap find clean.db '(older|compacted)-word' --past", 1, &[])?;
    desk.expect(
        "tar cSf data.tar data; etcdsnap find data.tar refused-word --past",
        0,
        &["WAL entry"],
    )?;
    let offset = desk.ok("grep -aob role-word clean.db | sed -n '1s/:.*//p'")?;
    desk.expect(
        "etcdsnap find clean.db role-word --past",
        0,
        &[&format!("(byte {} of clean.db): <hidden>", offset.trim())],
    )
    .map(drop)
}
