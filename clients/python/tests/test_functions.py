"""Tests of the function worker pool. They need no cluster."""

import contextlib
import io
import os
import pickle
import shutil
import subprocess
import sys
import tempfile
import threading
import unittest
from itertools import count
from typing import Any
from unittest import mock

from muster import MusterError, _data
from muster._dispatch import Calls, Slot, decode
from muster._functions import AttemptLost, Functions, Response, Stopped
from muster._package_hints import Origin
from muster._pickles import Function
from muster._worker import absence_seconds


class _Api:
    """A fake API that accepts every task."""

    def __init__(self) -> None:
        self.requests: list[str] = []
        self._ids = count(1)
        self.queued = 0
        self.cancelled = threading.Event()

    def json(self, method: str, path: str, body: object = None, query: object = None) -> dict[str, Any]:
        if path == "/status":
            return {"tasks": {"queued": self.queued}}
        if path.endswith("/cancel"):
            self.cancelled.set()
        self.requests.append(f"{method} {path}")
        return {"id": f"task{next(self._ids)}", "state": "queued", "outputs": []}

    def submit(self, task: object, key: str) -> dict[str, str]:
        return self.json("POST", "/tasks", task)


class Workers(unittest.TestCase):
    def setUp(self) -> None:
        self.api = _Api()
        self.pool = Functions(self.api)  # type: ignore[arg-type]
        self.addCleanup(self.pool.close)

    def test_idle_worker_is_stopped_when_a_task_is_queued(self) -> None:
        self.pool.release({}, self.pool.acquire({}))
        self.api.queued = 1
        self.assertTrue(self.api.cancelled.wait(60))

    def test_submission_is_repeated_with_one_key_while_the_cluster_is_unreachable(self) -> None:
        outcomes = [MusterError("UNAVAILABLE", "the node cannot be reached"), {"id": "task", "state": "queued", "outputs": []}]
        with mock.patch.object(self.api, "submit", side_effect=outcomes) as submit:
            self.assertEqual(self.pool.acquire({}, retry_seconds=60).task["id"], "task")
        first, second = submit.call_args_list
        self.assertEqual(first, second)
        with mock.patch.object(self.api, "submit", side_effect=outcomes), self.assertRaises(MusterError):
            self.pool.acquire({})

    def test_idle_worker_with_the_same_spec_is_reused(self) -> None:
        worker = self.pool.acquire({"env": {"A": "1"}})
        self.pool.release({"env": {"A": "1"}}, worker)
        self.assertIs(self.pool.acquire({"env": {"A": "1"}}), worker)

    def test_idle_worker_with_another_spec_is_stopped(self) -> None:
        self.pool.release({}, self.pool.acquire({}))
        self.pool.acquire({"env": {"A": "1"}})
        # The task has not started, so it is cancelled instead of shut down.
        self.assertEqual(
            self.api.requests, ["POST /tasks", "GET /tasks/task1", "POST /tasks/task1/cancel", "POST /tasks"]
        )

    def test_acquire_waits_for_a_worker_that_is_being_released(self) -> None:
        worker = self.pool.acquire({})
        stopped = threading.Event()
        is_awaited = threading.Event()

        def release_later() -> None:
            is_awaited.wait()
            self.pool.release({}, worker)

        self.pool.start(release_later, 1, stopped)
        stopped.set()
        threading.Timer(0.05, is_awaited.set).start()
        self.assertIs(self.pool.acquire({}), worker)

    def test_acquire_starts_no_worker_for_calls_that_stop_while_it_waits(self) -> None:
        ending, stopped, has_returned = threading.Event(), threading.Event(), threading.Event()
        ending.set()
        self.addCleanup(has_returned.set)
        self.pool.start(has_returned.wait, 1, ending)
        with mock.patch.object(threading.Thread, "join", side_effect=lambda _: stopped.set()):
            self.assertRaises(Stopped, self.pool.acquire, {}, stopped=stopped)
        self.assertEqual(self.api.requests, [])

    def test_a_call_that_always_runs_out_of_memory_is_repeated_ten_times(self) -> None:
        calls = Calls(self.pool, abs, [1], {}, workers=1, is_unary=True)
        calls._feed()
        lost = AttemptLost({"attempts": [{"attempt": 1, "reason_code": "out_of_memory"}]}, 1)
        worker = mock.Mock(origin=Origin(node="pi"), call=mock.Mock(side_effect=lost))
        with contextlib.redirect_stderr(io.StringIO()) as stderr:
            while calls._waiting:
                self.assertRaises(AttemptLost, calls._send, worker, calls._function, calls._waiting.popleft())
        self.assertEqual((worker.call.call_count, stderr.getvalue().count('"pi" ran out of memory')), (11, 1))
        self.assertIn("ran out of memory 11 times", str(calls._responses[0].error))

    def test_input_continues_if_the_batch_size_grows_while_a_batch_is_read(self) -> None:
        def items() -> Any:
            for number in count():
                # Worker threads do this when a batch finishes quickly.
                slot.batch_calls = 4
                yield (number,)

        calls, slot = Calls(self.pool, abs, items(), {}, workers=1), Slot()
        calls._slots.append(slot)
        calls._feed()
        self.assertFalse(calls._input_exhausted)


class Absence(unittest.TestCase):
    def test_worker_waits_for_its_client_as_long_as_its_work_took_within_limits(self) -> None:
        self.assertEqual([absence_seconds(it) for it in (0.01, 300, 86400)], [120, 300, 600])


class Packages(unittest.TestCase):
    def test_client_is_sent_from_a_wheel_that_is_not_installed(self) -> None:
        program = "from muster import _modules as m; assert '.zip' in m.__file__ and b'class Api' in m.pickled_packages()"
        with tempfile.TemporaryDirectory() as directory:
            root = os.path.dirname(os.path.dirname(_data.__file__))
            env = {**os.environ, "PYTHONPATH": shutil.make_archive(directory + "/client", "zip", root, "muster")}
            subprocess.run([sys.executable, "-c", program], cwd=directory, env=env, check=True)


class Batches(unittest.TestCase):
    def test_large_arrays_are_not_copied_into_the_pickle(self) -> None:
        data = bytearray(1 << 20)
        calls = Function(len, False, is_unary=True).dump_calls([pickle.PickleBuffer(data), pickle.PickleBuffer(b"x")])
        self.assertLess(len(calls.content), 1000)
        self.assertEqual([buffer.obj is data for buffer in calls.buffers], [True])

    def test_malformed_batches_from_an_untrusted_node_are_rejected(self) -> None:
        error = ([], "text", "stack")
        for outcome in (("a", {}), ([], {}), ([1], []), ([1], {1: error}), ([1], {-1: error}), ([1], {"0": error})):
            content = _data.dumps((outcome, None), lambda kind: None)
            self.assertRaisesRegex(MusterError, "malformed", decode, Function(len, True), Response(1, content))


if __name__ == "__main__":
    unittest.main()
