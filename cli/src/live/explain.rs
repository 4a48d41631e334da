//! Says why a connection with TLS failed, with the facts of the certificates.

use std::io;

use etcdsnap_engine::kube::certs::Certificate;
use tokio_rustls::rustls::{CertificateError, Error, pki_types::CertificateDer};

use super::{
    certificate::{contains, describe, outdated},
    peer_port::PEER_PORT_HINT,
    settings::Settings,
    traits::Traits,
    trust::Trust,
};
use crate::tls::unusable_key;

/// Explains a failed handshake, or returns `None` if no certificate is the reason. `server_name` is
/// the one that the server's certificate must have.
pub fn handshake_failure(
    trust: &Trust,
    settings: &Settings,
    server_name: &str,
    error: &anyhow::Error,
) -> Option<String> {
    let tls_error =
        error.downcast_ref::<io::Error>().and_then(|error| error.get_ref()?.downcast_ref());
    match tls_error {
        Some(tls_error @ (Error::InvalidCertificate(_) | Error::PeerMisbehaved(_))) => {
            server_problem(trust, settings, server_name, tls_error)
        }
        _ => client_problem(trust),
    }
}

/// Explains why the server's certificate was rejected. A specific defect in the chain is preferred
/// to the reason in `tls_error`.
fn server_problem(
    trust: &Trust,
    settings: &Settings,
    server_name: &str,
    tls_error: &Error,
) -> Option<String> {
    use CertificateError::{BadSignature, NotValidForName, NotValidForNameContext, UnknownIssuer};
    let presented = trust.presented.get()?;
    let server_der = presented.first()?;
    let server = Certificate::from_der(server_der)?;
    let wrong_ca = || match (&settings.ca, trust.authorities.first()) {
        (Some(file), Some(ca)) => {
            format!(
                "was not signed by the CA in {}, so that file contains the wrong CA ({}); {PEER_PORT_HINT}",
                file.display(),
                describe(ca)
            )
        }
        _ => format!("was signed by an unknown CA: pass that CA with --cacert; {PEER_PORT_HINT}"),
    };
    let (issuers, is_trusted) = issuer_chain(trust, presented, &server);
    let issuer_problem = |(der, is_root): &(&[u8], bool)| {
        let (issuer, traits) = (Certificate::from_der(der)?, Traits::of(der));
        let reason = outdated(&issuer).or_else(|| unusable_key(der));
        let reason = reason.or_else(|| {
            (!traits.may_sign).then(|| "is missing CA:TRUE or the keyCertSign key usage".to_owned())
        });
        // The signature and the extensions of a trusted root are not checked.
        let reason = reason.or_else(|| unsupported_property(&traits).filter(|_| !is_root))?;
        Some(format!("was issued by a CA that {reason}; that CA is {}", issuer.subject))
    };

    let reason = outdated(&server)
        .or_else(|| unusable_key(server_der))
        .or_else(|| issuers.iter().find_map(issuer_problem));
    let reason = reason
        .or_else(|| (!is_trusted).then(wrong_ca))
        .or_else(|| unsupported_property(&Traits::of(server_der)));
    let reason = reason.unwrap_or_else(|| match tls_error {
        Error::InvalidCertificate(UnknownIssuer | BadSignature) => wrong_ca(),
        _ if server.names.is_empty() => {
            format!("has a CN but no SAN, and clients ignore the CN: issue a certificate with {server_name} as a SAN")
        }
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            format!("does not include {server_name} in its SANs: use one of its SANs as the endpoint's host")
        }
        _ if server.is_ca => {
            "has CA:TRUE, so etcdsnap rejects it unless you explicitly trust it: pass this certificate with --cacert, or reissue it with CA:FALSE".to_owned()
        }
        other => format!("was rejected ({}): `openssl verify` may give more detail", error_name_in_words(other)),
    });
    Some(format!(
        "the server's certificate {reason}; the server presented: {}",
        describe(server_der)
    ))
}

