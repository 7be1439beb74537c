"""The data-only format for results from untrusted nodes.

A value is JSON: null, a boolean, a number, a string, or an array of a tag and its fields. The tags are fixed.
Decoding imports no module that the sender chooses, and calls no constructor of the program's classes.
"""

from __future__ import annotations

import base64
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import json
import pathlib
import sys
import uuid
import zoneinfo
from typing import Any, Callable

from . import _worker


def _clock(value: Any) -> tuple[Any, ...]:
    return value.hour, value.minute, value.second, value.microsecond, value.tzinfo, value.fold


#: For each type, a function that returns its fields and a function that builds it from them.
_TYPES: dict[type, tuple[Callable[[Any], Any], Callable[..., Any]]] = {
    **{kind: (iter, lambda *items, kind=kind: kind(items)) for kind in (list, tuple, set, frozenset)},
    **{
        kind: (lambda it: (list(it), list(it.values())), lambda keys, values, kind=kind: kind(dict(zip(keys, values))))
        for kind in (dict, collections.OrderedDict, collections.Counter)
    },
    collections.deque: (lambda it: (list(it), it.maxlen), collections.deque),
    bytes: (lambda it: [base64.b64encode(it).decode()], base64.b64decode),
    bytearray: (lambda it: [base64.b64encode(it).decode()], lambda text: bytearray(base64.b64decode(text))),
    complex: (lambda it: (it.real, it.imag), complex),
    decimal.Decimal: (lambda it: [str(it)], decimal.Decimal),
    fractions.Fraction: (lambda it: it.as_integer_ratio(), lambda top, bottom: fractions.Fraction(top, bottom or 0)),
    uuid.UUID: (lambda it: [it.hex], uuid.UUID),
    pathlib.PurePosixPath: (lambda it: [str(it)], pathlib.PurePosixPath),
    pathlib.PosixPath: (lambda it: [str(it)], pathlib.Path),
    datetime.date: (lambda it: (it.year, it.month, it.day), datetime.date),
    datetime.time: (_clock, lambda *fields: datetime.time(*fields[:-1], fold=fields[-1])),
    datetime.datetime: (lambda it: (it.date(), it.timetz()), datetime.datetime.combine),
    datetime.timedelta: (lambda it: (it.days, it.seconds, it.microseconds), datetime.timedelta),
    datetime.timezone: (lambda it: it.__getinitargs__(), datetime.timezone),
    zoneinfo.ZoneInfo: (lambda it: [it.key], zoneinfo.ZoneInfo),
}


def dumps(value: Any, key_of: Callable[[type], Any]) -> bytes:
    """Encodes a value. ``key_of`` returns the client's key for a class, or None. Raises TypeError."""

    def encode(each: Any) -> Any:
        if each is None or type(each) in (bool, int, float, str):
            return each
        tag, fields = _split(each, lambda kind: key_of(kind) or (kind.__module__, kind.__qualname__))
        return [tag, *map(encode, fields)]

    return json.dumps(encode(value), separators=(",", ":")).encode()


def _split(value: Any, reference: Callable[[type], Any]) -> tuple[str, Any]:
    kind = type(value)
    if kind in _TYPES:
        return kind.__name__, _TYPES[kind][0](value)
    if isinstance(value, enum.Enum):
        return "enum", (reference(kind), value.value)
    if isinstance(value, tuple) and hasattr(kind, "_fields"):
        return "namedtuple", (reference(kind), list(value))
    if isinstance(value, Exception):
        return "exception", (reference(kind), _worker.exception_arguments(value), _worker.exception_attributes(value))
    if dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
        # Attributes that are not fields would be lost.
        if set(getattr(value, "__dict__", ())) <= set(names):
            return "dataclass", (reference(kind), [getattr(value, name) for name in names])
    numpy, pandas = sys.modules.get("numpy"), sys.modules.get("pandas")
    if numpy and (kind is numpy.ndarray or isinstance(value, numpy.generic)):
        if value.dtype == object:
            return "objects", (value.shape, value.ravel().tolist())
        descriptor = numpy.lib.format.dtype_to_descr(value.dtype)
        if not value.dtype.hasobject and numpy.lib.format.descr_to_dtype(descriptor) == value.dtype:
            return "array", (descriptor, value.shape, kind is not numpy.ndarray, value.tobytes())
    if pandas and kind is pandas.DataFrame:
        return "frame", (value.index, value.columns, [_column(value.iloc[:, at]) for at in range(value.shape[1])])
    if pandas and kind is pandas.Series:
        return "series", (value.index, value.name, _column(value))
    if pandas and kind is pandas.RangeIndex:
        return "rangeindex", (value.start, value.stop, value.step, value.name)
    if pandas and kind is pandas.MultiIndex:
        return "multiindex", [value.get_level_values(at) for at in range(value.nlevels)]
    if pandas and isinstance(value, pandas.Index):
        return "index", (_column(value), value.name, getattr(value, "freqstr", None))
    raise TypeError(f"{kind.__module__}.{kind.__qualname__} is not plain data")


