//! Guards against other users of the machine who read a private backup through `serve`, `kube up` or `bench`.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{
    api_server::LOOPBACK_SERVICES,
    fixtures::Fixture,
    machine::Ability,
    ours,
    peers::{Line, Needs, kube, programs},
    serving::Serving,
    suite::Suite,
    workdir::Desk,
};

const SECRET: &str = "correct-horse";
/// Runs a command under another user ID. The capability only lets it reach the test's files, which root owns.
const AS_USER: &str = "setpriv --inh-caps +dac_override --ambient-caps +dac_override --reuid";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    let two_users = needs().and_abilities(&[Ability::OtherUsers]);
    suite.add("local_users::serve_admits_only_its_owner_and_root", two_users, owners);
    let two_families = needs().and_abilities(&[Ability::OtherUsers, Ability::Ipv6]);
    suite.add("local_users::serve_finds_the_owner_with_ipv6", two_families, ipv6);
    let own_proc = needs().and_abilities(&[Ability::OtherUsers, Ability::Mounting]);
    suite.add(
        "local_users::serve_and_save_work_with_only_processes_in_proc",
        own_proc,
        proc_subset,
    );
    let api_server = needs().and_fixtures().and_kube().and_tools(&["curl"]);
    suite.add("local_users::kube_up_has_no_port_without_a_token", api_server, kube_up);
    suite.add("local_users::bench_opens_no_port", needs().and_tools(&["curl"]), bench);
}

/// Creates `backup.db` with [`SECRET`] in the key `db`.
fn backup(dir: &Path) -> Result<Desk> {
    let mut desk = Desk::new(dir);
    desk.variables.push(("ETCDCTL", programs(Line::V36)?.etcdctl.display().to_string()));
    desk.ok("etcdsnap bench --make first.db --size 64KiB")?;
    let serving = serve(&desk, "", "first.db --listen 127.0.0.1:0 --scratch --save backup.db")?;
    desk.ok(&format!("\"$ETCDCTL\" --endpoints {} put db {SECRET}", serving.url))?;
    serving.stop(Signal::TERM)?;
    Ok(desk)
}

fn serve(desk: &Desk, launcher: &str, words: &str) -> Result<Serving> {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec {launcher} \"$0\" serve -w json {words}")]);
    command.arg(ours::command().get_program()).current_dir(&desk.dir);
    let (mut serving, line) = Serving::spawn(&mut command, &desk.dir.join("backup"))?;
    let line: Value = serde_json::from_str(&line).context("serve ended at once")?;
    line["url"].as_str().context("no URL")?.clone_into(&mut serving.url);
    Ok(serving)
}

fn etcdctl(user: u32, url: &str, words: &str) -> String {
    format!("{AS_USER} {user} \"$ETCDCTL\" --command-timeout 60s --endpoints {url} {words}")
}

fn owners(dir: &Path) -> Result<()> {
    let desk = backup(dir)?;
    let flags = "backup.db --listen 127.0.0.1:0 --scratch --access-log log";
    let serving = serve(&desk, &format!("{AS_USER} 54321"), flags)?;
    for words in ["get db", "put db changed", "snapshot save copy.db"] {
        let refused = desk.run(&etcdctl(54322, &serving.url, words))?;
        let said = refused.stderr_text();
        let is_explained = said.contains("belongs to user ID 54322") && said.contains("--insecure");
        ensure!(refused.code != Some(0) && is_explained, "{refused}");
    }
    for user in [54321, 0] {
        desk.expect(&etcdctl(user, &serving.url, "get db"), 0, &[SECRET])?;
    }
    desk.expect("grep refused log", 0, &["KV/Put", "user ID 54322"])?;
    let open = serve(&desk, "", "backup.db --listen 127.0.0.1:0 --insecure")?;
    desk.expect(&etcdctl(54322, &open.url, "get db"), 0, &[SECRET]).map(drop)
}

fn ipv6(dir: &Path) -> Result<()> {
    let desk = backup(dir)?;
    for address in ["[::1]:0", "[::ffff:127.0.0.1]:0"] {
        let serving = serve(&desk, "", &format!("backup.db --listen '{address}'"))?;
        let url = format!("'{}'", serving.url);
        desk.expect(&etcdctl(0, &url, "get db"), 0, &[SECRET])?;
        desk.expect(&etcdctl(54322, &url, "get db"), 1, &["belongs to user ID 54322"])?;
    }
    Ok(())
}

