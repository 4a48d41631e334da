//! Compares certificates in objects with the results of Go's crypto/x509. Guards against an expiring certificate that
//! is missed, and a private key that is shown.

use std::time::Duration;
use std::{collections::BTreeMap, fs, path::PathBuf};

use etcdsnap_engine::{
    kube::{
        Object,
        certs::{Certificate, Validity},
    },
    testkit::kube::certs::{Certificates, may_hold},
};
use serde_json::Value;

use crate::{
    cpu_time::within_cpu_time,
    sweep::{positions, sample_or, sampled},
};

fn vectors() -> Value {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../testdata/kube/certificates.json");
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

fn collected() -> Certificates {
    let mut certificates = Certificates::default();
    for object in vectors()["objects"].as_array().unwrap() {
        certificates.add(&Object::decode(object.to_string().as_bytes()).unwrap());
    }
    certificates
}

fn by_name() -> BTreeMap<String, Certificate> {
    let name = |certificate: Certificate| {
        (format!("{} {}", certificate.subject, certificate.key), certificate)
    };
    collected().finish(0, 0).into_iter().map(name).collect()
}

#[test]
fn every_certificate_is_found_once_and_decoded_like_in_go() {
    let found = collected().finish(0, 0);
    let vectors = vectors();
    let expected = vectors["certificates"].as_array().unwrap();
    assert_eq!(found.len(), expected.len());
    for expected in expected {
        let same = |found: &&Certificate| found.fingerprint == expected["fingerprint"];
        let found = serde_json::to_value(found.iter().find(same).unwrap()).unwrap();
        for (name, value) in expected.as_object().unwrap() {
            assert_eq!(&found[name], value, "{name} of {}", expected["subject"]);
        }
    }
    assert!(found.is_sorted_by_key(|certificate| certificate.expires));
}

#[test]
fn names_keys_places_and_users_of_certificates_are_listed() {
    let found = by_name();
    let one = |name: &str| &found[&name.replace(' ', ",O=example\\, Inc. ").replace('_', " ")];
    let web = one("CN=web ECDSA_P-256");
    let names = [
        "DNS:shop.example.com",
        "DNS:*.example.com",
        "email:ops@example.com",
        "IP:10.0.0.1",
        "IP:fd00::1",
        "URI:spiffe://cluster.local/ns/shop",
    ];
    assert_eq!(web.names, names);
    assert_eq!(web.places, [r#"Secret/shop/tls data["tls.crt"]"#]);
    assert_eq!(web.used_by, ["Ingress/shop/web"]);
    // Webhooks call the service by this name.
    let users = ["APIService/v1.example.com", "ValidatingWebhookConfiguration/hook"];
    assert_eq!(one("CN=hook ECDSA_P-256").used_by, users);
    assert_eq!(one("CN=hook ECDSA_P-256").places, ["Secret/shop/der data.cert"]);
    let places = [
        "Secret/shop/config data.value",
        "ValidatingWebhookConfiguration/hook webhooks[0].clientConfig.caBundle",
        "APIService/v1.example.com spec.caBundle",
    ];
    assert_eq!(one("CN=kubernetes ECDSA_P-384").places, places);
    assert_eq!(one("CN=kubernetes RSA_2048").names, [""; 0]);
    one("CN=middle Ed25519");
    one("CN=kubernetes-admin ECDSA_P-521");
}

#[test]
fn a_certificate_expires_one_second_after_its_end() {
    let last = 1_767_323_045 + 7 * 86_400; // 2026-01-09T03:04:05Z
    let state = |now, soon| collected().finish(now, soon)[0].state;
    assert_eq!(state(last, 0), Validity::Valid);
    assert_eq!(state(last, 1), Validity::Expiring);
    assert_eq!(state(last + 1, 0), Validity::Expired);
}

#[test]
fn unreadable_certificates_are_listed_but_private_keys_are_not() {
    let found = collected();
    assert_eq!(found.unreadable(), ["ConfigMap/shop/ca data.broken"]);
    let signers = found.signers();
    assert_eq!(signers.len(), 1);
    assert_eq!((signers[0].tokens, signers[0].key.as_deref()), (1, Some("RSA 2048")));
    assert_eq!(signers[0].places, [r#"ConfigMap/kube-system/signers data["sa.pub"]"#]);
    let shown = serde_json::to_string(&(signers, found.finish(0, 0))).unwrap();
    for key in ["PRIVATE", "LS0t", "MIG"] {
        assert!(!shown.contains(key), "{key}");
    }
}

#[test]
fn bytes_without_certificates_are_ignored() {
    assert!(may_hold(b"k8s\0...-----BEGIN CERTIFICATE-----"));
    assert!(may_hold(br#"{"caBundle": "LS0tLS1CRUdJTiBDRVJU"#));
    assert!(!may_hold(b"k8s\0 a pod"));
}

/// Creates a Secret with these bytes.
fn secret(bytes: &[u8]) -> Object {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    let data = serde_json::json!({"a": STANDARD.encode(bytes)});
    let secret = serde_json::json!({"apiVersion": "v1", "kind": "Secret", "data": data});
    Object::decode(secret.to_string().as_bytes()).unwrap()
}

#[test]
fn changed_certificates_do_not_panic_and_lose_their_signer() {
    let vectors = vectors();
    let objects = vectors["objects"].as_array().unwrap();
    let der = objects.iter().find(|object| object["metadata"]["name"] == "der").unwrap();
    let der = {
        use base64::{Engine as _, engine::general_purpose::STANDARD};
        STANDARD.decode(der["data"]["cert"].as_str().unwrap()).unwrap()
    };
    let mut parsed = 0;
    for at in sampled(8, positions(der.len(), 4)) {
        for change in [1, 0x80, 0xff] {
            let mut changed = der.clone();
            changed[at] ^= change;
            let mut certificates = collected();
            certificates.add(&secret(&changed));
            let found = certificates.finish(0, 0);
            let places = ["Secret/ data.a"];
            if let Some(changed) = found.iter().find(|found| found.places == places) {
                parsed += 1;
                assert_eq!(changed.signed_by, None, "byte {at}");
            }
        }
    }
    assert!(parsed > sample_or(10, 100), "{parsed}");
}

#[test]
fn hostile_texts_are_searched_quickly() {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    within_cpu_time(Duration::from_secs(20), || {
        // PEM headers without an end, and base64 nested three times.
        let mut certificates = Certificates::default();
        certificates.add(&secret(&b"-----BEGIN CERTIFICATE-----\n".repeat(50_000)));
        certificates.add(&secret(&b"LS0tLS1CRUdJTi".repeat(100_000)));
        let mut layers = b"-----BEGIN CERTIFICATE-----".to_vec();
        for _ in 0..12 {
            layers = STANDARD.encode([b"-----BEGIN ", &layers[..]].concat()).into_bytes();
        }
        certificates.add(&secret(&layers));
        assert_eq!(certificates.finish(0, 0), []);
    });
}
