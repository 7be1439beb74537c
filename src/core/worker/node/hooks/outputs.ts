/** Uploads the output files of an exited attempt to the controller. */

import {
  isRegularFile,
  omissionsOf,
  type TreeMetadata,
} from '../../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { OutputFile } from '../../../../domain/tasks/spec.ts';
import type { SmallFile } from '../../../../execution/model/small-files.ts';
import { MusterError, toMusterError } from '../../../../lib/errors.ts';
import { packTimes } from '../../../../lib/packed-times.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import type { ProducedFile, WorkFiles, WorkKey } from '../../../task-files/ports/work-files.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { withReason, withUnstoredFiles } from '../attempt-report.ts';
import { isUnreachableError, pauseBeforeRetry } from '../waiting.ts';

/** The JSON size of one entry in the output list, excluding its path. */
const listedFileBytes = 155;
/** The entry for the archive of a large set of files. */
const archive = { path: 'outputs.tar', mode: 0o644 };

interface Deps {
  readonly workFiles: WorkFiles;
  readonly files: Pick<ControllerFiles, 'storeFile' | 'storeSmallBlob'>;
  readonly clock: Clock;
  readonly log: Log;
  nodeName(): string;
}

export function outputsHook(deps: Deps): AttemptHook {
  return {
    name: 'outputs',
    // Collect the outputs of a failed attempt too, because they often explain the failure.
    async exited({ assignment, exit, abort, timer }, earlier) {
      const { taskId, spec, rendezvous } = assignment;
      const globs = spec.outputs ?? [];
      if (globs.length === 0 || exit.interrupted) return earlier;
      const startMs = deps.clock.now();
      const small = earlier.files?.filter(({ path }) => globs.includes(path)) ?? [];
      const { outputs, metadata, problem, missing } = await (small.length === globs.length
        ? storeSmallOutputs(deps, taskId, abort, small)
        : storeOutputs(deps, assignment, abort, globs));
      const sizeBytes = outputs.reduce((sum, file) => sum + file.size_bytes, 0);
      timer.add('outputs', startMs, sizeBytes);
      const report = {
        ...earlier,
        outcome: { ...earlier.outcome, outputs, ...(metadata && { output_metadata: metadata }) },
      };
      if (!report.isSuccess)
        return problem === undefined ? report : withReason(report, report.failure ?? problem);
      // In a multi-node job, usually only rank 0 writes the outputs.
      const lacking = problem ?? (rendezvous?.rank ? undefined : missing);
      if (lacking === undefined) return report;
      return withUnstoredFiles(report, lacking, { nodeName: deps.nodeName(), taskId });
    },
  };
}

interface StoredOutputs {
  outputs: OutputFile[];
  metadata?: TreeMetadata;
  problem?: string;
  missing?: string;
}

async function storeSmallOutputs(
  deps: Deps,
  taskId: string,
  stopping: AbortSignal,
  unsorted: readonly SmallFile[],
): Promise<StoredOutputs> {
  const files = unsorted.toSorted((a, b) => (a.path < b.path ? -1 : 1));
  const store = async ({ path, mode, base64 = '' }: SmallFile) => {
    const content = Buffer.from(base64, 'base64');
    const sha256 = await withRetry(deps, stopping, () =>
      deps.files.storeSmallBlob(content, taskId),
    );
    return { path, sha256, size_bytes: content.length, mode };
  };
  try {
    return { outputs: await Promise.all(files.map(store)), metadata: { times: files.map(timeOf) } };
  } catch (error) {
    return { outputs: [], problem: notStored(error) };
  }
}

function notStored(error: unknown): string {
  const { message, details } = toMusterError(error);
  return `the outputs could not be stored: ${message} (${details ?? ''})`;
}

