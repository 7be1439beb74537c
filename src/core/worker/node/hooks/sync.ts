/** Provides the cached tree of a synced directory. The inputs hook puts it into the working directory. */
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import type { WorkFiles } from '../../../task-files/ports/work-files.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { unlessAborted } from '../waiting.ts';
import { blobOf, totalBytes } from './inputs.ts';

interface Deps {
  readonly workFiles: Pick<WorkFiles, 'syncTree'>;
  readonly files: Pick<ControllerFiles, 'fetchBlob'>;
}

export function syncHook({ workFiles, files }: Deps): AttemptHook {
  return {
    name: 'sync',
    async prepare(attempt) {
      const { assignment, abort, timer } = attempt;
      const archives = assignment.spec.sync?.archives ?? [];
      if (archives.length === 0) return undefined;
      const blobs = archives.map((archive) => blobOf(files, archive, abort));
      const times = assignment.spec.sync?.times;
      const provide = () =>
        unlessAborted(
          abort,
          workFiles.syncTree(attempt, blobs, times && blobOf(files, times, abort)),
        );
      return { syncTree: await timer.measure('inputs', provide, totalBytes(archives)) };
    },
  };
}
