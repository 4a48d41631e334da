//! Compares `serve` with real servers, through every release of etcdctl.
//!
//! Guards against answers that only look right: another count or order, an error in other words, a header that a
//! client cannot use.

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde_json::Value;

use crate::support::{
    api_server::Cluster,
    dataset::{Dataset, loaded, seed},
    files::{copy_tree, traces},
    fixtures::Fixture,
    gateway::{bytes, int, list},
    ours,
    peers::{Line, Needs, kube},
    run::{Ran, run},
    server::{Member, Spec, free_url},
    serving::{Serving, ask, overhear},
    suite::{Suite, is_long},
};

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V34, Line::V37]) {
        suite.add(
            format!("serve::every_etcdctl_reads_what_a_server_of_{}_answers", line.tag()),
            Needs::lines(&Line::ALL),
            move |dir| reads(&*loaded(line)?, dir),
        );
        suite.add(
            format!("serve::watches_tell_what_a_server_of_{}_tells", line.tag()),
            Needs::lines(&Line::ALL),
            move |dir| watches(&*loaded(line)?, dir),
        );
    }
    suite.add("serve::a_snapshot_is_what_save_writes", Needs::lines(&Line::ALL), |dir| {
        snapshots(&*loaded(Line::V36)?, dir)
    });
    suite.add(
        "serve::thousands_of_useless_clients_lose_their_places",
        Needs::lines(&[Line::V36]),
        |_| useless_clients(),
    );
    suite.add("serve::every_write_is_refused", Needs::lines(&Line::ALL), |dir| {
        writes(&*loaded(Line::V36)?, dir)
    });
    suite.add(
        "serve::reads_stay_at_an_earlier_revision_and_watches_go_on",
        Needs::lines(&Line::ALL),
        |dir| earlier(&*loaded(Line::V36)?, dir),
    );
    suite.add(
        "serve::tls_lets_only_known_clients_in",
        Needs::lines(&Line::ALL).and_tools(&["openssl"]),
        |dir| encrypted(&*loaded(Line::V36)?, dir),
    );
    suite.add(
        "serve::kube_up_prints_a_kubeconfig_that_works",
        Needs::lines(&[Line::V36]).and_fixtures().and_kube(),
        kube_up,
    );
    for name in ["kube-36", "kube-37-secretbox"] {
        suite.add(
            format!("serve::an_api_server_reads_{}", name.replace('-', "_")),
            Needs::lines(&[Line::V36]).and_fixtures().and_exact_kube(),
            move |dir| api_server(name, dir),
        );
    }
}

fn openssl(dir: &Path, args: &str) -> Result<()> {
    let made = run(Command::new("openssl").current_dir(dir).args(args.split(' ')))?;
    ensure!(made.code == Some(0), "{made}");
    Ok(())
}

/// Clients need a certificate of the CA. The access log has a line for each of their requests.
fn encrypted(set: &Dataset, dir: &Path) -> Result<()> {
    let new = "req -x509 -newkey rsa:2048 -nodes -days 2";
    openssl(dir, &format!("{new} -keyout ca.key -out ca.crt -subj /CN=ca"))?;
    for (name, more) in [("server", "-addext subjectAltName=IP:127.0.0.1"), ("client", "")] {
        let keys = format!("-keyout {name}.key -out {name}.crt -subj /CN={name}");
        let more = format!("-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE {more}");
        openssl(dir, format!("{new} {keys} {more}").trim())?;
    }
    let file = |name: &str| dir.join(name).display().to_string();
    let [ca, certificate, key, log] = ["ca.crt", "server.crt", "server.key", "log"].map(file);
    let tls = ["--trusted-ca-file", &ca, "--cert-file", &certificate, "--key-file", &key];
    let serving = Serving::start(&set.data_dir, &[&tls[..], &["--access-log", &log]].concat())?;
    ensure!(serving.url.starts_with("https://"), "{}", serving.url);
    let [client, client_key] = ["client.crt", "client.key"].map(file);
    for line in Line::ALL {
        let get = ["get", "some-key", "--rev=0", "--cacert", &ca];
        let stranger = ask(line, &serving.url, &[&get[..], &["--command-timeout=2s"]].concat())?;
        ensure!(stranger.code != Some(0), "{stranger}");
        let known = [&get[..], &["--cert", &client, "--key", &client_key]].concat();
        let known = ask(line, &serving.url, &known)?;
        ensure!(known.code == Some(0), "{known}");
    }
    serving.stop(Signal::TERM)?;
    let log = fs::read_to_string(log)?;
    let lines = log.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    ensure!(lines.len() == Line::ALL.len(), "{log}");
    for line in lines {
        let keys = &line["ranges"][0];
        ensure!(line["method"] == "etcdserverpb.KV/Range" && keys["key"] == "some-key", "{line}");
        ensure!(keys["revision"] == 0 && line["peer"].is_string(), "{line}");
    }
    Ok(())
}

