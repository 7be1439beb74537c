/**
 * The operations of an account's file process and of a snapshot's process. Only the daemon calls them.
 *
 * `work` is the name of a lent working directory, and a `path` or `source` is relative to it. A `descriptor`
 * is the number of an open file on the same connection; see descriptor-channel.ts.
 */
import { Original } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { operation, operationWithBody } from '../../lib/rpc/operations.ts';
import { optional, Type } from '../../lib/schema.ts';

const Text = Type.String();
const Texts = Type.Array(Text);
const Links = Type.Array(Type.Object({ path: Text, target: Text }));
const Count = Type.Integer({ minimum: 0 });
const Name = Type.String({ pattern: '^[\\w-][\\w.-]{0,127}$' });
const modifiedAt = Type.Number({ minimum: -8.64e15, maximum: 8.64e15 });
const NewFile = Type.Object({
  path: Text,
  mode: Count,
  descriptor: Count,
  ...optional({ modifiedAt }),
});
const nowMs = Type.Number();
/** When the command started, in ms since 1970. */
const startedAt = Type.Number();

/** The most descriptors that one call or result carries. */
export const descriptorsPerCallMax = 32;

/** The daemon checks results against these schemas, because a task may have compromised the process. */
export const workOutputs = {
  environment: Type.Object(optional({ name: Name, changedPath: Text })),
  files: Type.Array(
    Type.Object({
      path: Text,
      source: Text,
      sizeBytes: Count,
      mode: Count,
      ...optional({
        problem: Text,
        omission: Text,
        modifiedAt,
        directory: Type.Boolean(),
        link: Text,
        isUnchanged: Type.Boolean(),
      }),
    }),
  ),
  smallFiles: Type.Array(
    Type.Object(
      {
        path: Text,
        mode: Type.Integer({ minimum: 0, maximum: 0o777 }),
        modifiedAt,
        ...optional({ base64: Type.String({ maxLength: 2 * taskLimits.smallFilesBytesMax }) }),
      },
      { additionalProperties: false },
    ),
    { maxItems: taskLimits.smallFilesMax },
  ),
  originals: Type.Array(Original),
  texts: Texts,
  count: Count,
  trees: Type.Array(Name, { maxItems: 1 }),
  parts: Type.Object({ parts: Type.Array(Name), entries: Count }),
  savedTrees: Type.Array(Type.Object({ name: Name, record: Text }), { maxItems: 1 }),
  descriptors: Type.Array(Count, { maxItems: descriptorsPerCallMax }),
  snapshot: Type.Object({
    files: Type.Array(
      Type.Object({
        path: Text,
        sizeBytes: Count,
        mode: Count,
        version: Text,
        isOpen: Type.Boolean(),
        createdAt: Type.Number(),
        modifiedAt: Type.Number(),
      }),
    ),
    links: Links,
    directories: Type.Array(Type.Object({ path: Text, modifiedAt: Type.Number() })),
    special: Texts,
    ...optional({ activity: Text }),
  }),
};

/** `aliases` are the absolute paths at which the task saw the directory. Its symbolic links may use them. */
const search = { work: Name, aliases: Texts, globs: Texts };

