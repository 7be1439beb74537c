"""This process as the cluster sees it: a name, the progress of its calls, and a request that ends with it."""

from __future__ import annotations

import http.client
import json
import os
import re
import secrets
import sys
import threading
from contextlib import suppress
from functools import partial
from typing import Any, Callable, Optional

from ._api import Api, MusterError, printable
from ._sockets import is_timeout

_REPORT_SECONDS = 1.0
#: The pause after the controller has rejected the request, as after the key was revoked.
_REJECTED_SECONDS = 30.0
_SEND_SECONDS = 10.0
_NAME_LENGTH_MAX = 60


def program_name() -> str:
    """Returns the file name of the script or notebook, or the name of the module of ``python -m``."""
    main = vars(sys.modules["__main__"]) if "__main__" in sys.modules else {}
    # VS Code and Jupyter Server pass the notebook's path to its kernel.
    notebook = main.get("__vsc_ipynb_file__") or main.get("__session__") or os.environ.get("JPY_SESSION_NAME")
    if "ipykernel" in sys.modules and "get_ipython" in main:
        name = os.path.basename(notebook) if str(notebook).endswith(".ipynb") else "notebook"
    else:
        name = os.path.basename(main.get("__file__") or "python")
        if name == "__main__.py":
            name = getattr(main.get("__spec__"), "parent", "") or name
    return printable("python" if name == "<stdin>" else name)[:_NAME_LENGTH_MAX]


def function_name(function: Any) -> str:
    """Looks through ``partial``, and through the wrappers for the chunks of an executor or of joblib."""
    while isinstance(function, partial):
        is_chunk = getattr(function.func, "__module__", None) == "muster_worker" and function.args[0]
        function = function.args[0][0][0] if is_chunk else function.func
    return printable(str(getattr(function, "__name__", type(function).__name__)))[:_NAME_LENGTH_MAX]


class Program:
    """The state that all clients of a process share. A forked child is a program of its own."""

    def __init__(self) -> None:
        self._connections: set[http.client.HTTPConnection] = set()
        self.reset()

    def reset(self) -> None:
        # A child's copy of a connection would keep it open after the parent has ended.
        for connection in list(self._connections):
            connection.close()
        self._connections.clear()
        self._lock = threading.RLock()
        self.id = secrets.token_hex(8)
        self.function = ""
        self._done = 0
        #: The number of calls that each map or executor has yet to finish, or None if that is unknown.
        self._remaining: dict[int, Optional[int]] = {}
        #: The total includes abandoned calls, so that a program that is stopped does not look complete.
        self._total: Optional[int] = 0

    def start(self, source: object, function: str, remaining: Optional[int]) -> None:
        """Like ``count``, for new calls. The calls that were abandoned earlier leave the total."""
        with self._lock:
            self.function = function
            self.count(source, remaining=remaining)
            self.recount()

    def count(self, source: object, done: int = 0, remaining: Optional[int] = 0) -> None:
        """Adds finished calls, and replaces the number that ``source`` has left."""
        with self._lock:
            self._done += done
            self._remaining[id(source)] = remaining
            if remaining == 0:
                del self._remaining[id(source)]

    def recount(self) -> None:
        """Sets the total to the calls that have finished or are still expected."""
        with self._lock:
            known = [each for each in self._remaining.values() if each is not None]
            self._total = self._done + sum(known) if len(known) == len(self._remaining) else None

    def report(self, api: Api, is_needed: Callable[[], bool], opened: threading.Event, closed: threading.Event) -> None:
        """Thread body: sends reports until ``closed`` is set or ``is_needed`` returns False.

        If the process ends first, the system closes the connection, and the controller cancels the workers.
        """
        is_over = False
        while not is_over:
            connection, pause = None, _REPORT_SECONDS / 4
            with suppress(MusterError, OSError, http.client.HTTPException):
                connection = api.start_upload(f"/programs/{self.id}/reports")
                self._connections.add(connection)
                status = None
                while not is_over and status is None:
                    connection.send(self._chunk())
                    opened.set()
                    is_over = closed.wait(_REPORT_SECONDS) or not is_needed()
                    if is_over:
                        connection.send(self._chunk() + b"0\r\n\r\n")
                    status = _read_status(connection, _REPORT_SECONDS if is_over else 0.001)
                if status is not None and status < 500:
                    pause = _REJECTED_SECONDS
            opened.set()
            if connection is not None:
                self._connections.discard(connection)
                connection.close()
            is_over = is_over or closed.wait(pause) or not is_needed()

    def _chunk(self) -> bytes:
        with self._lock:
            # A call of an abandoned map may still finish.
            total = None if self._total is None else max(self._total, self._done)
            line = json.dumps({"function": self.function, "calls_done": self._done, "calls_total": total}) + "\n"
        return f"{len(line):x}\r\n{line}\r\n".encode()


def _read_status(connection: http.client.HTTPConnection, timeout: float) -> Optional[int]:
    """Returns None if no response has begun in time. Raises OSError if the server has disconnected."""
    # Reading also consumes TLS session tickets. Left unread, they would turn a close into a reset.
    connection.sock.settimeout(timeout)
    try:
        start = connection.sock.recv(4096)
    except OSError as error:
        if is_timeout(error):
            return None
        raise
    finally:
        connection.sock.settimeout(_SEND_SECONDS)
    if not (match := re.match(rb"HTTP/1.1 (\d{3})", start)):
        raise ConnectionError("connection lost")
    return int(match[1])


program = Program()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=program.reset)