fn kube_up(dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack("kube-36", dir)?;
    // An API server ends if it cannot write the built-in objects of its release, so this one stores them first.
    Cluster::start(&fixture.root)?.stop()?;
    let data = fixture.root.join("data");
    let (apiserver, keys) = (&kube()?.apiserver, fixture.root.join("encryption.json"));
    let mut args = ours::words(&["kube", "up"], &data, &["--apiserver"]);
    args.extend([apiserver.as_os_str(), "--encryption-config".as_ref(), keys.as_os_str()]);
    let log = dir.join("access");
    args.extend(["--access-log".as_ref(), log.as_os_str()]);
    let (running, line) = Serving::run(&args, &data)?;
    let config = line.trim().strip_prefix("export KUBECONFIG=");
    let config = config.with_context(|| format!("{line:?} instead of a kubeconfig"))?;
    let kubectl = |args: &[&str]| {
        run(Command::new(&kube()?.kubectl).env("HOME", dir).env("KUBECONFIG", config).args(args))
    };
    let shown = kubectl(&["get", "secrets", "-A", "-o", "name"])?;
    ensure!(shown.code == Some(0) && shown.stdout_text().lines().count() > 3, "{shown}");
    let refused = kubectl(&["delete", "namespace", "shop"])?;
    ensure!(refused.code != Some(0), "{refused}");
    let mode = Path::new(config).with_file_name(".").metadata()?.permissions().mode();
    ensure!(mode & 0o077 == 0, "other users can enter the directory of the kubeconfig: {mode:o}");
    running.stop(Signal::INT)?;
    ensure!(
        fs::read_to_string(log)?.contains("/registry/secrets/"),
        "the access log lacks the Secrets"
    );
    ensure!(!Path::new(config).exists(), "{config} is still there");
    Ok(())
}

/// An API server starts on a file that nobody can change, and shows what it showed when the objects were written.
fn api_server(name: &str, dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack(name, dir)?;
    let (root, data) = (&fixture.root, fixture.root.join("data"));
    let before = traces(&data)?;
    let serving = Serving::start(&data, &[])?;
    let header =
        || anyhow::Ok(ask(Line::V36, &serving.url, &["get", "none", "-w", "json"])?.stdout_text());
    let (start, first) = (Instant::now(), header()?);
    let cluster = Cluster::above(root, &serving.url)?;
    eprintln!("conformance: an API server on {name} is ready after {:?}", start.elapsed());
    let recorded: Value = serde_json::from_slice(&fs::read(root.join("kubectl-get-all.json"))?)?;
    let recorded = recorded.as_object().context("objects by resource")?;
    let (mut same, mut newer) = (0, 0);
    for (resource, objects) in recorded {
        // The API server makes these itself.
        if resource == "componentstatuses" || resource.starts_with("apiservices") {
            continue;
        }
        let shown = cluster.kubectl(&["get", resource, "-A", "-o", "json"])?;
        let shown: Value = serde_json::from_str(&shown)?;
        for object in list(objects) {
            let id = |one: &Value| one["metadata"]["uid"].clone();
            let found = list(&shown["items"]).iter().find(|one| id(one) == id(object));
            let revision = |one: &Value| int(&one["metadata"]["resourceVersion"]);
            match found {
                Some(found) if found == object => same += 1,
                // The servers changed and deleted a few objects after they were recorded.
                Some(found) if revision(found)? > revision(object)? => newer += 1,
                None => newer += 1,
                Some(found) => bail!("{resource}: {found}\nrecorded: {object}"),
            }
        }
    }
    ensure!(same > 100 && newer < 10, "{same} objects are the same, {newer} are newer");
    for (words, wanted) in [
        ("get namespaces -w --request-timeout=5s", "shop"),
        ("explain deployments.spec.replicas", "desired pods"),
        ("auth can-i list pods --as system:kube-scheduler", "yes"),
    ] {
        let shown = cluster.kubectl(&words.split(' ').collect::<Vec<_>>())?;
        ensure!(shown.contains(wanted), "{words}: {shown}");
    }
    let stranger = cluster.kubectl(&["auth", "can-i", "list", "pods", "--as", "nobody"]);
    ensure!(stranger.is_err(), "everybody may list pods");
    crate::kubernetes::kube_objects::compare(&cluster.objects()?, root)?;
    tables(&cluster, root)?;
    ensure!(cluster.kubectl(&["create", "namespace", "new"]).is_err(), "a write succeeded");
    ensure!(first.contains("revision") && header()? == first, "the revision has changed");
    cluster.stop()?;
    serving.stop(Signal::TERM)?;
    ensure!(traces(&data)? == before, "the data dir has changed");
    Ok(())
}

