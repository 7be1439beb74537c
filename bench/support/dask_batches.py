"""Runs batches of a shell command on Dask, with one worker in the cgroup of each machine.

The argument is JSON: {"machines": [{"cpus", "procs"}], "command", "counts", "retries"}. The program prints "ready" once the
workers have connected, waits for a line, and then prints the seconds that each batch took, as JSON.
"""

import json
import logging
import subprocess
import sys
import time

from distributed import Client, LocalCluster


def main():
    plan = json.loads(sys.argv[1])
    with LocalCluster(n_workers=0, dashboard_address=None, silence_logs=logging.ERROR) as cluster, Client(cluster) as client:
        workers = [start_worker(cluster.scheduler_address, machine) for machine in plan["machines"]]
        try:
            client.wait_for_workers(len(workers))
            print("ready", flush=True)
            input()
            print(json.dumps([seconds_of(client, plan, count) for count in plan["counts"]]), flush=True)
        finally:
            for worker in workers:
                worker.kill()
                worker.wait()


def start_worker(address, machine):
    options = ["--no-nanny", "--no-dashboard", "--nthreads", str(machine["cpus"])]
    worker = subprocess.Popen([sys.executable, "-m", "distributed.cli.dask_worker", address, *options], stderr=subprocess.DEVNULL)
    with open(machine["procs"], "w") as procs:
        procs.write(str(worker.pid))
    return worker


def seconds_of(client, plan, count):
    start = time.monotonic()
    client.gather(client.map(subprocess.check_output, [plan["command"]] * count, shell=True, pure=False, retries=plan["retries"]))
    return time.monotonic() - start


if __name__ == "__main__":
    main()
