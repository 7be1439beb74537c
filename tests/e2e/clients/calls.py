"""Makes one client call per input line and prints the result. Driven by clients.test.ts."""

import os
import sys

import muster

with muster.connect(timeout=int(os.environ["TIMEOUT_SECONDS"])) as cluster:
    region = 0
    for line in sys.stdin:
        word, _, text = line.strip().partition(" ")
        result = "ok"
        try:
            if word == "twice":
                region = cluster.rmalloc(64, seconds=600, replicas=2, node="nas")
            elif word == "gpu":
                region = cluster.rmalloc(64, seconds=600, gpu=True)
            elif word == "alloc":
                region = cluster.rmalloc(64, seconds=600, persist=True, node="nas")
            elif word == "write":
                cluster.rwrite(region, text.encode())
            elif word == "read":
                result = cluster.rread(region, 5).decode()
            elif word == "add":
                result = str(cluster.radd(region, 8))
        except muster.MusterError as error:
            result = error.code
            print(error, file=sys.stderr)
        print(result, flush=True)
