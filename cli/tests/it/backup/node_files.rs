//! Guards against a backup that cannot bring back a lost machine, and a forged tar that writes where it likes. Every node here is a
//! temporary folder.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink},
    path::{Path, PathBuf},
};

use etcdsnap_engine::{
    archive::Unpacking,
    internal::node_files::{Change, NodeFiles},
    progress::Silent,
    time::Time,
};
use serde_json::{Value, json};
use tar::EntryType;
use tempfile::TempDir;

use super::edited::encodings;
use crate::{
    inspect::facts::unpack,
    recovery::recover::{run, said, shown},
};

const IDENTITY: &str = include_str!("../../../../testdata/released/35720b8/files/identity.txt");
const RECIPIENT: &str = "age1z0ncryqnxrsfzn3xfxgvahqck7dk58pg7m7x5dw0x54gvq528s4sv8jwhw";
/// Self-signed for `system:node:cp1`, and valid in 2020.
pub const OLD_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----
MIHgMIGToAMCAQICAQEwBQYDK2VwMBoxGDAWBgNVBAMMD3N5c3RlbTpub2RlOmNw
MTAeFw0yMDAxMDEwMDAwMDBaFw0yMTAxMDEwMDAwMDBaMBoxGDAWBgNVBAMMD3N5
c3RlbTpub2RlOmNwMTAqMAUGAytlcAMhAMM97QfHIsqRBQgv7HG7Bu/fOUcfnAs4
kL5U4lgemiLOMAUGAytlcANBAEu+uSPRRsZUVP1NJDz9/Z/8q+QHvvTsPPSv+TZP
X5uDL9inO6fjdxfjISDs2Omsy7mXKPp/MG+E33O7x4ou9AI=
-----END CERTIFICATE-----
";
const TAR: &str = "b.age.node.tar.zst.age";
const CA: &str = "etc/kubernetes/pki/ca.crt";
const ENCRYPTION: &str = "etc/kubernetes/enc/keys.json";
const LINK: &str = "var/lib/kubelet/pki/current.pem";

/// A store with encrypted Secrets, and its node in `node`.
struct Site(TempDir);

fn pod(program: &str, flags: &[&str], mounts: &[(&str, &str)]) -> String {
    let volumes = Vec::from_iter(
        mounts.iter().map(|(host, at)| json!({"name": at, "hostPath": {"path": host}})),
    );
    let mounts = Vec::from_iter(mounts.iter().map(|(_, at)| json!({"name": at, "mountPath": at})));
    let container =
        json!({"name": program, "command": [program], "args": flags, "volumeMounts": mounts});
    json!({"kind": "Pod", "spec": {"containers": [container], "volumes": volumes}}).to_string()
}

