"""Starts Dask workers with dask-jobqueue."""
import os

import dask
from dask_jobqueue import SLURMCluster
from distributed import Client
from work import square

# By default, Dask waits five minutes for a silent worker.
dask.config.set({"distributed.scheduler.worker-ttl": "30s"})
scheduler = {"host": os.environ["LOGIN_ADDRESS"], "dashboard": False}
with SLURMCluster(cores=1, memory="1GB", scheduler_options=scheduler) as cluster, Client(cluster) as client:
    cluster.scale(2)
    print(*client.gather(client.map(square, range(4))))
