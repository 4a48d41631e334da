//! Reads the fields of a pod from protobuf, without decoding the others.
//!
//! The numbers of the fields are those of `types.txt`. Anything unusual, such as a field that is stored twice, is left to
//! the decoder for JSON, which knows how to show it. So both always give the same row.

use super::{
    super::super::age::Stamp,
    Pod,
    fields::{Condition, End, InitContainer, State, Status},
};
use crate::{
    kube::wire::{Reader, Stored},
    time::Time,
};

/// The prefix of every object in protobuf.
const MAGIC: &[u8] = b"k8s\0";
/// The first second of the year 10000, which RFC 3339 cannot represent.
const TOO_LATE: i64 = 253_402_300_800;

/// A stored field.
struct Field<'a> {
    stored: Stored<'a>,
    /// Whether the previous field had the same number.
    is_repeated: bool,
}

/// Calls `take` with the number of each field in a message. Returns `None` if the message is damaged, its fields are not
/// sorted, or `take` returns `None`.
#[inline]
fn each<'a>(
    mut message: Reader<'a>,
    mut take: impl FnMut(u32, Field<'a>) -> Option<()>,
) -> Option<()> {
    let mut before = 0;
    while !message.bytes().is_empty() {
        let field = message.next_usual()?;
        if field.number < before {
            return None;
        }
        let is_repeated = field.number == before;
        before = field.number;
        take(field.number, Field { stored: field.stored, is_repeated })?;
    }
    Some(())
}

impl<'a> Field<'a> {
    /// Returns the value of a field that is not a list.
    fn only(self) -> Option<Stored<'a>> {
        (!self.is_repeated).then_some(self.stored)
    }

    fn message(self) -> Option<Reader<'a>> {
        message(self.only()?)
    }

    fn text(self) -> Option<&'a str> {
        // Most texts of a status are one of these, and comparing is faster than validating.
        Some(match self.message()?.bytes() {
            b"" => "",
            b"True" => "True",
            b"Ready" => "Ready",
            b"Initialized" => "Initialized",
            b"PodScheduled" => "PodScheduled",
            b"ContainersReady" => "ContainersReady",
            other => std::str::from_utf8(other).ok()?,
        })
    }

    fn integer(self) -> Option<i64> {
        match self.only()? {
            Stored::Integer(number) => Some(number.cast_signed()),
            _ => None,
        }
    }

    fn stamp(self) -> Option<Stamp> {
        let mut stamp = Stamp::Unset;
        each(self.message()?, |number, field| {
            match (number, field.integer()?) {
                (1, seconds @ 0..TOO_LATE) => stamp = Stamp::At(Time::from_seconds(seconds)),
                // Kubernetes stores whole seconds.
                (2, 0) => {}
                _ => return None,
            }
            Some(())
        })?;
        Some(stamp)
    }

    /// Adds an item to a list.
    fn push<T>(self, list: &mut Vec<T>, read: fn(Reader<'a>) -> Option<T>) -> Option<()> {
        list.push(read(message(self.stored)?)?);
        Some(())
    }
}

