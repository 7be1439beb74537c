/**
 * The standard output of a task with `verify` is served only from the blob store, under the hash on which the
 * nodes have agreed. Its node may try to alter it.
 */
import { Readable } from 'node:stream';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { MusterError, succeeds, toMusterError } from '../../../../lib/errors.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';

/** The standard output on which the nodes have agreed. */
export interface AgreedOutput {
  readonly taskId: string;
  readonly sha256: string;
  readonly sizeBytes: number;
}

/** Returns undefined unless this attempt has the verified result of the task. */
export function agreedOutputOf(task: TaskRecord, attempt: number): AgreedOutput | undefined {
  const { id: taskId, spec, state, outcome } = task;
  if (spec.verify === undefined || !isTerminal(state) || attempt !== task.attempt) return undefined;
  const sha256 = (outcome?.receipt ?? outcome?.reused_from)?.stdout_sha256;
  // If the digest is missing, use one that no content has, so that verification fails.
  return (
    outcome?.stdout && {
      taskId,
      sha256: sha256 ?? '0'.repeat(64),
      sizeBytes: outcome.stdout.size_bytes,
    }
  );
}

/**
 * Copies an output that the store lacks from its node. Stores nothing if the node has only a part of it, and
 * rejects with DATA_LOSS if the node sends other bytes.
 * @param read Passes the node's output to `consume`.
 */
export async function storeAgreedOutput(
  agreed: AgreedOutput,
  blobs: Pick<Blobs, 'put'>,
  read: (consume: (bytes: Buffer) => Promise<void>) => Promise<unknown>,
): Promise<void> {
  const { readable, writable } = new TransformStream<Buffer, Buffer>();
  const writer = writable.getWriter();
  const body = Readable.from(readable, { objectMode: false });
  let receivedBytes = 0;
  const reading = read((bytes) => {
    receivedBytes += bytes.length;
    return writer.write(bytes);
  }).then(
    () => writer.close(),
    (error: unknown) => writer.abort(error),
  );
  void succeeds(reading);
  try {
    await blobs.put(agreed.sha256, body, agreed.sizeBytes);
  } catch (error) {
    const { code } = toMusterError(error);
    if (code !== 'INVALID_ARGUMENT' && code !== 'PAYLOAD_TOO_LARGE') throw error;
    if (receivedBytes >= agreed.sizeBytes) throw alteredError(agreed);
  } finally {
    body.destroy();
  }
}

function alteredError({ taskId, sha256 }: AgreedOutput): MusterError {
  return new MusterError('DATA_LOSS', 'the standard output does not match the verified result', {
    details: `the node that holds the output of task ${taskId} sent bytes that do not have the agreed SHA-256 digest ${sha256}`,
    suggestion: `find that node with \`muster tasks show ${taskId}\`, check or remove it, and run the task again`,
  });
}

export function incompleteError({ taskId, sizeBytes }: AgreedOutput): MusterError {
  return new MusterError('DATA_LOSS', 'the verified standard output is incomplete', {
    details: `the node that ran task ${taskId} is unreachable or no longer has all ${sizeBytes} bytes`,
    suggestion: `start Muster on that node if it is down, or read only the end with \`muster logs ${taskId} --lines 100\``,
  });
}
