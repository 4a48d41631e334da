//! Describes the requests in WAL entries as JSON, and finds the keys that they touch.

use serde_json::{Map, Value, json};

use super::Options;
use crate::formats::pb::{
    authpb::PermissionType,
    entry::Decoded,
    etcdserverpb::AlarmType,
    kvpb::{
        Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest,
        TargetUnion,
    },
    raftpb::{ConfChange, ConfChangeType},
    requestpb::{AlarmAction, InternalRaftRequest, V2Request},
    txnpb::{Request, RequestOp, TxnRequest},
};
use crate::jobs::{
    ShownValues,
    reading::{json::to_base64, secrets::is_secret},
};

/// Replaces passwords.
const MASK: &str = "***";
/// Maximum number of nested transactions to show, including the outermost. Each takes three levels
/// of JSON, and many JSON parsers accept at most 128 levels.
const MAX_TXN_DEPTH: usize = 32;

/// A request: its type, and its fields with etcd's names.
pub(super) struct RequestJson {
    /// etcd's name of the request, with dashes.
    pub(super) kind: &'static str,
    /// The fields.
    pub(super) fields: Map<String, Value>,
}

/// Describes a decoded entry. The options select the values and passwords that it shows.
pub(super) fn describe(decoded: &Decoded, options: &Options) -> RequestJson {
    let shown = ShownValues::new(options.no_values, !options.show_secrets);
    match decoded {
        Decoded::Empty => RequestJson { kind: "empty", fields: Map::new() },
        Decoded::Request(request) => describe_internal(request, options.passwords, shown),
        Decoded::V2(request) => describe_v2(request, shown),
        Decoded::ConfChange(change) => describe_conf_change(change),
        Decoded::Unknown => RequestJson { kind: "unknown", fields: Map::new() },
    }
}

/// Describes a request of the v3 API, with the user and the request id from its header.
fn describe_internal(
    request: &InternalRaftRequest,
    show_passwords: bool,
    shown: ShownValues,
) -> RequestJson {
    let mut fields = Map::new();
    let kind = add_request_fields(request, show_passwords, shown, &mut fields);
    if let Some(header) = &request.header {
        if !header.username.is_empty() {
            fields.insert("username".into(), text(&header.username));
            fields.insert("authRevision".into(), header.auth_revision.into());
        }
        fields.insert("requestId".into(), format!("{:x}", header.id).into());
    }
    RequestJson { kind, fields }
}

