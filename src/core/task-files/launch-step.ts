/** The launch step for working directories, which a driver shares with the file processes. */

import type { LaunchStep } from '../../execution/launch-steps.ts';
import { runtimeFor } from '../../execution/runtimes/model/runtimes.ts';
import { MusterError } from '../../lib/errors.ts';
import type { FileAttemptDirectories } from './attempt-directories.ts';

/**
 * Takes the working directory from the file process before a launch, and lends it
 * again after the exit if it has outputs. The daemon then needs no separate calls for either step.
 */
export function workDirectoriesStep(
  directories: Pick<
    FileAttemptDirectories,
    'ensure' | 'endWait' | 'recallWork' | 'recordLaunch' | 'lendOutputs'
  >,
): LaunchStep {
  return {
    start: (next, events) =>
      next({
        ...events,
        exited(key, exit) {
          const lent = directories.lendOutputs(key);
          if (lent) void lent.then(() => events.exited(key, exit));
          else events.exited(key, exit);
        },
      }),
    async launch(next, launch) {
      if (launch.trees && !runtimeFor(launch.isolationLevel).mountsTrees)
        throw new MusterError('INVALID_ARGUMENT', 'this runtime cannot mount cached files');
      const { directory, isolationLevel, mountOptions = {}, inputs } = launch;
      // Only the exec driver can start an attempt without a directory, and no later step may need one.
      const isRemote = Object.values(mountOptions).some(({ remote }) => remote);
      if (isolationLevel !== 'sandbox' || launch.project || isRemote) directories.ensure(directory);
      await directories.recallWork(directory);
      if (launch.bundle !== undefined) await directories.endWait(directory);
      const recordLaunch = () => directories.recordLaunch(directory);
      recordLaunch();
      await next(inputs ? { ...launch, onInputsPlaced: recordLaunch } : launch);
    },
    async adopt(next, key, directory) {
      // The attempt may have exited already. The driver then ends it again, and needs its files.
      await directories.recallWork(directory);
      return await next(key, directory);
    },
  };
}
