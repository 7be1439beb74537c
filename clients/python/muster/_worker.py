"""The worker program for ``map`` and ``run``. Its source is sent with the task, and it needs only Python.

A client connects to the worker's port and sends its token, and the worker responds with the versions of its Python
and its packages. Each message is a length (u64) followed by its content. The first byte of a request is its type:
``p`` holds the packages that all functions need, ``f`` sets the function, ``c`` and ``d`` are batches of calls with
pickled and data-only results, ``b`` is an out-of-band buffer (PEP 574) of the next pickle, and ``e`` ends the worker. A
response starts with ``RESPONSE_HEAD``, and each of its out-of-band buffers follows as a message of its own.

An executor sends ``s``, its scope, and then ``g`` instead of ``f``, which keeps the state of earlier functions. ``r``
replaces ``b`` with the index of an equal buffer of the previous function.

A batch starts with its number (u64). After a lost connection, the client sends ``a`` with that number instead of
repeating the calls. The worker responds when the batch has finished, or with an empty message if it has not run it.
"""

from __future__ import annotations

import contextlib
import functools
import hmac
import importlib
import importlib.abc
import importlib.machinery
import io
import os
import pickle
import queue
import re
import socket
import struct
import sys
import threading
import time
import traceback
import types
import weakref
from typing import Any, Callable, Iterable, Iterator, Optional, Sequence, Tuple

# Pickles refer to this module by name, so the client and the worker must use the same one.
__name__ = "muster_worker"

TOKEN_BYTES = 32
GREETING_BYTES_MAX = 256 << 10
PROTOCOL = 5
_LENGTH = struct.Struct(">Q")
#: The number of calls that a response covers, or 0 if the whole batch failed, its number of buffers, and the seconds
#: that loading the function took.
RESPONSE_HEAD = struct.Struct(">IIf")
#: Smaller data is cheaper to copy than to send separately.
LARGE_BYTES = 64 << 10
_BATCH_SECONDS_MAX = 0.2
#: The limits of a worker's wait for its client: the time of a reboot, and that of the client's own retries.
ABSENCE_SECONDS_MIN, _ABSENCE_SECONDS_MAX = 120.0, 600.0
#: The worker exits, to be replaced, when it uses this fraction of its memory limit.
_MEMORY_FRACTION_MAX = 0.8
#: Limit on the exceptions in a chain of causes that are returned to the client.
_CAUSES_MAX = 10
#: The exceptions of PyTorch, CuPy, TensorFlow and JAX.
_GPU_MEMORY_ERROR = re.compile(r"^(OutOfMemory|ResourceExhausted)Error|(CUDA|HIP|RESOURCE_EXHAUSTED)\b.{0,9}[Oo]ut of memory")


def absence_seconds(work_seconds: float) -> float:
    """How long a worker waits for a request. Its client may be dead, so it waits about as long as a repetition takes."""
    return min(max(work_seconds, ABSENCE_SECONDS_MIN), _ABSENCE_SECONDS_MAX)


def installed_versions() -> dict[str, str]:
    """Returns the version of each distribution. It reads only directory names, so that a worker starts quickly."""
    found: dict[str, str] = {}
    for directory in sys.path:
        with contextlib.suppress(OSError):
            for entry in os.listdir(directory or "."):
                if match := re.fullmatch(r"([\w.]+)-([\w.!]+)([-+].*)?\.(dist|egg)-info", entry, re.A):
                    found.setdefault(re.sub(r"[_.]+", "-", match[1]).lower(), match[2])
    return found


def definition(key: int) -> Any:
    """Marks a reference to a class or function that both ends have. ``Unpickler`` resolves it."""
    raise pickle.UnpicklingError(f"unresolved definition {key}")


def collect_large(buffers: list[memoryview]) -> Callable[[pickle.PickleBuffer], bool]:
    """Returns a ``buffer_callback`` that appends large buffers to the list instead of copying them into the pickle."""

    def is_in_band(buffer: pickle.PickleBuffer) -> bool:
        view = buffer.raw()
        if len(view) >= LARGE_BYTES:
            buffers.append(view)
        return len(view) < LARGE_BYTES

    return is_in_band


