"""Opens TCP connections, and defines their timeouts. docs/guides/clients.md describes them for all clients.

The kernel detects a *silent* peer, whose machine has lost power or whose address has changed: it acknowledges neither
data nor keepalive probes. A *slow* peer does, so only the response timeout limits the wait for it.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Optional

CONNECT_SECONDS = 10.0
#: How long a client keeps waiting for work while the node or the controller is unreachable.
UNREACHABLE_SECONDS = 600.0
_IDLE_SECONDS, _PROBE_SECONDS, _PROBE_COUNT = 15, 5, 3
#: A connection fails when its peer has been silent for this long.
_SILENCE_SECONDS = _IDLE_SECONDS + _PROBE_COUNT * _PROBE_SECONDS


def dial(address: tuple[str, int], timeout: Optional[float]) -> socket.socket:
    """Returns a socket with this timeout. Connecting takes at most ``CONNECT_SECONDS``."""
    connection = socket.create_connection(address, min(timeout or CONNECT_SECONDS, CONNECT_SECONDS))
    connection.settimeout(timeout)
    _set_option(connection, "TCP_NODELAY", 1)
    # macOS has its own name for the idle time.
    _set_option(connection, "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE", _IDLE_SECONDS)
    _set_option(connection, "TCP_KEEPINTVL", _PROBE_SECONDS)
    _set_option(connection, "TCP_KEEPCNT", _PROBE_COUNT)
    # The kernel sends no probes while data is unacknowledged.
    _set_option(connection, "TCP_USER_TIMEOUT", 1000 * _SILENCE_SECONDS)
    set_keepalive(connection, True)
    return connection


def set_keepalive(connection: socket.socket, is_on: bool) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, is_on)


def allow_backpressure(connection: socket.socket) -> None:
    """Lets the peer stop reading for any time. Linux also applies TCP_USER_TIMEOUT to a full receive window."""
    _set_option(connection, "TCP_USER_TIMEOUT", 0)


def is_timeout(error: BaseException) -> bool:
    """Whether the socket's own timeout has expired. ETIMEDOUT has the same class, but means a lost connection."""
    return isinstance(error, socket.timeout) and error.errno is None


def _set_option(connection: socket.socket, name: str, value: int) -> None:
    """Skips an option that the system or the type of socket lacks."""
    with suppress(AttributeError, OSError):
        connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