/// `kube get` shows the same tables as kubectl, for all resources.
fn tables(cluster: &Cluster, root: &Path) -> Result<()> {
    let resources = cluster.kubectl(&["api-resources", "--verbs=list", "-o", "name"])?;
    let (data, keys) = (root.join("data"), root.join("encryption.json").display().to_string());
    let mut tables = 0;
    for resource in resources.lines() {
        // The API server makes these itself.
        if resource == "componentstatuses" {
            continue;
        }
        for more in [&[][..], &["-o", "wide"], &["-o", "name"]] {
            // As events of the core group, which they are in the file, these have other names.
            if resource == "events.events.k8s.io" && more.contains(&"name") {
                continue;
            }
            let args = [&[resource, "-A"], more].concat();
            let own = [&args[..], &["--encryption-config", &keys]].concat();
            let both = || {
                let ours = ours::etcdsnap(&ours::words(&["kube", "get"], &data, &own))?;
                let theirs = cluster.kubectl(&[&["get"], &args[..]].concat())?;
                Ok::<_, anyhow::Error>((ours.stdout_text(), theirs))
            };
            let (mut ours, mut theirs) = both()?;
            if ours != theirs {
                // An age may have changed in between.
                (ours, theirs) = both()?;
            }
            ensure!(ours == theirs, "{args:?}\n--- kube get\n{ours}\n--- kubectl\n{theirs}");
            tables += usize::from(!theirs.is_empty());
        }
    }
    ensure!(tables > 60, "only {tables} tables");
    Ok(())
}

/// `serve` on the files of a killed member, and its server on a copy of them.
pub struct Pair {
    pub ours: Serving,
    pub theirs: Member,
    /// Shortly before the server started.
    start: Instant,
}

impl Pair {
    /// Starts both. `more` are arguments of `serve`.
    pub fn start(set: &Dataset, dir: &Path, more: &[&str]) -> Result<Self> {
        let (start, copy) = (Instant::now(), dir.join("theirs"));
        copy_tree(&set.data_dir, &copy)?;
        let theirs = Member::start(Spec::single(set.line, &copy, &free_url()?))?;
        let data = dir.join("ours");
        copy_tree(&set.data_dir, &data)?;
        Ok(Self { ours: Serving::start(&data, more)?, theirs, start })
    }

    /// Runs a command with both servers, and compares what it prints and its exit code.
    fn compare(&self, client: Line, args: &[&str]) -> Result<()> {
        let ours = ask(client, &self.ours.url, args)?;
        let theirs = ask(client, &self.theirs.client_url, args)?;
        let by = args.iter().find_map(|arg| arg.strip_prefix("--sort-by="));
        let own = shown(&ours, &self.ours.url, by);
        let wanted = shown(&theirs, &self.theirs.client_url, by);
        ensure!(
            own == wanted,
            "{client} {args:?}\n--- serve\n{}\n--- the server\n{}",
            excerpt(&own, &wanted),
            excerpt(&wanted, &own)
        );
        Ok(())
    }
}

