/**
 * The operations of the confined process that handles one attempt's `work/`. All paths, including the
 * `source` of a file, are relative to that directory.
 */
import { operation, operationWithBody, type WithBody } from '../../lib/rpc/operations.ts';
import { optional, Type } from '../../lib/schema.ts';

const Text = Type.String();
const Texts = Type.Array(Text);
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
};

/**
 * The absolute paths at which the task saw its working directory. The task's symbolic links may use
 * them.
 */
const aliases = Texts;

export const workProtocol = {
  place: operationWithBody(Type.Object({ path: Text, mode: Count })).returns<void>(),
  /** Returns `workOutputs.files`. */
  collect: operation(Type.Object({ aliases, globs: Texts })).returns<unknown>(),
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
