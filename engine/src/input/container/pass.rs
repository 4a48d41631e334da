//! One pass over the chunks: all threads decompress them, and one thread at a time consumes them in
//! order.
//!
//! A few buffers circulate. The thread that completes the next chunk also passes it on, usually
//! while it is still in its cache, so no thread ever waits for another.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    sync::{Mutex, MutexGuard, PoisonError},
};

use rayon::ScopeFifo;

use super::{Container, frames::Chunk, memory::resize, zstd::Decompressor};

/// Maximum size of the decompressed chunks in flight, however many threads there are.
const MAX_BYTES_IN_FLIGHT: u64 = 24 << 20;

/// The memory for one chunk.
#[derive(Default)]
struct Buffers {
    stored: Vec<u8>,
    plain: Vec<u8>,
    decompressor: Decompressor,
}

/// Takes the offset of a chunk in the snapshot, and its bytes.
type InParallel<'p, T, E> = &'p (dyn Fn(u64, &[u8]) -> Result<T, E> + Sync);
/// Takes the same, and the result of [`InParallel`].
type InOrder<'p, T, E> = &'p mut (dyn FnMut(u64, &[u8], T) -> Result<(), E> + Send);

struct Pass<'p, T, E> {
    container: &'p Container,
    /// The wanted chunks with their numbers. The position of a chunk among them is its turn.
    chunks: Vec<(usize, &'p Chunk)>,
    /// How many chunks are being decompressed or wait for their turn.
    in_flight: usize,
    in_parallel: InParallel<'p, T, E>,
    in_order: Mutex<InOrder<'p, T, E>>,
    queue: Mutex<Queue<T, E>>,
}

/// `Err(None)` stands for a damaged chunk.
type Outcome<T, E> = Result<T, Option<E>>;

/// Puts the decompressed chunks back in order.
struct Queue<T, E> {
    /// The turn of the chunk that is consumed next.
    turn: usize,
    /// The decompressed chunks that wait, by their turns.
    ready: BTreeMap<usize, (Buffers, Outcome<T, E>)>,
    /// The failure that has ended the pass, if any.
    end: Outcome<(), E>,
}

impl Container {
    /// Decompresses the chunks whose ranges in the snapshot are `wanted`, each only once.
    /// `in_parallel` gets them on all threads, and then `in_order` one after the other. The first
    /// error in that order ends the pass. Returns false if a chunk is damaged.
    pub(crate) fn pass<T: Send, E: Send + From<io::Error>>(
        &self,
        wanted: impl Fn(&Range<u64>) -> bool,
        in_parallel: impl Fn(u64, &[u8]) -> Result<T, E> + Sync,
        mut in_order: impl FnMut(u64, &[u8], T) -> Result<(), E> + Send,
    ) -> Result<bool, E> {
        let chunks = self.frames.chunks.iter().enumerate();
        let longest = chunks.clone().map(|(_, it)| it.plain.end - it.plain.start).fold(1, u64::max);
        let pass = &Pass {
            container: self,
            chunks: chunks.filter(|(_, chunk)| wanted(&chunk.plain)).collect(),
            in_flight: (4 * rayon::current_num_threads() - 3)
                .min(MAX_BYTES_IN_FLIGHT.div_ceil(longest) as usize),
            in_parallel: &in_parallel,
            in_order: Mutex::new(&mut in_order),
            queue: Mutex::new(Queue { turn: 0, ready: BTreeMap::new(), end: Ok(()) }),
        };

        rayon::scope_fifo(|scope| {
            let turns = 0..pass.in_flight.min(pass.chunks.len());
            turns.for_each(|turn| pass.spawn_read(scope, turn, Buffers::default()));
        });
        let end = std::mem::replace(&mut locked(&pass.queue).end, Ok(()));
        end.map(|()| true).or_else(|error| error.map_or(Ok(false), Err))
    }
}

impl<T: Send, E: Send + From<io::Error>> Pass<'_, T, E> {
    /// Spawns the task that decompresses the chunk of this `turn` into `buffers`, if there is one.
    fn spawn_read<'s>(&'s self, scope: &ScopeFifo<'s>, turn: usize, mut buffers: Buffers) {
        let Some(&(number, chunk)) = self.chunks.get(turn) else { return };
        scope.spawn_fifo(move |scope| {
            let outcome = self.read(number, chunk, &mut buffers);
            locked(&self.queue).ready.insert(turn, (buffers, outcome));
            self.consume_ready(scope);
        });
    }

    /// Reads, checks and decompresses a chunk, and passes it to `in_parallel`.
    fn read(&self, number: usize, chunk: &Chunk, buffers: &mut Buffers) -> Outcome<T, E> {
        let Buffers { stored, plain, decompressor } = buffers;
        resize(stored, chunk.stored.end - chunk.stored.start).map_err(E::from)?;
        resize(plain, chunk.plain.end - chunk.plain.start).map_err(E::from)?;
        self.container.file.read_into(chunk.stored.start, stored).map_err(E::from)?;

        if !self.container.matches_chunk_sum(number, stored)
            || !decompressor.decompress_exact(stored, plain).map_err(E::from)?
        {
            return Err(None);
        }
        Ok((self.in_parallel)(chunk.plain.start, plain)?)
    }

    /// Passes the chunks whose turn has come to `in_order`, and reuses their buffers for later
    /// chunks. The turn only advances afterwards, so other threads find nothing to consume
    /// meanwhile.
    fn consume_ready<'s>(&'s self, scope: &ScopeFifo<'s>) {
        let next = || {
            let Queue { turn, ready, .. } = &mut *locked(&self.queue);
            ready.remove_entry(turn)
        };
        while let Some((turn, (buffers, outcome))) = next() {
            let start = self.chunks[turn].1.plain.start;
            let consume = |result| Ok(locked(&self.in_order)(start, &buffers.plain, result)?);
            if let Err(error) = outcome.and_then(consume) {
                locked(&self.queue).end = Err(error);
                return;
            }
            locked(&self.queue).turn += 1;
            self.spawn_read(scope, turn + self.in_flight, buffers);
        }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