/// Follows the issuer names from `server` to a trusted root. Returns each issuer with whether it is
/// that root, and whether the chain is trusted. A server whose own certificate is trusted has an
/// empty chain.
fn issuer_chain<'t>(
    trust: &'t Trust,
    presented: &'t [CertificateDer<'static>],
    server: &Certificate,
) -> (Vec<(&'t [u8], bool)>, bool) {
    let trusted = trust.authorities.iter().map(|der| (der.as_ref(), true));
    let candidates = trusted.chain(presented.iter().skip(1).map(|der| (der.as_ref(), false)));
    let mut candidates: Vec<_> =
        candidates.filter_map(|link| Some((link, Certificate::from_der(link.0)?))).collect();

    let (mut chain, mut issuer_name) = (Vec::new(), server.issuer.clone());
    let is_pinned = presented.first().is_some_and(|first| trust.authorities.contains(first));
    while !is_pinned
        && let Some(position) = candidates.iter().position(|(_, ca)| ca.subject == issuer_name)
    {
        let (link @ (_, is_root), issuer) = candidates.remove(position);
        chain.push(link);
        if is_root {
            return (chain, true);
        }
        issuer_name = issuer.issuer;
    }
    (chain, is_pinned)
}

/// Says what rustls refuses in a certificate of a server's chain, whoever has signed it.
fn unsupported_property(traits: &Traits) -> Option<String> {
    Some(match traits {
        Traits { critical_extension: Some(name), .. } => {
            format!(
                "has the critical extension {name}, which etcdsnap cannot check: reissue the certificate without marking that extension as critical"
            )
        }
        Traits { has_weak_signature: true, .. } => {
            "is signed with SHA-1 or MD5: reissue it with SHA-256".to_owned()
        }
        Traits { is_not_for_servers: true, .. } => {
            "is missing the serverAuth key usage: reissue it with serverAuth".to_owned()
        }
        _ => return None,
    })
}

/// Turns the innermost variant name of `tls_error` into lower-case words. rustls would print most
/// reasons as variant names with their fields.
fn error_name_in_words(tls_error: &Error) -> String {
    let text = format!("{tls_error:?}");
    let wrappers = ["InvalidCertificate", "PeerMisbehaved", "Other", "OtherError"];
    let name = text
        .split(|letter: char| !letter.is_ascii_alphanumeric())
        .find(|name| !wrappers.contains(name));
    let letters = name.unwrap_or_default().trim_end_matches("Context").chars();
    let spaced = letters.flat_map(|letter| {
        letter.is_uppercase().then_some(' ').into_iter().chain(letter.to_lowercase())
    });
    spaced.collect::<String>().trim_start().to_owned()
}

/// Explains why the server rejected this client, or returns `None` if it asked for no certificate.
/// A server does not report its reason reliably, so this looks for one in the certificate.
fn client_problem(trust: &Trust) -> Option<String> {
    let accepted = trust.accepted_issuers.get()?;
    let Some(identity) = &trust.identity else {
        let server = describe(trust.presented.get()?.first()?);
        return Some(format!(
            "the server requires a client certificate: pass --cert and --key; the server presented: {server}"
        ));
    };

    let client_der = identity.cert.first()?;
    let is_accepted = |name: &Vec<u8>| identity.cert.iter().any(|der| contains(der, name));
    let reason = outdated(&Certificate::from_der(client_der)?).unwrap_or_else(|| {
        if !accepted.is_empty() && !accepted.iter().any(is_accepted) {
            format!("was issued by the wrong CA (the server does not trust the issuer); {PEER_PORT_HINT}")
        } else if identity.cert.iter().any(|der| Traits::of(der).is_not_for_clients) {
            "does not allow the clientAuth key usage: pass a client certificate, such as kubeadm's healthcheck-client.crt".to_owned()
        } else {
            format!("may have been issued by another CA with the same name, or may be revoked or not allowed on this port; {PEER_PORT_HINT}")
        }
    });
    Some(format!(
        "the server closed the connection after receiving the client certificate, which {reason}; the client presented: {}",
        describe(client_der)
    ))
}
