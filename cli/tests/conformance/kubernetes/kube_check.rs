//! `kube check`, beside a real API server.
//!
//! The dangers: the object that breaks every list looks healthy, a sound one is blamed, or the printed repair does not work.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::kube_stores::{object, store};
use crate::support::{
    api_server::{Cluster, LOOPBACK_SERVICES, case},
    dataset::seed,
    fixtures::Fixture,
    gateway::{bytes, int, key, list, text},
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    suite::{Suite, is_long},
    workdir::Desk,
};

const PATIENCE: Duration = Duration::from_secs(180);

/// The key of an object below `/registry`, and the list that has it.
type Target = (&'static str, &'static str);

const DEPLOYMENT: Target = ("deployments/default/one", "/apis/apps/v1/deployments");
const CAT: Target = ("a.example/cats/default/one", "/apis/a.example/v1/cats");
const TARGETS: [Target; 16] = [
    DEPLOYMENT,
    CAT,
    ("pods/default/one", "/api/v1/pods"),
    ("configmaps/default/one", "/api/v1/configmaps"),
    ("secrets/default/one", "/api/v1/secrets"),
    ("services/specs/default/one", "/api/v1/services"),
    ("persistentvolumeclaims/default/one", "/api/v1/persistentvolumeclaims"),
    ("minions/one", "/api/v1/nodes"),
    ("daemonsets/default/one", "/apis/apps/v1/daemonsets"),
    ("controllerrevisions/default/one", "/apis/apps/v1/controllerrevisions"),
    ("cronjobs/default/one", "/apis/batch/v1/cronjobs"),
    ("horizontalpodautoscalers/default/one", "/apis/autoscaling/v2/horizontalpodautoscalers"),
    ("leases/default/one", "/apis/coordination.k8s.io/v1/leases"),
    ("roles/default/one", "/apis/rbac.authorization.k8s.io/v1/roles"),
    (
        "apiregistration.k8s.io/apiservices/v1.local.example",
        "/apis/apiregistration.k8s.io/v1/apiservices",
    ),
    (
        "apiextensions.k8s.io/customresourcedefinitions/horses.a.example",
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
    ),
];

pub fn trials(suite: &mut Suite) {
    let plain = || Needs::default().and_tools(&["zstd"]);
    let real = || Needs::lines(&[Line::V36]).and_kube().and_tools(&["openssl"]);
    suite.add("kube_check::get_and_check_name_the_object_and_its_key", plain(), named);
    suite.add("kube_check::no_object_of_a_sound_store_is_named", plain().and_fixtures(), sound);
    suite.add("kube_check::only_what_may_be_newer_is_a_warning", Needs::lines(&[Line::V36]), newer);
    suite.add("kube_check::the_printed_repairs_work", real(), repairs);
    suite.add("kube_check::seeded_changes_that_fail_a_list_are_named", real(), seeded);
}

fn named(dir: &Path) -> Result<()> {
    let desk = case("object-undecodable", dir)?;
    let ledger = "/registry/deployments/billing/ledger";
    for (file, asked, key, code, why) in [
        ("wiretype", "deployments", ledger, 1, "workingDir"),
        ("kind", "deployments", ledger, 1, "not match this resource"),
        ("version", "deployments", ledger, 0, "newer release"),
        ("fields", "deployments", ledger, 1, "fieldsV1"),
        ("quantity", "pvc", "/registry/persistentvolumeclaims/billing/data", 1, "not a quantity"),
        ("crd-version", "reports", "/registry/scan.example/reports/scan/old", 1, "v1alpha1"),
    ] {
        for flags in ["", "--clean", "-l no=match"] {
            desk.expect(
                &format!("etcdsnap kube get {file}.db {asked} -A {flags}"),
                code,
                &[key, why],
            )?;
        }
        let said = desk.run(&format!("etcdsnap kube check {file}.db"))?.stdout_text();
        let total = format!(" {code} broken, {} with", 1 - code);
        ensure!([key, why, &total].iter().all(|word| said.contains(word)), "{file}: {said}");
    }
    desk.expect("etcdsnap kube get wiretype.db deployments -A", 1, &["<damaged>", "kube check"])?;
    desk.expect("etcdsnap kube check kind.db -n kube-public", 0, &[" 0 broken"])?;
    desk.expect("etcdsnap doctor kind.db", 0, &["etcdsnap kube check kind.db"]).map(drop)
}

fn sound(dir: &Path) -> Result<()> {
    let clean = [": 0 broken, 0 with a warning"];
    for name in ["openshift-objects", "lease-of-kubernetes-121"] {
        std::fs::create_dir(dir.join(name))?;
        case(name, &dir.join(name))?.expect("etcdsnap kube check snapshot.db", 0, &clean)?;
    }
    for name in ["kube-36", "kube-37-secretbox"] {
        std::fs::create_dir(dir.join(name))?;
        let desk = Desk::new(&Fixture::unpack(name, &dir.join(name))?.root);
        let check = "etcdsnap kube check snapshot.db";
        desk.expect(&format!("{check} --encryption-config encryption.json"), 0, &clean)?;
        desk.expect(&format!("{check} -q"), 1, &[clean[0], "encrypted and not checked"])?;
        write_plain_configuration(&desk.dir)?;
        let lost = ["contains no key for that provider", "probably the wrong file"];
        desk.expect(&format!("{check} --encryption-config encryption.json"), 1, &lost)?;
    }
    Ok(())
}

