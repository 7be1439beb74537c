# Container image for a Muster node. Build it from the repository root:
#
#   docker build -f deploy/Dockerfile -t muster .
#
# See docs/getting-started/install.md for how to run it and for the limitations of running in a container.

FROM node:26-bookworm-slim AS build
WORKDIR /build
COPY package.json package-lock.json .npmrc ./
RUN npm ci --include=dev
COPY . .
# With machine code, the controller would need npm to build the executables of other platforms.
RUN npm run build -- --no-aot linux-$(dpkg --print-architecture | sed s/amd64/x64/) && mv dist/muster-linux-* muster

FROM debian:bookworm-slim
RUN apt-get update \
  && apt-get install -y --no-install-recommends bubblewrap ca-certificates curl iproute2 nftables slirp4netns \
  && rm -rf /var/lib/apt/lists/* \
  && useradd --system --home-dir /var/lib/muster --create-home muster
COPY --from=build /build/muster /usr/local/bin/muster

# Muster writes only to the volume, so the root file system can be read-only.
ENV MUSTER_HOME=/var/lib/muster
# Must match `longRunningEnvironment` in src/lib/subprocess.ts.
ENV BUN_JSC_heapGrowthMaxIncrease=1 \
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL=10000
VOLUME /var/lib/muster
USER muster

# Console and API, control links, gossip, beacons. EXPOSE has no effect with the recommended host networking.
EXPOSE 7443/tcp 7947/tcp 7946/tcp 7946/udp 47100/udp 47101/udp
# Checks the local daemon only, so that a worker stays healthy while its controller is unreachable.
HEALTHCHECK --interval=30s --timeout=10s --start-period=60s \
  CMD curl --fail --silent --show-error --noproxy '*' --unix-socket "$MUSTER_HOME/muster.sock" http://localhost/health
CMD ["muster", "__daemon"]
