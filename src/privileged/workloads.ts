/**
 * Creates the adapters that run workloads. They live in the privileged process on a node that was started
 * as root, and in the daemon on any other node.
 */

import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { isAtLeast } from '../domain/runtimes/isolation.ts';
import { hostNetworkRuleOf } from '../domain/runtimes/network-mode.ts';
import { ContainerDriver } from '../drivers/container/container-driver.ts';
import { routedDriver, routedImages } from '../drivers/container/routed-driver.ts';
import { gpuStep } from '../drivers/gpu/launch-step.ts';
import { withLaunchSteps } from '../drivers/launch-steps.ts';
import { remoteMountsStep } from '../drivers/mounts/remote-mounts.ts';
import { ShareServers } from '../drivers/mounts/share-server.ts';
import { AttemptNetworks } from '../drivers/network/network-namespaces.ts';
import { projectNetworksStep } from '../drivers/network/projects/launch-step.ts';
import { ProjectRecords } from '../drivers/network/projects/records.ts';
import type {
  Housekeeping,
  RuntimeImages,
  SetProjectRoutes,
  ShareExports,
  Terminals,
  TestGpu,
  VolumeJobs,
  WorkerDriver,
} from '../drivers/ports.ts';
import { ExecDriver } from '../drivers/process/exec-driver.ts';
import { VolumeDirectories } from '../drivers/process/volumes.ts';
import { HelperPtys, loginCommand } from '../drivers/pty/helper-pty.ts';
import { HostTerminals } from '../drivers/pty/host-terminals.ts';
import { SandboxedVolumeJobs } from '../drivers/volumes/volume-jobs.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { Log } from '../lib/ports/log.ts';
import type { SharedDirectories } from '../nodes/inventory/ports.ts';
import { HostDirectories } from '../nodes/lending/shared-directories.ts';
import { type Config, listOf, textOf } from '../platform/config/model/config.ts';
import { FileAttemptDirectories } from '../storage/attempt-directories.ts';
import { measureDirectories } from '../storage/disk-usage.ts';
import { workDirectoriesStep } from '../storage/launch-step.ts';
import type { AttemptDirectories } from '../storage/ports/attempt-directories.ts';
import type { DiskUsage } from '../storage/ports/disk-usage.ts';
import { highestLevel } from '../worker/model/isolation-settings.ts';
import { runDirectory } from './paths.ts';

export interface Workloads {
  readonly driver: WorkerDriver;
  readonly runtimeImages: RuntimeImages;
  readonly housekeeping: Housekeeping;
  readonly testGpu: TestGpu;
  readonly setProjectRoutes: SetProjectRoutes;
  readonly directories: AttemptDirectories;
  readonly terminals: Terminals;
  /** The names of the open terminals, such as `pts/5`. */
  terminalNames(): ReadonlySet<string>;
  readonly sharedDirectories: SharedDirectories;
  readonly shareExports?: ShareExports;
  readonly volumeJobs: VolumeJobs;
  readonly diskUsage: DiskUsage;
}

export type LocalWorkloads = Workloads & { readonly shareServers: ShareServers };

export interface WorkloadSettings {
  readonly home: string;
  readonly attemptsDirectory: string;
  readonly config: Config;
  readonly clock: Clock;
  readonly log: Log;
}

export function createWorkloads(settings: WorkloadSettings): LocalWorkloads {
  const { home, attemptsDirectory, config, clock, log } = settings;
  const levelMax = highestLevel(config);
  const common = {
    clock,
    log,
    volumes: new VolumeDirectories(attemptsDirectory),
    networks: new AttemptNetworks(home),
  };
  const exec = new ExecDriver({
    ...common,
    attemptsDirectory,
    levelMax,
    microvmKernel: config['worker.microvm_kernel'].text ?? undefined,
    hiddenDirectories: [home],
    optDirectories: listOf(config, 'worker.opt_directories'),
  });
  const containers = { ...common, directory: join(home, 'containers'), env: process.env };
  const container = isAtLeast(levelMax, 'container') ? new ContainerDriver(containers) : undefined;
  const routed = container ? routedDriver(exec, container) : exec;
  const gpus = gpuStep(routed, attemptsDirectory, clock);
  const projectNetworks = projectNetworksStep(routed, {
    clock,
    log,
    attemptsDirectory,
    containers: container,
    records: new ProjectRecords(home),
  });
  const ptys = new HelperPtys({ clock, newMark: randomUUID });
  const isShellAllowed = textOf(config, 'worker.shell') === 'on';
  const directories = new FileAttemptDirectories({ root: attemptsDirectory, clock });
  const driver = withLaunchSteps(routed, [
    // First, so that the outputs are lent only after the other steps have finished with an exit.
    workDirectoriesStep(directories),
    remoteMountsStep(routed, clock),
    projectNetworks,
    gpus,
  ]);
  const { volumes } = common;
  return {
    driver,
    runtimeImages: container ? routedImages(exec, container) : exec,
    housekeeping: {
      removeVolume: (name) => volumes.remove(name),
      removeCache: (cache) => volumes.removeCache(cache),
      containerLevel: async (id) => volumes.layers.levelOf(id),
      pruneContainers: (kept) => volumes.layers.prune(kept, container?.freeLayer.bind(container)),
    },
    testGpu: gpus.testGpu,
    setProjectRoutes: projectNetworks.setProjectRoutes,
    shareServers: new ShareServers({
      attemptsDirectory,
      runDirectory: runDirectory(home),
      claims: volumes.claims,
      clock,
      log,
    }),
    directories,
    terminals: new HostTerminals({
      ptys,
      driver,
      nodeCommand: (command) => (isShellAllowed ? loginCommand(command) : null),
    }),
    terminalNames: () => ptys.names,
    volumeJobs: new SandboxedVolumeJobs({
      volumes,
      driver,
      clock,
      hostNetwork: hostNetworkRuleOf(textOf(config, 'worker.host_network')),
    }),
    diskUsage: {
      async measure() {
        // A full disk often stops the engine, and the other sizes matter most then.
        const images = (await container?.images?.list().catch(() => [])) ?? [];
        return [
          ...(await measureDirectories(home, attemptsDirectory)),
          ...images.map(({ key, name, bytes }) => ({ path: `engine/${key}`, name, bytes })),
        ];
      },
      async pruneImages(kept) {
        await exec.pruneImages(kept.ids);
        await container?.images?.prune(kept);
      },
    },
    sharedDirectories: new HostDirectories([home, attemptsDirectory]),
  };
}
