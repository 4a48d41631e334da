//! Tells which program printed a line. bbolt and protobuf use the same words for a member's db, a
//! backup and an object of Kubernetes, and only the first is a reason to touch a member.

use std::sync::LazyLock;

use super::{line::Line, wordings::Wordings};

/// The program that printed a line.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Speaker {
    /// An etcd server.
    Server,
    /// etcdctl or etcdutl, while it processes a snapshot.
    Tool,
    /// An API server, or a client that repeats its answer.
    ApiServer,
    /// kubectl or an API server, about the user's own input.
    Validation,
}

/// Functions in a stack trace. `snapshot status` panics in a goroutine that shows only bbolt's
/// check, which no server runs.
const FRAMES: &[(Speaker, &[&str])] = &[
    (Speaker::Tool, &["snapshot.(*v3manager)", "bolt.(*tx).check(", "ctlv3/command.snapshot"]),
    (Speaker::Server, &["etcdserver.", "etcdmain.", "embed.startetcd"]),
];

/// The beginning of the line after which `snapshot status` lists the errors of bbolt. One of them
/// may be a panic.
const CHECK_FAILED: &str = "snapshot file integrity check failed";

/// Words that identify the program outside a stack trace. The first program with a match wins.
const MARKS: &[(Speaker, &[&str])] = &[
    (
        Speaker::Server,
        &["etcdmain", "embed/", "\"etcdserver/", "| etcdserver:", " etcd[", "restored snapshot"],
    ),
    (Speaker::Tool, &["restoring snapshot", "snapshot restore", "snapshot status", CHECK_FAILED]),
    (
        Speaker::Validation,
        &[
            "(badrequest)",
            "cannot be handled as",
            "error loading config file",
            "unable to decode \"",
        ],
    ),
    (
        Speaker::ApiServer,
        &[
            "error from server",
            "internal error occurred",
            "apiserver",
            "cacher",
            "reflector.go",
            "/registry/",
        ],
    ),
];

/// The types and fields of the records that etcd decodes when it starts.
const ETCD_PROTO_NAMES: &str = "record type crc data entry term index hardstate vote commit snapshot metadata nodeid clusterid keyvalue key \
                         createrevision modrevision version value lease id ttl remainingttl";

static IN_STACK_TRACE: LazyLock<Wordings<Speaker>> = LazyLock::new(|| index(FRAMES));
static ANYWHERE: LazyLock<Wordings<Speaker>> = LazyLock::new(|| index(&[FRAMES, MARKS].concat()));

impl Speaker {
    /// Returns how many ASCII letters a line needs to identify a program.
    pub fn fewest_letters() -> usize {
        ANYWHERE.fewest_letters()
    }

    /// Returns the program whose function appears in this line of a stack trace.
    pub fn from_stack_frame(line: &Line) -> Option<Self> {
        IN_STACK_TRACE.first_in(line).map(|wording| wording.meaning)
    }

    /// Returns the program that the line identifies without the help of other lines.
    pub fn of(line: &Line) -> Option<Self> {
        ANYWHERE.first_in(line).map(|wording| wording.meaning)
    }

    /// Guesses the program from a protobuf error. A type or field that is not one of etcd's
    /// suggests an API server.
    pub fn from_protobuf_error(line: &Line) -> Option<Self> {
        let error = line.text.split_once("proto: ")?.1;
        let rest = match error.split_once("for field ") {
            Some((_, field)) => field,
            None => error.split_once(": ").filter(|(name, _)| !name.contains(' '))?.0,
        };
        let name = rest.split(|letter: char| !letter.is_ascii_alphanumeric()).next()?;
        ETCD_PROTO_NAMES.split(' ').all(|etcd_name| etcd_name != name).then_some(Self::ApiServer)
    }
}

/// Returns the number of errors that `snapshot status` announces in `line`. Each follows on a line
/// of its own.
pub fn announced_errors(line: &Line) -> Option<u64> {
    let text = line.text.contains(CHECK_FAILED).then_some(&line.text)?;
    let rest = text.split_once(CHECK_FAILED)?.1.strip_prefix(". ")?;
    rest.split_once(" errors found")?.0.parse().ok()
}

fn index(table: &[(Speaker, &[&'static str])]) -> Wordings<Speaker> {
    Wordings::new(
        table.iter().flat_map(|(speaker, marks)| marks.iter().map(|mark| (*speaker, *mark))),
    )
}
