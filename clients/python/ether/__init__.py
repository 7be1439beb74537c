"""The Python API that the Ether project documents, on Muster's memory protocol. See docs/migrating/ether.md.

A connection to this machine needs no credentials. A connection to another machine uses TLS, and requires the
environment variables MUSTER_API_KEY and MUSTER_CA_FILE. All functions raise ``ether.Error`` on failure.
"""

from __future__ import annotations

import os
import re
import socket
import ssl
import threading
from hashlib import sha256
from typing import Union

from muster import MusterError as Error
from muster import RemoteMemoryError, _memory
from muster._api import tls_context_for
from muster._sockets import dial

__all__ = [
    "Connection",
    "Error",
    "cluster_connect",
    "connect",
    "disconnect",
    "ping",
    "rfree",
    "rmalloc",
    "rread",
    "rsize",
    "rwrite",
]

_PING = 0x01
#: The most that a node forwards in one request for a region on another node.
_CHUNK_BYTES = 1 << 20
_TIMEOUT_SECONDS = 60.0
#: A node's URI in its certificate, with the DER tag and length. A cluster uses the second form until it is upgraded.
_NODE_URI = re.compile(rb"\x86(?:\x2emuster://node/|\x2cmuster:node:)([0-9a-f]{32})")
#: The end of an ALLOC payload that lets the cluster select the node: the flag, any GPU and an empty selector.
_ANY_NODE = b"\x04\xff\xff\x00"


class Connection:
    """A thread-safe connection to one node. Its regions are freed when it closes."""

    def __init__(self, host: str, port: int, is_cluster: bool) -> None:
        self._is_cluster = is_cluster
        self._lock = threading.Lock()
        key = os.environ.get("MUSTER_API_KEY")
        try:
            connection = _dial(host, port, key)
            self._channel = _memory.Channel(connection)
        except OSError as error:
            raise _memory._network_error(error, f"check that a node lends memory at {host}:{port}") from error
        try:
            if key:
                self._request(_memory._AUTH, 0, _ticket(key.strip().encode(), connection))
        except Error:
            self._channel.close()
            raise

    def _request(self, command: int, handle: int, *parts: Union[bytes, memoryview]) -> tuple[int, bytearray]:
        # Validate the handle first, because an invalid argument must not close the connection.
        _memory._pack(">Q", handle)
        with self._lock:
            try:
                return self._channel.request(command, handle, *parts)
            except RemoteMemoryError:
                raise
            except BaseException as error:
                # The response is still pending, so the connection cannot be reused.
                self._channel.close()
                if not isinstance(error, OSError):
                    raise
                raise _memory._network_error(error, "connect again and allocate new regions") from error


def _ticket(key: bytes, connection: socket.socket) -> bytes:
    """Derives the ticket that a node gets in place of the key. See docs/reference/memory-protocol.md."""
    prefix, secret = key[:40], key[40:72]
    if not isinstance(connection, ssl.SSLSocket):
        return prefix + secret
    node = _NODE_URI.search(connection.getpeercert(binary_form=True) or b"")
    if node is None:
        raise Error("UNAUTHENTICATED", "the server is not a node", connection.getpeername()[0], "check the address")
    mask = sha256(sha256(secret).digest() + node[1]).digest()
    return prefix + node[1] + b"_" + bytes(a ^ b for a, b in zip(secret, mask)).hex().encode()


def _dial(host: str, port: int, key: str | None) -> socket.socket:
    address = socket.gethostbyname(host)
    context = None
    if not address.startswith("127."):
        ca_file = os.environ.get("MUSTER_CA_FILE")
        if not key or not ca_file:
            problem = "a connection to another machine requires MUSTER_API_KEY and MUSTER_CA_FILE"
            raise Error("UNAUTHENTICATED", problem, host, "get them with `muster keys create` and `muster ca show --pem`")
        with open(ca_file, encoding="ascii") as file:
            context = tls_context_for(file.read())
    plain = dial((address, port), _TIMEOUT_SECONDS)
    return plain if context is None else context.wrap_socket(plain)


def connect(host: str = "localhost", port: int = 9999) -> Connection:
    """Connects to one node. ``rmalloc`` uses that node while it has room, and then the others."""
    return Connection(host, port, False)


def cluster_connect(host: str = "localhost", port: int = 9999) -> Connection:
    """Connects to the cluster through any node. ``rmalloc`` then uses the node with the most free memory."""
    return Connection(host, port, True)


def disconnect(conn: Connection) -> None:
    """Closes the connection, which frees its regions."""
    conn._channel.close()


def ping(conn: Connection) -> None:
    """Checks that the node responds."""
    conn._request(_PING, 0)


def rmalloc(conn: Connection, size: int) -> int:
    """Allocates a zero-filled region of ``size`` bytes and returns its handle."""
    request = _memory._pack(">Q7x", size)
    if not conn._is_cluster:
        try:
            return conn._request(_memory._ALLOC, 0, request, b"\x00")[0]
        except RemoteMemoryError as error:
            if error.code not in ("NOMEM", "QUOTA"):
                raise
    return conn._request(_memory._ALLOC, 0, request, _ANY_NODE)[0]


def rfree(conn: Connection, ptr: int) -> None:
    """Frees a region and wipes its contents."""
    conn._request(_memory._FREE, ptr)


def rsize(conn: Connection, ptr: int) -> int:
    """Returns the size of a region in bytes."""
    if ptr == 0:
        raise Error("INVALID_ARGUMENT", "the handle must not be 0")
    return next(_memory._regions(conn._request(_memory._STAT, ptr)[1])).size


def rwrite(conn: Connection, ptr: int, data: Union[bytes, bytearray, memoryview]) -> None:
    """Writes ``data`` at the start of the region. If it does not fit, nothing is written."""
    view = memoryview(data).cast("B")
    # The last chunk goes first, because only that one can extend past the end.
    for start in reversed(range(0, max(1, len(view)), _CHUNK_BYTES)):
        conn._request(_memory._WRITE, ptr, _memory._pack(">Q", start), view[start : start + _CHUNK_BYTES])


def rread(conn: Connection, ptr: int, length: int) -> bytes:
    """Reads ``length`` bytes from the start of the region, or the whole region if it is smaller."""
    length = min(length, rsize(conn, ptr))
    return b"".join(
        conn._request(_memory._READ, ptr, _memory._pack(">QI", start, min(_CHUNK_BYTES, length - start)))[1]
        for start in range(0, max(1, length), _CHUNK_BYTES)
    )
