"""The worker program for ``map`` and ``run``. Its source is sent with the task, and it needs only Python.

A client connects to the worker's port and sends its token. Each message is a length (u64) followed by a pickle.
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

# Pickles refer to this module by name, so the client and the worker must use the same one.
__name__ = "muster_worker"

TOKEN_BYTES = 32
_LENGTH = struct.Struct(">Q")
#: Number of calls that a response covers. 0 means that the whole batch failed.
_COUNT = struct.Struct(">I")
_BATCH_SECONDS_MAX = 0.2
#: The worker exits after this many seconds without a client.
_IDLE_SECONDS = 60.0
#: The worker exits, to be replaced, when it uses this fraction of its memory limit.
_MEMORY_FRACTION_MAX = 0.8


def make_function(code: bytes, name: str, module: str, closure: Any) -> types.FunctionType:
    return types.FunctionType(marshal.loads(code), vars(importlib.import_module(module)), name, None, closure)


def fill_function(function: types.FunctionType, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
    """Sets globals and attributes after creation, because the function may be one of its own globals."""
    found, attributes = state
    function.__globals__.update(found)
    fill_class(function, attributes)


def make_class(kind: type, name: str, bases: tuple[type, ...], initial: dict[str, Any]) -> type:
    def fill(body: dict[str, Any]) -> None:
        # Assign one at a time, because an enum's namespace tracks each assignment.
        for key, value in initial.items():
            body[key] = value

    cls = types.new_class(name, bases, {"metaclass": kind}, fill)
    # Pickled results refer to the class by this name.
    setattr(sys.modules["__main__"], name, cls)
    return cls


def make_named_tuple(name: str, fields: tuple[str, ...], defaults: tuple[Any, ...]) -> type:
    cls = collections.namedtuple(name, fields, defaults=defaults, module="__main__")  # type: ignore[misc]
    setattr(sys.modules["__main__"], name, cls)
    return cls


def make_cached(function: Any, parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def fill_class(target: Any, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        setattr(target, name, value)
        if isinstance(target, type) and hasattr(type(value), "__set_name__"):
            # Python calls __set_name__ only for attributes that exist when the class is created.
            value.__set_name__(target, name)


def fill_cell(cell: types.CellType, content: tuple[Any]) -> None:
    (cell.cell_contents,) = content


class _Pickler(pickle.Pickler):
    """Pickles numpy arrays as dtype, shape and data.

    Clients reject numpy's own pickle format: it can declare arbitrary bytes to be object pointers, which would let a
    worker run code in the client.
    """

    def reducer_override(self, value: Any) -> Any:
        numpy = sys.modules.get("numpy")
        if numpy is None:
            return NotImplemented
        if type(value) is numpy.ndarray or isinstance(value, numpy.generic):
            if value.dtype == object:
                return make_array_of_objects, (value.shape, value.ravel().tolist())
            kind = _descriptor_of(value.dtype)
            is_single = isinstance(value, numpy.generic)
            return NotImplemented if kind is None else (make_array, (kind, value.shape, is_single, _bytes_of(value)))
        return NotImplemented


def _bytes_of(array: Any) -> bytearray:
    # A bytearray keeps the unpickled array writable.
    return bytearray(array.tobytes())


@functools.lru_cache
def _descriptor_of(dtype: Any) -> Any:
    """Returns the dtype's descriptor in the .npy format, or None if it would not round-trip."""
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
        raise ValueError("cannot create an object array from raw bytes")
    # Copy the buffer: an untrusted pickle can keep a reference to `content` and resize it, which would leave the array
    # pointing at freed memory. memoryview rejects integers, which bytearray would treat as a size.
    private = bytearray(memoryview(content))
    # numpy rejects a buffer that is too small.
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
    """Imports the client program's modules from the source that the client sent."""

    def __init__(self) -> None:
        self.modules: dict[str, tuple[bool, str]] = {}

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        return importlib.util.spec_from_loader(name, self) if name in self.modules else None

    def is_package(self, name: str) -> bool:
        return self.modules[name][0]

    def get_source(self, name: str) -> str:
        return self.modules[name][1]


