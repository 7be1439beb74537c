/** Node module that signals jobs, and identifies the account of a user who shares a home directory. */
import type { Driver } from '../../execution/ports.ts';
import { MusterError } from '../../lib/errors.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { enterTimeoutMs, jobDirectory } from './model/job.ts';

export interface SlurmAdapters {
  /** Resolves with the home directory of the account that listens on an abstract Unix socket. */
  homeOfListener(this: void, socket: string): Promise<string>;
}

interface Deps extends SlurmAdapters {
  readonly driver: Pick<Driver, 'check'>;
  readonly machineMode: { isLent(): boolean };
}

export function slurmModule({ driver, machineMode, homeOfListener }: Deps): NodeModule {
  return {
    linkHandlers: {
      async job_signal_request({ task_id: taskId, attempt, signal, target }) {
        const command = ['/bin/sh', `${jobDirectory}/signal.sh`, signal, target, '0'];
        const problem = await driver.check({ taskId, attempt }, command, enterTimeoutMs);
        if (problem !== null)
          throw new MusterError('CONFLICT', `cannot signal the job: ${problem}`);
        return {};
      },
      async home_request({ socket }) {
        if (machineMode.isLent())
          throw new MusterError('PERMISSION_DENIED', 'a lent machine offers no home directories');
        return { path: await homeOfListener(socket) };
      },
    },
  };
}
