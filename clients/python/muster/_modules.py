"""Collects the source and the variables of the modules that a worker needs and cannot import by itself."""

from __future__ import annotations

import abc
import contextlib
import dis
import functools
import importlib.util
import os
import pickle
import site
import sys
import sysconfig
import time
import tokenize
import types
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from typing import Any, Callable, Iterable, Iterator, Optional

from ._api import MusterError

#: Each variable's name followed by any attribute names, its ``id`` in this process, and its pickle.
Variables = list[tuple[tuple[str, ...], int, bytes]]
#: ``(path, is_package, source, variables)`` by module name.
Modules = dict[str, tuple[str, bool, str, Variables]]

#: Packages that are sent although they are installed, because both ends must use the same version.
_SENT_PACKAGES = ("cloudpickle", __name__.split(".")[0])
_ATTRIBUTE_DEPTH_MAX = 3
_INSTALL_PATHS = ("stdlib", "platstdlib", "purelib", "platlib")
_INSTALLED = tuple(
    path.rstrip("/") + "/"
    for path in (*map(sysconfig.get_path, _INSTALL_PATHS), *site.getsitepackages(), site.getusersitepackages())
)
#: The source of each loaded module as it was first read. Reloading a module replaces its spec.
_sources: dict[str, tuple[ModuleSpec, str]] = {}
#: Modules that are known not to belong to the program. Checking thousands of them would dominate a short call.
_installed_modules: dict[str, Any] = {}


def collect(
    names: Iterable[str], dump: Optional[Callable[[Any], Optional[bytes]]], known: Iterable[str] = ()
) -> Modules:
    """Returns the program's modules among ``names``, and those that they import at any level, except ``known`` ones.

    Without ``dump``, they have no variables.
    """
    pending = list(names)
    seen, found = {"", "__main__", "__mp_main__", "muster_worker", *known}, {}
    while pending:
        name = pending.pop()
        if name in seen:
            continue
        seen.add(name)
        parent = name.rpartition(".")[0]
        pending.append(parent)
        spec = _find_spec(name)
        if spec is None or _is_sent(name) or not _is_program_spec(spec):
            continue
        try:
            source = _source_of(name, spec)
            is_package = spec.submodule_search_locations is not None
            variables = [] if dump is None else variables_of(name, dump)
            pending += _imports_in_source(source, name if is_package else parent)
        except (OSError, ValueError, SyntaxError):
            # If a function needs this module, the worker reports the import error.
            continue
        found[name] = (spec.origin or "", is_package, source, variables)
    return found


@functools.lru_cache
def pickled_packages() -> bytes:
    """Returns the modules of the sent packages, in the format of ``collect``. Call it after importing them."""
    specs = {name: _find_spec(name) for name in list(sys.modules) if _is_sent(name)}
    try:
        modules: Modules = {
            name: (spec.origin or "", spec.submodule_search_locations is not None, _source_of(name, spec), [])
            for name, spec in specs.items()
            if spec is not None and spec.name == name
        }
    except OSError as error:
        # The caller would take an OSError for a lost connection, and retry forever.
        problem = "cannot read the source of the client, which its workers need"
        raise MusterError("INVALID_CONFIG", problem, str(error), "reinstall it, and restart Python") from error
    return pickle.dumps(modules)


def loaded_program_modules() -> Iterator[str]:
    for name, module in list(sys.modules.items()):
        if _installed_modules.get(name) is module:
            continue
        if is_program_module(name):
            yield name
        else:
            _installed_modules[name] = module


def is_program_module(name: str) -> bool:
    """Returns whether a module is loaded and belongs to the user's program instead of an installed package."""
    spec = _namespace_of(name).get("__spec__")
    return name == "__main__" or (isinstance(spec, ModuleSpec) and not _is_sent(name) and _is_program_spec(spec))


def is_installed_package(name: str) -> bool:
    """Returns whether this process can import a module that belongs neither to the program nor to Python."""
    spec = _find_spec(name)
    places = [spec.origin] if spec and spec.origin else getattr(spec, "submodule_search_locations", None) or ()
    return any("-packages" in place and _is_installed(place) for place in places)


def installed_imports(names: Iterable[str]) -> set[str]:
    """Returns the installed modules among ``names``, and those that the program's modules among them import."""
    found = set(names)
    for name, (_, is_package, source, _) in collect(list(found), None).items():
        found.update(_imports_in_source(source, name if is_package else name.rpartition(".")[0]))
    return {name for name in found if (top := name.partition(".")[0]).isidentifier() and is_installed_package(top)}


def imports_in(code: types.CodeType, package: str = "") -> Iterator[str]:
    """Yields every name that an import statement in ``code`` could load as a module."""
    for each in _nested(code):
        steps = [step for step in dis.get_instructions(each) if step.opname != "EXTENDED_ARG"]
        for level, members, step in zip(steps, steps[1:], steps[2:]):
            if step.opname == "IMPORT_NAME" and (package or not level.argval):
                try:
                    name = importlib.util.resolve_name("." * level.argval + step.argval, package)
                except ImportError:
                    continue
                yield name
                yield from (f"{name}.{member}" for member in members.argval or ())


