//! Repairs the list of members in a db, using raft's configuration.
//!
//! etcd 3.5.0 to 3.5.19 lost promotions of learners in the db, and restores by etcd 3.4 left
//! members of the old cluster in it. etcd 3.6 trusts the db and refuses to start. Source: etcd
//! issues 19557 and 20967.

use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use serde::{Serialize, Serializer, ser::SerializeStruct as _};

use crate::{
    base::ids::MemberId,
    base::progress::Progress,
    base::source::Access,
    base::staging::{IoError, Stage, create_file, sync_and_close, sync_directory},
    formats::bolt::{
        self,
        patch::{Patch, PatchError},
        write::BucketOptions,
    },
    input::datadir::MemberFiles,
    input::member::{self, Committed, Opened, Options},
    keyspace::schema::{Store, bucket, json, members},
};

/// A correction of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The member votes according to raft, but the db lists it as a learner.
    Votes(MemberId),
    /// The member is a learner according to raft, but the db lists it as a voter.
    Learns(MemberId),
    /// Raft does not have this member.
    Removed(MemberId),
}

impl Change {
    /// Returns the id of the corrected member.
    pub fn member(self) -> MemberId {
        let (Change::Votes(id) | Change::Learns(id) | Change::Removed(id)) = self;
        id
    }

    /// Returns what the member is by raft's configuration, as a stable word for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Change::Votes(_) => "voter",
            Change::Learns(_) => "learner",
            Change::Removed(_) => "removed",
        }
    }
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Change", 2)?;
        fields.serialize_field("memberId", &self.member())?;
        fields.serialize_field("change", self.as_str())?;
        fields.end()
    }
}

/// The reason why the list of members cannot be repaired.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The member cannot be opened.
    #[error(transparent)]
    Open(#[from] member::Error),
    /// A page of the db is damaged.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The new db could not be created.
    #[error(transparent)]
    Patch(#[from] PatchError),
    /// A file could not be written.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The log does not contain raft's configuration.
    #[error("{}: the raft log does not contain the cluster's membership", path.display())]
    NoProof {
        /// The data dir.
        path: PathBuf,
    },
    /// Raft has a member that the db does not list.
    #[error(
        "member {member} is in the raft configuration but not in the db, so the member's name and addresses are unknown"
    )]
    Unlisted {
        /// Its id.
        member: MemberId,
    },
}

const OWNER_ONLY_FILE_MODE: u32 = 0o600;
const OWNER_ONLY_DIR_MODE: u32 = 0o700;
/// Reading one byte in this many touches every page of a memory map.
const MIN_PAGE_BYTES: usize = 4096;

/// The keys and values of the bucket of members.
type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// A plan for a repaired data dir.
#[derive(Debug)]
pub struct Plan {
    changes: Vec<Change>,
    committed: Committed,
    /// The member's db, without its log applied.
    db: Opened,
    /// The member with its log. It stays open, so that a change of the copied files is noticed.
    whole: Opened,
    files: MemberFiles,
    /// The corrected content of the bucket `members`.
    records: Records,
    access: Access,
}

