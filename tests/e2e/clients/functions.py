"""Checks that remote functions behave like local calls. Run by clients.test.ts, in an empty directory."""

import collections
import concurrent.futures
import dataclasses
import enum
import functools
import importlib
import json
import os
import pathlib
import subprocess
import sys
import threading
import typing
import unittest
import unittest.mock
import warnings
import xml.etree.ElementTree

import muster

sys.path.insert(0, os.getcwd())
cluster = muster.connect()
unittest.addModuleCleanup(cluster.close)
T = typing.TypeVar("T")
Pair = collections.namedtuple("Pair", "x y", defaults=[5])


class Mode(enum.Enum):
    FAST = 1
    EXACT = 2
    QUICK = 1


class Planet(enum.Enum):
    EARTH = (6, 1)

    def __init__(self, mass, moons):
        self.mass = mass


@dataclasses.dataclass(frozen=True)
class Point:
    x: int
    tags: list = dataclasses.field(default_factory=list)


class Row(typing.NamedTuple):
    a: int
    b: str = "z"

    def both(self):
        return f"{self.a}{self.b}"


class Box(typing.Generic[T]):
    def __init__(self, value):
        self._value = value

    @property
    def value(self):
        return self._value

    @value.setter
    def value(self, value):
        self._value = value

    @classmethod
    def make(cls, value):
        return cls(value)

    @staticmethod
    def factor():
        return FACTOR

    @functools.cached_property
    def scaled(self):
        return self._value * FACTOR


class Counter:
    count = 0


class HttpError(Exception):
    def __init__(self, status, *, url):
        super().__init__(f"{url} returned {status}")
        self.status = status


class MissingSetting(KeyError, AttributeError):
    pass


FACTOR, ORIGIN, STEPS = 10, Point(0), {Mode.FAST: 10, Mode.EXACT: 1000}


@functools.lru_cache(maxsize=None)
def fib(n):
    return n if n < 2 else fib(n - 1) + fib(n - 2)


def throw(error, cause=None):
    raise error from cause


def write(path, source):
    pathlib.Path(path).parent.mkdir(exist_ok=True)
    pathlib.Path(path).write_text(source)
    importlib.invalidate_caches()


