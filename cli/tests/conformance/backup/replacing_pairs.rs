//! Runs every command that writes a named file against every kind of existing file. Guards against a command with a
//! rule of its own, which destroys a backup or a key.

use std::{fs, path::Path};

use anyhow::{Result, ensure};

use crate::{
    recovery::wiped::put_keys,
    support::{
        markdown::repository,
        peers::{Line, Needs},
        server::{Spec, start_cluster},
        serving::Serving,
        suite::Suite,
        workdir::Desk,
    },
};

/// Every new snapshot has revision 20.
const INPUTS: &str = r#"
    etcdsnap save m0 new.db --rev 20; etcdsnap save m0 late.db; age-keygen -o key; age-keygen -y key > public
    sed "s|/var/lib/etcd|$PWD/etcd|" "$TESTDATA/kubeadm/1.36.3-cp1.yaml" > pod.yaml
    mkdir shelf old; etcdsnap save new.db shelf/a.zst"#;

/// Serves until it is ready, and then stops.
const SERVE: &str = r#"serve() {
    rm -f ready; "$PROGRAM" serve new.db --listen 127.0.0.1:0 "$@" > ready &
    while kill -0 $! 2> /dev/null && [ ! -s ready ]; do sleep 0.02; done
    kill $! 2> /dev/null || true; wait $!
}"#;

/// Each writes `$OUT`. They are the columns of [`EXISTING`].
const COMMANDS: [&str; 16] = [
    "etcdsnap save new.db $OUT",
    "etcdsnap save new.db $OUT --encrypt public",
    "etcdsnap save m0 $OUT --rev 20",
    "etcdsnap save --endpoints $URL $OUT",
    "etcdsnap convert new.db $OUT --compress",
    "etcdsnap compact new.db $OUT",
    "etcdsnap salvage new.db --output $OUT",
    "etcdsnap recover new.db --output $OUT",
    "serve --scratch --save $OUT",
    "etcdsnap redact new.db $OUT",
    "etcdsnap bench --make $OUT --size 100KiB",
    "etcdsnap report new.db -o $OUT",
    "rm -rf data; etcdsnap restore new.db --manifest pod.yaml --data-dir $PWD/data --initial-cluster-token t",
    "etcdsnap save new.db copy.db --metrics $OUT",
    "etcdsnap verify shelf --state $OUT",
    "serve --access-log $OUT",
];

