/** The files that the replicas of a service have written, and that a node keeps. */

import { Count, type Static, Type } from '../../lib/schema.ts';

/** What one replica had written when it ended. */
export const ReplicaFileSet = Type.Object({
  path: Type.String({ maxLength: 4096, description: 'the directory on the node' }),
  kept_at_ms: Count,
  file_count: Count,
  size_bytes: Count,
  examples: Type.Array(Type.String({ maxLength: 200 }), { maxItems: 3 }),
});
export type ReplicaFileSet = Static<typeof ReplicaFileSet>;

export const ReplicaFiles = Type.Object({
  /** Newest first. */
  sets: Type.Array(ReplicaFileSet),
  /** Whether a running replica has written files. */
  is_writing: Type.Boolean(),
});
export type ReplicaFiles = Static<typeof ReplicaFiles>;

/** A node reports only the newest sets, so that the response fits on a line of the control link. */
export const replicaFileSetsMax = 100;

/** Python creates these files by itself, so they alone are no reason to keep a set. */
export const incidentalPath = /(^|\/)__pycache__(\/|$)/;
