/** Creates the real adapters that a worker needs. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { isTermux } from '../cluster/inventory/model/platform-detection.ts';
import { HostProbe } from '../cluster/inventory/probes/host-probe.ts';
import { MachineGpus } from '../cluster/inventory/probes/machine-gpus.ts';
import { JsonLendingFile } from '../cluster/lending/rules-file.ts';
import { HostDirectories } from '../cluster/lending/shared-directories.ts';
import { InputPresence } from '../cluster/lending/user-activity.ts';
import { highestLevel } from '../cluster/nodes/node/registration.ts';
import { ContainerDriver, containerLevel } from '../drivers/container/container-driver.ts';
import { routedDriver } from '../drivers/container/routed-driver.ts';
import { LoopbackPorts } from '../drivers/network/loopback-ports.ts';
import { AttemptNetworks } from '../drivers/network/network-namespaces.ts';
import { openNetworkAccess } from '../drivers/network/socket-client.ts';
import { ExecDriver } from '../drivers/process/exec-driver.ts';
import { VolumeDirectories } from '../drivers/process/volumes.ts';
import { HelperPtys, loginCommand } from '../drivers/pty/helper-pty.ts';
import { serviceKeysIn } from '../gateway/service-keys.ts';
import { KernelFiles } from '../lib/linux/kernel-files.ts';
import { usableCpus, usableMemoryBytes } from '../lib/linux/process-limits.ts';
import { detachedProcesses } from '../lib/system/detached-processes.ts';
import { HttpsControllerFiles } from '../platform/link/controller-client.ts';
import { createTlsDialer } from '../platform/link/tls/connection.ts';
import type { NodeContext, NodeWorkerDeps } from '../platform/node/context.ts';
import { attemptsRoot, taskSearchPath } from '../platform/store/data-directory.ts';
import { FileAttemptDirectories } from '../tasks/files/attempt-directories.ts';
import { FileBlobs } from '../tasks/files/blob-store.ts';
import { defaultTiming } from '../tasks/model/timing.ts';

export async function createWorkerDeps(
  home: string,
  context: NodeContext,
): Promise<NodeWorkerDeps> {
  const { clock, random, log, config, credentials } = context;
  const { env } = process;
  const attemptsDirectory = await attemptsRoot(home);
  const files = new KernelFiles();
  const cache = new FileBlobs(join(home, 'cache'), clock);
  const ptys = new HelperPtys({ clock, newMark: randomUUID });
  const levelMax = highestLevel(config);
  const networks = new AttemptNetworks(home);
  const volumes = new VolumeDirectories(attemptsDirectory);
  const shared = { clock, log, volumes };
  const hiddenDirectories = [home];
  const exec = new ExecDriver({
    ...shared,
    attemptsDirectory,
    levelMax,
    hiddenDirectories,
    networks,
  });
  const containers = { ...shared, directory: join(home, 'containers'), env, networks };
  return {
    probe: new HostProbe({ directory: attemptsDirectory, clock, env, files }),
    gpus: new MachineGpus({ files, clock, intervalMs: defaultTiming.heartbeatMs }),
    driver: levelMax < containerLevel ? exec : routedDriver(exec, new ContainerDriver(containers)),
    directories: new FileAttemptDirectories({ root: attemptsDirectory, clock }),
    ownPorts: new LoopbackPorts(random, openNetworkAccess(home, 'daemon')),
    cache,
    ptys,
    presence: new InputPresence({ files, clock, ownTerminals: () => ptys.names }),
    lendingFile: new JsonLendingFile(home),
    sharedDirectories: new HostDirectories([home, attemptsDirectory]),
    gateways: detachedProcesses(home, 'gw'),
    memories: detachedProcesses(home, 'mem'),
    gpuMemories: detachedProcesses(home, 'gpu', env['LD_LIBRARY_PATH']),
    regionFiles: async () => (await import('../client/region-files.ts')).regionFiles,
    serviceKeys: serviceKeysIn(join(home, 'services')),
    dial: createTlsDialer(credentials),
    controllerServer: (target) => new HttpsControllerFiles({ clock, credentials, target, cache }),
    loginCommand,
    async queryTimeServer(host, signal) {
      const { queryTimeServer } = await import('../cluster/inventory/probes/sntp-client.ts');
      return queryTimeServer({ host }, { clock, random, signal });
    },
    capacity: () => ({ cpus: usableCpus(), memoryBytes: usableMemoryBytes() }),
    isTermux: isTermux(env),
    baseEnv: {
      PATH: await taskSearchPath(env['PATH']),
      LANG: env['LANG'] ?? 'C.UTF-8',
    },
  };
}
