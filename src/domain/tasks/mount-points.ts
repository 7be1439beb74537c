/**
 * Rules for the mount points of volumes, caches and shared directories. The controller applies them to a task
 * spec, and the node applies them again before it creates a sandbox.
 *
 * A mount point may be inside another one. Only the node can check that its path is free of symbolic links;
 * see execution/mounts/check-mounts.ts.
 */

/** The directory in `work/` where a node places mounted files and seeds. The driver moves it away. */
export const uploadsDirectory = '.muster-uploads';

/** Directories that a sandbox takes from the host or creates itself. */
const systemDirectory =
  /^\/(?:(?:bin|dev|etc|gnu|lib|lib32|lib64|libx32|nix|opt|proc|run|sbin|sys|usr)(?:\/|$)|(?:tmp|work)?$)/;

/**
 * Paths that cannot be mount points when an image provides the root file system. The list is
 * shorter than `systemDirectory`, because containerised servers store their data in system
 * directories. /etc/ld.so* is reserved because a file there could inject code into the programs
 * that enter the sandbox.
 */
const imageSystemDirectory =
  /^\/(?:(?:dev|proc|sys|run\/secrets)(?:\/|$)|run\/muster|etc(?:\/ld\.so|$)|(?:run|work)?$)/;

export interface MountPoints {
  readonly volumes: readonly string[];
  /** Mount points of shared directories. */
  readonly mounts: readonly string[];
  readonly files?: readonly string[];
  /** Mount points of caches. The node chooses them, below /work. */
  readonly caches?: readonly string[];
  readonly hasImage: boolean;
}

export interface MountPointFault {
  readonly field: 'volumes' | 'mounts' | 'files' | 'caches';
  readonly details: string;
}

/** Returns the first violation, or undefined if all mount points are valid. */
export function checkMountPoints(points: MountPoints): MountPointFault | undefined {
  const reserved = points.hasImage ? imageSystemDirectory : systemDirectory;
  const all = (['volumes', 'mounts', 'files', 'caches'] as const).flatMap((field) =>
    (points[field] ?? []).map((path) => ({ field, path })),
  );
  for (const point of all) {
    const { field, path } = point;
    const isReserved = field === 'caches' ? !path.startsWith('/work/') : reserved.test(path);
    const others = all.filter((other) => other !== point).map((other) => other.path);
    const problem =
      syntaxProblem(path) ??
      (isReserved ? 'is a reserved system path: choose a directory such as /data' : undefined) ??
      overlapProblem(path, others);
    if (problem !== undefined) return { field, details: `${JSON.stringify(path)} ${problem}` };
  }
  return undefined;
}

/** Returns the innermost of `others` that contains the mount point, if there is one. */
export function enclosingMount(path: string, others: readonly string[]): string | undefined {
  const enclosing = others.filter((other) => path.startsWith(`${other}/`));
  return enclosing.toSorted((a, b) => b.length - a.length)[0];
}

/** /var/tmp and /tmp are the same directory in a sandbox. Returns the path in its /tmp form. */
export function resolveVarTmp(path: string): string {
  return path.replace(/^\/var(?=\/tmp(?:\/|$))/, '');
}

/** Paths are compared as strings, so each directory must have only one spelling. */
export function syntaxProblem(path: string): string | undefined {
  // Reject unpaired surrogates: they all encode to the same bytes, so different strings would name
  // the same directory.
  if (!path.isWellFormed() || path.includes('\0')) return 'must be valid Unicode without NUL bytes';
  if (!path.startsWith('/')) return 'must be an absolute path';
  const names = path.split('/').slice(1);
  const isNormalized = names.every((name) => !['', '.', '..'].includes(name));
  return isNormalized ? undefined : 'has an empty, "." or ".." part';
}

function overlapProblem(path: string, others: readonly string[]): string | undefined {
  if (others.includes(path)) return 'is listed twice';
  // /var/tmp can be the same directory as /tmp, depending on the image and on the other mounts.
  // Nested mount points are therefore rejected if either of them is under /var/tmp.
  const outer = others.find(
    (other) =>
      [path, other].some((one) => resolveVarTmp(one) !== one) &&
      (path.startsWith(`${other}/`) ||
        `${resolveVarTmp(path)}/`.startsWith(`${resolveVarTmp(other)}/`)),
  );
  if (outer === undefined) return undefined;
  return `is inside the mount point ${JSON.stringify(outer)}. Mounts cannot be nested in /var/tmp, which is the same directory as /tmp: choose a directory such as /data`;
}

/** Name of the file in the working directory to which a task can write its progress. */
export const progressFile = '.muster-progress';

/** Where a workload with a network finds the certificate of the cluster CA. */
export const clusterCaPath = '/etc/muster-ca.pem';
