# Runs a Muster node with Docker Compose v2:
#   docker compose -f deploy/compose.yaml up --detach --build
# To join an existing cluster instead of creating one, pass a join code or a node's address on the first start:
#   MUSTER_JOIN=muster1-… docker compose -f deploy/compose.yaml up --detach --build

name: muster
services:
  node:
    image: muster
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    restart: unless-stopped
    # Beacons use multicast, and other members must reach this node at one of the host's addresses.
    network_mode: host
    # Reaps orphaned task processes.
    init: true
    read_only: true
    tmpfs:
      - /tmp
    volumes:
      - state:/var/lib/muster
    environment:
      - MUSTER_JOIN
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
      # Sandboxes (isolation level 2) need user namespaces and mounts, which these three options allow. Without
      # them, a task can read everything that the node can, including the CA key on a controller.
      # - seccomp:unconfined
      # - apparmor:unconfined
      # - systempaths=unconfined
    # With the sandbox, --network and project networks also need this device.
    # devices:
    #   - /dev/net/tun
    stop_grace_period: 60s

volumes:
  state:
