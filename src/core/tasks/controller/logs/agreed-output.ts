/** Reads the standard output of a task with `verify` from one node, which may try to alter it. */
import { createHash, hash } from 'node:crypto';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { MusterError } from '../../../../lib/errors.ts';

/** The standard output on which the nodes have agreed. */
export interface AgreedOutput {
  readonly taskId: string;
  readonly sha256: string;
  readonly sizeBytes: number;
}

type Consume = (bytes: Buffer) => Promise<void>;
/** Passes the node's output, from an offset to its end, to `consume`. */
type Read = (offsetBytes: number, consume: Consume) => Promise<unknown>;

/** A reader holds one block in memory, and one digest for each block of the output. */
const blockBytes = 256 << 10;

/** Returns undefined unless this attempt has the verified result of the task. */
export function agreedOutputOf(task: TaskRecord, attempt: number): AgreedOutput | undefined {
  const { id: taskId, spec, state, outcome } = task;
  if (spec.verify === undefined || !isTerminal(state) || attempt !== task.attempt) return undefined;
  const sha256 = (outcome?.receipt ?? outcome?.reused_from)?.stdout_sha256;
  // If the digest is missing, use an empty one, so that verification fails.
  return outcome?.stdout && { taskId, sha256: sha256 ?? '', sizeBytes: outcome.stdout.size_bytes };
}

/**
 * Passes the output from `offsetBytes` to `consume`, but no byte before it has been verified. A first read
 * checks the digest and records a digest for each block. A second read is checked against those.
 *
 * Resolves early if the node has only a part of the output. Rejects with DATA_LOSS if it sends other bytes.
 */
export async function readAgreedOutput(
  agreed: AgreedOutput,
  read: Read,
  offsetBytes: number,
  consume: Consume,
): Promise<void> {
  const whole = createHash('sha256');
  const digests: string[] = [];
  let last: Buffer | undefined;
  await readBlocks(agreed, read, 0, async (block, startBytes) => {
    whole.update(block);
    digests.push(hash('sha256', block, 'base64'));
    if (startBytes + block.length === agreed.sizeBytes) last = block;
  });
  if (last === undefined) return;
  if (whole.digest('hex') !== agreed.sha256) throw alteredError(agreed);
  const fromBytes = offsetBytes - (offsetBytes % blockBytes);
  if (fromBytes + last.length === agreed.sizeBytes)
    return await consume(last.subarray(offsetBytes - fromBytes));
  await readBlocks(agreed, read, fromBytes, async (block, startBytes) => {
    if (hash('sha256', block, 'base64') !== digests[startBytes / blockBytes])
      throw alteredError(agreed);
    await consume(block.subarray(Math.max(0, offsetBytes - startBytes)));
  });
}

/** Drops the last block if the node ends the stream before that block is complete. */
async function readBlocks(
  agreed: AgreedOutput,
  read: Read,
  fromBytes: number,
  onBlock: (block: Buffer, startBytes: number) => Promise<void>,
): Promise<void> {
  let startBytes = fromBytes;
  const nextBlock = () => Buffer.alloc(Math.min(blockBytes, agreed.sizeBytes - startBytes));
  let block = nextBlock();
  let filledBytes = 0;
  await read(fromBytes, async (chunk) => {
    if (startBytes + filledBytes + chunk.length > agreed.sizeBytes) throw alteredError(agreed);
    for (let usedBytes = 0; usedBytes < chunk.length;) {
      const copiedBytes = chunk.copy(block, filledBytes, usedBytes);
      usedBytes += copiedBytes;
      filledBytes += copiedBytes;
      if (filledBytes < block.length) continue;
      await onBlock(block, startBytes);
      startBytes += block.length;
      block = nextBlock();
      filledBytes = 0;
    }
  });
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
