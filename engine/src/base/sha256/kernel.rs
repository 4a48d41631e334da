//! Chooses the instructions at run time. A *kernel* is the compression function of SHA-256 for one
//! set of instructions.

use std::{env, sync::LazyLock};

use serde::Serialize;
use sha2::block_api::compress256;

use super::{Block, Span, State};

/// The environment variable that names the instructions to avoid, separated by commas.
const DISABLING_VARIABLE: &str = "ETCDSNAP_CPU_OFF";

/// A hash function for one set of instructions, with the name of that set.
#[derive(Clone, Copy)]
pub(super) struct Kernel<F> {
    pub name: &'static str,
    pub run: F,
}

/// Continues a state with some blocks.
pub(super) type StreamKernel = Kernel<fn(&mut State, &[Block])>;
/// Continues each state with its span.
pub(super) type SpanKernel = Kernel<fn(&mut [State], &[Span])>;

/// The kernels that a process uses for its two kinds of work.
#[derive(Clone, Copy)]
pub(super) struct Kernels {
    pub stream: StreamKernel,
    pub spans: SpanKernel,
}

impl Kernels {
    /// Returns the fastest kernels that the processor can run and that the user has not disabled.
    pub fn fastest() -> Self {
        static FASTEST: LazyLock<Kernels> = LazyLock::new(|| match env::var(DISABLING_VARIABLE) {
            // Without optimisation, our vector code is many times slower than the library.
            Err(_) if cfg!(debug_assertions) => Kernels::library(),
            disabled => Kernels::choose(available(), &disabled.unwrap_or_default()),
        });
        *FASTEST
    }

    /// Takes the first kernel of each kind whose name is not in the list `disabled`.
    pub fn choose((streams, spans): (Vec<StreamKernel>, Vec<SpanKernel>), disabled: &str) -> Self {
        let is_enabled = |name: &str| {
            !disabled.split(',').any(|listed| listed.trim().eq_ignore_ascii_case(name))
        };
        Self {
            stream: streams
                .into_iter()
                .find(|kernel| is_enabled(kernel.name))
                .unwrap_or(Self::library().stream),
            spans: spans
                .into_iter()
                .find(|kernel| is_enabled(kernel.name))
                .unwrap_or(Self::library().spans),
        }
    }

    /// Returns the kernels of the crate `sha2`, which uses SHA instructions wherever it finds them.
    pub fn library() -> Self {
        let name = if has_sha() { "sha" } else { "portable" };
        Self { stream: Kernel { name, run: compress256 }, spans: Kernel { name, run: one_by_one } }
    }
}

/// Continues each state with its span, without vectors.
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

/// Returns the kernels to choose from, with the fastest first. Only x86-64 has any of its own.
pub(super) fn available() -> (Vec<StreamKernel>, Vec<SpanKernel>) {
    #[cfg(target_arch = "x86_64")]
    return super::x86::available();
    #[cfg(not(target_arch = "x86_64"))]
    return Default::default();
}

/// The instructions that compute SHA-256: `sha`, `avx512`, `avx2`, `ssse3` or `portable`.
///
/// On x86-64, the variable `ETCDSNAP_CPU_OFF` switches some of them off, as in `sha,avx512`. A
/// debug build uses vector instructions only if that variable is set, even to an empty text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Instructions {
    /// The instructions for one stream, such as a plain snapshot.
    pub stream: &'static str,
    /// The instructions for the spans of a compressed snapshot, which are hashed at once.
    pub spans: &'static str,
}

impl Instructions {
    /// Returns the instructions that this process uses.
    pub fn chosen() -> Self {
        let Kernels { stream, spans } = Kernels::fastest();
        Self { stream: stream.name, spans: spans.name }
    }
}
