//! Decodes Kubernetes objects from etcd values. Guards against fields that are missing or differ from the API
//! server's, and against hostile values.

use std::{collections::BTreeMap, fs::File, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    jobs::{Input, kube},
    kube::{Error, Fields, Object, ObjectKey},
    member,
    progress::Silent,
    testkit::kube::Version,
};
use proptest::prelude::*;
use serde_json::{Deserializer, Value, json};

use crate::{defaults::without_defaults, members::unpack};

/// Members that a real API server used, and the resources that it encrypted.
const CLUSTERS: [(&str, &[&str]); 2] =
    [("kube-36", &["secrets"]), ("kube-37-secretbox", &["secrets", "configmaps"])];
/// The minor version of this API server.
const MINOR: u32 = 36;

/// A key, the revision at which it was written, and its value.
pub type Stored = (Vec<u8>, i64, Vec<u8>);

/// Returns the stored objects of a cluster, and what kubectl showed.
pub fn cluster(name: &str) -> (Vec<Stored>, Value) {
    let dir = unpack(name);
    let options = member::Options::default();
    let input = Input::open(&dir.path().join("data"), &options, &Silent).unwrap();
    let view = input.view(None, &Silent).unwrap();
    let stored = view.prefix(b"/registry/").map(|found| {
        let record = found.unwrap().1;
        (record.kv.key.to_vec(), record.kv.mod_revision, record.kv.value.to_vec())
    });
    let stored = stored.collect();
    let shown = std::fs::read(dir.path().join("kubectl-get-all.json")).unwrap();
    (stored, serde_json::from_slice(&shown).unwrap())
}

#[test]
fn every_object_equals_kubectls_output() {
    for (name, encrypted) in CLUSTERS {
        let (stored, shown) = cluster(name);
        let mut ours = BTreeMap::new();
        for (_, revision, value) in &stored {
            if let Ok(mut object) = Object::decode(value) {
                object.set_resource_version(*revision);
                assert_eq!(object.unknown(), [""; 0]);
                ours.insert(revision.to_string(), object);
            }
        }
        let (mut compared, mut gone) = (0, BTreeMap::new());
        for (resource, items) in shown.as_object().unwrap() {
            for item in items.as_array().unwrap() {
                let revision = item["metadata"]["resourceVersion"].as_str().unwrap_or_default();
                let Some(object) = ours.get(revision) else {
                    *gone.entry(resource.as_str()).or_insert(0) += 1;
                    continue;
                };
                if resource == "events.events.k8s.io" {
                    // This is another view of `events`.
                    assert_eq!(object.api_version(), "v1");
                    continue;
                }
                let mut object = object.json().clone();
                object["metadata"].as_object_mut().unwrap().remove("managedFields");
                assert_eq!(
                    object,
                    without_defaults(item.clone(), &object),
                    "{resource} {revision}"
                );
                compared += 1;
            }
        }
        assert!(compared > 300, "{compared}");
        // These are not stored, were written again or deleted later, or are encrypted.
        let changed = [
            "componentstatuses",
            "endpoints",
            "endpointslices.discovery.k8s.io",
            "leases.coordination.k8s.io",
            "namespaces",
        ];
        gone.retain(|resource, _| !changed.contains(resource));
        let mut encrypted = encrypted.to_vec();
        encrypted.sort_unstable();
        assert_eq!(gone.into_keys().collect::<Vec<_>>(), encrypted);
    }
}

#[test]
fn objects_are_encoded_to_their_original_bytes() {
    let version = Version::new(MINOR);
    for (name, encrypted) in CLUSTERS {
        let mut same = 0;
        for (key, _, value) in cluster(name).0 {
            match version.decode(&value) {
                Ok(object) if value.starts_with(b"k8s\0") => {
                    assert!(version.encode(&object).unwrap() == value, "{}", key.escape_ascii());
                    same += 1;
                }
                Ok(_) => {}
                Err(error) => {
                    assert!(matches!(error, Error::Encrypted { .. }), "{error}");
                    let key = ObjectKey::parse("/registry", &key).unwrap();
                    assert!(encrypted.contains(&key.resource), "{key:?}");
                }
            }
        }
        assert!(same > 300, "{same}");
    }
}

