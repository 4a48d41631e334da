"""Reads and writes protobuf without a schema."""

from typing import Any

Fields = dict[int, Any]
LENGTH_DELIMITED = 2


def fields(message: bytes) -> Fields:
    """The last value of each field. Raises `IndexError` if a number is cut off."""
    at, found = 0, Fields()

    def number() -> int:
        nonlocal at
        value = shift = 0
        while True:
            value |= (message[at] & 127) << shift
            at, shift = at + 1, shift + 7
            if message[at - 1] < 128:
                return value

    while at < len(message):
        tag, value = number(), number()
        found[tag >> 3] = value
        if tag & 7 == LENGTH_DELIMITED:
            found[tag >> 3] = message[at : at + value]
            at += value
    return found


def varint(value: int) -> bytes:
    if value < 128:
        return bytes([value])
    return bytes([value & 127 | 128]) + varint(value >> 7)


def encode(message: Fields) -> bytes:
    """The reverse of `fields`, with the fields in the order of their numbers."""
    return b"".join(
        varint(number << 3 | LENGTH_DELIMITED) + varint(len(value)) + value
        if isinstance(value, bytes)
        else varint(number << 3) + varint(value)
        for number, value in sorted(message.items())
    )
