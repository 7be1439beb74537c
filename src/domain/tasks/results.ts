/**
 * Lists the results of an ended task. The cluster keeps a result until its owner has fetched it or has
 * accepted its loss. Everything else that a task leaves is a by-product, which expires.
 *
 * A result is in the controller's blob store or, if it could not be stored, on the task's node. A short
 * stdout is in the task's record.
 */
import type { AttemptOutcome, OutputTail } from './outcome.ts';

export interface TaskResult {
  /** Identifies the result in the record of downloads. An output has its position in `outputs`. */
  readonly position: number;
  readonly kind: 'output' | 'stdout' | 'retained';
  /** Names the result in messages, such as `the output model.pt`. */
  readonly name: string;
  readonly home: 'store' | 'record' | 'node';
  /** Set if its home is the store. */
  readonly blob?: { readonly sha256: string; readonly size_bytes: number };
}

type Outcome = Pick<AttemptOutcome, 'outputs' | 'stdout' | 'only_on_node'> | null;

export function resultsOf(outcome: Outcome): readonly TaskResult[] {
  const { outputs = [], stdout, only_on_node: onNode = {} } = outcome ?? {};
  const results = outputs.map(
    (blob, position): TaskResult => ({
      position,
      kind: 'output',
      name: `the output ${blob.path}`,
      home: 'store',
      blob,
    }),
  );
  const { sha256, size_bytes = 0, is_result: isInRecord } = stdout ?? {};
  if (sha256 !== undefined || onNode.stdout || isInRecord)
    results.push({
      position: outputs.length,
      kind: 'stdout',
      name: 'the standard output',
      home: onNode.stdout ? 'node' : 'record',
      ...(sha256 !== undefined && { home: 'store', blob: { sha256, size_bytes } }),
    });
  if (onNode.files)
    results.push({
      position: outputs.length + 1,
      kind: 'retained',
      name: 'the unstored files',
      home: 'node',
    });
  return results;
}

/** The blobs of the results that the controller stores. */
export function resultBlobsOf(outcome: Outcome): readonly NonNullable<TaskResult['blob']>[] {
  return resultsOf(outcome).flatMap(({ blob }) => blob ?? []);
}

/** Whether the controller has received everything that the task has produced, apart from by-products. */
export function isWhollyStored(outcome: AttemptOutcome | null): boolean {
  const { stdout, only_on_node: onNode, changed_files: changes } = outcome ?? {};
  const hasStdout = stdout === undefined || stdout.sha256 !== undefined || isWholeTail(stdout);
  return hasStdout && onNode === undefined && changes?.problem === undefined;
}

/** Whether the files that a task has changed are on its node, because they could not be stored. */
export function hasChangesOnNode(task: {
  readonly changed_files?: { readonly problem?: string };
  readonly only_on_node?: { readonly files?: boolean };
}): boolean {
  return task.changed_files?.problem !== undefined && task.only_on_node?.files === true;
}

/** Whether the tail is all that the attempt wrote to the stream. */
export function isWholeTail({ size_bytes: sizeBytes, tail_base64: tail }: OutputTail): boolean {
  return Buffer.byteLength(tail, 'base64') >= sizeBytes;
}

/** The command that downloads a kind of result of a task or job array, and confirms it. */
export function fetchCommand(kind: TaskResult['kind'], id: string): string {
  if (kind === 'stdout') return `muster logs ${id}`;
  return `muster fetch ${id}${kind === 'retained' ? ' --all' : ''}`;
}
