//! The planner on observations that real nodes gave, and on generated ones.

mod generated;
mod recorded;
mod rules;

use crate::{node::NodeRequest, request::Request};

fn parse_request(line: &str) -> NodeRequest {
    Request::parse(line.split(' ')).unwrap().into()
}
