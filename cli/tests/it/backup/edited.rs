//! Files that people edit, or mix up. Guards against a backup that stays locked because of a character that nobody sees,
//! and against an error that prints a secret.

use std::{fs, path::Path};

use age::secrecy::ExposeSecret as _;

use super::node_files::OLD_CERTIFICATE;
use crate::{
    inspect::facts::{case, unpack},
    support::program::etcdsnap_command,
    support::sweep::sampled,
};

fn run(dir: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = etcdsnap_command();
    let ran = command.args(line.split(' ')).current_dir(dir).output().unwrap();
    (ran.status.code(), String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap())
}

/// Returns a new secret key and its public key.
fn pair() -> (String, String) {
    let identity = age::pq::Identity::generate();
    (identity.to_string().expose_secret().to_owned(), identity.to_public().to_string())
}

/// Returns a file with the one `line`, as several editors and mishaps leave it.
fn edited(line: &str) -> Vec<Vec<u8>> {
    let wide = format!("\u{feff}# made\r\n{line}\r\n");
    vec![
        format!("# made\n \t\n{line}\n  \n").into(),
        format!("{line}  \n").into(),
        format!("\u{feff}{line} \r\n\r\n").into(),
        format!("  # indented\r  {line}\r").into(),
        format!("\u{a0}\n{line}\u{200b}\n").into(),
        [b"# f\xfcr Backups\n", line.as_bytes()].concat(),
        wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        wide.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ]
}

#[test]
fn keys_work_whatever_an_editor_has_added() {
    let (dir, (secret, public)) = (case("flag-before-command"), pair());
    for (number, (secret, public)) in edited(&secret).iter().zip(edited(&public)).enumerate() {
        fs::write(dir.path().join("secret"), secret).unwrap();
        fs::write(dir.path().join("public"), public).unwrap();
        let (code, said) =
            run(dir.path(), &format!("convert backup.db {number}.age --encrypt public"));
        assert_eq!(code, Some(0), "{number}: {said}");
        let (code, said) = run(dir.path(), &format!("hashkv {number}.age --identity secret"));
        assert!(code == Some(0) && said.starts_with("2444676012, 46"), "{number}: {said}");
    }
}

#[test]
fn a_broken_key_is_named_by_its_line() {
    let (dir, (secret, public)) = (case("flag-before-command"), pair());
    for (key, line) in
        [(secret, "status backup.db --identity"), (public, "convert backup.db a --encrypt")]
    {
        fs::write(dir.path().join("keys"), format!("{key}\n\n{}\n", &key[..40])).unwrap();
        let (code, said) = run(dir.path(), &format!("{line} keys"));
        assert!(code == Some(2) && said.contains("line 3 is not a valid key"), "{said}");
        assert!(!said.contains(&key[20..40]), "{said}");
    }
}

