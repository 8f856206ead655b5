//! The calls of programs that FUSE hosts have reported as hanging.

use forebay_proto::v1::HangingCall;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// A call is forgotten when its host has not repeated the report for this long.
const EXPIRY: Duration = Duration::from_secs(10);
/// Most calls of one node, and of all.
const PER_NODE: usize = 10;
const MAX_CALLS: usize = 1_000;
/// Most bytes of a text that a node sends.
const MAX_TEXT: usize = 256;

/// By node and inode.
#[derive(Default)]
pub(crate) struct HangingCalls(Mutex<BTreeMap<(String, u64), (HangingCall, Instant)>>);

impl HangingCalls {
    pub(crate) fn report(&self, mut call: HangingCall, now: Instant) {
        for text in [&mut call.call, &mut call.waits_for, &mut call.node] {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
        }
        let mut calls = self.0.lock();
        let key = (call.node.clone(), call.ino);
        calls.retain(|other, (_, at)| *other != key && now < *at + EXPIRY);
        let of_node = calls.keys().filter(|(node, _)| *node == call.node);
        if of_node.count() < PER_NODE && calls.len() < MAX_CALLS {
            calls.insert(key, (call, now));
        }
    }

    pub(super) fn current(&self, now: Instant) -> Vec<HangingCall> {
        let calls = self.0.lock();
        let current = calls.values().filter(|(_, at)| now < *at + EXPIRY);
        current.map(|(call, _)| call.clone()).collect()
    }
}
