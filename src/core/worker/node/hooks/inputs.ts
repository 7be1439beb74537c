/**
 * Fills a task's working directory with its inputs, mounted files, volume seeds, environment and
 * synced files, in that order of precedence. Trees are mounted if that gives the same result as a copy.
 */

import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import { isRegularFile, withoutTimes } from '../../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { specWithReceived } from '../../../../domain/tasks/received-inputs.ts';
import { inputOfImage, type TaskSpec, type TreeEntry } from '../../../../domain/tasks/spec.ts';
import { blobsOf, keepsState } from '../../../../domain/tasks/storage-spec.ts';
import type { SmallInput } from '../../../../execution/model/small-files.ts';
import { runtimeFor } from '../../../../execution/runtimes/model/runtimes.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import { filesTravelWithBundle } from '../../../task-files/model/work-use.ts';
import type { Blob, InputFile, WorkFiles } from '../../../task-files/ports/work-files.ts';
import { canRestartLocally, type SavedReplica } from '../../model/local-restart.ts';
import type { AttemptHook, PreparingAttempt } from '../attempt-hook.ts';
import { uploadsOf } from '../launch-mounts.ts';
import { throwIfAborted, unlessAborted } from '../waiting.ts';
import { smallProjectReader } from './small-project.ts';

interface Deps {
  readonly workFiles: WorkFiles;
  readonly files: Pick<ControllerFiles, 'fetchBlob'>;
}

const seenInputsMax = 1000;

type BlobRef = Pick<TreeEntry, 'sha256' | 'size_bytes'>;

export function inputsHook(
  deps: Deps & { readonly files: Pick<ControllerFiles, 'readBlob' | 'flushBlobs'> },
): AttemptHook {
  const { workFiles } = deps;
  const isWorthKeeping = reuseTest();
  const readProject = smallProjectReader(workFiles);
  return {
    name: 'inputs',
    async prepare(attempt, { syncTree, environment, isForSetup }) {
      const { assignment, isolationLevel, abort } = attempt;
      const spec = specWithReceived(assignment);
      const keepsTimes = !keepsState(spec);
      const inputs =
        (keepsTimes ? spec : withoutTimes(spec)).inputs?.filter(
          (file) => !isImageArchive(spec, file),
        ) ?? [];
      const travels =
        isolationLevel === 'sandbox' &&
        filesTravelWithBundle(assignment) &&
        (keepsTimes || (!syncTree && totalBytes(inputs) <= taskLimits.smallFilesBytesMax));
      const project = travels && syncTree ? await readProject(assignment, syncTree, inputs) : [];
      if (travels && project && inputs.length + project.length > 0) {
        const readAll = () => unlessAborted(abort, smallInputsOf(deps.files, inputs));
        const own = await attempt.timer.measure('inputs', readAll, totalBytes(inputs));
        return { inputs: [...project, ...own], ...(syncTree && { watchedTree: syncTree }) };
      }
      const uploads = uploadsOf(assignment);
      // A reboot discards the trees, and the node may then have to rebuild them without the controller.
      if (canRestartLocally(spec))
        for (const blob of blobsOf({ ...spec, inputs, files: [], volumes: [] }))
          await blobOf(deps.files, blob, abort).fetch();
      const directories = await directoriesTree(deps, attempt, spec);
      const cached = [directories, environment, syncTree].filter((name) => name !== undefined);
      const large = inputs
        .filter((file) => file.size_bytes >= taskLimits.mountedInputBytesMin)
        .filter((file) => isWorthKeeping(assignment, file))
        .toSorted((a, b) => b.size_bytes - a.size_bytes)
        .slice(0, taskLimits.mountedInputsMax);
      // A setup command is observed in a plain directory, and the driver renames uploads out of it.
      const mayMount =
        runtimeFor(isolationLevel).mountsTrees && !isForSetup && uploads.length === 0;
      const isMounted =
        mayMount && cached.length + large.length > 0 && (await workFiles.canMountTrees(assignment));
      const mounted = isMounted ? large : [];
      const copied = [...inputs.filter((file) => !mounted.includes(file)), ...uploads];
      await placeFiles(deps, attempt, copied);
      if (canRestartLocally(spec))
        await deps.files.flushBlobs(blobsOf(spec).map(({ sha256 }) => sha256));
      const trees = [...(await inputTrees(deps, attempt, mounted)), ...cached];
      if (trees.length === 0) return undefined;
      // Restoring a checkpoint replaces what is at its path, which it cannot do in a mounted tree.
      const replaced = spec.checkpoint ? [spec.checkpoint.path] : [];
      const isInTheWay = async () =>
        replaced.length > 0 && (await workFiles.takenPaths(assignment, trees, replaced)).length > 0;
      if (!isMounted || (await isInTheWay())) {
        await unlessAborted(abort, copyTrees(workFiles, assignment, trees, isForSetup));
        return undefined;
      }
      // What a setup command has built can depend on synced files that the task never opens.
      const isWatched = (spec.outputs ?? spec.output_changes) && environment === undefined;
      if (keepsTimes) return { trees, ...(isWatched && syncTree && { watchedTree: syncTree }) };
      // Extracted files get their new modification time by being copied.
      const others: string[] = [];
      for (const name of trees) {
        if (name !== directories && name !== syncTree) others.push(name);
        else await unlessAborted(abort, workFiles.copyTrees(assignment, [name], others));
      }
      return others.length > 0 ? { trees: others } : undefined;
    },
  };
}