/// The part of `text` where it begins to differ from `other`.
fn excerpt(text: &str, other: &str) -> String {
    let same = text.chars().zip(other.chars()).take_while(|(one, other)| one == other).count();
    text.chars().skip(same.saturating_sub(200)).take(600).collect()
}

/// What a command printed, without what depends on the time or the address. `by` is the field by which keys are sorted.
pub fn shown(ran: &Ran, url: &str, by: Option<&str>) -> String {
    let address = url.trim_start_matches("http://");
    let text = |text: String| text.replace(url, "URL").replace(address, "URL");
    let out = text(ran.stdout_text());
    let out = serde_json::from_str(&out).map_or(out, |mut json: Value| {
        timeless(&mut json);
        in_certain_order(&mut json, by);
        format!("{json:#}")
    });
    // The lines of a client's log have a time.
    let errors = text(ran.stderr_text());
    let errors = errors.lines().filter(|line| !line.starts_with('{'));
    let lines = out.lines().filter(|line| !line.starts_with("\"RaftTerm\"")).chain(errors);
    format!("{:?}\n{}", ran.code, lines.collect::<Vec<_>>().join("\n"))
}

/// Sorts keys with the same value of the field `by` by their names. etcd leaves their order open.
fn in_certain_order(json: &mut Value, by: Option<&str>) {
    let field = match by {
        Some("CREATE") => "create_revision",
        Some("MODIFY") => "mod_revision",
        Some("VERSION") => "version",
        Some("VALUE") => "value",
        _ => return,
    };
    if let Some(kvs) = json["kvs"].as_array_mut() {
        kvs.chunk_by_mut(|one, next| one[field] == next[field])
            .for_each(|same| same.sort_by_key(|kv| kv["key"].to_string()));
    }
}

/// Removes what a server changes when it starts: the term, and the URLs where it listens.
fn timeless(json: &mut Value) {
    match json {
        Value::Array(all) => all.iter_mut().for_each(timeless),
        Value::Object(fields) => {
            fields.remove("raft_term");
            fields.remove("clientURLs");
            // Servers before 3.6 do not send it.
            fields.remove("hash_revision");
            fields.values_mut().for_each(timeless);
        }
        _ => {}
    }
}

/// A random read of keys with the flags that `client` has.
fn random_get(rng: &mut fastrand::Rng, set: &Dataset, client: Line) -> Result<Vec<String>> {
    let (oldest, newest) = (set.latest().compact_revision.max(1), set.content.revision);
    let mut args = vec!["get".to_owned()];
    let kv = rng.choice(&set.content.keys).context("the data has keys")?;
    // Keys can have bytes that no argument can contain.
    let key = String::from_utf8(bytes(&kv.key)?).unwrap_or_default().replace('\0', "");
    let part = key.chars().take(rng.usize(..=key.chars().count())).collect::<String>();
    match rng.u8(..8) {
        0 | 1 if !key.is_empty() => args.push(key),
        2 | 3 if !part.is_empty() => args.extend([part, "--from-key".into()]),
        4 => args.extend(["a".into(), "q".into()]),
        _ => args.extend([part, "--prefix".into()]),
    }
    if rng.u8(..3) == 0 {
        // Sometimes compacted or in the future.
        args.push(format!("--rev={}", rng.i64((oldest - 20).max(1)..newest + 5)));
    }
    if rng.u8(..4) == 0 {
        let by = rng.choice(["CREATE", "MODIFY", "VERSION", "VALUE"]).unwrap_or_default();
        args.extend([format!("--sort-by={by}"), "-w=json".into()]);
        args.extend(rng.bool().then(|| "--order=DESCEND".into()));
        return Ok(args);
    }
    if rng.u8(..3) == 0 {
        args.push(format!("--limit={}", rng.u8(..20)));
    }
    args.extend(rng.bool().then(|| "--sort-by=KEY".into()));
    args.extend(rng.bool().then(|| "--order=DESCEND".into()));
    if client >= Line::V36 && rng.u8(..3) == 0 {
        let bound = rng.choice(["min-mod", "max-mod", "min-create", "max-create"]);
        let revision = rng.i64(oldest..=newest);
        args.push(format!("--{}-rev={revision}", bound.unwrap_or_default()));
    }
    match rng.u8(..8) {
        0 => args.push("--keys-only".into()),
        1 if client >= Line::V35 => args.extend(["--count-only".into(), "-w=fields".into()]),
        2 => args.push("-w=simple".into()),
        3 => args.push("-w=fields".into()),
        4 => args.push("--consistency=s".into()),
        _ => args.push("-w=json".into()),
    }
    Ok(args)
}

