//! Compares the decryption of objects with API servers' own code. Guards against showing the output of a wrong key as
//! an object, and against reporting an object as undecryptable although an old key opens it.
//!
//! `testdata/kube/encryption` has three configurations, and values that an API server wrote with each of them.

use std::{collections::BTreeMap, fs, path::PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    jobs::Input,
    kube::{
        Encrypted, Object, ObjectKey,
        encryption::{Refused, State},
    },
    member,
    progress::Silent,
    testkit::kube::encryption::{Configuration, ConfigurationError, audit},
};
use serde::Deserialize;
use serde_json::Value;

use crate::{members::unpack, sweep::sample_or};

/// A value, and how API servers treat it, by the name of their configuration.
#[derive(Deserialize)]
struct Stored {
    group: String,
    resource: String,
    key: String,
    plain: String,
    value: String,
    read: BTreeMap<String, String>,
}

impl Stored {
    fn value(&self) -> Vec<u8> {
        STANDARD.decode(&self.value).unwrap()
    }

    fn resource(&self) -> (&str, &str) {
        (&self.group, &self.resource)
    }
}

fn file(name: &str) -> String {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../testdata/kube/encryption");
    fs::read_to_string(dir.join(name)).unwrap()
}

fn configuration(name: &str) -> Configuration {
    Configuration::parse(&file(name)).unwrap()
}

fn values() -> Vec<Stored> {
    serde_json::from_str(&file("values.json")).unwrap()
}

/// Returns the value that an API server with this configuration wrote for this resource.
fn written(by: &str, resource: &str) -> Stored {
    let is_it = |stored: &Stored| stored.read[by] == "current" && stored.resource == resource;
    values().into_iter().find(is_it).unwrap()
}

#[test]
fn each_configuration_reads_what_an_api_server_reads_with_it() {
    let mut seen = BTreeMap::new();
    for stored in values() {
        let (value, plain) = (stored.value(), STANDARD.decode(&stored.plain).unwrap());
        let encrypted = Encrypted::parse(&value);
        for (name, expected) in &stored.read {
            let known = configuration(name);
            let found =
                audit(Some(&known), stored.resource(), stored.key.as_bytes(), encrypted.as_ref());
            let expected = match expected.as_str() {
                "current" if found.provider == "kms" => State::Unknown,
                "current" => State::Current,
                "outdated" => State::Outdated,
                _ => State::Closed,
            };
            assert_eq!(found.state, Some(expected), "{name} {} {found:?}", stored.key);
            *seen.entry((found.provider.clone(), expected)).or_insert(0) += 1;
            let Some(encrypted) = &encrypted else { continue };
            let opened = known.decrypt(stored.resource(), stored.key.as_bytes(), encrypted);
            if matches!(expected, State::Current | State::Outdated) {
                assert_eq!(opened.unwrap(), plain, "{name} {}", stored.key);
            }
        }
    }
    let providers: Vec<_> = seen.keys().map(|(provider, _)| provider.as_str()).collect();
    for provider in ["aescbc", "aesgcm", "secretbox", "identity"] {
        assert!(providers.contains(&provider), "{seen:?}");
        assert!(seen.contains_key(&(provider.to_owned(), State::Current)), "{seen:?}");
    }
}

fn refused(configuration: &Configuration, stored: &Stored, value: &[u8]) -> Refused {
    let encrypted = Encrypted::parse(value).unwrap();
    configuration.decrypt(stored.resource(), stored.key.as_bytes(), &encrypted).unwrap_err()
}

#[test]
fn errors_of_decryption_name_the_missing_key() {
    let secret = written("old.yaml", "secrets");
    let (provider, key) = ("aescbc".to_owned(), "one".to_owned());
    let wrong = refused(&configuration("other.yaml"), &secret, &secret.value());
    assert_eq!(wrong, Refused::WrongKey { provider, key });

    let plugin = written("other.yaml", "widgets");
    let kms = Refused::Kms {
        version: "v2".to_owned(),
        plugin: "cloud".to_owned(),
        key_id: Some("arn:test/7".to_owned()),
    };
    assert_eq!(refused(&configuration("old.yaml"), &plugin, &plugin.value()), kms);

    let boxed = written("old.yaml", "deployments");
    let none = Refused::NoProvider { provider: "secretbox".to_owned() };
    assert_eq!(refused(&configuration("other.yaml"), &boxed, &boxed.value()), none);

    let middle = written("old.yaml", "widgets");
    let unknown = Refused::NoKey { provider: "aesgcm".to_owned(), key: "middle".to_owned() };
    assert_eq!(refused(&configuration("new.yaml"), &middle, &middle.value()), unknown);
}

#[test]
fn a_changed_value_is_distinguished_from_a_wrong_key() {
    let old = configuration("old.yaml");
    for resource in ["configmaps", "deployments"] {
        let stored = written("old.yaml", resource);
        let value = stored.value();
        let start = value.len() - Encrypted::parse(&value).unwrap().ciphertext.len();
        let mut told = 0;
        for at in start..value.len() {
            let mut changed = value.clone();
            changed[at] ^= 1;
            told +=
                usize::from(matches!(refused(&old, &stored, &changed), Refused::Changed { .. }));
            refused(&old, &stored, &value[..at]);
        }
        // A changed nonce, and a changed beginning of the object, have the same effect as a wrong key.
        let hidden = if resource == "configmaps" { 12 + 4 } else { 24 + 4 };
        assert_eq!(told, value.len() - start - hidden, "{resource}");
    }
    let mut moved = written("old.yaml", "configmaps");
    moved.key.push('2');
    let value = moved.value();
    assert!(matches!(refused(&old, &moved, &value), Refused::Changed { .. }));

    // aescbc has no authentication: a changed end breaks the padding, and a changed middle breaks 16 bytes of the
    // object.
    let secret = written("old.yaml", "secrets");
    let mut value = secret.value();
    *value.last_mut().unwrap() ^= 1;
    assert!(matches!(refused(&old, &secret, &value), Refused::Changed { .. }));
}

