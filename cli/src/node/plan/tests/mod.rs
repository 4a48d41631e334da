//! The planner on observations that real nodes gave, and on generated ones.

mod generated;
mod recorded;
mod rules;

use crate::request::Request;

fn request(line: &str) -> Request {
    Request::parse(line.split(' ')).unwrap()
}
