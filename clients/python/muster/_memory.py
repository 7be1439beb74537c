"""Remote memory: frames of version 2, see docs/guides/remote-memory.md."""

from __future__ import annotations

import math
import os
import socket
import struct
import time
from dataclasses import dataclass
from typing import Any, Iterator, Optional, Union

from ._api import Api, MusterError, is_readable, trusting

_HEADER = struct.Struct(">IBBHQII")
_MAGIC = 0xE7E7E7E7
_VERSION = 2
_PAYLOAD_BYTES_MAX = 16 << 20
#: A write carries its offset in front of the data.
_PIECE_BYTES = _PAYLOAD_BYTES_MAX - 8

_AUTH, _ALLOC, _FREE, _REALLOC, _GRANT, _LIST = 0x0F, 0x10, 0x11, 0x12, 0x13, 0x14
_WRITE, _READ, _CAS, _ADD, _STAT = 0x20, 0x21, 0x22, 0x23, 0x24
_OK, _ERROR = 0xF0, 0xFF
#: Done twice, they are as done once.
_REPEATABLE = frozenset({_FREE, _REALLOC, _GRANT, _LIST, _WRITE, _READ, _STAT})

_NAMES = {
    -1: "NOMEM",
    -2: "INVALID",
    -3: "CORRUPT",
    -4: "OVERFLOW",
    -5: "NETWORK",
    -6: "TIMEOUT",
    -7: "NOTFOUND",
    -8: "DENIED",
    -9: "QUOTA",
    -10: "BUSY",
}
_LEASES = ("connection", "time", "until_freed")
_KEEP_LEASE = 255
#: Read, write, own; and what is said beside them.
_RIGHTS, _PERSISTENT, _REPLICATED, _ALONE = 7, 8, 16, 32

_CONNECT_SECONDS = 10.0
#: After so many failures in a row a machine is left alone: for a second, then twice as long each time.
_FAILURES_MAX = 3
_SHUT_SECONDS_MAX = 30.0


class RemoteMemoryError(MusterError):
    """What a memory server refused. ``number`` is its code, e.g. -4; ``code`` its name, ``OVERFLOW``."""

    def __init__(self, number: int, text: str) -> None:
        super().__init__(_NAMES.get(number, str(number)), text)
        self.number = number

    def __reduce__(self) -> Any:
        return RemoteMemoryError, (self.number, self.message)


@dataclass(frozen=True)
class Region:
    """What is known of a region. ``seconds`` until its lease ends, 0 where no time ends it."""

    handle: int
    size: int
    lease: str
    seconds: int
    rights: int
    label: str
    persistent: bool
    #: Machines that are to have it, and those that have all of it now.
    replicas: int = 1
    replicas_in_sync: int = 1


class _Machine:
    """A memory server: its connections that nobody uses just now, and whether it is worth asking."""

    def __init__(self, place: tuple[str, int]) -> None:
        self.place = place
        self.idle: list[_Connection] = []
        self._failures = 0
        self._failed_at = 0.0
        self._shut_until = 0.0

    @property
    def shut_seconds(self) -> float:
        """So long nobody asks it, because it does not answer."""
        return self._shut_until - time.monotonic()

    def worked(self) -> None:
        self._failures = 0

    def failed(self, begun: float) -> None:
        if begun < self._failed_at:
            # Many who try at once are one failure.
            return
        self._failed_at = time.monotonic()
        self._failures += 1
        if self._failures >= _FAILURES_MAX:
            pause = 2.0 ** min(9, self._failures - _FAILURES_MAX)
            self._shut_until = self._failed_at + min(_SHUT_SECONDS_MAX, pause)