class _Client:
    """One client connection. Its requests are queued in ``_Worker._work``."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.stream = connection.makefile("rb")
        self.is_connected = True

    def send(self, message: bytes) -> None:
        try:
            self.connection.sendall(_LENGTH.pack(len(message)))
            self.connection.sendall(message)
        except OSError:
            # The client will reconnect and resend the request.
            self.is_connected = False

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
        self._idle_since = time.monotonic()
        self._function: Any = None

    def serve(self, listener: socket.socket) -> None:
        sys.meta_path.append(self._sources)
        threading.Thread(target=self._accept_loop, args=(listener,), daemon=True).start()
        threading.Thread(target=self._exit_when_idle, daemon=True).start()
        while True:
            client, message = self._work.get()
            if client.is_connected:
                self._handle(client, message)

    def _accept_loop(self, listener: socket.socket) -> None:
        while True:
            connection, _ = listener.accept()
            # Otherwise Nagle's algorithm delays a response's body until its length prefix is acknowledged.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._serve_client, args=(connection,), daemon=True).start()

    def _exit_when_idle(self) -> None:
        """Exits after the idle timeout, even during a call, because no client is waiting for the result."""
        while self._clients or time.monotonic() - self._idle_since < _IDLE_SECONDS:
            time.sleep(1)
        os._exit(0)

    def _serve_client(self, connection: socket.socket) -> None:
        client = _Client(connection)
        if self._authenticate(client):
            self._clients.add(client)
            client.send(pickle.dumps(sys.version_info[:2]))
            try:
                while True:
                    message = client.read()
                    if message == b"e":
                        # Exit even during a call, because the client no longer needs the result.
                        os._exit(0)
                    self._work.put((client, message))
            except (OSError, EOFError, struct.error):
                client.is_connected = False
            self._idle_since = time.monotonic()
            self._clients.discard(client)
        connection.close()

    def _authenticate(self, client: _Client) -> bool:
        """Checks the client's token. Port probes connect without sending one."""
        try:
            client.connection.settimeout(10)
            token = client.stream.read(TOKEN_BYTES)
            client.connection.settimeout(None)
        except OSError:
            return False
        return hmac.compare_digest(token, self._token)

    def _handle(self, client: _Client, message: bytes) -> None:
        if message[:1] == b"f":
            self._function = message[1:]
            return
        started = time.perf_counter()
        try:
            if isinstance(self._function, bytes):
                sources, pickled = pickle.loads(self._function)
                self._sources.modules.update(sources)
                self._function = pickle.loads(pickled)
            calls = pickle.loads(message[1:])
        except BaseException as error:
            client.send(_COUNT.pack(0) + pickle.dumps((None, _encode_error(error))))
            return
        results = []
        for arguments in calls:
            results.append(self._call(arguments))
            if time.perf_counter() - started > _BATCH_SECONDS_MAX:
                # The client requeues the remaining calls.
                break
        client.send(_COUNT.pack(len(results)) + _encode_results(results))
        if self._memory_bytes > 0 and _memory_used() > _MEMORY_FRACTION_MAX * self._memory_bytes:
            os._exit(0)

    def _call(self, arguments: tuple[Any, ...]) -> tuple[bool, Any]:
        try:
            return True, self._function(*arguments)
        except (Exception, SystemExit) as error:
            return False, _encode_error(error)


def _encode_error(error: BaseException) -> tuple[Optional[bytes], str, str]:
    """Returns the pickled exception (None if it cannot be pickled), its message and its traceback."""
    stack = "".join(traceback.format_exception(type(error), error, error.__traceback__))
    try:
        pickled: Optional[bytes] = _dumps(error)
    except Exception:
        pickled = None
    return pickled, f"{type(error).__name__}: {error}", stack


def _encode_results(results: list[tuple[bool, Any]]) -> bytes:
    try:
        return _dumps((results, None))
    except Exception:
        return _dumps(([_sendable(result) for result in results], None))


def _sendable(result: tuple[bool, Any]) -> tuple[bool, Any]:
    try:
        _dumps(result)
        return result
    except Exception as error:
        message = f"cannot pickle the result: {error}; return plain data such as a list, not a generator or file"
        return False, _encode_error(TypeError(message))


def _memory_used() -> int:
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def main() -> None:
    sys.modules[__name__] = sys.modules["__main__"]
    # A fresh __main__ holds the globals of functions from the client's main module.
    sys.modules["__main__"] = types.ModuleType("__main__")
    del os.environ["MUSTER_WORKER"]
    token = os.environ.pop("MUSTER_WORKER_TOKEN").encode()
    place = (os.environ.get("HOST", "127.0.0.1"), int(os.environ["PORT"]))
    _Worker(token, int(os.environ.get("MUSTER_WORKER_MEMORY", "0"))).serve(socket.create_server(place, backlog=1024))
