"""Measures remote function calls in Muster, Ray and Dask, each with two single-threaded workers.

Run by functions.ts. Prints one line of JSON for each round, with the seconds per call by workload and system.
"""

import json
import logging
import statistics
import time

import numpy
import ray
from distributed import Client

import muster

WORKERS, ROUNDS = 2, 3
TINY_CALLS, BATCH_CALLS = 400_000, 50_000


def identity(value):
    return value


def identities(values):
    return [identity(value) for value in values]


def median_seconds(call, count):
    samples = []
    for _ in range(count + 2):
        start = time.perf_counter()
        call()
        samples.append(time.perf_counter() - start)
    # The first calls warm up the workers.
    return statistics.median(samples[2:])


def main():
    ray.init(num_cpus=WORKERS, include_dashboard=False, logging_level=logging.ERROR, _node_ip_address="127.0.0.1")
    dask = Client(n_workers=WORKERS, threads_per_worker=1, dashboard_address=None, silence_logs=logging.ERROR)
    cluster = muster.connect()
    ray_one, ray_many = ray.remote(identity), ray.remote(identities)
    single = {
        "muster": lambda value: cluster.run(identity, value),
        "ray": lambda value: ray.get(ray_one.remote(value)),
        "dask": lambda value: dask.submit(identity, value, pure=False).result(),
    }
    items = list(range(TINY_CALLS))
    # Muster batches calls by itself. The peers get batches of its largest size.
    batches = lambda: [items[at : at + BATCH_CALLS] for at in range(0, TINY_CALLS, BATCH_CALLS)]
    flatten = lambda parts: [value for part in parts for value in part]
    batched = {
        "muster": lambda: list(cluster.map(identity, items, workers=WORKERS)),
        "ray": lambda: flatten(ray.get([ray_many.remote(batch) for batch in batches()])),
        "dask": lambda: flatten(dask.gather(dask.map(identities, batches(), pure=False))),
    }
    array = numpy.random.default_rng(1).random(1 << 20)
    for _ in range(ROUNDS):
        result = {"call": {}, "array": {}, "tiny": {}}
        for name, call in single.items():
            assert numpy.array_equal(call(array), array) and batched[name]() == items
            result["call"][name] = median_seconds(lambda: call(1), 100)
            result["array"][name] = median_seconds(lambda: call(array), 10)
            result["tiny"][name] = median_seconds(batched[name], 1) / TINY_CALLS
        print(json.dumps(result), flush=True)
    cluster.close()
    dask.close()


if __name__ == "__main__":
    main()
