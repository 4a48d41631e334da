//! The member whose backup `bench` measures. This module only reads from it.

use std::{collections::BTreeMap, env, ffi::OsString, fmt, io, path::Path};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_benches::compare::{LiveMember, Probe, Variables};
use etcdsnap_engine::jobs::archive::Member as _;

use super::{
    save::Cluster,
    session::Session,
    settings::{Settings, variable_name},
};
use crate::{args::Connection, context::Context};

/// A connection to the member that `save` would choose.
pub struct ProbedMember<'p> {
    session: Session<'p>,
    endpoint: String,
    variables: Variables,
    data_dir: Option<&'p Path>,
}

impl<'p> ProbedMember<'p> {
    /// Chooses the member once, so that all programs and the reads use the same one.
    pub fn connect(
        context: &'p Context,
        connection: &Connection,
        any: bool,
        data_dir: Option<&'p Path>,
    ) -> Result<Self> {
        let cluster = Cluster::new(context, connection, any, data_dir)?;
        let (sender, is_direct) = cluster.predict()?;
        if let Some(dir) = data_dir.map(Path::display) {
            let is_direct =
                is_direct.with_context(|| format!("the db in {dir} cannot be copied directly"))?;
            ensure!(is_direct, "the db in {dir} is too small for a direct copy: remove --data-dir");
        }
        let endpoint = sender.endpoint;
        let variables = child_variables(connection, &cluster.settings, &endpoint);
        let settings =
            Settings { endpoints: vec![endpoint.clone()], ..Settings::clone(&cluster.settings) };
        Ok(Self {
            session: Session::with_settings(context, settings)?,
            endpoint,
            variables,
            data_dir,
        })
    }

    /// Describes the member for a benchmark.
    pub fn describe(&self) -> Result<LiveMember<'_>> {
        let status = self.session.status()?;
        Ok(LiveMember {
            endpoint: self.endpoint.clone(),
            db_bytes: status.db_size.try_into().context("the member reports a negative size")?,
            revision: status.header.context("the member reports no revision")?.revision,
            connection: self.variables.clone(),
            data_dir: self.data_dir.map(Path::to_owned),
            probe: self,
        })
    }
}

impl Probe for ProbedMember<'_> {
    fn read(&self) -> io::Result<()> {
        self.session.read_linearizably()
    }
}

impl fmt::Debug for ProbedMember<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.endpoint)
    }
}

/// Turns the flags, the variables and a password from the prompt into the variables for a command
/// that saves from `endpoint`.
fn child_variables(connection: &Connection, settings: &Settings, endpoint: &str) -> Variables {
    let inherited = env::vars_os().filter_map(|(name, value)| {
        Some((name.to_str()?.strip_prefix("ETCDCTL_")?.to_owned(), value))
    });
    let flags = connection.given.iter().map(|(flag, value)| (variable_name(flag), value.into()));
    let mut values: BTreeMap<String, OsString> = inherited.chain(flags).collect();

    // With a single SRV record, the lookup must stay, because it decides which name the certificate
    // must have.
    if settings.endpoints.len() > 1 {
        values.remove("DISCOVERY_SRV");
        values.insert("ENDPOINTS".to_owned(), endpoint.into());
    }
    if let Some(user) = settings.user.as_ref().filter(|user| !user.password.is_empty()) {
        values.insert("USER".to_owned(), (&user.name).into());
        values.insert("PASSWORD".to_owned(), (&user.password).into());
    }
    Variables(values.into_iter().map(|(name, value)| (format!("ETCDCTL_{name}"), value)).collect())
}