fn reads(set: &Dataset, dir: &Path) -> Result<()> {
    let pair = Pair::start(set, dir, &[])?;
    let mut rng = fastrand::Rng::with_seed(seed());
    let rounds = if is_long() { 400 } else { 15 };
    for client in Line::ALL {
        for _ in 0..rounds {
            let args = random_get(&mut rng, set, client)?;
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            pair.compare(client, &args)?;
        }
        let fixed: [&[&str]; 8] = [
            &["member", "list", "-w", "json"],
            &["alarm", "list"],
            &["user", "list"],
            &["role", "list"],
            &["endpoint", "hashkv", "-w", "json"],
            &["user", "get", "nobody-has-this-name"],
            &["role", "get", "nobody-has-this-name"],
            &["get", ""],
        ];
        for args in fixed {
            pair.compare(client, args)?;
        }
        // Up to 3.5, servers show what is stored for the role root, and not what it may do.
        let is_shown = |role: &&String| set.line >= Line::V36 || *role != "root";
        for role in set.content.roles.keys().filter(is_shown) {
            pair.compare(client, &["role", "get", role])?;
        }
        for user in set.content.users.keys() {
            pair.compare(client, &["user", "get", user])?;
        }
        leases(&pair, set, client)?;
        let health = ask(client, &pair.ours.url, &["endpoint", "health"])?;
        ensure!(health.code == Some(0), "{health}");
        status(&pair, client)?;
        // The stored URLs are those of a real cluster.
        let all = ask(client, &pair.ours.url, &["endpoint", "status", "--cluster"])?.stdout_text();
        ensure!(
            !all.is_empty()
                && all.lines().all(|line| line.starts_with(&format!("{},", pair.ours.url))),
            "{all}"
        );
    }
    pair.ours.stop(Signal::TERM)
}

/// Servers list leases and their keys in any order, and the time runs.
fn leases(pair: &Pair, set: &Dataset, client: Line) -> Result<()> {
    let lines = |url: &str| -> Result<Vec<String>> {
        let ran = ask(client, url, &["lease", "list"])?;
        let mut lines: Vec<String> = ran.stdout_text().lines().map(str::to_owned).collect();
        lines.sort();
        Ok(lines)
    };
    let (ours, theirs) = (lines(&pair.ours.url)?, lines(&pair.theirs.client_url)?);
    ensure!(ours == theirs, "{client} lease list: {ours:?}, the server says {theirs:?}");
    let ids = set.content.leases.keys().take(3).map(|id| format!("{id:x}"));
    for id in ids.chain(["7fffffff".to_owned()]) {
        let told = |url: &str| -> Result<Value> {
            let args = ["lease", "timetolive", &id, "--keys", "-w", "json"];
            let mut answer: Value = serde_json::from_slice(&ask(client, url, &args)?.stdout)?;
            timeless(&mut answer);
            if let Some(keys) = answer["keys"].as_array_mut() {
                keys.sort_by_key(ToString::to_string);
            }
            Ok(answer)
        };
        let (mut ours, mut theirs) = (told(&pair.ours.url)?, told(&pair.theirs.client_url)?);
        let ttl = |answer: &mut Value| answer["ttl"].take().as_i64().unwrap_or_default();
        let (own, wanted) = (ttl(&mut ours), ttl(&mut theirs));
        ensure!(ours == theirs, "{client} lease {id}: {ours}, the server says {theirs}");
        let passed = i64::try_from(pair.start.elapsed().as_secs())? + 1;
        let is_right = (wanted..=wanted + passed).contains(&own);
        ensure!(is_right, "{client} lease {id}: {own} s, {wanted} s left after {passed} s");
    }
    Ok(())
}

