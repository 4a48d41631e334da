//! Translates the details of an event into a command.

use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, path::Path};

use etcdsnap_engine::jobs::what_happened::{Details, Event, Keys, View};

use crate::{output::is_argument, request::Request};

/// Returns the command that shows the details of `event`, quoted for a shell. There is none if its
/// input cannot be read again. Keys that cannot be an argument are left out.
pub fn command(event: &Event, typed: &Request) -> Option<String> {
    let Details { view, path, past, salvage, .. } = event.details.as_ref()?;
    let on_input = |command| Request::new(command, [path]);
    let with_operand = |mut request: Request, word: &[u8]| {
        request.operands.extend((!word.is_empty()).then(|| OsStr::from_bytes(word).into()));
        is_argument(word).then_some(request)
    };
    let on_objects = |command, keys: &Keys| {
        let Keys::Objects { namespace, name, .. } = keys else { return None };
        let resource = keys.short_resource();
        let name = resource.and(name.as_ref()).map(|name| format!("/{name}")).unwrap_or_default();
        let objects = resource.unwrap_or_default().to_owned() + &name;
        let request = with_operand(on_input(command), objects.as_bytes())?;
        let is_everywhere = namespace.is_none() && name.is_empty() && command == "kube history";
        Some(
            request
                .with_some("--namespace", namespace.as_ref())
                .with_switch("--all-namespaces", is_everywhere),
        )
    };
    let number = |revision: &Option<i64>| revision.map(|it| it.to_string());

    let request = match view {
        View::Changes { prefix, from, to } => {
            with_operand(on_input("log"), if is_argument(prefix) { prefix } else { &[] })?
                .with_switch("--past", *past)
                .with_some("--from", number(from))
                .with_some("--to", number(to))
        }
        View::Objects(keys) => on_objects("kube history", keys)?.with_switch("--past", *past),
        View::DeletedObjects(keys) => on_objects("kube deleted", keys)?,
        View::Entries { from, to, types, prefix } => on_input("wal")
            .with("--from", from.to_string())
            .with("--to", to.to_string())
            .with_some("--type", (!types.is_empty()).then(|| types.join(",")))
            .with_some("--key-prefix", as_filter(prefix)),
        View::Diff { earlier, keys: Keys::Objects { namespace, .. } } => {
            Request::new("kube diff", [earlier, path]).with_some("--namespace", namespace.as_ref())
        }
        View::Diff { earlier, keys } => {
            let prefix = if let Keys::Prefix(prefix) = keys { as_filter(prefix) } else { None };
            Request::new("diff", [earlier, path]).with_some("--prefix", prefix)
        }
        View::Verification { with: None } => on_input("verify"),
        View::Verification { with: Some(other) } => Request::new("doctor", [path, other]),
        View::Alarms => on_input("alarms"),
        View::Info => on_input("info"),
        _ => return None,
    };
    let reads_keys =
        matches!(view, View::Changes { .. } | View::Objects(_) | View::DeletedObjects(_));
    let request = request.with_switch("--salvage", *salvage && reads_keys);
    (event.path != Path::new("-")).then(|| request.keeping(typed, &["--wal-dir"]).to_string())
}

/// Returns `prefix` as the value of a flag, or `None` if the command must do without it.
fn as_filter(prefix: &[u8]) -> Option<&OsStr> {
    (!prefix.is_empty() && is_argument(prefix)).then(|| OsStr::from_bytes(prefix))
}
