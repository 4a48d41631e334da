//! Finds certificates in Kubernetes objects, and checks when they expire.

use std::{
    io,
    path::Path,
    sync::LazyLock,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::Serialize;

use super::{
    kube::Options,
    kube_read::{ClosedObjects, Stored, each_object, into_answer},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{Answered, Closed, Sink},
    kubernetes::kube::{
        self, Fields, Object,
        certs::{Certificate, Certificates, Signer, Validity, may_hold},
        encryption::Configuration,
    },
};

/// The certificates of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Certs {
    /// The certificates without duplicates, in the order in which they expire.
    pub certificates: Vec<Certificate>,
    /// Keys that sign service account tokens, as far as objects reveal them.
    pub signers: Vec<Signer>,
    /// Places of certificates that could not be parsed.
    pub unreadable: Vec<String>,
    /// Objects that could not be read.
    pub closed: Vec<Closed>,
}

impl Certs {
    /// Returns whether no certificate is expired or expires soon.
    pub fn is_valid(&self) -> bool {
        self.certificates.iter().all(|certificate| certificate.state == Validity::Valid)
    }

    /// Returns whether every object could be read. An encrypted Secret may contain a certificate
    /// that has expired.
    pub fn is_complete(&self) -> bool {
        self.closed.is_empty()
    }
}

/// Resources whose objects are always decoded, because they contain certificates or refer to them.
const ALWAYS_DECODED: [&str; 12] = [
    "certificatesigningrequests",
    "configmaps",
    "cronjobs",
    "daemonsets",
    "deployments",
    "gateways",
    "ingresses",
    "jobs",
    "mutatingwebhookconfigurations",
    "secrets",
    "statefulsets",
    "validatingwebhookconfigurations",
];

/// The fields to decode. The metadata is not searched for certificates, so its largest fields are
/// skipped.
static SEARCHED_FIELDS: LazyLock<Fields> = LazyLock::new(|| {
    Fields::without(["metadata.managedFields", "metadata.annotations", "metadata.labels"])
});

/// Collects certificates from objects.
#[derive(Default)]
pub(crate) struct CertCollector {
    pub(crate) certificates: Certificates,
    pub(crate) closed: ClosedObjects,
}

/// An object; or its resource, and the reason why it could not be read.
pub(crate) type DecodedObject = Result<Object, (String, kube::Error)>;

impl Sink<DecodedObject> for CertCollector {
    fn push(&mut self, decoded: DecodedObject) -> io::Result<()> {
        match decoded {
            Ok(object) => self.certificates.add(&object),
            Err((resource, reason)) => self.closed.count(resource, &reason),
        }
        Ok(())
    }
}

/// Lists the certificates in all objects. A certificate counts as expiring if it expires within
/// `soon` after `now`.
///
/// # Errors
/// If the input or the encryption configuration cannot be read, the input has no Kubernetes
/// objects, or the revision is compacted or in the future.
pub fn certs(
    path: &Path,
    options: &Options,
    (now, soon): (SystemTime, Duration),
    progress: &dyn Progress,
) -> Result<Answered<Certs>, Error> {
    let gathered = each_object(
        path,
        options,
        progress,
        |key| options.is_within(key),
        open,
        |_| CertCollector::default(),
    )?;
    into_answer(gathered, |CertCollector { certificates: found, closed }| {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Certs {
            signers: found.signers(),
            unreadable: found.unreadable().to_vec(),
            closed: closed.list(),
            certificates: found.finish(now, soon.as_secs()),
        }
    })
}

/// Decodes an object if it may contain certificates or refer to them.
pub(crate) fn open(
    stored: &Stored<'_>,
    configuration: Option<&Configuration>,
) -> Option<DecodedObject> {
    let object = stored.plaintext(configuration).and_then(|plaintext| {
        let is_wanted = ALWAYS_DECODED.contains(&stored.key.resource) || may_hold(&plaintext);
        is_wanted.then(|| Object::decode_fields(&plaintext, &SEARCHED_FIELDS)).transpose()
    });
    object.map_err(|reason| (stored.resource(), reason)).transpose()
}
