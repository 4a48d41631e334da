//! Starts real servers with exactly the commands that `restore` prints. Guards against a command that etcd rejects:
//! etcd cannot listen on a host name, and two members on the same host need different ports.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::support::{
    boot,
    dataset::{Dataset, loaded},
    facts,
    gateway::{list, text},
    ours,
    peers::{Line, Needs},
    restore_flags::RestoreFlags,
    server::{Member, free_url},
    suite::Suite,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let tag = line.tag();
        suite.add(
            format!("starts::a_peer_url_with_a_host_name_boots_on_{tag}"),
            Needs::lines(&[line]).and_tools(&["openssl"]),
            move |dir| host_names(&*loaded(line)?, dir),
        );
        suite.add(
            format!("starts::three_members_on_one_host_boot_on_{tag}"),
            Needs::lines(&[line]),
            move |dir| {
                let set = &*loaded(line)?;
                with_free_ports(&dir.join("root"), |root| one_host(set, &root))
            },
        );
    }
}

/// Returns the printed commands of all members.
fn started(said: &Value) -> Vec<Vec<String>> {
    let restored = list(&said["restored"]).iter();
    restored.map(|one| list(&one["start"]).iter().skip(1).map(text).collect()).collect()
}

/// Returns the value of a flag.
fn value<'w>(words: &'w [String], flag: &str) -> Option<&'w str> {
    let at = words.iter().position(|word| word == flag)?;
    words.get(at + 1).map(String::as_str)
}

fn needed<'w>(words: &'w [String], flag: &str) -> Result<&'w str> {
    value(words, flag).with_context(|| format!("no {flag} in {words:?}"))
}

/// Returns the loopback URL with the port of `url`.
fn near(url: &str) -> Result<String> {
    let (_, port) = url.rsplit_once(':').with_context(|| url.to_owned())?;
    Ok(format!("http://127.0.0.1:{port}"))
}

/// Replaces the port of `advertised`, and of the client URLs in `words`, by an unused one.
fn elsewhere(advertised: &str, words: &mut [String]) -> Result<String> {
    let port = |url: &str| url.rsplit_once(':').map(|(_, port)| format!(":{port}"));
    let old = port(advertised).context("port")?;
    let new = port(&free_url()?).context("port")?;
    for at in 1..words.len() {
        if words[at - 1].ends_with("-client-urls") {
            words[at] = words[at].replace(&old, &new);
        }
    }
    Ok(advertised.replace(&old, &new))
}

fn host_names(set: &Dataset, dir: &Path) -> Result<()> {
    let certificates = certificates(dir)?;
    let hosts = [("http", "localhost"), ("http", "cp1.example"), ("https", "cp1.example")];
    for (number, (scheme, host)) in hosts.into_iter().enumerate() {
        with_free_ports(&dir.join(format!("data-{number}")), |data| {
            host_name(set, data, scheme, host, &certificates)
        })?;
    }
    Ok(())
}

/// Runs `start` in `place`, and again in another subdirectory if another program has taken a port in the meantime.
fn with_free_ports(place: &Path, start: impl Fn(PathBuf) -> Result<()>) -> Result<()> {
    std::fs::create_dir_all(place)?;
    let mut attempt = 0;
    loop {
        let result = start(place.join(format!("attempt-{attempt}")));
        let taken = |error: &anyhow::Error| format!("{error:#}").contains("address already in use");
        if attempt == 2 || !result.as_ref().is_err_and(taken) {
            return result;
        }
        attempt += 1;
    }
}

