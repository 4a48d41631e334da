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

    use crate::{
        base::progress::Progress,
        formats::bolt::Db,
        input::member::Options,
        jobs::{restore::plan_with_final_ids, writing::restore_error},
        keyspace::{schema::Store, status_hash::status_hash},
    };

    /// Prepares the restore of an intact `db`, without looking for earlier restores.
    ///
    /// # Errors
    /// If `plan` does not fit `db`.
    pub fn prepare<'a>(
        plan: &Plan,
        db: &Db<'a>,
        progress: &dyn Progress,
    ) -> Result<Prepared<'a>, crate::Error> {
        let store = Store::new(*db);
        let read_status = || Ok(status_hash(db, progress)?);
        let plan = plan.with_automatic_bump(&store, 0).map_err(restore_error)?;
        let plan =
            plan_with_final_ids(&plan, &store, &read_status, None, &Options::default(), progress)?;
        Prepared::with_record_selection(plan, db, None, progress).map_err(restore_error)
    }

    pub mod raft {
        pub use crate::recovery::restore::raft::{snapfile, wal_head};
    }
}

#[cfg(feature = "salvage")]
pub mod salvage {
    pub use crate::forensics::salvage::{doubtful, is_continued_by};
}
