//! Hostile objects in commands about Kubernetes. Guards against files outside of an export, and against small databases
//! that take hours, all memory or the whole disk.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

use etcdsnap_engine::{
    bolt::{
        TxId,
        write::{BucketOptions, Options, Writer},
    },
    jobs::{
        kube::{self, GetOptions, export, get},
        kube_certs::certs,
        kube_deleted,
    },
    kube::{Error, Object},
    pb::mvccpb::KeyValue,
    progress::Silent,
    schema::{RecordKey, Revision, bucket},
    time::Time,
};
use prost::Message as _;
use serde_json::{Value, json};

use crate::cpu_time::within_cpu_time;

/// Writes a database with these keys and values. An empty value stands for a deletion.
fn store(path: &Path, records: impl IntoIterator<Item = (String, String)>) {
    let mut writer = Writer::new(File::create(path).unwrap(), Options::default()).unwrap();
    let mut bucket = writer.bucket(bucket::KEY.as_bytes(), BucketOptions::default()).unwrap();
    let default = ("/registry/namespaces/default".to_owned(), object("v1", "Namespace", "default"));
    for (main, (key, value)) in (2..).zip([default].into_iter().chain(records)) {
        let at = RecordKey { revision: Revision { main, sub: 0 }, tombstone: value.is_empty() };
        let record = KeyValue {
            key: key.into_bytes(),
            create_revision: main,
            mod_revision: main,
            version: 1,
            value: value.into_bytes(),
            lease: 0,
        };
        bucket.put(&at.encode(), &record.encode_to_vec()).unwrap();
    }
    bucket.close().unwrap();
    writer.bucket(bucket::META.as_bytes(), BucketOptions::default()).unwrap().close().unwrap();
    writer.finish().unwrap().seal(TxId(2)).unwrap();
}

fn object(version: &str, kind: &str, name: &str) -> String {
    json!({ "apiVersion": version, "kind": kind, "metadata": { "name": name } }).to_string()
}

/// Returns what `kube get` prints, and fails if that takes long.
fn table(path: &Path, arguments: &[&str]) -> Vec<u8> {
    let mut options = GetOptions::new(Time::from_seconds(1_800_000_000));
    options.arguments = arguments.iter().map(|&word| word.to_owned()).collect();
    let got = within_cpu_time(Duration::from_secs(30), || {
        get(path, &options, &Silent, Vec::new).unwrap().answer
    });
    got.text.concat()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn every_object_is_exported_to_its_own_file_within_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("input.db");
    let keys = [
        "pods/../escaped",
        "pods/../..",
        "pods/./.",
        "pods/shop/..",
        "pods/shop/a\0b\n",
        "pods/shop/..\\..\\c",
        "../../d",
        "../x/../e",
        "a.b/../../f",
        "a.b/cs/~/g~2",
        &format!("pods/shop/{}", "h".repeat(5000)),
        &format!("pods/shop/{}", "é".repeat(5000)),
        // Both are nodes, and so are those of another API server.
        "minions/n",
        "nodes/n",
    ];
    let value = || object("v1", "Pod", "p");
    let other = ["/other/namespaces/default", "/other/minions/n"].map(str::to_owned);
    let keys = keys.iter().map(|key| format!("/registry/{key}")).chain(other);
    let keys: Vec<String> = keys.collect();
    let count = keys.len() + 1;
    store(&input, keys.into_iter().map(|key| (key, value())));
    let tree = dir.path().join("tree");
    let exported =
        export(&input, &tree, &kube::Options::default(), false, false, &Silent).unwrap().answer;
    assert_eq!((exported.objects, exported.unreadable.len()), (count as u64, 0));
    assert_eq!(files(&tree).len(), count);
    let mut all = files(dir.path());
    all.retain(|path| !path.starts_with(&tree));
    assert_eq!(all, [input]);
    let nodes = files(&tree.join("cluster/nodes"));
    assert_eq!(nodes.len(), 3, "{nodes:?}");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn columns_of_a_hostile_definition_fill_neither_memory_nor_disk() {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("input.db");
    let long = "x".repeat(4000);
    let paths = [".", "..", ".spec", ".spec.a[?(@.b)]", "..a..a..a", &format!("'{long}'"), "[", ""];
    let columns: Vec<Value> = (0..300)
        .map(|n| json!({ "name": format!("{n}{long}"), "type": "string", "jsonPath": paths[n % paths.len()] }))
        .collect();
    let names = json!({ "kind": "C", "plural": "cs" });
    let version = json!({ "name": "v1", "served": true, "additionalPrinterColumns": columns });
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": "cs.a.b" },
        "spec": { "group": "a.b", "names": names, "scope": "Cluster", "versions": [version] },
    });
    let custom = json!({
        "apiVersion": "a.b/v1", "kind": "C", "metadata": { "name": "c" },
        "spec": { "a": { "a": { "a": "text" } } },
    });
    let definition = (
        "/registry/apiextensions.k8s.io/customresourcedefinitions/cs.a.b".to_owned(),
        definition.to_string(),
    );
    let objects = (0..5000).map(|n| (format!("/registry/a.b/cs/{n}"), custom.to_string()));
    store(&input, [definition].into_iter().chain(objects));
    let text = table(&input, &["cs"]);
    assert!(text.len() < 5000 * 12_000 + 2_000_000, "{} bytes", text.len());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_resource_for_each_key_takes_no_time() {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("input.db");
    let record = |n| (format!("/registry/a{n}.b/cs{n}/c"), object("a.b/v1", "C", "c"));
    store(&input, (0..20_000).map(record));
    let text = table(&input, &[]);
    assert!(text.len() < 10_000_000, "{} bytes", text.len());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn certificates_in_fields_with_long_names_take_neither_time_nor_memory() {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("input.db");
    let fields: BTreeMap<String, &str> =
        (0..50_000).map(|n| (n.to_string(), "-----BEGIN CERTIFICATE-----\nMIIB\n-")).collect();
    let text = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "c" },
        "x".repeat(700_000): fields,
    });
    store(&input, [("/registry/configmaps/shop/c".to_owned(), text.to_string())]);
    within_cpu_time(Duration::from_secs(60), || {
        let now = (std::time::UNIX_EPOCH, Duration::ZERO);
        let found = certs(&input, &kube::Options::default(), now, &Silent).unwrap().answer;
        assert_eq!(found.unreadable.len(), 50_000);
        let bytes: usize = found.unreadable.iter().map(String::len).sum();
        assert!(bytes < 60_000_000, "{bytes} bytes");
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_name_that_was_used_very_often_takes_no_time() {
    const LIVES: usize = 40_000;
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("input.db");
    let life = |uid: usize| {
        let metadata = json!({ "name": "c", "uid": uid.to_string() });
        let value = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata });
        [value.to_string(), String::new()]
            .map(|value| ("/registry/configmaps/shop/c".to_owned(), value))
    };
    store(&input, (0..LIVES).flat_map(life));
    let options = kube_deleted::Options::default();
    let found = within_cpu_time(Duration::from_secs(5), || {
        kube_deleted::deleted(&input, &options, &Silent, |one| one.uid, |_| Vec::new()).unwrap()
    });
    assert!(found.answer.sink.into_iter().eq((0..LIVES).map(|uid| Some(uid.to_string()))));
}

