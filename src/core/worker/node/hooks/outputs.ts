/** Uploads the output files of an exited attempt to the controller. */

import { Readable } from 'node:stream';
import { blobBatchLimits, fitsInBatch } from '../../../../domain/tasks/blob-batch.ts';
import {
  hiddenOmission,
  isByProduct,
  isOpenDirectory,
} from '../../../../domain/tasks/changed-files.ts';
import {
  isRegularFile,
  omissionsOf,
  type TreeMetadata,
  unchangedOf,
} from '../../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { specWithReceived } from '../../../../domain/tasks/received-inputs.ts';
import type { OutputFile } from '../../../../domain/tasks/spec.ts';
import { MusterError, toMusterError } from '../../../../lib/errors.ts';
import { packTimes } from '../../../../lib/packed-times.ts';
import { forEachConcurrently } from '../../../../lib/slots.ts';
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import type { ProducedFile, WorkFiles } from '../../../task-files/ports/work-files.ts';
import type { AttemptHook, ExitedAttempt } from '../attempt-hook.ts';
import {
  type AttemptReport,
  withOnlyCopy,
  withReason,
  withUnstoredFiles,
} from '../attempt-report.ts';
import { type FoundFile, findChanges, findDeclared } from './produced-files.ts';
import { type RetryDeps, uploadWithRetry } from './upload-retry.ts';

/** The JSON size of one entry in the output list, excluding its path. */
const listedFileBytes = 155;
const concurrentFiles = 4;
/** The entry for the archive of a large set of files. */
const archive = { path: 'outputs.tar', mode: 0o644 };

interface Deps extends RetryDeps {
  readonly workFiles: WorkFiles;
  readonly files: Pick<ControllerFiles, 'storeFile'>;
  nodeName(): string;
}

type Upload = Pick<ExitedAttempt, 'assignment' | 'abort' | 'reportProgress'>;

export function outputsHook(deps: Deps): AttemptHook {
  return {
    name: 'outputs',
    // Collect the outputs of a failed attempt too, because they often explain the failure.
    async exited(attempt, earlier) {
      const { assignment, exit, timer } = attempt;
      const { taskId, spec, rendezvous } = assignment;
      const hasDeclared = Boolean(spec.outputs?.length);
      if (!(hasDeclared || spec.output_changes) || exit.interrupted) return earlier;
      const startMs = deps.clock.now();
      const changes = await findChanges(deps.workFiles, assignment, earlier);
      const noted = changes ? withChanges(earlier, changes.problem) : earlier;
      if (!hasDeclared && !changes?.files.length) return noted;
      const { outputs, metadata, problem, missing } = await storeOutputs(
        deps,
        attempt,
        earlier,
        changes?.files ?? [],
      );
      const sizeBytes = outputs.reduce((sum, file) => sum + file.size_bytes, 0);
      timer.add('outputs', startMs, sizeBytes);
      const report = {
        ...noted,
        outcome: { ...noted.outcome, outputs, ...(metadata && { output_metadata: metadata }) },
      };
      if (!report.isSuccess)
        return problem === undefined
          ? report
          : withOnlyCopy(withReason(report, report.failure ?? problem), 'files');
      // In a multi-node job, usually only rank 0 writes the outputs.
      const lacking = problem ?? (rendezvous?.rank ? undefined : missing);
      if (lacking === undefined) return report;
      const hasResults = problem !== undefined || hasOtherFiles(report);
      return withUnstoredFiles(report, lacking, { nodeName: deps.nodeName(), taskId, hasResults });
    },
  };
}

function withChanges(report: AttemptReport, problem: string | undefined): AttemptReport {
  const changes = problem === undefined ? {} : { problem: problem.slice(0, 1000) };
  const noted = { ...report, outcome: { ...report.outcome, changed_files: changes } };
  return problem === undefined ? noted : withOnlyCopy(noted, 'files');
}

/** Whether the command wrote a file that is not stored. It may be the result under another name. */
function hasOtherFiles({ written, outcome: { outputs = [] } }: AttemptReport): boolean {
  const stored = new Set(outputs.map(({ path }) => path));
  return (
    written.count > written.files.length ||
    written.files.some(({ path }) => !stored.has(path) && !isByProduct(path))
  );
}

interface StoredOutputs {
  outputs: OutputFile[];
  metadata?: TreeMetadata;
  problem?: string;
  missing?: string;
}

function notStored(error: unknown): string {
  const { message, details } = toMusterError(error);
  return `the outputs could not be stored: ${message} (${details ?? ''})`;
}