function copyTrees(
  workFiles: WorkFiles,
  assignment: Assignment,
  trees: readonly string[],
  isForSetup = false,
): Promise<void> {
  const { spec } = assignment;
  const hasTimes = !keepsState(spec) && (spec.sync === undefined || spec.sync.times !== undefined);
  return hasTimes && spec.lifetime !== 'service' && !isForSetup
    ? workFiles.reuseCopy(assignment, trees)
    : workFiles.copyTrees(assignment, trees, [], hasTimes);
}

function smallInputsOf(
  files: Pick<ControllerFiles, 'fetchBlob' | 'readBlob'>,
  inputs: readonly TreeEntry[],
): Promise<readonly SmallInput[]> {
  let freeBytes: number = taskLimits.smallFilesBytesMax;
  const read = async (entry: TreeEntry): Promise<SmallInput> => {
    const { path, sha256, size_bytes: sizeBytes, mode = 0o644 } = entry;
    const file = { path, mode, ...timeOf(entry) };
    if (entry.directory) return { ...file, mode: 0o755 };
    if (sizeBytes > freeBytes)
      return { ...file, sizeBytes, source: await files.fetchBlob(sha256, sizeBytes) };
    freeBytes -= sizeBytes;
    return { ...file, base64: (await files.readBlob(sha256, sizeBytes)).toString('base64') };
  };
  return Promise.all(inputs.map(read));
}

/**
 * Returns a function that tests whether another attempt is likely to use a large input. The file of a job
 * array's item is not, until a second attempt has it. A tree would only cost a mount, and fill the disk.
 */
function reuseTest(): (assignment: Assignment, file: TreeEntry) => boolean {
  /** Oldest first. */
  const seen = new Set<string>();
  return ({ spec: { inputs = [] }, ownInputs }, { path, sha256 }) => {
    const isOwn = ownInputs && inputs.slice(-ownInputs).some((own) => own.path === path);
    if (!isOwn || seen.has(sha256)) return true;
    const [oldest = ''] = seen;
    if (seen.add(sha256).size > seenInputsMax) seen.delete(oldest);
    return false;
  };
}

async function directoriesTree(
  { workFiles, files }: Deps,
  attempt: PreparingAttempt,
  { input_directories: directories = [], inputs = [] }: TaskSpec,
): Promise<string | undefined> {
  if (directories.length === 0) return undefined;
  const { assignment, abort, timer } = attempt;
  const provide = () =>
    unlessAborted(
      abort,
      workFiles.directoriesTree(attempt, directories, (blob) => blobOf(files, blob, abort)),
    );
  const tree = await timer.measure(
    'inputs',
    provide,
    totalBytes(directories.flatMap((it) => it.archives)),
  );
  const paths = inputs.filter(({ directory }) => !directory).map(({ path }) => path);
  const [taken] = await workFiles.takenPaths(assignment, [tree], paths);
  if (taken === undefined) return tree;
  throw new MusterError('INVALID_ARGUMENT', `two inputs have the path ${taken}`, {
    details: 'give one of them another destination',
  });
}

async function inputTrees(deps: Deps, attempt: PreparingAttempt, files: readonly TreeEntry[]) {
  const { abort, timer } = attempt;
  const trees: string[] = [];
  for (const file of files) {
    const provide = () =>
      unlessAborted(abort, deps.workFiles.inputTree(attempt, inputOf(deps, file, abort)));
    trees.push(await timer.measure('inputs', provide, file.size_bytes));
  }
  return trees;
}

/** Downloads the files that are not cached, and copies all of them into the working directory. */
export async function placeFiles(
  deps: Deps,
  { assignment, abort, timer }: PreparingAttempt,
  files: readonly TreeEntry[],
): Promise<void> {
  if (files.length === 0) return;
  const inputs = files.filter(isRegularFile).map((file) => inputOf(deps, file, abort));
  const place = () => unlessAborted(abort, deps.workFiles.placeInputs(assignment, inputs));
  await timer.measure('inputs', place, totalBytes(files));
  const entries = files
    .filter((entry) => !isRegularFile(entry))
    .map((entry) => ({
      path: entry.path,
      ...(entry.link && { link: entry.link }),
      ...timeOf(entry),
    }));
  if (entries.length > 0)
    await unlessAborted(abort, deps.workFiles.placeEntries(assignment, entries));
}

function timeOf({ modified_at_ms: modifiedAt }: TreeEntry) {
  return modifiedAt === undefined ? {} : { modifiedAt };
}

function inputOf({ files }: Deps, file: TreeEntry, abort: AbortSignal): InputFile {
  return {
    ...blobOf(files, file, abort),
    path: file.path,
    mode: file.mode ?? 0o644,
    ...timeOf(file),
  };
}

export function blobOf(files: Deps['files'], blob: BlobRef, abort: AbortSignal): Blob {
  const fetch = async () => {
    throwIfAborted(abort);
    return await unlessAborted(abort, files.fetchBlob(blob.sha256, blob.size_bytes));
  };
  return { sha256: blob.sha256, fetch };
}

export function totalBytes(blobs: readonly BlobRef[]): number {
  return blobs.reduce((sum, blob) => sum + blob.size_bytes, 0);
}

/** Whether the input is the task's image, which goes to the driver instead of the working directory. */
export function isImageArchive({ image }: TaskSpec, { path }: { readonly path?: string }): boolean {
  return image !== undefined && path === inputOfImage(image);
}

/** Whether the restart of one of the replicas needs this cached file. */
export function needsInput(replicas: readonly SavedReplica[], sha256: string): boolean {
  return replicas.some(({ assignment: { spec } }) =>
    blobsOf(spec).some((input) => input.sha256 === sha256 && !isImageArchive(spec, input)),
  );
}
