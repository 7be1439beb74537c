"""A byte stream to a task's port, relayed by the controller over a WebSocket or connected directly to the task's node."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import json
import os
import re
import selectors
import socket
import ssl
import struct
import time
from typing import Callable, Optional, Union

from ._sockets import allow_backpressure, dial, is_timeout

_CHUNK_BYTES = 256 << 10
#: Fits a frame's header together with a small response.
_HEADER_READ_BYTES = 4096
_MESSAGE_BYTES = 64 << 10
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
#: A node that does not accept a TCP connection within this time counts as unreachable.
_DIRECT_CONNECT_SECONDS = 1.0
_DIRECT_HANDSHAKE_SECONDS = 5.0
#: How long the client uses only the relay for a node that was unreachable.
_DIRECT_RETRY_SECONDS = 300.0
#: A direct stream responds to the relay's pings at this interval.
_KEEP_ALIVE_SECONDS = 1.0
#: For each unreachable host, the time of the next direct connection attempt.
_retry_at: dict[str, float] = {}
_CONTINUATION, _TEXT, _BINARY, _CLOSE, _PING, _PONG = 0, 1, 2, 8, 9, 10


class ReadTimeout(Exception):
    """No data arrived within the timeout. The connection may still be usable."""


class Stream:
    """A stream on an upgraded connection. Failures raise ConnectionError or another OSError."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket = connection
        #: Unparsed WebSocket bytes, and the payload bytes decoded from them.
        self._raw = bytearray()
        self._content = bytearray()
        self._frame_bytes_left = 0
        #: The frames that ``converse`` has yet to send.
        self._queued: Optional[bytearray] = None
        #: The node's offer of a direct connection, as JSON. It arrives before any data.
        self.offer: Optional[bytes] = None

    def send(self, *parts: Union[bytes, memoryview]) -> None:
        for part in parts:
            view = memoryview(part)
            for start in range(0, len(view), _CHUNK_BYTES):
                self._frame(_BINARY, view[start : start + _CHUNK_BYTES])

    def read(self, length: int, timeout: Optional[float] = None) -> bytearray:
        """Reads exactly ``length`` bytes. Raises ReadTimeout after ``timeout`` idle seconds; retrying is safe."""
        self._socket.settimeout(timeout)
        while len(self._content) < length:
            self._next()
        # Only the remainder is copied, which is short.
        taken, self._content = self._content, self._content[length:]
        del taken[length:]
        return taken

    def close(self) -> None:
        self._socket.close()

    def converse(self, data: bytes, last: bytes, timeout: Optional[float]) -> tuple[bytearray, bytes]:
        """Sends ``data`` and the text message ``last``. Returns the peer's data and its first JSON message.

        It reads while it sends, because the peer may stop reading until its output is taken.
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        allow_backpressure(self._socket)
        self._queued = queued = bytearray()
        for start in range(0, len(data), _MESSAGE_BYTES):
            self._frame(_BINARY, data[start : start + _MESSAGE_BYTES])
        self._frame(_TEXT, last)
        self._socket.setblocking(False)
        with selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            while self.offer is None:
                if deadline is not None and time.monotonic() > deadline:
                    raise ReadTimeout
                try:
                    self._next()
                    is_idle = False
                except _WOULD_BLOCK:
                    is_idle = True
                if is_idle:
                    selector.modify(self._socket, selectors.EVENT_READ | (selectors.EVENT_WRITE if queued else 0))
                    selector.select(None if deadline is None else deadline - time.monotonic())
                if queued:
                    # After a failure, the next read returns the peer's last message or reports the loss.
                    with contextlib.suppress(OSError):
                        del queued[: self._socket.send(queued[:_MESSAGE_BYTES])]
        return self._content, self.offer

    def _frame(self, kind: int, content: Union[bytes, memoryview]) -> None:
        size = len(content)
        head = bytearray((0x80 | kind,))
        if size < 126:
            head.append(0x80 | size)
        elif size < 1 << 16:
            head += struct.pack(">BH", 0x80 | 126, size)
        else:
            head += struct.pack(">BQ", 0x80 | 127, size)
        # An all-zero mask leaves the payload unchanged. Masking only protects proxies from browser scripts.
        head += bytes(4)
        if self._queued is not None:
            self._queued += head + content
            return
        self._socket.settimeout(60)
        self._socket.sendall(head + content if size < 65536 else head)
        if size >= 65536:
            self._socket.sendall(content)

    def _next(self) -> None:
        """Reads more of the current data frame, or else the start of the next frame."""
        if self._frame_bytes_left > 0:
            # Bytes that arrived together with the frame's header come first.
            chunk = self._take(self._frame_bytes_left) or self._receive(min(self._frame_bytes_left, _CHUNK_BYTES))
            self._content += chunk
            self._frame_bytes_left -= len(chunk)
            return
        head = self._peek(2)
        size, start = head[1] & 0x7F, 2
        if size == 126:
            (size,), start = struct.unpack(">H", self._peek(4)[2:]), 4
        elif size == 127:
            (size,), start = struct.unpack(">Q", self._peek(10)[2:]), 10
        kind = head[0] & 0x0F
        if kind in (_BINARY, _CONTINUATION):
            self._take(start)
            self._frame_bytes_left = size
            return
        content = self._peek(start + size)[start:]
        self._take(start + size)
        if kind == _PING:
            timeout = self._socket.gettimeout()
            self._frame(_PONG, bytes(content))
            self._socket.settimeout(timeout)
        elif kind == _TEXT and content.startswith(b"{"):
            self.offer = bytes(content)
        elif kind in (_TEXT, _CLOSE):
            raise ConnectionError(content.decode("utf-8", "replace") if kind == _TEXT else "stream closed")

    def _take(self, length: int) -> bytearray:
        taken = self._raw[:length]
        del self._raw[:length]
        return taken

    def _peek(self, length: int) -> bytearray:
        while len(self._raw) < length:
            self._raw += self._receive(_HEADER_READ_BYTES)
        return self._raw[:length]

    def _receive(self, bytes_max: int) -> bytes:
        try:
            chunk = self._socket.recv(bytes_max)
        except OSError as error:
            raise ReadTimeout if is_timeout(error) else error from None
        if not chunk:
            raise ConnectionError("connection lost")
        return chunk


class DirectStream:
    """Like ``Stream``, but over TLS to the node. The node closes it when the relayed stream that it belongs to closes.

    It allocates memory before the data arrives, so it must lead to a trusted node.
    """

    def __init__(self, connection: socket.socket, relay: Stream) -> None:
        self._socket = connection
        self._relay = relay
        self._kept_alive_at = time.monotonic()
        #: The result of an unfinished ``read``, and its number of received bytes.
        self._content = bytearray()
        self._received = 0

    def send(self, *parts: Union[bytes, memoryview]) -> None:
        self._socket.settimeout(60)
        for part in parts:
            view = memoryview(part)
            for start in range(0, len(view), _CHUNK_BYTES):
                self._keep_alive()
                self._socket.sendall(view[start : start + _CHUNK_BYTES])

    def read(self, length: int, timeout: Optional[float] = None) -> bytearray:
        if len(self._content) != length:
            self._content, self._received = bytearray(length), 0
        self._socket.settimeout(timeout)
        with memoryview(self._content) as view:
            while self._received < length:
                self._keep_alive()
                try:
                    count = self._socket.recv_into(view[self._received :])
                except OSError as error:
                    raise ReadTimeout if is_timeout(error) else error from None
                if count == 0:
                    raise ConnectionError("connection lost")
                self._received += count
        content, self._content, self._received = self._content, bytearray(), 0
        return content

    def close(self) -> None:
        self._socket.close()
        self._relay.close()

    def _keep_alive(self) -> None:
        if time.monotonic() - self._kept_alive_at < _KEEP_ALIVE_SECONDS:
            return
        self._kept_alive_at = time.monotonic()
        # The end of the relayed stream is not an error, because a last response may still be arriving here.
        with contextlib.suppress(ReadTimeout, OSError):
            self._relay.read(1, 0.001)


def connect_directly(relay: Stream, greet: Callable[[DirectStream], None]) -> Optional[DirectStream]:
    """Accepts the offer of a trusted node. Returns None if there is no offer, or if connecting or ``greet`` fails."""
    if relay.offer is None:
        return None
    offer = json.loads(relay.offer)
    if time.monotonic() < _retry_at.get(offer["host"], float("-inf")):
        return None
    # The offer arrived over an authenticated connection, so its hash identifies the node.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with contextlib.ExitStack() as opened:
            address = (offer["host"], offer["port"])
            plain = opened.enter_context(dial(address, _DIRECT_CONNECT_SECONDS))
            plain.settimeout(_DIRECT_HANDSHAKE_SECONDS)
            secure = opened.enter_context(context.wrap_socket(plain))
            if hashlib.sha256(secure.getpeercert(True) or b"").hexdigest() != offer["certificate_sha256"]:
                raise ssl.SSLError("the node presented an unexpected certificate")
            secure.sendall(offer["ticket"].encode())
            direct = DirectStream(secure, relay)
            greet(direct)
            opened.pop_all()
    except (OSError, ReadTimeout):
        _retry_at[offer["host"]] = time.monotonic() + _DIRECT_RETRY_SECONDS
        return None
    return direct


def upgrade(connection: http.client.HTTPConnection, target: str, headers: dict[str, str]) -> tuple[int, bytes]:
    """Requests a WebSocket upgrade. Returns the status, and the response body if the status is not 101."""
    key = base64.b64encode(os.urandom(16)).decode()
    extra = {"connection": "Upgrade", "upgrade": "websocket", "sec-websocket-version": "13", "sec-websocket-key": key}
    connection.connect()
    lines = [f"GET {target} HTTP/1.1", f"host: {connection.host}"]
    lines += [f"{name}: {value}" for name, value in {**headers, **extra}.items()]
    connection.sock.sendall("\r\n".join((*lines, "", "")).encode())
    # Read one byte at a time, so that WebSocket data after the headers is not consumed.
    head = bytearray()
    while not head.endswith(b"\r\n\r\n") and len(head) < 65536:
        chunk = connection.sock.recv(1)
        if not chunk:
            raise ConnectionError("connection lost")
        head += chunk
    status = int(head.split(b" ", 2)[1])
    if status == 101:
        return status, b""
    length = re.search(rb"(?i)\r\ncontent-length: *(\d+)", head)
    body = bytearray()
    while length and len(body) < int(length[1]) and (chunk := connection.sock.recv(65536)):
        body += chunk
    return status, bytes(body)
