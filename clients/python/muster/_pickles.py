"""Pickles functions and arguments with cloudpickle, and decodes the results that workers return."""

from __future__ import annotations

import dataclasses
import enum
import functools
import io
import pickle
import sys
import types
from typing import Any, Iterable, NamedTuple, Optional

from . import _data, _modules
from . import _worker as _imported
from ._api import MusterError

# Pickles refer to the worker's module by this name. Inside a worker, it is already registered.
_worker: Any = sys.modules.setdefault(_imported.__name__, _imported)
_CACHED = type(functools.lru_cache(len))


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

        def __init__(self, file: io.BytesIO, sent: Optional[dict[int, Any]]) -> None:
            buffers: list[memoryview] = []
            super().__init__(file, _worker.PROTOCOL, _worker.collect_large(buffers))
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
            if kind is types.CodeType:
                self.code.append(value)
            elif kind is types.ModuleType:
                self.modules.add(value.__name__)
            elif kind is functools.cached_property:
                return kind, (value.func,), {"attrname": value.attrname}
            elif kind is _CACHED:
                self.modules.add(value.__module__ or "")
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
            return reduced

    return Pickler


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

    def __init__(self, function: Any, allows_untrusted: bool, is_unary: bool = False) -> None:
        if not callable(function):
            raise TypeError(f"{type(function).__name__} object is not callable")
        self._definitions: dict[int, Any] = {}
        self._sent: Optional[dict[int, Any]] = None
        content, pickler = self._dump(function, "the function or a value that it uses")
        self._sent = dict(self._definitions)
        self._is_unary = is_unary
        # These are copies, so that all workers get the same values even if the program changes an array later.
        self.buffers = [bytes(buffer) for buffer in pickler.buffers]
        self.has_code = bool(pickler.code)
        names = pickler.modules.union(*map(_modules.imports_in, pickler.code))
        modules = _modules.collect(names, includes_loaded=not allows_untrusted)
        self.pickles = (pickle.dumps((sys.version_info[:2], modules), _worker.PROTOCOL), content)

    def dump_calls(self, calls: list[Any]) -> PickledCalls:
        """Raises MusterError if pickling fails."""
        content, pickler = self._dump((calls, self._is_unary), "an argument")
        return PickledCalls(content, pickler.buffers, bool(pickler.code))

    def _dump(self, value: Any, subject: str) -> tuple[bytes, Any]:
        file = io.BytesIO()
        pickler = _pickler_class()(file, self._sent)
        try:
            # The two lists are filled while the value is pickled.
            pickler.dump((value, pickler.members, pickler.definitions))
        except Exception as error:
            suggestion = "create that object inside the function, or define it in a module instead of the main program"
            raise MusterError("INVALID_ARGUMENT", f"cannot pickle {subject}", str(error), suggestion) from error
        self._definitions.update(pickler.definitions)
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