impl Plan {
    /// Compares the members in the db at `path` with raft's configuration at the db's last entry.
    ///
    /// # Errors
    /// If the member cannot be opened, the log does not contain raft's configuration, or raft has a
    /// member that the db does not list.
    pub fn new(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Self, Error> {
        let db = member::open(path, &Options { no_wal: true, ..options.clone() }, progress)?;
        let whole = member::open(path, options, progress)?;
        let compared = Self::compare(path, &db, options, progress);
        // If the files changed, an error may only be a consequence of that.
        db.check().and_then(|()| whole.check())?;
        let (changes, records) = compared?;

        let files =
            whole.member_files().cloned().ok_or_else(|| Error::NoProof { path: path.into() })?;
        // The repaired dir contains the whole log, so its server will show the same state as the
        // member.
        Ok(Self {
            changes,
            committed: whole.committed(),
            db,
            whole,
            files,
            records,
            access: options.access,
        })
    }

    /// Compares the members in `db` with raft's configuration. Returns the corrections, and the
    /// content of the bucket `members` with these applied.
    fn compare(
        path: &Path,
        db: &Opened,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Vec<Change>, Records), Error> {
        let no_proof = || Error::NoProof { path: path.to_path_buf() };
        let consistent_index = {
            let store = Store::new(db.database()?);
            crate::keyspace::schema::MetaRecords::read(&store)?
                .0
                .consistent_index
                .ok_or_else(no_proof)?
        };

        // Use raft's configuration at the time of the db, because a server applies later changes
        // when it starts.
        let up_to_db = Options { to: Some(consistent_index), ..options.clone() };
        let replayed = member::open(path, &up_to_db, progress)?;
        replayed.check()?;
        let conf = replayed.wal_replay().map(|report| report.conf()).ok_or_else(no_proof)?;
        if conf.voters.is_empty() {
            return Err(no_proof());
        }

        let store = Store::new(db.database()?);
        let db_members = members::members(&store)?.records;
        let is_listed = |id: u64| db_members.iter().any(|member| member.id.0 == id);
        if let Some(id) = conf.voters.iter().chain(&conf.learners).find(|id| !is_listed(**id)) {
            return Err(Error::Unlisted { member: MemberId(*id) });
        }

        let mut changes = Vec::new();
        let mut records = BTreeMap::new();
        for mut member in db_members {
            let id = member.id;
            let (is_voter, is_learner) =
                (conf.voters.contains(&id.0), conf.learners.contains(&id.0));
            match (is_voter, is_learner, member.is_learner) {
                (true, _, true) => changes.push(Change::Votes(id)),
                (false, true, false) => changes.push(Change::Learns(id)),
                (false, false, _) => {
                    changes.push(Change::Removed(id));
                    continue;
                }
                _ => {}
            }
            member.is_learner = is_learner && !is_voter;
            records.insert(id.to_string().into_bytes(), json::member(&member).into_bytes());
        }
        Ok((changes, records))
    }

    /// Returns the corrections, in the order of the db.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Returns how much of the state of the repaired data dir is known to be committed.
    pub fn committed(&self) -> Committed {
        self.committed
    }

    /// Writes the repaired data dir to `target`, which must not exist. It contains the db with the
    /// corrected members, and unchanged copies of the log and the snapfiles. It appears complete or
    /// not at all.
    ///
    /// # Errors
    /// If writing fails, or an input file changed.
    pub fn write(&self, target: &Path) -> Result<(), Error> {
        let stage = self.stage(target);
        self.db.check().and_then(|()| self.whole.check())?;
        Ok(stage?.commit_new()?)
    }

    /// Writes and syncs the repaired data dir under a temporary name next to `target`.
    fn stage(&self, target: &Path) -> Result<Stage, Error> {
        let db = self.db.database()?;
        let mut patch = Patch::new(&db)?;
        patch.replace_bucket(
            bucket::MEMBERS.as_bytes(),
            BucketOptions::default(),
            &self.records,
        )?;
        let patched = patch.finish()?;

        let stage = Stage::directory(target)?;
        let member_dir = stage.path().join("member");
        let (snap, wal) = (member_dir.join("snap"), member_dir.join("wal"));
        for directory in [&member_dir, &snap, &wal] {
            create_dir(directory)?;
        }

        let db_path = snap.join("db");
        let mut file = create_file(&db_path, OWNER_ONLY_FILE_MODE)?;
        let unchanged_bytes =
            self.db.bytes().get(..usize::try_from(patched.offset).unwrap_or(usize::MAX));
        let written = file
            .write_all(unchanged_bytes.unwrap_or_default())
            .and_then(|()| patched.write_pages(&mut file))
            .and_then(|()| patched.write_metas(&mut file));
        written.map_err(IoError::at("write", &db_path))?;
        sync_and_close(file, &db_path)?;

        let segments = self.files.segments.iter().map(|(_, path)| (path, &wal));
        let snapfiles = self.files.snapfiles.iter().map(|(_, path)| (path, &snap));
        let received = self.files.received.iter().map(|(_, path)| (path, &snap));
        for (path, directory) in segments.chain(snapfiles).chain(received) {
            self.copy(path, &directory.join(path.file_name().unwrap_or_default()))?;
        }

        for directory in [&snap, &wal, &member_dir, stage.path()] {
            sync_directory(directory)?;
        }
        Ok(stage)
    }

    /// Copies one of the member's files to `to`, and syncs the copy.
    fn copy(&self, from: &Path, to: &Path) -> Result<(), Error> {
        let read_error = |source| member::Error::Open { path: from.to_path_buf(), source };
        let source = self.whole.open_member_file(from, self.access).map_err(read_error)?;
        let mut file = create_file(to, OWNER_ONLY_FILE_MODE)?;
        let written = file.write_all(source.bytes());
        if written.is_err() {
            // An unreadable page of the source also fails the write, but the source only records
            // the fault if this process touches the page. So touch them all, to report the real
            // cause.
            std::hint::black_box(source.bytes().iter().step_by(MIN_PAGE_BYTES).max());
        }
        source.check().map_err(read_error)?;
        written.map_err(IoError::at("write", to))?;
        Ok(sync_and_close(file, to)?)
    }
}

fn create_dir(directory: &Path) -> Result<(), IoError> {
    use crate::base::os::DirBuilderExt as _;
    fs::DirBuilder::new()
        .mode(OWNER_ONLY_DIR_MODE)
        .create(directory)
        .map_err(IoError::at("create", directory))
}
