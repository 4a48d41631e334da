//! Wrong vector code would write digests that etcd refuses, and a trusted hint would hide damage. The crate `sha2` is the judge.

use fastrand::Rng;
use sha2::{Digest as _, Sha256, block_api::compress256};

use super::{
    kernel::{Kernels, available},
    *,
};
use crate::sweep::sampled;

fn noise(rng: &mut Rng, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    rng.fill(&mut bytes);
    bytes
}

fn hashed(bytes: &[u8], hints: &Sha256IntermediateStates) -> Sha256Hasher {
    let mut hashed = Sha256Hasher::default();
    hashed.add_using_checkpoints(bytes, hints);
    assert_eq!(hashed.digest().0[..], Sha256::digest(bytes)[..]);
    hashed
}

#[test]
#[ignore = "slow: runs in the gate"]
fn each_kernel_continues_any_state_as_sha2_does() {
    let mut rng = Rng::with_seed(1);
    let bytes = noise(&mut rng, 34 * SPAN_BYTES);
    let (streams, lanes) = available();
    for kernel in streams {
        for len in (0..40).chain((0..40).map(|_| rng.usize(..3000))).collect::<Vec<_>>() {
            let blocks = &bytes[rng.usize(..999)..].as_chunks().0[..len];
            let [mut ours, mut theirs] = [[(); 8].map(|()| rng.u32(..)); 2];
            let (before, after) = blocks.split_at(rng.usize(..=len));
            (kernel.run)(&mut ours, before);
            (kernel.run)(&mut ours, after);
            compress256(&mut theirs, blocks);
            assert_eq!(ours, theirs, "{} on {len} blocks", kernel.name);
        }
    }
    for kernel in lanes.into_iter().chain([Kernels::library().spans]) {
        for len in [0, 1, 2, 3, 4, 5, 8, 9, 15, 16, 17, 33] {
            let spans: &[Span] = &bytes[rng.usize(..999)..].as_chunks().0.as_chunks().0[..len];
            let starts = Vec::from_iter((0..len).map(|_| [(); 8].map(|()| rng.u32(..))));
            let mut ends = starts.clone();
            (kernel.run)(&mut ends, spans);
            for ((mut state, span), end) in starts.into_iter().zip(spans).zip(ends) {
                compress256(&mut state, span);
                assert_eq!(end, state, "{} on {len} spans", kernel.name);
            }
        }
    }
}

#[test]
fn the_digest_and_the_states_do_not_depend_on_the_cuts() {
    let mut rng = Rng::with_seed(2);
    let bytes = noise(&mut rng, 4 * SPAN_BYTES);
    let random = Vec::from_iter((0..60).map(|_| rng.usize(..bytes.len())));
    for len in (0..1100).chain(SPAN_BYTES - 2..SPAN_BYTES + 2).chain(random) {
        let whole = hashed(&bytes[..len], Sha256IntermediateStates::NONE);
        let (mut cut, mut rest) = (Sha256Hasher::default(), &bytes[..len]);
        while !rest.is_empty() {
            let most = rest.len().min(1 << rng.u8(..19));
            let piece = rest.split_off(..rng.usize(..=most)).unwrap();
            cut.add_using_checkpoints(
                piece,
                if rng.bool() { whole.states() } else { Sha256IntermediateStates::NONE },
            );
        }
        assert_eq!(cut, whole, "{len} bytes");
        assert_eq!(whole.states().0.len(), len / SPAN_BYTES);
    }
}

#[test]
fn right_hints_leave_only_the_last_bytes_to_the_stream() {
    let bytes = noise(&mut Rng::with_seed(3), 21 * SPAN_BYTES + 99);
    let hints = Sha256IntermediateStates::from_bytes(
        &hashed(&bytes, Sha256IntermediateStates::NONE).states().to_bytes(),
    );
    let (first, second) = bytes.split_at(3 * SPAN_BYTES);
    let (first, second) = (hints.chain(0, first), hints.chain(first.len() as u64, second));
    let mut stream = Sha256Hasher::default();
    assert_eq!(
        [&second, &first, &first, &second].map(|it| stream.follow(it) / SPAN_BYTES),
        [0, 3, 0, 18]
    );
    assert_eq!(stream.states(), &hints);
}

#[test]
fn no_hint_changes_a_digest() {
    let mut rng = Rng::with_seed(4);
    let bytes = noise(&mut rng, 19 * SPAN_BYTES + 4096);
    let right = hashed(&bytes, Sha256IntermediateStates::NONE);
    for span in sampled(9, 0..19) {
        let mut wrong = right.states().clone();
        wrong.0[span][rng.usize(..8)] ^= 1;
        assert_eq!(hashed(&bytes, &wrong), right);
        wrong.0.truncate(span);
        assert_eq!(hashed(&bytes, &wrong), right);

        let mut changed = bytes.clone();
        changed[span * SPAN_BYTES + rng.usize(..SPAN_BYTES)] ^= 1;
        let mut spliced = hashed(&changed, right.states()).states().clone();
        // These hints fit the change, and then return to the states that end in the old digest.
        spliced.0[span + 1..].copy_from_slice(&right.states().0[span + 1..]);
        assert_ne!(hashed(&changed, &spliced).digest(), right.digest());
    }
}

#[test]
fn instructions_can_be_switched_off() {
    let Kernels { stream, spans } = Kernels::library();
    let chosen = |off| {
        let streams = ["sha", "avx2"].map(|name| kernel::Kernel { name, ..stream });
        let lanes = ["avx512", "sha", "avx2"].map(|name| kernel::Kernel { name, ..spans });
        let kernels = Kernels::choose((streams.into(), lanes.into()), off);
        [kernels.stream.name, kernels.spans.name]
    };
    assert_eq!(chosen(""), ["sha", "avx512"]);
    assert_eq!(chosen("sha"), ["avx2", "avx512"]);
    assert_eq!(chosen("AVX512, sha"), ["avx2"; 2]);
    assert_eq!(chosen("sha,avx512,avx2"), [stream.name; 2]);
}

#[cfg(target_arch = "x86_64")]
#[test]
fn every_set_of_instructions_that_the_processor_has_is_offered() {
    let has = [
        ("avx512", is_x86_feature_detected!("avx512bw") && is_x86_feature_detected!("avx512vl")),
        ("sha", is_x86_feature_detected!("sha")),
        ("avx2", is_x86_feature_detected!("avx2") && is_x86_feature_detected!("bmi2")),
        ("ssse3", is_x86_feature_detected!("ssse3")),
    ];
    let wanted = Vec::from_iter(has.iter().filter(|(_, has)| *has).map(|(name, _)| *name));
    assert_eq!(Vec::from_iter(available().1.iter().map(|kernel| kernel.name)), wanted);
}
