"""Client for version 2 of the remote memory protocol. See docs/reference/memory-protocol.md."""

from __future__ import annotations

import hashlib
import math
import os
import socket
import ssl
import struct
import time
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Iterable, Iterator, Optional, Sequence, Union

from ._api import Api, MusterError, is_readable, tls_context_for
from ._sockets import dial, is_timeout, set_keepalive

_HEADER = struct.Struct(">IBBHQII")
_MAGIC = 0xE7E7E7E7
_VERSION = 2
_PAYLOAD_BYTES_MAX = 16 << 20
#: A write's payload starts with an 8-byte offset.
_CHUNK_BYTES = _PAYLOAD_BYTES_MAX - 8
_BATCH_BYTES_MAX = 64 << 10

_AUTH, _ALLOC, _FREE, _REALLOC, _GRANT, _LIST = 0x0F, 0x10, 0x11, 0x12, 0x13, 0x14
_WRITE, _READ, _CAS, _ADD, _STAT, _BATCH = 0x20, 0x21, 0x22, 0x23, 0x24, 0x25
_OK, _ERROR = 0xF0, 0xFF
#: Commands that are safe to retry.
_IDEMPOTENT = frozenset({_FREE, _REALLOC, _GRANT, _LIST, _WRITE, _READ, _STAT})

