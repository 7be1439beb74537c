/** Which of a replica's files are data, and how a node and the controller describe the volumes for them. */

import { type Static, Type } from '../../lib/schema.ts';

const Name = Type.String({ maxLength: 64, pattern: '^[A-Za-z0-9][A-Za-z0-9_-]*$' });

/** A service whose replicas may run on a node. */
export const KnownService = Type.Object({
  id: Name,
  name: Name,
  /** Whether a replica that writes data gets a volume of its own. */
  may_hold_data: Type.Boolean(),
  /** The version with which it will resume, if it is stopped or asleep, may hold data and has none yet. */
  stopped_version: Type.Optional(Name),
});
export type KnownService = Static<typeof KnownService>;

/** A volume that a node has created for the files of a service. */
export const ReplicaVolume = Type.Object({
  name: Name,
  service_id: Name,
  /** The replica whose data it holds. Without one, it has the files that stateless replicas have left. */
  task_id: Type.Optional(Name),
  /** Whether any of its files is data. */
  has_data: Type.Boolean(),
});
export type ReplicaVolume = Static<typeof ReplicaVolume>;

/** An input that a replica has removed returns only in another version. */
export interface InputVersion {
  readonly path: string;
  readonly version: string;
}

/** Leaves room in a volume's name for its kind and suffix. */
const serviceNameLengthMax = 46;

/** The name of a `ReplicaVolume` without its suffix, which has `replicaVolumeSuffixLength` hex digits. */
export const replicaVolumePrefix = (service: string, kind: 'data' | 'files'): string =>
  `${service.slice(0, serviceNameLengthMax)}-${kind}-`;
export const replicaVolumeSuffixLength = 8;

/** Python creates these files by itself, so they alone are not worth keeping. */
export const incidentalPath = /(^|\/)__pycache__(\/|$)/;

const transientDirectory =
  /(^|\/)(\.?(caches?|logs?|te?mp|venv)|\.\w+[_-]cache|__pycache__|node_modules|\.npm|\.nv)\//i;
const transientFile = new RegExp(
  `(^|/)(${[
    String.raw`[^/]*\.(pyc|cache|pid|lo?ck|sock|te?mp|sw[op])`,
    String.raw`([^/]*\.|(access|error)_)log([._-][\d._-]+)?(\.gz)?`,
    String.raw`log|pid|lock|nohup\.out|core\.\d+`,
    // The names of mkstemp(3) in Python and coreutils.
    String.raw`\.?tmp\.?\w{6,10}`,
    String.raw`\.\w+_history|\.lesshst|\.viminfo|\.wget-hsts`,
  ].join('|')})$`,
  'i',
);

/**
 * Whether a file that a replica has written is data, as opposed to a cache, a log, a pid file, a lock or a
 * temporary file.
 * @param path Relative to the working directory.
 */
export function isDataPath(path: string): boolean {
  return !transientDirectory.test(path) && !transientFile.test(path);
}
