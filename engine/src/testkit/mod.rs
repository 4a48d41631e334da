//! What only this project's tests and fuzzers need. Any release may change these items.

pub mod sweep;

pub mod crc32c {
    pub use crate::base::crc32c::{crc32c, extend};
}

#[cfg(feature = "kube")]
pub mod kube {
    pub use crate::kubernetes::kube::{Stored, Version};

    pub mod certs {
        pub use crate::kubernetes::kube::certs::{Certificates, may_hold};
    }

    pub mod encryption {
        pub use crate::kubernetes::kube::encryption::{Configuration, ConfigurationError, audit};
    }

    pub mod rbac {
        pub use crate::kubernetes::kube::rbac::{Action, Policy, Request, User, list};
    }

    pub mod view {
        pub use crate::kubernetes::kube::view::{
            Columns, FieldSelector, Form, Format, LabelSelector, Piece, Printer, TableOptions,
            Template,
        };
    }
}

pub mod replay {
    pub use crate::input::replay::require_kin;
}

pub mod restore {
    pub use crate::base::url::PeerUrl;
    pub use crate::recovery::restore::{
        Cluster, InitialCluster, Outcome, Plan, Prepared, Restoring, Written, member_json,
    };

    pub mod raft {
        pub use crate::recovery::restore::raft::{snapfile, wal_head};
    }
}

pub mod salvage {
    pub use crate::forensics::salvage::{doubtful, is_continued_by};
}
