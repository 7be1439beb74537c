/** Combines an image's settings with those of a launch. */
import { join } from 'node:path';
import { imageCheckOf } from '../../../domain/runtimes/image-check.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { imagesDirectory } from '../../exec-driver/host/host.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import type { AttemptRequest } from '../../images/attempt-image.ts';
import { checkDeclaredVolumes } from '../../images/model/declared-volumes.ts';
import { commandOf, environmentOf, stopSignalOf } from '../../images/model/documents.ts';
import { isWithin, normalise } from '../../images/model/image-paths.ts';
import { rootDirectory } from '../../images/protocol.ts';
import { defaultWorkdirOf, replicaWorkdirOf, workdirToKeep } from '../../images/workdir-files.ts';
import type { Launch } from '../../ports.ts';

export type PreparedImage = NonNullable<Awaited<ReturnType<typeof prepareImage>>>;

/**
 * Prepares the launch's image for the sandbox, and returns its mounts and command settings.
 *
 * @param name The attempt directory, relative to the attempts directory.
 * @param uid Undefined if the attempt shares the daemon's uid.
 */
export async function prepareImage(
  host: ExecHost,
  launch: Launch,
  name: string,
  uid: number | undefined,
  { volumes, filePaths }: Pick<AttemptRequest, 'volumes'> & { filePaths: readonly string[] },
) {
  const { image, directory, command, entrypoint, mounts } = launch;
  if (image === undefined) return undefined;
  const mountPaths = [...Object.keys({ ...launch.volumes, ...mounts }), ...(launch.files ?? [])];
  const { config, user, writableCopies } = await host.images.use(image, {
    directory,
    uid,
    mountPaths,
    filePaths,
    volumes,
  });
  // The rest of the image is read-only, so it cannot receive data.
  const declared = Object.keys(config.config?.Volumes ?? {}).filter((path) =>
    writableCopies.copied.some(([, copy]) => isWithin(normalise(path), copy)),
  );
  checkDeclaredVolumes(launch, declared);
  const args = commandOf(config, command, entrypoint);
  if (args.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'the image has no default command', {
      suggestion: 'specify a command: muster run --image IMAGE -- COMMAND',
    });
  }
  const copied = writableCopies.copied.map(
    ([copy, mountPath]) => [join(host.visibleDirectory, name, copy), mountPath] as const,
  );
  const writable = [...copied.map(([, mountPath]) => mountPath), ...mountPaths];
  const { WorkingDir: workingDirectory = '', StopSignal: stopSignal } = config.config ?? {};
  const copyOf = (workdir = '') =>
    writableCopies.copied
      .filter(([, place]) => isWithin(workdir, place))
      .map(([copy, place]) => join(copy, workdir.slice(place.length)))[0];
  const kept = replicaWorkdirOf(launch, workingDirectory);
  const path = copyOf(kept?.workdir);
  using attempt = Directory.open(directory);
  if (kept && path && attempt.stat(path)?.isDirectory()) {
    const ownerOf = uid === undefined ? undefined : () => ({ uid, gid: uid });
    await kept.restore({ path, ignored: kept.ignored, ownerOf });
  }
  return {
    workdirCopy: copyOf(workdirToKeep(launch, workingDirectory)),
    root: join(host.visibleDirectory, imagesDirectory, image, rootDirectory),
    user,
    writableCopies: { ...writableCopies, copied },
    // Use the image's home directory if the attempt can write to it.
    ...(writable.some((mountPath) => isWithin(user.home, mountPath)) && { home: user.home }),
    directory: workingDirectory === '' ? defaultWorkdirOf(launch) : workingDirectory,
    command: args,
    env: environmentOf(config),
    stopSignal: stopSignalOf(stopSignal),
    imageCheck: imageCheckOf(config.config ?? {}),
  };
}
