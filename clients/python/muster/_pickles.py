"""Pickles functions and arguments for workers, and unpickles their results with restrictions."""

from __future__ import annotations

import collections
import dataclasses
import dis
import enum
import functools
import importlib
import io
import marshal
import pickle
import site
import sys
import sysconfig
import types
import typing
from typing import Any, Iterator

from . import _worker
from ._api import MusterError

# Register the module under the name that it has in workers.
sys.modules[_worker.__name__] = _worker
_PROTOCOL = 5
_PACKAGE = __name__.split(".")[0]
#: Built-in types that cannot be imported by their own name, with their name in the ``types`` module.
_UNNAMED = {each: name for name, each in vars(types).items() if getattr(each, "__module__", "") == "builtins"}
_CACHED = type(functools.lru_cache(len))
#: Attributes that Python creates for each class, which are not copied.
_CLASS_INTERNALS = frozenset({"__dict__", "__weakref__", "__module__", "__qualname__", "__slots__", "_abc_impl"})
_FUNCTION_ATTRIBUTES = ("__defaults__", "__kwdefaults__", "__doc__", "__qualname__")


class Pickler(pickle.Pickler):
    """Pickles by value what workers cannot import: lambdas, and local or ``__main__`` functions and classes."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, _PROTOCOL)
        #: Whether the pickle contains bytecode, which is specific to one Python version.
        self.has_code = False

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, types.FunctionType) and _is_unimportable(value):
            self.has_code = True
            return _reduce_function(value)
        if isinstance(value, type) and _is_unimportable(value):
            return _reduce_class(value)
        if isinstance(value, type) and value in _UNNAMED:
            return getattr, (types, _UNNAMED[value])
        if isinstance(value, types.ModuleType):
            return importlib.import_module, (value.__name__,)
        if isinstance(value, types.CellType):
            try:
                return types.CellType, (), (value.cell_contents,), None, None, _worker.fill_cell
            except ValueError:
                return types.CellType, ()
        if isinstance(value, types.MappingProxyType):
            return types.MappingProxyType, (dict(value),)
        if isinstance(value, (classmethod, staticmethod)):
            return type(value), (value.__func__,)
        if type(value) is property:
            return property, (value.fget, value.fset, value.fdel, value.__doc__)
        if type(value) is functools.cached_property:
            return functools.cached_property, (value.func,)
        if type(value) is _CACHED and _is_unimportable(value):
            return _worker.make_cached, (value.__wrapped__, value.cache_parameters())
        if type(value) is typing.TypeVar and value.__module__ == "__main__":
            return typing.TypeVar, (value.__name__, *value.__constraints__)
        if value is dataclasses.MISSING:
            return getattr, (dataclasses, "MISSING")
        if type(value) is type(dataclasses._FIELD):  # type: ignore[attr-defined]
            # These sentinels are compared by identity.
            return getattr, (dataclasses, value.name)
        return NotImplemented


def dumps(value: Any) -> tuple[bytes, bool]:
    """Returns the pickle and whether it contains bytecode. Raises MusterError if pickling fails."""
    file = io.BytesIO()
    pickler = Pickler(file)
    try:
        pickler.dump(value)
    except (pickle.PicklingError, TypeError, AttributeError, RecursionError) as error:
        message = "cannot pickle a value for a worker"
        suggestion = "open files and connections inside the function"
        raise MusterError("INVALID_ARGUMENT", message, str(error), suggestion) from error
    return file.getvalue(), pickler.has_code


def _is_unimportable(value: Any) -> bool:
    if value.__module__ == "__main__":
        return True
    return "<" in value.__qualname__ and value.__module__ is not None


def _reduce_function(function: types.FunctionType) -> Any:
    module = function.__module__
    found = {}
    if module == "__main__":
        names = set(_globals_of(function.__code__))
        found = {name: function.__globals__[name] for name in names if name in function.__globals__}
    attributes = {name: getattr(function, name) for name in _FUNCTION_ATTRIBUTES}
    attributes.update(vars(function))
    closure = function.__closure__
    arguments = (marshal.dumps(function.__code__), function.__name__, module, closure)
    return _worker.make_function, arguments, (found, attributes), None, None, _worker.fill_function


def _globals_of(code: types.CodeType) -> Iterator[str]:
    for step in dis.get_instructions(code):
        if step.opname in ("LOAD_GLOBAL", "LOAD_NAME", "STORE_GLOBAL", "DELETE_GLOBAL"):
            yield step.argval
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _globals_of(constant)


def _reduce_class(value: type) -> Any:
    if value.__bases__ == (tuple,) and hasattr(value, "_field_defaults"):
        return _reduce_named_tuple(value)
    initial: dict[str, Any] = {"__module__": "__main__", "__qualname__": value.__qualname__}
    content = dict(vars(value))
    if isinstance(value, enum.EnumMeta):
        members = {name: member.value for name, member in value.__members__.items()}
        initial.update(members)
        content = {
            name: each
            for name, each in content.items()
            if isinstance(each, (types.FunctionType, property, classmethod, staticmethod))
            and name not in _ENUM_GENERATED
        }
    elif "__slots__" in content:
        initial["__slots__"] = content["__slots__"]
    rest = {
        name: each
        for name, each in content.items()
        if name not in _CLASS_INTERNALS
        and not isinstance(each, (types.MemberDescriptorType, types.GetSetDescriptorType))
    }
    # Use the bases as written in the source: Generic[T] rather than Generic.
    bases = content.get("__orig_bases__", value.__bases__)
    arguments = (type(value), value.__name__, bases, initial)
    return _worker.make_class, arguments, rest, None, None, _worker.fill_class


def _reduce_named_tuple(value: Any) -> Any:
    """Reduces a named tuple class. The worker regenerates everything except its custom attributes."""
    generated = vars(collections.namedtuple("template", value._fields))
    rest = {name: each for name, each in vars(value).items() if name not in generated and name != "__orig_bases__"}
    defaults = tuple(value._field_defaults.values())
    return _worker.make_named_tuple, (value.__name__, value._fields, defaults), rest, None, None, _worker.fill_class


#: Methods that the enum metaclass adds.
_ENUM_GENERATED = frozenset({"__new__", "__reduce_ex__", "__format__", "__str__", "__repr__"})


def program_sources() -> dict[str, tuple[bool, str]]:
    """Returns ``(is_package, source)`` by name for this package and every loaded module that is not installed."""
    found = {}
    for name, module in list(sys.modules.items()):
        is_known = name in ("__main__", _worker.__name__)
        if is_known or not (_is_program_module(module) or name.split(".")[0] == _PACKAGE):
            continue
        try:
            with open(module.__file__ or "", encoding="utf-8") as file:
                found[name] = (hasattr(module, "__path__"), file.read())
        except (OSError, ValueError):
            # If a function needs this module, the worker reports the import error.
            continue
    return found


def _is_program_module(module: types.ModuleType) -> bool:
    path = getattr(module, "__file__", None) or ""
    return path.endswith(".py") and not path.startswith(_INSTALLED)


_INSTALL_PATHS = ("stdlib", "platstdlib", "purelib", "platlib")
_INSTALLED = tuple(
    path.rstrip("/") + "/"
    for path in (*map(sysconfig.get_path, _INSTALL_PATHS), *site.getsitepackages(), site.getusersitepackages())
)

#: Types whose construction has no side effects. Workers are untrusted, so their results must not run code here.
_SAFE_GLOBALS: dict[str, frozenset[str]] = {
    "builtins": frozenset(
        "bytearray complex frozenset set slice range object NotImplemented Ellipsis int float str bytes list tuple dict "
        "bool".split()
    ),
    "collections": frozenset("OrderedDict defaultdict deque Counter ChainMap".split()),
    "datetime": frozenset("date datetime time timedelta timezone".split()),
    "decimal": frozenset({"Decimal"}),
    "fractions": frozenset({"Fraction"}),
    "uuid": frozenset({"UUID", "SafeUUID"}),
    "pathlib": frozenset("Path PosixPath WindowsPath PurePath PurePosixPath PureWindowsPath".split()),
    "ipaddress": frozenset("IPv4Address IPv6Address IPv4Network IPv6Network".split()),
    "array": frozenset({"array", "_array_reconstructor"}),
    "copyreg": frozenset({"_reconstructor", "__newobj__", "__newobj_ex__"}),
    "types": frozenset({"SimpleNamespace"}),
    # numpy's own types are excluded: they trust the pickle, which could declare raw bytes to be object pointers.
    _worker.__name__: frozenset("make_array make_array_of_objects".split()),
}


def _member(kind: Any, name: str) -> Any:
    """Replaces ``getattr``, which pickles use to refer to enum members, and allows only that use."""
    return enum.EnumMeta.__getitem__(kind, name)


class _Unpickler(pickle.Unpickler):
    """Restricts unpickling to plain values, exceptions and instances of the program's own classes."""

    def __init__(self, data: Any) -> None:
        super().__init__(io.BytesIO(data))
        #: Long-lived objects that the pickle refers to, each with a snapshot of its attributes.
        self._referenced: list[tuple[Any, dict[str, Any]]] = []

    def load(self) -> Any:
        try:
            return super().load()
        finally:
            # A pickle can also set attributes on the globals that it refers to, and so alter the program.
            for target, before in self._referenced:
                _revert_and_reject_changes(target, before)

    def find_class(self, module: str, name: str) -> Any:
        found = self._find(module, name)
        for target in (found, *getattr(found, "__members__", {}).values()):
            self._referenced.append((target, _attributes(target)))
        return found

    def _find(self, module: str, name: str) -> Any:
        if module == "builtins" and name == "getattr":
            return _member
        if name in _SAFE_GLOBALS.get(module, ()):
            return super().find_class(module, name)
        found = super().find_class(module, name) if module in sys.modules else None
        if isinstance(found, type) and found.__module__ == module:
            is_this_package = module.split(".")[0] == _PACKAGE
            if module == "builtins" or is_this_package:
                # Allow only exceptions. Other classes in these modules could, for example, start tasks.
                if issubclass(found, BaseException):
                    return found
            elif module == "__main__" or _is_program_module(sys.modules[module]):
                return found
        raise MusterError(
            "PERMISSION_DENIED",
            f"a worker returned a disallowed type: {module}.{name}",
            "results may contain only plain values, numpy arrays and instances of your own classes",
            "if you trust every node, use map(…, trust=True)",
        )


#: Writable attributes of classes and functions that ``vars()`` does not list.
_SPECIAL_ATTRIBUTES = ("__bases__", "__class__", "__code__", "__defaults__", "__kwdefaults__")


def _attributes(target: Any) -> dict[str, Any]:
    return {**vars(target), **{name: getattr(target, name) for name in _SPECIAL_ATTRIBUTES if hasattr(target, name)}}


def _revert_and_reject_changes(target: Any, before: dict[str, Any]) -> None:
    after = _attributes(target)
    names = before.keys() | after.keys()
    changed = {name for name in names if before.get(name, _MISSING) is not after.get(name, _MISSING)}
    for name in changed:
        if name in before:
            setattr(target, name, before[name])
        else:
            delattr(target, name)
    if changed:
        raise MusterError("PERMISSION_DENIED", f"a worker tried to modify {target}", ", ".join(sorted(changed)))


_MISSING = object()


def loads(data: Any, is_trusted: bool) -> Any:
    """Unpickles a response. Raises MusterError for disallowed content, and pickle's errors for corrupt data."""
    return pickle.loads(data) if is_trusted else _Unpickler(data).load()
