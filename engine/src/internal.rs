//! Exports the items that only the `etcdsnap` program and its benchmarks need.
//!
//! Any release may change these items, so a crate that uses them must pin the engine with `=`.

pub mod archive {
    pub use crate::input::archive::{decompressing, has_packed_extension, is_url};
}

pub mod crc32c {
    pub use crate::base::crc32c::Crc32c;
}

pub mod datadir {
    pub use crate::input::datadir::{
        NotTheSender, OpenDb, Peer, RaftIdentity, dir_with_wal_of, is_running, raft_identity,
        size_bytes,
    };
}

pub mod diagnose {
    pub use crate::recovery::diagnose::{MissingPermission, RUNNING};
}

pub mod edited {
    pub use crate::base::edited::{lossy_text, read_bytes, read_text};
}

#[cfg(feature = "kube")]
pub mod kube {
    pub mod changes {
        pub use crate::kubernetes::kube::changes::LEFT_OUT;
    }

    pub mod view {
        pub use crate::kubernetes::kube::view::{
            Error, Layout, Named, Resource, Resources, yaml_document,
        };
    }
}

pub mod member {
    pub use crate::input::member::is_continuous;
}

pub mod metrics {
    pub use crate::jobs::metrics::{Counts, Metrics};
}

#[cfg(all(feature = "kube", feature = "recovery"))]
pub mod node {
    pub use crate::jobs::node::{
        ApiServer, Certificates, Data, DetachedDb, Founding, GoingBack, History, Kubelet,
        KubeletStart, LastRestore, Managed, Mark, NewerWrites, Node, Objects, OldDir, Order,
        Relation, Staged, StaticPod, Versions, Voter, Write, content_of, find, is_running,
        revision_in, write_joining,
    };
}

#[cfg(feature = "kube")]
pub mod node_files {
    pub use crate::jobs::node_files::{Change, NodeFiles, Placement, Step};
}

pub mod proc {
    pub use crate::base::os::proc::{Process, mounts};
}

pub use crate::base::os::free_memory;

pub mod receive {
    pub use crate::jobs::receive::{
        DIRECT_COPY_WINDOW_BYTES, DirectCopy, Disagreement, Expected, Reading, Received, Receiver,
        Sender, Transfer, is_copied_directly,
    };
}

pub mod rehearsal {
    pub use crate::jobs::rehearsal::Rehearsal;
}

pub mod schema {
    pub use crate::keyspace::schema::compacted;
}

pub mod shell {
    pub use crate::base::shell::{line, operand, quote};
}

pub mod source {
    pub use crate::base::source::is_open_elsewhere;
}

pub mod staging {
    pub use crate::base::staging::{
        Stage, copy_selinux_label, is_mount_point, parent, remains, sync_directory,
    };
}

pub mod synthetic {
    pub use crate::keyspace::synthetic::{Workload, key_name};
}

pub mod text {
    pub use crate::base::text::{size, visible};
}

pub mod url {
    pub use crate::base::url::HostPort;
}

pub mod writing {
    pub use crate::jobs::writing::{
        OutputKind, file_target, publish, require_outside_input, require_replaceable, sources,
        target,
    };
}

#[cfg(feature = "kube")]
pub mod yaml {
    pub use crate::kubernetes::yaml::read;
}
