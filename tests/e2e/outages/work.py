"""Keeps a map, an executor and a call running until a line arrives, then prints the results. See changes.test.ts."""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import muster

directory = sys.argv[1]
options = {"node": "worker", "isolation": "none", "cpus": 0.1}


def call(name):
    with open(f"{directory}/calls", "a") as calls:
        print(name, file=calls)
    while not os.path.exists(f"{directory}/finish"):
        time.sleep(0.5)
    return name


def read(cluster, region):
    try:
        return cluster.rread(region, 4).decode()
    except muster.MusterError as error:
        return str(error)


with muster.connect() as cluster, ThreadPoolExecutor() as threads:
    leased = cluster.rmalloc(4, seconds=3600, persist=True, node="worker")
    unleased = cluster.rmalloc(4, node="worker")
    for region in (leased, unleased):
        cluster.rwrite(region, b"kept")
    mapped = threads.submit(list, cluster.map(call, ["map-1", "map-2"], workers=1, **options))
    single = threads.submit(cluster.remote(call, **options), "run-1")
    executor = cluster.executor(max_workers=1, **options)
    futures = [executor.submit(call, name) for name in ("submit-1", "submit-2")]
    sys.stdin.readline()
    found = {"leased": read(cluster, leased), "unleased": read(cluster, unleased)}
    found["results"] = [*mapped.result(), single.result(), *(future.result() for future in futures)]
    print(json.dumps(found))