/// How the existing file `$F` is made, and what each command does: it writes over the file (w), keeps it under another
/// name (k), or refuses with exit code 2 (-). The groups are backups, other dbs, pages and continued files.
#[rustfmt::skip]
const EXISTING: [(&str, &str, &str); 25] = [
    ("empty",               "wwwwwwwww ww ww www", ": > $F"),
    ("text",                "wwwwwwwww ww ww ---", "echo notes > $F"),
    ("binary",              "wwwwwwwww ww -- ---", "head -c 100 /dev/zero > $F"),
    ("report",              "wwwwwwwww ww ww ---", "etcdsnap report late.db -o $F"),
    ("metrics",             "wwwwwwwww ww ww w--", "etcdsnap save late.db other.db --metrics $F"),
    ("state",               "wwwwwwwww ww ww -w-", "etcdsnap verify shelf --state $F"),
    ("access-log",          "wwwwwwwww ww ww --w", r#"echo '{"time":"2027-01-01T00:00:00Z"}' > $F"#),
    ("age-identity",        "--------- -- -- ---", "cp key $F"),
    ("pem-key",             "--------- -- -- ---", r"printf -- '-----BEGIN %s-----\nAAAA\n' CERTIFICATE 'EC PRIVATE KEY' > $F"),
    ("kubeconfig",          "--------- -- -- ---", r"printf 'kind: Config\nusers:\n- user:\n    client-key-data: AAAA\n' > $F"),
    ("earlier",             "wwwwwwwww -- -- ---", "etcdsnap save m0 $F --rev 5"),
    ("earlier-compressed",  "wwwwwwwww -- -- ---", "etcdsnap save m0 $F --rev 5 --compress"),
    ("earlier-encrypted",   "-w------- -- -- ---", "etcdsnap save m0 $F --rev 5 --encrypt public"),
    ("equal",               "wwwwwwwww -- -- ---", "cp new.db $F"),
    ("later",               "kkkkkkkkk -- -- ---", "cp late.db $F"),
    ("later-compressed",    "kkkkkkkkk -- -- ---", "etcdsnap save late.db $F --compress"),
    ("later-encrypted",     "-k------- -- -- ---", "etcdsnap save late.db $F --encrypt public"),
    ("later-gzip",          "kkkkkkkkk -- -- ---", "gzip < late.db > $F"),
    ("later-db",            "kkkkkkkkk -- -- ---", "cp m0/member/snap/db $F"),
    ("encrypted-by-age",    "-k------- -- -- ---", "age -R public new.db > $F"),
    ("encrypted-identity",  "-k------- -- -- ---", "age -R public key > $F"),
    ("truncated",           "kkkkkkkkk -- -- ---", "head -c 9000 late.db > $F"),
    ("truncated-compressed","kkkkkkkkk -- -- ---", "etcdsnap save late.db $F --compress; truncate -s 200 $F"),
    ("redacted",            "wwwwwwwww w- -- ---", "etcdsnap redact late.db $F"),
    ("synthetic",           "kkkkkkkkk -w -- ---", "etcdsnap bench --make $F --size 1MiB"),
];

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_tools(&["age", "age-keygen", "gzip"]);
    suite.add("replacing::every_command_against_every_kind_of_file", needs, every_pair);
}

fn every_pair(dir: &Path) -> Result<()> {
    let member = start_cluster(Spec::cluster(Line::V36, dir, 1)?)?.remove(0);
    put_keys(&member, "/app/", 49)?;
    member.sigterm()?;

    let mut desk = Desk::new(dir);
    desk.variables.push(("TESTDATA", repository().join("testdata").display().to_string()));
    desk.ok(INPUTS)?;
    let endpoint = Serving::start(&dir.join("new.db"), &[])?;
    desk.variables.push(("URL", endpoint.url.clone()));

    let mut wrong = Vec::new();
    for (name, expected, make) in EXISTING {
        desk.ok(&format!("F=old/{name}; {make}"))?;
        let expected = expected.replace(' ', "");
        ensure!(expected.len() == COMMANDS.len(), "{name} needs one result for each command");

        for (command, expected) in COMMANDS.into_iter().zip(expected.chars()) {
            let (found, said) = outcome(&desk, name, command)?;
            if found != expected {
                wrong
                    .push(format!("{command}, over {name}: {found} instead of {expected}: {said}"));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// Returns the letter for what `command` does to the file `name`, and its messages.
fn outcome(desk: &Desk, name: &str, command: &str) -> Result<(char, String)> {
    // This command derives the name of its output from that of the data dir.
    let (pattern, out) = match command.contains("--manifest") {
        true => ("data.*", "data.yaml"),
        false => ("out/*", "out/last.db"),
    };
    let ran = desk.run(&format!(
        "{SERVE}; OUT={out}; mkdir -p out; rm -f {pattern}; cp old/{name} $OUT; {command}"
    ))?;

    let old = fs::read(desk.dir.join("old").join(name))?;
    let listed = desk.ok(&format!("ls {pattern}"))?;
    let others = Vec::from_iter(listed.lines().filter(|path| *path != out));
    let is_old = |path: &str| fs::read(desk.dir.join(path)).is_ok_and(|bytes| bytes == old);
    let letter = match (ran.code, others.as_slice()) {
        (Some(0), []) => 'w',
        (Some(0), [kept]) if is_old(kept) && ran.stderr_text().contains(kept) => 'k',
        (Some(2), []) if is_old(out) => '-',
        _ => '?',
    };
    Ok((letter, ran.stderr_text()))
}
