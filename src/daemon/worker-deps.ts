/** Creates the real adapters that a worker needs. */

import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { createConsoleRedirect } from '../apps/gateway/console-redirect.ts';
import { gatewayFilesIn } from '../apps/gateway/gateway-files.ts';
import { acceptRelay } from '../apps/gateway/relay-client.ts';
import { serviceKeysIn } from '../apps/gateway/service-keys.ts';
import { reservePort } from '../apps/memory/reserved-port.ts';
import { replicaFilesIn } from '../apps/recovery/replica-files.ts';
import { stateFileIn } from '../apps/recovery/state-file.ts';
import { workerArchives } from '../core/high-availability/backups/archive-directory.ts';
import { isTermux } from '../core/nodes/inventory/model/platform-detection.ts';
import { HostProbe } from '../core/nodes/inventory/probes/host-probe.ts';
import { MachineGpus } from '../core/nodes/inventory/probes/machine-gpus.ts';
import { measureSpeed } from '../core/nodes/inventory/probes/speed-benchmark.ts';
import { withSelfTests } from '../core/nodes/inventory/probes/tested-gpus.ts';
import { withMountCheck } from '../core/nodes/lending/mounted-shares.ts';
import { JsonLendingFile } from '../core/nodes/lending/rules-file.ts';
import { InputPresence } from '../core/nodes/lending/user-activity.ts';
import { installerHost } from '../core/packages/installer-host.ts';
import { localProviders } from '../core/pools/local-providers.ts';
import { wake, wakeInterfaces } from '../core/sleep/machine.ts';
import { BlobPeers } from '../core/task-files/blob-peers.ts';
import { FileBlobs } from '../core/task-files/blob-store.ts';
import { logReader } from '../core/task-files/follow-file.ts';
import { ProcessWorkFiles } from '../core/task-files/work-files.ts';
import { imageIdsIn } from '../core/tasks/receipts/image-ids.ts';
import { listenForTicket } from '../core/terminals/ticket-listener.ts';
import { hiddenOnPath } from '../domain/runtimes/opt-directories.ts';
import { defaultTiming } from '../domain/tasks/timing.ts';
import { ImageCache } from '../execution/images/cache/image-cache.ts';
import { LoopbackPorts } from '../execution/network/loopback-ports.ts';
import { openNetworkAccess } from '../execution/network/network-access.ts';
import { KernelFiles } from '../lib/linux/kernel-files.ts';
import { usableCpus, usableMemoryBytes } from '../lib/linux/process-limits.ts';
import { portableSystem } from '../lib/operating-system.ts';
import { proxySettingsOf } from '../lib/proxy-variables.ts';
import { detachedProcesses } from '../lib/system/detached-processes.ts';
import { isLentMachine } from '../lib/system/machine-mode.ts';
import { TransferCap } from '../lib/transfer-cap.ts';
import { createWatcherAdapters } from '../observability/alerts/watcher.ts';
import {
  listOf,
  redirectsToConsole,
  textOf,
  transferRateOf,
} from '../platform/config/model/config.ts';
import { HttpsControllerFiles } from '../platform/link/controller-client.ts';
import type { OwnController } from '../platform/link/ports.ts';
import { createTlsDialer } from '../platform/link/tls/connection.ts';
import type { NodeContext } from '../platform/node/context.ts';
import type { Host } from './host.ts';
import type { SystemAdapters } from './node/worker-adapters.ts';
import type { WorkerAdapters } from './node/worker-modules.ts';

