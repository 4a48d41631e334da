//! A peer URL in the place of a client URL. Guards against an error that blames a good certificate.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::{
    backup::live_flags::{CERTIFICATES, demands},
    support::{
        peers::{Line, Needs, programs},
        server::{Member, Spec, free_url, tied},
        suite::Suite,
        workdir::Desk,
    },
};

const SAVE: &str = "etcdsnap snapshot save a.db --dial-timeout 20s --endpoints";
const CLIENT: &str = "--cacert ca.crt --cert good.crt --key good.key";

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("peer_port::the_error_of_{}_asks_for_the_client_url", line.tag());
        let needs = Needs::lines(&[line]).and_tools(&["openssl"]);
        suite.add(name, needs, move |dir| recognised(line, dir));
    }
}

/// Starts a member, and returns it with its client URL for TLS. Its peer port has the `certificate` of `ca`, or no TLS.
fn start(line: Line, dir: &Path, peer_tls: Option<(&str, &str)>) -> Result<(Member, String)> {
    let secure_url = || anyhow::Ok(free_url()?.replace("http:", "https:"));
    let (plain, secure) = (free_url()?, secure_url()?);
    let (name, peer, peer_flags) = match peer_tls {
        Some((ca, certificate)) => {
            let flags = demands().replace("--", "--peer-").replace("good", certificate);
            (ca, secure_url()?, flags.replace("ca.crt", &format!("{ca}.crt")))
        }
        None => ("plain", free_url()?, String::new()),
    };
    let flags = format!(
        "--data-dir {name} --unsafe-no-fsync --listen-client-urls {plain},{secure} --advertise-client-urls {plain} \
         --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster default={peer} {} {peer_flags}",
        demands()
    );
    let mut command = tied(&programs(line)?.etcd);
    command.current_dir(dir).args(flags.split_whitespace());
    let mut member =
        Member::spawn_command(Spec::single(line, &dir.join(name), &peer), plain, command)?;
    member.wait_until_healthy()?;
    Ok((member, secure))
}

fn recognised(line: Line, dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok(&format!(
        "{CERTIFICATES}; issue serving ca 2020 2090 '-addext extendedKeyUsage=serverAuth'"
    ))?;

    // Some releases also serve clients on a peer port without TLS.
    let (member, _) = start(line, dir, None)?;
    let ran = desk.run(&format!("{SAVE} {}", member.spec.peer_url))?;
    let names_client_url = |said: String, member: &Member| {
        said.contains("this is etcd's peer port") && said.contains(&member.client_url)
    };
    ensure!(ran.code == Some(0) || names_client_url(ran.stderr_text(), &member), "{ran}");

    let (member, secure) = start(line, dir, Some(("ca", "good")))?;
    desk.ok(&format!("{SAVE} {secure} {CLIENT}"))?;
    let ran = desk.run(&format!("{SAVE} {} {CLIENT}", member.spec.peer_url))?;
    ensure!(ran.code == Some(2) && names_client_url(ran.stderr_text(), &member), "{ran}");
    ensure!(!ran.stderr_text().contains("certificate"), "{ran}");

    // Only a certificate that lacks the key usage is blamed for it.
    let ran = desk.run(&format!("{SAVE} {secure} {}", CLIENT.replace("good", "serving")))?;
    let said = ran.stderr_text();
    ensure!(said.contains("does not allow the clientAuth") && !said.contains("peer port"), "{ran}");

    // As with k3s, the peers have a CA of their own, so the port cannot be asked.
    let (member, _) = start(line, dir, Some(("rogue", "stranger")))?;
    for flags in [CLIENT.to_owned(), CLIENT.replace("ca.crt", "rogue.crt")] {
        let save = format!("{SAVE} {} {flags}", member.spec.peer_url);
        desk.expect(&save, 2, &["wrong CA", "if this endpoint is etcd's peer port"])?;
    }
    Ok(())
}