/// The size and the index grow when a server starts, but the fields are the same.
fn status(pair: &Pair, client: Line) -> Result<()> {
    let told = |url: &str| -> Result<Value> {
        let ran = ask(client, url, &["endpoint", "status", "-w", "json"])?;
        let answer: Value = serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())?;
        Ok(answer[0]["Status"].clone())
    };
    let (ours, theirs) = (told(&pair.ours.url)?, told(&pair.theirs.client_url)?);
    for field in ["/header/cluster_id", "/header/member_id", "/header/revision", "/leader"] {
        let (own, wanted) = (ours.pointer(field), theirs.pointer(field));
        ensure!(own == wanted, "{client} {field}: {ours}, the server says {theirs}");
    }
    for field in ["dbSize", "dbSizeInUse", "raftIndex", "raftTerm", "version"] {
        ensure!(!ours[field].is_null(), "{client} {field}: {ours}");
    }
    Ok(())
}

fn watches(set: &Dataset, dir: &Path) -> Result<()> {
    let pair = Pair::start(set, dir, &[])?;
    let mut rng = fastrand::Rng::with_seed(seed());
    let (oldest, newest) = (set.latest().compact_revision.max(1), set.content.revision);
    let start = rng.i64(oldest..newest);
    let starts = [oldest, oldest - 1, start, newest, newest + 1].map(|rev| format!("--rev={rev}"));
    let last = format!("\"mod_revision\":{newest}");
    for client in Line::ALL {
        for rev in &starts {
            for more in [&[][..], &["--prev-kv"]] {
                let args = [&["watch", "", "--prefix", "-w=json", rev][..], more].concat();
                let told = |url: &str, name: &str| -> Result<Vec<String>> {
                    let last = (*rev != starts[4]).then_some(last.as_str());
                    let told = overhear(client, url, &args, last, &dir.join(name))?;
                    Ok(told.lines().flat_map(events).collect())
                };
                let ours = told(&pair.ours.url, "ours.txt")?;
                let theirs = told(&pair.theirs.client_url, "theirs.txt")?;
                let first = ours.iter().zip(&theirs).position(|(one, other)| one != other);
                ensure!(
                    ours == theirs,
                    "{client} {args:?}: {} events, the server has {}; {:?}",
                    ours.len(),
                    theirs.len(),
                    first.map(|at| (&ours[at], &theirs[at]))
                );
            }
        }
    }
    pair.ours.stop(Signal::INT)
}

/// The events of a line of JSON, however they are divided into responses. Other lines stay whole.
fn events(line: &str) -> Vec<String> {
    let Ok(mut response) = serde_json::from_str::<Value>(line) else {
        return vec![line.to_owned()];
    };
    timeless(&mut response);
    match response["Events"].as_array() {
        Some(events) if !events.is_empty() => events.iter().map(ToString::to_string).collect(),
        _ => vec![response.to_string()],
    }
}

fn snapshots(set: &Dataset, dir: &Path) -> Result<()> {
    let serving = Serving::start(&set.data_dir, &[])?;
    let saved = dir.join("saved.db");
    ours::succeed(&ours::words(&["save"], &set.data_dir, &[&saved.display().to_string()]))?;
    let saved = fs::read(saved)?;
    for client in Line::ALL {
        let name = dir.join(format!("{}.db", client.tag())).display().to_string();
        let ran = ask(client, &serving.url, &["snapshot", "save", &name])?;
        ensure!(ran.code == Some(0), "{ran}");
        ensure!(fs::read(&name)? == saved, "{client}: the snapshots differ");
    }
    serving.stop(Signal::TERM)
}