fn message(stored: Stored<'_>) -> Option<Reader<'_>> {
    match stored {
        Stored::Bytes(message) => Some(message),
        _ => None,
    }
}

impl<'a> Pod<'a> {
    /// Reads a stored value. Returns `None` if it is not a pod in protobuf, or has anything unusual.
    pub(in super::super) fn stored(value: &'a [u8]) -> Option<Self> {
        // Most pods have five conditions.
        let mut pod = Self { conditions: Vec::with_capacity(8), ..Self::default() };
        let mut is_pod = false;
        value.strip_prefix(MAGIC)?;
        each(Reader::new(value, MAGIC.len()), |number, field| match number {
            1 => {
                let (mut version, mut kind) = ("", "");
                each(field.message()?, |number, field| {
                    match number {
                        1 => version = field.text()?,
                        2 => kind = field.text()?,
                        _ => return None,
                    }
                    Some(())
                })?;
                is_pod = (version, kind) == ("v1", "Pod");
                is_pod.then_some(())
            }
            2 => each(field.message()?, |number, field| match number {
                1 => pod.metadata(field.message()?),
                2 => pod.spec(field.message()?),
                3 => pod.status(field.message()?),
                _ => None,
            }),
            // The encoding and the content type, which are empty.
            3 | 4 => field.text()?.is_empty().then_some(()),
            _ => None,
        })?;
        is_pod.then_some(pod)
    }

    fn metadata(&mut self, metadata: Reader<'a>) -> Option<()> {
        each(metadata, |number, field| {
            match number {
                1 => self.name = field.text()?,
                3 => self.namespace = field.text()?,
                8 => self.created = field.stamp()?,
                9 => {
                    field.stamp()?;
                    self.is_deleted = true;
                }
                _ => {}
            }
            Some(())
        })
    }

    fn spec(&mut self, spec: Reader<'a>) -> Option<()> {
        each(spec, |number, field| {
            match number {
                2 => {
                    message(field.stored)?;
                    self.containers += 1;
                }
                10 => self.node = field.text()?,
                20 => field.push(&mut self.init_containers, InitContainer::stored)?,
                28 => field.push(&mut self.readiness_gates, first_text)?,
                _ => {}
            }
            Some(())
        })
    }

    fn status(&mut self, status: Reader<'a>) -> Option<()> {
        each(status, |number, field| {
            match number {
                1 => self.phase = field.text()?,
                2 => field.push(&mut self.conditions, Condition::stored)?,
                4 => self.reason = field.text()?,
                8 => field.push(&mut self.statuses, Status::stored)?,
                10 => field.push(&mut self.init_statuses, Status::stored)?,
                11 => self.nominated_node = field.text()?,
                12 if !field.is_repeated => self.ip = first_text(field.message()?)?,
                _ => {}
            }
            Some(())
        })
    }
}

/// Returns the text in field 1.
fn first_text(message: Reader<'_>) -> Option<&str> {
    let mut text = "";
    each(message, |number, field| {
        if number == 1 {
            text = field.text()?;
        }
        Some(())
    })?;
    Some(text)
}

impl<'a> InitContainer<'a> {
    fn stored(container: Reader<'a>) -> Option<Self> {
        let mut read = Self::default();
        each(container, |number, field| {
            match number {
                1 => read.name = field.text()?,
                24 => read.is_sidecar = field.text()? == "Always",
                _ => {}
            }
            Some(())
        })?;
        Some(read)
    }
}

impl<'a> Condition<'a> {
    fn stored(condition: Reader<'a>) -> Option<Self> {
        let mut read = Self::default();
        each(condition, |number, field| {
            match number {
                1 => read.kind = field.text()?,
                2 => read.status = field.text()?,
                5 => read.reason = field.text()?,
                _ => {}
            }
            Some(())
        })?;
        Some(read)
    }
}

impl<'a> Status<'a> {
    fn stored(status: Reader<'a>) -> Option<Self> {
        let mut read = Self::default();
        each(status, |number, field| {
            match number {
                1 => read.name = field.text()?,
                2 => read.state = State::stored(field.message()?)?,
                3 => {
                    let last = State::stored(field.message()?)?;
                    read.last_end = last.end.map_or(Stamp::Unset, |end| end.finished);
                }
                4 => read.is_ready = field.integer()? != 0,
                5 => read.restarts = field.integer()?,
                9 => read.is_started = field.integer()? != 0,
                _ => {}
            }
            Some(())
        })?;
        Some(read)
    }
}

impl<'a> State<'a> {
    fn stored(state: Reader<'a>) -> Option<Self> {
        let mut read = Self::default();
        each(state, |number, field| {
            match number {
                1 => read.waiting = first_text(field.message()?)?,
                2 => {
                    field.message()?;
                    read.is_running = true;
                }
                3 => read.end = Some(End::stored(field.message()?)?),
                _ => {}
            }
            Some(())
        })?;
        Some(read)
    }
}

impl<'a> End<'a> {
    fn stored(end: Reader<'a>) -> Option<Self> {
        let mut read = Self::default();
        each(end, |number, field| {
            match number {
                1 => read.exit_code = field.integer()?,
                2 => read.signal = field.integer()?,
                3 => read.reason = field.text()?,
                6 => read.finished = field.stamp()?,
                _ => {}
            }
            Some(())
        })?;
        Some(read)
    }
}