impl Site {
    fn new() -> Self {
        let site = Self(unpack("kube-36"));
        let published = run(
            site.dir(),
            r"kube get snapshot.db configmap kube-root-ca.crt -n kube-system -o jsonpath={.data.ca\.crt}",
        );
        let flags = [
            "--client-ca-file=/k/pki/ca.crt",
            "--encryption-provider-config",
            "/k/enc/keys.json",
            "--audit-log-path=/audit",
            "--admission-control-config-file=/k/admission/all.yaml",
            "--oidc-ca-file=/in/the/image",
        ];
        let server = pod(
            "kube-apiserver",
            &flags,
            &[
                ("/etc/kubernetes", "/k"),
                ("/etc/kubernetes/audit", "/audit"),
                ("/etc/ssl/certs", "/ssl"),
            ],
        );
        let etcd = pod(
            "etcd",
            &["--data-dir=/d", "--listen-peer-urls=https://127.0.0.1:2380"],
            &[("/var/lib/etcd", "/d")],
        );
        site.write(CA, published.stdout);
        site.write(ENCRYPTION, fs::read(site.at("encryption.json")).unwrap());
        for (path, text) in [
            ("etc/kubernetes/manifests/kube-apiserver.yaml", &*server),
            ("etc/kubernetes/manifests/etcd.yaml", &etcd),
            ("etc/kubernetes/admission/all.yaml", "plugins: [{path: one.yaml}]"),
            ("etc/kubernetes/admission/one.yaml", "limits: []"),
            (
                "etc/kubernetes/kubelet.conf",
                &format!("users: [{{user: {{client-certificate: /{LINK}}}}}]"),
            ),
            ("etc/kubernetes/pki/ca.key", "the secret of the CA"),
            ("var/lib/kubelet/config.yaml", "staticPodPath: /etc/kubernetes/manifests"),
            ("var/lib/kubelet/pki/2020.pem", OLD_CERTIFICATE),
            ("var/lib/kubelet/pki/new.pem", "a key"),
            ("etc/default/kubelet", "KUBELET_EXTRA_ARGS=\n"),
            ("etc/kubernetes/audit", "a log"),
            ("etc/kubernetes/tmp/member/snap/db", "data"),
            ("etc/ssl/certs/all.crt", "of the system"),
            ("var/lib/etcd/member/snap/db", "data"),
            ("var/lib/kubelet/pods/1/token", "data"),
        ] {
            site.write(path, text);
        }
        symlink("/var/lib/kubelet/pki/new.pem", site.at("node").join(LINK)).unwrap();
        fs::write(site.at("key"), IDENTITY).unwrap();
        ["blank", "shelf"].iter().for_each(|dir| fs::create_dir(site.at(dir)).unwrap());
        site
    }

    fn dir(&self) -> &Path {
        self.0.path()
    }

    fn at(&self, path: &str) -> PathBuf {
        self.dir().join(path)
    }

