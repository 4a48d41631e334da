//! Flags, variables, certificates and users for the snapshot of a running member, compared with etcdctl.
//!
//! Guards against a script that reaches another server than with etcdctl, against trusting a certificate that etcdctl refuses,
//! and against a failure without its reason.

use std::path::Path;

use anyhow::{Result, ensure};
use rayon::prelude::*;
use serde_json::json;

use crate::support::{
    gateway::key,
    load::{ROOT_PASSWORD, leave_auth_on},
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

/// Creates the CAs `ca` and `rogue`, and certificates. Only `openssl ca` can set both dates.
pub const CERTIFICATES: &str = r#"
    new='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
    sans='-addext subjectAltName=IP:127.0.0.1,DNS:localhost'
    for ca in ca rogue; do openssl req -x509 $new $sans -days 2 -subj /CN=$ca -keyout $ca.key -out $ca.crt; done
    printf '%s\n' [ca] default_ca=own [own] database=index serial=serial new_certs_dir=. default_md=sha256 \
      copy_extensions=copy policy=any [any] commonName=supplied > config; touch index
    issue() {
      openssl req $new $5 -subj /CN=$1 -keyout $1.key -out request
      openssl ca -batch -notext -rand_serial -config config -cert $2.crt -keyfile $2.key -in request -out $1.crt \
        -startdate ${3}0101000000Z -enddate ${4}0101000000Z
    }
    issue good ca 2020 2090 "$sans"; issue root ca 2020 2090; issue expired ca 2020 2021 "$sans"
    issue early ca 2089 2090 "$sans"; issue stranger rogue 2020 2090 "$sans"
    issue elsewhere ca 2020 2090 '-addext subjectAltName=DNS:etcd.example'"#;
const CLIENT: &str = "--cacert ca.crt --cert good.crt --key good.key";

pub fn trials(suite: &mut Suite) {
    let needs = |line| Needs::lines(&[line]).and_tools(&["openssl"]);
    suite.add("live_flags::every_invocation_ends_as_that_of_etcdctl", needs(Line::V36), matrix);
    for line in Line::ALL {
        let name = format!("live_flags::certificates_and_users_of_{}_are_explained", line.tag());
        suite.add(name, needs(line), move |dir| explained(line, dir));
    }
}

/// A member that has its name as a key. It listens with and without TLS, on ports and on unix sockets.
pub struct Server {
    pub member: Member,
    /// `HOST:PORT` with TLS.
    pub secure: String,
}

impl Server {
    pub fn start(line: Line, desk: &Desk, name: &str, flags: &str) -> Result<Self> {
        let mut server = Self::spawn(line, desk, name, flags)?;
        server.member.wait_until_healthy()?;
        server.member.gateway().call("kv/put", &json!({"key": key(name.as_bytes())}))?;
        Ok(server)
    }

    /// Starts the member without its key, and does not wait for it.
    pub fn spawn(line: Line, desk: &Desk, name: &str, flags: &str) -> Result<Self> {
        let (plain, peer, secure) = (free_url()?, free_url()?, free_url()?.replace("http://", ""));
        let urls = format!(
            "{plain},https://{secure},unix://{},unixs://{}",
            socket(&plain),
            socket(&secure)
        );
        let flags = format!(
            "--data-dir {name} --unsafe-no-fsync --bcrypt-cost 4 --heartbeat-interval 10 --election-timeout 100 --listen-client-urls {urls} \
             --advertise-client-urls {plain} --listen-peer-urls {peer} {flags}"
        );
        let mut command = crate::support::server::tied(&programs(line)?.etcd);
        command.current_dir(&desk.dir).args(flags.split_whitespace());
        let member =
            Member::spawn_command(Spec::single(line, &desk.dir.join(name), &peer), plain, command)?;
        Ok(Self { member, secure })
    }
}

/// The name of the unix socket that goes with an address. A server cannot use the same name for both.
fn socket(address: &str) -> String {
    address.replace("http://", "").replace("127.0.0.1", "localhost")
}

fn shows(certificate: &str) -> String {
    format!("--cert-file {certificate}.crt --key-file {certificate}.key")
}

pub fn demands() -> String {
    shows("good") + " --client-cert-auth --trusted-ca-file ca.crt"
}

fn matrix(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok(CERTIFICATES)?;
    let start = |name, flags: String| Server::start(Line::V36, &desk, name, &flags);
    let (open, strict, users) = (
        start("open", shows("good"))?,
        start("strict", demands())?,
        start("users", shows("rogue"))?,
    );
    leave_auth_on(users.member.gateway())?;
    let invocations = invocations(&open, &strict, &users);
    let etcdctl = programs(Line::V36)?.etcdctl.display().to_string();
    // Returns the name of the server that was reached.
    let reached = |program: &str,
                   (variables, flags): &(String, String),
                   out: String,
                   seconds: u32| {
        let save = format!(
            "{variables} {program} snapshot save {out} {flags} --command-timeout {seconds}s --dial-timeout {seconds}s"
        );
        let ran = desk.run(&format!("{save} >&2; etcdsnap keys {out}"))?;
        anyhow::Ok(((ran.code == Some(0)).then(|| ran.stdout_text()), ran))
    };
    let compare = |(number, invocation)| {
        let (ours, ran) = reached("etcdsnap", invocation, format!("ours-{number}"), 10)?;
        // etcdctl notices most failures only when its time is over.
        let (theirs, said) = reached(
            &etcdctl,
            invocation,
            format!("theirs-{number}"),
            if ours.is_some() { 30 } else { 3 },
        )?;
        ensure!(ours == theirs, "{ran}\n{said}");
        Ok(usize::from(ours.is_some()))
    };
    let pool = rayon::ThreadPoolBuilder::new().num_threads(8).build()?;
    let ends: Vec<Result<usize>> =
        pool.install(|| invocations.par_iter().enumerate().map(compare).collect());
    let differences: Vec<_> =
        ends.iter().filter_map(|end| Some(end.as_ref().err()?.to_string())).collect();
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    let (all, saved) = (ends.len(), ends.iter().flatten().sum::<usize>());
    eprintln!("conformance: {all} invocations end as with etcdctl, {saved} with a snapshot");
    Ok(())
}

/// Returns the variables and flags of each invocation.
fn invocations(open: &Server, strict: &Server, users: &Server) -> Vec<(String, String)> {
    let (plain, locked) = (open.member.client_url.replace("http://", ""), &users.member.client_url);
    let (secure, strict) = (&open.secure, &strict.secure);
    let mut flags = Vec::new();
    for scheme in ["", "http://", "https://", "unix://", "unixs://"] {
        for address in [&plain, secure] {
            let address = if scheme.starts_with("unix") { &socket(address) } else { address };
            for tls in
                ["", "--cacert ca.crt", "--insecure-skip-tls-verify", "--insecure-transport=false"]
            {
                flags.push(format!("{scheme}{address} {tls}"));
            }
        }
    }
    for client in ["good", "root", "expired", "early", "stranger"] {
        flags.push(format!("{strict} --cacert ca.crt --cert {client}.crt --key {client}.key"));
    }
    for wrong in [
        "",
        "--cert good.crt",
        "--key good.key",
        "--cert good.crt --key root.key",
        "--cert= --key=",
    ] {
        flags.push(format!("{strict} --cacert ca.crt {wrong}"));
    }
    let root = format!("root:{ROOT_PASSWORD}");
    for user in [
        &root,
        "root:wrong",
        "nobody:x",
        "''",
        &format!("root --password {ROOT_PASSWORD}"),
        &format!("{root} --password {ROOT_PASSWORD}"),
    ] {
        flags.push(format!("{locked} --user {user}"));
    }
    flags.extend([
        format!("{plain} --user {root}"),
        format!("{plain},{locked}"),
        format!("{plain} --endpoints {locked}"),
        format!("http://{plain}/"),
        format!("unix:{}", socket(&plain)),
        format!("unix://$PWD/{}", socket(&plain)),
        format!("http://{plain} --cacert missing.crt"),
        format!("{secure} --cacert rogue.crt"),
        format!("{secure} --cacert rogue.crt --cacert ca.crt"),
        format!("{secure} --insecure-skip-tls-verify=false --cacert rogue.crt"),
        format!("{} --cacert ca.crt", secure.replace("127.0.0.1", "localhost")),
        format!("{} --cacert rogue.crt --user {root}", users.secure),
    ]);
    let variables = [
        (format!("ETCDCTL_API=3 ETCDCTL_ENDPOINTS={plain} ETCDCTL_UNKNOWN=1"), String::new()),
        (format!("ETCDCTL_ENDPOINTS={plain}"), format!("--endpoints {plain}")),
        ("ETCDCTL_ENDPOINTS=".to_owned(), format!("--endpoints {plain}")),
        ("ETCDCTL_CACERT=".to_owned(), format!("--endpoints {plain}")),
        (format!("ETCDCTL_ENDPOINTS={strict}"), CLIENT.to_owned()),
        (
            "ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=good.crt ETCDCTL_KEY=good.key".to_owned(),
            format!("--endpoints {strict}"),
        ),
        ("ETCDCTL_CACERT=ca.crt".to_owned(), format!("--endpoints {strict} {CLIENT}")),
        ("ETCDCTL_INSECURE_SKIP_TLS_VERIFY=1".to_owned(), format!("--endpoints {secure}")),
        (
            "ETCDCTL_INSECURE_SKIP_TLS_VERIFY=false".to_owned(),
            format!("--endpoints https://{secure}"),
        ),
        (
            "SSL_CERT_FILE=ca.crt ETCDCTL_INSECURE_TRANSPORT=false".to_owned(),
            format!("--endpoints {secure}"),
        ),
        (format!("ETCDCTL_USER={root}"), format!("--endpoints {locked}")),
        (format!("ETCDCTL_PASSWORD={ROOT_PASSWORD}"), format!("--endpoints {locked} --user root")),
    ];
    flags
        .into_iter()
        .map(|flags| (String::new(), format!("--endpoints {flags}")))
        .chain(variables)
        .collect()
}

fn explained(line: Line, dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok(CERTIFICATES)?;
    let save = |server: &Server, flags: &str, code, words: &[&str]| {
        let save =
            format!("etcdsnap save --dial-timeout 20s --endpoints {} {flags} a.db", server.secure);
        desk.expect(&format!("rm -f a.db; {save}"), code, words)?;
        ensure!(dir.join("a.db").exists() == (code == 0), "{save}");
        Ok(())
    };
    for (name, reason) in [
        ("expired", "expired on 2021-01-01"),
        ("early", "not yet valid"),
        ("stranger", "wrong CA"),
        ("root", "a CN but no SAN"),
        ("elsewhere", "SANs DNS:etcd.example"),
    ] {
        let server = Server::start(line, &desk, name, &shows(name))?;
        save(
            &server,
            CLIENT,
            2,
            &[reason, &format!("subject CN={name}, issuer CN="), "valid from"],
        )?;
        save(&server, "--insecure-skip-tls-verify", 0, &[])?;
    }
    save(&Server::start(line, &desk, "auto", "--auto-tls")?, "--insecure-skip-tls-verify", 0, &[])?;
    let server = Server::start(line, &desk, "strict", &demands())?;
    let as_client = |name: &str| CLIENT.replace("good", name);
    save(&server, CLIENT, 0, &[])?;
    save(&server, "", 2, &["TLS", "next: etcdsnap save --endpoints https://"])?;
    save(&server, "--cacert ca.crt", 2, &["requires a client certificate"])?;
    save(&server, "--cacert ca.crt --cert good.crt --key root.key", 2, &["does not match"])?;
    save(&server, &as_client("expired"), 2, &["client certificate, which expired"])?;
    save(&server, &as_client("stranger"), 2, &["wrong CA"])?;
    leave_auth_on(server.member.gateway())?;
    save(&server, CLIENT, 2, &["--user"])?;
    save(&server, &format!("{CLIENT} --user root:wrong"), 2, &["authentication failed"])?;
    save(&server, &format!("{CLIENT} --user root:{ROOT_PASSWORD}"), 0, &[])?;
    save(&server, &as_client("root"), 0, &[])
}
