/** Finds the outputs of an exited attempt: those that it declares, and the files that it has changed. */

import { posix } from 'node:path';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import {
  hiddenOmission,
  isByProduct,
  isMachineLocal,
  isNamedByProduct,
  isOpenDirectory,
} from '../../../../domain/tasks/changed-files.ts';
import { isRegularFile } from '../../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { specWithReceived } from '../../../../domain/tasks/received-inputs.ts';
import { mountTargetsOf } from '../../../../domain/tasks/setup.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { keepsState } from '../../../../domain/tasks/storage-spec.ts';
import { type SmallFile, sizeOfSmallFile } from '../../../../execution/model/small-files.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import { isWindows } from '../../../../lib/operating-system.ts';
import { formatSize } from '../../../../lib/size.ts';
import type { ProducedFile, WorkFiles } from '../../../task-files/ports/work-files.ts';
import type { AttemptReport } from '../attempt-report.ts';

/** `base64` is the content of a small file that has come with the report. */
export type FoundFile = ProducedFile & Pick<SmallFile, 'base64'>;

type Exited = Pick<AttemptReport, 'files' | 'written' | 'startedAt'>;

/** Marks the entries that are unchanged inputs. Rejects like `WorkFiles.collectTree`. */
export async function findDeclared(
  workFiles: WorkFiles,
  assignment: Assignment,
  report: Exited,
): Promise<readonly FoundFile[]> {
  const { outputs: globs = [] } = assignment.spec;
  const small = report.files?.filter(
    (it) => sizeOfSmallFile(it) !== undefined && globs.includes(it.path),
  );
  if (globs.length === (small?.length ?? 0)) return small?.map(foundOf) ?? [];
  const isInput = inputTest(specWithReceived(assignment), report);
  const found = await workFiles.collectTree({ ...assignment, startedAt: report.startedAt }, globs);
  return found.map((file) => (isInput(file) ? { ...file, isUnchanged: true } : file));
}

/** With a `problem`, the files stay on the node. */
export interface Changes {
  readonly files: readonly FoundFile[];
  readonly problem?: string;
}

/** Resolves with undefined if the task does not return its changes, or has none. Never rejects. */
export async function findChanges(
  workFiles: WorkFiles,
  assignment: Assignment,
  report: Exited,
): Promise<Changes | undefined> {
  const spec = specWithReceived(assignment);
  const mayHaveChanges = report.files ? report.files.length > 0 : !report.written.isEmpty;
  if (!spec.output_changes || !mayHaveChanges) return undefined;
  const retained = (problem: string) => ({ files: [], problem: problem.slice(0, 1000) });
  try {
    const files = await changedFiles(workFiles, assignment, spec, report);
    if (assignment.isUntrusted && files.some(({ omission }) => omission === undefined))
      return retained('the node is untrusted');
    if (files.length > taskLimits.changedFilesMax)
      return retained(`there are more than ${taskLimits.changedFilesMax} files`);
    if (files.reduce((sum, file) => sum + file.sizeBytes, 0) > taskLimits.changedBytesMax)
      return retained(`they have more than ${formatSize(taskLimits.changedBytesMax)}`);
    return { files };
  } catch (error) {
    return retained(toMusterError(error).message);
  }
}

/** The paths in the working directory that other features fill or store. */
export function foreignPathsOf(spec: TaskSpec): readonly string[] {
  return [
    ...[...mountTargetsOf(spec), ...(spec.files ?? []).map(({ target }) => target)].map((target) =>
      posix.relative('/work', target),
    ),
    ...Object.keys(spec.memory_inputs ?? {}),
    ...(spec.memory_outputs ?? []),
    ...(spec.checkpoint ? [spec.checkpoint.path] : []),
  ];
}

async function changedFiles(
  workFiles: WorkFiles,
  assignment: Assignment,
  spec: TaskSpec,
  report: Exited,
): Promise<readonly FoundFile[]> {
  const skipped = foreignPathsOf(spec);
  if (report.files) {
    const paths = [...report.files, ...(spec.inputs ?? [])].map(({ path }) => path);
    const isSent = (path: string) =>
      !isMachineLocal(path) && spec.inputs?.some((it) => it.path === path);
    const isLeaf = (path: string) => !paths.some((other) => other.startsWith(`${path}/`));
    return report.files
      .filter(({ path }) => !skipped.includes(path))
      .flatMap((file): FoundFile | [] => {
        const { path, mode } = file;
        if (!isByProduct(path) || isSent(path))
          return isLeaf(path) || !isOpenDirectory(mode) ? foundOf(file) : [];
        const omitted = { path, source: path, sizeBytes: 0, mode, omission: hiddenOmission };
        return isNamedByProduct(path) ? omitted : [];
      });
  }
  const isInput = inputTest(spec, report);
  const found = await workFiles.collectChanges(
    { ...assignment, startedAt: report.startedAt },
    skipped,
  );
  // A file that cannot be stored must not fail the task.
  return found
    .filter((file) => !isInput(file))
    .map(({ problem, ...file }) => (problem === undefined ? file : { ...file, omission: problem }));
}

/** Returns a function that recognises the listed inputs that the command has not touched. */
function inputTest(spec: TaskSpec, { written }: Exited): (file: ProducedFile) => boolean {
  const inputs = new Map(spec.inputs?.map((input) => [input.path, input]));
  const rewritten = new Set(written.files.flatMap((it) => (it.mayBeInput ? [] : it.path)));
  // Such inputs get the time at which they are placed.
  const hasNewTimes = keepsState(spec) && written.count === written.files.length;
  return (file) => {
    const input = inputs.get(file.path);
    if (input === undefined || input.link !== file.link || !input.directory !== !file.directory)
      return false;
    if (!isRegularFile(input)) return true;
    if (file.isAltered) return false;
    const hasOwnTime = hasNewTimes
      ? !rewritten.has(file.path)
      : input.modified_at_ms === file.modifiedAt;
    const comparedBits = isWindows ? 0o100 : 0o777;
    const hasOwnMode = (((input.mode ?? 0o644) ^ file.mode) & comparedBits) === 0;
    return input.size_bytes === file.sizeBytes && hasOwnTime && hasOwnMode;
  };
}

function foundOf(file: SmallFile): FoundFile {
  const sizeBytes = sizeOfSmallFile(file);
  const kind = sizeBytes === undefined ? { directory: true } : { isOfItem: true };
  return { ...file, source: file.path, sizeBytes: sizeBytes ?? 0, ...kind };
}