export async function createWorkerDeps(
  home: string,
  context: NodeContext,
  host: Host,
  ownController: () => OwnController | undefined,
): Promise<WorkerAdapters> {
  const { clock, random, credentials, identity } = context;
  const { env } = process;
  const { taskPath } = host.facts;
  const cache = new FileBlobs(join(home, 'cache'), clock);
  const controllerBlobs = new FileBlobs(join(home, 'blobs'), clock);
  const peers = new BlobPeers({ clock, cache, credentials });
  const system =
    portableSystem === null
      ? await linuxAdapters(context, host)
      : (await import('./portable-worker.ts')).portableAdapters(
          portableSystem,
          host.facts,
          clock,
          env,
          listOf(context.config, 'worker.nvidia_gpus'),
        );
  const transferRate = transferRateOf(context.config);
  const transferCap = transferRate === undefined ? undefined : new TransferCap(transferRate, clock);
  return {
    ...system,
    sharedDirectories: withMountCheck(system.sharedDirectories, home),
    readLog: logReader(system.directories, clock),
    images: new ImageCache({
      directory: join(home, 'image-cache'),
      driver: system.runtimeImages,
      registries: host.registries,
      plainHttpRegistries: listOf(context.config, 'worker.insecure_registries'),
      transferCap,
      clock,
    }),
    async diskSpace() {
      const { blocks, bavail, frsize } = await statfs(host.facts.attemptsDirectory);
      return { total_bytes: blocks * frsize, free_bytes: bavail * frsize };
    },
    imageIds: imageIdsIn(join(home, 'image-ids'), system.directories),
    installerHost: installerHost({
      cache,
      env,
      taskPath,
      releasesUrl: textOf(context.config, 'worker.micromamba_mirror'),
      etcEntries: listOf(context.config, 'worker.etc_entries'),
      isLent: () => isLentMachine(home),
    }),
    transferCap,
    providers: localProviders(home, identity.nodeId, env, clock),
    ownPorts: new LoopbackPorts(random, openNetworkAccess(home, 'daemon')),
    listenForTicket: () => listenForTicket(textOf(context.config, 'bind'), credentials(), clock),
    cache,
    blobSender: peers,
    sleep: { suspend: host.suspend, wakeInterfaces, wake },
    lendingFile: new JsonLendingFile(home),
    machineMode: {
      hasRoot: host.isPrivileged,
      isLent: () => isLentMachine(home),
      markLent: host.markLent,
    },
    gateways: detachedProcesses(home, 'gw', host.servers),
    memories: detachedProcesses(home, 'mem', host.servers),
    gpuMemories: detachedProcesses(home, 'gpu', host.servers),
    // Stored regions have leases to expire, and their size counts before any client connects.
    reserveMemoryPort: async (address) =>
      (await host.hasRegionFiles()) ? undefined : await reservePort(address),
    regionFiles: async () => (await import('../client/region-files.ts')).regionFiles,
    homeOfListener: async (socket) =>
      await (await import('../apps/slurm/peer-home.ts')).homeOfListener(socket),
    serviceKeys: serviceKeysIn(join(home, 'services')),
    gatewayStore: gatewayFilesIn(join(home, 'services'), identity.nodeId),
    replicaStore: replicaFilesIn(join(home, 'replicas'), identity.nodeId),
    stateFile: stateFileIn(home, context.membership().cluster.id),
    archives: workerArchives(home, context.membership().cluster.id, context.config),
    watcher: createWatcherAdapters(home, clock),
    offerVirtualIp: host.offerVirtualIp,
    setPublishedPorts: host.setPublishedPorts,
    acceptRelay: (leader, relayId, gateway) => acceptRelay(leader, credentials(), relayId, gateway),
    dial: createTlsDialer(credentials),
    controllerServer: (target) =>
      new HttpsControllerFiles({
        clock,
        credentials,
        target,
        cache,
        linkOwnBlob: (sha256) => cache.linkFrom(controllerBlobs, sha256),
        ownController,
        peers,
        log: context.log,
        cap: transferCap,
        nodeId: identity.nodeId,
        hasSeveralControllers: () => context.membership().controllers.length > 1,
      }),
    measureSpeed: () => measureSpeed(clock),
    async queryTimeServer(server, signal) {
      const { queryTimeServer } = await import('../core/nodes/inventory/probes/sntp-client.ts');
      return queryTimeServer({ host: server }, { clock, random, signal });
    },
    capacity: () => ({ cpus: usableCpus(), memoryBytes: usableMemoryBytes() }),
    isTermux: isTermux(env),
    proxy: proxySettingsOf(env),
    hiddenOnPath: hiddenOnPath(taskPath, listOf(context.config, 'worker.opt_directories')),
    baseEnv: {
      PATH: taskPath,
      LANG: env['LANG'] ?? 'C.UTF-8',
    },
  };
}

async function linuxAdapters(context: NodeContext, host: Host): Promise<SystemAdapters> {
  const { clock, log } = context;
  const { env } = process;
  const { attemptsDirectory } = host.facts;
  const files = new KernelFiles();
  const { terminalNames, ...workloads } = await host.workloads(log);
  return {
    ...workloads,
    workFiles: new ProcessWorkFiles({ directories: workloads.directories, clock }),
    probe: new HostProbe({ directory: attemptsDirectory, clock, env, files }),
    gpus: withSelfTests(
      new MachineGpus({
        files,
        clock,
        intervalMs: defaultTiming.heartbeatMs,
        offered: listOf(context.config, 'worker.nvidia_gpus'),
      }),
      workloads,
      clock,
    ),
    presence: new InputPresence({ files, clock, ownTerminals: terminalNames }),
    consoleRedirect: redirectsToConsole(context.config)
      ? createConsoleRedirect({
          ...context,
          host: textOf(context.config, 'bind'),
          consolePort: () => context.ports.https,
        })
      : undefined,
  };
}