export const workProtocol = {
  ping: operation(Type.Object({})).returns<void>(),

  /** Marks a tree as used. Returns `workOutputs.trees`, which is empty if it does not exist. */
  useTree: operation(Type.Object({ name: Name, nowMs })).returns<unknown>(),
  createDraft: operation(Type.Object({ draft: Name })).returns<void>(),
  /** Adds an archive to a draft. Returns the number of its entries. */
  extract: operation(
    Type.Object({
      draft: Name,
      descriptor: Count,
      entriesMax: Count,
      nowMs,
      times: Type.Array(modifiedAt),
      ...optional({ placement: Type.Object({ source: Text, path: Text }), part: Name }),
    }),
  ).returns<unknown>(),
  /** Fills a new draft from one of the `unused` trees; see tree-parts.ts. Returns `workOutputs.parts`. */
  takeSimilarTree: operation(
    Type.Object({ draft: Name, parts: Type.Array(Name), unused: Type.Array(Name), nowMs }),
  ).returns<unknown>(),
  /** Returns a boolean. */
  hasIndependentParts: operation(Type.Object({ draft: Name })).returns<unknown>(),
  placeInDraft: operation(Type.Object({ draft: Name, file: NewFile })).returns<void>(),
  commitDraft: operation(Type.Object({ draft: Name, name: Name })).returns<void>(),
  /** Returns `workOutputs.smallFiles`. */
  readSmallTree: operation(Type.Object({ name: Name })).returns<unknown>(),
  /** Returns `workOutputs.texts`. */
  takenPaths: operation(Type.Object({ trees: Type.Array(Name), paths: Texts })).returns<unknown>(),

  /** Returns `workOutputs.environment`. */
  findEnvironment: operation(
    Type.Object({ identity: Name, nowMs, ...optional({ syncTree: Name }) }),
  ).returns<unknown>(),
  /** Starts to record which synced files are opened, until `unwatchSetup`. */
  watchSetup: operation(
    Type.Object({ work: Name, ...optional({ syncTree: Name }) }),
  ).returns<void>(),
  unwatchSetup: operation(Type.Object({ work: Name })).returns<void>(),
  /** Moves the files that were added since `watchSetup` to a durable draft. */
  saveEnvironment: operation(Type.Object({ work: Name, draft: Name })).returns<void>(),

  /** Moves all files of the working directory to a durable draft, and stores `record` beside them. */
  saveWork: operation(Type.Object({ work: Name, draft: Name, record: Text })).returns<void>(),
  /** Returns `workOutputs.savedTrees`. */
  findSavedTree: operation(Type.Object({ prefix: Name, nowMs })).returns<unknown>(),

  place: operation(Type.Object({ work: Name, files: Type.Array(NewFile) })).returns<void>(),
  placeEntries: operation(
    Type.Object({
      work: Name,
      entries: Type.Array(Type.Object({ path: Text, ...optional({ link: Text, modifiedAt }) })),
    }),
  ).returns<void>(),
  placeStream: operationWithBody(
    Type.Object({ work: Name, path: Text, mode: Count }),
  ).returns<void>(),
  copyTrees: operation(
    Type.Object({
      work: Name,
      trees: Type.Array(Name),
      above: Type.Array(Name),
      nowMs,
      keepsTimes: Type.Boolean(),
    }),
  ).returns<void>(),
  reuseCopy: operation(Type.Object({ work: Name, trees: Type.Array(Name), nowMs })).returns<void>(),
  placeLayout: operation(
    Type.Object({
      work: Name,
      path: Text,
      isReplaced: Type.Boolean(),
      directories: Texts,
      links: Links,
      mode: Count,
    }),
  ).returns<void>(),

  /**
   * Returns `workOutputs.files`. With `createdAt`, the time of the attempt's creation in seconds, it omits
   * the unchanged entries of `extractedTrees`. Otherwise it marks them.
   */
  collect: operation(
    Type.Object({
      ...search,
      ...optional({
        createdAt: Count,
        startedAt,
        extractedTrees: Type.Array(Name),
        isTree: Type.Boolean(),
        skipsEnvironment: Type.Boolean(),
      }),
    }),
  ).returns<unknown>(),
  /** Returns `workOutputs.files`. */
  collectChanges: operation(
    Type.Object({
      work: Name,
      aliases: Texts,
      skipped: Texts,
      /** The first names in the paths of the listed inputs. */
      listed: Texts,
      extractedTrees: Type.Array(Name),
      hasEnvironment: Type.Boolean(),
      startedAt,
    }),
  ).returns<unknown>(),
  /** Returns `workOutputs.texts`: the paths of the inputs that have other content. */
  alteredInputs: operation(
    Type.Object({
      work: Name,
      inputs: Type.Array(Type.Object({ path: Text, sha256: Text, hasTwin: Type.Boolean() })),
      startedAt,
    }),
  ).returns<unknown>(),
  /** Returns `workOutputs.originals`. */
  compareSnapshot: operation(
    Type.Object({
      work: Name,
      extractedTrees: Type.Array(Name),
      listed: workOutputs.originals,
      startedAt,
    }),
  ).returns<unknown>(),
  /** Returns `workOutputs.texts`. */
  missing: operation(Type.Object({ ...search, paths: Texts })).returns<unknown>(),
  /** Returns `workOutputs.texts`, with at most one explanation. */
  explain: operation(
    Type.Object({
      work: Name,
      command: Texts,
      files: Texts,
      exitCode: Count,
      neverRan: Type.Boolean(),
    }),
  ).returns<unknown>(),
  /** Returns `workOutputs.descriptors`. */
  open: operation(Type.Object({ work: Name, files: workOutputs.files })).returns<unknown>(),
};

export type WorkProtocol = typeof workProtocol;

export const snapshotProtocol = {
  /** Returns `workOutputs.snapshot`. */
  list: operation(Type.Object({})).returns<unknown>(),
  /** Returns `workOutputs.descriptors`, for the files at these positions of the list. */
  open: operation(Type.Object({ indexes: Type.Array(Count) })).returns<unknown>(),
};
