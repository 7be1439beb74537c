"""Starts Dask workers with dask-jobqueue."""
import os

import dask
from dask_jobqueue import SLURMCluster
from distributed import Client
from work import square

# By default, Dask waits five minutes for a silent worker.
dask.config.set({"distributed.scheduler.worker-ttl": "30s"})
scheduler = {"host": os.environ["LOGIN_ADDRESS"], "dashboard": False}
# Dask replaces no worker, so the two must not share a node. Each node has four CPUs.
cluster = SLURMCluster(cores=1, job_cpu=3, memory="1GB", scheduler_options=scheduler)
with cluster, Client(cluster) as client:
    cluster.scale(2)
    print(*client.gather(client.map(square, range(4))))
