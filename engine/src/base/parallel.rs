//! Runs a function on many items in the caller's rayon pool, with little machine code.
//!
//! Each parallel iterator compiles rayon's scheduler again. The functions here share one copy,
//! which hands out ranges of items, so the loop over the items of a range is still inlined. All
//! results have the order of the items.

use std::{
    ops::Range,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use rayon::prelude::*;

use super::memory_watch::MemoryWatch;

/// The items are divided into this many ranges for each thread, so that a slow range does not leave
/// the other threads idle.
const RANGES_PER_THREAD: usize = 64;

/// Like `rayon::join`.
pub(crate) fn join<A: Send, B: Send>(
    first: impl FnOnce() -> A + Send,
    second: impl FnOnce() -> B + Send,
) -> (A, B) {
    let (mut first, mut second) = (Some(first), Some(second));
    let (mut a, mut b) = (None, None);
    run_both(&mut || a = first.take().map(|run| run()), &mut || b = second.take().map(|run| run()));
    a.zip(b).expect("rayon has run both functions")
}

/// Like [`join`], but `foreground` runs on this thread, so it need not be `Send`.
pub(crate) fn beside(background: &mut (dyn FnMut() + Send), foreground: &mut dyn FnMut()) {
    hand_over_watch(|watch| {
        rayon::in_place_scope(|scope| {
            scope.spawn(|_| watch.during(background));
            watch.during(foreground);
        });
    });
}

/// Does the work of [`join`] without generics, so that `rayon::join` is compiled only once.
#[inline(never)]
fn run_both(first: &mut (dyn FnMut() + Send), second: &mut (dyn FnMut() + Send)) {
    hand_over_watch(|watch| {
        rayon::join(|| watch.during(first), || watch.during(second));
    });
}

/// Passes the memory watch of this job to `run_tasks`, which installs it in each task. The calling
/// thread has no watch meanwhile, because rayon may give a waiting thread the tasks of another job.
fn hand_over_watch(run_tasks: impl FnOnce(&MemoryWatch)) {
    let watch = MemoryWatch::current();
    MemoryWatch::default().during(|| run_tasks(&watch));
}

/// Calls `each` with every number below `count`.
#[inline(never)]
pub(crate) fn for_each_number(count: usize, each: &(dyn Fn(usize) + Sync)) {
    hand_over_watch(|watch| {
        (0..count).into_par_iter().for_each(|number| watch.during(|| each(number)));
    });
}

/// Divides `numbers` into ranges, and returns what `each` makes of each range.
pub(crate) fn map_ranges<R: Send>(
    numbers: Range<usize>,
    each: &(dyn Fn(Range<usize>) -> R + Sync),
) -> Vec<R> {
    let range_len = numbers.len().div_ceil(rayon::current_num_threads() * RANGES_PER_THREAD).max(1);
    let mut results = Vec::new();
    results.resize_with(numbers.len().div_ceil(range_len), || Mutex::new(None));
    for_each_number(results.len(), &|range_index| {
        let start = numbers.start + range_index * range_len;
        let result = each(start..numbers.end.min(start + range_len));
        *results[range_index].lock().unwrap_or_else(PoisonError::into_inner) = Some(result);
    });

    let mut in_order = Vec::with_capacity(results.len());
    for result in results {
        let result = result.into_inner().unwrap_or_else(PoisonError::into_inner);
        in_order.push(result.expect("rayon has run every range"));
    }
    in_order
}

/// Divides `numbers` into ranges, and joins the lists that `each` makes of them.
pub(crate) fn flat_map_ranges<T: Send>(
    numbers: Range<usize>,
    each: &(dyn Fn(Range<usize>) -> Vec<T> + Sync),
) -> Vec<T> {
    let lists = map_ranges(numbers, each);
    let mut joined = Vec::with_capacity(lists.iter().map(Vec::len).sum());
    for mut list in lists {
        joined.append(&mut list);
    }
    joined
}

/// Returns the result of `each` for every one of `numbers`.
pub(crate) fn map_numbers<T: Send>(
    numbers: Range<usize>,
    each: impl Fn(usize) -> T + Sync,
) -> Vec<T> {
    flat_map_ranges(numbers, &|range| {
        let mut results = Vec::with_capacity(range.len());
        for number in range {
            results.push(each(number));
        }
        results
    })
}

/// Returns the result of `each` for every item.
pub(crate) fn map<'a, I: Sync, T: Send>(
    items: &'a [I],
    each: impl Fn(&'a I) -> T + Sync,
) -> Vec<T> {
    map_numbers(0..items.len(), |index| each(&items[index]))
}

/// Like [`map`], for a function that consumes or changes its item. Each item costs a lock, so this
/// suits large pieces of work.
pub(crate) fn map_owned<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    each: impl Fn(I) -> T + Sync,
) -> Vec<T> {
    let items = Vec::from_iter(items.into_iter().map(|item| Mutex::new(Some(item))));
    map(&items, |item| {
        let item = item.lock().unwrap_or_else(PoisonError::into_inner).take();
        each(item.expect("each item is taken once"))
    })
}

