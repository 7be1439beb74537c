/** Combines the exec driver and the container driver into one. */

import { type IsolationLevel, levelNumber } from '../../../domain/runtimes/isolation.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { launchRecordFile } from '../../exec-driver/launch/launch-record.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverEvents,
  Launch,
  RuntimeImages,
} from '../../ports.ts';
import { runtimeFor } from '../model/runtimes.ts';
import type { ContainerDriver } from './container-driver.ts';

/**
 * Routes attempts at the container isolation level to the container driver, and all others to the
 * exec driver.
 */
export function routedDriver(exec: Driver, container: ContainerDriver): Driver {
  const driverForLevel = (level: IsolationLevel) => (runtimeFor(level).isEngine ? container : exec);
  const driverOf = (key: AttemptKey) => (container.has(key) ? container : exec);
  /** The directories of the launches in progress. */
  const launching = new Set<string>();

  /** Each driver prepares the directory as root, and assumes that no attempt is running in it. */
  async function launchOnce(launch: Launch): Promise<void> {
    const { directory, isolationLevel } = launch;
    if (launching.has(directory)) throw alreadyStarted(directory);
    launching.add(directory);
    try {
      const driver = driverForLevel(isolationLevel);
      // Look only for the files of the other driver if this is the exec driver, which detects its own
      // earlier launches.
      const marks = driver === exec ? ['environment'] : ['container.json', launchRecordFile];
      if (marks.some((name) => hasFile(directory, name))) throw alreadyStarted(directory);
      await driver.launch(launch);
    } finally {
      launching.delete(directory);
    }
  }

  return {
    name: exec.name,
    async start(events: DriverEvents): Promise<DriverCapabilities> {
      /** The latest capabilities of each driver. */
      const latest = new Map<Driver, DriverCapabilities>();
      const merged = (): DriverCapabilities | undefined => {
        const ofExec = latest.get(exec);
        const ofContainer = latest.get(container);
        if (!ofExec || !ofContainer) return undefined;
        return {
          ...(ofContainer.fault && { fault: ofContainer.fault }),
          ...ofExec,
          ...(ofContainer.hasEngineNetworks && { hasEngineNetworks: true }),
          ...(ofContainer.lacksEngineEgress && { lacksEngineEgress: true }),
          isolationLevels: [...ofExec.isolationLevels, ...ofContainer.isolationLevels].toSorted(
            (a, b) => levelNumber(a) - levelNumber(b),
          ),
          limitations: [...ofExec.limitations, ...ofContainer.limitations],
        };
      };
      const start = async (driver: Driver) => {
        const changed = (capabilities: DriverCapabilities) => {
          latest.set(driver, capabilities);
          const all = merged();
          if (all) events.changed?.(all);
        };
        const first = await driver.start({ ...events, changed });
        if (!latest.has(driver)) latest.set(driver, first);
        return first;
      };
      const [ofExec] = await Promise.all([start(exec), start(container)]);
      return merged() ?? ofExec;
    },
    stop: async () => void (await Promise.all([exec.stop(), container.stop()])),
    adopt: (key, directory) => (isContainer(directory) ? container : exec).adopt(key, directory),
    launch: launchOnce,
    stdin: (key) => driverOf(key).stdin(key),
    signal: (key, signal) => driverOf(key).signal(key, signal),
    setPaused: (key, isPaused) => driverOf(key).setPaused(key, isPaused),
    renewLease: (key, remainingMs) => driverOf(key).renewLease(key, remainingMs),
    usage: (key) => driverOf(key).usage(key),
    load: (key) => driverOf(key).load(key),
    enter: (key, ...args) => driverOf(key).enter(key, ...args),
    commandPid: async (key) => await driverOf(key).commandPid?.(key),
    ...(exec.enterConsole && { enterConsole: exec.enterConsole.bind(exec) }),
    check: (key, command, timeoutMs) => driverOf(key).check(key, command, timeoutMs),
    imageCheck: (key) => driverOf(key).imageCheck(key),
    pidsOf: async (name) => [
      ...((await exec.pidsOf?.(name)) ?? []),
      ...(await container.pidsOf(name)),
    ],
    ownerOf: (pid) => exec.ownerOf(pid),
  };
}

/** Like `routedDriver`, for images. */
export function routedImages(exec: RuntimeImages, container: ContainerDriver): RuntimeImages {
  return {
    pullImage: (image, onProgress) =>
      (runtimeFor(image.isolationLevel).isEngine ? container : exec).pullImage(image, onProgress),
    findImage: (name) => container.findImage(name),
    packImage: (name) => container.packImage(name),
  };
}

/**
 * Whether the attempt runs in a container. Only the container driver writes an `environment` file.
 */
function isContainer(directory: string): boolean {
  return hasFile(directory, 'environment');
}

function hasFile(directory: string, name: string): boolean {
  using attempt = Directory.find(directory);
  return attempt?.stat(name) !== undefined;
}

function alreadyStarted(directory: string): MusterError {
  return new MusterError('CONFLICT', 'this attempt has already been started', {
    details: directory,
  });
}
