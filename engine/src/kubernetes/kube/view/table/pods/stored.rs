//! Reads the fields of a pod from protobuf, without decoding the others.
//!
//! The numbers of the fields are those of `types.txt`. Anything unusual, such as a field that is
//! stored twice, is left to the decoder for JSON, which knows how to show it. So both always give
//! the same row.

use super::{
    super::super::age::Stamp,
    Pod,
    fields::{Condition, ContainerState, ContainerStatus, InitContainer, Termination},
    usual::{MAGIC, each},
};

impl<'a> Pod<'a> {
    /// Reads a stored value. Returns `None` if it is not a pod in protobuf, or has anything
    /// unusual.
    pub(in crate::kubernetes::kube::view::table) fn stored(value: &'a [u8]) -> Option<Self> {
        // Most pods have five conditions.
        let mut pod = Self { conditions: Vec::with_capacity(8), ..Self::default() };
        let mut is_pod = false;
        each!(value.strip_prefix(MAGIC)?, 4, |number, field| match number {
            1 => {
                let (mut version, mut kind) = (None, None);
                each!(field.message()?, 2, |number, field| {
                    match number {
                        1 => version = Some(field.message()?),
                        2 => kind = Some(field.message()?),
                        _ => return None,
                    }
                    Some(())
                })?;
                is_pod = version == Some(b"v1") && kind == Some(b"Pod");
                is_pod.then_some(())
            }
            2 => each!(field.message()?, 3, |number, field| match number {
                1 => pod.metadata(field.message()?),
                2 => pod.spec(field.message()?),
                3 => pod.status(field.message()?),
                _ => None,
            }),
            // The encoding and the content type, which are empty.
            3 | 4 => field.message()?.is_empty().then_some(()),
            _ => None,
        })?;
        is_pod.then_some(pod)
    }

    /// Reads `name`, `namespace`, `creationTimestamp` and `deletionTimestamp` from an `ObjectMeta`.
    fn metadata(&mut self, metadata: &'a [u8]) -> Option<()> {
        each!(metadata, 17, move |number, field| {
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

    /// Reads the containers, the node and the readiness gates from a `PodSpec`.
    fn spec(&mut self, spec: &'a [u8]) -> Option<()> {
        each!(spec, 31, move |number, field| {
            match number {
                2 => {
                    field.bytes?;
                    self.containers += 1;
                }
                10 => self.node = field.text()?,
                20 => field.push(&mut self.init_containers, InitContainer::read)?,
                28 => field.push(&mut self.readiness_gates, first_text)?,
                _ => {}
            }
            Some(())
        })
    }

    /// Reads the fields of a `PodStatus`. Of the pod's addresses, it keeps only the first.
    fn status(&mut self, status: &'a [u8]) -> Option<()> {
        each!(status, 18, move |number, field| {
            match number {
                1 => self.phase = field.text()?,
                2 => field.push(&mut self.conditions, Condition::read)?,
                4 => self.reason = field.text()?,
                8 => field.push(&mut self.statuses, ContainerStatus::read)?,
                10 => field.push(&mut self.init_statuses, ContainerStatus::read)?,
                11 => self.nominated_node = field.text()?,
                12 if !field.is_repeated => first_text(&mut self.ip, field.message()?)?,
                _ => {}
            }
            Some(())
        })
    }
}

/// Reads the text in field 1.
fn first_text<'a>(text: &mut &'a str, message: &'a [u8]) -> Option<()> {
    each!(message, 1, move |number, field| {
        if number == 1 {
            *text = field.text()?;
        }
        Some(())
    })
}

impl<'a> InitContainer<'a> {
    fn read(&mut self, container: &'a [u8]) -> Option<()> {
        each!(container, 0, move |number, field| {
            match number {
                1 => self.name = field.text()?,
                24 => self.is_sidecar = field.text()? == "Always",
                _ => {}
            }
            Some(())
        })
    }
}

impl<'a> Condition<'a> {
    fn read(&mut self, condition: &'a [u8]) -> Option<()> {
        each!(condition, 7, move |number, field| {
            match number {
                1 => self.kind = field.text()?,
                2 => self.status = field.text()?,
                5 => self.reason = field.text()?,
                _ => {}
            }
            Some(())
        })
    }
}

impl<'a> ContainerStatus<'a> {
    fn read(&mut self, status: &'a [u8]) -> Option<()> {
        each!(status, 14, move |number, field| {
            match number {
                1 => self.name = field.text()?,
                2 => self.state.read(field.message()?)?,
                3 => {
                    let mut last = ContainerState::default();
                    last.read(field.message()?)?;
                    self.last_end =
                        last.termination.map_or(Stamp::Unset, |termination| termination.finished);
                }
                4 => self.is_ready = field.integer()? != 0,
                5 => self.restarts = field.integer()?,
                9 => self.is_started = field.integer()? != 0,
                _ => {}
            }
            Some(())
        })
    }
}

impl<'a> ContainerState<'a> {
    fn read(&mut self, state: &'a [u8]) -> Option<()> {
        each!(state, 3, move |number, field| {
            match number {
                1 => first_text(&mut self.waiting_reason, field.message()?)?,
                2 => {
                    field.message()?;
                    self.is_running = true;
                }
                3 => self.termination.get_or_insert_default().read(field.message()?)?,
                _ => {}
            }
            Some(())
        })
    }
}

impl<'a> Termination<'a> {
    fn read(&mut self, termination: &'a [u8]) -> Option<()> {
        each!(termination, 0, move |number, field| {
            match number {
                1 => self.exit_code = field.integer()?,
                2 => self.signal = field.integer()?,
                3 => self.reason = field.text()?,
                6 => self.finished = field.stamp()?,
                _ => {}
            }
            Some(())
        })
    }
}
