"""Runs a job array, a failing job and a cancelled job with submitit."""
import time

import submitit
from work import square

executor = submitit.AutoExecutor("logs")
assert executor.cluster == "slurm"
executor.update_parameters(timeout_min=15, cpus_per_task=1, mem_gb=1)
results = [job.result() for job in executor.map_array(square, range(4))]
failing, sleeping = executor.submit(divmod, 1, 0), executor.submit(time.sleep, 600)
sleeping.cancel()
assert "ZeroDivisionError" in str(failing.exception())
while sleeping.get_info(mode="force")["State"] != "CANCELLED":
    time.sleep(1)
print(*results)