fn write_plain_configuration(dir: &Path) -> Result<()> {
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}]}]});
    Ok(std::fs::write(dir.join("encryption.json"), file.to_string())?)
}

fn newer(dir: &Path) -> Result<()> {
    let field = |tag: char, text: &str| format!("{tag}{}{text}", char::from(text.len() as u8));
    let stored = |version, kind, fields| {
        let names = field('\n', version) + &field('\x12', kind);
        format!("k8s\0{}{}", field('\n', &names), field('\x12', fields))
    };
    let typed = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": 1}]}});
    let definition = |kind| {
        let spec = json!({"group": "a.io", "names": {"kind": kind, "plural": "cats"}, "versions": [{"name": "v1"}]});
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}).to_string()
    };
    let desk = store(
        dir,
        &[
            ("/registry/namespaces/default", object("v1", "Namespace", "", "default")),
            ("/registry/pods/new/field", stored("v1", "Pod", "\x78\x01")),
            ("/registry/pods/new/version", stored("v2beta1", "Pod", "")),
            ("/registry/futures/new/kind", stored("future.k8s.io/v1", "Future", "")),
            (
                "/registry/apiextensions.k8s.io/customresourcedefinitions/cats.a.io",
                definition("Cat"),
            ),
            ("/registry/apiextensions.k8s.io/customresourcedefinitions/none.a.io", definition("")),
            ("/registry/a.io/cats/odd/tom", r#"{"apiVersion":"a.io/v1","kind":"Cat"}"#.to_owned()),
            ("/registry/pods/bad/kind", stored("v1", "Secret", "")),
            ("/registry/pods/bad/type", typed.to_string()),
            ("/registry/pods/bad/empty\x1b[2J", String::new()),
            ("/registry/pods/bad/too/deep", "junk".to_owned()),
        ],
    )?;
    desk.expect("etcdsnap kube check data -n new", 0, &["0 broken, 3 with a warning"])?;
    desk.expect("etcdsnap kube get data pods -n new", 0, &["field number 15 is unknown"])?;
    desk.expect(
        "etcdsnap kube check data",
        1,
        &["6 broken", "names.kind: missing", "tom: metadata: missing"],
    )?;
    let words = ["4 broken, 0 with", "spec.containers.name: not a string"];
    let said = desk.expect("etcdsnap kube check data -n bad", 1, &words)?;
    ensure!(!said.contains('\x1b'), "{said:?}");
    desk.expect("etcdsnap kube check data -n misspelt", 2, &["no namespace"]).map(drop)
}

fn api_server(dir: &Path, etcd: &Member, cache: &str) -> Result<Cluster> {
    let flags =
        [LOOPBACK_SERVICES, "--advertise-address=127.0.0.1", "--etcd-compaction-interval=0", cache];
    Cluster::with_flags(dir, &etcd.client_url, &flags)
}

/// A cluster with the objects of [`TARGETS`].
struct Bench {
    desk: Desk,
    cluster: Cluster,
    etcd: Member,
}

impl Bench {
    fn start(dir: &Path, cache: &str) -> Result<Self> {
        write_plain_configuration(dir)?;
        let etcd = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
        let cluster = api_server(dir, &etcd, cache)?;
        let bench = Self { desk: Desk::new(dir), cluster, etcd };
        std::fs::write(dir.join("objects.yaml"), include_str!("kube_check.yaml"))?;
        std::fs::write(dir.join("cat.json"), object("a.example/v1", "Cat", "default", "one"))?;
        bench.wait_for("/api/v1/namespaces/default")?;
        bench.run("kubectl create --validate=false -f objects.yaml")?;
        bench.wait_for(CAT.1)?;
        bench.run("kubectl create --raw /apis/a.example/v1/namespaces/default/cats -f cat.json")?;
        Ok(bench)
    }

    /// Runs a command as `kube check` prints it.
    fn run(&self, command: &str) -> Result<String> {
        let command = command.replace("URL", &self.etcd.client_url);
        let command = command.replace("etcdctl", &format!("{:?}", programs(Line::V36)?.etcdctl));
        self.desk.ok(&format!("{}; {command}", self.cluster.kubectl_function()))
    }

