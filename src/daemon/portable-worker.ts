/** Creates the adapters in which a worker on Windows or macOS differs from one on Linux. */

import { MachineGpus } from '../core/nodes/inventory/probes/machine-gpus.ts';
import { PortableProbe } from '../core/nodes/inventory/probes/portable-probe.ts';
import { portableSensors } from '../core/nodes/inventory/probes/portable-sensors.ts';
import { FileAttemptDirectories } from '../core/task-files/attempt-directories.ts';
import { workDirectoriesStep } from '../core/task-files/launch-step.ts';
import { pathStorage, startInDaemon } from '../core/task-files/path-directory.ts';
import { ProcessWorkFiles } from '../core/task-files/work-files.ts';
import { defaultTiming } from '../domain/tasks/timing.ts';
import { bundleStep } from '../execution/bundle-step.ts';
import { withLaunchSteps } from '../execution/launch-steps.ts';
import { PortableDriver } from '../execution/runtimes/portable/portable-driver.ts';
import { KernelFiles } from '../lib/linux/kernel-files.ts';
import { needsLinux, type PortableSystem, withSlashes } from '../lib/operating-system.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { NodeFacts } from '../privileged/protocol.ts';
import type { SystemAdapters } from './node/worker-adapters.ts';

export function portableAdapters(
  system: PortableSystem,
  { attemptsDirectory, taskPath }: NodeFacts,
  clock: Clock,
  env: Readonly<Record<string, string | undefined>>,
  offeredGpus: readonly string[],
): SystemAdapters {
  const root = withSlashes(attemptsDirectory);
  const sensors = portableSensors(system);
  const probe = new PortableProbe({ system, sensors, directory: root, path: taskPath });
  const unavailable = (what: string) => () => Promise.reject(needsLinux(what));
  const directories = new FileAttemptDirectories({ root, clock, storage: pathStorage });
  const { accounts } = directories;
  const startProcess = async (account: string) =>
    startInDaemon(`${root}/${await accounts.create(account)}`, await accounts.facts());
  const driver = new PortableDriver({ attemptsDirectory: root, clock, env });
  return {
    isPortable: true,
    driver: withLaunchSteps(driver, [bundleStep(clock), workDirectoriesStep(directories)]),
    runtimeImages: { pullImage: unavailable('a container image') },
    // This system never has a volume, a cache or a container.
    housekeeping: {
      testStorage: async () => [],
      removeVolume: async () => {},
      removeCache: async () => {},
      containerLevel: async () => null,
      setServices: async () => {},
      replicaVolumes: () => new Promise(() => {}),
      pruneContainers: async () => true,
    },
    directories,
    workFiles: new ProcessWorkFiles({ directories, clock, startProcess }),
    probe,
    gpus: new MachineGpus({
      files: new KernelFiles(),
      clock,
      intervalMs: defaultTiming.heartbeatMs,
      offered: offeredGpus,
      hasNvidiaDriver: probe.machine().tools.includes('nvidia-smi'),
    }),
    presence: sensors,
    terminals: {
      isMainCommand: unavailable('a terminal'),
      open: unavailable('a terminal'),
      connect: unavailable('a network namespace'),
    },
    sharedDirectories: {
      shareable: unavailable('sharing a directory'),
      inspect: unavailable('a host path'),
      find: unavailable('a mount'),
    },
    volumeJobs: { run: unavailable('a volume') },
    consoleRedirect: undefined,
  };
}
