/**
 * Keeps a service from starting while a `VOLUME` path of its image has no persistent storage. Only the
 * node can read every image, including built and private ones. Its refusal lists the paths, and the
 * controller reads them from the attempt's outcome to add volumes.
 */
import { MusterError } from '../../../lib/errors.ts';
import { isWithin, normalise } from './image-paths.ts';

/** Kernel file systems, and directories whose content programs expect to lose at a reboot. */
export const volatilePath =
  /^(?:\/(?:dev|proc|sys|run|var\/run|var\/lock)(?:\/|$)|(?:\/var)?\/tmp$|$)/;

/** The fields of an attempt's outcome that are relevant here. */
interface Outcome {
  readonly volume_paths?: readonly string[] | undefined;
}

/** The fields of a launch that are relevant here. */
interface Mounts {
  readonly keepsImageVolumes?: boolean;
  readonly volumes?: object;
  readonly mounts?: object;
  readonly files?: readonly string[];
  readonly container?: {
    readonly tmpfs?: object;
    readonly host_paths?: readonly { readonly target: string }[];
  };
}

/**
 * Throws UNAVAILABLE if the data in one of the declared paths would be deleted with the attempt.
 * @param isEngine Docker and Podman create a temporary volume even for a path inside another mount.
 */
export function checkDeclaredVolumes(
  launch: Mounts,
  declared: readonly string[],
  isEngine = false,
): void {
  if (!launch.keepsImageVolumes) return;
  const {
    volumes,
    mounts,
    files = [],
    container: { tmpfs, host_paths: hostPaths = [] } = {},
  } = launch;
  const targets = [
    ...Object.keys({ ...volumes, ...mounts, ...tmpfs }),
    ...files,
    ...hostPaths.map(({ target }) => target),
  ];
  const isMounted = (path: string) =>
    targets.some((target) => (isEngine ? path === target : isWithin(path, target)));
  const paths = [...new Set(declared.map(normalise))].filter(
    (path) => !volatilePath.test(path) && !isMounted(path),
  );
  if (paths.length === 0) return;
  const list = paths.map((path) => encodeURI(path.toWellFormed())).join(' ');
  throw new MusterError('UNAVAILABLE', 'the image declares a VOLUME that needs storage', {
    reason: { code: 'image_volumes', paths: paths.map((path) => path.toWellFormed()) },
    details: `${list} (mount a volume or a shared directory there, or a tmpfs to discard the data)`,
  });
}

/** Returns the paths for which `checkDeclaredVolumes` refused an attempt, given its outcome. */
export function refusedVolumePaths(outcome: Outcome | null): readonly string[] {
  return outcome?.volume_paths ?? [];
}