/// Adds the fields of the request that is set, and returns its type.
fn add_request_fields(
    request: &InternalRaftRequest,
    show_passwords: bool,
    shown: ShownValues,
    fields: &mut Map<String, Value>,
) -> &'static str {
    let mut set = |name: &str, value: Value| fields.insert(name.into(), value);
    let secret = |secret: &[u8]| -> Value {
        if show_passwords || secret.is_empty() { text(secret) } else { MASK.into() }
    };

    let key_request = [
        request.range.as_ref().map(|range| ("range", describe_range(range))),
        request.put.as_ref().map(|put| ("put", describe_put(put, shown))),
        request.delete_range.as_ref().map(|delete| ("delete-range", describe_delete(delete))),
        request.txn.as_ref().map(|txn| ("txn", describe_txn(txn, shown))),
    ];
    if let Some((kind, described)) = key_request.into_iter().flatten().next() {
        fields.extend(described);
        return kind;
    }

    if let Some(compaction) = &request.compaction {
        set("revision", compaction.revision.into());
        set("physical", compaction.physical.into());
        return "compaction";
    }
    if let Some(grant) = &request.lease_grant {
        set("id", format!("{:x}", grant.id).into());
        set("ttl", grant.ttl.into());
        return "lease-grant";
    }
    if let Some(revoke) = &request.lease_revoke {
        set("id", format!("{:x}", revoke.id).into());
        return "lease-revoke";
    }
    if let Some(checkpoint) = &request.lease_checkpoint {
        let checkpoints = checkpoint.checkpoints.iter();
        let checkpoints = checkpoints.map(
            |lease| json!({"id": format!("{:x}", lease.id), "remainingTTL": lease.remaining_ttl}),
        );
        set("checkpoints", checkpoints.collect());
        return "lease-checkpoint";
    }
    if let Some(alarm) = &request.alarm {
        let action = match AlarmAction::try_from(alarm.action) {
            Ok(AlarmAction::Get) => "GET".into(),
            Ok(AlarmAction::Activate) => "ACTIVATE".into(),
            Ok(AlarmAction::Deactivate) => "DEACTIVATE".into(),
            Err(_) => Value::from(alarm.action),
        };
        let name = match AlarmType::try_from(alarm.alarm) {
            Ok(known) => known.name().into(),
            Err(_) => Value::from(alarm.alarm),
        };
        set("action", action);
        set("memberId", format!("{:x}", alarm.member_id).into());
        set("alarm", name);
        return "alarm";
    }

    if let Some(authenticate) = &request.authenticate {
        set("name", text(&authenticate.name));
        set("password", secret(&authenticate.password));
        set("simpleToken", secret(&authenticate.simple_token));
        return "authenticate";
    }
    if let Some(add) = &request.auth_user_add {
        set("name", text(&add.name));
        set("password", secret(&add.password));
        set("hashedPassword", secret(&add.hashed_password));
        set("noPassword", add.options.is_some_and(|options| options.no_password).into());
        return "auth-user-add";
    }
    if let Some(change) = &request.auth_user_change_password {
        set("name", text(&change.name));
        set("password", secret(&change.password));
        set("hashedPassword", secret(&change.hashed_password));
        return "auth-user-change-password";
    }
    if let Some(delete) = &request.auth_user_delete {
        set("name", text(&delete.name));
        return "auth-user-delete";
    }
    if let Some(get) = &request.auth_user_get {
        set("name", text(&get.name));
        return "auth-user-get";
    }
    if let Some(grant) = &request.auth_user_grant_role {
        set("name", text(&grant.user));
        set("role", text(&grant.role));
        return "auth-user-grant-role";
    }
    if let Some(revoke) = &request.auth_user_revoke_role {
        set("name", text(&revoke.name));
        set("role", text(&revoke.role));
        return "auth-user-revoke-role";
    }
    if let Some(add) = &request.auth_role_add {
        set("role", text(&add.name));
        return "auth-role-add";
    }
    if let Some(delete) = &request.auth_role_delete {
        set("role", text(&delete.role));
        return "auth-role-delete";
    }
    if let Some(get) = &request.auth_role_get {
        set("role", text(&get.role));
        return "auth-role-get";
    }
    if let Some(grant) = &request.auth_role_grant_permission {
        set("role", text(&grant.name));
        if let Some(permission) = &grant.perm {
            let kind = match PermissionType::try_from(permission.perm_type) {
                Ok(PermissionType::Read) => "READ".into(),
                Ok(PermissionType::Write) => "WRITE".into(),
                Ok(PermissionType::ReadWrite) => "READWRITE".into(),
                Err(_) => Value::from(permission.perm_type),
            };
            set("permission", kind);
            fields.extend(key_fields(&permission.key, &permission.range_end));
        }
        return "auth-role-grant-permission";
    }
    if let Some(revoke) = &request.auth_role_revoke_permission {
        set("role", text(&revoke.role));
        fields.extend(key_fields(&revoke.key, &revoke.range_end));
        return "auth-role-revoke-permission";
    }

    if let Some(version) = &request.cluster_version_set {
        set("version", version.ver.clone().into());
        return "cluster-version-set";
    }
    if let Some(attributes) = &request.cluster_member_attr_set {
        set("memberId", format!("{:x}", attributes.member_id).into());
        let member = attributes.member_attributes.clone().unwrap_or_default();
        set("name", member.name.into());
        set("clientURLs", member.client_urls.into());
        return "cluster-member-attr-set";
    }
    if let Some(downgrade) = &request.downgrade_info_set {
        set("enabled", downgrade.enabled.into());
        set("version", downgrade.ver.clone().into());
        return "downgrade-info-set";
    }
    if request.downgrade_version_test.is_some() {
        return "downgrade-version-test";
    }

    let without_fields = [
        (request.auth_enable.is_some(), "auth-enable"),
        (request.auth_disable.is_some(), "auth-disable"),
        (request.auth_status.is_some(), "auth-status"),
        (request.auth_user_list.is_some(), "auth-user-list"),
        (request.auth_role_list.is_some(), "auth-role-list"),
    ];
    without_fields.iter().find(|(is_set, _)| *is_set).map_or("unknown", |(_, kind)| kind)
}

/// Returns the type and the fields of one operation of a transaction. The caller adds the fields
/// of a nested transaction.
fn describe_op(request: &Request, shown: ShownValues) -> (&'static str, Map<String, Value>) {
    match request {
        Request::Range(range) => ("range", describe_range(range)),
        Request::Put(put) => ("put", describe_put(put, shown)),
        Request::DeleteRange(delete) => ("delete-range", describe_delete(delete)),
        Request::Txn(_) => ("txn", Map::new()),
    }
}

fn describe_range(request: &RangeRequest) -> Map<String, Value> {
    let mut fields = key_fields(&request.key, &request.range_end);
    if request.revision != 0 {
        fields.insert("revision".into(), request.revision.into());
    }
    fields
}

