//! Splits large responses of a watch, for clients that allow it.
//!
//! Source: etcd `server/etcdserver/api/v3rpc/watch.go` (`sendFragments`).

use etcdsnap_engine::pb::rpcpb::WatchResponse;
use prost::Message as _;

/// Responses of this size or more are split. It is etcd's largest request plus its overhead.
const MAX_RESPONSE_BYTES: usize = 2 << 20;
/// How many bytes the tag and the length of an event need at most.
const EVENT_HEADER_BYTES: usize = 6;

/// Splits `response` between its events. Each part has at least one.
pub fn fragments(mut response: WatchResponse) -> Vec<WatchResponse> {
    if response.encoded_len() < MAX_RESPONSE_BYTES || response.events.len() < 2 {
        return vec![response];
    }

    let events = std::mem::take(&mut response.events);
    let empty = WatchResponse { fragment: true, ..response };
    let mut parts = Vec::new();
    let (mut part, mut bytes) = (empty.clone(), empty.encoded_len());
    for event in events {
        let event_bytes = event.encoded_len().saturating_add(EVENT_HEADER_BYTES);
        if !part.events.is_empty() && bytes.saturating_add(event_bytes) >= MAX_RESPONSE_BYTES {
            parts.push(std::mem::replace(&mut part, empty.clone()));
            bytes = empty.encoded_len();
        }
        bytes = bytes.saturating_add(event_bytes);
        part.events.push(event);
    }

    // The last part is not marked, which tells the client that the response is complete.
    part.fragment = false;
    parts.push(part);
    parts
}

#[cfg(test)]
mod tests {
    use etcdsnap_engine::pb::rpcpb::Event;

    use super::*;

    fn response(sizes: &[usize]) -> WatchResponse {
        let event = |size: &usize| Event { kv: vec![0; *size], ..Event::default() };
        let events = sizes.iter().map(event).collect();
        WatchResponse { watch_id: 7, events, ..WatchResponse::default() }
    }

    #[test]
    fn a_large_response_is_split_between_events() {
        let large = MAX_RESPONSE_BYTES / 2;
        let sizes = [large, 10, 10, large, large, 3 * large, 10];
        let parts = fragments(response(&sizes));
        let counts: Vec<_> = parts.iter().map(|part| part.events.len()).collect();
        assert_eq!(counts, [3, 1, 1, 1, 1]);
        assert!(parts.iter().all(|part| part.watch_id == 7));
        let continues: Vec<_> = parts.iter().map(|part| part.fragment).collect();
        assert_eq!(continues, [true, true, true, true, false]);
        let events: Vec<_> = parts.into_iter().flat_map(|part| part.events).collect();
        assert_eq!(events, response(&sizes).events);
    }

    #[test]
    fn a_single_event_and_a_small_response_stay_whole() {
        assert_eq!(fragments(response(&[3 * MAX_RESPONSE_BYTES])).len(), 1);
        assert_eq!(fragments(response(&[10, 10])), [response(&[10, 10])]);
    }
}
