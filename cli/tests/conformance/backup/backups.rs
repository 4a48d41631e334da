//! Compressed and encrypted backups, with the real zstd, age and etcdutl.
//!
//! Guards against a backup that only this program opens, and against a command that answers differently for it.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::{
    restore::restoring::done,
    support::{
        dataset::loaded,
        facts::latest_hashkv,
        fixtures::Fixture,
        gateway::list,
        peers::{self, Line, Needs},
        restore_flags::RestoreFlags,
        server::{Member, Spec, free_url},
        serving::{Serving, ask},
        suite::{Suite, is_long},
        workdir::Desk,
    },
};

const TOOLS: &[&str] = &["age", "age-keygen", "gzip", "python3", "zstd"];
/// Unlike Debian's release, this one creates post-quantum keys by default.
const NEW_AGE: [&str; 2] = ["age-1.4/age", "age-1.4/age-keygen"];
const KEYS: &str = "age-keygen -o key; age-keygen -y key > public; age-keygen -o other";

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("backups::standard_tools_restore_a_backup_of_{}", line.tag());
        suite.add(name, Needs::lines(&[line]).and_tools(TOOLS), move |dir| {
            standard_tools(line, dir)
        });
    }
    let needs = || Needs::lines(&[Line::V36]).and_tools(TOOLS).and_fixtures();
    suite.add("backups::every_command_reads_every_form", needs(), every_form);
    suite.add("backups::wrong_keys_tampering_and_damage_are_told_apart", needs(), told_apart);
    let with_new_age = needs().and_tools(&NEW_AGE);
    suite.add("backups::the_keys_of_age_1_4_work_but_do_not_mix", with_new_age, post_quantum_keys);
    suite.add("backups::hardware_keys_are_recipients", needs().and_tools(&NEW_AGE), tagged_keys);
    suite.add("backups::a_full_disk_leaves_the_old_backup", needs(), full_disk);
    suite.add("backups::metrics_with_labels_have_their_own_series", needs(), labelled);
}

fn standard_tools(line: Line, dir: &Path) -> Result<()> {
    let (set, desk) = (loaded(line)?, Desk::new(dir));
    let data = set.data_dir.display();
    desk.ok(&format!(
        "{KEYS}; export SOURCE_DATE_EPOCH=1800000000
        for more in --compact ''; do
          etcdsnap save $more {data} plain.db
          etcdsnap save $more {data} a.zst --threads 1; zstd -dc a.zst | cmp - plain.db
          etcdsnap save $more {data} - --compress --threads 8 | cmp - a.zst
        done
        etcdsnap save {data} a.zst.age --encrypt $(cat public) --compress=5
        age -d -i key a.zst.age | zstd -d > opened.db; cmp opened.db plain.db
        cp {} sent.db; etcdsnap convert sent.db b.zst; etcdsnap convert b.zst b.age --encrypt public
        etcdsnap convert b.age - --identity key | cmp - sent.db",
        set.snapshot.display()
    ))?;
    let reader = concat!(env!("CARGO_MANIFEST_DIR"), "/../testdata/read_container.py");
    let manifest: Value = serde_json::from_str(&desk.ok(&format!("python3 '{reader}' a.zst"))?)?;
    let info = desk.json(&format!("info {data}"))?;
    for field in ["clusterId", "memberId", "compactRevision", "consistentIndex", "totalKey"] {
        ensure!(manifest[field] == info[field] && !info[field].is_null(), "{field}: {manifest}");
    }
    ensure!(manifest["hash"] == peers::status(line, &dir.join("plain.db"))?.hash, "{manifest}");
    let key = desk.ok("etcdsnap keys plain.db app/ --limit 1")?;
    desk.expect(&format!("python3 '{reader}' a.zst '{}'", key.trim()), 0, &[key.trim()])?;
    let flags = RestoreFlags::single(dir.join("restored"), &free_url()?);
    done(peers::restore(line, &dir.join("opened.db"), &flags)?)?;
    let member = Member::start(Spec::single(line, &flags.data_dir, &flags.advertise))?;
    ensure!(
        latest_hashkv(&member, &member.gateway(), false)?.hash == set.latest().hash,
        "another HashKV"
    );
    Ok(())
}

/// Creates `s.db` with the objects of a cluster, and keys for age.
fn with_snapshot(dir: &Path) -> Result<Desk> {
    let desk = Desk::new(dir);
    let data = Fixture::unpack("kube-36", dir)?.root.join("data");
    desk.ok(&format!("{KEYS}; etcdsnap save {} s.db", data.display()))?;
    Ok(desk)
}

