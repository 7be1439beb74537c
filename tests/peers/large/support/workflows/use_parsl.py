"""Starts Parsl workers with its Slurm provider, which requests a whole node."""
import os

import parsl
from parsl.launchers import SrunLauncher
from parsl.providers import SlurmProvider
from work import square

if __name__ == "__main__":
    executor = parsl.HighThroughputExecutor(
        address=os.environ["LOGIN_ADDRESS"],
        max_workers_per_node=1,
        heartbeat_period=5,
        heartbeat_threshold=30,
        provider=SlurmProvider(launcher=SrunLauncher()),
    )
    # Parsl runs the function of a lost worker again only as a retry.
    with parsl.load(parsl.Config(executors=[executor], retries=1)):
        futures = [parsl.python_app(square)(number) for number in range(4)]
        print(*[future.result() for future in futures])
