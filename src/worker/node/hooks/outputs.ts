/** Uploads the output files of an exited attempt to the controller. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { OutputFile } from '../../../domain/tasks/spec.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { ControllerFiles } from '../../../platform/link/ports.ts';
import type {
  AttemptDirectories,
  ProducedFile,
} from '../../../storage/ports/attempt-directories.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { withReason, withUnstoredFiles } from '../attempt-report.ts';
import { isUnreachableError, pauseBeforeRetry } from '../waiting.ts';

/** The JSON size of one entry in the output list, excluding its path. */
const listedFileBytes = 140;

interface Deps {
  readonly directories: AttemptDirectories;
  readonly files: Pick<ControllerFiles, 'storeFile'>;
  readonly clock: Clock;
  readonly log: Log;
  nodeName(): string;
}

export function outputsHook(deps: Deps): AttemptHook {
  return {
    name: 'outputs',
    // Collect the outputs of a failed attempt too, because they often explain the failure.
    async exited({ assignment, directory, exit, abort, timer }, earlier) {
      const { taskId, spec, rendezvous } = assignment;
      const globs = spec.outputs ?? [];
      if (globs.length === 0 || exit.interrupted) return earlier;
      const startMs = deps.clock.now();
      const { outputs, problem, missing } = await storeOutputs(
        deps,
        taskId,
        directory,
        abort,
        globs,
      );
      const sizeBytes = outputs.reduce((sum, file) => sum + file.size_bytes, 0);
      timer.add('outputs', startMs, sizeBytes);
      const report = { ...earlier, outcome: { ...earlier.outcome, outputs } };
      if (!report.isSuccess)
        return problem === undefined ? report : withReason(report, report.failure ?? problem);
      // In a multi-node job, usually only rank 0 writes the outputs.
      const lacking = problem ?? (rendezvous?.rank ? undefined : missing);
      if (lacking === undefined) return report;
      return withUnstoredFiles(report, lacking, { nodeName: deps.nodeName(), taskId });
    },
  };
}

async function storeOutputs(
  deps: Deps,
  taskId: string,
  directory: string,
  stopping: AbortSignal,
  globs: readonly string[],
): Promise<{ outputs: OutputFile[]; problem?: string; missing?: string }> {
  const outputs: OutputFile[] = [];
  const skipped: string[] = [];
  try {
    const found = await deps.directories.collect(directory, globs);
    const storable = found.filter(({ problem }) => problem === undefined);
    for (const { path, problem } of found)
      if (problem !== undefined) skipped.push(`${path} (${problem})`);
    // Upload a large set of files as one archive. Otherwise there would be too many requests, and
    // the list of files would be too long for the result.
    const isPacked = !canBeListed(storable);
    for (const file of isPacked ? [await deps.directories.pack(directory, storable)] : storable) {
      const sha256 = await storeWithRetry(deps, taskId, directory, file, stopping);
      outputs.push({
        path: file.path,
        sha256,
        size_bytes: file.sizeBytes,
        mode: file.mode,
        ...(isPacked ? { packed_files: storable.length } : {}),
      });
    }
    const paths = found.map(({ path }) => path);
    const missing =
      skipped.length > 0 ? [] : await deps.directories.missing(directory, globs, paths);
    if (missing.length > 0) return { outputs, missing: missing.join('; ') };
    if (skipped.length === 0) return { outputs };
    return { outputs, problem: `some outputs could not be stored: ${skipped.join(', ')}` };
  } catch (error) {
    const { message, details } = toMusterError(error);
    return { outputs, problem: `the outputs could not be stored: ${message} (${details ?? ''})` };
  }
}

function canBeListed(files: readonly ProducedFile[]): boolean {
  if (files.length > taskLimits.outputsListedMax) return false;
  const names = Buffer.byteLength(JSON.stringify(files.map(({ path }) => path)));
  return names + files.length * listedFileBytes <= taskLimits.outputListBytesMax;
}

/**
 * Uploads a file. Retries while the controller is unreachable, and for a limited time while its
 * disk is full. Other errors are final.
 */
async function storeWithRetry(
  deps: Deps,
  taskId: string,
  directory: string,
  file: ProducedFile,
  stopping: AbortSignal,
): Promise<string> {
  const read = async () => (await deps.directories.stream(directory, [file], false)).body;
  let fullUntilMs: number | undefined;
  for (;;) {
    try {
      return await deps.files.storeFile(read, file.sizeBytes, taskId);
    } catch (error) {
      const problem = toMusterError(error);
      if (problem.code === 'STORAGE_FULL') {
        fullUntilMs ??= deps.clock.now() + taskLimits.fullDiskTimeoutMs;
        if (deps.clock.now() >= fullUntilMs) throw problem;
      } else if (!isUnreachableError(problem)) throw problem;
      if (stopping.aborted) throw problem;
      deps.log.warn('output upload failed; retrying', { problem: problem.message });
      await pauseBeforeRetry(deps.clock, stopping);
    }
  }
}
