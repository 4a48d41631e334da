//! Keys, signatures and extensions of certificates, compared with etcdctl against a real server.
//!
//! Guards against refusing what etcdctl accepts without saying why, and against accepting what it refuses.

use std::path::Path;

use anyhow::{Result, ensure};
use rayon::prelude::*;

use crate::{
    backup::live_flags::Server,
    support::{
        peers::{Line, Needs, programs},
        suite::{Suite, is_long},
        workdir::Desk,
    },
};

/// `issue NAME ISSUER KEY SIGNING EXTENSIONS…` creates `NAME.crt` with its chain, and `NAME.key`. Each case changes one step.
const ISSUE: &str = r#"
    ec='ec -pkeyopt ec_paramgen_curve'; p256=$ec:P-256; sans=subjectAltName=IP:127.0.0.1; ca=basicConstraints=critical,CA:TRUE
    issue() {
      local name=$1 issuer=$2 key=$3 signing=$4 by="-CA $2.crt -CAkey $2.key"
      shift 4; printf '%s\n' subjectKeyIdentifier=hash "$@" > $name.cnf
      test $issuer != $name || by="-key $name.key"
      openssl req -new -newkey $key -nodes -subj /CN=$name -keyout $name.key |
        { request=$(cat); openssl x509 -req $by -days 2 -set_serial $RANDOM $signing -extfile $name.cnf -out $name.crt <<< "$request"; }
      test $issuer = $name -o $issuer = ca || cat $issuer.crt >> $name.crt
    }
    root() { issue ca ca "${1:-$p256}" '' "${2:-$ca}" "${@:3}"; }
    server() { issue server ca "${1:-$p256}" "$2" $sans "${@:3}"; }
    client() { issue client ca "${1:-$p256}" "$2" "${@:3}"; }
    between() { issue between ca "$p256" '' "$@"; issue server between "$p256" '' $sans; }
    all() { root "$1"; server "$1" "$2"; client "$1" "$2"; }
    all"#;

/// How a case ends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Saves,
    /// etcdctl fails too. Ours has these words.
    Fails(&'static str),
    /// etcdctl saves. Ours has these words, and the manual lists the refusal.
    Differs(&'static str),
}

const CASES: [(&str, End); 31] = [
    ("", End::Saves),
    ("all \"$ec:P-384\" -sha384", End::Saves),
    ("all \"$ec:P-521\" -sha512", End::Saves),
    ("all \"$ec:P-521\" -sha256", End::Saves),
    ("all \"$p256\" -sha512", End::Saves),
    ("all \"$ec:P-384\" -sha512", End::Saves),
    ("all ed25519", End::Saves),
    ("all rsa:2048 -sha512", End::Saves),
    ("all rsa:2048 '-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest'", End::Saves),
    ("client 'rsa:4608 -pkeyopt rsa_keygen_primes:2'", End::Saves),
    ("client rsa:2048; openssl rsa -traditional -in client.key -out client.key", End::Saves),
    ("openssl ec -no_public -in client.key -out client.key", End::Saves),
    (
        "openssl ec -no_public -in client.key | openssl pkcs8 -topk8 -nocrypt > key; mv key client.key",
        End::Saves,
    ),
    (
        "{ openssl ecparam -name prime256v1; openssl ec -in client.key; } > key; mv key client.key",
        End::Saves,
    ),
    ("client '' '' $ca certificatePolicies=critical,1.2.3.4", End::Saves),
    ("server '' '' certificatePolicies=1.2.3.4 extendedKeyUsage=serverAuth", End::Saves),
    ("root '' '' certificatePolicies=critical,1.2.3.4; server; client", End::Saves),
    ("between $ca keyUsage=keyCertSign", End::Saves),
    ("server '' '' $ca; cat server.crt >> ca.crt", End::Saves),
    ("server '' '' $ca", End::Differs("CA:TRUE")),
    ("server '' '' certificatePolicies=critical,1.2.3.4", End::Differs("certificatePolicies")),
    ("between $ca certificatePolicies=critical,1.2.3.4", End::Differs("certificatePolicies")),
    ("server rsa:1024", End::Differs("too short")),
    ("client rsa:1024", End::Differs("too short")),
    ("root rsa:1024; server; client", End::Differs("too short")),
    ("server '' -sha1", End::Fails("SHA-1")),
    ("server '' '' extendedKeyUsage=clientAuth", End::Fails("serverAuth")),
    ("server '' '' 1.2.3.4=critical,ASN1:NULL", End::Fails("critical extension 1.2.3.4")),
    ("between $ca keyUsage=digitalSignature", End::Fails("keyCertSign")),
    ("root '' basicConstraints=CA:FALSE; server; client", End::Fails("CA:TRUE")),
    (
        "root '' '' 'nameConstraints=critical,permitted;IP:10.0.0.0/255.0.0.0'; server; client",
        End::Fails("name constraint"),
    ),
];

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V37]) {
        let name = format!("certificates::save_succeeds_where_etcdctl_does_with_{}", line.tag());
        let needs = Needs::lines(&[line, Line::V37]).and_tools(&["openssl"]);
        suite.add(name, needs, move |dir| matrix(line, dir));
    }
}

