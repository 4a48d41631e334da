//! `kube certs`: certificates and when they expire.

use std::time::SystemTime;

use anyhow::Result;
use etcdsnap_engine::{
    jobs::kube_certs::{Certs, certs},
    kube::certs::{Certificate, Validity},
};

use super::{Context, objects};
use crate::{
    args::{Format, kube},
    exit::{Answer, Exit},
    output::{self, Table, Tone, coloured, escape},
};

/// Maximum number of names, places and users in text output. JSON has all of them.
const SHOWN: usize = 10;

/// Lists certificates in the order in which they expire.
pub fn run(context: &Context, args: &kube::Certs) -> Result<Answer> {
    let options = objects::options(context, &args.input)?;
    let moment = (SystemTime::now(), args.warn_before);
    let answered = objects::told(context, certs(&args.input.path, &options, moment, &context.ui)?);
    let found = &answered.answer;
    objects::say_closed(context, &args.input, &found.closed);
    for place in &found.unreadable {
        context.warn(&format!("warning: {}: no readable certificate", escape(place)));
    }
    let text = match context.global.format {
        Format::Simple => found.certificates.iter().map(|one| simple(one, found)).collect(),
        Format::Table => table(found),
        Format::Fields => found.certificates.iter().map(|one| fields(one, found) + "\n").collect(),
        Format::Json => output::json(&answered)?,
    };
    // After a key has been replaced, a monitoring job must not succeed without looking at the Secrets.
    let is_whole = options.encryption_config.is_none() || found.closed.is_empty();
    let exit = if found.is_valid() && is_whole { Exit::Sound } else { Exit::Damage };
    Ok(Answer::new(text, exit))
}

fn state(certificate: &Certificate) -> &'static str {
    match certificate.state {
        Validity::Expired => "expired",
        Validity::Expiring => "expires soon",
        _ => "valid",
    }
}

/// Describes who signed a certificate.
fn signer(certificate: &Certificate, found: &Certs) -> String {
    match &certificate.signed_by {
        Some(signer) if *signer == certificate.fingerprint => "itself".to_owned(),
        Some(signer) => {
            let signer = found.certificates.iter().find(|known| known.fingerprint == *signer);
            signer.map_or_else(String::new, |signer| escape(&signer.subject))
        }
        None => format!("{}, which is not stored here", escape(&certificate.issuer)),
    }
}

/// Returns the names and values of all facts that are known about a certificate.
fn facts(certificate: &Certificate, found: &Certs) -> Vec<(&'static str, String)> {
    let list = |words: &[String]| objects::some(words, SHOWN);
    let facts = [
        ("names", list(&certificate.names)),
        ("key", certificate.key.clone()),
        ("serial", certificate.serial.clone()),
        ("valid from", certificate.not_before.clone()),
        ("signed by", signer(certificate, found)),
        ("stored in", list(&certificate.places)),
        ("used by", list(&certificate.used_by)),
    ];
    facts.into_iter().filter(|(_, fact)| !fact.is_empty()).collect()
}

fn simple(certificate: &Certificate, found: &Certs) -> String {
    let state = match certificate.state {
        Validity::Expired => coloured("expired", Tone::Bad),
        Validity::Expiring => coloured("expires soon", Tone::Uneasy),
        _ => "valid".to_owned(),
    };
    let head =
        format!("{}: {state}, until {}\n", escape(&certificate.subject), certificate.not_after);
    let facts = facts(certificate, found).into_iter();
    head + &facts.map(|(name, fact)| format!("  {name}: {fact}\n")).collect::<String>()
}

fn fields(certificate: &Certificate, found: &Certs) -> String {
    let mut fields = vec![
        ("subject", escape(&certificate.subject)),
        ("state", state(certificate).to_owned()),
        ("valid until", certificate.not_after.clone()),
    ];
    fields.extend(facts(certificate, found));
    output::fields(&fields)
}

fn table(found: &Certs) -> String {
    let mut table = Table::new(&["VALID UNTIL", "STATE", "SUBJECT", "STORED IN", "USED BY"]).left();
    for certificate in &found.certificates {
        let first = |words: &[String]| match words {
            [] => String::new(),
            [one] => escape(one),
            [one, more @ ..] => format!("{} and {} more", escape(one), more.len()),
        };
        table.row(vec![
            certificate.not_after.clone(),
            state(certificate).to_owned(),
            escape(&certificate.subject),
            first(&certificate.places),
            first(&certificate.used_by),
        ]);
    }
    table.render()
}