#[test]
fn wrong_keys_never_decrypt_a_value() {
    let secret = written("old.yaml", "secrets");
    let value = secret.value();
    let mut random = fastrand::Rng::with_seed(17);
    let mut wrong = 0;
    let tries = sample_or(1000, 20_000);
    for _ in 0..tries {
        let key: [u8; 32] = std::array::from_fn(|_| random.u8(..));
        let text = format!(
            r#"{{"kind": "EncryptionConfig", "apiVersion": "v1", "resources": [{{"resources": ["secrets"],
                "providers": [{{"aescbc": {{"keys": [{{"name": "one", "secret": "{}"}}]}}}}]}}]}}"#,
            STANDARD.encode(key)
        );
        let refused = refused(&Configuration::parse(&text).unwrap(), &secret, &value);
        wrong += u32::from(matches!(refused, Refused::WrongKey { .. }));
    }
    assert!(wrong > tries - 10, "{wrong}");
}

#[test]
fn errors_in_a_configuration_name_the_field_but_no_key() {
    let text = file("old.yaml");
    let found = |from: &str, to: &str| {
        assert!(text.contains(from));
        Configuration::parse(&text.replacen(from, to, 1)).unwrap_err()
    };
    let secret = "resources[0].providers[0].aescbc.keys[0].secret";
    let field =
        |place: &str, expected| ConfigurationError::Field { place: place.to_owned(), expected };
    let line = text.lines().find(|line| line.contains("secret: ")).unwrap();
    let key = line.split_once("secret: ").unwrap().1;
    assert_eq!(found(key, "c2hvcnQ="), field(secret, "a key of 16, 24 or 32 bytes"));
    assert_eq!(found(key, "a-b"), field(secret, "a key in base64"));
    assert_eq!(found("name: one", "name:"), field(&secret.replace("secret", "name"), "a string"));
    let providers = "one of identity, aescbc, aesgcm, secretbox, kms";
    assert_eq!(found("aescbc:", "aescbb:"), field("resources[0].providers[0]", providers));
    assert_eq!(
        found("EncryptionConfiguration", "Pod").to_string(),
        "kind is \"Pod\", expected EncryptionConfiguration"
    );
    let torn = Configuration::parse(&text.replacen("- name: one", "- name: [one", 1)).unwrap_err();
    assert!(!torn.to_string().contains(key), "{torn}");
    assert!(!format!("{:?}", configuration("old.yaml")).contains(key));
}

#[test]
fn a_key_may_be_a_block_of_lines() {
    let text = file("old.yaml");
    let line = text.lines().find(|line| line.contains("secret: ")).unwrap();
    let (indent, key) = line.split_once("secret: ").unwrap();
    let (first, second) = key.split_at(20);
    let block = format!("{indent}secret: |\n{indent}  {first}\n{indent}  {second}");
    let known = Configuration::parse(&text.replacen(line, &block, 1)).unwrap();
    let secret = written("old.yaml", "secrets");
    let value = secret.value();
    let plain =
        known.decrypt(secret.resource(), secret.key.as_bytes(), &Encrypted::parse(&value).unwrap());
    assert_eq!(plain.unwrap(), STANDARD.decode(&secret.plain).unwrap());
}

/// Returns what kubectl shows of an object, without `managedFields`.
fn shown(mut object: Value) -> Value {
    object["metadata"].as_object_mut().unwrap().remove("managedFields");
    object
}

#[test]
fn decrypted_objects_of_real_clusters_equal_kubectls_output() {
    for (name, resources) in
        [("kube-36", &["secrets"][..]), ("kube-37-secretbox", &["secrets", "configmaps"])]
    {
        let dir = unpack(name);
        let read = |file: &str| fs::read_to_string(dir.path().join(file)).unwrap();
        let known = Configuration::parse(&read("encryption.json")).unwrap();
        let kubectl: Value = serde_json::from_str(&read("kubectl-get-all.json")).unwrap();
        let options = member::Options::default();
        let input = Input::open(&dir.path().join("data"), &options, &Silent).unwrap();
        let view = input.view(None, &Silent).unwrap();
        for resource in resources {
            let mut found = Vec::new();
            for stored in view.prefix(format!("/registry/{resource}/").as_bytes()) {
                let (etcd_key, record) = stored.unwrap();
                let key = ObjectKey::parse("/registry", etcd_key).unwrap();
                let encrypted = Encrypted::parse(record.kv.value).expect("an encrypted value");
                let plain = known.decrypt((key.group, key.resource), etcd_key, &encrypted).unwrap();
                let mut object = Object::decode(&plain).unwrap();
                object.set_resource_version(record.kv.mod_revision);
                found.push(shown(object.into_json()));
            }
            let expected = kubectl[resource].as_array().unwrap().iter().cloned().map(shown);
            assert!(found.len() > 5);
            assert_eq!(found, expected.collect::<Vec<_>>(), "{name} {resource}");
        }
    }
}
