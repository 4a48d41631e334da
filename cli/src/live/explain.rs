//! Says why a connection with TLS failed, with the facts of the certificates.

use std::{io, time::SystemTime};

use etcdsnap_engine::{kube::certs::Certificate, time::Time};
use tokio_rustls::rustls::{CertificateError, Error};

use super::{settings::Settings, trust::Trust};

/// Explains a failed handshake, or returns `None` if no certificate is the reason. `name` is the one that the server's
/// certificate must have.
pub fn of_tls(
    trust: &Trust,
    settings: &Settings,
    name: &str,
    error: &anyhow::Error,
) -> Option<String> {
    let refusal =
        error.downcast_ref::<io::Error>().and_then(|error| error.get_ref()?.downcast_ref());
    match refusal {
        Some(refusal @ (Error::InvalidCertificate(_) | Error::PeerMisbehaved(_))) => {
            of_server(trust, settings, name, refusal)
        }
        _ => of_client(trust),
    }
}

fn of_server(trust: &Trust, settings: &Settings, name: &str, refusal: &Error) -> Option<String> {
    use CertificateError::{BadSignature, NotValidForName, NotValidForNameContext, UnknownIssuer};
    let chain = trust.presented.get()?;
    let (first, others) = chain.split_first()?;
    let server = Certificate::from_der(first)?;
    let is_issuer = |one: &Certificate| one.subject == server.issuer;
    let issuer = trust
        .authorities
        .iter()
        .chain(others)
        .filter_map(|one| Certificate::from_der(one))
        .find(is_issuer);
    let wrong_ca = || match (&settings.ca, trust.authorities.first()) {
        (Some(file), Some(ca)) => {
            format!(
                "was not signed by the CA in {}: that is the wrong CA ({})",
                file.display(),
                described(ca)
            )
        }
        _ => "was signed by an unknown CA: give that CA with --cacert".to_owned(),
    };
    let of_issuer = || Some(format!("comes from a CA that {}", outdated(issuer.as_ref()?)?));
    let reason = outdated(&server).or_else(of_issuer).unwrap_or_else(|| match refusal {
        _ if server.key.ends_with("P-521") => {
            "has a P-521 key, as with etcd's --auto-tls; this program cannot verify such a key, and --insecure-skip-tls-verify connects without verifying".to_owned()
        }
        _ if issuer.is_none() => wrong_ca(),
        Error::InvalidCertificate(UnknownIssuer | BadSignature) => wrong_ca(),
        _ if server.names.is_empty() => {
            format!("has a CN but no SAN, and clients ignore the CN: issue a certificate with {name} as a SAN")
        }
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            format!("does not have the name {name} in its SANs: use one of them in the endpoint")
        }
        _ if server.is_ca => "is that of a CA: give this certificate itself with --cacert".to_owned(),
        other => format!("is refused: {other}"),
    });
    Some(format!("the server's certificate {reason}; the server presented: {}", described(first)))
}

/// A server does not say reliably why it refuses a client, so this looks for the reason in the certificate.
fn of_client(trust: &Trust) -> Option<String> {
    let accepted = trust.demanded.get()?;
    let Some(own) = &trust.own else {
        let server = described(trust.presented.get()?.first()?);
        return Some(format!(
            "the server demands a client certificate: give --cert and --key; the server presented: {server}"
        ));
    };
    let first = own.cert.first()?;
    let is_accepted = |name: &Vec<u8>| own.cert.iter().any(|one| contains(one, name));
    let reason = outdated(&Certificate::from_der(first)?).unwrap_or_else(|| {
        match accepted.is_empty() || accepted.iter().any(is_accepted) {
            true => {
                "may lack the usage clientAuth, or come from another CA of the same name".to_owned()
            }
            false => "comes from the wrong CA: the server does not trust its issuer".to_owned(),
        }
    });
    Some(format!(
        "the server closed the connection after the client certificate, which {reason}; it is: {}",
        described(first)
    ))
}

/// Says that a certificate is not valid now, or returns `None` if it is.
fn outdated(certificate: &Certificate) -> Option<String> {
    let Certificate { not_before, not_after, .. } = certificate;
    let now = Time::from(SystemTime::now()).whole();
    if Time::parse(not_after).is_none_or(|end| end < now) {
        return Some(format!("expired on {not_after}"));
    }
    let is_early = Time::parse(not_before).is_none_or(|start| now < start);
    is_early.then(|| {
        format!("is not yet valid: it begins on {not_before}, and this machine's clock says {now}")
    })
}

/// Whether a certificate is valid now.
pub fn is_current(der: &[u8]) -> bool {
    Certificate::from_der(der).is_some_and(|certificate| outdated(&certificate).is_none())
}

/// Whether a certificate contains an encoded name or key.
pub fn contains(der: &[u8], part: &[u8]) -> bool {
    !part.is_empty() && der.windows(part.len()).any(|window| window == part)
}

/// The subject, issuer, SANs and dates of a certificate.
pub fn described(der: &[u8]) -> String {
    let Some(Certificate { subject, issuer, names, not_before, not_after, .. }) =
        Certificate::from_der(der)
    else {
        return "a certificate that cannot be decoded".to_owned();
    };
    let names =
        if names.is_empty() { "no SANs".to_owned() } else { format!("SANs {}", names.join(" ")) };
    format!("subject {subject}, issuer {issuer}, {names}, valid from {not_before} to {not_after}")
}