/// Describes a value in the field `name`, or only its length if it is not shown.
fn value_fields(name: &str, key: &[u8], value: &[u8], shown: ShownValues) -> Vec<(String, Value)> {
    let length = || (format!("{name}Bytes"), value.len().into());
    match shown {
        ShownValues::Lengths => vec![length()],
        _ if shown.hides_secret(key, value) => {
            vec![length(), (format!("{name}Omitted"), true.into())]
        }
        _ => vec![(format!("{name}Base64"), to_base64(value).into())],
    }
}

fn describe_put(put: &PutRequest, shown: ShownValues) -> Map<String, Value> {
    let mut fields = key_fields(&put.key, &[]);
    fields.extend(value_fields("value", &put.key, &put.value, shown));
    if put.lease != 0 {
        fields.insert("lease".into(), format!("{:x}", put.lease).into());
    }
    for (name, flag) in [
        ("prevKv", put.prev_kv),
        ("ignoreValue", put.ignore_value),
        ("ignoreLease", put.ignore_lease),
    ] {
        if flag {
            fields.insert(name.into(), true.into());
        }
    }
    fields
}

fn describe_delete(delete: &DeleteRangeRequest) -> Map<String, Value> {
    let mut fields = key_fields(&delete.key, &delete.range_end);
    if delete.prev_kv {
        fields.insert("prevKv".into(), true.into());
    }
    fields
}

/// Describes a transaction with its nested ones, up to [`MAX_TXN_DEPTH`]. Works from the innermost
/// outwards without recursion, so that deep nesting cannot exhaust the stack.
fn describe_txn(txn: &TxnRequest, shown: ShownValues) -> Map<String, Value> {
    let mut levels = vec![0; txn.count()];
    for (level, id, _) in txn.iter() {
        if let Some(slot) = levels.get_mut(id.index()) {
            *slot = level;
        }
    }

    let mut described: Vec<Map<String, Value>> = vec![Map::new(); txn.count()];
    for (id, current) in txn.innermost_first() {
        let level = levels.get(id.index()).copied().unwrap_or_default();
        if !(1..=MAX_TXN_DEPTH).contains(&level) {
            continue;
        }

        let mut describe_branch = |ops: &[RequestOp]| -> Value {
            let mut op_entry = |op: &RequestOp| {
                let request = op.request.as_ref()?;
                let (kind, mut fields) = describe_op(request, shown);
                if let Request::Txn(nested) = request {
                    if level == MAX_TXN_DEPTH {
                        fields.insert("notShown".into(), "nested too deeply".into());
                    } else if let Some(inner) = described.get_mut(nested.index()) {
                        fields = std::mem::take(inner);
                    }
                }
                Some((kind.into(), fields.into()))
            };
            ops.iter().map(|op| Value::Object(op_entry(op).into_iter().collect())).collect()
        };
        let (success, failure) =
            (describe_branch(&current.success), describe_branch(&current.failure));
        let compare = current.compare.iter().map(|it| describe_compare(it, shown)).collect();
        let fields = [("compare", compare), ("success", success), ("failure", failure)];
        if let Some(slot) = described.get_mut(id.index()) {
            *slot = fields.map(|(name, value)| (name.to_owned(), value)).into_iter().collect();
        }
    }
    described.into_iter().next().unwrap_or_default()
}

/// Describes one comparison of a transaction. An unknown target or result is shown as its number.
fn describe_compare(compare: &Compare, shown: ShownValues) -> Value {
    let mut fields = key_fields(&compare.key, &compare.range_end);
    let target = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => "version".into(),
        Ok(CompareTarget::Create) => "create".into(),
        Ok(CompareTarget::Mod) => "mod".into(),
        Ok(CompareTarget::Value) => "value".into(),
        Ok(CompareTarget::Lease) => "lease".into(),
        Err(_) => Value::from(compare.target),
    };
    let result = match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => "=".into(),
        Ok(CompareResult::Greater) => ">".into(),
        Ok(CompareResult::Less) => "<".into(),
        Ok(CompareResult::NotEqual) => "!=".into(),
        Err(_) => Value::from(compare.result),
    };
    fields.insert("target".into(), target);
    fields.insert("result".into(), result);
    match &compare.target_union {
        Some(TargetUnion::Value(value)) => {
            fields.extend(value_fields("wanted", &compare.key, value, shown));
        }
        Some(
            TargetUnion::Version(number)
            | TargetUnion::CreateRevision(number)
            | TargetUnion::ModRevision(number)
            | TargetUnion::Lease(number),
        ) => {
            fields.insert("wanted".into(), (*number).into());
        }
        None => {}
    }
    Value::Object(fields)
}