async function storeOutputs(
  deps: Deps,
  work: WorkKey,
  stopping: AbortSignal,
  globs: readonly string[],
): Promise<StoredOutputs> {
  const outputs: OutputFile[] = [];
  const skipped: string[] = [];
  try {
    const found = await deps.workFiles.collectTree(work, globs);
    const storable = found.filter(({ problem, omission }) => (problem ?? omission) === undefined);
    for (const { path, problem } of found)
      if (problem !== undefined) skipped.push(`${path} (${problem})`);
    // Upload a large set of files as one archive. Otherwise there would be too many requests, and
    // the list of files would be too long for the result.
    const isPacked = !canBeListed(storable);
    // The hash of the archive must not depend on times, or no two runs would have the same result.
    const uploads = isPacked
      ? [storable.map((file) => ({ ...file, modifiedAt: 0 }))]
      : storable.filter(isRegularFile).map((file) => [file]);
    for (const files of uploads) {
      const read = () => deps.workFiles.stream(work, files, isPacked);
      const { sizeBytes } = read();
      if (isPacked && sizeBytes > taskLimits.blobBytesMax) throw archiveTooLarge(sizeBytes);
      const sha256 = await withRetry(deps, stopping, () =>
        deps.files.storeFile(async () => read().body, sizeBytes, work.taskId),
      );
      const [{ path, mode } = archive] = isPacked ? [] : files;
      const count = isPacked && { packed_files: Math.max(1, files.filter(isRegularFile).length) };
      outputs.push({ path, sha256, size_bytes: sizeBytes, mode, ...count });
    }
    const omitted = found.flatMap(({ path, omission }) =>
      omission ? `${path} (${omission})` : [],
    );
    const metadata = (isPacked ? packedMetadata : listedMetadata)(storable, omitted);
    const paths = storable.filter(({ directory }) => !directory).map(({ path }) => path);
    const missing = skipped.length > 0 ? [] : await deps.workFiles.missing(work, globs, paths);
    if (missing.length > 0) return { outputs, metadata, missing: missing.join('; ') };
    if (skipped.length === 0) return { outputs, metadata };
    return {
      outputs,
      metadata,
      problem: `some outputs could not be stored: ${skipped.join(', ')}`,
    };
  } catch (error) {
    return { outputs, problem: notStored(error) };
  }
}

const timeOf = ({ modifiedAt = 0 }: Pick<ProducedFile, 'modifiedAt'>) => modifiedAt;

function listedMetadata(
  entries: readonly ProducedFile[],
  omitted: readonly string[],
): TreeMetadata {
  const directories = entries
    .filter(({ directory }) => directory)
    .map((entry) => ({ path: entry.path, modified_at_ms: timeOf(entry) }));
  const links = entries.flatMap(({ path, link }) => (link ? { path, target: link } : []));
  return {
    times: entries.filter(isRegularFile).map(timeOf),
    ...(directories.length > 0 && { directories }),
    ...(links.length > 0 && { links }),
    ...omissionsOf(omitted),
  };
}

function packedMetadata(
  entries: readonly ProducedFile[],
  omitted: readonly string[],
): TreeMetadata {
  const packed = packTimes([entries.map(timeOf)]).toString('base64');
  if (packed.length <= taskLimits.outputListBytesMax)
    return { packed_times: packed, ...omissionsOf(omitted) };
  return omissionsOf(['modification times (there are too many files)', ...omitted]);
}

function archiveTooLarge(packedBytes: number): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the combined output files are too large', {
    details: `the archive would have ${packedBytes} bytes; the limit is ${taskLimits.blobBytesMax}`,
  });
}

function canBeListed(files: readonly ProducedFile[]): boolean {
  if (files.length > taskLimits.outputsListedMax) return false;
  const names = Buffer.byteLength(JSON.stringify(files.map(({ path, link = '' }) => path + link)));
  return names + files.length * listedFileBytes <= taskLimits.outputListBytesMax;
}

/**
 * Uploads a file. Retries while the controller is unreachable, and for a limited time while its
 * disk is full. Other errors are final.
 */
async function withRetry(
  deps: Deps,
  stopping: AbortSignal,
  upload: () => Promise<string>,
): Promise<string> {
  let fullUntilMs: number | undefined;
  for (;;) {
    try {
      return await upload();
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
