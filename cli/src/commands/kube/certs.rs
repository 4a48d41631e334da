//! `kube certs`: certificates and when they expire.

use std::time::SystemTime;

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::kube_certs::{Certs, certs},
    kube::certs::{Certificate, Validity},
};

use super::{Context, objects};
use crate::{
    args::{Format, kube},
    exit::{Answer, Exit, say},
    output::{self, Table, Tone, coloured, escape},
};

/// Maximum number of names, places and users in text output. JSON has all of them.
const MAX_LISTED: usize = 10;

/// Lists certificates in the order in which they expire.
pub fn run(context: &Context, args: &kube::Certs) -> Result<Answer> {
    let options = objects::survey_options(context, &args.survey)?;
    let expiry_window = (SystemTime::now(), args.warn_before);
    let answered = objects::with_notes_printed(
        context,
        certs(&args.survey.input.path, &options, expiry_window, &context.ui)?,
    );

    let found = &answered.answer;
    objects::warn_unreadable(context, &args.survey.input, &found.closed);
    if options.within.is_some() {
        context.warn("note: objects outside this namespace are not shown, even if they use these certificates or contain the signing certificates");
    }
    for place in &found.unreadable {
        context.warn(&format!("warning: {}: no readable certificate", escape(place)));
    }

    let text = match objects::format(context, args.survey.form) {
        Format::Simple => {
            found.certificates.iter().map(|certificate| simple(certificate, found)).collect()
        }
        Format::Table => table(found),
        Format::Fields => {
            found.certificates.iter().map(|certificate| fields(certificate, found) + "\n").collect()
        }
        Format::Json => output::json(&answered)?,
    };

    let unread_objects: usize = found.closed.iter().map(|group| group.objects).sum();
    let unread = (unread_objects + found.unreadable.len()) as u64 + answered.state.kube.strays;
    let fails = !found.is_complete() || (args.strict && unread > 0);
    if unread > 0 {
        let unread = counted(unread, "object or certificate", "objects or certificates");
        let flag = if fails { "" } else { "; pass --strict to exit with code 1 in this case" };
        say(&format!(
            "warning: {unread} not read, so an expiring certificate may be missing from this list{flag}"
        ));
    }
    let exit = Exit::success_if(found.is_valid() && !fails);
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
    let unchecked = certificate.unchecked_signer.as_ref();
    let signer = match certificate.signed_by.as_ref().or(unchecked) {
        Some(signer) if *signer == certificate.fingerprint => "itself".to_owned(),
        Some(signer) => {
            let signer = found.certificates.iter().find(|known| known.fingerprint == *signer);
            signer.map_or_else(String::new, |signer| escape(&signer.subject))
        }
        None => format!("{} (issuer certificate not found)", escape(&certificate.issuer)),
    };
    signer
        + unchecked.map_or("", |_| " (matched by name only; this signature type is not verified)")
}

/// Returns the names and values of all facts that are known about a certificate.
fn facts(certificate: &Certificate, found: &Certs) -> Vec<(&'static str, String)> {
    let list = |words: &[String]| objects::short_list(words, MAX_LISTED);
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
    let mut table = Table::new(&["VALID UNTIL", "STATE", "SUBJECT", "STORED IN", "USED BY"])
        .left_aligned()
        .with_essential_columns(&["STATE", "SUBJECT"]);
    for certificate in &found.certificates {
        let first_and_count = |words: &[String]| match words {
            [] => String::new(),
            [first] => escape(first),
            [first, more @ ..] => format!("{} and {} more", escape(first), more.len()),
        };
        table.row(vec![
            certificate.not_after.clone(),
            state(certificate).to_owned(),
            escape(&certificate.subject),
            first_and_count(&certificate.places),
            first_and_count(&certificate.used_by),
        ]);
    }
    table.render()
}
