/** Restores an attempt's checkpoint before its launch, and saves it while it runs and after its exit. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { directoriesOf } from '../../../domain/tasks/checkpoint.ts';
import { entriesOf } from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TreeEntry } from '../../../domain/tasks/spec.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { Attempt, AttemptHook } from '../../worker/node/attempt-hook.ts';
import { withReason, withUnstoredFiles } from '../../worker/node/attempt-report.ts';
import { placeFiles } from '../../worker/node/hooks/inputs.ts';
import { unlessAborted } from '../../worker/node/waiting.ts';
import { CheckpointSaver, isEmpty, type SaverDeps } from './node.ts';

interface Deps extends Pick<SaverDeps, 'workFiles' | 'files' | 'clock' | 'log'> {
  readonly link: Pick<LinkClient, 'request'>;
  nodeName(): string;
}

export function checkpointHook(deps: Deps): AttemptHook {
  const { link, workFiles } = deps;
  const checkpoints: SaverDeps['checkpoints'] = {
    fetch: ({ taskId: task_id, attempt }) =>
      link.request('checkpoint_request', { task_id, attempt }),
    async save({ taskId: task_id, attempt }, report) {
      await link.request('checkpoint_save_request', { task_id, attempt, ...report });
    },
  };
  const saveSlots = new KeyedSlots(taskLimits.accountSnapshotsMax);
  /** The savers of running attempts. The final save reuses the hashes of the periodic ones. */
  const savers = new WeakMap<Assignment, CheckpointSaver>();
  const createSaver = ({ assignment, directory, reportProgress }: Attempt, startedAt: number) =>
    new CheckpointSaver(
      { ...deps, checkpoints, saveSlots, reportProgress },
      assignment,
      directory,
      startedAt,
    );

  return {
    name: 'checkpoint',
    async prepare(attempt) {
      const { assignment, abort } = attempt;
      if (!assignment.spec.checkpoint) return;
      const restored = restoreLayout({ checkpoints, workFiles }, assignment);
      await placeFiles(deps, attempt, await unlessAborted(abort, restored));
    },
    started(attempt) {
      if (!attempt.assignment.spec.checkpoint) return;
      const saver = createSaver(attempt, attempt.startedAt);
      savers.set(attempt.assignment, saver);
      attempt.finished.addEventListener('abort', () => saver.stop());
      saver.start();
    },
    async exited(attempt, report) {
      const { assignment, exit, abort } = attempt;
      const running = savers.get(assignment);
      savers.delete(assignment);
      // After an interruption such as a power cut, the files on the disk may be incomplete.
      if (!assignment.spec.checkpoint || exit.interrupted) return report;
      const problem = await (running ?? createSaver(attempt, exit.startedAt)).saveFinal(
        exit,
        abort,
      );
      if (problem === undefined) return report;
      const { taskId } = assignment;
      if (report.isSuccess)
        return withUnstoredFiles(report, problem, { nodeName: deps.nodeName(), taskId });
      const reason = [report.outcome.reason, problem].filter(Boolean).join('; ');
      return { ...withReason(report, reason), keepsWork: true };
    },
  };
}

/** Creates the checkpoint directory, and returns the stored files that belong in the working directory. */
async function restoreLayout(
  { checkpoints, workFiles }: Pick<SaverDeps, 'checkpoints' | 'workFiles'>,
  assignment: Assignment,
): Promise<readonly TreeEntry[]> {
  const { checkpoint, image } = assignment.spec;
  if (checkpoint === undefined) return [];
  const { path } = checkpoint;
  const content = await checkpoints.fetch(assignment);
  // Root owns the working directory of a container, whichever user the image runs as.
  const sharedBits = image === undefined ? 0 : 0o666;
  await workFiles.placeLayout(assignment, {
    path,
    isReplaced: !isEmpty(content),
    directories: directoriesOf(content),
    links: content.links,
    mode: 0o755 | sharedBits,
  });
  return entriesOf(content.files, { ...content, links: [] }).map((file) => ({
    ...file,
    path: `${path}/${file.path}`,
    mode: (file.mode ?? 0o644) | sharedBits,
  }));
}