fn matrix(line: Line, dir: &Path) -> Result<()> {
    // Such a key takes up to a minute to generate.
    let cases = Vec::from_iter(
        CASES.into_iter().chain(is_long().then_some(("client rsa:8192", End::Saves))),
    );
    let pool = rayon::ThreadPoolBuilder::new().num_threads(4).build()?;
    let one = |(number, (change, end)): (usize, &(&str, End))| {
        let failure = compare(line, &dir.join(number.to_string()), change, *end).err()?;
        Some(format!("{change}: wanted {end:?}: {failure:#}"))
    };
    let failures: Vec<String> =
        pool.install(|| cases.par_iter().enumerate().filter_map(one).collect());
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    // The server makes its own certificate, with a P-521 key.
    let desk = Desk::new(dir);
    let server = Server::start(line, &desk, "auto", "--auto-tls")?;
    let flags = "--cacert auto/fixtures/client/cert.pem --dial-timeout 30s";
    desk.ok(&format!("etcdsnap save --endpoints {} {flags} auto.db", server.secure)).map(drop)
}

fn compare(line: Line, dir: &Path, change: &str, end: End) -> Result<()> {
    std::fs::create_dir(dir)?;
    let desk = Desk::new(dir);
    desk.ok(&format!("{ISSUE}\n{change}"))?;
    let demands =
        "--cert-file server.crt --key-file server.key --client-cert-auth --trusted-ca-file ca.crt";
    let (server, etcdctl) = (
        Server::spawn(line, &desk, "data", demands)?,
        programs(Line::V37)?.etcdctl.display().to_string(),
    );
    // The server's HTTP gateway connects to any of its listeners with the server's certificate, which it may refuse itself.
    let ask = format!("{etcdctl} --endpoints {} get key", server.member.client_url);
    desk.ok(&format!("for attempt in $(seq 60); do {ask} && exit; sleep 0.2; done; false"))?;
    let save = |program: &str, seconds: u32| {
        desk.run(&format!(
            "{program} snapshot save out.db --endpoints https://{} --cacert ca.crt --cert client.crt --key client.key \
             --dial-timeout {seconds}s --command-timeout {seconds}s",
            server.secure
        ))
    };
    let (ours, fails) = (save("etcdsnap", 60)?, matches!(end, End::Fails(_)));
    // etcdctl notices most failures only when its time is over.
    let theirs = save(&etcdctl, if fails { 3 } else { 60 })?;
    ensure!((theirs.code == Some(0)) != fails, "{theirs}");
    let said = ours.stderr_text();
    match end {
        End::Saves => ensure!(ours.code == Some(0), "{ours}"),
        End::Fails(words) | End::Differs(words) => {
            let is_dump = said.contains(['{', '[']) || said.contains("Error(");
            ensure!(ours.code == Some(2) && said.contains(words) && !is_dump, "{ours}");
        }
    }
    Ok(())
}