_ERROR_NAMES = {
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
#: The mask of the read, write and owner bits, and the flags that share their byte.
_RIGHTS, _PERSISTENT, _REPLICATED, _DEGRADED = 7, 8, 16, 32

#: Circuit breaker: after this many consecutive failures, calls fail fast for 1 s, doubling each time.
_FAILURES_MAX = 3
_BACKOFF_SECONDS_MAX = 30.0


class RemoteMemoryError(MusterError):
    """An error from a memory server. ``number`` is the protocol code (-4) and ``code`` its name (``OVERFLOW``)."""

    def __init__(self, number: int, text: str) -> None:
        super().__init__(_ERROR_NAMES.get(number, str(number)), text)
        self.number = number

    def __reduce__(self) -> Any:
        return RemoteMemoryError, (self.number, self.message)


@dataclass(frozen=True)
class Region:
    """A region's metadata. ``seconds`` is the remaining lease time, or 0 if the lease is not time-based."""

    handle: int
    size: int
    lease: str
    seconds: int
    rights: int
    label: str
    persistent: bool
    #: The desired number of replicas, and the number that currently hold all of the data.
    replicas: int = 1
    replicas_in_sync: int = 1


@dataclass(frozen=True)
class MemoryNode:
    """An online node that lends memory. ``cpus`` and ``gpus`` are what it offers to tasks."""

    name: str
    id: str
    lent_bytes: int
    free_bytes: int
    cpus: float
    gpus: int
    trusted: bool


class _Server:
    """One memory server's idle connections and circuit breaker."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.address = address
        self.idle: list[_Connection] = []
        #: Connections that are no longer used, but whose closing would free regions.
        self.retired: list[_Connection] = []
        self._failures = 0
        self._failed_at = 0.0
        self._retry_at = 0.0

    @property
    def backoff_seconds(self) -> float:
        """Seconds until the circuit breaker allows another attempt. Zero or negative if it allows one now."""
        return self._retry_at - time.monotonic()

    def retire_idle(self) -> None:
        """Empties the pool. After a change of address, all its connections are dead, and each would delay a request."""
        with suppress(IndexError):
            while True:
                connection = self.idle.pop()
                if connection.holds_regions:
                    self.retired.append(connection)
                else:
                    connection.close()

    def record_success(self) -> None:
        self._failures = 0

    def record_failure(self, started: float) -> None:
        if started < self._failed_at:
            # Concurrent attempts count as one failure.
            return
        self._failed_at = time.monotonic()
        self._failures += 1
        if self._failures >= _FAILURES_MAX:
            pause = 2.0 ** min(9, self._failures - _FAILURES_MAX)
            self._retry_at = self._failed_at + min(_BACKOFF_SECONDS_MAX, pause)


def _dial_tls(address: tuple[str, int], access: dict[str, Any], timeout: float, pin: Optional[str]) -> ssl.SSLSocket:
    """Accepts the certificate with the hash ``pin``, or one that the CA has issued for the node's memory server."""
    context = tls_context_for(access["ca_pem"])
    if pin is not None:
        context.verify_mode = ssl.CERT_NONE
    with dial(address, timeout) as plain:
        secure = context.wrap_socket(plain)
    subject: Any = (secure.getpeercert() or {}).get("subject", ())
    is_node = (("commonName", access["node_id"]),) in subject and (("organizationalUnitName", "memory"),) in subject
    if is_node or hashlib.sha256(secure.getpeercert(True) or b"").hexdigest() == pin:
        return secure
    secure.close()
    if pin is None:
        raise ssl.SSLError("the memory server presented an unexpected certificate")
    # The node may have renewed its certificate. The ssl module consults the CA only during a handshake.
    return _dial_tls(address, access, timeout, None)


class Channel:
    """Exchanges frames over a connected socket. Not thread-safe."""

    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected
        self._count = 0

    def request(self, command: int, handle: int, *parts: Union[bytes, memoryview]) -> tuple[int, bytearray]:
        """Sends a request and returns the handle and payload of the response."""
        size = sum(map(len, parts))
        self._count = (self._count + 1) & 0xFFFFFFFF
        head = _HEADER.pack(_MAGIC, _VERSION, command, 0, handle, size, self._count)
        # An idle connection sends no probes, so that its regions survive a short outage of the network.
        set_keepalive(self._socket, True)
        if size < 65536:
            self._socket.sendall(b"".join((head, *parts)))
        else:
            for part in (head, *parts):
                self._socket.sendall(part)
        magic, _, response, _, response_handle, length, number = _HEADER.unpack(self._read(_HEADER.size))
        if magic != _MAGIC or length > _PAYLOAD_BYTES_MAX or number != self._count:
            raise ConnectionError("malformed response")
        payload = self._read(length)
        set_keepalive(self._socket, False)
        if response == _ERROR:
            raise _decode_error(payload)
        return response_handle, payload

    def _read(self, length: int) -> bytearray:
        content = bytearray(length)
        view = memoryview(content)
        while len(view) > 0:
            count = self._socket.recv_into(view)
            if count == 0:
                raise ConnectionError("connection lost")
            view = view[count:]
        return content

    def close(self) -> None:
        self._socket.close()

    @property
    def is_closed(self) -> bool:
        return is_readable(self._socket)


class _Connection(Channel):
    """An authenticated TLS connection to a memory server."""

    def __init__(self, server: _Server, access: dict[str, Any], timeout: float) -> None:
        self.server = server
        #: Whether a region without a lease may depend on this connection.
        self.holds_regions = False
        secure = _dial_tls(server.address, access, timeout, access.get("certificate_sha256"))
        try:
            super().__init__(secure)
            self.request(_AUTH, 0, access["ticket"].encode())
        except BaseException:
            secure.close()
            raise


class Memory:
    """Accesses regions on any node. The connection pool grows to the peak number of concurrent calls."""

    def __init__(self, api: Api, timeout: float) -> None:
        self._api = api
        self._timeout = timeout
        self._servers: dict[tuple[str, int], _Server] = {}
        self._addresses: dict[int, tuple[str, int]] = {}
        self._pid = os.getpid()

    def close(self) -> None:
        for server in self._servers.values():
            server.retire_idle()
            while server.retired:
                server.retired.pop().close()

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
        allow_untrusted: bool = False,
    ) -> int:
        # The node validates the replica count.
        copies = min(replicas, 255) if replicas > 1 else 0
        lease = _pack(">QIB?Bx", size, *_lease(seconds, keep), persist, copies)
        untrusted = (allow_untrusted and replicas <= 1) or None
        query = _without_none(size_bytes=size, node=node, gpu=gpu or None, allow_untrusted=untrusted)
        connection = self._open({**query, "replicas": 2} if replicas == 2 else query)
        connection.holds_regions |= seconds is None and not keep
        handle, _ = self._exchange(connection, _ALLOC, 0, lease, label.encode())
        self._addresses[handle] = connection.server.address
        return handle

    def resize(self, handle: int, size: int, seconds: Optional[float], keep: Optional[bool]) -> None:
        is_same = seconds is None and keep is None
        lease = (0, _KEEP_LEASE) if is_same else _lease(seconds, bool(keep))
        self._request(_REALLOC, handle, _pack(">QIB3x", size, *lease))

    def free(self, handle: int) -> None:
        self._request(_FREE, handle)
        self._addresses.pop(handle, None)

    def write(self, handle: int, data: Union[bytes, bytearray, memoryview], offset: int) -> None:
        view = memoryview(data).cast("B")
        for start in range(0, max(1, len(view)), _CHUNK_BYTES):
            self._request(_WRITE, handle, _pack(">Q", offset + start), view[start : start + _CHUNK_BYTES])

    def read(self, handle: int, length: int, offset: int) -> bytes:
        chunks = []
        for start in range(0, max(1, length), _PAYLOAD_BYTES_MAX):
            count = min(_PAYLOAD_BYTES_MAX, length - start)
            chunks.append(self._request(_READ, handle, _pack(">QI", offset + start, count)))
        return b"".join(chunks)

    def swap(self, handle: int, offset: int, expected: int, new: int) -> int:
        return int.from_bytes(self._request(_CAS, handle, _pack(">QQQ", offset, expected, new)), "big")

    def add(self, handle: int, offset: int, number: int) -> int:
        return int.from_bytes(self._request(_ADD, handle, _pack(">QQ", offset, number % (1 << 64))), "big")

    def batch(self, handle: int, operations: Iterable[Sequence[Any]]) -> list[Union[bytes, int, None]]:
        requests = [_encode_operation(*operation) for operation in operations]
        frames = b"".join(
            _pack(_HEADER.format, _MAGIC, _VERSION, command, 0, handle, len(payload), 0) + payload
            for command, payload in requests
        )
        if len(frames) > _BATCH_BYTES_MAX:
            details = f"its requests have {len(frames)} bytes, and the limit is {_BATCH_BYTES_MAX}"
            raise MusterError("INVALID_ARGUMENT", "the batch is too large", details, "split it into several batches")
        responses = bytes(self._request(_BATCH, handle, frames))
        results: list[Union[bytes, int, None]] = []
        end = 0
        for command, _ in requests:
            _, _, response, _, _, length, _ = _HEADER.unpack_from(responses, end)
            end += _HEADER.size + length
            payload = responses[end - length : end]
            if response == _ERROR:
                raise _decode_error(payload)
            results.append(None if command == _WRITE else payload if command == _READ else int.from_bytes(payload, "big"))
        return results

    def nodes(self) -> list[MemoryNode]:
        fields = ("node", "node_id", "lent_bytes", "free_bytes", "cpus", "gpus", "trusted")
        return [MemoryNode(*(node[name] for name in fields)) for node in self._api.json("GET", "/memory/nodes")]

    def grant(self, handle: int, grantee: str, rights: int) -> None:
        self._request(_GRANT, handle, bytes((rights,)), grantee.encode())

    def region(self, handle: int) -> Region:
        return next(_regions(self._request(_STAT, handle)))

    def _request(self, command: int, handle: int, *parts: Union[bytes, memoryview]) -> bytearray:
        if not hasattr(handle, "__index__"):
            suggestion = "convert a handle printed by `muster mem` with int(text, 16)"
            raise MusterError("INVALID_ARGUMENT", "the handle must be an integer", repr(handle), suggestion)
        connection = self._connection_for(handle)
        try:
            return self._exchange(connection, command, handle, *parts)[1]
        except MusterError as error:
            # Retry only after a lost connection. A retry after a timeout would double the wait.
            if error.code != "NETWORK":
                raise
            # The region may have failed over to another node.
            self._addresses.pop(handle, None)
            if command not in _IDEMPOTENT:
                raise
        try:
            return self._exchange(self._connection_for(handle), command, handle, *parts)[1]
        except RemoteMemoryError as error:
            # The first attempt succeeded.
            if command == _FREE and error.code == "NOTFOUND":
                return bytearray()
            raise

    def _exchange(
        self, connection: _Connection, command: int, handle: int, *parts: Union[bytes, memoryview]
    ) -> tuple[int, bytearray]:
        idle = connection.server.idle
        # A resize can replace a lease.
        connection.holds_regions |= command == _REALLOC
        try:
            response = connection.request(command, handle, *parts)
        except RemoteMemoryError:
            idle.append(connection)
            raise
        except BaseException as error:
            # The response is still pending, even after a KeyboardInterrupt, so the connection cannot be reused.
            connection.close()
            if not isinstance(error, OSError):
                raise
            connection.server.retire_idle()
            advice = "try again" if command in _IDEMPOTENT else "it may have succeeded; check before retrying"
            raise _network_error(error, advice) from error
        idle.append(connection)
        return response

    def _connection_for(self, handle: int) -> _Connection:
        pooled = self._idle(self._addresses.get(handle))
        if pooled is None:
            pooled = self._open({"handle": f"{handle:016x}"})
            self._addresses[handle] = pooled.server.address
        return pooled

    def _idle(self, address: Optional[tuple[str, int]]) -> Optional[_Connection]:
        if self._pid != os.getpid():
            # After a fork, the child must not use the connections that it inherited.
            self._servers = {}
            self._pid = os.getpid()
        server = self._servers.get(address) if address else None
        while server is not None and server.backoff_seconds <= 0:
            try:
                connection = server.idle.pop()
            except IndexError:
                break
            if not connection.is_closed:
                return connection
            connection.close()
        return None

    def _open(self, query: dict[str, Any]) -> _Connection:
        access = self._api.json("POST", "/memory/access", query)
        address = (access["host"], access["port"])
        server = self._servers.setdefault(address, _Server(address))
        if server.backoff_seconds > 0:
            suggestion = f"retry in {server.backoff_seconds:.0f} s"
            details = f"{address[0]}:{address[1]}"
            raise MusterError("NETWORK", "the memory server is not responding", details, suggestion)
        pooled = self._idle(address)
        if pooled is not None:
            return pooled
        started = time.monotonic()
        try:
            connection = self._connect(server, access)
        except OSError as error:
            server.record_failure(started)
            raise _network_error(error, f"check that {address[0]}:{address[1]} is reachable") from error
        server.record_success()
        return connection

    def _connect(self, server: _Server, access: dict[str, Any]) -> _Connection:
        try:
            return _Connection(server, access, self._timeout)
        except OSError as error:
            if is_timeout(error):
                raise
            # No request has been sent yet, so a retry is always safe.
            return _Connection(server, access, self._timeout)