class Functions(unittest.TestCase):
    def assert_like_local(self, function, *items):
        # The remote call comes first, because the local call can import modules.
        self.assertEqual(list(cluster.map(function, items, workers=1)), list(map(function, items)))

    def test_classes_keep_their_identity(self):
        self.assert_like_local(lambda mode: (STEPS.get(mode), mode is Mode.QUICK), *Mode, *Mode)
        self.assert_like_local(lambda n: (Mode(n), Planet.EARTH.mass, Planet.EARTH), 1, 2)
        self.assert_like_local(lambda point: (point == ORIGIN, point, Point(point.x + 1)), Point(0), Point(1))
        self.assert_like_local(dataclasses.asdict, Point(0), Point(1, ["a"]))
        self.assert_like_local(lambda point: dataclasses.replace(point, x=7), Point(0), Point(1))
        self.assert_like_local(lambda each: (isinstance(each, Box), type(each)), Box(1), 3)

    def test_classes_can_have_any_kind_of_member(self):
        def use(value):
            box = Box.make(value)
            box.value += 1
            return box.scaled, box.factor(), Pair(value), Row(value), Row(value).both(), fib(50)

        self.assert_like_local(use, 1)

    def test_results_do_not_replace_local_methods(self):
        before = dict(vars(Box))
        self.assertIs(type(cluster.run(Box, 3)), Box)
        self.assertEqual(dict(vars(Box)), before)

    def test_submodules_and_late_imports_are_available(self):
        write("tools/maths.py", "def double(x):\n    from . import late\n    return late.N * x, __file__")
        write("tools/late.py", "N = 2")
        write("later/value.py", "N = 7")
        import tools.maths

        def import_late(_):
            from later import value

            return value.N

        self.assert_like_local(tools.maths.double, 4)
        self.assert_like_local(import_late, 0)
        self.assert_like_local(lambda text: xml.etree.ElementTree.fromstring(text).tag, "<a/>")
        self.assert_like_local(lambda _: concurrent.futures.ThreadPoolExecutor.__name__, 0)

    def test_edited_modules_behave_as_they_do_locally(self):
        write("edited.py", "SCALE = 1\ndef f(x): return SCALE * x")
        import edited

        self.assert_like_local(edited.f, 2)
        edited.SCALE = 3
        self.assert_like_local(edited.f, 2)
        write("edited.py", "SCALE = 1\ndef f(x): return SCALE * x + 100")
        self.assert_like_local(edited.f, 2)
        importlib.reload(edited)
        self.assert_like_local(edited.f, 2)

    def test_a_module_that_was_edited_before_its_first_use_is_rejected(self):
        write("stale.py", "def f(): return 1")
        import stale

        write("stale.py", "def f(): return 22")
        self.assertRaisesRegex(ImportError, "importlib.reload", cluster.run, stale.f)

    def test_a_reused_worker_keeps_no_state(self):
        write("stateful.py", "import itertools\nnumbers = itertools.count()")
        import stateful

        def change():
            seen = next(stateful.numbers), hasattr(Counter, "extra"), Counter.count, os.getenv("LEFT"), os.getcwd()
            Counter.extra, Counter.count, os.environ["LEFT"] = 1, 1, "over"
            os.chdir("/")
            return seen, os.environ["MUSTER_TASK"]

        # A worker is replaced if another task is queued, so repeat until one has been reused.
        results = [cluster.run(change), cluster.run(change)]
        while results[-1][1] != results[-2][1]:
            results.append(cluster.run(change))
        self.assertEqual(results[-1], results[-2])

    def test_exceptions_keep_their_type_and_attributes(self):
        def describe(call):
            try:
                call()
            except BaseException as error:
                names = ("status", "errno", "filename", "returncode", "pos", "code", "name", "value")
                return type(error), str(error), [getattr(error, name, None) for name in names]

        for function in (
            lambda: throw(HttpError(404, url="/a")),
            lambda: throw(MissingSetting("a")),
            lambda: open("/missing"),
            lambda: json.loads("{"),
            lambda: b"\xff".decode(),
            lambda: subprocess.run(["false"], check=True),
            lambda: importlib.import_module("missing"),
            lambda: compile("(", "a.py", "exec"),
            lambda: threading.Lock().missing,
            lambda: next(iter([])),
            lambda: sys.exit(3),
        ):
            self.assertEqual(describe(lambda: cluster.run(function)), describe(function))

    def test_exceptions_keep_their_cause_and_survive_unpicklable_values(self):
        with self.assertRaises(ValueError) as raised:
            cluster.run(lambda: throw(ValueError(threading.Lock()), KeyError("a")))
        self.assertIs(type(raised.exception.__cause__), KeyError)
        self.assertIn("in throw", str(raised.exception.__cause__.__cause__))

    def test_workers_use_the_interpreter_that_setup_has_built(self):
        setup = "python3 -m venv --without-pip .venv"
        self.assertEqual(cluster.remote(lambda: sys.prefix, setup=setup, network=False)(), "/work/.venv")

    def test_a_failed_setup_quotes_its_log(self):
        call = cluster.remote(int, setup="no-such-installer sync", network=False)
        self.assertRaisesRegex(muster.MusterError, r"(?s)on node .*muster logs \w+.*no-such-installer: not found", call)

    def test_other_nodes_take_over_from_one_that_cannot_load_the_function(self):
        source = """import os
assert os.getenv("MUSTER_NODE", "") != os.getenv("BROKEN")
def where(_): return os.environ["MUSTER_NODE"]"""
        write("picky.py", source)
        import picky

        def in_executor(**options):
            with cluster.executor(1, **options) as executor:
                return list(executor.map(picky.where, range(3)))

        names = {node.name for node in cluster.nodes.list()}
        setup = {"setup": '[ "$MUSTER_NODE" != "$BROKEN" ] && touch built', "network": False}
        for run in (
            lambda **options: list(cluster.map(picky.where, range(3), workers=1, **options)),
            lambda **options: list(cluster.map(lambda _: os.environ["MUSTER_NODE"], range(3), **setup, **options)),
            in_executor,
        ):
            # Placement is not controlled, so each node takes its turn.
            for broken in names:
                with warnings.catch_warnings(record=True) as caught:
                    warnings.simplefilter("always", RuntimeWarning)
                    self.assertEqual(set(run(env={"BROKEN": broken})), names - {broken})
                texts = [str(each.message) for each in caught if each.category is RuntimeWarning]
                self.assertIn([f'node "{broken}"' in text for text in texts], ([], [True]))

    def test_a_function_that_uses_the_client_is_refused_with_advice(self):
        self.assertRaisesRegex(muster.MusterError, "muster.connect", cluster.run, lambda: cluster.nodes)

    def test_an_exception_names_its_node(self):
        node = next(cluster.nodes.list()).name
        with self.assertRaises(ValueError) as raised:
            cluster.remote(int, on=node)("x")
        self.assertIn(f'node "{node}"', str(raised.exception.__cause__))

    def test_results_can_be_any_object(self):
        import pandas

        def table(n):
            return pandas.DataFrame({"n": range(n), "kind": pandas.Categorical(["a"] * n)})

        pandas.testing.assert_frame_equal(cluster.run(table, 3), table(3))
        self.assertEqual(cluster.run(subprocess.run, ["true"]).args, ["true"])
        self.assertEqual(cluster.run(lambda n: lambda x: x + n, 1)(2), 3)

    def relayed_bytes(self):
        """Sends an array to a new worker and back. Returns the bytes that passed through the controller."""
        import numpy

        relay, counts = muster._stream.Stream, []
        send, receive = relay.send, relay._receive
        counted_send = lambda stream, *parts: (counts.extend(map(len, parts)), send(stream, *parts))
        counted_receive = lambda stream, size: (chunk := receive(stream, size), counts.append(len(chunk)))[0]
        array = numpy.asfortranarray(numpy.arange(1 << 18).reshape(512, 512))
        with unittest.mock.patch.multiple(relay, send=counted_send, _receive=counted_receive):
            with muster.connect() as client:
                (result,) = client.map(lambda it: it.__iadd__(array), [array])
        numpy.testing.assert_array_equal(result, 2 * array)
        self.assertTrue(result.flags.writeable and result.flags.f_contiguous)
        return sum(counts)

    def test_call_data_does_not_pass_through_the_controller(self):
        # Each attempt to connect to a worker that is starting adds a few hundred bytes. The array has 2 MiB.
        self.assertLess(self.relayed_bytes(), 64 << 10)

    def test_calls_to_an_unreachable_node_use_the_relay(self):
        self.addCleanup(muster._stream._retry_at.clear)
        with unittest.mock.patch("socket.create_connection", side_effect=TimeoutError):
            self.assertGreater(self.relayed_bytes(), 6 << 20)

    def test_idle_workers_make_room_for_queued_tasks(self):
        cpus = {node.name: node.cpus for node in cluster.nodes.list()}
        place = lambda _: (os.environ["MUSTER_NODE"], os.environ["MUSTER_TASK"])
        for is_open in (False, True):
            results = cluster.map(place, range(50), workers=1)
            node, task = next(results)
            if not is_open:
                list(results)
            # The timeout is below the worker's idle timeout.
            self.assertEqual(cluster.rspawn(["true"], cpus=cpus[node], node=node).wait(50), 0)
            cluster.job(task).wait()
            self.assertEqual(len(list(results)), 49 if is_open else 0)


if __name__ == "__main__":
    unittest.main()