    fn write(&self, path: &str, bytes: impl AsRef<[u8]>) {
        let path = self.at("node").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    fn save(&self, words: &str, code: i32) -> String {
        shown(self.dir(), &format!("save {words} --node-files=node --encrypt {RECIPIENT}"), code)
    }

    fn verify(&self, words: &str, code: i32) -> String {
        shown(self.dir(), &format!("verify {words} --identity key"), code)
    }

    fn read(&self, digest: Option<&str>) -> Result<NodeFiles, String> {
        let mut unpacking = Unpacking::default();
        unpacking.identities.add_file(&self.at("key")).unwrap();
        let read = NodeFiles::beside(&self.at("b.age"), digest, &unpacking, &Silent);
        read.map(|(files, _)| files).map_err(|error| format!("{error:?}"))
    }

    /// Replaces the tar with one of the whole node and these entries, as anybody can who knows the public key.
    #[expect(deprecated, reason = "`age-keygen` creates X25519 keys by default")]
    fn forge(&self, entries: &[(&str, EntryType, u32, &str)]) {
        let mut tar = tar::Builder::new(Vec::new());
        tar.follow_symlinks(false);
        for home in ["etc/kubernetes", "var/lib/kubelet"] {
            tar.append_dir_all(home, self.at("node").join(home)).unwrap();
        }
        for (name, kind, mode, target) in entries {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_link_name_literal(target).unwrap();
            header.set_entry_type(*kind);
            header.set_mode(*mode);
            header.set_size(0);
            header.set_uid(0);
            header.set_gid(0);
            header.set_cksum();
            tar.append(&header, std::io::empty()).unwrap();
        }
        let packed = zstd::encode_all(&*tar.into_inner().unwrap(), 0).unwrap();
        let recipient: age::x25519::Recipient = RECIPIENT.parse().unwrap();
        fs::write(self.at(TAR), age::encrypt(&recipient, &packed).unwrap()).unwrap();
    }

    fn count(&self, dir: &str) -> usize {
        fs::read_dir(self.at(dir)).unwrap().count()
    }
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}

#[test]
fn a_blank_machine_gets_the_configuration_but_no_log_or_data() {
    let site = Site::new();
    let key = site.at("node/etc/kubernetes/pki/ca.key");
    fs::set_permissions(&key, Permissions::from_mode(0o640)).unwrap();
    let _only_as_root = chown(&key, Some(12), Some(34));
    let told = site.save("snapshot.db b.age", 0);
    let listed = Vec::from_iter(told.lines().filter_map(|line| line.strip_prefix("  /")));
    let names = Vec::from_iter(listed.iter().map(|path| path.rsplit('/').next().unwrap()));
    assert_eq!(
        names.join(" "),
        "all.yaml one.yaml keys.json kubelet.conf etcd.yaml kube-apiserver.yaml ca.crt ca.key config.yaml 2020.pem current.pem new.pem"
    );
    assert!(
        !["the secret", "BwgJ", "does not contain", "not check"].iter().any(|it| told.contains(it)),
        "{told}"
    );
    let digest = told.lines().find_map(|line| line.strip_prefix("bundle checksum: ")).unwrap();
    has(&site.verify("b.age", 0), &format!("12 files, compared with the data; sha256 {digest}"));
    has(&site.read(Some(&"0".repeat(64))).unwrap_err(), "not the required one");

    let (files, blank) = (site.read(Some(digest)).unwrap(), site.at("blank"));
    assert!(files.plan(&blank, &[]).unwrap().execute().unwrap().is_empty());
    for path in listed {
        let [old, new] = ["node", "blank"].map(|root| {
            let path = site.at(root).join(path);
            let found = path.symlink_metadata().unwrap();
            (
                found.mode(),
                found.uid(),
                found.gid(),
                fs::read_link(&path).map_err(|_| fs::read(&path).unwrap()),
            )
        });
        assert_eq!(old, new, "{path}");
    }
    assert!(files.plan(&blank, &[]).unwrap().steps().iter().all(|it| it.change == Change::Keep));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_ca_and_the_keys_of_a_node_fit_in_every_encoding() {
    let site = Site::new();
    let files = [CA, ENCRYPTION, "etc/kubernetes/manifests/kube-apiserver.yaml"]
        .map(|path| (path, encodings(&fs::read_to_string(site.at("node").join(path)).unwrap())));
    for (number, (encoding, _)) in encodings("").iter().enumerate() {
        for (path, encoded) in &files {
            site.write(path, &encoded[number].1);
        }
        let told = site.save(&format!("snapshot.db {number}.age"), 0);
        assert!(!told.contains("not check"), "{encoding}: {told}");
    }
}

#[test]
fn what_differs_is_set_aside_and_no_link_is_followed() {
    let site = Site::new();
    let (files, blank) = (NodeFiles::collect(&site.at("node")).unwrap(), site.at("blank"));
    fs::create_dir_all(blank.join("etc/kubernetes/enc")).unwrap();
    symlink(site.at("shelf"), blank.join("etc/kubernetes/pki")).unwrap();
    has(&format!("{:?}", files.plan(&blank, &[]).unwrap_err()), "never written through a link");
    fs::remove_file(blank.join("etc/kubernetes/pki")).unwrap();

    symlink(site.at("key"), blank.join(ENCRYPTION)).unwrap();
    fs::write(blank.join("etc/kubernetes/kubelet.conf"), "mine").unwrap();
    let aside = files.plan(&blank, &[]).unwrap().execute().unwrap();
    assert_eq!(
        Vec::from_iter(aside.iter().map(|it| fs::read_to_string(it).unwrap())),
        [IDENTITY, "mine"]
    );
    assert!(NodeFiles::collect(&blank).unwrap().paths().eq(files.paths()));
}

#[test]
fn a_file_elsewhere_is_kept_but_written_only_on_request() {
    let site = Site::new();
    site.write(
        "etc/kubernetes/manifests/lb.yaml",
        pod("haproxy", &[], &[("/etc/haproxy/lb.cfg", "/c")]),
    );
    site.write("srv/lb.cfg", "backend");
    fs::create_dir(site.at("node/etc/haproxy")).unwrap();
    symlink("/srv/lb.cfg", site.at("node/etc/haproxy/lb.cfg")).unwrap();
    let (files, blank) = (NodeFiles::collect(&site.at("node")).unwrap(), site.at("blank"));
    has(&files.plan(&blank, &["/etc/ha".into()]).unwrap_err().to_string(), "/etc/haproxy/lb.cfg");
    assert_eq!(site.count("blank"), 0);
    files.plan(&blank, &["/etc/haproxy".into()]).unwrap().execute().unwrap();
    assert!(!blank.join("etc/haproxy/lb.cfg").is_symlink());
    assert_eq!(fs::read(blank.join("etc/haproxy/lb.cfg")).unwrap(), b"backend");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn files_that_do_not_fit_fail_the_run_and_prune_nothing() {
    let site = Site::new();
    site.save("snapshot.db b.age", 0);
    site.save("data shelf/ --created 1000", 0);
    let keys = fs::read_to_string(site.at("encryption.json")).unwrap();
    let changes = [
        (CA, Some(OLD_CERTIFICATE.to_owned()), "CA belongs to another cluster"),
        (
            ENCRYPTION,
            Some(keys.replace("key1", "key2")),
            "\"key1\", which is missing from the encryption configuration",
        ),
        (
            ENCRYPTION,
            Some(keys.replace("BwgJ", "AAAA")),
            "is not the key that encrypted the object",
        ),
        (ENCRYPTION, Some(keys.replace("secrets", "pods")), "cannot decrypt 8 objects"),
        (ENCRYPTION, None, "keys.json"),
    ];
    for (files, (path, text, why)) in (3..).zip(changes) {
        let file = site.at("node").join(path);
        let right = fs::read(&file).unwrap();
        text.map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text)).unwrap();
        let told = site.save(&format!("data shelf/ --keep-last 1 --created {files}000"), 2);
        [why, "saved without the certificates"].iter().for_each(|part| has(&told, part));
        assert_eq!(site.count("shelf"), files);
        site.forge(&[]);
        has(&site.verify("b.age", 1), why);
        site.write(path, right);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_missing_or_cut_tar_is_an_error() {
    let site = Site::new();
    site.save("snapshot.db b.age", 0);
    let whole = fs::read(site.at(TAR)).unwrap();
    for len in [0, 50, whole.len() / 2, whole.len() - 1] {
        fs::write(site.at(TAR), &whole[..len]).unwrap();
        has(&site.read(None).unwrap_err(), "truncated");
        has(&site.verify("b.age", 1), "truncated");
    }
    has(&site.verify("b.age --subset 50%", 1), "truncated");
    fs::remove_file(site.at(TAR)).unwrap();
    has(&site.read(None).unwrap_err(), "configuration bundle is missing");
    has(&site.verify("b.age --node-files", 1), "configuration bundle is missing");
}

#[test]
#[expect(deprecated, reason = "`age-keygen` creates X25519 keys by default")]
#[ignore = "slow: runs in the gate"]
fn a_copy_for_a_new_key_gets_the_bundle_for_that_key() {
    use age::secrecy::ExposeSecret as _;
    let (site, key) = (Site::new(), age::x25519::Identity::generate());
    fs::write(site.at("new-key"), key.to_string().expose_secret()).unwrap();
    site.save("data b.age --created 1000", 0);
    let rotate = |words: &str, code| {
        shown(site.dir(), &format!("{words} --identity key --encrypt {}", key.to_public()), code)
    };
    has(&rotate("convert b.age shelf/b.age --dry-run", 0), CA);
    assert_eq!(site.count("shelf"), 0);

    for (words, out) in [("convert b.age shelf/b.age", "shelf"), ("save b.age blank/", "blank")] {
        let told = rotate(words, 0);
        let digest = told.lines().find_map(|line| line.strip_prefix("bundle checksum: ")).unwrap();
        let verified =
            shown(site.dir(), &format!("verify {out} --node-files --identity new-key"), 0);
        has(&verified, &format!("12 files, compared with the data; sha256 {digest}"));
        let listed = said(site.dir(), &format!("list {out} --identity new-key"), 0);
        assert_eq!(listed["backups"][0]["time"], "1970-01-01T00:16:40.000Z");
    }
    site.verify(&format!("shelf/{TAR}"), 1);
    rotate("convert b.age shelf/b.age", 0);
    assert_eq!(site.count("shelf"), 2, "a repeated command keeps no second file");

    // The private keys are never decrypted to a disk.
    shown(site.dir(), "convert b.age shelf/plain.db --identity key", 0);
    assert_eq!(site.count("shelf"), 3);
    let streamed =
        run(site.dir(), &format!("convert b.age - --identity key --encrypt {RECIPIENT}"));
    has(&String::from_utf8_lossy(&streamed.stderr), "written to a stream");

    fs::write(site.at(TAR), "damaged").unwrap();
    has(&rotate("convert b.age c.age", 2), "c.age was saved without the certificates");
}

#[test]
fn an_unsafe_tar_is_refused() {
    use EntryType::{Char, Fifo, Link, Regular, Symlink};
    let site = Site::new();
    site.save("snapshot.db b.age", 0);
    let name = "etc/kubernetes/x";
    for (entries, why) in [
        (&[("etc/kubernetes/../x", Regular, 0o600, "")][..], "outside the target directory"),
        (&[("/x", Regular, 0o600, "")], "outside the target directory"),
        (&[(name, Regular, 0o4755, "")], "setuid"),
        (&[(name, Char, 0o600, "")], "device"),
        (&[(name, Fifo, 0o600, "")], "device"),
        (&[(name, Link, 0o600, CA)], "hard link"),
        (&[(name, Symlink, 0o777, "../x")], "points outside"),
        (&[(name, Symlink, 0o777, "y/../z")], "points outside"),
        (
            &[(name, Symlink, 0o777, "pki"), ("etc/kubernetes/x/y", Regular, 0o600, "")],
            "which is a link or a file",
        ),
        (&[(CA, Regular, 0o600, "")], "twice"),
    ] {
        site.forge(entries);
        has(&site.read(None).unwrap_err(), why);
        has(&site.verify(TAR, 1), why);
    }
    site.forge(&[("etc/kubernetes-x", Regular, 0o600, "")]);
    has(&site.read(None).unwrap().plan(&site.at("blank"), &[]).unwrap_err().to_string(), "outside");
    assert_eq!(site.count("blank"), 0);
}

#[test]
fn only_an_expired_certificate_in_use_is_named() {
    let site = Site::new();
    let files = || NodeFiles::collect(&site.at("node")).unwrap();
    assert!(files().expired(Time::parse("2026-12-01T00:00:00Z").unwrap()).is_empty());
    site.write("var/lib/kubelet/pki/new.pem", OLD_CERTIFICATE);
    for told in [site.save("snapshot.db b.age", 0), site.verify("b.age", 0)] {
        has(&told, "have expired: /etc/kubernetes/kubelet.conf (2021-01-01T00:00:00Z)");
    }
    assert_eq!(files().host_name().unwrap(), "cp1");
    site.write("var/lib/kubelet/kubeadm-flags.env", "ARGS=\"--hostname-override=cp1\"");
    assert_eq!(files().host_name(), None);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_kms_is_named_as_unchecked() {
    let site = Site::new();
    let mut db = fs::read(site.at("snapshot.db")).unwrap();
    db.truncate(db.len() - 32);
    let (old, new) = (b"k8s:enc:aescbc:v1:key1:", b"k8s:enc:kms:v2:myvault:");
    for at in 0..db.len() {
        if db[at..].starts_with(old) {
            db[at..at + new.len()].copy_from_slice(new);
        }
    }
    fs::write(site.at("kms.db"), db).unwrap();
    has(&site.save("kms.db b.age", 2), "is not listed for this resource");
    let mut keys: Value =
        serde_json::from_slice(&fs::read(site.at("encryption.json")).unwrap()).unwrap();
    keys["resources"][0]["providers"][0] =
        json!({"kms": {"apiVersion": "v2", "name": "myvault", "endpoint": "unix:///none"}});
    site.write(ENCRYPTION, keys.to_string());
    for told in [site.save("kms.db b.age", 0), site.verify("b.age", 0)] {
        has(&told, "did not check the encryption key for");
        has(&told, ": encrypted by KMS v2 plugin \"myvault\", key id");
    }
}

#[test]
fn a_save_names_the_missing_key_only_with_verbose() {
    let dir = unpack("kube-36");
    for command in ["save", "convert"] {
        let told = shown(dir.path(), &format!("{command} snapshot.db {command}.zst"), 0);
        assert!(!told.contains("key-not-kept"), "{told}");
        let line = format!("{command} snapshot.db {command}-2.zst --verbose");
        assert!(shown(dir.path(), &line, 0).contains("key-not-kept"), "{line}");
    }
}

#[test]
fn without_node_files_one_line_names_the_key() {
    let site = Site::new();
    for line in ["save snapshot.db a.zst", "verify a.zst", "verify snapshot.db"] {
        let told = shown(site.dir(), &format!("{line} --verbose"), 0);
        assert_eq!(
            told.matches("does not contain aescbc key \"key1\"").count(),
            1,
            "{line}: {told}"
        );
    }
    has(&shown(site.dir(), "save data shelf/ --node-files=node", 2), "add --encrypt");
    has(&site.save("data -", 2), "written to a stream");
    has(&site.save("data shelf/ --dry-run", 0), CA);
    assert_eq!(site.count("shelf"), 0);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_folder_has_pairs_and_the_tar_is_no_backup() {
    let site = Site::new();
    site.save("data shelf/ --created 1000", 0);
    site.save("data shelf/ --created 2000", 0);
    let listed = said(site.dir(), "list shelf --identity key", 0);
    let backups = listed["backups"].as_array().unwrap();
    assert_eq!(Vec::from_iter(backups.iter().map(|it| it["nodeFiles"] == true)), [true; 2]);
    assert_eq!(listed["companions"], json!([]));
    for (line, code) in [
        ("verify shelf", 0),
        ("find shelf no-such-text --encryption-config encryption.json", 1),
        ("recover data shelf --output o.db", 0),
    ] {
        let told = shown(site.dir(), &format!("{line} --identity key"), code);
        assert!(!told.contains("node.tar"), "{line}: {told}");
    }
    let path = |at: usize| backups[at]["path"].as_str().unwrap();
    let newest_tar = site.at(&format!("{}.node.tar.zst.age", path(1)));
    fs::write(&newest_tar, "damaged").unwrap();
    has(
        &shown(site.dir(), "restore shelf --data-dir new --identity key", 2),
        &format!("the newest intact one is {}", path(1)),
    );
    fs::remove_file(newest_tar).unwrap();
    has(&site.verify("shelf", 0), "configuration bundle is missing");
    fs::remove_file(site.at(path(0))).unwrap();
    has(&site.verify("shelf", 0), "bundle without its backup");
}

#[test]
fn verify_says_what_would_keep_the_node_from_coming_back() {
    for (name, code, words) in [
        ("plain-secrets-closed", 1, "does not contain the provider `identity`"),
        ("node-files-without-etcd", 0, "0 etcd manifests"),
    ] {
        let told = shown(
            crate::inspect::facts::case(name).path(),
            "verify backup.db --node-files --identity key.txt",
            code,
        );
        assert!(told.contains(words), "{told}");
    }
}
