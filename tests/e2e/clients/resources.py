"""Checks tasks with files, job arrays, services and the executor. Run by clients.test.ts, in an empty directory."""

import concurrent.futures
import io
import json
import os
import tarfile
import threading
import time
import unittest
from contextlib import nullcontext
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import joblib

import muster
from muster import _files

cluster = muster.connect()
unittest.addModuleCleanup(cluster.close)


class Tasks(unittest.TestCase):
    def test_directories_modes_and_unusual_names_round_trip(self):
        names = ["data/a b%.txt", "data/sub/back\\slash", os.fsdecode(b"data/\xff"), "data/empty"]
        for name in names:
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_bytes(b"" if "empty" in name else os.urandom(1_500_000))
        Path(names[0]).chmod(0o750)
        os.utime(names[0], (1, 1000))
        os.mkdir("data/hollow")
        os.symlink("sub", "data/link")
        task = cluster.tasks.submit(["cp", "-a", "data", "out"], inputs=[Path("data")], outputs=["out"])
        self.assertEqual(len(task.download("copy")), len(names))
        for name in names:
            self.assertEqual(Path("copy/out", name[5:]).read_bytes(), Path(name).read_bytes())
        self.assertEqual(Path("copy/out/a b%.txt").stat().st_mode & 0o777, 0o750)
        self.assertEqual(Path("copy/out/a b%.txt").stat().st_mtime, 1000)
        self.assertEqual((os.listdir("copy/out/hollow"), os.readlink("copy/out/link")), ([], "sub"))
        self.assertEqual(task.read_output("out/link/back\\slash"), Path(names[1]).read_bytes())

    def test_a_directory_arrives_the_same_whether_it_is_listed_or_archived(self):
        os.makedirs("set/pad")
        os.mkdir("set/hollow")
        for name in ["set/.hidden", os.fsdecode(b"set/\xff\\"), "outer"]:
            Path(name).write_text("x")
            Path(name).chmod(0o640)
        Path("set/.musterignore").write_text("!followed\n")
        os.symlink(".hidden", "set/inner")
        os.symlink("../outer", "set/followed")
        script = r"ls set/pad | wc -l; find set -name pad -prune -o -type l -printf '%p %l\n' -o -printf '%p %y %m %Ts\n'"

        def describe():
            command = ["sh", "-c", f"({script} | sort; cat set/inner set/followed) >listing"]
            task = cluster.tasks.submit(command, inputs=["set", "set/.hidden"], outputs=["listing"])
            return task.read_output("listing").splitlines()

        listed = describe()
        for number in range(3000):
            Path("set/pad", str(number)).touch()
        self.assertEqual(describe(), [b"3000", *listed[1:]])
        self.assertRaisesRegex(
            muster.MusterError, "more than 1000 inputs", cluster.tasks.submit, ["true"], inputs=Path("set/pad").iterdir()
        )

    def test_inner_links_may_be_absolute_or_end_with_a_slash(self):
        os.makedirs("runs/first")
        os.symlink("first/", "runs/latest")
        os.symlink(os.path.realpath("runs/first"), "runs/best")
        task = cluster.tasks.submit(["readlink", "runs/latest", "runs/best"], inputs=["runs"])
        self.assertEqual((task.wait(), task.stdout()), (0, b"first\nfirst\n"))

    def test_a_directory_arrives_although_its_paths_exceed_the_size_of_a_spec(self):
        parent = Path("long", *["é" * 120] * 3)
        parent.mkdir(parents=True)
        for number in range(900):
            (parent / str(number)).touch()
        task = cluster.tasks.submit(["sh", "-c", "find long -type f | wc -l"], inputs=["long"])
        self.assertEqual((task.wait(), task.stdout()), (0, b"900\n"))

    def test_many_outputs_are_unpacked(self):
        task = cluster.tasks.submit(["sh", "-c", "mkdir o; for i in $(seq 2600); do echo $i >o/$i; done"], outputs=["o/*"])
        self.assertEqual(len(task.download("many")), 2600)
        self.assertEqual(task.read_output("o/7"), b"7\n")
        self.assertIn("packed_files", task.info["outputs"][0])

    def test_outputs_do_not_follow_a_link_out_of_the_directory(self):
        os.makedirs("target")
        os.symlink("..", "target/up")
        task = cluster.tasks.submit(["sh", "-c", "mkdir up; echo x >up/escaped"], outputs=["up"])
        self.assertRaisesRegex(muster.MusterError, "outside target", task.download, "target")
        self.assertFalse(Path("escaped").exists())

    def test_a_sparse_member_of_an_archive_is_rejected(self):
        content = io.BytesIO()
        with tarfile.open(fileobj=content, mode="w", format=tarfile.PAX_FORMAT) as archive:
            member = tarfile.TarInfo("bomb")
            member.pax_headers = {"GNU.sparse.map": "0,0", "GNU.sparse.size": str(1 << 26)}
            archive.addfile(member)
        data = content.getvalue()
        output = {"path": "o.tar", "packed_files": 1, "size_bytes": len(data), "sha256": sha256(data).hexdigest()}
        body = SimpleNamespace(is_partial=False, read=io.BytesIO(data).read)
        api = SimpleNamespace(open=lambda _, headers: nullcontext(body), outlast_outage=lambda step: step())
        self.assertRaisesRegex(muster.MusterError, "damaged", _files.read, api, {"id": "t", "outputs": [output]}, "bomb")

    def test_bad_input_is_reported(self):
        submit = cluster.tasks.submit
        self.assertRaises(FileNotFoundError, submit, ["true"], inputs=["missing"])
        self.assertRaisesRegex(muster.MusterError, "must be a list", submit, ["true"], outputs="out")
        self.assertRaisesRegex(muster.MusterError, "a number and a unit", submit, ["true"], memory=512)
        self.assertRaisesRegex(muster.MusterError, "invalid duration", submit, ["true"], timeout="90")
        self.assertRaisesRegex(muster.MusterError, "missing", submit(["true"], outputs=["out"]).download)

    def test_sync_sends_what_git_does_not_ignore(self):
        os.makedirs("project/" + "deep/" * 30)
        for name, text in {".gitignore": "*.log", "a.log": "", "deep/" * 30 + "é": "sent", ".env": "KEY=1"}.items():
            Path("project", name).write_text(text)
        os.utime("project/.gitignore", (1, 1000))
        os.symlink("deep/" * 30 + "é", "project/link")
        command = ["sh", "-c", "ls; stat -c %Y .gitignore; cat link .env"]
        self.assertRaisesRegex(muster.MusterError, ".env may contain", cluster.tasks.submit, command, sync="project")
        Path("project/.musterignore").write_text(".env", "utf-16")
        task = cluster.tasks.submit(command, sync="project", memory="64m", timeout="1m30s")
        self.assertEqual(b"".join(task.logs("stdout")), b"deep\nlink\n1000\nsent")
        self.assertEqual((task.poll(), task.info["spec"]["timeout_ms"]), (1, 90_000))

    def test_logs_and_exec_reach_a_running_task(self):
        task = cluster.tasks.submit(["sh", "-c", "printf '\\200'; exec sleep 600"])
        self.addCleanup(task.cancel)
        self.assertEqual(next(task.logs()), b"\x80")
        while task.poll() is None and task.state != "running":
            time.sleep(0.1)
        data = os.urandom(30 << 20)
        result = task.exec(["sh", "-c", "cat; echo warning >&2; exit 3"], input=data)
        self.assertEqual((result.returncode, result.stdout == data, result.stderr), (3, True, b"warning\n"))
        self.assertEqual(task.exec(["head", "-c1"], input=data).stdout, data[:1])
        self.assertRaises(TimeoutError, task.exec, ["sleep", "600"], timeout=0.5)

    def test_a_saved_login_is_used(self):
        login = {"server": "127.0.0.1:1", "controllers": [os.environ["MUSTER_SERVER"]]}
        logins = {"current": "lab", "clusters": {"lab": {**login, "apiKey": os.environ["MUSTER_API_KEY"]}}}
        os.makedirs("home/.config/muster")
        Path("home/.config/muster/clusters.json").write_text(json.dumps(logins))
        with mock.patch.dict(os.environ, {"HOME": os.path.abspath("home")}, clear=True), muster.connect() as saved:
            self.assertEqual(saved.remote(os.getenv, env={"A": "1"})("A"), "1")

    def test_dependencies_are_given_as_objects(self):
        failed = cluster.tasks.submit(["false"])
        self.assertRaisesRegex(muster.MusterError, "not satisfied", cluster.tasks.submit(["true"], after=[failed]).wait)
        self.assertEqual(cluster.tasks.submit(["true"], after={failed: "any"}).wait(), 0)

    def test_only_a_completed_task_has_exit_code_0(self):
        self.assertEqual(cluster.tasks.submit(["true"], outputs=["out"]).wait(), 1)
        command = ["sh", "-c", "trap 'exit 0' TERM; sleep 600 & wait"]
        task = cluster.tasks.submit(command, checkpoint="state", timeout_seconds=1)
        self.assertNotEqual(task.wait(), 0)

    def test_a_retry_resumes_from_the_checkpoint(self):
        command = ["sh", "-c", "cat state/step || { echo 1 >state/step; exit 1; }"]
        task = cluster.tasks.submit(command, checkpoint="state", retries=1, grace_seconds=5, preemptible=True)
        self.assertEqual((task.wait(), task.stdout()), (0, b"1\n"))

    def test_waiting_times_out_and_a_task_can_be_found_and_cancelled(self):
        task = cluster.tasks.submit(["sleep", "600"], name="python-sleeper")
        self.assertRaises(TimeoutError, task.wait, 0.1)
        self.assertEqual([each.id for each in cluster.tasks.list(name="python-sleeper")], [task.id])
        task.cancel()

    def test_an_array_yields_failed_tasks_too(self):
        array = cluster.arrays.submit(["sh", "-c", "echo {} >{}.txt; exit {}"], range(3), outputs=["{}.txt"])
        tasks = list(array.results())
        self.assertEqual([task.exit_code for task in tasks], [0, 1, 2])
        self.assertEqual([path.name for path in tasks[0].download("array")], ["0.txt"])
        self.assertEqual(cluster.arrays.get(array.id).wait(), "failed")
        rows = cluster.arrays.table(array.id, sort="-value", filter="state=failed")
        self.assertEqual([(row["id"], row["value"]) for row in rows], [(f"{array.id}.3", 2), (f"{array.id}.2", 1)])

    def test_a_failed_update_raises(self):
        deploy = cluster.services.deploy
        service = deploy("python-web", ["python3", "-m", "http.server", "$PORT"], port="http", cpus=0.1).wait()
        self.addCleanup(service.remove)
        self.assertRaisesRegex(muster.MusterError, "rolled back", deploy("python-web", ["false"], port="http").wait)


