//! Passes each call to the file of its service.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
};

use tonic::{
    body::Body,
    codegen::{Service, http},
};

use super::{
    auth,
    backlog::until_sent,
    call::{Api, Call, Reply},
    cluster, health, kv, lease, maintenance, watch,
};

impl Service<http::Request<Body>> for Api {
    type Response = Reply;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Reply, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let call = Call::new(self.clone(), request);
        let path = call.path().to_owned();
        Box::pin(async move {
            if let Some(refusal) = call.refuse_unadmitted() {
                return Ok(refusal);
            }
            let (service, method) = path.rsplit_once('/').unwrap_or_default();
            Ok(until_sent(match service {
                "etcdserverpb.KV" => kv::answer(method, call).await,
                "etcdserverpb.Watch" => watch::answer(method, call),
                "etcdserverpb.Lease" => lease::answer(method, call).await,
                "etcdserverpb.Cluster" => cluster::answer(method, call).await,
                "etcdserverpb.Maintenance" => maintenance::answer(method, call).await,
                "etcdserverpb.Auth" => auth::answer(method, call).await,
                "grpc.health.v1.Health" => health::answer(method, call).await,
                _ => call.unknown(),
            }))
        })
    }
}
