"""Client for remote memory, processes and function calls in a Muster cluster.

    import muster

    with muster.connect() as cluster:
        p = cluster.rmalloc(1024)
        cluster.rwrite(p, b"hello")
        assert cluster.rread(p, 5) == b"hello"
        cluster.rfree(p)

        job = cluster.rspawn(["python3", "-c", "print(6 * 7)"])
        assert job.wait() == 0 and job.stdout() == b"42\\n"

        assert list(cluster.map(lambda x: x * x, range(4))) == [0, 1, 4, 9]
"""

from ._api import MusterError
from ._client import Client, connect
from ._functions import RemoteError
from ._jobs import Job
from ._memory import MemoryNode, Region, RemoteMemoryError

__all__ = ["Client", "Job", "MemoryNode", "MusterError", "Region", "RemoteError", "RemoteMemoryError", "connect"]
