/** Puts a task's input files, mounted files and volume seeds into its working directory. */

import { type FileRef, inputOfImage, type TaskSpec } from '../../../domain/tasks/spec.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import type { ControllerFiles } from '../../../platform/link/ports.ts';
import type { AttemptDirectories } from '../../../storage/ports/attempt-directories.ts';
import type { SavedReplica } from '../../model/local-restart.ts';
import type { AttemptHook, PreparingAttempt } from '../attempt-hook.ts';
import { uploadsOf } from '../launch-mounts.ts';
import { throwIfAborted, unlessAborted } from '../waiting.ts';

interface Deps {
  readonly directories: Pick<AttemptDirectories, 'placeInput'>;
  readonly files: Pick<ControllerFiles, 'fetchBlob' | 'openBlob'>;
}

export function inputsHook(deps: Deps): AttemptHook {
  return {
    name: 'inputs',
    async prepare(attempt) {
      const { assignment } = attempt;
      for (const file of [...(assignment.spec.inputs ?? []), ...uploadsOf(assignment)])
        if (!isImageArchive(assignment.spec, file)) await placeFile(deps, attempt, file);
    },
  };
}

/** Downloads a file unless it is cached, and copies it into the working directory. */
export async function placeFile(
  { directories, files }: Deps,
  { directory, abort, timer }: PreparingAttempt,
  { path, sha256, size_bytes: sizeBytes, mode = 0o644 }: FileRef,
): Promise<void> {
  throwIfAborted(abort);
  const place = async () => {
    await unlessAborted(abort, files.fetchBlob(sha256, sizeBytes));
    const content = await files.openBlob(sha256, sizeBytes);
    const placed = directories.placeInput(directory, path, content, mode);
    await unlessAborted(abort, placed).finally(() => content.destroy());
  };
  await timer.measure('inputs', place, sizeBytes);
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