def _pack(form: str, *numbers: int) -> bytes:
    try:
        return struct.pack(form, *numbers)
    except struct.error as error:
        suggestion = "sizes, offsets and values must be non-negative integers"
        raise MusterError("INVALID_ARGUMENT", "invalid numeric argument", str(error), suggestion) from None


def _encode_operation(kind: str, *arguments: Any) -> tuple[int, bytes]:
    """Returns the command and the payload for one operation of a batch."""
    if kind == "write" and len(arguments) == 2:
        return _WRITE, _pack(">Q", arguments[0]) + memoryview(arguments[1]).tobytes()
    if kind == "read":
        return _READ, _pack(">QI", *arguments)
    if kind == "add" and len(arguments) == 2:
        return _ADD, _pack(">QQ", arguments[0], arguments[1] % (1 << 64))
    if kind == "cas":
        return _CAS, _pack(">QQQ", *arguments)
    suggestion = 'use ("read", offset, length), ("write", offset, data), ("add", offset, n) or ("cas", offset, old, new)'
    raise MusterError("INVALID_ARGUMENT", "invalid batch operation", repr(kind), suggestion)


def _decode_error(payload: Union[bytes, bytearray]) -> RemoteMemoryError:
    code, text_bytes = struct.unpack_from(">iH", payload)
    return RemoteMemoryError(code, payload[6 : 6 + text_bytes].decode("utf-8", "replace"))