/// This is what systemd does for `ProcSubset=pid`.
fn proc_subset(dir: &Path) -> Result<()> {
    let desk = backup(dir)?;
    let launcher = r#"unshare --mount --propagation private sh -c 'mount -t proc -o subset=pid proc /proc && exec "$@"' -"#;
    let serving = serve(&desk, launcher, "backup.db --listen 127.0.0.1:0")?;
    desk.expect(&etcdctl(0, &serving.url, "get db"), 0, &[SECRET])?;
    desk.expect(&etcdctl(54322, &serving.url, "get db"), 1, &["belongs to user ID 54322"])?;

    // The plaintext of a small backup stays in memory, although `/proc/meminfo` is missing.
    let (program, url) = (ours::command(), &serving.url);
    let save = format!("save --endpoints {url} out.age --passphrase --no-plaintext-temp");
    desk.ok(&format!("ETCDSNAP_PASSPHRASE=a {launcher} {:?} {save}", program.get_program()))
        .map(drop)
}

/// Defines a shell function that prints the TCP sockets of a process.
const TCP_SOCKETS: &str = r#"tcp_sockets() {
    for inode in $(readlink /proc/$1/fd/* | sed -n 's/socket:.\([0-9]*\).*/\1/p'); do
        awk -v inode=$inode '$10 == inode' /proc/net/tcp*
    done
}"#;

fn kube_up(dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack("kube-36", dir)?;
    let desk = Desk::new(dir);
    // The path of a socket in this directory is too long for the kernel.
    let temporary = dir.join("t".repeat(110));
    fs::create_dir(&temporary)?;
    let mut command = ours::command();
    command.current_dir(dir).env("TMPDIR", &temporary);
    command.args(["kube", "up", "--scratch"]).arg(fixture.root.join("data"));
    command.arg("--encryption-config").arg(fixture.root.join("encryption.json")).arg("--apiserver");
    command.arg(&kube()?.apiserver).args(["--", LOOPBACK_SERVICES]);
    let (running, export) = Serving::spawn(&mut command, &dir.join("backup"))?;
    ensure!(export.starts_with("export"), "{}", desk.ok("cat *.serve.log")?);
    let (kubectl, pid) = (&kube()?.kubectl, running.pid());
    let checked = desk.ok(&format!(
        r#"{TCP_SOCKETS}; {export}
        [ -z "$(tcp_sockets {pid})" ]
        private=$(dirname $KUBECONFIG)
        [ -S $private/localhost:1 ]
        [ $(stat -c %a $private) = 700 ]
        HOME=. {kubectl:?} create clusterrolebinding open --clusterrole cluster-admin --user system:anonymous
        url=$(grep -o 'https://[0-9.:]*' $KUBECONFIG)
        curl -q -sk --noproxy '*' $url/api/v1/secrets | grep Unauthorized"#
    ));
    running.stop(Signal::INT)?;
    checked.map(drop)
}

fn bench(dir: &Path) -> Result<()> {
    let mut desk = backup(dir)?;
    desk.variables.push(("SERVER", programs(Line::V36)?.etcd.display().to_string()));
    // The settings for a real member must not affect the clients.
    desk.variables.push(("ETCDCTL_CACERT", "missing.crt".to_owned()));
    desk.variables.push(("STARTS", dir.join("starts").display().to_string()));
    desk.ok(r#"mkdir bin; ln -s "$ETCDCTL" bin/etcdctl
        printf '#!/bin/sh\n[ "$1" = --version ] || echo $(stat -c %%a .) "$@" >> "$STARTS"\nexec "$SERVER" "$@"\n' > bin/etcd
        chmod +x bin/etcd"#)?;
    let long = "t".repeat(110);
    fs::create_dir(dir.join(&long))?;
    let jobs = "--job first-write-3,save-live";
    let answer =
        desk.json(&format!("bench backup.db --rounds 1 --etcd bin --dir {long} {jobs}"))?;
    let file = &answer["files"][0];
    ensure!(file["failures"].as_array().is_none_or(Vec::is_empty), "{file}");
    ensure!(file["jobs"][1]["peers"][1]["who"] == "curl", "{file}");
    let starts = fs::read_to_string(dir.join("starts"))?;
    ensure!(starts.lines().count() == 4, "{starts}");
    for start in starts.lines() {
        let is_unix = |flag| start.contains(&format!("--listen-{flag}-urls unix://localhost:"));
        ensure!(start.starts_with("700 ") && is_unix("client") && is_unix("peer"), "{start}");
    }
    Ok(())
}
