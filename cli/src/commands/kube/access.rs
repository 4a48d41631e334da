//! `kube who-can` and `kube can-i`: what the stored RBAC objects allow.

use anyhow::{Result, bail};
use etcdsnap_engine::{
    jobs::kube_access::{self, Access, Allowed, rules},
    kube::rbac::{Grant, Rule},
};

use super::{Context, objects};
use crate::{
    args::{
        Format,
        kube::{CanI, Input, Scope, WhoCan},
    },
    exit::{Answer, Exit},
    output::{self, Table, escape},
};

/// Lists the subjects that may perform an action.
pub fn who_can(context: &Context, args: &WhoCan) -> Result<Answer> {
    let options = objects::options(context, &args.input)?;
    let access = requested_access(context, &args.verb, &args.resource, &args.scope);
    let answered = objects::with_notes_printed(
        context,
        kube_access::who_can(&args.input.path, &options, &access, &context.ui)?,
    );
    let exit = say_doubts(context, &args.input, &answered.answer);
    let subjects = &answered.answer.answer.subjects;
    Ok(Answer::new(
        match objects::format(context, args.form) {
            Format::Simple => subjects.iter().map(line).collect(),
            Format::Fields => {
                subjects.iter().map(|grant| output::fields(&cells(grant)) + "\n").collect()
            }
            Format::Table => {
                let mut table =
                    Table::new(&["KIND", "SUBJECT", "ONLY", "BINDING", "ROLE"]).left_aligned();
                subjects.iter().for_each(|grant| {
                    table.row(cells(grant).into_iter().map(|(_, cell)| cell).collect());
                });
                table.render()
            }
            Format::Json => output::json(&answered)?,
        },
        exit,
    ))
}

/// Answers yes or no, or lists everything that a user may do.
pub fn can_i(context: &Context, args: &CanI) -> Result<Answer> {
    let options = objects::options(context, &args.input)?;
    // With --as, there is no SUBJECT, so clap assigns each positional argument to the field before
    // its own.
    let words = [&args.user, &args.subject, &args.verb, &args.resource];
    let (subject, action) = match (
        Vec::from_iter(words.into_iter().flatten()).as_slice(),
        args.list,
    ) {
        (&[subject], true) => (subject, None),
        (&[subject, verb, resource], false) => (subject, Some((verb, resource))),
        _ => bail!(
            "specify exactly one user (as SUBJECT or with --as) and either VERB RESOURCE or --list"
        ),
    };

    let (path, user) = (&args.input.path, (subject.as_str(), args.groups.as_slice()));
    let Some((verb, resource)) = action else {
        let answered = rules(path, &options, user, &args.scope.namespace, &context.ui)?;
        let answered = objects::with_notes_printed(context, answered);
        let exit = say_doubts(context, &args.input, &answered.answer);
        return Ok(Answer::new(
            match objects::format(context, args.form) {
                Format::Json => output::json(&answered)?,
                _ => permissions(&answered.answer.answer.rules),
            },
            exit,
        ));
    };

    let access = requested_access(context, verb, resource, &args.scope);
    let answered = objects::with_notes_printed(
        context,
        kube_access::can_i(path, &options, user, &access, &context.ui)?,
    );
    let exit = say_doubts(context, &args.input, &answered.answer);
    let answer = if answered.answer.answer.allowed { "yes\n" } else { "no\n" };
    Ok(Answer::new(
        match objects::format(context, args.form) {
            Format::Json => output::json(&answered)?,
            _ => answer.to_owned(),
        },
        exit,
    ))
}

/// Roles write these subresources after a slash, as in `pods/exec`. On the command line, as for
/// kubectl, the word after the slash is the name of an object instead.
const SUBRESOURCES: [&str; 9] =
    ["attach", "eviction", "exec", "log", "portforward", "proxy", "scale", "status", "token"];

/// Converts the arguments to the action to check. Warns if the name of the object looks like a
/// subresource.
fn requested_access(context: &Context, verb: &str, resource: &str, scope: &Scope) -> Access {
    if let Some((kind, name)) = resource.split_once('/')
        && !kind.is_empty()
        && SUBRESOURCES.contains(&name)
    {
        context.warn(&format!("warning: {name} is treated as an object name. To check the subresource, use --subresource {name}"));
    }

    let mut access = Access::default();
    (access.verb, access.resource) = (verb.to_owned(), resource.to_owned());
    access.subresource = scope.subresource.clone();
    access.namespace = if scope.all_namespaces { String::new() } else { scope.namespace.clone() };
    access
}

/// Warns about everything that could make the answer wrong, and returns the exit code.
fn say_doubts<T>(context: &Context, args: &Input, allowed: &Allowed<T>) -> Exit {
    objects::warn_unreadable(context, args, &allowed.closed);
    if let Some(resource) = &allowed.unknown_resource {
        context
            .warn(&format!("warning: the input contains no resource named {}", escape(resource)));
    }
    for role in &allowed.outdated_roles {
        context.warn(&format!(
            "warning: kube-controller-manager will update the rules of ClusterRole {} because its aggregated roles have changed",
            escape(role)
        ));
    }
    Exit::success_if(allowed.closed.is_empty())
}

fn subject(grant: &Grant) -> String {
    match grant.namespace.as_str() {
        "" => escape(&grant.name),
        namespace => format!("{}/{}", escape(namespace), escape(&grant.name)),
    }
}

fn names(names: &[String]) -> String {
    names.iter().map(|name| escape(name)).collect::<Vec<_>>().join(", ")
}

/// Formats who is granted the action, and by which binding and role.
fn line(grant: &Grant) -> String {
    let only = match grant.resource_names.as_slice() {
        [] => String::new(),
        restricted_to => format!(", only {}", names(restricted_to)),
    };
    let by = match (&grant.binding, &grant.role) {
        (Some(binding), Some(role)) => format!("by {} to {}", escape(binding), escape(role)),
        _ => "always".to_owned(),
    };
    format!("{} {}{only}: {by}\n", grant.kind, subject(grant))
}

fn cells(grant: &Grant) -> Vec<(&'static str, String)> {
    let text = |text: &Option<String>| text.as_deref().map(escape).unwrap_or_default();
    vec![
        ("kind", grant.kind.clone()),
        ("subject", subject(grant)),
        ("only", names(&grant.resource_names)),
        ("binding", text(&grant.binding)),
        ("role", text(&grant.role)),
    ]
}

/// Formats rules like `kubectl auth can-i --list`.
fn permissions(rules: &[Rule]) -> String {
    let mut table =
        Table::new(&["RESOURCES", "NON-RESOURCE URLS", "RESOURCE NAMES", "VERBS"]).left_aligned();
    for rule in rules {
        let resources = match (rule.resources.as_slice(), rule.api_groups.as_slice()) {
            ([resource], [group]) if !group.is_empty() => {
                let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
                let slash = if subresource.is_empty() { "" } else { "/" };
                escape(&format!("{resource}.{group}{slash}{subresource}"))
            }
            (resources, [_]) => names(resources),
            ([], _) => String::new(),
            (resources, groups) => format!("{} in {}", names(resources), names(groups)),
        };
        let cells = [&rule.non_resource_urls, &rule.resource_names, &rule.verbs];
        table.row([vec![resources], cells.map(|cell| names(cell)).to_vec()].concat());
    }
    table.render()
}