/// Restores a member to `data` with a peer URL at `host`, and starts it with the printed command.
fn host_name(
    set: &Dataset,
    data: PathBuf,
    scheme: &str,
    host: &str,
    certificates: &[(String, String)],
) -> Result<()> {
    let url = free_url()?;
    let (_, port) = url.rsplit_once(':').context("port")?;
    let peer_url = format!("{scheme}://{host}:{port}");
    let flags = RestoreFlags::single(data, &peer_url);
    let said = ours::restored(&set.snapshot, &flags, &[])?;
    let mut words = started(&said).pop().with_context(|| said.to_string())?;
    let listens = match host {
        "localhost" => peer_url.clone(),
        _ => format!("{scheme}://0.0.0.0:{port}"),
    };
    ensure!(needed(&words, "--listen-peer-urls")? == listens, "{words:?}");
    ensure!(needed(&words, "--initial-advertise-peer-urls")? == peer_url, "{words:?}");
    // Peers and clients used to reach the member at 127.0.0.1. They must now find it at its new host.
    let advertised = needed(&words, "--advertise-client-urls")?.to_owned();
    let served = if host == "localhost" { "127.0.0.1" } else { host };
    ensure!(advertised.starts_with(&format!("http://{served}:")), "{words:?}");
    let secured = value(&words, "--peer-cert-file").is_some();
    ensure!(secured == (scheme == "https"), "{words:?}");
    if secured {
        for (placeholder, file) in certificates {
            words
                .iter_mut()
                .filter(|word| *word == placeholder)
                .for_each(|word| word.clone_from(file));
        }
    }
    ensure!(!words.iter().any(|word| word.starts_with("/path/to/")), "{words:?}");
    // The original member may still use the printed port.
    let advertised = elsewhere(&advertised, &mut words)?;
    let spec = boot::spec(set.line, &flags);
    let mut member = Member::spawn_exactly(spec, near(&advertised)?, &words)?;
    member.wait_until_healthy().with_context(|| format!("{words:?}"))?;
    let gateway = boot::gateway(&member, set.auth)?;
    let (_, members) = facts::members(&gateway)?;
    ensure!(members.len() == 1 && members[0].peer_urls == [peer_url], "{members:?}");
    let served = &gateway.call("cluster/member/list", &json!({}))?["members"][0];
    ensure!(served["clientURLs"] == json!([advertised]), "{served}");
    boot::compare_content(&facts::content(&gateway)?, &set.content)?;
    member.sigkill()
}

/// Creates certificates for a member's peers, by their placeholders.
fn certificates(dir: &Path) -> Result<Vec<(String, String)>> {
    let (key, certificate) = (dir.join("peer.key"), dir.join("peer.crt"));
    let made = Command::new("openssl")
        .args([
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-days",
            "2",
            "-subj",
            "/CN=cp1.example",
        ])
        .args(["-addext", "subjectAltName=DNS:cp1.example", "-keyout"])
        .arg(&key)
        .arg("-out")
        .arg(&certificate)
        .output()?;
    ensure!(made.status.success(), "openssl: {}", String::from_utf8_lossy(&made.stderr));
    let file = |path: &PathBuf| path.display().to_string();
    let files = [
        ("/path/to/peer.crt", file(&certificate)),
        ("/path/to/peer.key", file(&key)),
        ("/path/to/peer-ca.crt", file(&certificate)),
    ];
    Ok(files.map(|(placeholder, file)| (placeholder.to_owned(), file)).to_vec())
}

fn one_host(set: &Dataset, root: &Path) -> Result<()> {
    // Each line uses another host, because the tests run in parallel.
    let host = format!("127.0.0.{}", 40 + set.line as u8);
    let mut flags = Vec::new();
    for name in ["a", "b", "c"] {
        let url = free_url()?.replace("127.0.0.1", &host);
        flags.push(RestoreFlags {
            name: name.into(),
            ..RestoreFlags::single(root.join(name), &url)
        });
    }
    let cluster: Vec<String> =
        flags.iter().map(|one| format!("{}={}", one.name, one.advertise)).collect();
    let cluster = cluster.join(",");
    let mut args: Vec<OsString> =
        vec!["restore".into(), set.snapshot.clone().into(), "--bump-revision=0".into()];
    args.extend(["-w", "json", "--initial-cluster", &cluster, "--all-members"].map(OsString::from));
    args.push(root.into());
    let ran = ours::succeed(&args)?;
    let said: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;

    let mut members = Vec::new();
    for (one, words) in flags.iter_mut().zip(started(&said)) {
        one.initial_cluster.clone_from(&cluster);
        let client = needed(&words, "--advertise-client-urls")?.to_owned();
        members.push(Member::spawn_exactly(boot::spec(set.line, one), client, &words)?);
    }
    for at in 0..members.len() {
        if let Err(error) = members[at].wait_until_healthy() {
            // A member without a majority does not start. The log of another one shows the reason.
            let logs: Vec<String> = members.iter().map(Member::log).collect::<Result<_>>()?;
            return Err(error.context(logs.concat()));
        }
    }
    for member in &members {
        let gateway = boot::gateway(member, set.auth)?;
        let (_, listed) = facts::members(&gateway)?;
        ensure!(listed.len() == 3, "{listed:?}");
        boot::compare_content(&facts::content(&gateway)?, &set.content)?;
    }
    Ok(())
}