class Unpickler(pickle.Unpickler):
    def __init__(self, data: Any, definitions: dict[int, Any], buffers: Iterable[Any]) -> None:
        super().__init__(data if isinstance(data, io.BytesIO) else io.BytesIO(data), buffers=buffers)
        self._definitions = definitions

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == (__name__, "definition"):
            return self._definitions.__getitem__
        return super().find_class(module, name)


def call_each(calls: list[tuple[Any, Any, Any]]) -> list[Any]:
    """Runs a chunk of ``(function, args, kwargs)`` as one call."""
    return [function(*args, **kwargs) for function, args, kwargs in calls]


def call_joblib_batch(calls: list[tuple[Any, Any, Any]], nested_backend: str, nesting_level: int) -> list[Any]:
    """Like ``call_each``, with the backend that joblib selects for a nested ``Parallel``."""
    try:
        import joblib
    except ImportError:
        return call_each(calls)
    with joblib.parallel_backend(nested_backend, n_jobs=None, nesting_level=nesting_level):
        return call_each(calls)


def make_cached(function: Any, parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def main_namespace() -> dict[str, Any]:
    return vars(sys.modules["__main__"])


def shared_cached(function: Any, parameters: dict[str, Any], name: str) -> Any:
    return main_namespace().setdefault(name, make_cached(function, parameters))


def set_function_state(function: Any, state: tuple[Any, Any]) -> None:
    """Completes a function of the main program, without overwriting the globals that earlier calls have left."""
    earlier = dict(function.__globals__)
    state[0](function, state[1])
    function.__globals__.update(earlier)


_completed_classes: weakref.WeakSet[type] = weakref.WeakSet()


def set_class_state(kind: type, state: tuple[Any, Any]) -> None:
    if kind not in _completed_classes:
        state[0](kind, state[1])
        _completed_classes.add(kind)


def reduce_exception(error: BaseException) -> Any:
    """Reduces an exception so that unpickling does not call its constructor, whose parameters may not be ``args``."""
    kind = type(error)
    custom = (vars(base) for base in kind.__mro__ if base.__module__ != "builtins")
    if any("__reduce__" in members or "__reduce_ex__" in members for members in custom):
        return NotImplemented
    return make_exception, (kind, exception_arguments(error)), exception_attributes(error), None, None, set_attributes


def _builtin_base(kind: type) -> Any:
    return next(base for base in kind.__mro__ if base.__module__ == "builtins" and issubclass(base, BaseException))


def exception_arguments(error: BaseException) -> tuple[Any, ...]:
    # The `args` of an OSError omit its file names.
    return OSError.__reduce__(error)[1] if isinstance(error, OSError) else error.args  # type: ignore[return-value]


def exception_attributes(error: BaseException) -> dict[str, Any]:
    found = dict(vars(error))
    for base in type(error).__mro__:
        for name, member in vars(base).items():
            # `AttributeError.obj` is the whole object that lacks the attribute.
            is_slot = isinstance(member, types.MemberDescriptorType) and member is not vars(AttributeError).get("obj")
            if is_slot and not name.startswith("__") and "ExceptionGroup" not in base.__name__:
                with contextlib.suppress(AttributeError):
                    if member.__get__(error) is not None or base.__module__ != "builtins":
                        found[name] = member.__get__(error)
    return found


def make_exception(kind: Any, arguments: tuple[Any, ...]) -> BaseException:
    native = next(base for base in kind.__mro__ if isinstance(vars(base).get("__new__"), types.BuiltinFunctionType))
    try:
        error = native.__new__(kind, *arguments)
    except TypeError:
        # With several built-in bases, only the one that determines the memory layout can create the instance.
        error = _builtin_base(kind.__base__).__new__(kind, *arguments)
    _builtin_base(kind).__init__(error, *arguments)
    return error


def set_attributes(target: Any, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        object.__setattr__(target, name, value)


@functools.lru_cache(maxsize=1024)
def _compile(source: str, path: str) -> types.CodeType:
    return compile(source, path, "exec", dont_inherit=True)


class _Sources(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Imports the modules that the client sent. They take precedence over the node's installed packages."""

    def __init__(self) -> None:
        self._modules: dict[str, tuple[str, bool, str, list[Any]]] = {}
        self._depth = 0
        self._unrestored: list[tuple[types.ModuleType, list[Any]]] = []
        self._variables = _Variables(pickle.loads)

    def replace(self, modules: dict[str, Any], variables: _Variables) -> None:
        """Unloads the previous function's modules, whose source or variables may be out of date."""
        for name in self._modules:
            sys.modules.pop(name, None)
        self._modules, self._variables, self._unrestored = modules, variables, []

    def add(self, modules: dict[str, Any]) -> None:
        self._modules.update(modules)

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        if name not in self._modules:
            return None
        origin, is_package, _, _ = self._modules[name]
        spec = importlib.machinery.ModuleSpec(name, self, origin=origin or None, is_package=is_package)
        spec.has_location = bool(origin)
        installed = importlib.machinery.PathFinder.find_spec(name, path) if is_package else None
        if installed is not None:
            # The node's copy of the package supplies what is not sent, such as extension modules.
            spec.submodule_search_locations = list(installed.submodule_search_locations or ())
        return spec

    def get_source(self, name: str) -> str:
        return self._modules[name][2]

    def exec_module(self, module: types.ModuleType) -> None:
        path, _, source, variables = self._modules[module.__name__]
        with self.importing():
            exec(_compile(source, path), vars(module))
            self._unrestored.append((module, variables))

    @contextlib.contextmanager
    def importing(self) -> Iterator[None]:
        """Restores the client's variables after the outermost import, because imports can modify other modules."""
        self._depth += 1
        try:
            yield
        finally:
            self._depth -= 1
            while self._depth == 0 and self._unrestored:
                module, variables = self._unrestored.pop()
                for variable in variables:
                    self._variables.restore(module, *variable)


class _Variables:
    """Gives the variables of modules the values that they have in the client."""

    def __init__(self, load: Callable[[bytes], Any]) -> None:
        self._load = load
        #: The objects that stand for those of the client, by their ``id`` there, and their own ids.
        self._objects: dict[int, Any] = {}
        self._taken: set[int] = set()

    def restore(self, module: types.ModuleType, path: tuple[str, ...], key: int, pickled: bytes) -> None:
        owner: Any = module
        for name in path[:-1]:
            owner = vars(owner).get(name)
            if not hasattr(owner, "__dict__"):
                # The client created this object after the import, as with a connection that is opened on demand.
                return
        current = vars(owner).get(path[-1], self)
        if key not in self._objects:
            value = self._load(pickled)
            # The module search path is specific to the node, even if a module has imported it by name.
            is_kept = current is sys.path or (id(current) not in self._taken and _update(current, value))
            self._taken.add(id(self._objects.setdefault(key, current if is_kept else value)))
        if self._objects[key] is not current:
            assign: Any = setattr if isinstance(owner, type) else lambda _, name, new: vars(owner).update({name: new})
            assign(owner, path[-1], self._objects[key])


def _is_same(current: Any, value: Any) -> bool:
    try:
        return current is value or (type(current) is type(value) and pickle.dumps(current) == pickle.dumps(value))
    except Exception:
        return False


def _update(current: Any, value: Any) -> bool:
    """Makes ``current`` equal to ``value`` in place, because other objects may refer to it. Returns False if it cannot."""
    kind = type(value)
    if _is_same(current, value):
        return True
    if type(current) is not kind:
        return False
    if kind is list:
        current[:] = value
    elif kind in (dict, set):
        if kind is dict:
            # Unchanged values keep their identity, which matters for sentinels.
            value.update({key: current[key] for key in value if key in current and _is_same(current[key], value[key])})
        current.clear()
        current.update(value)
    elif kind is types.SimpleNamespace or _is_plain_class(kind):
        return _update(vars(current), vars(value))
    else:
        return False
    return True


def _is_plain_class(kind: type) -> bool:
    """Returns whether an instance consists only of its ``__dict__``."""
    special = {"__slots__", "__new__", "__reduce__", "__reduce_ex__", "__getstate__"}
    return kind.__dictoffset__ != 0 and not any(special & vars(base).keys() for base in kind.__mro__[:-1])


class _Session:
    """The modules of one function or scope, with the classes and functions that were sent by value."""

    def __init__(self, version: tuple[int, int], modules: dict[str, Any], sources: _Sources) -> None:
        # This also unloads cloudpickle, and with it the classes that it has tracked for the previous session.
        sources.replace(modules, _Variables(lambda pickled: self.load(pickled, [])))
        self._sources = sources
        self._definitions: dict[int, Any] = {}
        self._keys: dict[int, int] = {}
        self._pickler = _result_pickler(self._keys, version)
        self.function: Any = None

    def forget_functions(self) -> None:
        """Drops the functions of the previous call, which the client no longer has."""
        self.function = None
        for key in [key for key, each in self._definitions.items() if not isinstance(each, type)]:
            self._keys.pop(id(self._definitions.pop(key)), None)

    def load(self, content: bytes | io.BytesIO, buffers: list[bytearray]) -> Any:
        with self._sources.importing():
            value, members, definitions = Unpickler(content, self._definitions, buffers).load()
        for member, attributes in members:
            vars(member).update(attributes)
        for key, each in definitions:
            self._keys.pop(id(self._definitions.get(key)), None)
            self._definitions[key], self._keys[id(each)] = each, key
        return value

    def dump_pickle(self, value: Any, buffers: Optional[list[memoryview]] = None) -> bytes:
        file = io.BytesIO()
        self._pickler(file, PROTOCOL, None if buffers is None else collect_large(buffers)).dump(value)
        return file.getvalue()

    def dump_response(self, value: Any, is_data_only: bool) -> tuple[bytes, list[memoryview]]:
        buffers: list[memoryview] = []
        return self.dump_data(value) if is_data_only else self.dump_pickle(value, buffers), buffers

    def dump_data(self, value: Any) -> bytes:
        return _dump_data(value, self._keys)


def _dump_data(value: Any, keys: dict[int, int]) -> bytes:
    return importlib.import_module("muster._data").dumps(value, lambda kind: keys.get(id(kind)))


def _result_pickler(keys: dict[int, int], client_version: tuple[int, int]) -> Any:
    import cloudpickle

    class Pickler(cloudpickle.CloudPickler):
        def reducer_override(self, value: Any) -> Any:
            if id(value) in keys:
                return definition, (keys[id(value)],)
            if issubclass(type(value), BaseException):
                return reduce_exception(value)
            if type(value) is types.CodeType and client_version != sys.version_info[:2]:
                raise pickle.PicklingError("it contains code, and the client runs another Python version")
            return super().reducer_override(value)

    return Pickler


#: The number of calls, the content, the out-of-band buffers, and the seconds that loading the function took.
_Response = Tuple[int, bytes, Sequence[memoryview], float]


class _Client:
    """One client connection. Its requests are queued in ``_Worker._work``."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.stream = connection.makefile("rb")
        self.is_connected = True
        #: The requests that have begun to arrive, and those that are finished.
        self.started_count = self.handled_count = 0
        #: The out-of-band buffers of the next request.
        self.buffers: list[bytearray] = []

    def respond(self, response: _Response) -> None:
        call_count, content, buffers, load_seconds = response
        self.send(RESPONSE_HEAD.pack(call_count, len(buffers), load_seconds), content)
        for buffer in buffers:
            self.send(b"", buffer)

    def drop(self) -> None:
        """Skips the queued requests, and interrupts a response that the client no longer reads."""
        self.is_connected = False
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)

    def send(self, start: bytes, rest: bytes | memoryview = b"") -> None:
        head = _LENGTH.pack(len(start) + len(rest)) + start
        try:
            # A small response is one packet, and a large one is not copied.
            for part in (head + rest,) if len(rest) < LARGE_BYTES else (head, rest):
                self.connection.sendall(part)
        except OSError:
            # The client will reconnect and request the response again.
            self.is_connected = False

    def read(self) -> tuple[bytes, Any]:
        """Returns the type and the content of the next request."""
        size = _LENGTH.unpack(self.stream.read(_LENGTH.size))[0]
        self.started_count += 1
        kind = self.stream.read(1)
        # An array uses its buffer as its memory, so a buffer must be writable.
        content: Any = bytearray(size - 1) if kind == b"b" else self.stream.read(size - 1)
        if len(kind) + (self.stream.readinto(content) if kind == b"b" else len(content)) < size:
            raise EOFError
        return kind, content


class _Worker:
    def __init__(self, token: bytes, memory_bytes: int) -> None:
        self._token = token
        self._memory_bytes = memory_bytes
        self._sources = _Sources()
        self._work: queue.SimpleQueue[tuple[_Client, bytes, Any]] = queue.SimpleQueue()
        self._clients: set[_Client] = set()
        self._idle_since = time.monotonic()
        #: How long the last request ran while its client was connected.
        self._work_seconds = 0.0
        #: When the request that is being handled began.
        self._busy_since: Optional[float] = None
        self._packages: dict[str, Any] = {}
        self._function: tuple[bytes, list[bytearray]] = (b"", [])
        self._session: Optional[_Session] = None
        #: The content of the last ``s`` request, or None for a function without a scope.
        self._scope: Any = None
        #: The response to the last batch, by its number, until the next request shows that it has arrived.
        self._unconfirmed: dict[bytes, _Response] = {}
        versions = "".join(f"{name} {version}\n" for name, version in installed_versions().items())
        self._greeting = (bytes(sys.version_info[:2]) + versions.encode())[:GREETING_BYTES_MAX]
        self._initial = (os.getcwd(), dict(os.environ), list(sys.path))

    def serve(self, listener: socket.socket) -> None:
        sys.meta_path.insert(0, self._sources)
        threading.Thread(target=self._accept_loop, args=(listener,), daemon=True).start()
        threading.Thread(target=self._exit_when_idle, daemon=True).start()
        while True:
            client, kind, content = self._work.get()
            if client.is_connected:
                self._busy_since = time.monotonic()
                self._handle(client, kind, content)
                if client.is_connected:
                    self._work_seconds = time.monotonic() - self._busy_since
                self._busy_since = None
            self._idle_since = time.monotonic()
            client.handled_count += 1

    def _accept_loop(self, listener: socket.socket) -> None:
        while True:
            connection, _ = listener.accept()
            # Otherwise Nagle's algorithm delays a response's body until its length prefix is acknowledged.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._serve_client, args=(connection,), daemon=True).start()

    def _exit_when_idle(self) -> None:
        """Exits after the idle timeout, unless a connected client is waiting for a call."""
        while time.monotonic() - self._idle_since < absence_seconds(self._work_seconds) or any(
            client.started_count > client.handled_count for client in list(self._clients)
        ):
            time.sleep(1)
        os._exit(0)

    def _serve_client(self, connection: socket.socket) -> None:
        client = _Client(connection)
        if self._authenticate(client):
            self._clients.add(client)
            client.send(self._greeting)
            try:
                while True:
                    kind, content = client.read()
                    if kind == b"e":
                        # Exit even during a call, because the client no longer needs the result.
                        os._exit(0)
                    if client.started_count == 1:
                        self._drop_others(client)
                    self._work.put((client, kind, content))
            except (OSError, EOFError, struct.error):
                client.is_connected = False
            self._idle_since = time.monotonic()
            if (busy_since := self._busy_since) is not None:
                self._work_seconds = self._idle_since - busy_since
            self._clients.discard(client)
        connection.close()

    def _drop_others(self, client: _Client) -> None:
        """A client uses one connection at a time, so an earlier one is dead, even if it has not been closed."""
        for other in list(self._clients):
            if other is not client and other.started_count > 0:
                other.drop()

    def _authenticate(self, client: _Client) -> bool:
        """Checks the client's token. Port probes connect without sending one."""
        try:
            client.connection.settimeout(10)
            token = client.stream.read(TOKEN_BYTES)
            client.connection.settimeout(None)
        except OSError:
            return False
        return hmac.compare_digest(token, self._token)

    def _handle(self, client: _Client, kind: bytes, content: Any) -> None:
        if kind == b"a":
            return client.respond(self._unconfirmed[content]) if content in self._unconfirmed else client.send(b"")
        self._unconfirmed.clear()
        if kind == b"b":
            client.buffers.append(content)
            return
        if kind == b"r":
            client.buffers.append(self._function[1][_LENGTH.unpack(content)[0]])
            return
        buffers, client.buffers = client.buffers, []
        if kind == b"p":
            self._packages = pickle.loads(content)
            return
        if kind == b"f":
            self._function, self._session, self._scope = (content, buffers), None, None
            return
        if kind == b"s":
            return self._enter_scope(pickle.loads(content))
        if kind == b"g":
            self._function = (content, buffers)
            if self._session is not None:
                self._session.forget_functions()
            return
        batch = io.BytesIO(content)
        number = batch.read(_LENGTH.size)
        response = self._unconfirmed[number] = self._run_batch(batch, buffers, is_data_only=kind == b"d")
        client.respond(response)
        if response[0] > 0 and self._memory_bytes > 0 and _memory_used() > _MEMORY_FRACTION_MAX * self._memory_bytes:
            os._exit(0)

    def _run_batch(self, content: io.BytesIO, buffers: list[bytearray], is_data_only: bool) -> _Response:
        try:
            started = time.monotonic()
            session = self._load_function()
            load_seconds = time.monotonic() - started
            calls, is_unary = session.load(content, buffers)
        except BaseException as error:
            dump: Callable[[Any], bytes] = functools.partial(_dump_data, keys={}) if is_data_only else pickle.dumps
            return 0, dump((None, _encode_error(error, dump))), (), 0
        dump = session.dump_data if is_data_only else session.dump_pickle
        results, errors = _call_batch(session.function, calls, is_unary, dump)
        try:
            response = session.dump_response(((results, errors), None), is_data_only)
        except Exception:
            _fail_unsendable(results, errors, dump, is_data_only)
            response = session.dump_response(((results, errors), None), is_data_only)
        return (len(results), *response, load_seconds)

    def _enter_scope(self, scope: tuple[Any, ...]) -> None:
        key, _, modules, *_ = scope
        if self._scope is not None and self._scope[0] == key:
            self._sources.add(modules)
        else:
            self._session = None
        self._scope = scope

    def _load_function(self) -> _Session:
        message, buffers = self._function
        if self._scope is not None:
            self._session = self._session or self._start_scope(*self._scope[1:])
            if self._session.function is None:
                # The function may modify its arrays, so it gets copies of the buffers that the next one can reuse.
                self._session.function = self._session.load(message, list(map(bytearray, buffers)))
        elif self._session is None:
            content = io.BytesIO(message)
            session = self._start_session(*pickle.load(content))
            session.function = session.load(content, buffers)
            self._session = session
        return self._session

    def _start_scope(self, version: Any, modules: Any, environment: Any, argv: list[str], initializer: Any) -> _Session:
        session = self._start_session(version, modules)
        sys.argv = list(argv)
        # The task's own variables, such as PATH and CUDA_VISIBLE_DEVICES, describe this node.
        os.environ.update({**environment, **os.environ})
        if initializer is not None:
            session.load(initializer[0], list(map(bytearray, initializer[1])))()
            session.forget_functions()
        return session

    def _start_session(self, version: tuple[int, int], modules: dict[str, Any]) -> _Session:
        self._reset()
        return _Session(version, {**self._packages, **modules}, self._sources)

    def _reset(self) -> None:
        """Undoes the previous function's changes to the process."""
        directory, environment, path = self._initial
        os.chdir(directory)
        if os.environ != environment:
            os.environ.clear()
            os.environ.update(environment)
        sys.path[:] = path
        sys.argv = ["-c"]
        sys.modules["__main__"] = types.ModuleType("__main__")


def _call_batch(
    function: Any, calls: list[Any], is_unary: bool, dump: Callable[[Any], bytes]
) -> tuple[list[Any], dict[int, Any]]:
    """Returns the results, and the encoded errors by index. The client requeues calls for which time ran out."""
    now = time.perf_counter
    deadline = now() + _BATCH_SECONDS_MAX
    results: list[Any] = []
    errors: dict[int, Any] = {}
    for call in calls:
        try:
            results.append(function(call) if is_unary else function(*call))
        except BaseException as error:
            _exit_for_gpu_memory(error)
            errors[len(results)] = _encode_error(error, dump)
            results.append(None)
        if now() > deadline:
            break
    return results, errors


def _exit_for_gpu_memory(error: BaseException) -> None:
    """Ends a worker that shares its GPU by measured use and has run out of it, so that it restarts with more room."""
    if os.environ.get("MUSTER_GPU_MEMORY_AUTO") and _GPU_MEMORY_ERROR.search(f"{type(error).__name__}: {error}"):
        traceback.print_exc()
        print("muster: GPU out of memory", file=sys.stderr, flush=True)
        os._exit(1)


def _encode_error(error: BaseException, dump: Callable[[Any], bytes]) -> tuple[list[bytes], str, str]:
    """Returns the encoded exception and its causes, as far as they can be encoded, its message and its traceback."""
    stack = "".join(traceback.format_exception(type(error), error, error.__traceback__))
    text = "".join(traceback.format_exception_only(type(error), error)).strip()
    chain: list[bytes] = []
    cause: Optional[BaseException] = error
    with contextlib.suppress(Exception):
        while cause is not None and len(chain) < _CAUSES_MAX:
            chain.append(_dump_exception(cause, dump))
            cause = cause.__cause__
    return chain, text, stack


def _dump_exception(error: BaseException, dump: Callable[[Any], bytes]) -> bytes:
    """Encodes an exception. Its type survives even if it holds a value that cannot be sent, such as a socket."""

    def sendable(value: Any) -> Any:
        try:
            dump(value)
            return value
        except Exception:
            return repr(value)

    try:
        return dump(error)
    except Exception:
        copy = make_exception(type(error), tuple(map(sendable, exception_arguments(error))))
        set_attributes(copy, {name: sendable(value) for name, value in exception_attributes(error).items()})
        return dump(copy)


def _fail_unsendable(
    results: list[Any], errors: dict[int, Any], dump: Callable[[Any], bytes], is_data_only: bool
) -> None:
    """Replaces each result that cannot be encoded with an error."""
    for index, result in enumerate(results):
        try:
            dump(result)
        except Exception as error:
            message = f"cannot pickle the result: {error}; return a value such as a list, not a generator or file"
            if is_data_only:
                message = f"an untrusted node cannot return this result: {error}; convert it, or remove allow_untrusted"
            results[index], errors[index] = None, _encode_error(TypeError(message), dump)


def _memory_used() -> int:
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def main() -> None:
    sys.modules[__name__] = sys.modules["__main__"]
    del os.environ["MUSTER_WORKER"]
    token = os.environ.pop("MUSTER_WORKER_TOKEN").encode()
    place = (os.environ.get("HOST", "127.0.0.1"), int(os.environ["PORT"]))
    _Worker(token, int(os.environ.get("MUSTER_WORKER_MEMORY", "0"))).serve(socket.create_server(place, backlog=1024))
