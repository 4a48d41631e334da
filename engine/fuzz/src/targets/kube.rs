//! Targets for what Kubernetes stores, and for the files and arguments of the `kube` commands.

use std::{io, path::Path, sync::LazyLock};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    internal::{
        kube::view::{Resource, Resources},
        yaml,
    },
    kube::{Encrypted, Fields, Object},
    manifest::Manifest,
    testkit::kube::{
        certs::Certificates,
        encryption::Configuration,
        view::{FieldSelector, Format, LabelSelector, Printer, TableOptions, Template},
    },
    time::Time,
};
use serde_json::json;

pub fn object(bytes: &[u8]) {
    static RESOURCES: LazyLock<Resources> = LazyLock::new(Resources::default);
    let Ok(mut object) = Object::decode(bytes) else { return };
    let part = Object::decode_fields(bytes, &Fields::only(["metadata.name"]))
        .expect("a part of what can be read");
    // Whether unknown bytes are metadata depends on all of them.
    if object.unknown().is_empty() {
        assert_eq!(part.name(), object.name());
    }
    let built_in = RESOURCES.iter().find(|resource| resource.kind == object.kind());
    for resource in built_in.map(AsRef::as_ref).into_iter().chain(&Resource::custom(object.json()))
    {
        print(resource, &object, bytes);
    }
    object.clean();
}

fn print(resource: &Resource, object: &Object, stored: &[u8]) {
    for output in ["wide", "yaml"] {
        let now = Time::from_seconds(1_800_000_000);
        let table = TableOptions { wide: true, kind: false, labels: false, headers: true, now };
        let format = Format::parse(output, table).unwrap();
        let (form, mut printer) = (format.form(resource), Printer::new(io::sink(), &format, false));
        let mut pieces =
            form.piece(object.json().clone()).into_iter().chain(form.stored_piece(stored, 2));
        let _printed =
            printer.begin(&form).and_then(|()| pieces.try_for_each(|piece| printer.print(piece)));
        let _finished = printer.finish();
    }
}

pub fn cbor(bytes: &[u8]) {
    object(&[b"\xd9\xd9\xf7", bytes].concat());
}

pub fn jsonpath(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let (argument, object) = text.split_once('\n').unwrap_or((text, "{}"));
    let Ok(object) = serde_json::from_str(object) else { return };
    let _written =
        Template::parse(argument).map(|template| template.write(&object, true, &mut io::sink()));
    let _labels = LabelSelector::parse(argument).map(|selector| selector.matches(&object));
    let _fields = FieldSelector::parse(argument).map(|selector| selector.matches(&object));
}

pub fn encryption(bytes: &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    let Some(Ok(text)) = parts.next().map(str::from_utf8) else { return };
    if let (Ok(configuration), Some(value)) =
        (Configuration::parse(text), parts.next().and_then(Encrypted::parse))
    {
        for resource in [("", "secrets"), ("", "configmaps"), ("apps", "deployments")] {
            let _plain = configuration.decrypt(resource, b"/registry/secrets/default/one", &value);
        }
    }
}

pub fn manifest(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let read = yaml::read(text);
    let Ok(manifest) = Manifest::parse(text.to_owned()) else { return };
    assert!(read.is_ok(), "a manifest is YAML");
    let mut copy = manifest.copy();
    for flag in ["--data-dir", "--wal-dir"] {
        if let Ok(Some(directory)) = manifest.directory(flag) {
            let _changed = manifest.move_volume(&mut copy, &directory, Path::new("/new, #dir"));
        }
    }
    let _changed = manifest.set_flag(&mut copy, "--name", "a: b", "--data-dir");
    let _changed = manifest.set_flag(&mut copy, "--initial-cluster", "a=http://b,c=d", "--name");
    // An invalid copy would stop the member.
    assert!(Manifest::parse(copy.text).is_ok(), "a changed copy is still a manifest");
}

pub fn certs(bytes: &[u8]) {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
        "data": { "tls.crt": STANDARD.encode(bytes), "token": STANDARD.encode(bytes) },
    });
    let secret = Object::decode(secret.to_string().as_bytes()).expect("an object in JSON");
    let mut certificates = Certificates::default();
    certificates.add(&secret);
    let _signers = certificates.signers();
    for certificate in certificates.finish(0, 0) {
        assert!(!certificate.places.is_empty(), "{certificate:?} is stored nowhere");
    }
}
