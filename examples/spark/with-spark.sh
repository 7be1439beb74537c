#!/bin/bash
# Starts a standalone Spark cluster on the ranks of a multi-node job, and runs its arguments on rank 0.
# The secret SPARK_SECRET authenticates and encrypts all connections.
set -eu
: "${SPARK_SECRET:?add --secret SPARK_SECRET}"
SPARK_CONF_DIR=$(mktemp -d)
# The web interfaces have no authentication, and listen on SPARK_LOCAL_IP.
export SPARK_CONF_DIR SPARK_LOCAL_IP=127.0.0.1 PYSPARK_PYTHON=python3
# The workers import the modules of your project.
export PYTHONPATH="$PWD${PYTHONPATH:+:$PYTHONPATH}"
master=spark://$MASTER_ADDR:$MASTER_PORT
# Java and Python need memory beside the heaps. All executors have one size, so a larger node runs more of
# them.
heap_mb=$((MUSTER_RANK_MEMORY_BYTES * 6 / 10 >> 20))

cat >"$SPARK_CONF_DIR/spark-defaults.conf" <<END
spark.master $master
spark.driver.host $MASTER_ADDR
spark.authenticate true
spark.authenticate.secret $SPARK_SECRET
spark.network.crypto.enabled true
spark.master.rest.enabled false
spark.ui.showConsoleProgress false
spark.executor.cores 1
spark.executor.memory $((heap_mb < 1024 ? heap_mb : 1024))m
END
start() { spark-class "org.apache.spark.deploy.$1" --host "$PET_LOCAL_ADDR" "${@:2}" >>"$TMPDIR/spark.log" 2>&1; }
# If a daemon fails, its log explains why.
daemon() { { start "$@" || { tail -n 20 "$TMPDIR/spark.log" >&2; kill $$; }; } & }
master_is_up() { (: <"/dev/tcp/$MASTER_ADDR/$MASTER_PORT") 2>/dev/null; }

[ "$MUSTER_RANK" != 0 ] || daemon master.Master --port "$MASTER_PORT"
until master_is_up; do sleep 1; done
daemon worker.Worker --cores "$MUSTER_RANK_CPUS" --memory ${heap_mb}m --work-dir "$TMPDIR/spark" "$master"
if [ "$MUSTER_RANK" != 0 ]; then
  while master_is_up; do sleep 1; done
  exit
fi
until [ "$(grep -c 'Registering worker' "$TMPDIR/spark.log")" -ge "$MUSTER_WORLD_SIZE" ]; do sleep 1; done
exec "$@"
