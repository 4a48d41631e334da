//! Chooses the instructions at run time.

use std::{env, sync::LazyLock};

use serde::Serialize;
use sha2::block_api::compress256;

use super::{Block, Span, State};

/// Names the instructions to avoid, separated by commas.
const OFF: &str = "ETCDSNAP_CPU_OFF";

/// Code for one set of instructions.
#[derive(Clone, Copy)]
pub(super) struct Way<F> {
    pub name: &'static str,
    pub run: F,
}

/// Continues a state with some blocks.
pub(super) type Stream = Way<fn(&mut State, &[Block])>;
/// Continues each state with its span.
pub(super) type Spans = Way<fn(&mut [State], &[Span])>;

#[derive(Clone, Copy)]
pub(super) struct Ways {
    pub stream: Stream,
    pub spans: Spans,
}

impl Ways {
    pub fn fastest() -> Self {
        static FASTEST: LazyLock<Ways> = LazyLock::new(|| match env::var(OFF) {
            // Without optimisation, our vector code is many times slower than the library.
            Err(_) if cfg!(debug_assertions) => Ways::library(),
            off => Ways::choose(available(), &off.unwrap_or_default()),
        });
        *FASTEST
    }

    /// Takes the first of each kind that is not switched `off`.
    pub fn choose((streams, spans): (Vec<Stream>, Vec<Spans>), off: &str) -> Self {
        let is_on = |name: &str| !off.split(',').any(|one| one.trim().eq_ignore_ascii_case(name));
        Self {
            stream: streams
                .into_iter()
                .find(|way| is_on(way.name))
                .unwrap_or(Self::library().stream),
            spans: spans.into_iter().find(|way| is_on(way.name)).unwrap_or(Self::library().spans),
        }
    }

    /// The crate `sha2`, which uses SHA instructions wherever it finds them.
    pub fn library() -> Self {
        let name = if has_sha() { "sha" } else { "portable" };
        Self { stream: Way { name, run: compress256 }, spans: Way { name, run: one_by_one } }
    }
}

pub(super) fn one_by_one(states: &mut [State], spans: &[Span]) {
    states.iter_mut().zip(spans).for_each(|(state, span)| compress256(state, span));
}

pub(super) fn has_sha() -> bool {
    #[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
    return is_x86_feature_detected!("sha");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("sha2");
    #[cfg(not(any(target_arch = "x86", target_arch = "x86_64", target_arch = "aarch64")))]
    return false;
}

/// The ways to choose from. Only x86-64 has others than the library.
pub(super) fn available() -> (Vec<Stream>, Vec<Spans>) {
    #[cfg(target_arch = "x86_64")]
    return super::x86::available();
    #[cfg(not(target_arch = "x86_64"))]
    return Default::default();
}

/// The instructions that compute SHA-256: `sha`, `avx512`, `avx2`, `ssse3` or `portable`.
///
/// On x86-64, the variable `ETCDSNAP_CPU_OFF` switches some of them off, as in `sha,avx512`. A debug
/// build uses vector instructions only if that variable is set, even to an empty text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Instructions {
    /// Those for one stream, such as a plain snapshot.
    pub stream: &'static str,
    /// Those for the spans of a compressed snapshot, which are hashed at once.
    pub spans: &'static str,
}

impl Instructions {
    /// Those that this process uses.
    pub fn chosen() -> Self {
        let Ways { stream, spans } = Ways::fastest();
        Self { stream: stream.name, spans: spans.name }
    }
}
