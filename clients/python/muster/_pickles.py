"""Pickles functions and arguments with cloudpickle, and decodes the results that workers return."""

from __future__ import annotations

import dataclasses
import enum
import functools
import io
import os
import pickle
import secrets
import sys
import threading
import types
from typing import Any, Iterable, NamedTuple, Optional

from . import _data, _modules
from . import _worker as _imported
from ._api import MusterError
from ._local_state import reject_local_state

# Pickles refer to the worker's module by this name. Inside a worker, it is already registered.
_worker: Any = sys.modules.setdefault(_imported.__name__, _imported)
_CACHED = type(functools.lru_cache(len))
#: Copies of these packages' generators would make all workers draw the same random numbers.
_RANDOM_PACKAGES = ("random", "numpy.random")
#: A larger variable is sent only if a function refers to its module.
_UNRELATED_VARIABLE_BYTES_MAX = 1 << 20


class UnpicklableError(MusterError, pickle.PicklingError, TypeError):
    """A function or argument cannot be pickled. Process pools raise one of the two standard classes."""


@functools.lru_cache
def _pickler_class() -> Any:
    """Imports cloudpickle on first use, so that programs that call no functions do not load it."""
    try:
        import cloudpickle
    except ImportError as error:
        suggestion = "run `pip install cloudpickle`, or install the system package python3-cloudpickle"
        raise MusterError("FAILED_PRECONDITION", "remote functions require cloudpickle", None, suggestion) from error

    class Pickler(cloudpickle.CloudPickler):
        """Records what a pickle refers to, and covers standard types that cloudpickle copies incorrectly."""

        def __init__(
            self, file: io.BytesIO, sent: Optional[dict[int, Any]], shares_main: bool, is_variable: bool = False
        ) -> None:
            buffers: list[memoryview] = []
            super().__init__(file, _worker.PROTOCOL, None if is_variable else _worker.collect_large(buffers))
            self._shares_main = shares_main
            self._is_variable = is_variable
            self.buffers = buffers
            #: The definitions that were sent with the function, or None while the function is pickled.
            self._sent = sent
            #: The classes and functions that were pickled by value, each with its key.
            self.definitions: list[tuple[int, Any]] = []
            #: The members of the enums among them, each with the attributes that its ``__init__`` has set.
            self.members: list[tuple[enum.Enum, dict[str, Any]]] = []
            self.modules: set[str] = set()
            self.code: list[types.CodeType] = []

        def reducer_override(self, value: Any) -> Any:
            kind = type(value)
            if self._sent and id(value) in self._sent:
                return _worker.definition, (id(value),)
            if issubclass(kind, (type, types.FunctionType)):
                return self._reduce_definition(value)
            if self._is_variable and _belongs_to_process(kind):
                raise pickle.PicklingError
            reject_local_state(value)
            if kind is types.CodeType:
                self.code.append(value)
            elif kind is types.ModuleType:
                self.modules.add(value.__name__)
            elif kind is functools.cached_property:
                return kind, (value.func,), {"attrname": value.attrname}
            elif kind is _CACHED:
                self.modules.add(value.__module__ or "")
                is_global = value.__module__ == "__main__" and value.__qualname__.isidentifier()
                if self._shares_main and is_global and getattr(sys.modules["__main__"], value.__name__, None) is value:
                    return _worker.shared_cached, (value.__wrapped__, value.cache_parameters(), value.__name__)
                if value.__module__ == "__main__" or "<" in value.__qualname__:
                    return _worker.make_cached, (value.__wrapped__, value.cache_parameters())
            elif value is dataclasses.MISSING:
                return getattr, (dataclasses, "MISSING")
            elif kind is type(dataclasses._FIELD):  # type: ignore[attr-defined]
                # These sentinels are compared by identity.
                return getattr, (dataclasses, value.name)
            elif issubclass(kind, BaseException):
                return _worker.reduce_exception(value)
            return super().reducer_override(value)

        def _reduce_definition(self, value: Any) -> Any:
            self.modules.add(value.__module__ or "")
            reduced = super().reducer_override(value)
            if reduced is not NotImplemented and self._is_variable and _is_local_to_module(value):
                # A copy would be detached from the variables of its module.
                raise pickle.PicklingError
            if reduced is not NotImplemented and NamedTuple in vars(value).get("__orig_bases__", ()):
                # cloudpickle 2.2.0 rebuilds the class from a body that typing.NamedTuple rejects.
                body = reduced[1][3]
                body.pop("__slots__", None)
                body["__module__"] = value.__module__
            # Functions among the arguments are not recorded, because there can be a new one for every call.
            if reduced is not NotImplemented and (self._sent is None or isinstance(value, type)):
                self.definitions.append((id(value), value))
                members: Any = value if isinstance(value, enum.EnumMeta) else ()
                for member in members:
                    own = {name: each for name, each in vars(member).items() if not name.endswith("_")}
                    self.members.append((member, own))
            return _in_shared_main(value, reduced) if self._shares_main and reduced is not NotImplemented else reduced

    return Pickler


