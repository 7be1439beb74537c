"""Counts primes with one actor for each CPU of the cluster. Each actor keeps its count between calls."""

import math

import ray


@ray.remote(num_cpus=1)
class Counter:
    def __init__(self):
        self.count = 0

    def add(self, numbers):
        self.count += sum(all(n % d for d in range(2, math.isqrt(n) + 1)) for n in numbers if n > 1)

    def total(self):
        return self.count


# Under with-ray.sh, this connects to the job's cluster. Otherwise it starts a local one.
ray.init()
counters = [Counter.remote() for _ in range(int(ray.cluster_resources()["CPU"]))]
ray.get([counters[part % len(counters)].add.remote(range(part * 10_000, (part + 1) * 10_000)) for part in range(30)])
print(f"{sum(ray.get([counter.total.remote() for counter in counters]))} primes below 300000")
