//! The dates and names in a certificate.

use std::{path::Path, time::SystemTime};

use etcdsnap_engine::{internal::edited, kube::certs::Certificate, time::Time};
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject as _};

/// Returns why a certificate is not valid now, or `None` if it is.
pub fn outdated(certificate: &Certificate) -> Option<String> {
    let Certificate { not_before, not_after, .. } = certificate;
    let now = Time::from(SystemTime::now()).whole();
    if Time::parse(not_after).is_none_or(|end| end < now) {
        return Some(format!("expired on {not_after}"));
    }
    let is_early = Time::parse(not_before).is_none_or(|start| now < start);
    is_early.then(|| {
        format!("is not yet valid: it is valid from {not_before}, but the system time is {now}")
    })
}

/// Returns the problem if etcd or kubeadm cannot read a file, or if its first certificate is not
/// valid now. A bundle of CAs may contain expired ones, as long as one is valid.
pub fn outdated_file(path: &Path) -> Option<String> {
    if let Err(error) = crate::tls::certificates(path) {
        return Some(format!("{error:#}"));
    }

    // Go takes the bytes as they are: it skips a block behind a byte order mark, and all of UTF-16.
    let bytes = edited::read_bytes(path).ok()?;
    let certificates = Vec::from_iter(CertificateDer::pem_slice_iter(&bytes).flatten());
    let Some(first) = certificates.first() else {
        return Some(format!(
            "{} begins with a byte order mark, so etcd and kubeadm cannot read it",
            path.display()
        ));
    };

    let first = Certificate::from_der(first)?;
    let why = outdated(&first)
        .filter(|_| !(first.is_ca && certificates.iter().any(|der| is_current(der))))?;
    Some(format!("the certificate {} {why}", path.display()))
}

/// Whether a certificate is valid now.
pub fn is_current(der: &[u8]) -> bool {
    Certificate::from_der(der).is_some_and(|certificate| outdated(&certificate).is_none())
}

/// Whether a certificate contains an encoded name or key.
pub fn contains(der: &[u8], part: &[u8]) -> bool {
    !part.is_empty() && der.windows(part.len()).any(|window| window == part)
}

/// Formats the subject, issuer, SANs and dates of a certificate.
pub fn describe(der: &[u8]) -> String {
    let Some(Certificate { subject, issuer, names, not_before, not_after, .. }) =
        Certificate::from_der(der)
    else {
        return "a certificate that cannot be decoded".to_owned();
    };
    let names =
        if names.is_empty() { "no SANs".to_owned() } else { format!("SANs {}", names.join(" ")) };
    format!("subject {subject}, issuer {issuer}, {names}, valid from {not_before} to {not_after}")
}
