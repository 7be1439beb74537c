/** Reports which entries of its snapshot an exited attempt has changed or removed, as they were sent. */

import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import type { Original } from '../../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { fingerprintOf, packOriginals } from '../../../../domain/tasks/originals.ts';
import { withoutPackageInputs } from '../../../../domain/tasks/packages.ts';
import { specWithReceived } from '../../../../domain/tasks/received-inputs.ts';
import { hasChangesOnNode } from '../../../../domain/tasks/results.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import type { WorkFiles } from '../../../task-files/ports/work-files.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { type AttemptReport, withUnstoredFiles } from '../attempt-report.ts';
import { isImageArchive } from './inputs.ts';
import { foreignPathsOf } from './produced-files.ts';

interface Deps {
  readonly workFiles: Pick<WorkFiles, 'compareSnapshot'>;
  nodeName(): string;
}

export function originalsHook({ workFiles, nodeName }: Deps): AttemptHook {
  return {
    name: 'originals',
    async exited({ assignment, exit }, report) {
      const { spec, taskId } = assignment;
      if (!(spec.outputs?.length || spec.output_changes) || exit.interrupted) return report;
      const { outcome, isSuccess } = report;
      const { output_metadata: metadata } = outcome;
      // A removal may be half of a rename, so it counts only together with all other changes.
      const isKept = !outcome.changed_files?.problem || hasChangesOnNode(outcome);
      const mayRemove = isSuccess && !outcome.lacks_outputs && isKept;
      const hasChanges = metadata !== undefined || hasChangesOnNode(outcome);
      if (!hasChanges && !mayRemove) return report;
      const withOriginals = (originals: string): AttemptReport => {
        const omitsIgnored = spec.sync !== undefined && !spec.implicit_sync;
        const all = { ...metadata, originals, ...(omitsIgnored && { omits_ignored: true }) };
        return { ...report, outcome: { ...outcome, output_metadata: all } };
      };
      const failed = (cause: string) => {
        const problem = `the task’s changes to its inputs could not be listed: ${cause}`;
        return isSuccess
          ? withUnstoredFiles(withOriginals(''), problem, { nodeName: nodeName(), taskId })
          : withOriginals('');
      };
      try {
        const found = await findOriginals(workFiles, assignment, report);
        const originals = found.filter(({ fate }) => mayRemove || fate !== 'removed');
        if (!hasChanges && originals.length === 0) return report;
        const packed = packOriginals(originals);
        return packed.length <= taskLimits.originalsBytesMax
          ? withOriginals(packed)
          : failed(`it changed or removed ${originals.length} files`);
      } catch (error) {
        return failed(toMusterError(error).message);
      }
    },
  };
}

async function findOriginals(
  workFiles: Deps['workFiles'],
  assignment: Assignment,
  { files, unchangedInputs = [], outcome, startedAt }: AttemptReport,
): Promise<readonly Original[]> {
  const spec = withoutPackageInputs(specWithReceived(assignment));
  const listed = (spec.inputs ?? [])
    .filter((input) => !isImageArchive(spec, input))
    .map(
      (input): Original => ({
        path: input.path,
        fingerprint: fingerprintOf(input),
        mode: input.mode ?? 0o644,
        sizeBytes: input.size_bytes,
        fate: 'changed',
      }),
    );
  const hasTrees = (spec.sync ?? spec.input_directories) !== undefined;
  const compared =
    files === undefined && (hasTrees || listed.length > 0)
      ? await workFiles.compareSnapshot({ ...assignment, startedAt }, listed)
      : listed.map((original): Original => {
          const found = files?.find(({ path }) => path === original.path);
          if (found === undefined)
            return unchangedInputs.includes(original.path)
              ? original
              : { ...original, fate: 'removed' };
          const isDirectory = (found.base64 ?? found.sizeBytes) === undefined;
          const isSameKind = isDirectory === (original.fingerprint === '/');
          return isSameKind ? original : { ...original, fate: 'displaced' };
        });

  const { outputs = [], output_metadata: metadata } = outcome;
  const entries = [...outputs, ...(metadata?.links ?? []), ...(metadata?.directories ?? [])];
  const stored = new Set(entries.map(({ path }) => path));
  // The changed files in an archive, and those that stay on this node, are not listed.
  const isUnlisted =
    outputs.some((file) => file.packed_files !== undefined) || hasChangesOnNode(outcome);
  // The outputs of other tasks are not local files.
  const own = new Set(assignment.spec.inputs?.map(({ path }) => path));
  const received = new Set(listed.map(({ path }) => path)).difference(own);
  const foreign = foreignPathsOf(spec);
  const isForeign = (path: string) =>
    received.has(path) || foreign.some((top) => `${path}/`.startsWith(`${top}/`));
  return compared.filter(({ path, fate }) =>
    fate === 'changed' ? isUnlisted || stored.has(path) : !isForeign(path),
  );
}