/// Returns the results of `each` that are not `None`.
pub(crate) fn filter_map<'a, I: Sync, T: Send>(
    items: &'a [I],
    each: impl Fn(&'a I) -> Option<T> + Sync,
) -> Vec<T> {
    flat_map_ranges(0..items.len(), &|range| {
        let mut results = Vec::new();
        for item in &items[range] {
            results.extend(each(item));
        }
        results
    })
}

/// Like [`map`], for a function that can fail. Once an item has failed, no later item is started.
///
/// # Errors
/// The error of the first item that fails, whatever the number of threads is.
pub(crate) fn try_map<'a, I: Sync, T: Send, E: Send>(
    items: &'a [I],
    each: impl Fn(&'a I) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let first_failed = AtomicUsize::new(usize::MAX);
    let lists = map_ranges(0..items.len(), &|range| {
        let mut results = Vec::with_capacity(range.len());
        for index in range {
            // This list stays incomplete, but the error of the earlier item is returned instead of
            // it.
            if index > first_failed.load(Relaxed) {
                break;
            }
            match each(&items[index]) {
                Ok(result) => results.push(result),
                Err(error) => {
                    first_failed.fetch_min(index, Relaxed);
                    return Err(error);
                }
            }
        }
        Ok(results)
    });

    let mut joined = Vec::with_capacity(items.len());
    for list in lists {
        joined.append(&mut list?);
    }
    Ok(joined)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_and_the_first_error_do_not_depend_on_the_threads() {
        for (threads, len) in [(1, 0), (1, 65), (2, 1), (2, 129), (8, 511), (8, 10_007)] {
            let items = Vec::from_iter(0..len);
            let doubled = Vec::from_iter(items.iter().map(|item| item * 2));
            let odd = Vec::from_iter(items.iter().filter(|item| *item % 2 == 1));
            let checked = |item: &usize| if item % 100 == 99 { Err(*item) } else { Ok(item * 2) };
            rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap().install(|| {
                assert_eq!(map(&items, |item| item * 2), doubled);
                assert_eq!(map_owned(items.clone(), |item| item * 2), doubled);
                assert_eq!(map_numbers(7..7 + len, |number| number - 7), items);
                assert_eq!(filter_map(&items, |item| (item % 2 == 1).then_some(item)), odd);
                assert_eq!(try_map(&items, checked), items.iter().map(checked).collect());
                assert_eq!(join(|| threads, || len), (threads, len));
            });
        }
    }

    #[test]
    fn no_later_item_is_started_after_an_error() {
        let items = Vec::from_iter(0..1000);
        let started = AtomicUsize::new(0);
        let checked = |item: &usize| {
            started.fetch_add(1, Relaxed);
            if *item == 20 { Err(*item) } else { Ok(()) }
        };
        let pool = rayon::ThreadPoolBuilder::new().num_threads(1).build().unwrap();
        assert_eq!(pool.install(|| try_map(&items, checked)), Err(20));
        assert_eq!(started.into_inner(), 21);
    }

    #[test]
    fn a_shortage_of_memory_on_any_thread_reaches_only_its_own_job() {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(4).build().unwrap();
        let run_job = |job: usize| {
            let watch = MemoryWatch::for_new_job();
            let shortage = crate::base::memory_watch::Shortage::Described(job.to_string());
            let task = |number| {
                std::thread::yield_now();
                if job.is_multiple_of(2) && number == 99 {
                    MemoryWatch::current().record_shortage(&shortage);
                }
            };
            watch.during(|| for_each_number(100, &task));
            assert_eq!(watch.shortage(), job.is_multiple_of(2).then_some(&shortage));
        };

        pool.install(|| run_job(0));
        pool.install(|| (0..20).into_par_iter().for_each(run_job));
        run_job(0);
    }
}
