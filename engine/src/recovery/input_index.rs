//! Identifies the inputs of a recovery.

use std::fmt;

/// The position of a data dir or a backup among the inputs of one recovery. Every list that has an
/// element for each input is in this order.
///
/// The default is the first input.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct InputIndex(usize);

impl InputIndex {
    pub const fn new(position: usize) -> Self {
        Self(position)
    }
}

impl fmt::Debug for InputIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A list that has one element for each input.
pub(crate) trait PerInput<T> {
    fn for_input(&self, input: InputIndex) -> Option<&T>;

    fn for_input_mut(&mut self, input: InputIndex) -> Option<&mut T>;

    /// Like `iter().enumerate()`, but yields each position as an [`InputIndex`].
    fn with_input_indexes<'a>(
        &'a self,
    ) -> impl DoubleEndedIterator<Item = (InputIndex, &'a T)> + Clone
    where
        T: 'a;
}

impl<T> PerInput<T> for [T] {
    fn for_input(&self, input: InputIndex) -> Option<&T> {
        self.get(input.0)
    }

    fn for_input_mut(&mut self, input: InputIndex) -> Option<&mut T> {
        self.get_mut(input.0)
    }

    fn with_input_indexes<'a>(
        &'a self,
    ) -> impl DoubleEndedIterator<Item = (InputIndex, &'a T)> + Clone
    where
        T: 'a,
    {
        self.iter().enumerate().map(|(position, element)| (InputIndex(position), element))
    }
}
