//! The target for the gRPC requests that `serve --scratch` answers.

use std::fs;

use etcdsnap_engine::{
    bolt::write::FreelistKind,
    jobs::serve::{Options, serve},
    pb::{kvpb, requestpb, rpcpb, txnpb},
    progress::Silent,
    serve::{Served, Watched},
};
use prost::Message as _;

use super::{bolt::verify, recipe::Recipe};

/// A db, and what clients send to it.
#[derive(Clone, prost::Message)]
pub struct Requests {
    #[prost(message, required, tag = "1")]
    pub member: Recipe,
    #[prost(message, repeated, tag = "2")]
    pub calls: Vec<Call>,
}

/// The fields up to 10 have the numbers that they have in a log entry, so that real entries are seeds.
#[derive(Clone, prost::Message)]
pub struct Call {
    #[prost(message, optional, tag = "3")]
    pub range: Option<kvpb::RangeRequest>,
    #[prost(message, optional, tag = "4")]
    pub put: Option<kvpb::PutRequest>,
    #[prost(message, optional, tag = "5")]
    pub delete: Option<kvpb::DeleteRangeRequest>,
    #[prost(message, optional, tag = "6")]
    pub txn: Option<txnpb::TxnRequest>,
    #[prost(message, optional, tag = "7")]
    pub compact: Option<kvpb::CompactionRequest>,
    #[prost(message, optional, tag = "8")]
    pub grant: Option<requestpb::LeaseGrantRequest>,
    #[prost(message, optional, tag = "9")]
    pub revoke: Option<requestpb::LeaseRevokeRequest>,
    #[prost(message, optional, tag = "10")]
    pub alarms: Option<rpcpb::AlarmRequest>,
    #[prost(message, optional, tag = "12")]
    pub keep_alive: Option<rpcpb::LeaseKeepAliveRequest>,
    #[prost(message, optional, tag = "13")]
    pub lease: Option<rpcpb::LeaseTimeToLiveRequest>,
    #[prost(message, optional, tag = "14")]
    pub hash: Option<rpcpb::HashKvRequest>,
    #[prost(message, optional, tag = "15")]
    pub watch: Option<rpcpb::WatchCreateRequest>,
    #[prost(message, optional, tag = "16")]
    pub auth: Option<rpcpb::AuthGetRequest>,
}

pub fn requests(bytes: &[u8]) {
    let Ok(Requests { member, calls }) = Requests::decode(bytes) else { return };
    let Some(db) = member.db(FreelistKind::Absent) else { return };
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, &db).unwrap();
    let mut options = Options::default();
    options.scratch = true;
    let Ok(served) = serve(file.path(), &options, &Silent).map(|answered| answered.answer) else {
        return;
    };
    let _started = served.start_leases();
    for call in calls {
        let before = served.revision();
        answer(&served, call);
        assert!(served.revision() >= before);
    }
    let _lists =
        (served.status(), served.members(), served.leases(), served.users(), served.roles());
    let mut snapshot = Vec::new();
    if verify(&db).is_some_and(|verified| verified.findings.is_empty())
        && served.snapshot(|_, _| &mut snapshot, &Silent).is_ok()
    {
        let verified = verify(&snapshot).expect("the snapshot is a db");
        assert!(verified.is_sound(), "requests damaged the db: {:?}", verified.findings);
    }
}

fn answer(served: &Served, call: Call) {
    let _answers = (
        call.range
            .map(|request| (served.range(&request), served.range_in_parts(&request, |_| true))),
        call.put.map(|request| served.put(&request)),
        call.delete.map(|request| served.delete(&request)),
        call.txn.map(|request| served.txn(&request)),
        call.compact.map(|request| served.compact(&request)),
        call.grant.map(|request| served.grant(&request)),
        call.revoke.map(|request| served.revoke(&request)),
        call.alarms.map(|request| served.alarms(&request)),
        call.keep_alive.map(|request| served.keep_alive(&request)),
        call.lease.map(|request| served.lease(&request)),
        call.hash.map(|request| (served.hash_kv(&request), served.hash())),
        call.watch.and_then(|request| {
            Some(served.events(&Watched::new(&request)?, request.start_revision))
        }),
        call.auth.map(|request| (served.user(&request), served.role(&request))),
    );
}