/// Returns objects from Kubernetes' own encoders: minor version, value and JSON.
fn samples() -> Vec<(u32, Vec<u8>, Value)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/kube/samples.jsonl.zst");
    let text = zstd::Decoder::new(File::open(path).unwrap()).unwrap();
    let lines = Deserializer::from_reader(std::io::BufReader::new(text)).into_iter::<Value>();
    let sample = |mut line: Value| {
        let value = STANDARD.decode(line["value"].as_str().unwrap()).unwrap();
        (u32::try_from(line["minor"].as_u64().unwrap()).unwrap(), value, line["json"].take())
    };
    lines.map(|line| sample(line.unwrap())).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn objects_of_every_version_are_decoded_and_encoded_like_there() {
    let mut versions = BTreeMap::new();
    let mut kinds = std::collections::BTreeSet::new();
    for (minor, value, json) in samples() {
        let version = versions.entry(minor).or_insert_with(|| Version::new(minor));
        let object = version.decode(&value).unwrap();
        let what = format!("{} {} of 1.{minor}", object.api_version(), object.kind());
        assert_eq!(object.json(), &json, "{what}");
        assert_eq!(object.unknown(), [""; 0], "{what}");
        if value.starts_with(b"k8s\0") {
            assert!(version.encode(&object).unwrap() == value, "{what}");
        }
        // The combined types of all versions must also know every field.
        let newest = Object::decode(&value).unwrap();
        assert_eq!(newest.unknown(), [""; 0], "{what}");
        has_all(newest.json(), &json, &what);
        kinds.insert(format!("{} {}", object.api_version(), object.kind()));
    }
    assert!(kinds.len() > 150, "{}", kinds.len());
    assert_eq!(kinds.iter().filter(|kind| kind.contains(".openshift.io/")).count(), 24);
}

/// Checks that `object` has every value of `old` that is not empty.
fn has_all(object: &Value, old: &Value, what: &str) {
    match (object, old) {
        (Value::Object(object), Value::Object(old)) => {
            let null = Value::Null;
            for (name, value) in old {
                has_all(object.get(name).unwrap_or(&null), value, &format!("{what}: {name}"));
            }
        }
        (Value::Array(object), Value::Array(old)) => {
            assert_eq!(object.len(), old.len(), "{what}");
            object.iter().zip(old).for_each(|(object, old)| has_all(object, old, what));
        }
        (Value::Null, Value::Object(old)) => assert!(old.is_empty(), "{what}"),
        (Value::Null, old) => {
            assert!([json!(null), json!(""), json!(0), json!(false)].contains(old), "{what}")
        }
        _ => assert_eq!(object, old, "{what}"),
    }
}

/// Encodes a protobuf field with bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    let mut length = bytes.len();
    while length >= 0x80 {
        field.push(length as u8 | 0x80);
        length >>= 7;
    }
    field.push(length as u8);
    field.extend_from_slice(bytes);
    field
}

/// Encodes an object with its envelope.
fn stored(api_version: &str, kind: &str, object: &[u8]) -> Vec<u8> {
    let names = [field(1, api_version.as_bytes()), field(2, kind.as_bytes())].concat();
    [b"k8s\0".to_vec(), field(1, &names), field(2, object)].concat()
}

#[test]
fn unknown_kinds_and_fields_are_shown_and_listed() {
    let metadata = field(1, &field(1, b"web"));
    let spec = field(2, &[field(1, b"shop.example.com"), vec![3 << 3, 7]].concat());
    let route = stored("example.com/v1", "Route", &[metadata.clone(), spec].concat());
    let route = Object::decode(&route).unwrap();
    assert_eq!((route.name(), route.unknown()), ("web", &["protobufField2".to_owned()][..]));
    let fields = json!({ "protobufField1": "shop.example.com", "protobufField3": 7 });
    assert_eq!(route.json()["protobufField2"], fields);
    // A field of a later version, a field whose bytes do not match its type, and a repeated field.
    let odd = [metadata.clone(), field(15, b"new"), vec![2 << 3, 1], metadata].concat();
    let secret = Object::decode(&stored("v1", "Secret", &odd)).unwrap();
    assert_eq!(secret.unknown(), ["protobufField15", "protobufField2", "protobufField1"]);
    assert_eq!(secret.json()["protobufField15"], "new");
    assert_eq!(secret.json()["protobufField2"], 1);
    assert_eq!(secret.name(), "web");
}