def _belongs_to_process(kind: type) -> bool:
    """Returns whether each process needs its own instance: a random number generator, a file or the environment."""
    modules = [f"{base.__module__}." for base in kind.__mro__]
    is_random = any(module.startswith(f"{package}.") for module in modules for package in _RANDOM_PACKAGES)
    return is_random or kind.__name__ == "Generator" or issubclass(kind, (io.IOBase, type(os.environ)))


def _is_local_to_module(definition: Any) -> bool:
    return definition.__module__ != "__main__" and _modules.is_program_module(definition.__module__)


class _MainNamespace:
    def __reduce__(self) -> Any:
        return _worker.main_namespace, ()


def _in_shared_main(definition: Any, reduced: Any) -> Any:
    """Changes a reduction so that the globals and class attributes that a worker already has keep their values."""
    if len(reduced) < 6:
        return reduced
    create, arguments, state, _, _, set_state = reduced
    if isinstance(definition, type):
        return create, arguments, (set_state, state), None, None, _worker.set_class_state
    if definition.__globals__ is not vars(sys.modules["__main__"]):
        return reduced
    # These are the arguments of `types.FunctionType`.
    arguments = (arguments[0], _MainNamespace(), *arguments[2:])
    return create, arguments, (set_state, state), None, None, _worker.set_function_state


class _BoundedFile(io.BytesIO):
    bytes_max = float("inf")

    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > self.bytes_max:
            raise pickle.PicklingError
        return super().write(data)


class _VariableDumper:
    """Pickles the variables of modules, and records the definitions that they contain."""

    def __init__(self, definitions: dict[int, Any], shares_main: bool) -> None:
        self._definitions = definitions
        self._shares_main = shares_main
        #: Workers identify these values by their ids, so no other object may reuse one.
        self._values: list[Any] = []
        self.has_code = False

    def __call__(self, value: Any, bytes_max: float = float("inf")) -> Optional[bytes]:
        file = _BoundedFile()
        file.bytes_max = bytes_max
        pickler = _pickler_class()(file, {}, self._shares_main, is_variable=True)
        try:
            pickler.dump((value, pickler.members, pickler.definitions))
        except Exception:
            return None
        if pickler.code and "__main__" not in pickler.modules:
            # An object of a library must not make the function depend on the Python version.
            return None
        self._definitions.update(pickler.definitions)
        self._values.append(value)
        self.has_code |= bool(pickler.code)
        return file.getvalue()


def _changed_environment() -> dict[str, str]:
    """Returns the environment variables that the program has set itself."""
    return {
        name: value
        for name, value in os.environ.items()
        if _INITIAL_ENVIRONMENT.get(name) != value and not name.startswith("MUSTER_")
    }


def _initial_environment() -> dict[str, str]:
    try:
        with open("/proc/self/environ", "rb") as file:
            return dict(os.fsdecode(entry).partition("=")[::2] for entry in file.read().split(b"\0"))
    except OSError:
        return dict(os.environ)


_INITIAL_ENVIRONMENT = _initial_environment()


class Scope:
    """The state that the calls of one executor share on each worker: its modules stay loaded from call to call.

    With ``inherits``, a worker resembles a process of ``ProcessPoolExecutor``: it starts with the program's variables,
    and keeps the globals of the main program. Otherwise it resembles one of loky: modules start as they were imported,
    and each call gets its own copy of those globals.
    """

    def __init__(self, allows_untrusted: bool, inherits: bool, initializer: Any = None) -> None:
        self.allows_untrusted = allows_untrusted
        self.inherits = inherits
        #: The classes that any call has sent by value, because a later result can refer to them.
        self.classes: dict[int, Any] = {}
        self.variables = _VariableDumper(self.classes, inherits)
        #: The request that prepares a worker. It is replaced when a call needs more modules.
        self.message = b""
        self._key = secrets.token_hex(8)
        self._lock = threading.RLock()
        self._modules: _modules.Modules = {}
        self._initializer = initializer
        self._pickled_initializer: Any = None
        self._environment: Optional[dict[str, str]] = None
        self._argv = [""] if allows_untrusted else list(sys.argv)

    def start(self) -> None:
        """Records the program's current state, unless that has been done. Raises MusterError."""
        with self._lock:
            if self._environment is not None:
                return
            if self._initializer is not None:
                function = Function(self._initializer, self.allows_untrusted, scope=self)
                self.variables.has_code |= function.has_code
                self._pickled_initializer = (function.pickles[0], function.buffers)
            self._environment, self.message = {} if self.allows_untrusted else _changed_environment(), b""
            self.include(() if self.allows_untrusted else _modules.loaded_program_modules())

    def include(self, names: Iterable[str]) -> None:
        with self._lock:
            added = _modules.collect(names, self.variables if self.inherits else None, self._modules)
            if added or not self.message:
                self._modules.update(added)
                process = (self._environment, self._argv, self._pickled_initializer)
                state = (self._key, sys.version_info[:2], self._modules, *process)
                self.message = pickle.dumps(state, _worker.PROTOCOL)


