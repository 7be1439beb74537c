/** Copies a task's `memory_inputs` from regions, and its `memory_outputs` to regions. */
import type { Readable } from 'node:stream';
import type { AttemptDirectories } from '../../core/task-files/ports/attempt-directories.ts';
import type { WorkFiles } from '../../core/task-files/ports/work-files.ts';
import type { AttemptHook, ExitedAttempt } from '../../core/worker/node/attempt-hook.ts';
import { withUnstoredFiles } from '../../core/worker/node/attempt-report.ts';
import { throwIfAborted, unlessAborted } from '../../core/worker/node/waiting.ts';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { RegionAccess, RegionFiles } from './ports.ts';

interface Deps {
  readonly directories: Pick<AttemptDirectories, 'headroomBytes'>;
  readonly workFiles: WorkFiles;
  readonly link: Pick<LinkClient, 'request'>;
  regionFiles(): Promise<RegionFiles>;
  nodeName(): string;
}

export function regionInputsHook(deps: Deps): AttemptHook {
  const { directories, workFiles } = deps;
  return {
    name: 'region inputs',
    async prepare({ assignment, abort }) {
      for (const [path, handle] of Object.entries(assignment.spec.memory_inputs ?? {})) {
        throwIfAborted(abort);
        const access = await requestAccess(deps, assignment, { handle, size_bytes: 0 });
        const place = async (content: Readable) => {
          throwIfAborted(abort);
          await workFiles.placeStream(assignment, path, content, 0o644);
        };
        const where = { signal: abort, headroomBytes: () => directories.headroomBytes() };
        await unlessAborted(abort, (await deps.regionFiles()).fetch(access, handle, where, place));
      }
    },
  };
}

export function regionOutputsHook(deps: Deps): AttemptHook {
  return {
    name: 'region outputs',
    async exited(attempt, report) {
      const problem = report.isSuccess ? await storeInMemory(deps, attempt) : undefined;
      if (problem === undefined) return report;
      const { taskId } = attempt.assignment;
      return withUnstoredFiles(report, problem, { nodeName: deps.nodeName(), taskId });
    },
  };
}

/** Requests access to an input region, or to a new region for an output. Rejects with UNAVAILABLE. */
function requestAccess(
  { link }: Deps,
  { taskId, attempt }: Assignment,
  region: { readonly handle?: string; readonly size_bytes: number },
): Promise<RegionAccess> {
  return link.request('region_access_request', { task_id: taskId, attempt, ...region });
}

/** Copies the `memory_outputs` to memory regions. Resolves with an error message, or undefined. */
async function storeInMemory(
  deps: Deps,
  { assignment, abort }: ExitedAttempt,
): Promise<string | undefined> {
  const { taskId, spec } = assignment;
  const paths = spec.memory_outputs ?? [];
  if (paths.length === 0) return undefined;
  try {
    const found = await deps.workFiles.collect(assignment, paths);
    const skipped: string[] = [];
    for (const file of found) {
      const { path, sizeBytes, problem } = file;
      if (problem !== undefined) {
        skipped.push(`${path} (${problem})`);
        continue;
      }
      const access = await requestAccess(deps, assignment, { size_bytes: sizeBytes });
      const regionFiles = await deps.regionFiles();
      const content = deps.workFiles.stream(assignment, [file], false);
      await regionFiles
        .store(access, content, `${taskId} ${path}`, abort)
        .finally(() => content.body.destroy());
    }
    if (skipped.length > 0)
      return `some outputs could not be stored in memory: ${skipped.join(', ')}`;
    const places = found.map(({ path }) => path);
    return (await deps.workFiles.missing(assignment, paths, places)).join('; ') || undefined;
  } catch (error) {
    const { message, details = '' } = toMusterError(error);
    return `the outputs could not be stored in memory: ${message} (${details})`;
  }
}
