import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AttemptKey, Driver, DriverCapabilities, DriverEvents } from '../ports.ts';
import { type ContainerDriver, containerLevel } from './container-driver.ts';

/** The drivers of a node as one: images run in containers where there is an engine, all else without. */
export function routedDriver(exec: Driver, container: ContainerDriver): Driver {
  const at = (level: number) => (level >= containerLevel ? container : exec);
  const of = (key: AttemptKey) => (container.has(key) ? container : exec);
  return {
    name: exec.name,
    async start(events: DriverEvents): Promise<DriverCapabilities> {
      const tested = exec.start(events);
      const both = async (more: DriverCapabilities) => {
        const own = await tested;
        const isolationLevels = [...own.isolationLevels, ...more.isolationLevels];
        return { ...own, isolationLevels, notes: [...own.notes, ...more.notes] };
      };
      const changed = (more: DriverCapabilities) => {
        void both(more).then((all) => events.changed?.(all));
      };
      const [found] = await Promise.all([container.start({ ...events, changed }), tested]);
      return await both(found);
    },
    stop: async () => void (await Promise.all([exec.stop(), container.stop()])),
    adopt: (key, directory) =>
      (existsSync(join(directory, 'environment')) ? container : exec).adopt(key, directory),
    bring: (image, tell) => at(image.isolationLevel).bring(image, tell),
    findImage: async (name) => (await container.findImage(name)) ?? (await exec.findImage(name)),
    packImage: async (name) =>
      await ((await container.findImage(name)) === null ? exec : container).packImage(name),
    launch: (launch) => at(launch.isolationLevel).launch(launch),
    stdin: (key) => of(key).stdin(key),
    signal: (key, signal) => of(key).signal(key, signal),
    setPaused: (key, isPaused) => of(key).setPaused(key, isPaused),
    renewLease: (key, remainingMs) => of(key).renewLease(key, remainingMs),
    usage: (key) => of(key).usage(key),
    load: (key) => of(key).load(key),
    enter: (key, command) => of(key).enter(key, command),
    check: (key, command, timeoutMs) => of(key).check(key, command, timeoutMs),
    removeVolume: (name) => exec.removeVolume(name),
    removeCache: (cache) => exec.removeCache(cache),
    ownerOf: (pid) => exec.ownerOf(pid),
  };
}