class PickledCalls(NamedTuple):
    content: bytes
    #: Views of the large arrays among the arguments.
    buffers: list[memoryview]
    #: Whether the calls contain bytecode.
    has_code: bool


class Function:
    """A function, pickled for sending to workers, and the codec for its arguments and results.

    A class or function that is pickled by value is called a definition. Results refer to definitions by key.
    A copy would make cloudpickle overwrite the methods of the original class in this process.

    A call is a tuple of arguments or, with ``is_unary``, the only argument.
    """

    def __init__(
        self, function: Any, allows_untrusted: bool, is_unary: bool = False, scope: Optional[Scope] = None
    ) -> None:
        if not callable(function):
            raise TypeError(f"{type(function).__name__} object is not callable")
        self.scope = scope
        #: The modules that the function and its arguments refer to.
        self.modules: set[str] = set()
        self._definitions: dict[int, Any] = {}
        self._sent: Optional[dict[int, Any]] = None
        content, pickler = self._dump(function, "the function or a value that it uses")
        self._sent = dict(self._definitions)
        self._is_unary = is_unary
        # These are copies, so that all workers get the same values even if the program changes an array later.
        self.buffers = [bytes(buffer) for buffer in pickler.buffers]
        self.has_code = bool(pickler.code)
        names = pickler.modules.union(*map(_modules.imports_in, pickler.code))
        self.modules.update(names)
        if scope is not None:
            scope.include(names)
            scope.classes.update({key: each for key, each in self._sent.items() if isinstance(each, type)})
            self._definitions.update(scope.classes)
            self.has_code |= scope.variables.has_code
            self.pickles: tuple[bytes, ...] = (content,)
            return
        dump = _VariableDumper(self._definitions, shares_main=False)
        modules = _modules.collect(names, dump)
        if not allows_untrusted:
            dump_small = functools.partial(dump, bytes_max=_UNRELATED_VARIABLE_BYTES_MAX)
            modules.update(_modules.collect(_modules.loaded_program_modules(), dump_small, modules))
        self.has_code |= dump.has_code
        self.pickles = (pickle.dumps((sys.version_info[:2], modules), _worker.PROTOCOL), content)

    def dump_calls(self, calls: list[Any]) -> PickledCalls:
        """Raises MusterError if pickling fails."""
        content, pickler = self._dump((calls, self._is_unary), "an argument")
        return PickledCalls(content, pickler.buffers, bool(pickler.code))

    def _dump(self, value: Any, subject: str) -> tuple[bytes, Any]:
        file = io.BytesIO()
        pickler = _pickler_class()(file, self._sent, self.scope is not None and self.scope.inherits)
        try:
            # The two lists are filled while the value is pickled.
            pickler.dump((value, pickler.members, pickler.definitions))
        except MusterError:
            raise
        except Exception as error:
            suggestion = "create that object inside the function, or define it in a module instead of the main program"
            raise UnpicklableError("INVALID_ARGUMENT", f"cannot pickle {subject}", str(error), suggestion) from error
        self._definitions.update(pickler.definitions)
        self.modules.update(pickler.modules)
        return file.getvalue(), pickler

    def load(self, data: Any, is_trusted: bool, buffers: Iterable[Any] = ()) -> Any:
        """Decodes a response. Only a trusted node's response is a pickle, which can run code in this process."""
        if is_trusted:
            return _worker.Unpickler(data, self._definitions, buffers).load()
        try:
            return _data.loads(data, self._find_class)
        except Exception as error:
            raise MusterError("PERMISSION_DENIED", "invalid result from an untrusted node", str(error)[:200]) from None

    def _find_class(self, reference: Any) -> type:
        """Returns a definition, a class of the program or an exception class. Never imports a module."""
        if isinstance(reference, int):
            return self._definitions[reference]
        module, name = reference
        found: Any = sys.modules[module]
        for part in name.split("."):
            found = vars(found)[part]
        is_own = isinstance(found, type) and _modules.is_program_module(found.__module__)
        if not is_own and not (isinstance(found, type) and issubclass(found, Exception)):
            raise TypeError(f"{module}.{name} is not a class of this program")
        return found