/// The number of connections is limited. Clients that are silent, stop in the middle of the first text or send garbage
/// must not keep others out.
fn useless_clients() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let serving = Serving::start(&loaded(Line::V36)?.data_dir, &[])?;
    let address = serving.url.trim_start_matches("http://").parse()?;
    let sent: [&[u8]; 4] = [b"", b"PRI * HT", b"\x16\x03\x01\x00\xff\x01", &[0xff; 10_000]];
    let mut clients = Vec::new();
    for number in 0..if is_long() { 10_000 } else { 2_500 } {
        // While all places are taken, the system accepts some clients and lets the others wait.
        let mut client = TcpStream::connect_timeout(&address, Duration::from_secs(60))?;
        // An error means that the server has already ended the connection.
        let _ = client.write_all(sent[number % sent.len()]);
        clients.push(client);
    }
    let memory = serving.memory();
    ensure!(
        (1..64 << 20).contains(&memory),
        "{memory} bytes of memory for {} clients",
        clients.len()
    );
    // If all places are taken, one is free after at most 20 seconds: 10 for the first byte, and 10 for the preface.
    let get = ["get", "", "--prefix", "--limit=1", "--dial-timeout=25s", "--command-timeout=25s"];
    let ran = ask(Line::V36, &serving.url, &get)?;
    ensure!(ran.code == Some(0), "{ran}");
    for (number, mut client) in clients.into_iter().enumerate() {
        client.set_read_timeout(Some(Duration::from_secs(60)))?;
        match client.read_to_end(&mut Vec::new()) {
            Ok(read) => {
                let is_silent = sent[number % sent.len()].is_empty();
                ensure!(read == 0 || !is_silent, "the server spoke first");
            }
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
            Err(error) => bail!("a connection stays open: {error}"),
        }
    }
    serving.stop(Signal::TERM)
}

fn writes(set: &Dataset, dir: &Path) -> Result<()> {
    let data = dir.join("data");
    copy_tree(&set.data_dir, &data)?;
    let before = traces(&data)?;
    let serving = Serving::start(&data, &[])?;
    let requests: [&[&str]; 11] = [
        &["put", "a", "b"],
        &["del", "", "--prefix"],
        &["compaction", "5"],
        &["lease", "grant", "60"],
        &["lease", "revoke", "1"],
        &["defrag"],
        &["user", "add", "eve:eve"],
        &["role", "add", "eve"],
        &["auth", "enable"],
        &["member", "remove", "1"],
        &["member", "add", "eve", "--peer-urls=http://127.0.0.1:1"],
    ];
    for client in Line::ALL {
        for args in requests {
            let ran = ask(client, &serving.url, args)?;
            ensure!(ran.code != Some(0), "{ran}");
            let text = ran.stderr_text() + &ran.stdout_text();
            ensure!(
                text.contains("PermissionDenied") || text.contains("this file read-only"),
                "{ran}"
            );
        }
    }
    serving.stop(Signal::TERM)?;
    ensure!(traces(&data)? == before, "the data dir has changed");
    Ok(())
}

/// With `--rev`, clients see what a server answers for that revision, and no later one.
fn earlier(set: &Dataset, dir: &Path) -> Result<()> {
    let pair = Pair::start(set, dir, &[])?;
    let mut rng = fastrand::Rng::with_seed(seed());
    let revision = rng.i64(set.latest().compact_revision.max(1)..set.content.revision);
    let rev = revision.to_string();
    let earlier = Serving::start(&dir.join("ours"), &["--rev", &rev])?;
    let all = ["get", "", "--prefix", "-w", "fields"];
    let theirs = ask(Line::V36, &pair.theirs.client_url, &[&all[..], &["--rev", &rev]].concat())?;
    let ours = ask(Line::V36, &earlier.url, &all)?;
    let rest = |ran: &Ran| ran.stdout_text().lines().skip(4).collect::<Vec<_>>().join("\n");
    ensure!(rest(&ours) == rest(&theirs), "revision {rev}: {ours}\n{theirs}");
    ensure!(ours.stdout_text().contains(&format!("\"Revision\" : {rev}\n")), "{ours}");
    let later = ask(Line::V36, &earlier.url, &["get", "a", "--rev", &(revision + 1).to_string()])?;
    ensure!(later.stderr_text().contains("future revision"), "{later}");
    let last = format!("\"mod_revision\":{}", set.content.revision);
    let watch = ["watch", "", "--prefix", "--prev-kv", "-w", "json"];
    let seen = overhear(Line::V36, &earlier.url, &watch, Some(&last), &dir.join("watch"))?;
    ensure!(seen.contains(&last), "a watch does not go on after revision {rev}");
    let cache = [&watch[..], &["--progress-notify"]].concat();
    let seen = overhear(Line::V36, &earlier.url, &cache, Some(&rev), &dir.join("watch"))?;
    ensure!(
        seen.contains(&rev) && !seen.contains("mod_revision"),
        "a cache leaves revision {rev}: {seen}"
    );
    Ok(())
}