class _Connection:
    """One connection to a memory server, for one thread at a time."""

    def __init__(self, machine: _Machine, access: dict[str, Any], timeout: float) -> None:
        self.machine = machine
        self._count = 0
        plain = socket.create_connection(machine.place, min(timeout, _CONNECT_SECONDS))
        try:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._socket = trusting(access["ca_pem"]).wrap_socket(plain)
            self._socket.settimeout(timeout)
            self.ask(_AUTH, 0, access["ticket"].encode())
        except BaseException:
            plain.close()
            raise

    def ask(self, command: int, handle: int, *parts: Union[bytes, memoryview]) -> tuple[int, bytearray]:
        """The handle and the payload of the answer."""
        size = sum(map(len, parts))
        self._count = (self._count + 1) & 0xFFFFFFFF
        head = _HEADER.pack(_MAGIC, _VERSION, command, 0, handle, size, self._count)
        if size < 65536:
            self._socket.sendall(b"".join((head, *parts)))
        else:
            for part in (head, *parts):
                self._socket.sendall(part)
        magic, _, answer, _, answered, length, number = _HEADER.unpack(self._read(_HEADER.size))
        if magic != _MAGIC or length > _PAYLOAD_BYTES_MAX or number != self._count:
            raise ConnectionError("the answer makes no sense")
        payload = self._read(length)
        if answer == _ERROR:
            code, text_bytes = struct.unpack_from(">iH", payload)
            raise RemoteMemoryError(code, payload[6 : 6 + text_bytes].decode("utf-8", "replace"))
        return answered, payload

    def _read(self, length: int) -> bytearray:
        content = bytearray(length)
        view = memoryview(content)
        while len(view) > 0:
            count = self._socket.recv_into(view)
            if count == 0:
                raise ConnectionError("the connection was cut")
            view = view[count:]
        return content

    def close(self) -> None:
        self._socket.close()

    @property
    def is_cut(self) -> bool:
        return is_readable(self._socket)


class Memory:
    """Regions on any machine of the cluster. Connections are kept: as many as threads have asked at once."""

    def __init__(self, api: Api, timeout: float) -> None:
        self._api = api
        self._timeout = timeout
        self._machines: dict[tuple[str, int], _Machine] = {}
        self._homes: dict[int, tuple[str, int]] = {}
        self._process = os.getpid()

    def close(self) -> None:
        for machine in self._machines.values():
            while machine.idle:
                machine.idle.pop().close()

    def allocate(
        self,
        size: int,
        seconds: Optional[float],
        keep: bool,
        persist: bool,
        gpu: bool,
        replicas: int,
        label: str,
        node: Optional[str],
    ) -> int:
        # Whether so many can be had, the node says.
        copies = min(replicas, 255) if replicas > 1 else 0
        lease = _pack(">QIB?Bx", size, *_lease(seconds, keep), persist, copies)
        connection = self._open(_given(size_bytes=size, node=node, gpu=gpu or None))
        handle, _ = self._exchange(connection, _ALLOC, 0, lease, label.encode())
        self._homes[handle] = connection.machine.place
        return handle

    def resize(self, handle: int, size: int, seconds: Optional[float], keep: Optional[bool]) -> None:
        is_same = seconds is None and keep is None
        lease = (0, _KEEP_LEASE) if is_same else _lease(seconds, bool(keep))
        self._ask(_REALLOC, handle, _pack(">QIB3x", size, *lease))

    def free(self, handle: int) -> None:
        self._ask(_FREE, handle)
        self._homes.pop(handle, None)

    def write(self, handle: int, data: Union[bytes, bytearray, memoryview], offset: int) -> None:
        view = memoryview(data).cast("B")
        for start in range(0, max(1, len(view)), _PIECE_BYTES):
            self._ask(_WRITE, handle, _pack(">Q", offset + start), view[start : start + _PIECE_BYTES])

    def read(self, handle: int, length: int, offset: int) -> bytes:
        pieces = []
        for start in range(0, max(1, length), _PAYLOAD_BYTES_MAX):
            wanted = min(_PAYLOAD_BYTES_MAX, length - start)
            pieces.append(self._ask(_READ, handle, _pack(">QI", offset + start, wanted)))
        return b"".join(pieces)

    def swap(self, handle: int, offset: int, expected: int, new: int) -> int:
        return int.from_bytes(self._ask(_CAS, handle, _pack(">QQQ", offset, expected, new)), "big")

    def add(self, handle: int, offset: int, number: int) -> int:
        return int.from_bytes(self._ask(_ADD, handle, _pack(">QQ", offset, number % (1 << 64))), "big")

    def grant(self, handle: int, grantee: str, rights: int) -> None:
        self._ask(_GRANT, handle, bytes((rights,)), grantee.encode())

    def region(self, handle: int) -> Region:
        return next(_regions(self._ask(_STAT, handle)))

    def _ask(self, command: int, handle: int, *parts: Union[bytes, memoryview]) -> bytearray:
        if not hasattr(handle, "__index__"):
            suggestion = "of one that `muster mem` prints: int(text, 16)"
            raise MusterError("INVALID_ARGUMENT", "a handle is a number", repr(handle), suggestion)
        connection = self._of(handle)
        try:
            return self._exchange(connection, command, handle, *parts)[1]
        except MusterError as error:
            # Who has waited in vain is not to wait again.
            if error.code != "NETWORK":
                raise
            # Another machine may have it now.
            self._homes.pop(handle, None)
            if command not in _REPEATABLE:
                raise
        try:
            return self._exchange(self._of(handle), command, handle, *parts)[1]
        except RemoteMemoryError as error:
            # The first one was heard.
            if command == _FREE and error.code == "NOTFOUND":
                return bytearray()
            raise

    def _exchange(
        self, connection: _Connection, command: int, handle: int, *parts: Union[bytes, memoryview]
    ) -> tuple[int, bytearray]:
        idle = connection.machine.idle
        try:
            answer = connection.ask(command, handle, *parts)
        except RemoteMemoryError:
            idle.append(connection)
            raise
        except BaseException as error:
            # Also of a KeyboardInterrupt the answer is still to come.
            connection.close()
            if not isinstance(error, OSError):
                raise
            advice = "try again" if command in _REPEATABLE else "it may have happened: look before you do it again"
            raise _broken(error, advice) from error
        idle.append(connection)
        return answer

    def _of(self, handle: int) -> _Connection:
        known = self._idle(self._homes.get(handle))
        if known is None:
            known = self._open({"handle": f"{handle:016x}"})
            self._homes[handle] = known.machine.place
        return known

    def _idle(self, place: Optional[tuple[str, int]]) -> Optional[_Connection]:
        if self._process != os.getpid():
            # A child has its parent's connections, and must not talk on them.
            self._machines = {}
            self._process = os.getpid()
        machine = self._machines.get(place) if place else None
        while machine is not None and machine.shut_seconds <= 0:
            try:
                connection = machine.idle.pop()
            except IndexError:
                break
            if not connection.is_cut:
                return connection
            connection.close()
        return None

    def _open(self, wanted: dict[str, Any]) -> _Connection:
        access = self._api.json("POST", "/memory/access", wanted)
        place = (access["host"], access["port"])
        machine = self._machines.setdefault(place, _Machine(place))
        if machine.shut_seconds > 0:
            suggestion = f"it is tried again in {machine.shut_seconds:.0f} s"
            raise MusterError("NETWORK", "the memory server does not answer", f"{place[0]}:{place[1]}", suggestion)
        known = self._idle(place)
        if known is not None:
            return known
        begun = time.monotonic()
        try:
            made = self._connect(machine, access)
        except OSError as error:
            machine.failed(begun)
            raise _broken(error, f"can {place[0]}:{place[1]} be reached from here?") from error
        machine.worked()
        return made

    def _connect(self, machine: _Machine, access: dict[str, Any]) -> _Connection:
        try:
            return _Connection(machine, access, self._timeout)
        except socket.timeout:
            raise
        except OSError:
            # It was cut before anything was asked: to try again does no harm, whatever is asked next.
            return _Connection(machine, access, self._timeout)


