"""A tour of the Python client. The end-to-end tests run it against a real cluster and check its output."""

import os
import threading
import time

import muster


def error_code(work) -> str:
    try:
        work()
    except muster.MusterError as error:
        return error.code
    return "no error"


def half(number: int) -> int:
    if number % 2 == 1:
        raise ValueError(f"{number} is odd")
    return number // 2


with muster.connect() as cluster:
    p = cluster.rmalloc(1024, label="tour")
    cluster.rwrite(p, b"hello", offset=16)
    print(cluster.rread(p, 5, offset=16), cluster.rread(p, 3))
    print(cluster.radd(p, 0, 5), cluster.radd(p, 0, -2), cluster.rcas(p, 0, 3, 9), cluster.rcas(p, 0, 3, 1))
    print(error_code(lambda: cluster.rwrite(p, b"too long", offset=1020)))

    large = bytes(range(256)) * (80 << 10)
    cluster.rrealloc(p, len(large), seconds=60)
    cluster.rwrite(p, large)
    region = cluster.rstat(p)
    print(cluster.rread(p) == large, region.size, region.lease, region.label)
    cluster.rfree(p)
    print(error_code(lambda: cluster.rread(p, 1)), error_code(lambda: cluster.rfree(p)))

    nodes = cluster.memory_nodes()
    p = cluster.rmalloc(64, node=f"cpus>=1 -{nodes[0].name}")
    results = cluster.rbatch(p, [("write", 8, b"batch"), ("add", 0, 7), ("cas", 0, 7, 1), ("read", 8, 5)])
    print([node.name for node in nodes if node.free_bytes > 0], f"{p:016x}"[:4] == nodes[1].id[:4], results)
    print(error_code(lambda: cluster.rbatch(p, [("add", 64, 1)])))

    task = cluster.tasks.submit(["sh", "-c", "echo $WORD; echo no >&2; exit 3"], env={"WORD": "yes"}, memory_mb=64)
    print(task.wait(), task.stdout(), task.stderr(), cluster.tasks.get(task.id).poll())
    sleeper = cluster.rspawn(["sh", "-c", "echo ready; sleep 600"], name="sleeper")
    while sleeper.stdout() != b"ready\n":
        time.sleep(0.1)
    sleeper.kill()
    print(sleeper.wait(), cluster.job("sleeper").id == sleeper.id)

    print(sum(cluster.map(half, range(0, 20000, 2), workers=2)), cluster.run(pow, 2, 5))
    print(list(cluster.map(half, [4, 5], return_exceptions=True)))
    # An argument or result that cannot be pickled fails only that call.
    mixed = cluster.map(lambda x: (y for y in [x]) if x == 2 else x, [1, 2, threading.Lock()], return_exceptions=True)
    print([type(each).__name__ for each in mixed])
    print(list(cluster.map(lambda x: x or os._exit(1), [1, 0, 3], workers=1, return_exceptions=True)))
