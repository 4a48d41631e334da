//! Runs `recover`, and reads the state that it writes.

use std::{fs, path::PathBuf};

use etcdsnap_engine::{
    Error,
    finding::Code,
    jobs::{doctor::Options, recover::Found},
    progress::Silent,
};

use super::state::{State, Stored};

/// `recover::find`, or a variant of it.
pub type Find<'f> = &'f (dyn Fn(&[PathBuf], &Options) -> Result<Found, Error> + Sync);

/// The answer of `recover` to some paths.
pub struct Outcome(pub Result<Found, Error>);

impl Outcome {
    /// 0 for a state with every write of the inputs, 1 for another state, and 2 for none. A draw may
    /// leave out most members. That alone does not count here, so such a state is judged strictly too.
    pub fn exit(&self) -> usize {
        let recovery = self.0.as_ref().ok().and_then(|found| found.answer.recovery.as_ref());
        recovery.map_or(2, |recovery| {
            let only_lacks_members =
                matches!(&recovery.omissions[..], [only] if only.code == Code::NoMajority);
            usize::from(
                !(recovery.is_whole() || only_lacks_members && recovery.is_complete_and_intact()),
            )
        })
    }

    /// The revision of the new cluster.
    pub fn revision(&self) -> Option<i64> {
        let recovery = self.0.as_ref().ok()?.answer.recovery.as_ref()?;
        recovery.revision.checked_add_unsigned(recovery.bump_revision)
    }

    /// The state of the new cluster, or why it cannot be written.
    pub fn state(&self) -> Result<State, String> {
        let found = self.0.as_ref().map_err(|error| error.to_string())?;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("recovered.db");
        found
            .snapshot(&path, &Default::default(), 0, &Silent)
            .map_err(|error| format!("{error:?}"))?;
        Ok(Stored::read(&fs::read(path).unwrap()).ok_or("the snapshot is unreadable")?.state)
    }

    /// The whole answer, or `null` after an error.
    pub fn json(&self) -> String {
        match &self.0 {
            Ok(found) => serde_json::to_string_pretty(&found.answer).unwrap(),
            Err(error) => {
                serde_json::json!({ "kind": format!("error:{:?}", error.kind()) }).to_string()
            }
        }
    }

    pub fn words(&self) -> String {
        let answer = match &self.0 {
            Ok(found) => &found.answer,
            Err(error) => return format!("error: {error}"),
        };
        let Some(it) = &answer.recovery else { return format!("refused: {}", answer.summary) };
        let exit = self.exit();
        let why = if exit == 0 { String::new() } else { format!(": {}", answer.summary) };
        format!(
            "exit {exit} from {} {:?} r{}+{}{why}",
            it.base, it.logs, it.revision, it.bump_revision
        )
    }
}
