//! The node files that a release saved on a real node. The drill `released` has its journals and its playbook.

use std::fs;

use etcdsnap_engine::{archive::Unpacking, internal::node_files::NodeFiles, progress::Silent};
use sha2::{Digest as _, Sha256};

use super::record::{Program, with_nodes};

const BACKUP: &str = "node-files/backup.db.zst.age";

#[test]
#[ignore = "needs root"]
fn stored_node_files_fit_their_backup_and_give_the_files_of_the_node() {
    for release in with_nodes() {
        let words = ["verify", BACKUP, "--identity", "files/identity.txt"];
        let ran = Program::today().command(&release.path("")).args(words).output().unwrap();
        assert!(
            ran.status.success() && String::from_utf8_lossy(&ran.stdout).contains("node-files"),
            "{ran:?}"
        );

        let (mut unpacking, blank) = (Unpacking::default(), tempfile::tempdir().unwrap());
        unpacking.identities.add_file(&release.path("files/identity.txt")).unwrap();
        let (files, _) =
            NodeFiles::beside(&release.path(BACKUP), None, &unpacking, &Silent).unwrap();
        files.plan(blank.path(), &[]).unwrap().execute().unwrap();
        for line in release.lines("node-files/files.sha256") {
            let (recorded, name) = line.split_once("  ").unwrap();
            let digest = Sha256::digest(fs::read(blank.path().join(name)).unwrap());
            assert_eq!(hex::encode(digest), recorded, "{name}");
        }
    }
}