/// Converts bytes that etcd treats as text, although they may not be UTF-8.
fn text(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).into()
}

/// Describes a key or a range of keys in base64. The key is also shown as text if it is UTF-8.
fn key_fields(key: &[u8], range_end: &[u8]) -> Map<String, Value> {
    let mut fields = Map::new();
    if let Ok(text) = std::str::from_utf8(key) {
        fields.insert("key".into(), text.into());
    }
    fields.insert("keyBase64".into(), to_base64(key).into());
    if !range_end.is_empty() {
        fields.insert("rangeEndBase64".into(), to_base64(range_end).into());
    }
    fields
}

/// Describes a request of the v2 API.
fn describe_v2(request: &V2Request, shown: ShownValues) -> RequestJson {
    let mut fields = Map::new();
    fields.insert("method".into(), text(&request.method));
    fields.insert("path".into(), text(&request.path));
    // The members' own settings are stored as v2 keys too, so other values are always shown.
    if shown != ShownValues::All && is_secret(&request.path, &request.val) {
        fields.extend(value_fields("val", &request.path, &request.val, shown));
    } else {
        fields.insert("val".into(), text(&request.val));
    }
    RequestJson { kind: "v2", fields }
}

fn describe_conf_change(change: &ConfChange) -> RequestJson {
    let mut fields = Map::new();
    let kind = match ConfChangeType::try_from(change.r#type.unwrap_or_default()) {
        Ok(ConfChangeType::AddNode) => "AddNode".into(),
        Ok(ConfChangeType::RemoveNode) => "RemoveNode".into(),
        Ok(ConfChangeType::UpdateNode) => "UpdateNode".into(),
        Ok(ConfChangeType::AddLearnerNode) => "AddLearnerNode".into(),
        Err(_) => Value::from(change.r#type.unwrap_or_default()),
    };
    fields.insert("change".into(), kind);
    fields.insert("memberId".into(), format!("{:x}", change.node_id()).into());
    let context = change.context.as_deref().unwrap_or_default();
    // The context is JSON whose ids may exceed 2^53. Keep it as text, because many parsers would
    // round them.
    if !context.is_empty() {
        fields.insert("context".into(), String::from_utf8_lossy(context).into());
    }
    RequestJson { kind: "conf-change", fields }
}

/// Returns whether an entry touches a key with `prefix`, either directly or with a range.
pub(super) fn touches_prefix(decoded: &Decoded, prefix: &[u8]) -> bool {
    let Decoded::Request(request) = decoded else { return false };
    let overlaps = |key: &[u8], range_end: &[u8]| overlaps_prefix(key, range_end, prefix);
    if let Some(range) = &request.range {
        overlaps(&range.key, &range.range_end)
    } else if let Some(put) = &request.put {
        overlaps(&put.key, &[])
    } else if let Some(delete) = &request.delete_range {
        overlaps(&delete.key, &delete.range_end)
    } else if let Some(txn) = &request.txn {
        txn.iter().any(|(_, _, current)| {
            current.compare.iter().any(|compare| overlaps(&compare.key, &compare.range_end))
                || current.ops().any(|op| match &op.request {
                    Some(Request::Range(range)) => overlaps(&range.key, &range.range_end),
                    Some(Request::Put(put)) => overlaps(&put.key, &[]),
                    Some(Request::DeleteRange(delete)) => overlaps(&delete.key, &delete.range_end),
                    Some(Request::Txn(_)) | None => false,
                })
        })
    } else {
        false
    }
}

/// Returns whether a key or range includes a key with `prefix`.
fn overlaps_prefix(key: &[u8], range_end: &[u8], prefix: &[u8]) -> bool {
    let starts_early_enough = key < prefix || key.starts_with(prefix);
    match range_end {
        [] => key.starts_with(prefix),
        [0] => starts_early_enough,
        end => starts_early_enough && end > prefix,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_meets_a_prefix_when_they_share_a_key() {
        assert!(overlaps_prefix(b"/a/1", b"", b"/a/") && !overlaps_prefix(b"/b", b"", b"/a/"));
        assert!(overlaps_prefix(b"/", b"0", b"/a/") && overlaps_prefix(b"/a/5", b"/a/6", b"/a/"));
        assert!(!overlaps_prefix(b"/a/", b"/a0", b"/b/") && !overlaps_prefix(b"/c", b"/d", b"/b/"));
        assert!(overlaps_prefix(b"/a", b"\0", b"/b/") && !overlaps_prefix(b"/c", b"\0", b"/b/"));
        assert!(!overlaps_prefix(b"/a", b"/b/", b"/b/"));
    }
}
