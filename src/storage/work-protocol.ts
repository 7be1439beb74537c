/**
 * The operations of the confined process that handles one attempt's `work/`. All paths, including the
 * `source` of a file, are relative to that directory.
 */
import { operation, operationWithBody, type WithBody } from '../lib/rpc/operations.ts';
import { nullable, optional, Type } from '../lib/schema.ts';

const Text = Type.String();
const Texts = Type.Array(Text);
const Links = Type.Array(Type.Object({ path: Text, target: Text }));
const Count = Type.Integer({ minimum: 0 });

/** The parent checks outputs against these schemas, because a task may have compromised the process. */
export const workOutputs = {
  files: Type.Array(
    Type.Object({
      path: Text,
      source: Text,
      sizeBytes: Count,
      mode: Count,
      ...optional({ problem: Text }),
    }),
  ),
  texts: Texts,
  extracted: Type.Object({
    entries: Count,
    dependencyDigest: Type.String({ pattern: '^[0-9a-f]{1,64}$' }),
    dependsOnAll: Type.Boolean(),
  }),
  environment: Type.Object({
    sizeBytes: Count,
    isEmpty: Type.Boolean(),
    hasCopyOfCode: Type.Boolean(),
  }),
  snapshot: Type.Object({
    files: Type.Array(
      Type.Object({
        path: Text,
        sizeBytes: Count,
        mode: Count,
        version: Text,
        createdAt: Type.Number(),
        modifiedAt: Type.Number(),
      }),
    ),
    links: Links,
    ...optional({ activity: Text }),
  }),
};

/**
 * The absolute paths at which the task saw its working directory. The task's symbolic links may use
 * them.
 */
const aliases = Texts;

export const workProtocol = {
  place: operationWithBody(Type.Object({ path: Text, mode: Count })).returns<void>(),
  placeLayout: operation(
    Type.Object({
      path: Text,
      isReplaced: Type.Boolean(),
      directories: Texts,
      links: Links,
      mode: Count,
    }),
  ).returns<void>(),
  /** Returns `workOutputs.extracted`. */
  extract: operationWithBody(
    Type.Object({ entriesMax: Count, ...optional({ setup: Text, modifiedAt: Count }) }),
  ).returns<unknown>(),
  /** Streams all paths, in the format that `packSetup` reads. */
  list: operation(Type.Object({})).returns<WithBody>(),
  /** Takes the earlier output of `list`, and returns `workOutputs.environment` with the archive. */
  packSetup: operationWithBody(Type.Object({})).returns<WithBody>(),
  /** Returns `workOutputs.files`, except those whose modification time is `exceptModifiedAt`. */
  collect: operation(
    Type.Object({ aliases, globs: Texts, ...optional({ exceptModifiedAt: Count }) }),
  ).returns<unknown>(),
  /** Returns `workOutputs.texts`. */
  missing: operation(Type.Object({ aliases, globs: Texts, paths: Texts })).returns<unknown>(),
  /** Returns `workOutputs.texts`, with at most one explanation. */
  explain: operation(
    Type.Object({ command: Texts, files: Texts, exitCode: Count, neverRan: Type.Boolean() }),
  ).returns<unknown>(),
  /** Streams the files as a tar archive, or their plain content. */
  read: operation(
    Type.Object({ files: workOutputs.files, isPacked: Type.Boolean() }),
  ).returns<WithBody>(),
};

export type WorkProtocol = typeof workProtocol;

/** The operations of the process that holds one snapshot. */
export const snapshotProtocol = {
  /** Returns `workOutputs.snapshot`. */
  list: operation(Type.Object({})).returns<unknown>(),
  /** Streams one file, or an archive of all files if `index` is null. */
  read: operation(Type.Object({ index: nullable(Count) })).returns<WithBody>(),
};
