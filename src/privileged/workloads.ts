/**
 * Creates the adapters that run workloads. They live in the privileged process on a node that was started
 * as root, and in the daemon on any other node.
 */

import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { SharedDirectories } from '../core/nodes/inventory/ports.ts';
import { HostDirectories } from '../core/nodes/lending/shared-directories.ts';
import { FileAttemptDirectories } from '../core/task-files/attempt-directories.ts';
import { measureDirectories } from '../core/task-files/disk-usage.ts';
import { FileSystems } from '../core/task-files/file-systems.ts';
import { workDirectoriesStep } from '../core/task-files/launch-step.ts';
import type { AttemptDirectories } from '../core/task-files/ports/attempt-directories.ts';
import type { DiskUsage } from '../core/task-files/ports/disk-usage.ts';
import { ReplicaFiles, replicaFilesStep } from '../core/task-files/replica-files.ts';
import { highestLevel } from '../core/worker/model/isolation-settings.ts';
import { isAtLeast } from '../domain/runtimes/isolation.ts';
import { hostNetworkRuleOf } from '../domain/runtimes/network-mode.ts';
import { bundleStep } from '../execution/bundle-step.ts';
import { ExecDriver } from '../execution/exec-driver/exec-driver.ts';
import { ItemLedger } from '../execution/exec-driver/items/item-ledger.ts';
import { gpuStep } from '../execution/gpu/launch-step.ts';
import { throwImageNotFound } from '../execution/images/model/image-errors.ts';
import { type LaunchStep, withLaunchSteps } from '../execution/launch-steps.ts';
import { ExportTable } from '../execution/mounts/nfs/exports.ts';
import { remoteMountsStep } from '../execution/mounts/remote-mounts.ts';
import { AttemptNetworks } from '../execution/network/network-namespaces.ts';
import { projectNetworksStep } from '../execution/network/projects/launch-step.ts';
import { ProjectRecords } from '../execution/network/projects/records.ts';
import type {
  Housekeeping,
  RuntimeImages,
  SetProjectRoutes,
  ShareExports,
  Terminals,
  TestGpu,
  VolumeJobs,
  WorkerDriver,
} from '../execution/ports.ts';
import { HelperPtys, loginCommand } from '../execution/pty/helper-pty.ts';
import { HostTerminals } from '../execution/pty/host-terminals.ts';
import { ContainerDriver } from '../execution/runtimes/engine/container-driver.ts';
import { routedDriver, routedImages } from '../execution/runtimes/engine/routed-driver.ts';
import { flushStep } from '../execution/volumes/flush-mounts.ts';
import { testStorage } from '../execution/volumes/storage-test.ts';
import { SandboxedVolumeJobs } from '../execution/volumes/volume-jobs.ts';
import { VolumeDirectories } from '../execution/volumes/volumes.ts';
import { MusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { Log } from '../lib/ports/log.ts';
import { isLentMachine } from '../lib/system/machine-mode.ts';
import { type Config, listOf, textOf } from '../platform/config/model/config.ts';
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

export type LocalWorkloads = Workloads & { readonly exportTable: ExportTable };

export interface WorkloadSettings {
  readonly home: string;
  readonly attemptsDirectory: string;
  readonly config: Config;
  readonly clock: Clock;
  readonly log: Log;
}

/** What the privileged process adds, because it does not trust the daemon. */
interface RootChecks {
  readonly items: ItemLedger;
  stepFor(sharedDirectories: SharedDirectories): LaunchStep;
}

export function createWorkloads(settings: WorkloadSettings, checks?: RootChecks): LocalWorkloads {
  const { home, attemptsDirectory, config, clock, log } = settings;
  const levelMax = highestLevel(config);
  const common = {
    clock,
    log,
    volumes: new VolumeDirectories(attemptsDirectory),
    networks: new AttemptNetworks(home),
  };
  const items = checks?.items ?? new ItemLedger(attemptsDirectory);
  const isLent = () => isLentMachine(home);
  const hasRankFirewall = textOf(config, 'worker.rank_firewall') === 'on';
  const exec = new ExecDriver({
    ...common,
    items,
    attemptsDirectory,
    levelMax,
    microvmKernel: config['worker.microvm_kernel'].text ?? undefined,
    hiddenDirectories: [home],
    isLent,
    optDirectories: listOf(config, 'worker.opt_directories'),
    etcEntries: listOf(config, 'worker.etc_entries'),
    hasRankFirewall,
    allowsUserNamespaces: textOf(config, 'worker.user_namespaces') === 'on',
  });
  const containers = {
    ...common,
    directory: join(home, 'containers'),
    env: process.env,
    copier: () => exec.outputs,
    hasRankFirewall,
  };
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
  const replicas = new ReplicaFiles({ ...common, root: attemptsDirectory, engine: container });
  const directories = new FileAttemptDirectories({
    root: attemptsDirectory,
    clock,
    items,
    keepFiles: (directory) => replicas.keep(directory),
  });
  const sharedDirectories = new HostDirectories([home, attemptsDirectory], { isLent });
  const driver = withLaunchSteps(routed, [
    flushStep(common.volumes),
    bundleStep(clock),
    ...(checks ? [checks.stepFor(sharedDirectories)] : []),
    // The outputs must be lent only after the steps below have finished with an exit.
    workDirectoriesStep(directories),
    replicaFilesStep(replicas, common.volumes),
    remoteMountsStep(routed, runDirectory(home), clock),
    projectNetworks,
    gpus,
  ]);
  const { volumes } = common;
  const fileSystems = new FileSystems(attemptsDirectory, clock);
  return {
    driver,
    runtimeImages: container ? unlessLent(routedImages(exec, container), isLent) : exec,
    housekeeping: {
      testStorage: async () => (await Promise.all([exec.testTask(), testStorage()])).flat(),
      removeVolume: (name) => volumes.remove(name),
      removeCache: (cache) => volumes.removeCache(cache),
      containerLevel: async (id) => volumes.layers.levelOf(id),
      setServices: (services) => replicas.setServices(services),
      replicaVolumes: (after) => replicas.volumes(after),
      async pruneContainers(kept, services) {
        const isDone = services === undefined || (await replicas.prune(services));
        const unkept = replicas.layersInUse().filter((id) => !kept.includes(id));
        const free = container?.freeLayer.bind(container);
        return (await volumes.layers.prune([...kept, ...unkept], free)) && isDone && !unkept[0];
      },
    },
    testGpu: gpus.testGpu,
    setProjectRoutes: projectNetworks.setProjectRoutes,
    exportTable: new ExportTable({
      runDirectory: runDirectory(home),
      claims: volumes.claims,
      clock,
      log,
    }),
    directories,
    terminals: new HostTerminals({
      ptys,
      driver,
      nodeCommand: (command) => (isLent() ? null : loginCommand(command)),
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
      fileSystems: (paths) => fileSystems.measure(paths),
      async pruneImages(kept) {
        await exec.pruneImages(kept.ids);
        await container?.images?.prune(kept);
      },
    },
    sharedDirectories,
  };
}

/** Keeps the cluster away from the container engine of a lent machine, and from its owner's images. */
function unlessLent(images: RuntimeImages, isLent: () => boolean): RuntimeImages {
  return {
    async pullImage(image, onProgress) {
      if ((image.build || image.isolationLevel === 'container') && isLent())
        throw new MusterError('PERMISSION_DENIED', 'a lent machine does not use Docker or Podman');
      return await images.pullImage(image, onProgress);
    },
    findImage: async (name) => (isLent() ? null : ((await images.findImage?.(name)) ?? null)),
    packImage: async (name) =>
      (!isLent() && (await images.packImage?.(name))) || throwImageNotFound(name),
  };
}