def _lease(seconds: Optional[float], keep: bool) -> tuple[int, int]:
    if seconds is not None:
        # The node rejects a zero duration with its own error message.
        return min(max(0, math.ceil(seconds)), 0xFFFFFFFF), 1
    return 0, 2 if keep else 0


def _without_none(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _network_error(error: OSError, suggestion: str) -> MusterError:
    if is_timeout(error):
        return MusterError("TIMEOUT", "the memory server is not responding", str(error), suggestion)
    return MusterError("NETWORK", "the memory server cannot be reached", str(error), suggestion)


def _regions(payload: Union[bytes, bytearray]) -> Iterator[Region]:
    head = struct.Struct(">QQIBBB")
    at = 0
    while at < len(payload):
        handle, size, seconds, lease, rights, label_bytes = head.unpack_from(payload, at)
        at += head.size
        label = payload[at : at + label_bytes].decode("utf-8", "replace")
        at += label_bytes
        lease_name = _LEASES[lease] if lease < 3 else str(lease)
        replicas = 2 if rights & _REPLICATED else 1
        in_sync = 1 if rights & _DEGRADED else replicas
        persistent = rights & _PERSISTENT != 0
        yield Region(handle, size, lease_name, seconds, rights & _RIGHTS, label, persistent, replicas, in_sync)
