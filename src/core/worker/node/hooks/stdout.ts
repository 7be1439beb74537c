/** Stores a task's stdout like an output file, unless its result contains all of it. */
import type { OutputTail } from '../../../../domain/tasks/outcome.ts';
import { isWholeTail } from '../../../../domain/tasks/results.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import type { ReadLog } from '../../../task-files/ports/attempt-directories.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { withOnlyCopy } from '../attempt-report.ts';
import { type RetryDeps, uploadWithRetry } from './upload-retry.ts';

interface Deps extends RetryDeps {
  readonly readLog: ReadLog;
  readonly files: Pick<ControllerFiles, 'storeFile'>;
}

export function stdoutHook(deps: Deps): AttemptHook {
  return {
    name: 'stdout',
    async exited(attempt, report) {
      const { assignment, directory, exit } = attempt;
      const { taskId, spec, isNodeJob } = assignment;
      const { stdout } = report.outcome;
      // A function worker returns its results over its own connection.
      const isServer = spec.lifetime === 'service' || spec.env?.['MUSTER_PROGRAM'] !== undefined;
      const isLog = isServer || spec.terminal || isNodeJob;
      if (isLog || exit.interrupted || !stdout?.size_bytes) return report;
      const marked = (home: Partial<OutputTail>) => ({
        ...report,
        outcome: { ...report.outcome, stdout: { ...stdout, ...home } },
      });
      if (isWholeTail(stdout)) return marked({ is_result: true });
      const read = async () =>
        (await deps.readLog(directory, 'stdout', { offsetBytes: 0, ended: null })).body;
      const upload = () => deps.files.storeFile(read, stdout.size_bytes, taskId);
      try {
        // A reader may have consumed the stream already, so its end must not wait for the controller's disk.
        // A verified stdout is read only from the store.
        const waitsForSpace = spec.verify !== undefined;
        const sha256 = await uploadWithRetry(deps, attempt, upload, { waitsForSpace });
        return marked({ sha256 });
      } catch (error) {
        const problem = toMusterError(error).message;
        deps.log.warn('stdout could not be stored, and stays on this node', { taskId, problem });
        return withOnlyCopy(report, 'stdout');
      }
    },
  };
}