@functools.lru_cache(maxsize=1024)
def _imports_in_source(source: str, package: str) -> tuple[str, ...]:
    return tuple(imports_in(compile(source, "<module>", "exec", dont_inherit=True), package))


def _nested(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _nested(constant)


def _is_sent(name: str) -> bool:
    return name.partition(".")[0] in _SENT_PACKAGES


def _namespace_of(name: str) -> dict[str, Any]:
    module = sys.modules.get(name)
    # Ordinary attribute access would load a lazily imported module.
    return object.__getattribute__(module, "__dict__") if issubclass(type(module), types.ModuleType) else {}


def _is_program_spec(spec: ModuleSpec) -> bool:
    if spec.origin is not None:
        return spec.origin.endswith(".py") and not _is_installed(spec.origin)
    # A package without __init__.py.
    return any(not _is_installed(path) for path in spec.submodule_search_locations or ())


def _is_installed(path: str) -> bool:
    return path.startswith(_INSTALLED) or "/site-packages/" in path or "/dist-packages/" in path


def _find_spec(name: str) -> Optional[ModuleSpec]:
    """Locates a module without importing it or its parents."""
    if name in sys.modules:
        return _namespace_of(name).get("__spec__")
    parent, _, last = name.rpartition(".")
    if not parent:
        return importlib.util.find_spec(name)
    locations = getattr(_find_spec(parent), "submodule_search_locations", None)
    return PathFinder.find_spec(last, list(locations)) if locations else None


def _source_of(name: str, spec: ModuleSpec) -> str:
    """Returns the source that this process runs, which differs from the file after an edit without a reload."""
    if name in _sources and _sources[name][0] is spec:
        return _sources[name][1]
    if spec.origin is None:
        return ""
    if type(spec.loader).__module__ in ("muster_worker", "zipimport"):
        # Inside a worker, or in an archive such as a wheel on PYTHONPATH, the module has no file.
        return spec.loader.get_source(name)  # type: ignore[union-attr]
    with tokenize.open(spec.origin) as file:
        source = file.read()
    if name in sys.modules:
        if _was_edited(name, spec, source):
            message = f"{spec.origin} was edited after it was imported; call importlib.reload({name}) or restart Python"
            # Only the functions that need this module fail.
            return f"raise ImportError({message!r})"
        _sources[name] = (spec, source)
    return source


def _was_edited(name: str, spec: ModuleSpec, source: str) -> bool:
    """Returns whether a loaded function or method differs from its definition in ``source``."""
    path = spec.origin or ""
    if type(spec.loader) is not SourceFileLoader or os.stat(path).st_mtime < _process_start_time():
        return False
    values = list(_namespace_of(name).values())
    values += [member for each in values if issubclass(type(each), type) for member in vars(each).values()]
    loaded = [each.__code__ for each in values if type(each) is types.FunctionType]
    defined = set(_nested(compile(source, path, "exec", dont_inherit=True)))
    return any(code.co_filename == path and code not in defined for code in loaded)


def _process_start_time() -> float:
    """Returns the start of this process in seconds since the epoch, or 0 if it is unknown."""
    try:
        with open("/proc/self/stat", "rb") as file:
            ticks = int(file.read().rpartition(b")")[2].split()[19])
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK")
    except (OSError, AttributeError):
        return 0.0


def variables_of(name: str, dump: Callable[[Any], Optional[bytes]]) -> Variables:
    """Returns a module's variables and class attributes, because the program may have changed them since the import.

    ``dump`` returns None for a value that cannot be sent. If that is an object of the program, its attributes are tried.
    """
    found: Variables = []
    pending: list[tuple[tuple[str, ...], Any]] = [((), _namespace_of(name))]
    for parents, namespace in pending:
        for key, value in list(namespace.items()):
            path, kind = (*parents, key), type(value)
            if type(key) is not str or key.startswith("__") or issubclass(kind, types.ModuleType):
                continue
            if issubclass(kind, (type, types.FunctionType)) and (value.__module__, value.__name__) == (name, key):
                # The source defines it. Other metaclasses manage the attributes of their classes themselves.
                has_attributes = kind in (type, abc.ABCMeta)
            elif parents and hasattr(kind, "__get__") and kind is not types.FunctionType:
                continue
            elif (pickled := dump(value)) is not None:
                found.append((path, id(value), pickled))
                continue
            else:
                has_attributes = kind is types.SimpleNamespace or is_program_module(kind.__module__)
            if has_attributes and len(path) < _ATTRIBUTE_DEPTH_MAX:
                with contextlib.suppress(Exception):
                    pending.append((path, vars(value)))
    return found
