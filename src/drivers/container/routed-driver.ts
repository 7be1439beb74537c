/** Combines the exec driver and the container driver into one. */
import { Directory } from '../../lib/linux/directory.ts';
import type { AttemptKey, Driver, DriverCapabilities, DriverEvents } from '../ports.ts';
import { type ContainerDriver, containerLevel } from './container-driver.ts';

/**
 * Routes attempts at the container isolation level to the container driver, and all others to the
 * exec driver.
 */
export function routedDriver(exec: Driver, container: ContainerDriver): Driver {
  const driverForLevel = (level: number) => (level >= containerLevel ? container : exec);
  const driverOf = (key: AttemptKey) => (container.has(key) ? container : exec);
  return {
    name: exec.name,
    async start(events: DriverEvents): Promise<DriverCapabilities> {
      const tested = exec.start(events);
      const merge = async (containerCapabilities: DriverCapabilities) => {
        const execCapabilities = await tested;
        const isolationLevels = [
          ...execCapabilities.isolationLevels,
          ...containerCapabilities.isolationLevels,
        ];
        return {
          ...execCapabilities,
          isolationLevels,
          notes: [...execCapabilities.notes, ...containerCapabilities.notes],
        };
      };
      const changed = (containerCapabilities: DriverCapabilities) => {
        void merge(containerCapabilities).then((all) => events.changed?.(all));
      };
      const [found] = await Promise.all([container.start({ ...events, changed }), tested]);
      return await merge(found);
    },
    stop: async () => void (await Promise.all([exec.stop(), container.stop()])),
    adopt: (key, directory) => (isContainer(directory) ? container : exec).adopt(key, directory),
    pullImage: (image, onProgress) =>
      driverForLevel(image.isolationLevel).pullImage(image, onProgress),
    findImage: async (name) => (await container.findImage(name)) ?? (await exec.findImage(name)),
    packImage: async (name) =>
      await ((await container.findImage(name)) === null ? exec : container).packImage(name),
    launch: (launch) => driverForLevel(launch.isolationLevel).launch(launch),
    stdin: (key) => driverOf(key).stdin(key),
    signal: (key, signal) => driverOf(key).signal(key, signal),
    setPaused: (key, isPaused) => driverOf(key).setPaused(key, isPaused),
    renewLease: (key, remainingMs) => driverOf(key).renewLease(key, remainingMs),
    usage: (key) => driverOf(key).usage(key),
    load: (key) => driverOf(key).load(key),
    enter: (key, command) => driverOf(key).enter(key, command),
    check: (key, command, timeoutMs) => driverOf(key).check(key, command, timeoutMs),
    removeVolume: (name) => exec.removeVolume(name),
    removeCache: (cache) => exec.removeCache(cache),
    ownerOf: (pid) => exec.ownerOf(pid),
  };
}

/**
 * Whether the attempt runs in a container. Only the container driver writes an `environment` file.
 */
function isContainer(directory: string): boolean {
  using attempt = Directory.find(directory);
  return attempt?.stat('environment') !== undefined;
}
