//! Files that people edit, or mix up. Guards against a backup that stays locked because of a character that nobody sees,
//! and against an error that prints a secret.

use std::{fs, path::Path};

use age::secrecy::ExposeSecret as _;

use crate::{inspect::facts::case, support::program::etcdsnap_command, support::sweep::sampled};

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

#[test]
fn a_manifest_may_have_a_byte_order_mark() {
    let dir = case("flag-before-command");
    let env = format!("\u{feff}ETCD_NAME=cp7\r\nETCD_DATA_DIR={}/old\r\n", dir.path().display());
    let wide = Vec::from_iter(env.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [env.into_bytes(), wide] {
        fs::write(dir.path().join("etcd.env"), bytes).unwrap();
        let (code, said) =
            run(dir.path(), "restore backup.db --manifest etcd.env --dry-run -w json");
        assert!(code == Some(0) && said.contains(r#""name":"cp7""#), "{said}");
    }
}

#[test]
fn a_file_of_the_wrong_kind_is_refused_with_what_was_expected() {
    let (dir, (secret, _)) = (case("flag-before-command"), pair());
    let key = "-----BEGIN EC PRIVATE KEY-----\nc2VjcmV0\n-----END EC PRIVATE KEY-----\n";
    let files: [(&str, Vec<u8>); 6] = [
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
    for (what, bytes) in sampled(4, &files) {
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
