//! Runs the lines that manuals print for etcdctl and etcdutl, with those programs and with etcdsnap in their place.
//!
//! Guards against a script that fails, or does something else, when only the name of the program changes. Sources: etcd's
//! `op-guide/recovery.md`, `op-guide/maintenance.md` and its tutorial on saving the database; Kubernetes' "Operating etcd
//! clusters for Kubernetes". The lines marked as variants use what the parser of these programs allows beyond them.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use rayon::prelude::*;

use crate::{
    backup::live_flags::{CERTIFICATES, Server, demands},
    support::{
        peers::{Line, Needs, programs},
        suite::Suite,
        workdir::Desk,
    },
};

/// Lines that write `new.db`. `$ENDPOINT` has no TLS, and `$PORT` demands a client certificate.
const SAVING: [&str; 9] = [
    "ETCDCTL_API=3 etcdctl --endpoints $ENDPOINT snapshot save new.db",
    "etcdctl --endpoints=$ENDPOINT snapshot save new.db",
    "ETCDCTL_ENDPOINTS=$ENDPOINT etcdctl snapshot save new.db",
    "ETCDCTL_API=3 etcdctl --endpoints=https://127.0.0.1:$PORT $TLS snapshot save new.db",
    // Variants.
    "etcdctl --endpoints=[127.0.0.1]:$PORT $TLS snapshot save new.db",
    "etcdctl snapshot $TLS --endpoints [localhost]:$PORT save new.db",
    "etcdctl --endpoints=\\\"$ENDPOINT\\\" snapshot save new.db",
    "etcdctl --hex --debug=false -w json -w simple --endpoints $ENDPOINT snapshot save new.db",
    "etcdctl --endpoints $ENDPOINT --user root --password -x snapshot save -- new.db",
];

/// The same with URLs that only an etcdctl from an older Go parses. The others wait for ever.
const SAVING_34: [&str; 2] = [
    "etcdctl --endpoints=https://[127.0.0.1]:$PORT $TLS snapshot save new.db",
    "ETCDCTL_ENDPOINTS=https://[127.0.0.1]:$PORT etcdctl snapshot save new.db $TLS",
];

/// Lines that read `snapshot.db`.
const READING: [&str; 16] = [
    "etcdutl snapshot status snapshot.db -w table",
    "etcdutl --write-out=table snapshot status snapshot.db",
    "etcdutl snapshot restore snapshot.db --data-dir output-dir",
    "etcdutl snapshot restore snapshot.db --bump-revision 1000000000 --mark-compacted --data-dir output-dir",
    "etcdutl snapshot restore snapshot.db --name m1 --data-dir m1.etcd $CLUSTER",
    "ETCDCTL_API=3 etcdctl snapshot restore snapshot.db --name m1 $CLUSTER",
    "etcdutl --data-dir restored snapshot restore snapshot.db",
    "ETCDCTL_API=3 etcdctl --data-dir restored snapshot restore snapshot.db",
    // Variants.
    "etcdctl --endpoints=https://[127.0.0.1]:$PORT $TLS --name=m1 $CLUSTER --data-dir restored snapshot restore snapshot.db",
    "etcdutl snapshot --data-dir a --wal-dir=w restore snapshot.db --data-dir b",
    "etcdutl --skip-hash-check=1 snapshot restore snapshot.db --data-dir= --wal-dir ''",
    "etcdutl --bump-revision 1_000 --mark-compacted=True snapshot restore snapshot.db",
    "etcdutl --initial-memory-map-size 0x100000 --timeout 1m snapshot restore snapshot.db",
    "etcdutl -wtable --timeout=5s snapshot status snapshot.db -w=fields",
    "etcdctl --hex=true snapshot restore snapshot.db",
    "etcdutl --rev 2 hashkv snapshot.db",
];

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&Line::ALL).and_tools(&["openssl"]);
    suite.add("documented::lines_of_the_manuals_do_what_the_real_programs_do", needs, compare);
}

fn compare(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok(CERTIFICATES)?;
    let open = Server::start(Line::V36, &desk, "open", "--cert-file good.crt --key-file good.key")?;
    let strict = Server::start(Line::V36, &desk, "strict", &demands())?;
    let variables = vec![
        ("ENDPOINT", open.member.client_url.clone()),
        ("PORT", strict.secure.replace("127.0.0.1:", "")),
        ("TLS", "--cacert=../ca.crt --cert=../good.crt --key=../good.key".to_owned()),
        (
            "CLUSTER",
            "--initial-cluster m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380 --initial-cluster-token etcd-cluster-1 \
             --initial-advertise-peer-urls http://127.0.0.1:2380"
                .to_owned(),
        ),
    ];
    desk.ok(&format!("etcdsnap save --endpoints {} snapshot.db", open.member.client_url))?;
    let etcdutl = programs(Line::V37)?.etcdutl.display().to_string();
    // Returns what the line prints about a file, and what it has written.
    let outcome = |name: String, line: &str| {
        let desk = Desk { dir: dir.join(name), variables: variables.clone() };
        fs::create_dir(&desk.dir)?;
        // `etcdutl hashkv` changes its input.
        fs::copy(dir.join("snapshot.db"), desk.dir.join("snapshot.db"))?;
        let printed = desk.ok(&format!("set -f; {line}"))?;
        let writes = line.contains("restore") || line.contains("save");
        let written = desk
            .ok("find . -type d | sort; for db in $(find . -name db -o -name new.db); do \
             etcdsnap keys $db; etcdsnap hashkv $db; etcdsnap members $db; done")?;
        anyhow::Ok(if writes { written } else { printed })
    };
    let lines = SAVING.map(|line| (line, Line::V36)).into_iter();
    let lines = lines.chain(SAVING_34.map(|line| (line, Line::V34)));
    // etcdctl 3.6 no longer restores.
    let lines = Vec::from_iter(lines.chain(READING.map(|line| (line, Line::V35))));
    rayon::ThreadPoolBuilder::new().build()?.install(|| {
        lines.par_iter().enumerate().try_for_each(|(number, (line, release))| {
            let etcdctl = format!("timeout 60 {}", programs(*release)?.etcdctl.display());
            let with =
                |etcdctl, etcdutl| line.replace("etcdctl", etcdctl).replace("etcdutl", etcdutl);
            let theirs = outcome(format!("theirs-{number}"), &with(&etcdctl, &etcdutl))?;
            // Without a token and a bump, the IDs and the revision differ on purpose.
            let lacks_token = line.contains(" restore ") && !line.contains("$CLUSTER");
            let token = if lacks_token { " --initial-cluster-token etcd-cluster" } else { "" };
            let lacks_bump = line.contains(" restore ") && !line.contains("--bump-revision");
            let bump = if lacks_bump { " --bump-revision 0" } else { "" };
            let ours =
                outcome(format!("ours-{number}"), &(with("etcdsnap", "etcdsnap") + token + bump))?;
            ensure!(
                ours == theirs && ours.len() > ".\n".len(),
                "{line}\nours: {ours}\ntheirs: {theirs}"
            );
            Ok(())
        })
    })
}