def _column(column: Any) -> tuple[Any, Any]:
    """Returns the values of a series or an index, and the name of its dtype if that is a string dtype."""
    if isinstance(column.dtype, sys.modules["numpy"].dtype):
        return column.to_numpy(), None
    if str(column.dtype) in ("str", "string"):
        return column.to_numpy(object, na_value=None), str(column.dtype)
    raise TypeError(f"the pandas dtype {column.dtype} is not plain data")


def loads(data: Any, find_class: Callable[[Any], type]) -> Any:
    """Decodes a value. ``find_class`` resolves a class reference. Malformed data can raise any Exception."""

    def decode(each: Any) -> Any:
        if type(each) is dict:
            raise ValueError("unexpected JSON object")
        if type(each) is not list:
            return each
        tag, fields = each[0], [decode(field) for field in each[1:]]
        if tag in _INSTANCES:
            return _INSTANCES[tag](find_class(fields[0]), *fields[1:])
        return _BUILDERS[tag](*fields)

    return decode(json.loads(bytes(data)))


def _make_member(kind: Any, value: Any) -> Any:
    if not isinstance(kind, enum.EnumMeta):
        raise TypeError(f"{kind} is not an enum")
    return kind(value)


def _make_named_tuple(kind: Any, values: list[Any]) -> Any:
    if len(values) != len(kind._fields):
        raise ValueError(f"wrong number of fields for {kind}")
    return tuple.__new__(kind, values)


def _make_dataclass(kind: Any, values: list[Any]) -> Any:
    fields = dataclasses.fields(kind)
    if len(values) != len(fields):
        raise ValueError(f"wrong number of fields for {kind}")
    made = object.__new__(kind)
    for field, value in zip(fields, values):
        object.__setattr__(made, field.name, value)
    return made


def _make_exception(kind: Any, arguments: tuple[Any, ...], attributes: dict[str, Any]) -> Any:
    # SystemExit and KeyboardInterrupt would let the sender end this program, and a finaliser would act on its data.
    if not issubclass(kind, Exception) or hasattr(kind, "__del__"):
        raise TypeError(f"{kind} is not an ordinary exception")
    error = _worker.make_exception(kind, arguments)
    for name, value in attributes.items():
        member = getattr(kind, name, None)
        # Methods and properties cannot be replaced or invoked.
        if type(member).__name__ == "member_descriptor" or not hasattr(member, "__get__"):
            object.__setattr__(error, name, value)
    return error


def _make_array(descriptor: Any, shape: tuple[int, ...], is_scalar: bool, content: bytes) -> Any:
    import numpy.lib.format

    dtype = numpy.lib.format.descr_to_dtype(descriptor)
    if dtype.hasobject:
        raise ValueError("cannot create an object array from raw bytes")
    # memoryview rejects integers, which bytearray would treat as a size. NumPy rejects a buffer that is too small.
    array = numpy.ndarray(shape, dtype, bytearray(memoryview(content)))
    return array[()] if is_scalar else array


def _make_objects(shape: tuple[int, ...], values: list[Any]) -> Any:
    import numpy

    array = numpy.empty(len(values), object)
    for index, value in enumerate(values):
        array[index] = value
    return array.reshape(shape)


def _pandas() -> Any:
    import pandas

    return pandas


def _column_arguments(column: tuple[Any, Any]) -> dict[str, Any]:
    values, name = column
    if name not in (None, "str", "string"):
        raise ValueError("unknown string dtype")
    return {"data": values, "dtype": name or values.dtype}


def _make_index(column: tuple[Any, Any], name: Any, frequency: Any) -> Any:
    index = _pandas().Index(**_column_arguments(column), name=name, tupleize_cols=False)
    if frequency is not None:
        index.freq = frequency
    return index


def _make_frame(index: Any, names: Any, columns: list[Any]) -> Any:
    series = {at: _pandas().Series(**_column_arguments(column)) for at, column in enumerate(columns)}
    frame = _pandas().DataFrame(series, index=range(len(index)))
    frame.index, frame.columns = index, names
    return frame


_INSTANCES: dict[str, Callable[..., Any]] = {
    "enum": _make_member,
    "namedtuple": _make_named_tuple,
    "dataclass": _make_dataclass,
    "exception": _make_exception,
}
_BUILDERS: dict[str, Callable[..., Any]] = {
    **{kind.__name__: build for kind, (_, build) in _TYPES.items()},
    "array": _make_array,
    "objects": _make_objects,
    "frame": _make_frame,
    "series": lambda index, name, column: _pandas().Series(**_column_arguments(column), index=index, name=name),
    "index": _make_index,
    "rangeindex": lambda start, stop, step, name: _pandas().RangeIndex(start, stop, step, name=name),
    "multiindex": lambda *levels: _pandas().MultiIndex.from_arrays(levels),
}