class Executor(unittest.TestCase):
    def test_a_failure_affects_only_its_own_future(self):
        with cluster.executor(2) as executor:
            calls = [(int, "x"), (abs, threading.Lock()), (os._exit, 1), (abs, -1)]
            futures = [executor.submit(*call) for call in calls]
        for future, kind in zip(futures, [ValueError, muster.MusterError, muster.RemoteError, type(None)]):
            self.assertIsInstance(future.exception(0), kind)
        self.assertRaises(RuntimeError, executor.submit, abs, 1)

    def test_more_workers_than_the_cluster_can_run(self):
        node = next(cluster.nodes.list())
        with cluster.executor(3, cpus=node.cpus, node=node.name) as executor:
            self.assertEqual(list(executor.map(pow, range(7), [2] * 7, chunksize=2)), [n * n for n in range(7)])

    def test_waiting_calls_can_be_cancelled_and_running_calls_aborted(self):
        executor = cluster.executor(1)
        running, waiting = executor.submit(time.sleep, 600), executor.submit(abs, 1)
        while not running.running():
            time.sleep(0.05)
        self.assertTrue(waiting.cancel())
        executor.abort()
        self.assertEqual(running.exception(120).code, "CANCELLED")
        self.assertFalse(concurrent.futures.wait([running, waiting], 120).not_done)

    def test_futures_fail_if_no_worker_can_start(self):
        with cluster.executor(2, cpus=4000) as executor:
            futures = [executor.submit(abs, n) for n in range(4)]
        self.assertEqual({future.exception(0).code for future in futures}, {"UNSATISFIABLE"})

    def test_joblib_runs_calls_in_workers_and_raises_their_exceptions(self):
        with cluster.joblib_backend():
            tasks = joblib.Parallel(n_jobs=2)(joblib.delayed(os.getenv)("MUSTER_TASK") for _ in range(200))
            self.assertEqual((len(tasks), all(tasks)), (200, True))
            self.assertRaises(ValueError, joblib.Parallel(n_jobs=2), [joblib.delayed(int)(text) for text in "1x3"])


if __name__ == "__main__":
    unittest.main()