#[test]
fn a_definition_with_many_versions_is_not_multiplied() {
    let schema: BTreeMap<String, u8> = (0..50_000).map(|n| (n.to_string(), 0)).collect();
    let definition = |versions: usize| {
        let spec = json!({ "validation": schema, "versions": vec![json!({}); versions] });
        let version = "apiextensions.k8s.io/v1beta1";
        let definition =
            json!({ "apiVersion": version, "kind": "CustomResourceDefinition", "spec": spec });
        Object::decode(definition.to_string().as_bytes()).unwrap()
    };
    assert_eq!(definition(2).api_version(), "apiextensions.k8s.io/v1");
    let stored = definition(100_000);
    assert_eq!(stored.api_version(), "apiextensions.k8s.io/v1beta1");
    assert_eq!(stored.json()["spec"]["validation"].as_object().unwrap().len(), 50_000);
}

#[test]
fn values_that_no_api_server_can_store_are_refused() {
    let long =
        format!("{{\"apiVersion\":\"v1\",\"kind\":\"A\",\"a\":[{}0]}}", "0,".repeat(3 << 20));
    assert!(matches!(Object::decode(long.as_bytes()), Err(Error::TooLong { .. })));
    // Unknown fields at a great depth: each would have a long path.
    let field = |number: u8, bytes: &[u8]| {
        let mut length = Vec::new();
        prost::encoding::encode_varint(bytes.len() as u64, &mut length);
        [&[number << 3 | 2], &length[..], bytes].concat()
    };
    let names = [field(1, b"scheduling.k8s.io/v1alpha3"), field(2, b"Workload")].concat();
    let unknown = [0x78, 0].repeat(400_000);
    let templates = (0..100).fold(unknown, |inner, _| field(9, &inner));
    let object = field(2, &field(3, &templates));
    let value = [&b"k8s\0"[..], &field(1, &names), &field(2, &object)].concat();
    let object = Object::decode(&value).unwrap();
    assert_eq!(object.unknown().len(), 1000);
}
