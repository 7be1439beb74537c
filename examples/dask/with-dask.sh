#!/bin/bash
# Starts Dask on the ranks of a multi-node job, and runs its arguments on rank 0.
# The secret dask.pem has the key and the certificate with which all processes authenticate each other.
set -eu
export DASK_SCHEDULER_ADDRESS="tls://$MASTER_ADDR:$MASTER_PORT" DASK_DISTRIBUTED__COMM__REQUIRE_ENCRYPTION=true
for name in CA_FILE SCHEDULER__CERT WORKER__CERT CLIENT__CERT; do
  export "DASK_DISTRIBUTED__COMM__TLS__$name=/run/secrets/dask.pem"
done
[ -s /run/secrets/dask.pem ] || { echo 'add --secret dask.pem=/run/secrets/dask.pem' >&2; exit 2; }
export OMP_NUM_THREADS=1
# The workers import the modules of your project.
export PYTHONPATH="$PWD${PYTHONPATH:+:$PYTHONPATH}"
# Workers would log the end of the job as a lost connection. The program receives the errors of its tasks
# anyway.
export DASK_LOGGING="{'distributed': 'warning', 'distributed.worker': 'critical', 'distributed.worker.memory': 'warning'}"

[ "$MUSTER_RANK" != 0 ] || dask scheduler --host "$DASK_SCHEDULER_ADDRESS" --dashboard-address 127.0.0.1:8787 >&2 &
dask worker --host "$PET_LOCAL_ADDR" --protocol tls --nworkers "$MUSTER_RANK_CPUS" --nthreads 1 \
  --memory-limit $((MUSTER_RANK_MEMORY_BYTES / MUSTER_RANK_CPUS)) --no-dashboard --dashboard-address 127.0.0.1:0 >&2 ||
  kill $$ &

if [ "$MUSTER_RANK" != 0 ]; then
  # An idle connection to the scheduler closes when rank 0 ends.
  until { exec 3<"/dev/tcp/$MASTER_ADDR/$MASTER_PORT"; } 2>/dev/null; do sleep 1; done
  read -ru 3 2>/dev/null || exit 0
fi
python3 -c "
import time
from distributed import Client
with Client(timeout=300) as client:
    while len({worker.rsplit(':', 1)[0] for worker in client.nthreads()}) < $MUSTER_WORLD_SIZE: time.sleep(0.2)"
exec "$@"
