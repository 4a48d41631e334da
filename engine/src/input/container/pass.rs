//! One pass over the chunks: all threads decompress them, and one at a time takes them in order.
//!
//! A few buffers circulate. The thread that completes the next chunk also passes it on, usually while it is still in its
//! cache, so no thread ever waits for another.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    sync::{Mutex, MutexGuard, PoisonError},
};

use rayon::ScopeFifo;

use super::{Container, frames::Chunk, memory::resize, zstd::Decompressor};

/// No more bytes of decompressed chunks are under way, however many threads there are.
const MOST_BYTES: u64 = 24 << 20;

/// The memory for one chunk.
#[derive(Default)]
struct Buffers {
    stored: Vec<u8>,
    plain: Vec<u8>,
    decompressor: Decompressor,
}

/// Takes the offset of a chunk in the snapshot, and its bytes.
type AtOnce<'p, T, E> = &'p (dyn Fn(u64, &[u8]) -> Result<T, E> + Sync);
/// Takes the same, and the result of [`AtOnce`].
type InOrder<'p, T, E> = &'p mut (dyn FnMut(u64, &[u8], T) -> Result<(), E> + Send);

struct Pass<'p, T, E> {
    container: &'p Container,
    /// The wanted chunks with their numbers. The position of a chunk among them is its turn.
    chunks: Vec<(usize, &'p Chunk)>,
    /// How many chunks are under way.
    width: usize,
    at_once: AtOnce<'p, T, E>,
    in_order: Mutex<InOrder<'p, T, E>>,
    queue: Mutex<Queue<T, E>>,
}

/// `Err(None)` stands for a damaged chunk.
type Outcome<T, E> = Result<T, Option<E>>;

struct Queue<T, E> {
    turn: usize,
    ready: BTreeMap<usize, (Buffers, Outcome<T, E>)>,
    end: Outcome<(), E>,
}

impl Container {
    /// Decompresses each chunk once whose bytes in the snapshot are `wanted`. `at_once` gets the chunks in parallel, and then
    /// `in_order` one after the other. The first error in that order ends the pass. Returns false if a chunk is damaged.
    pub(crate) fn pass<T: Send, E: Send + From<io::Error>>(
        &self,
        wanted: impl Fn(&Range<u64>) -> bool,
        at_once: impl Fn(u64, &[u8]) -> Result<T, E> + Sync,
        mut in_order: impl FnMut(u64, &[u8], T) -> Result<(), E> + Send,
    ) -> Result<bool, E> {
        let chunks = self.frames.chunks.iter().enumerate();
        let longest = chunks.clone().map(|(_, it)| it.plain.end - it.plain.start).fold(1, u64::max);
        let pass = &Pass {
            container: self,
            chunks: chunks.filter(|(_, chunk)| wanted(&chunk.plain)).collect(),
            width: (4 * rayon::current_num_threads() - 3)
                .min(MOST_BYTES.div_ceil(longest) as usize),
            at_once: &at_once,
            in_order: Mutex::new(&mut in_order),
            queue: Mutex::new(Queue { turn: 0, ready: BTreeMap::new(), end: Ok(()) }),
        };
        rayon::scope_fifo(|scope| {
            let turns = 0..pass.width.min(pass.chunks.len());
            turns.for_each(|turn| pass.begin(scope, turn, Buffers::default()));
        });
        let end = std::mem::replace(&mut locked(&pass.queue).end, Ok(()));
        end.map(|()| true).or_else(|error| error.map_or(Ok(false), Err))
    }
}

impl<T: Send, E: Send + From<io::Error>> Pass<'_, T, E> {
    fn begin<'s>(&'s self, scope: &ScopeFifo<'s>, turn: usize, mut buffers: Buffers) {
        let Some(&(number, chunk)) = self.chunks.get(turn) else { return };
        scope.spawn_fifo(move |scope| {
            let outcome = self.read(number, chunk, &mut buffers);
            locked(&self.queue).ready.insert(turn, (buffers, outcome));
            self.pass_on(scope);
        });
    }

    fn read(&self, number: usize, chunk: &Chunk, buffers: &mut Buffers) -> Outcome<T, E> {
        let Buffers { stored, plain, decompressor } = buffers;
        resize(stored, chunk.stored.end - chunk.stored.start).map_err(E::from)?;
        resize(plain, chunk.plain.end - chunk.plain.start).map_err(E::from)?;
        self.container.file.read_into(chunk.stored.start, stored).map_err(E::from)?;
        if !self.container.matches(number, stored)
            || !decompressor.fills(stored, plain).map_err(E::from)?
        {
            return Err(None);
        }
        Ok((self.at_once)(chunk.plain.start, plain)?)
    }

    /// Passes on the chunks whose turn has come. The turn only moves afterwards, so other threads find nothing meanwhile.
    fn pass_on<'s>(&'s self, scope: &ScopeFifo<'s>) {
        let next = || {
            let Queue { turn, ready, .. } = &mut *locked(&self.queue);
            ready.remove_entry(turn)
        };
        while let Some((turn, (buffers, outcome))) = next() {
            let start = self.chunks[turn].1.plain.start;
            let take = |result| Ok(locked(&self.in_order)(start, &buffers.plain, result)?);
            if let Err(error) = outcome.and_then(take) {
                locked(&self.queue).end = Err(error);
                return;
            }
            locked(&self.queue).turn += 1;
            self.begin(scope, turn + self.width, buffers);
        }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
