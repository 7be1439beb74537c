"""Client for the tasks, job arrays, services, function calls and remote memory of a Muster cluster.

    import muster

    with muster.connect() as cluster:
        task = cluster.tasks.submit(["python3", "-c", "print(6 * 7)"])
        assert task.wait() == 0 and task.stdout() == b"42\\n"

        assert list(cluster.map(lambda x: x * x, range(4))) == [0, 1, 4, 9]
"""

from ._api import MusterError
from ._arrays import JobArray
from ._client import Client, connect
from ._cluster import Event, Node
from ._dispatch import RemoteError
from ._executor import Executor
from ._memory import MemoryNode, Region, RemoteMemoryError
from ._options import TaskOptions
from ._services import Service
from ._tasks import Task

__all__ = [
    "Client",
    "Event",
    "Executor",
    "JobArray",
    "MemoryNode",
    "MusterError",
    "Node",
    "Region",
    "RemoteError",
    "RemoteMemoryError",
    "Service",
    "Task",
    "TaskOptions",
    "connect",
]
