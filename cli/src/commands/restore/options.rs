//! Converts the arguments of `restore` to the engine's options.

use std::{ffi::OsString, os::unix::ffi::OsStrExt as _, path::PathBuf};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    jobs::restore::Options,
    mvcc::{LeaseOrphans, Prefixes},
    restore::{Contents, Options as ClusterOptions, Target},
};

use crate::{
    args::{self, OrphanLeases},
    context::Context,
    input,
};

/// Converts the arguments to the options of the job. For `--at` and `--before`, this reads the
/// input to find the revision.
pub fn options_from_args(
    context: &Context,
    args: &args::Restore,
    reading: &args::Reading,
) -> Result<Options> {
    let mut options = Options::default();
    options.reading = input::options(context, reading)?;
    options.plan = cluster_options_from_args(args)?;
    options.skip_hash_check = args.skip_hash_check;
    options.dry_run = args.dry_run;

    let revision_or_time = (args.parts.rev.unwrap_or_default(), args.parts.at);
    let revision =
        input::select_revision(context, &args.path, &mut options.reading, revision_or_time)?;
    if revision > 0 {
        options.plan.contents.revision = Some(revision);
    }
    Ok(options)
}

fn cluster_options_from_args(args: &args::Restore) -> Result<ClusterOptions> {
    let mut contents = contents_from_args(&args.parts)?;
    contents.keep_revision = args.bump_revision == Some(0);
    Ok(ClusterOptions {
        initial_cluster: args.membership.initial_cluster().to_owned(),
        initial_cluster_token: args.membership.initial_cluster_token().to_owned(),
        target: target_dirs_from_args(args),
        contents,
        bump_revision: args.bump_revision.unwrap_or_default(),
        mark_compacted: args.mark_compacted,
        owner: args.owner,
    })
}

/// Returns where the data dirs go. For one member, the default is `NAME.etcd`, as in etcdutl.
fn target_dirs_from_args(args: &args::Restore) -> Target {
    if let Some(root) = &args.all_members {
        return Target::All { root: root.clone(), wal_root: args.wal_dir.clone() };
    }

    let name = args.membership.name();
    Target::One {
        name: name.to_owned(),
        initial_advertise_peer_urls: args.membership.initial_advertise_peer_urls().to_owned(),
        data_dir: args.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.etcd"))),
        wal_dir: args.wal_dir.clone(),
    }
}

/// Converts the arguments that select and adjust the restored data, which `recover` also has.
pub fn contents_from_args(args: &args::RestoreContents) -> Result<Contents> {
    let mut contents = Contents::default();
    contents.revision = args.rev;
    contents.orphans = args.orphan_leases.map(|orphans| match orphans {
        OrphanLeases::Keep => LeaseOrphans::Keep,
        OrphanLeases::DropKeys => LeaseOrphans::DropKeys,
        OrphanLeases::Detach => LeaseOrphans::Detach,
    });
    contents.keys = Prefixes {
        keep: parse_key_prefixes("--keep-prefix", &args.keep_prefix)?,
        drop: parse_key_prefixes("--drop-prefix", &args.drop_prefix)?,
    };

    contents.keep_history = args.keep_history;
    contents.compact = args.compact;
    contents.clear_alarms = args.clear_alarms;
    contents.cancel_downgrade = args.cancel_downgrade;
    contents.disable_auth = args.disable_auth;
    contents.allow_redacted = args.allow_redacted;
    contents.for_etcd = args.for_etcd;
    Ok(contents)
}

/// Converts the values of `flag` to bytes. An empty prefix is refused, because it probably comes
/// from an unset shell variable.
fn parse_key_prefixes(flag: &str, values: &[OsString]) -> Result<Vec<Vec<u8>>> {
    let mut prefixes = Vec::new();
    for value in values {
        ensure!(!value.is_empty(), "{flag} is empty, which would match every key");
        prefixes.push(value.as_bytes().to_vec());
    }
    Ok(prefixes)
}