fn post_quantum_keys(dir: &Path) -> Result<()> {
    let mut desk = with_snapshot(dir)?;
    for (variable, name) in ["AGE", "KEYGEN"].into_iter().zip(NEW_AGE) {
        desk.variables.push((variable, peers::tool(name)?.display().to_string()));
    }
    desk.ok("$KEYGEN -o new; $KEYGEN -y new > new.pub; grep -q ^age1pq1 new.pub
        etcdsnap save s.db ours.age --encrypt new.pub; $AGE -d -i new ours.age | zstd -d | cmp - s.db
        $AGE -R new.pub s.db > their.age; etcdsnap convert their.age - --identity new | cmp - s.db")?;

    desk.expect("$AGE -R public -R new.pub s.db > refused.age", 1, &["post-quantum"])?;
    desk.ok("cat public new.pub > both.pub")?;
    let endpoints = format!("--endpoints {}", free_url()?);
    for (keys, source) in [
        ("--encrypt public --encrypt new.pub", "new.pub"),
        ("--encrypt $(cat new.pub) --encrypt public", "recipient 1"),
        ("--encrypt both.pub", "both.pub"),
    ] {
        let archive = format!("archive kube-36/data out {endpoints}");
        for command in ["save s.db out", "save s.db out --dry-run", "convert s.db out", &archive] {
            desk.expect(&format!("etcdsnap {command} {keys}"), 2, &["only one kind", source])?;
        }
    }
    ensure!(!dir.join("out").exists(), "a refused command has written its output");

    let secret = desk.ok("grep ^AGE-SECRET-KEY-PQ-1 new")?;
    for command in ["verify", "status", "convert"] {
        let ran = desk.run(&format!("etcdsnap {command} s.db {secret}"))?;
        let said = ran.stdout_text() + &ran.stderr_text();
        ensure!(ran.code == Some(2) && !said.contains(secret.trim()), "{ran}");
    }
    ensure!(!dir.join(secret.trim()).exists(), "a file is named after the key");
    Ok(())
}

/// Both keys have the generator of P-256 as their point, and the post-quantum one has zeros for ML-KEM.
fn tagged_keys(dir: &Path) -> Result<()> {
    let mut desk = with_snapshot(dir)?;
    let classic = "age1tag1qd43050juykyy3lchnnw2caygre8wqmasyk7kvaq7jsnj3wcnrpfvt5hxye";
    let point = "ydvtaruhp93py079uumjk8fzq7fmsxlvp9h4n8g855yu5tkycc2tylc6zutlp5lum3mn7kjnup70pv27wxdtkkv27em9mvsrgx7l4rag8q3agq";
    desk.variables.push(("TAG", classic.to_owned()));
    desk.variables.push(("TAGPQ", format!("age1tagpq1{}{point}", "q".repeat(1895))));
    for (variable, name) in ["AGE", "KEYGEN"].into_iter().zip(NEW_AGE) {
        desk.variables.push((variable, peers::tool(name)?.display().to_string()));
    }
    desk.ok("$KEYGEN -o new; $KEYGEN -y new > new.pub")?;

    for (key, other, identity) in [("$TAG", "public", "key"), ("$TAGPQ", "new.pub", "new")] {
        desk.ok(&format!(
            "etcdsnap save s.db {identity}.age --encrypt {key} --encrypt {other}
            $AGE -d -i {identity} {identity}.age | zstd -d | cmp - s.db
            $AGE -r {key} s.db > their.age; stanza=$(sed -n 2p their.age | cut -d ' ' -f 2)
            grep -aq \"^-> $stanza \" {identity}.age"
        ))?;
    }
    desk.expect("etcdsnap save s.db out --encrypt $TAG --encrypt $TAGPQ", 2, &["only one kind"])
        .map(drop)
}

fn every_form(dir: &Path) -> Result<()> {
    let mut desk = with_snapshot(dir)?;
    desk.ok("etcdsnap save s.db ours.zst; etcdsnap save s.db ours.age --encrypt public
        zstd -q s.db -o their.zst; gzip < s.db > Full-00000000-00000792-1700000000.gz
        python3 -m zipfile -c their.zip s.db; age -R public s.db > their.age; gzip < s.db | age -R public > gz.age")?;
    let commands = "e() { etcdsnap --identity key \"$@\" < $INPUT; }
        e status $F; e hashkv $F -w json; e check $F; e members $F; e leases $F; e pages $F; e carve $F
        e get $F /registry/namespaces/default -w json; e get $F /none -w json; e keys $F -w json
        e keys $F /registry/c --limit 3 -w json; e keys $F --count-only; e keys $F --rev 700 -w table
        e keys $F --at 2100-01-01T00:00:00Z; e kube get $F deployments -A -o yaml; e diff $F s.db
        rm -rf r; mkdir r; { e verify $F; e doctor $F; e info $F; e top $F --no-mmap; e report $F -o report.html
          e restore $F --data-dir r/data; e compact $F r/c; e redact $F r/r --seed a; e salvage $F --output r/s.db; } > said
        sha256sum r/data/member/snap/db r/c r/r r/s.db";
    let wanted = desk.ok(&format!("F=s.db INPUT=s.db; {commands}"))?;
    // These have every layer of the others.
    let mut forms = vec![("ours.zst", "key"), ("their.zst", "key"), ("their.zip", "key")];
    forms.extend([("gz.age", "key"), ("-", "ours.age")]);
    if is_long() {
        forms.extend([("ours.age", "key"), ("Full-*", "key"), ("their.age", "key"), ("-", "s.db")]);
    }
    for (path, input) in forms {
        ensure!(
            desk.ok(&format!("F={path} INPUT={input}; {commands}"))? == wanted,
            "{path} {input}"
        );
    }
    for (path, kind) in
        [("ours.zst", "compressed"), ("their.zip", "compressed"), ("ours.age", "encrypted")]
    {
        ensure!(desk.json(&format!("status {path} --identity key"))?["kind"] == kind, "{path}");
    }
    ensure!(
        desk.json("info ours.zst")?["manifest"]["lastWrite"].is_string(),
        "no time of the last write"
    );
    let serving = Serving::start(&dir.join("ours.zst"), &[])?;
    let served = ask(Line::V36, &serving.url, &["get", "/registry/namespaces/shop"])?;
    ensure!(served.stdout_text().contains("Namespace"), "{served}");
    desk.variables.push(("TMPDIR", "/nonexistent".into()));
    desk.ok("etcdsnap save s.db - --compress | etcdsnap verify -").map(drop)
}

fn told_apart(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    desk.ok("etcdsnap bench --make big.db --size 3MiB; etcdsnap save big.db inner.zst; cp inner.zst table.zst
        etcdsnap save big.db good.age --encrypt public; cp good.age changed.age; head -c -1000 good.age > cut.age
        python3 -m zipfile -c cut.zip s.db; truncate -s -30 cut.zip
        gzip < s.db | head -c -4 > cut.gz; ETCDSNAP_PASSPHRASE=right etcdsnap save s.db word.age --passphrase")?;
    desk.flip("changed.age", |len| len / 2)?;
    desk.flip("inner.zst", |len| len / 2)?;
    desk.flip("table.zst", |len| len - 1)?;
    desk.ok(
        "age -R public inner.zst > inner.age; ETCDSNAP_PASSPHRASE=right etcdsnap verify word.age",
    )?;
    desk.expect("ETCDSNAP_PASSPHRASE=other etcdsnap verify word.age", 2, &["wrong passphrase"])?;
    for (input, code, word) in [
        ("good.age", 2, "--identity"),
        ("good.age --identity other", 2, "wrong identity"),
        ("changed.age --identity key", 1, "tampered"),
        ("cut.age --identity key", 1, "truncated"),
        ("inner.age --identity key", 1, "chunk-damaged"),
        ("cut.zip", 1, "truncated"),
    ] {
        for command in ["verify", "status", "doctor", "restore --skip-hash-check --data-dir r"] {
            desk.expect(&format!("etcdsnap {command} {input}"), code, &[word])?;
        }
    }
    ensure!(!dir.join("r").exists(), "a damaged backup was restored");
    // Only the end of the gzip trailer is missing, and the snapshot matches its own checksum.
    for command in ["verify", "status", "doctor", "restore --data-dir whole"] {
        desk.expect(&format!("etcdsnap {command} cut.gz"), 1, &["archive-cut"])?;
    }
    ensure!(desk.ok("etcdsnap keys whole")? == desk.ok("etcdsnap keys s.db")?);
    salvaged(&desk)?;
    desk.expect("etcdsnap convert table.zst back.db", 1, &["seek table"])?;
    desk.ok("cmp back.db big.db")?;
    desk.expect("etcdsnap save s.db plain.age", 2, &["no recipient"])?;
    for words in
        ["compact s.db plain.age", "redact s.db plain.zst", "serve s.db --scratch --save plain.age"]
    {
        desk.expect(&format!("timeout 60 $PROGRAM {words}"), 2, &["would be neither"])?;
    }
    desk.expect("etcdsnap doctor table.zst", 1, &["seek table"])?;
    for flag in ["--encrypt", "--identity"] {
        let refused = desk.run(&format!("etcdsnap save s.db x.age {flag} $(tail -1 key)"))?;
        ensure!(refused.code == Some(2) && !refused.stderr_text().contains("SECRET"), "{refused}");
    }
    desk.expect("etcdsnap convert good.age key --identity key", 2, &["never modifies"])?;
    desk.expect("etcdsnap save s.db new.db --metrics good.age", 2, &["unrelated data"])?;
    desk.expect("etcdsnap save s.db whole/member/snap/db", 2, &["belongs to a member"])?;
    desk.expect("rm word.age; etcdsnap prune . --keep-last 9", 2, &["no identity"])?;
    desk.expect(
        "mkfifo silent; timeout --foreground --preserve-status -k 30 3 $PROGRAM verify - <> silent",
        2,
        &["interrupted"],
    )?;
    Ok(())
}

/// The blocks of an encrypted backup that pass authentication are saved, and nothing else.
fn salvaged(desk: &Desk) -> Result<()> {
    let records = |file: &str| {
        let all = desk.json(&format!("get {file} '' --prefix"))?;
        anyhow::Ok(
            list(&all["kvs"])
                .iter()
                .map(|kv| (kv["mod_revision"].to_string(), kv.clone()))
                .collect::<HashMap<_, _>>(),
        )
    };
    let wanted = records("big.db")?;
    for file in ["changed.age", "cut.age"] {
        desk.expect(&format!("etcdsnap salvage {file} --identity key --output saved.db"), 1, &[])?;
        let saved = records("saved.db")?;
        let pairs: Vec<_> =
            saved.iter().filter_map(|(at, kv)| wanted.get(at).zip(Some(kv))).collect();
        ensure!(
            pairs.len() > wanted.len() / 3 && pairs.iter().all(|(old, new)| old == new),
            "{file}"
        );
    }
    desk.ok("rm saved.db; age -R public big.db > raw.age")?;
    desk.flip("raw.age", |len| len / 2)?;
    desk.expect("etcdsnap salvage raw.age --identity key --output saved.db", 1, &["tampered"])?;
    desk.expect("etcdsnap salvage good.age --identity key --output key", 2, &["never modifies"])?;
    desk.expect("etcdsnap redact good.age key --identity key", 2, &["never modifies"]).map(drop)
}

/// The node exporter drops a series that two files have.
fn labelled(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    let main = "--metrics main.prom --metrics-label cluster=main";
    desk.ok(&format!(
        r#"etcdsnap save s.db a.db {main}; etcdsnap save s.db b.db --metrics none.prom
        etcdsnap save s.db c.db --metrics events.prom --metrics-label 'to=C:\ "x"' --metrics-label cluster=events
        test -z "$(grep -hv '^#' *.prom | sed 's/ [^ ]*$//' | sort | uniq -d)"
        grep -Fx 'etcdsnap_save_success{{cluster="events",to="C:\\ \"x\""}} 1' events.prom; grep -Fx 'etcdsnap_save_success 1' none.prom"#
    ))?;
    let last = desk.ok("grep '^etcdsnap_save_last_success' main.prom")?;
    desk.expect(&format!("etcdsnap save missing.db a.db {main}"), 2, &[])?;
    desk.expect("cat main.prom", 0, &[r#"etcdsnap_save_success{cluster="main"} 0"#, &last])?;
    for (label, why) in [
        ("a-b=c", "letters"),
        ("__a=c", "letters"),
        ("cluster=x", "twice"),
        ("a=", "value"),
        ("a", "NAME=VALUE"),
    ] {
        desk.expect(&format!("etcdsnap save s.db d.db {main} --metrics-label {label}"), 2, &[why])?;
    }
    desk.ok("test ! -e d.db").map(drop)
}

/// A limit on the size of files makes writes fail as a full disk does.
fn full_disk(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    desk.ok("mkdir out; etcdsnap save s.db out/a.zst --metrics m.prom; cp out/a.zst old; grep -q 'success 1' m.prom")?;
    let last = desk.ok("grep last_success m.prom")?;
    for words in [
        "save s.db out/a.zst --metrics m.prom",
        "save s.db out/a.zst --encrypt public",
        "convert old out/b.db",
    ] {
        desk.expect(&format!("trap '' XFSZ; ulimit -f 20; etcdsnap {words}"), 2, &["too large"])?;
        desk.ok("cmp old out/a.zst; test $(ls out) = a.zst")?;
    }
    desk.expect("cat m.prom", 0, &["etcdsnap_save_success 0", &last])?;
    desk.expect("etcdsnap save s.db new.db --metrics ./new.db", 2, &["replace the snapshot"])
        .map(drop)
}