async function storeOutputs(
  deps: Deps,
  upload: Upload,
  report: AttemptReport,
  changes: readonly FoundFile[],
): Promise<StoredOutputs> {
  const { assignment } = upload;
  const { outputs: globs = [] } = assignment.spec;
  const outputs: OutputFile[] = [];
  try {
    const declared = await findDeclared(deps.workFiles, assignment, report);
    const byPath = new Map([...changes, ...declared].map((file) => [file.path, file]));
    // A hidden directory is not omitted if a pattern matches files in it.
    for (const { path } of declared) {
      const [top = ''] = path.split('/', 1);
      if (byPath.get(top)?.omission === hiddenOmission) byPath.delete(top);
    }
    const found = [...byPath.values()].sort((a, b) => (a.path < b.path ? -1 : 1));
    const describe = (kind: 'problem' | 'omission') =>
      found.flatMap((file) => (file[kind] === undefined ? [] : `${file.path} (${file[kind]})`));
    const storable = found.filter(({ problem, omission }) => (problem ?? omission) === undefined);
    // Upload a large set of files as one archive. Otherwise there would be too many requests, and
    // the list of files would be too long for the result.
    const metadata = canBeListed(storable)
      ? listedMetadata(await storeEach(deps, upload, storable, outputs), describe('omission'))
      : packedMetadata(await storePacked(deps, upload, storable, outputs), describe('omission'));
    const skipped = describe('problem').join(', ');
    if (skipped)
      return { outputs, metadata, problem: `some outputs could not be stored: ${skipped}` };
    const paths = declared.flatMap((file) => (file.directory || file.omission ? [] : file.path));
    const isComplete = globs.every((glob) => paths.includes(glob));
    const missing = isComplete ? [] : await deps.workFiles.missing(assignment, globs, paths);
    return { outputs, metadata, ...(missing.length > 0 && { missing: missing.join('; ') }) };
  } catch (error) {
    return { outputs, problem: notStored(error) };
  }
}

/** Adds the stored files to `outputs`. Resolves with the entries, and marks those equal to an input. */
async function storeEach(
  deps: Deps,
  upload: Upload,
  entries: readonly FoundFile[],
  outputs: OutputFile[],
): Promise<readonly FoundFile[]> {
  const { assignment } = upload;
  const { taskId } = assignment;
  const files = entries.filter(isRegularFile);
  const stored = new Map<FoundFile, OutputFile>();
  const store = async (file: FoundFile) => {
    const { path, sizeBytes, mode, base64 } = file;
    const read = async () =>
      base64 === undefined
        ? deps.workFiles.stream(assignment, [file], false).body
        : Readable.from([Buffer.from(base64, 'base64')]);
    const sha256 = await uploadWithRetry(deps, upload, () =>
      deps.files.storeFile(read, sizeBytes, taskId),
    );
    stored.set(file, { path, sha256, size_bytes: sizeBytes, mode });
  };
  const { small = [], large = [] } = Object.groupBy(files, (it) =>
    fitsInBatch(it.sizeBytes) ? 'small' : 'large',
  );
  try {
    // Concurrent uploads of small files share a batch.
    await forEachConcurrently(small, Math.min(small.length, blobBatchLimits.blobsMax), store);
    await forEachConcurrently(large, concurrentFiles, store);
  } finally {
    outputs.push(...files.flatMap((file) => stored.get(file) ?? []));
  }
  const keyOf = ({ path, sha256, mode = 0o644 }: OutputFile) => `${sha256} ${mode} ${path}`;
  const inputs = new Set(specWithReceived(assignment).inputs?.map(keyOf));
  const equal = new Set(outputs.flatMap((file) => (inputs.has(keyOf(file)) ? file.path : [])));
  return entries.map((entry) => (equal.has(entry.path) ? { ...entry, isUnchanged: true } : entry));
}

/** Like `storeEach`, for one archive. */
async function storePacked(
  deps: Deps,
  upload: Upload,
  entries: readonly FoundFile[],
  outputs: OutputFile[],
): Promise<readonly FoundFile[]> {
  const { assignment } = upload;
  // The hash of the archive must not depend on times, or no two runs would have the same result.
  const files = entries.map((file) => ({ ...file, modifiedAt: 0 }));
  const read = () => deps.workFiles.stream(assignment, files, true);
  const { sizeBytes } = read();
  if (sizeBytes > taskLimits.blobBytesMax) throw archiveTooLarge(sizeBytes);
  const sha256 = await uploadWithRetry(deps, upload, () =>
    deps.files.storeFile(async () => read().body, sizeBytes, assignment.taskId),
  );
  const count = Math.max(1, files.filter(isRegularFile).length);
  outputs.push({ ...archive, sha256, size_bytes: sizeBytes, packed_files: count });
  return entries;
}

const timeOf = ({ modifiedAt = 0 }: Pick<ProducedFile, 'modifiedAt'>) => modifiedAt;

function listedMetadata(
  entries: readonly ProducedFile[],
  omitted: readonly string[],
): TreeMetadata {
  const directories = entries
    .filter(({ directory }) => directory)
    .map((entry) => ({
      path: entry.path,
      modified_at_ms: timeOf(entry),
      ...(!isOpenDirectory(entry.mode) && { mode: entry.mode }),
    }));
  const links = entries.flatMap(({ path, link }) => (link ? { path, target: link } : []));
  return {
    times: entries.filter(isRegularFile).map(timeOf),
    ...(directories.length > 0 && { directories }),
    ...(links.length > 0 && { links }),
    ...unchangedOf(entries.filter(isRegularFile)),
    ...omissionsOf(omitted),
  };
}

function packedMetadata(
  entries: readonly ProducedFile[],
  omitted: readonly string[],
): TreeMetadata {
  const packed = packTimes([entries.map(timeOf)]).toString('base64');
  if (packed.length <= taskLimits.outputListBytesMax)
    return { packed_times: packed, ...unchangedOf(entries), ...omissionsOf(omitted) };
  const times = 'modification times (there are too many files)';
  return { ...unchangedOf(entries), ...omissionsOf([times, ...omitted]) };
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
