//! A stopped member whose db has many free pages.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    files::names,
    gateway::{int, key},
    peers::Line,
    server::{Member, Spec, free_url},
    workdir::Desk,
};

/// The arguments that defragment the member.
pub const DEFRAG: &str = "defrag --data-dir out/data";

/// A member in `out/data`. `../snap` has a copy of its db.
pub struct StoppedMember {
    pub desk: Desk,
    pub spec: Spec,
}

impl StoppedMember {
    pub fn new(line: Line, dir: &Path) -> Result<Self> {
        let desk = Desk::new(&dir.canonicalize()?.join("work"));
        fs::create_dir_all(desk.dir.join("out"))?;
        let mut spec = Spec::single(line, &desk.dir.join("out/data"), &free_url()?);
        spec.extra = ["--heartbeat-interval=20", "--election-timeout=100"].map(String::from).into();
        let member = Member::start(spec)?;
        let mut revision = 0;
        for number in 0..100_u8 {
            let put = json!({"key": key(&[b'a' + number % 10]), "value": key(&[number; 3000])});
            revision = int(&member.gateway().call("kv/put", &put)?["header"]["revision"])?;
        }
        let compaction = json!({"revision": revision - 5, "physical": true});
        member.gateway().call("kv/compaction", &compaction)?;
        let spec = member.sigterm()?;
        desk.ok("mkdir tmp; cp -a out/data/member/snap ..")?;
        Ok(Self { desk, spec })
    }

    pub fn snap_dir(&self) -> PathBuf {
        self.desk.dir.join("out/data/member/snap")
    }

    pub fn db(&self) -> PathBuf {
        self.snap_dir().join("db")
    }

    /// Puts the original db back, and removes everything beside it.
    pub fn reset(&self) -> Result<()> {
        let script =
            "mkdir -p out/data/member; rm -rf out/data/member/snap; cp -a ../snap out/data/member";
        self.desk.ok(script).map(drop)
    }

    pub fn ensure_no_leftovers(&self) -> Result<()> {
        let found = names(&self.snap_dir())?;
        ensure!(found == ["db"], "the directory has {found:?}");
        Ok(())
    }
}