def _pack(form: str, *numbers: int) -> bytes:
    try:
        return struct.pack(form, *numbers)
    except struct.error as error:
        suggestion = "sizes, offsets and values are whole numbers from 0 on"
        raise MusterError("INVALID_ARGUMENT", "a number is not possible here", str(error), suggestion) from None


def _lease(seconds: Optional[float], keep: bool) -> tuple[int, int]:
    if seconds is not None:
        # No time at all is refused by the node, with its reason.
        return min(max(0, math.ceil(seconds)), 0xFFFFFFFF), 1
    return 0, 2 if keep else 0


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _broken(error: OSError, suggestion: str) -> MusterError:
    if isinstance(error, socket.timeout):
        return MusterError("TIMEOUT", "the memory server does not answer", str(error), suggestion)
    return MusterError("NETWORK", "the memory server cannot be reached", str(error), suggestion)


def _regions(facts: Union[bytes, bytearray]) -> Iterator[Region]:
    head = struct.Struct(">QQIBBB")
    at = 0
    while at < len(facts):
        handle, size, seconds, lease, rights, label_bytes = head.unpack_from(facts, at)
        at += head.size
        label = facts[at : at + label_bytes].decode("utf-8", "replace")
        at += label_bytes
        ends = _LEASES[lease] if lease < 3 else str(lease)
        replicas = 2 if rights & _REPLICATED else 1
        now = 1 if rights & _ALONE else replicas
        yield Region(handle, size, ends, seconds, rights & _RIGHTS, label, rights & _PERSISTENT != 0, replicas, now)
