"""What a worker of ``map`` and ``run`` is: this text, sent along with its task. It needs nothing but Python.

A client comes over a connection to its port and shows its token. Each message is a length (u64) and a pickle.
"""

from __future__ import annotations

import collections
import functools
import hmac
import importlib
import importlib.abc
import importlib.util
import io
import marshal
import os
import pickle
import queue
import socket
import struct
import sys
import threading
import time
import traceback
import types
from typing import Any, Optional

# Pickles name what is in here: the client calls it the same.
__name__ = "muster_worker"

TOKEN_BYTES = 32
_LENGTH = struct.Struct(">Q")
#: How many calls an answer is for; 0: for none will there be one.
_COUNT = struct.Struct(">I")
_BATCH_SECONDS_MAX = 0.2
#: A worker that no client needs ends after so many seconds.
_ALONE_SECONDS = 60.0
#: One that has taken this share of its memory makes room for a new one.
_FULL = 0.8


def make_function(code: bytes, name: str, module: str, closure: Any) -> types.FunctionType:
    return types.FunctionType(marshal.loads(code), vars(importlib.import_module(module)), name, None, closure)


def fill_function(function: types.FunctionType, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
    """Its globals come after it, since it may be one of them."""
    found, attributes = state
    function.__globals__.update(found)
    fill_class(function, attributes)


def make_class(kind: type, name: str, bases: tuple[type, ...], first: dict[str, Any]) -> type:
    def fill(body: dict[str, Any]) -> None:
        # One after the other: those of an enumeration are counted.
        for key, value in first.items():
            body[key] = value

    made = types.new_class(name, bases, {"metaclass": kind}, fill)
    # What is sent back names it so.
    setattr(sys.modules["__main__"], name, made)
    return made


def make_record(name: str, fields: tuple[str, ...], defaults: tuple[Any, ...]) -> type:
    made = collections.namedtuple(name, fields, defaults=defaults, module="__main__")  # type: ignore[misc]
    setattr(sys.modules["__main__"], name, made)
    return made


def make_cached(function: Any, parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def fill_class(made: Any, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        setattr(made, name, value)
        if isinstance(made, type) and hasattr(type(value), "__set_name__"):
            # Only what is there when a class is made is told so by Python.
            value.__set_name__(made, name)


def fill_cell(cell: types.CellType, content: tuple[Any]) -> None:
    (cell.cell_contents,) = content


class _Pickler(pickle.Pickler):
    """
    Says of arrays what they are made of. numpy's own pickles may say that any bytes are references to objects, so that
    whoever reads them can be made to do anything: no client takes them from a worker.
    """

    def reducer_override(self, value: Any) -> Any:
        numpy = sys.modules.get("numpy")
        if numpy is None:
            return NotImplemented
        if type(value) is numpy.ndarray or isinstance(value, numpy.generic):
            if value.dtype == object:
                return make_array_of_objects, (value.shape, value.ravel().tolist())
            kind = _kind_of(value.dtype)
            is_single = isinstance(value, numpy.generic)
            return NotImplemented if kind is None else (make_array, (kind, value.shape, is_single, _bytes_of(value)))
        return NotImplemented


def _bytes_of(array: Any) -> bytearray:
    # What can be written to here can be written to there.
    return bytearray(array.tobytes())


@functools.lru_cache
def _kind_of(dtype: Any) -> Any:
    """As files of numpy name it; None where that would not bring it back."""
    from numpy.lib import format as files

    if dtype.hasobject:
        return None
    kind = files.dtype_to_descr(dtype)
    return kind if files.descr_to_dtype(kind) == dtype else None


def make_array(kind: Any, shape: tuple[int, ...], is_single: bool, content: bytearray) -> Any:
    import numpy
    from numpy.lib import format as files

    dtype = files.descr_to_dtype(kind)
    if dtype.hasobject:
        raise ValueError("bytes are no objects")
    # Copy the buffer: an untrusted pickle can keep a reference to `content` and resize it, which would leave the array
    # pointing at freed memory. memoryview rejects integers, which bytearray would treat as a size.
    private = bytearray(memoryview(content))
    # Content that is too short is refused.
    array = numpy.ndarray(shape, dtype, private)
    return array[()] if is_single else array


def make_array_of_objects(shape: tuple[int, ...], values: list[Any]) -> Any:
    import numpy

    array = numpy.empty(len(values), object)
    for index, value in enumerate(values):
        array[index] = value
    return array.reshape(shape)


def _dumps(value: Any) -> bytes:
    file = io.BytesIO()
    _Pickler(file, 5).dump(value)
    return file.getvalue()


class _Sources(importlib.abc.MetaPathFinder, importlib.abc.InspectLoader):
    """Imports modules of the client's program from their texts."""

    def __init__(self) -> None:
        self.texts: dict[str, tuple[bool, str]] = {}

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        return importlib.util.spec_from_loader(name, self) if name in self.texts else None

    def is_package(self, name: str) -> bool:
        return self.texts[name][0]

    def get_source(self, name: str) -> str:
        return self.texts[name][1]


class _Client:
    """One connection; what it asks for waits in ``work``."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.stream = connection.makefile("rb")
        self.is_here = True

    def send(self, message: bytes) -> None:
        try:
            self.connection.sendall(_LENGTH.pack(len(message)))
            self.connection.sendall(message)
        except OSError:
            # It comes back and asks again.
            self.is_here = False

    def read(self) -> bytes:
        size = _LENGTH.unpack(self.stream.read(_LENGTH.size))[0]
        message = self.stream.read(size)
        if len(message) < size:
            raise EOFError
        return message


class _Worker:
    def __init__(self, token: bytes, memory_bytes: int) -> None:
        self._token = token
        self._memory_bytes = memory_bytes
        self._sources = _Sources()
        self._work: queue.SimpleQueue[tuple[_Client, bytes]] = queue.SimpleQueue()
        self._clients: set[_Client] = set()
        self._alone_since = time.monotonic()
        self._function: Any = None

    def serve(self, listener: socket.socket) -> None:
        sys.meta_path.append(self._sources)
        threading.Thread(target=self._welcome, args=(listener,), daemon=True).start()
        threading.Thread(target=self._watch, daemon=True).start()
        while True:
            client, message = self._work.get()
            if client.is_here:
                self._do(client, message)

    def _welcome(self, listener: socket.socket) -> None:
        while True:
            connection, _ = listener.accept()
            # Else the second part of an answer waits until the other end has confirmed the first one.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._attend, args=(connection,), daemon=True).start()

    def _watch(self) -> None:
        """Also in the middle of a call: nobody waits for its answer."""
        while self._clients or time.monotonic() - self._alone_since < _ALONE_SECONDS:
            time.sleep(1)
        os._exit(0)

    def _attend(self, connection: socket.socket) -> None:
        client = _Client(connection)
        if self._knows(client):
            self._clients.add(client)
            client.send(pickle.dumps(sys.version_info[:2]))
            try:
                while True:
                    message = client.read()
                    if message == b"e":
                        # Also in the middle of a call: nobody needs it any more.
                        os._exit(0)
                    self._work.put((client, message))
            except (OSError, EOFError, struct.error):
                client.is_here = False
            self._alone_since = time.monotonic()
            self._clients.discard(client)
        connection.close()

    def _knows(self, client: _Client) -> bool:
        """Whoever only looks whether somebody listens shows no token."""
        try:
            client.connection.settimeout(10)
            shown = client.stream.read(TOKEN_BYTES)
            client.connection.settimeout(None)
        except OSError:
            return False
        return hmac.compare_digest(shown, self._token)

    def _do(self, client: _Client, message: bytes) -> None:
        if message[:1] == b"f":
            self._function = message[1:]
            return
        begun = time.perf_counter()
        try:
            if isinstance(self._function, bytes):
                texts, pickled = pickle.loads(self._function)
                self._sources.texts.update(texts)
                self._function = pickle.loads(pickled)
            calls = pickle.loads(message[1:])
        except BaseException as error:
            client.send(_COUNT.pack(0) + pickle.dumps((None, _told(error))))
            return
        answers = []
        for arguments in calls:
            answers.append(self._call(arguments))
            if time.perf_counter() - begun > _BATCH_SECONDS_MAX:
                # The client deals the rest again.
                break
        client.send(_COUNT.pack(len(answers)) + _packed(answers))
        if self._memory_bytes > 0 and _memory_used() > _FULL * self._memory_bytes:
            os._exit(0)

    def _call(self, arguments: tuple[Any, ...]) -> tuple[bool, Any]:
        try:
            return True, self._function(*arguments)
        except (Exception, SystemExit) as error:
            return False, _told(error)


def _told(error: BaseException) -> tuple[Optional[bytes], str, str]:
    """The exception, what it says, and where it was raised."""
    stack = "".join(traceback.format_exception(type(error), error, error.__traceback__))
    try:
        pickled: Optional[bytes] = _dumps(error)
    except Exception:
        pickled = None
    return pickled, f"{type(error).__name__}: {error}", stack


def _packed(answers: list[tuple[bool, Any]]) -> bytes:
    try:
        return _dumps((answers, None))
    except Exception:
        return _dumps(([_sendable(answer) for answer in answers], None))


def _sendable(answer: tuple[bool, Any]) -> tuple[bool, Any]:
    try:
        _dumps(answer)
        return answer
    except Exception as error:
        problem = f"the answer cannot be sent back: {error}; a list can, a generator or an open file cannot"
        return False, _told(TypeError(problem))


def _memory_used() -> int:
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def main() -> None:
    sys.modules[__name__] = sys.modules["__main__"]
    # What functions of the client's main program see as theirs.
    sys.modules["__main__"] = types.ModuleType("__main__")
    del os.environ["MUSTER_WORKER"]
    token = os.environ.pop("MUSTER_WORKER_TOKEN").encode()
    place = (os.environ.get("HOST", "127.0.0.1"), int(os.environ["PORT"]))
    _Worker(token, int(os.environ.get("MUSTER_WORKER_MEMORY", "0"))).serve(socket.create_server(place, backlog=1024))
