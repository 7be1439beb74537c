/** Connects a driver to the attempt directories, whose working directories it shares with file processes. */
import { runtimeFor } from '../drivers/model/runtimes.ts';
import { withOverrides } from '../drivers/override.ts';
import type { Driver } from '../drivers/ports.ts';
import { MusterError } from '../lib/errors.ts';
import type { FileAttemptDirectories } from './attempt-directories.ts';

/**
 * Returns a driver that takes the working directory from the file process before a launch, and lends it
 * again after the exit if it has outputs. The daemon then needs no separate calls for either step.
 */
export function withWorkDirectories<Base extends Driver>(
  driver: Base,
  directories: Pick<FileAttemptDirectories, 'recallWork' | 'recordLaunch' | 'lendOutputs'>,
): Base {
  const overrides: Pick<Driver, 'start' | 'launch' | 'adopt'> = {
    start: (events) =>
      driver.start({
        ...events,
        exited(key, exit) {
          const lent = directories.lendOutputs(key);
          if (lent) void lent.then(() => events.exited(key, exit));
          else events.exited(key, exit);
        },
      }),
    async launch(launch) {
      if (launch.trees && !runtimeFor(launch.isolationLevel).mountsTrees)
        throw new MusterError('INVALID_ARGUMENT', 'this runtime cannot mount cached files');
      await directories.recallWork(launch.directory);
      directories.recordLaunch(launch.directory);
      await driver.launch(launch);
    },
    async adopt(key, directory) {
      // The attempt may have exited already. The driver then ends it again, and needs its files.
      await directories.recallWork(directory);
      return await driver.adopt(key, directory);
    },
  };
  return withOverrides(driver, overrides);
}
