//! Plants a marker with kubectl and Helm in each kind of place.
//!
//! The dangers: a search that overlooks a place, one that prints a Secret, and a command that does not bring the object back.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::finds;
use crate::support::{
    api_server::Cluster,
    fixtures::Fixture,
    gateway::{list, text},
    peers::{Line, Needs, tool},
    suite::Suite,
    workdir::Desk,
};

const KEYS: &str = "--encryption-config encryption.json";

const PLANT: &str = r#"M=127.0.0.77
kubectl create namespace n; kubectl create serviceaccount default -n n
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt -subj /CN=web -addext subjectAltName=IP:$M
printf 'a line\nserver %s\n' $M | gzip > packed
kubectl -n n create configmap plain --from-literal=host=$M --from-literal=near=127.0.0.7
kubectl -n n create configmap binary --from-file=packed
kubectl -n n create configmap named --from-literal=$M=x
kubectl -n n create configmap kubeconfig --from-literal=config="  certificate-authority-data: $(base64 -w0 tls.crt)"
kubectl -n n create configmap was --from-literal=host=$M; kubectl -n n delete configmap was
kubectl -n n create secret generic opaque --from-literal=url=confidential@$M --save-config
kubectl -n n create secret tls tls --cert tls.crt --key tls.key
kubectl -n n create serviceaccount $M
kubectl -n n run text --image=web --env=HOST=$M --port=47113
kubectl -n n run encoded --image=web --env=CONFIG=$(printf 'server: %s' $M | base64)
kubectl -n n run packed --image=web --annotations=state=$(base64 -w0 packed)
kubectl create -f - <<END
{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
 "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": [{"name": "v1",
 "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}
END
echo "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, namespace: 'n'}, spec: {url: '$M/?a&b'}}" | sed '1i ---' > widget
for try in $(seq 120); do kubectl create -f widget && break; sleep 1; done
mkdir chart; echo '{apiVersion: v2, name: web, version: 0.1.0}' > chart/Chart.yaml; helm install -n n web ./chart --set db.host=$M"#;

const PLACES: &str = r#"
    /registry/configmaps/n/binary binaryData.packed > gzip
    /registry/configmaps/n/kubeconfig data.config > base64 > base64 > certificate name
    /registry/configmaps/n/named data["127.0.0.77"] > name
    /registry/configmaps/n/plain data.host
    /registry/example.com/widgets/n/w spec.url
    /registry/pods/n/encoded spec.containers[0].env[0].value > base64
    /registry/pods/n/packed metadata.annotations.state > base64 > gzip
    /registry/pods/n/text spec.containers[0].env[0].value
    /registry/secrets/n/opaque data.url
    /registry/secrets/n/opaque metadata.annotations["kubectl.kubernetes.io/last-applied-configuration"] > json
    /registry/secrets/n/sh.helm.release.v1.web.v1 data.release > base64 > gzip > json.config.db.host
    /registry/secrets/n/tls data["tls.crt"] > base64 > certificate name
    /registry/serviceaccounts/n/127.0.0.77 key
    /registry/serviceaccounts/n/127.0.0.77 metadata.name"#;

pub fn trials(suite: &mut Suite) {
    let needs =
        Needs::lines(&[Line::V36]).and_tools(&["helm", "openssl"]).and_kube().and_fixtures();
    suite.add("search::a_marker_is_found_in_each_kind_of_place_and_nowhere_else", needs, planted);
    let needs = Needs::default().and_fixtures();
    suite.add(
        "search::texts_numbers_and_times_are_found_where_kubectl_shows_them",
        needs,
        as_kubectl,
    );
}

fn planted(dir: &Path) -> Result<()> {
    fs::copy(
        Fixture::unpack("kube-36", dir)?.root.join("encryption.json"),
        dir.join("encryption.json"),
    )?;
    let (cluster, desk) = (Cluster::start(dir)?, Desk::new(dir));
    let helm = format!(
        "helm() {{ env -i HOME=\"$PWD\" {:?} --kubeconfig kubeconfig \"$@\"; }}",
        tool("helm")?
    );
    let shell =
        |script: &str| desk.ok(&format!("{}; {helm}; {script}", cluster.kubectl_function()));
    desk.ok("mkdir b")?;
    cluster.save(&desk, "b/1.zst")?;
    shell(PLANT)?;
    cluster.save(&desk, "b/2.zst")?;
    shell(
        r#"kubectl -n n delete widget/w secret/opaque; kubectl -n n patch cm plain -p '{"data":{"host":"localhost"}}'"#,
    )?;
    cluster.save(&desk, "b/3.db")?;
    let history = format!("etcdsnap kube history b widget/w secret/opaque cm/plain -n n {KEYS}");
    let words = [
        "appeared     b/2.zst",
        "changed      b/3.db",
        "gone         b/3.db",
        "data.host",
        "kubectl-patch",
    ];
    let printed = desk.expect(&history, 0, &words)?;
    for (_, undo) in printed.lines().filter_map(|line| line.split_once("undo: ")) {
        shell(undo)?;
    }
    cluster.save(&desk, "back.db")?;
    cluster.stop()?;
    let keys = |file| desk.ok(&format!("etcdsnap find {file} -lF 127.0.0.77 {KEYS}"));
    ensure!(keys("back.db")? == keys("b/2.zst")? && keys("back.db")? != keys("b/3.db")?);
    desk.expect("etcdsnap kube history b cm/was -n n", 1, &["none of the backups"])?;
    desk.expect("etcdsnap kube history b gadgets -n n", 2, &["gadgets"])?;
    let all = desk.expect(&format!("etcdsnap kube history b -A {KEYS}"), 0, &["/pods/n/text"])?;
    ensure!(!all.contains("cluster-admin"), "{all}");
    searches(&desk)
}

fn searches(desk: &Desk) -> Result<()> {
    desk.ok("etcdsnap convert b/2.zst s.db")?;
    for words in
        ["s.db -F 127.0.0.77", "b/2.zst 127.0.0.77 -n n", r"s.db '\b127(\.0){2}\.7\d' --threads 1"]
    {
        finds(desk, &format!("{words} {KEYS}"), PLACES)?;
    }
    finds(desk, "s.db -iF '/?A&B'", "/registry/example.com/widgets/n/w spec.url")?;
    finds(
        desk,
        "s.db '^47113$' -n n",
        "/registry/pods/n/text spec.containers[0].ports[0].containerPort",
    )?;
    for format in ["simple", "table", "json", "fields"] {
        let printed = desk.ok(&format!("etcdsnap find s.db confidential {KEYS} -w {format}"))?;
        ensure!(printed.contains("data.url") && !printed.contains("confidential"), "{printed}");
    }
    let shown = "/registry/secrets/n/opaque: data.url: confidential@127.0.0.77\n";
    desk.expect(&format!("etcdsnap find s.db confidential {KEYS} --show-secrets"), 0, &[shown])?;
    desk.expect("etcdsnap find s.db confidential -q", 2, &["3 values not searched: encrypted"])?;
    desk.expect("etcdsnap find b confidential -q", 2, &["b/2.zst: 3 values not searched"])?;
    desk.expect("etcdsnap find s.db 127.0.0.77 -n default", 1, &[])?;
    desk.expect(&format!("etcdsnap find s.db 127.0.0.78 {KEYS}"), 1, &[])?;
    desk.expect(
        &format!("etcdsnap find data confidential --past {KEYS}"),
        0,
        &["opaque (WAL entry "],
    )
    .map(drop)
}

/// The stored bytes rule most objects out. kubectl's JSON shows whether they were right.
fn as_kubectl(dir: &Path) -> Result<()> {
    let desk = Desk::new(&Fixture::unpack("kube-36", dir)?.root);
    let all: Value = serde_json::from_slice(&fs::read(desk.dir.join("kubectl-get-all.json"))?)?;
    let mut holders = BTreeMap::<String, Vec<String>>::new();
    for pod in list(&all["pods"]) {
        let meta = &pod["metadata"];
        let key = format!("/registry/pods/{}/{}", text(&meta["namespace"]), text(&meta["name"]));
        for word in [&pod["spec"], &meta["creationTimestamp"]].into_iter().flat_map(words) {
            holders.entry(word).or_default().push(key.clone());
        }
    }
    ensure!(holders.len() > 50);
    for (word, keys) in holders.iter().step_by(3) {
        let found = desk
            .ok(&format!("etcdsnap find snapshot.db --prefix /registry/pods/ -lF -- '{word}'"))?;
        for key in keys {
            found.lines().find(|line| line == key).with_context(|| format!("{word} in {key}"))?;
        }
    }
    Ok(())
}

fn words(value: &Value) -> Vec<String> {
    match value {
        Value::Object(fields) => {
            fields.keys().cloned().chain(fields.values().flat_map(words)).collect()
        }
        Value::Array(items) => items.iter().flat_map(words).collect(),
        Value::String(text) => vec![text.clone()],
        Value::Null => Vec::new(),
        other => vec![other.to_string()],
    }
}