#[test]
fn a_partially_decoded_object_has_the_same_values() {
    let (stored, _) = cluster("kube-36");
    let fields = Fields::only(["metadata.name", "spec.containers.name", "status.phase"]);
    let most = Fields::without(["metadata.managedFields"]);
    let mut pods = 0;
    for (_, _, value) in stored.iter().filter(|(key, ..)| key.starts_with(b"/registry/pods/")) {
        let mut whole = Object::decode(value).unwrap().into_json();
        let part = Object::decode_fields(value, &fields).unwrap().into_json();
        assert_eq!(part["metadata"], json!({ "name": whole["metadata"]["name"] }));
        assert_eq!(
            part["spec"]["containers"][0],
            json!({ "name": whole["spec"]["containers"][0]["name"] })
        );
        assert_eq!(part["status"], json!({ "phase": whole["status"]["phase"] }));
        whole["metadata"].as_object_mut().unwrap().remove("managedFields").unwrap();
        assert_eq!(Object::decode_fields(value, &most).unwrap().json(), &whole);
        pods += 1;
    }
    assert!(pods > 20);
}

#[test]
fn a_job_lists_the_selected_objects_and_the_unreadable_ones() {
    let dir = unpack("kube-36");
    let mut options = kube::Options::default();
    options.fields = Some(Fields::without(["metadata.managedFields"]));
    let wanted = |key: &ObjectKey<'_>| ["pods", "secrets"].contains(&key.resource);
    let shown = |found: kube::Found<'_>| {
        let key = format!("{}/{}/{}", found.key.resource, found.key.namespace, found.key.name);
        (key, found.object.map(|object| object.name().to_owned()))
    };
    let path = dir.path().join("data");
    let list = |threads| {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
        let listed = || kube::objects(&path, &options, &Silent, wanted, shown, |_| Vec::new());
        pool.install(listed).unwrap().answer
    };
    let found = list(2);
    assert_eq!(found.head.prefixes, ["/registry"]);
    let (pods, secrets) = found.sink.split_at(24);
    assert!(pods.iter().all(|(key, name)| key.ends_with(name.as_ref().unwrap())));
    assert_eq!(secrets.len(), 8);
    assert!(secrets.iter().all(|(_, name)| matches!(name, Err(Error::Encrypted { .. }))));
    assert!(found.sink.is_sorted_by(|one, next| one.0 < next.0));
    assert_eq!(list(1).sink, found.sink);
}

#[test]
fn hostile_values_are_decoded_in_limited_memory() {
    // A million containers of two bytes. JSON shows each of them with several fields.
    let pod = field(2, &[0x12, 0].repeat(1_000_000));
    assert!(matches!(Object::decode(&stored("v1", "Pod", &pod)), Err(Error::TooLarge { .. })));
    // A Workload can contain nested templates.
    let templates = (0..5_000).fold(vec![], |inner, _| field(9, &inner));
    let workload = field(2, &field(3, &templates));
    let workload = Object::decode(&stored("scheduling.k8s.io/v1alpha3", "Workload", &workload));
    assert!(matches!(workload, Err(Error::Damaged { format: "protobuf", .. })));
    // Nested messages, and nested lists.
    let deep = (0..60).fold(vec![], |inner, _| field(1, &inner));
    assert!(
        !Object::decode(&stored("a.b/v1", "C", &field(2, &deep))).unwrap().unknown().is_empty()
    );
    let lists = |open: &str| format!("{{\"a\":{}", open.repeat(100_000));
    assert!(matches!(
        Object::decode(lists("[").as_bytes()),
        Err(Error::Damaged { format: "JSON", .. })
    ));
    let cbor = [&[0xd9, 0xd9, 0xf7][..], &[0x81; 100_000]].concat();
    assert!(matches!(Object::decode(&cbor), Err(Error::Damaged { format: "CBOR", .. })));
    // A length that exceeds the memory of any machine.
    let long = b"\xd9\xd9\xf7\xa1\x41a\x9b\x7f\xff\xff\xff\xff\xff\xff\xff\x00";
    assert!(matches!(Object::decode(long), Err(Error::Damaged { format: "CBOR", .. })));
}

#[test]
fn a_truncated_value_is_always_an_error() {
    let (stored, _) = cluster("kube-36");
    let (_, _, pod) = stored.iter().find(|(key, ..)| key.starts_with(b"/registry/pods/")).unwrap();
    // The last four bytes are two empty fields of the envelope.
    for end in 0..pod.len() - 4 {
        assert!(Object::decode(&pod[..end]).is_err(), "{end} of {}", pod.len());
    }
}

proptest! {
    #[test]
    fn changed_values_never_panic(
        which in any::<prop::sample::Index>(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..8),
    ) {
        static SAMPLES: std::sync::LazyLock<Vec<(u32, Vec<u8>, Value)>> = std::sync::LazyLock::new(samples);
        let mut value = which.get(&SAMPLES).1.clone();
        for (at, byte) in changes {
            *at.get_mut(&mut value) = byte;
        }
        let _ = Object::decode(&value);
    }
}
