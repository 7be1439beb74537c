#!/bin/sh
# Starts the node of one pod. The arguments are those of `muster pools add`.
command -v kubectl >/dev/null || { echo 'the image lacks kubectl; see docs/guides/kubernetes.md' >&2; exit 1; }

is_first_pod() { [ "${POD_NAME##*-}" = 0 ]; }
# A worker has no login, so the leader rejects its request, which gives exit code 5.
wait_for_leader() { until muster pools list >/dev/null 2>&1 || [ $? = 5 ]; do sleep 2; done; }

# Runs a command on any other controller, because the socket of a worker has no access to the cluster.
on_controller() {
  for pod in $CONTROLLER_PODS; do
    [ "$pod" != "$POD_NAME" ] &&
      timeout 60 kubectl exec "$pod" --container=node -- muster "$@" && return
  done
}

# This file exists from the join until the node is a controller, so a controller that an admin
# removed stays removed.
joining=$MUSTER_HOME.joining
if [ -n "$CONTROLLER_PODS" ] && [ ! -e "$MUSTER_HOME/identity/membership.json" ]; then
  # Without a code, the first pod creates the cluster. That fails if the database already contains one.
  until MUSTER_JOIN=$(on_controller nodes invite --quiet) || is_first_pod; do
    echo 'waiting for a join code from another controller' >&2
    sleep 5
  done
  export MUSTER_JOIN
  [ -z "$MUSTER_JOIN" ] || touch "$joining"
fi

(
  if [ -e "$joining" ]; then
    until on_controller controllers add "$MUSTER_NAME"; do sleep 5; done
    rm "$joining"
  fi
  if is_first_pod; then
    printf %s "$POOL_POD_SPEC" >/tmp/pod.json
    wait_for_leader
    for delay in 5 30 0; do muster pools add "$@" && break; sleep "$delay"; done
  fi
) &
# The volume follows the pod to other machines, which must not change the identity of the node.
exec muster __daemon --moved
