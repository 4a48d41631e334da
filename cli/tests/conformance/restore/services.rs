//! Starts real servers on the copies that `--manifest` writes of a unit, an env file and a configuration file.
//!
//! Guards against a copy with which etcd exits, because a flag meets its variable, or on which it serves the old data dir.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::support::{
    facts::keys_at,
    gateway::text,
    markdown::repository,
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url, tied},
    suite::Suite,
    workdir::Desk,
};

/// Runs a unit as systemd does, as far as these units need it.
const SYSTEMD: &str = r#"unit=$(sed -e ':a' -e '/\\$/{N;s/\\\n/ /;ba}' "$1"); set -a
eval "$(printf '%s\n' "$unit" | sed -n -e 's/^Environment=//p')"
for file in $(printf '%s\n' "$unit" | sed -n 's/^EnvironmentFile=-\?//p'); do . "$file"; done
eval "exec $(printf '%s\n' "$unit" | sed -n 's/^ExecStart=//p')""#;

const ENV: &str = "ETCD_NAME=cp1\nETCD_DATA_DIR=\"@/old\"\nETCD_LISTEN_PEER_URLS=PEER\nETCD_INITIAL_ADVERTISE_PEER_URLS=PEER\n\
                   ETCD_LISTEN_CLIENT_URLS=CLIENT\nETCD_ADVERTISE_CLIENT_URLS=CLIENT\n";
/// With a configuration file, etcd 3.4 does not enable the gateway that the test reads from.
const CONFIG: &str = "# A member.\nname: 'cp1'\ndata-dir: @/old\nwal-dir:\nlisten-peer-urls: PEER\ninitial-advertise-peer-urls: PEER\n\
                      listen-client-urls: CLIENT\nadvertise-client-urls: CLIENT\nenable-grpc-gateway: true\n";
const FLAGS: &str = "--name cp1 \\\n  --data-dir @/old \\\n  --listen-peer-urls=PEER --initial-advertise-peer-urls PEER \\\n  \
                     --listen-client-urls CLIENT --advertise-client-urls CLIENT";

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V36]) {
        let name = format!("services::{}_starts_on_the_copy_of_its_settings", line.tag());
        suite.add(name, Needs::lines(&[line]).and_tools(&["zstd"]), move |dir| started(line, dir));
    }
}

fn started(line: Line, dir: &Path) -> Result<()> {
    let unit = |more: &str, flags: &str| {
        format!("[Service]\nType=notify\n{more}\nExecStart=PROGRAM {flags}\n")
    };
    for (number, (given, unit, start)) in [
        ("etcd.service", unit("", FLAGS), SYSTEMD),
        (
            "etcd.service",
            unit("Environment=ETCD_DATA_DIR=@/other\nEnvironmentFile=-@/etcd.env", ""),
            SYSTEMD,
        ),
        ("etcd.service", unit("", "--data-dir @/ignored --config-file @/etcd.yml"), SYSTEMD),
        ("etcd.env", String::new(), "set -a; . \"$1\"; exec PROGRAM"),
        ("etcd.yml", String::new(), "exec PROGRAM --config-file \"$1\""),
    ]
    .into_iter()
    .enumerate()
    {
        let (place, peer, client) = (dir.join(format!("node-{number}")), free_url()?, free_url()?);
        fs::create_dir(&place)?;
        let program = programs(line)?.etcd.display().to_string();
        let filled = |text: &str| {
            let text =
                text.replace("=PEER", &format!("={peer}")).replace(" PEER", &format!(" {peer}"));
            let text = text
                .replace("=CLIENT", &format!("={client}"))
                .replace(" CLIENT", &format!(" {client}"));
            text.replace('@', &place.display().to_string()).replace("PROGRAM", &program)
        };
        for (name, text) in
            [("etcd.service", unit.as_str()), ("etcd.env", ENV), ("etcd.yml", CONFIG)]
        {
            fs::write(place.join(name), filled(text))?;
        }
        let desk = Desk::new(&place);
        desk.ok(&format!(
            "tar xf '{}'",
            repository().join("testdata/cases/owner-and-existing-dir/input.tar.zst").display()
        ))?;
        let said = desk.json(&format!("recover snap.db --manifest {given}"))?;
        let mut shell = tied(Path::new("/bin/sh"));
        shell.args(["-c", &filled(start), "sh", &text(&said["nodes"][0]["newManifest"])]);
        let mut member =
            Member::spawn_command(Spec::single(line, &place.join("old"), &peer), client, shell)?;
        member.wait_until_healthy().with_context(|| format!("{given}: {unit}"))?;
        let (revision, keys) = keys_at(&member.gateway(), 0)?;
        let count = keys.iter().filter(|kv| !kv.key.is_empty()).count();
        ensure!((revision, count) == (1_000_000_290, 289), "{given}: {unit}: {revision}, {count}");
    }
    Ok(())
}
