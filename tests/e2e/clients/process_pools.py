"""Runs the same scenarios on local process pools and on the cluster, and compares the results. Run by clients.test.ts."""

import dataclasses
import functools
import multiprocessing
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import types
import unittest
import uuid
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from multiprocessing import shared_memory
from unittest import mock

import joblib
import numpy
import partd
import pool_model

import muster

try:
    from test.test_concurrent_futures.executor import ExecutorTest
except ModuleNotFoundError:
    # Older releases have one module instead of a package.
    from test.test_concurrent_futures import ExecutorTest

pool_model.settings.rate = pool_model.Config.size = pool_model.config.level = 5
pool_model.options = pool_model.Options(depth=7)
pool_model.table = list(range(500_000))
os.environ["SET_BY_PROGRAM"] = "yes"
count, resource = 0, None


@dataclasses.dataclass
class Point:
    x: int
    seen = []


def initialize(value):
    global resource
    resource = value


def increment(_=None):
    global count
    count += 1
    Point.seen.append(count)
    return count, resource, len(Point.seen)


@functools.lru_cache
def cached(_):
    return uuid.uuid4()


def through_cache(_):
    return cached(0)


def command_line():
    return sys.argv


def add_in_place(array):
    array += 1
    return array.sum()


class ExitsWhenLoaded:
    def __reduce__(self):
        return sys.exit, ("config.ini is missing",)


def is_raised(kind, future):
    return isinstance(future.exception(), kind)


def outcomes(create):
    with create(1, initializer=initialize, initargs=(Point(3),)) as pool:
        found = {
            "module variables": pool.submit(pool_model.describe).result(),
            "loads of a module's cache": len(set(pool.map(pool_model.predict, range(4)))),
            "loads of the program's cache": len({*pool.map(cached, [0, 0]), *pool.map(through_cache, range(2))}),
            "globals": list(pool.map(increment, range(5), chunksize=2)),
            "environment": pool.submit(os.getenv, "SET_BY_PROGRAM").result(),
            "command line": pool.submit(command_line).result(),
            "a modified argument": list(pool.map(add_in_place, [numpy.ones(100_000)] * 3)),
            "an exception": repr(pool.submit(int, "x").exception()),
            "globals after an exception": pool.submit(increment).result(),
        }
        first_draw = pool.submit(pool_model.draw).result()
    with create(1) as pool:
        found["globals of a new pool"] = pool.submit(increment).result()
        found["equal random numbers"] = pool.submit(pool_model.draw).result() == first_draw
    with create(1, initializer=int, initargs=("x",)) as pool:
        found["a failed initializer"] = pool.submit(abs, 1).exception() is not None
    with create(1) as pool:
        found["an unpicklable argument"] = is_raised(TypeError, pool.submit(abs, threading.Lock()))
        found["a crash"] = is_raised(BrokenProcessPool, pool.submit(os._exit, 1))
    with create(1) as pool:
        found["an exit while unpickling"] = is_raised(BaseException, pool.submit(abs, ExitsWhenLoaded()))
    return found


def nested_backend():
    backend, n_jobs = joblib.parallel.get_active_backend()
    return type(backend).__name__, backend.nesting_level, n_jobs


def joblib_outcomes():
    def run(function, *arguments):
        return joblib.Parallel(2, batch_size=1)(joblib.delayed(function)(*arguments) for _ in range(12))

    return {
        "module variables": run(pool_model.describe),
        "calls share a cache": len(set(run(pool_model.predict, 0))) < 12,
        "globals": run(increment),
        "environment": run(os.getenv, "SET_BY_PROGRAM"),
        "command line": run(command_line),
        "nested backend": run(nested_backend),
        "limits threads": all(run(os.getenv, "OMP_NUM_THREADS")),
    }


