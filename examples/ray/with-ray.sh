#!/bin/bash
# Starts Ray on the ranks of a multi-node job, and runs its arguments on rank 0.
# The secret RAY_AUTH_TOKEN authenticates all connections. Ray ignores it before version 2.52.
set -eu
: "${RAY_AUTH_TOKEN:?add --secret RAY_AUTH_TOKEN}"
ray get-auth-token --help >/dev/null
export RAY_AUTH_MODE=token RAY_ADDRESS="$MASTER_ADDR:$MASTER_PORT"

# The default range of the workers' ports includes MASTER_PORT.
start() {
  ray start "$@" --node-ip-address "$PET_LOCAL_ADDR" --min-worker-port 0 --max-worker-port 0 --disable-usage-stats \
    --num-cpus "$MUSTER_RANK_CPUS" --memory $((MUSTER_RANK_MEMORY_BYTES * 7 / 10)) \
    --object-store-memory $((MUSTER_RANK_MEMORY_BYTES * 3 / 10)) >/dev/null
}
head_is_up() { (: <"/dev/tcp/$MASTER_ADDR/$MASTER_PORT") 2>/dev/null; }

if [ "$MUSTER_RANK" != 0 ]; then
  until head_is_up; do sleep 1; done
  start --address "$RAY_ADDRESS"
  while head_is_up; do sleep 1; done
  exit
fi
start --head --port "$MASTER_PORT" --include-dashboard false
python3 -c "
import ray, time
ray.init(logging_level='error')
while len(ray.nodes()) < $MUSTER_WORLD_SIZE: time.sleep(0.2)"
exec "$@"