    /// An API server that streams a list may fail after the status line.
    fn list(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.cluster.kubectl(&["get", "--raw", path])?)?)
    }

    fn wait_for(&self, path: &str) -> Result<Value> {
        let start = Instant::now();
        loop {
            match self.list(path) {
                Err(_) if start.elapsed() < PATIENCE => {
                    std::thread::sleep(Duration::from_millis(300))
                }
                answer => return answer,
            }
        }
    }

    fn value(&self, place: &str) -> Result<Vec<u8>> {
        let range = json!({"key": key(format!("/registry/{place}").as_bytes())});
        let found = self.etcd.gateway().call("kv/range", &range)?;
        bytes(found["kvs"][0]["value"].as_str().context(place.to_owned())?)
    }

    /// Returns the revision of the write.
    fn put(&self, place: &str, value: &[u8]) -> Result<i64> {
        let put = json!({"key": key(format!("/registry/{place}").as_bytes()), "value": key(value)});
        int(&self.etcd.gateway().call("kv/put", &put)?["header"]["revision"])
    }

    fn check(&self, flags: &str) -> Result<Value> {
        let ran = self.desk.run(&format!("etcdsnap kube check now.db -o json {flags}"))?;
        serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())
    }
}

fn repairs(dir: &Path) -> Result<()> {
    let bench = Bench::start(dir, "--watch-cache=true")?;
    let sound = bench.value(DEPLOYMENT.0)?;
    bench.put(DEPLOYMENT.0, &sound[..sound.len() / 2])?;
    bench.put(DEPLOYMENT.0, &sound[..sound.len() / 3])?;
    bench.put("deployments/default/junk", b"junk")?;
    let old = object("a.example/v1alpha1", "Cat", "default", "old");
    bench.put("a.example/cats/default/old", old.as_bytes())?;
    for path in [
        "/apis/apps/v1/namespaces/default/deployments/junk",
        "/apis/a.example/v1/namespaces/default/cats/old",
    ] {
        ensure!(bench.cluster.kubectl(&["delete", "--raw", path]).is_err(), "{path} was deleted");
    }
    bench.run("etcdsnap save --endpoints URL now.db")?;
    let said = bench.desk.expect("etcdsnap kube check now.db --verbose", 1, &["3 broken"])?;
    for repair in said.split("  repair: ").skip(1) {
        bench.run(repair.lines().nth(1).context("no command")?)?;
    }
    for (path, objects) in [(DEPLOYMENT.1, 1), (CAT.1, 2)] {
        let listed = bench.wait_for(path)?;
        ensure!(list(&listed["items"]).len() == objects, "{said}: {listed}");
    }
    ensure!(bench.value(DEPLOYMENT.0)? == sound, "{said}");
    bench.run("etcdsnap save --endpoints URL after.db; etcdsnap kube check after.db").map(drop)
}

/// Most changes keep the length: any decoder notices the others.
fn changed(mut value: Vec<u8>, random: &mut fastrand::Rng) -> Vec<u8> {
    let at = random.usize(..value.len());
    match random.u8(..20) {
        0 => value.truncate(at),
        1 => value.insert(at, random.u8(..)),
        2 => value.iter_mut().skip(at).take(8).for_each(|byte| *byte = 0),
        3..8 => value[at] ^= random.u8(1..),
        _ => value[at] ^= 1 << random.u8(..8),
    }
    value
}

fn seeded(dir: &Path) -> Result<()> {
    // Without the cache, each list reads the value that was just written.
    let cache = "--watch-cache=false";
    let mut bench = Bench::start(dir, cache)?;
    // A share of a few random changes would fail at random.
    let (count, seed) = if is_long() { (500, seed()) } else { (32, 1) };
    let mut random = fastrand::Rng::with_seed(seed);
    let mut changes = Vec::new();
    for (place, path) in TARGETS.iter().cycle().take(count) {
        let sound = bench.value(place)?;
        let revision = bench.put(place, &changed(sound.clone(), &mut random))?;
        let failure = bench.list(path).err();
        bench.put(place, &sound)?;
        // Some changes end the API server.
        if failure.as_ref().is_some_and(|error| !error.to_string().contains("Error from server"))
            && bench.list("/version").is_err()
        {
            bench.cluster = api_server(dir, &bench.etcd, cache)?;
        }
        changes.push((place, revision, failure));
    }
    bench.run("etcdsnap save --endpoints URL now.db")?;
    let (mut named, mut missed, mut blamed) = (0, Vec::new(), Vec::new());
    for (place, revision, failure) in changes {
        let found = bench.check(&format!("--rev {revision}"))?;
        let (broken, warned) = (list(&found["broken"]), list(&found["warnings"]));
        ensure!(
            broken.iter().chain(warned).all(|one| text(&one["key"]).ends_with(place)),
            "{found}"
        );
        match (failure, broken.first()) {
            (Some(_), Some(_)) => named += 1,
            (Some(error), None) => missed.push(format!("{place}: {error}; warnings: {warned:?}")),
            (None, Some(one)) => blamed.push(one.to_string()),
            (None, None) => {}
        }
    }
    let failed = named + missed.len();
    let result = format!(
        "of {count} changes, {failed} failed a list, and {named} of these were called broken; missed: {missed:#?}; called broken, but listed: {blamed:#?}"
    );
    eprintln!("{result}");
    ensure!(failed > count / 5 && named * 100 >= failed * 95 && blamed.len() * 20 <= count, result);
    Ok(())
}