class StandardExecutor(ExecutorTest, unittest.TestCase):
    """CPython's own tests of the Executor interface. They share a client, which keeps its workers warm."""

    worker_count = 2

    @classmethod
    def setUpClass(cls):
        cluster = muster.connect()
        cls.addClassCleanup(cluster.close)
        cls.executor_type = cluster.executor

    def setUp(self):
        self.executor = self.executor_type(max_workers=self.worker_count)
        self.addCleanup(self.executor.shutdown)


class SameResults(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.cluster = muster.connect()
        self.addCleanup(self.cluster.close)

    def test_executor_and_process_pool(self):
        local = functools.partial(ProcessPoolExecutor, mp_context=multiprocessing.get_context("spawn"))
        self.assertEqual(outcomes(self.cluster.executor), outcomes(local))

    def test_backend_and_loky(self):
        with self.cluster.joblib_backend():
            remote = joblib_outcomes()
        self.assertEqual(remote, joblib_outcomes())

    def test_backend_runs_the_initializer_and_refuses_unknown_options(self):
        # Only joblib 1.5 and later pass these options on, so the test calls the backend as they do.
        with self.cluster.joblib_backend():
            backend, _ = joblib.parallel.get_active_backend()
        self.addCleanup(backend.terminate)
        backend.configure(2, initializer=os.chdir, initargs=["/usr"])
        self.assertEqual(backend.submit(types.SimpleNamespace(items=[(os.getcwd, (), {})])).result(), ["/usr"])
        self.assertRaisesRegex(muster.MusterError, "maxtasksperchild", backend.configure, 2, maxtasksperchild=1)

    def test_local_storage_is_refused(self):
        def through_joblib(argument):
            with self.cluster.joblib_backend():
                return joblib.Parallel(2)([joblib.delayed(bool)([argument])])[0]

        def through_executor(argument):
            with self.cluster.executor(1) as pool:
                return pool.submit(bool, [argument]).result()

        def through_map(argument):
            return next(self.cluster.map(bool, [[argument]]))

        with tempfile.NamedTemporaryFile() as file, tempfile.TemporaryDirectory() as directory:
            writable = numpy.memmap(file.name, mode="w+", shape=4)
            memory = shared_memory.SharedMemory(create=True, size=1)
            self.addCleanup(memory.unlink)
            refused = [
                (writable, "writable memory map"),
                (types.SimpleNamespace(view=numpy.asarray(writable)[1:]), "writable memory map"),
                (partd.Python(partd.File(directory)), "dataframe.shuffle.method"),
                (memory, "shared memory"),
            ]
            for call in (through_joblib, through_executor, through_map):
                for argument, text in refused:
                    self.assertRaisesRegex(muster.MusterError, text, call, argument)
                self.assertTrue(call([numpy.memmap(file.name, mode="r"), writable.copy()]))

    def test_pending_calls_and_their_callbacks_finish_before_the_program_exits(self):
        program = """import muster
pool = muster.connect().executor(1)
for number in range(3):
    pool.submit(abs, number).add_done_callback(lambda future: print(future.result()))
"""
        self.assertEqual(subprocess.check_output([sys.executable, "-Bc", program]), b"0\n1\n2\n")

    def test_run_and_local_call(self):
        self.assertEqual(self.cluster.run(pool_model.describe), pool_model.describe())

    def test_files_that_calls_wrote_are_reported(self):
        with self.cluster.executor(1) as pool:
            pool.submit(pathlib.Path("model.pt").write_text, "weights").result()
        with self.assertWarnsRegex(RuntimeWarning, r"model\.pt.*muster fetch \w+ --all"):
            self.cluster.close()

    def test_a_repeated_array_is_sent_once(self):
        with mock.patch("muster._functions._send", wraps=muster._functions._send) as send:
            with self.cluster.executor(1) as pool:
                list(pool.map(len, [numpy.ones(100_000)] * 5))
        self.assertEqual([call.args[1] for call in send.call_args_list].count(b"b"), 1)


if __name__ == "__main__":
    unittest.main()