/// Returns `text` as it is, with a byte order mark, with CRLF, and in both orders of UTF-16.
pub fn encodings(text: &str) -> [(&'static str, Vec<u8>); 5] {
    let crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    [
        ("clean", text.into()),
        ("BOM", format!("\u{feff}{text}").into()),
        ("CRLF", crlf.into()),
        ("UTF-16LE", marked.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16BE", marked.encode_utf16().flat_map(u16::to_be_bytes).collect()),
    ]
}

/// Each command stops before it would connect, at an answer that shows that it has read its files.
#[test]
#[ignore = "slow: runs in the gate"]
fn every_kind_of_file_gives_the_same_result_in_every_encoding() {
    /// The example in section 10.3 of RFC 8410.
    const KEY: &str = "-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC
-----END PRIVATE KEY-----
";
    const POD: &str = "kind: Pod
spec:
  containers:
  - name: etcd
    command: [etcd, --name=cp7, --data-dir=/data]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes:
  - name: data
    hostPath:
      path: @/old
";
    let dir = unpack("kube-36");
    let dir = dir.path();
    let encryption = fs::read_to_string(dir.join("encryption.json")).unwrap();
    let files = [
        ("etcd.yaml", POD),
        ("etcd.service", "[Service]\nExecStart=/usr/bin/etcd --name cp7 --data-dir @/old\n"),
        ("etcd.env", "ETCD_NAME=cp7\nETCD_DATA_DIR=@/old\n"),
        ("etcd.yml", "name: cp7\ndata-dir: @/old\n"),
        ("encryption.json", encryption.as_str()),
        ("client.crt", OLD_CERTIFICATE),
        ("client.key", KEY),
        ("aws.ini", "[profile backup]\ncredential_process = none\n"),
        ("google.json", "{\"client_email\": \"\", \"gcs_base_url\": \"http://127.0.0.1:1\"}\n"),
    ];
    let variables = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", ""),
        ("AWS_CONFIG_FILE", "aws.ini"),
        ("AWS_SHARED_CREDENTIALS_FILE", "none"),
        ("AWS_PROFILE", "backup"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
        ("GOOGLE_PROXY_URL", "http://127.0.0.1:1"),
        ("GOOGLE_SERVICE_ACCOUNT", "google.json"),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", ""),
    ];

    let planned = format!(r#""dataDir":"{}/old-restored""#, dir.display());
    let planned = planned.as_str();
    let mut cases = vec![
        ("restore snapshot.db --dry-run -w json --manifest etcd.yaml", 0, planned),
        ("restore snapshot.db --dry-run -w json --manifest etcd.service", 0, planned),
        ("restore snapshot.db --dry-run -w json --manifest etcd.env", 0, planned),
        ("restore snapshot.db --dry-run -w json --manifest etcd.yml", 0, planned),
        (
            "kube get snapshot.db secrets -A -o name --encryption-config encryption.json",
            0,
            "secret/",
        ),
    ];
    if cfg!(feature = "live") {
        cases.push((
            "save out --endpoints unix:none --cacert client.crt --cert client.crt --key client.key",
            2,
            "does not match the certificate client.crt (subject CN=system:node:cp1",
        ));
    }
    if cfg!(feature = "stores") {
        cases.push(("status s3://bucket/a.db", 2, "uses credential_process"));
        cases.push(("status gs://bucket/a.db", 2, "missing field `private_key`"));
    }

    let files =
        files.map(|(name, text)| (name, encodings(&text.replace('@', dir.to_str().unwrap()))));
    for (number, (encoding, _)) in encodings("").iter().enumerate() {
        for (name, encoded) in &files {
            fs::write(dir.join(name), &encoded[number].1).unwrap();
        }
        for (line, code, expected) in &cases {
            let mut command = etcdsnap_command();
            command.args(line.split(' ')).envs(variables).env_remove("COLUMNS");
            let ran = command.current_dir(dir).output().unwrap();
            let said = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
            assert_eq!(ran.status.code(), Some(*code), "{encoding}: {line}: {said}");
            assert!(said.contains(expected), "{encoding}: {line}: {said}");
        }
    }
}

#[test]
fn a_file_of_the_wrong_kind_is_refused_with_what_was_expected() {
    let (dir, (secret, _)) = (case("flag-before-command"), pair());
    let key = "-----BEGIN EC PRIVATE KEY-----\nc2VjcmV0\n-----END EC PRIVATE KEY-----\n";
    let files: [(&str, Vec<u8>); 10] = [
        ("the configuration of k3s", "token: c2VjcmV0\ndata-dir: k3s\n".into()),
        ("the configuration of RKE2", "node-name: a\ndata-dir: /rke2\n".into()),
        ("a workflow", "name: backup\njobs: {}\n".into()),
        ("a Compose file", "name: etcd\nservices:\n  etcd: {}\n".into()),
        ("an age identity", secret.clone().into()),
        ("a kubeconfig", "apiVersion: v1\nkind: Config\nusers: [{token: c2VjcmV0}]\n".into()),
        ("a private key", key.into()),
        ("a private key in one line", key.replace('\n', " ").into()),
        ("a snapshot", fs::read(dir.path().join("backup.db")).unwrap()),
        ("an empty file", Vec::new()),
    ];
    let mut lines = vec![
        "status backup.db --identity",
        "convert backup.db out --encrypt",
        "kube get backup.db pods --encryption-config",
        "restore backup.db --dry-run --manifest",
        "recover backup.db --dry-run --plan-from",
    ];
    if cfg!(feature = "live") {
        lines.push("save out --endpoints unix:none --cacert");
    }
    for (what, bytes) in sampled(3, &files) {
        fs::write(dir.path().join("file"), bytes).unwrap();
        let is_wrong = |line: &&&str| !(*what == "an age identity" && line.ends_with("--identity"));
        for line in lines.iter().filter(is_wrong) {
            let (code, said) = run(dir.path(), &format!("{line} file"));
            assert!(code == Some(2) && said.contains("expected"), "{line}: {what}: {said}");
            // The last form is `c2Vj` as a list of bytes.
            for form in [&secret[20..40], "c2VjcmV0", "99, 50, 86, 106"] {
                assert!(!said.contains(form), "{line}: {what}: {said}");
            }
        }
    }
}
