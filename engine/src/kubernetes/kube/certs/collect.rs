//! Collects the certificates of many objects.

use std::collections::BTreeMap;

use super::{
    Certificate, Signer, Validity,
    chain::{self, Link},
    find::{Block, for_each_block},
    signers::Signers,
    uses::Uses,
};
use crate::kubernetes::kube::Object;

/// Maximum length of a name in a place, in characters. Hostile objects have long names, and many
/// certificates.
const MAX_NAME_CHARS: usize = 1000;

/// The certificates of many objects, without duplicates.
#[derive(Default)]
pub struct Certificates {
    /// The certificates by fingerprint.
    links: BTreeMap<String, Link>,
    unreadable: Vec<String>,
    uses: Uses,
    signers: Signers,
}

impl Certificates {
    /// Adds the certificates in an object, and its references to certificates.
    pub fn add(&mut self, object: &Object) {
        self.uses.add(object);
        self.signers.add(object);
        let name = object_name(object);
        for_each_block(object, &mut |Block { label, der, field }| {
            let place = || format_place(&name, field);
            match (label, Link::parse(der)) {
                ("" | "CERTIFICATE" | "TRUSTED CERTIFICATE" | "X509 CERTIFICATE", Some(link)) => {
                    let fingerprint = link.certificate.fingerprint.clone();
                    let known = self.links.entry(fingerprint).or_insert(link);
                    let place = place();
                    if known.certificate.places.last() != Some(&place) {
                        known.certificate.places.push(place);
                    }
                }
                ("CERTIFICATE", None) => self.unreadable.push(place()),
                ("PUBLIC KEY", _) => self.signers.add_key(der, place()),
                _ => {}
            }
        });
    }

    /// Returns the places of PEM blocks that are labelled as certificates but cannot be decoded.
    pub fn unreadable(&self) -> &[String] {
        &self.unreadable
    }

    /// Returns the keys that sign service account tokens, as far as they can be derived from the
    /// objects.
    pub fn signers(&self) -> Vec<Signer> {
        self.signers.list()
    }

    /// Returns the certificates, ordered by the end of their validity, with their signers and
    /// users. `now` is in seconds since 1970. A certificate that expires within `soon` seconds
    /// counts as expiring.
    pub fn finish(self, now: u64, soon: u64) -> Vec<Certificate> {
        let mut links: Vec<Link> = self.links.into_values().collect();
        chain::set_signers(&mut links);
        let mut found: Vec<_> = links.into_iter().map(|link| link.certificate).collect();
        for certificate in &mut found {
            certificate.used_by = self.uses.of(certificate);
            certificate.state = match certificate.expires {
                expires if expires < now => Validity::Expired,
                expires if expires < now.saturating_add(soon) => Validity::Expiring,
                _ => Validity::Valid,
            };
        }
        found.sort_by_key(|certificate| certificate.expires);
        found
    }
}

/// Formats the place of a certificate: `Secret/shop/tls data["tls.crt"]`. Shortens long names
/// first.
fn format_place(object: &str, field: &str) -> String {
    let [object, field] =
        [object, field].map(|name| match name.char_indices().nth(MAX_NAME_CHARS) {
            Some((end, _)) => (name.get(..end).unwrap_or_default(), "..."),
            None => (name, ""),
        });
    format!("{}{} {}{}", object.0, object.1, field.0, field.1)
}

/// Formats the name of an object: `Secret/shop/tls`, `APIService/v1.apps`.
pub(super) fn object_name(object: &Object) -> String {
    match object.namespace() {
        "" => format!("{}/{}", object.kind(), object.name()),
        namespace => format!("{}/{namespace}/{}", object.kind(), object.name()),
    }
}
