/** Signs the receipt of an attempt on the node that ran it. */

import { createHash, createHmac, randomBytes } from 'node:crypto';
import type { NodeIdentity } from '../../../domain/cluster/credentials.ts';
import type { AttemptOutcome, ReceiptFacts } from '../../../domain/tasks/outcome.ts';
import { receivedIdentity } from '../../../domain/tasks/received-inputs.ts';
import { inputOfImage } from '../../../domain/tasks/spec.ts';
import type { ReadLog } from '../../task-files/ports/attempt-directories.ts';
import type { AttemptHook, ExitedAttempt } from '../../worker/node/attempt-hook.ts';
import { signedBytes } from './model/envelope.ts';
import { statementText, wantsReceipt } from './model/statement.ts';
import type { ImageIds } from './ports.ts';

interface Deps {
  readonly imageIds: ImageIds;
  readonly readLog: ReadLog;
  readonly identity: Pick<NodeIdentity, 'nodeId' | 'sign'>;
}

interface EndedAttempt extends Pick<ExitedAttempt, 'assignment' | 'directory'> {
  readonly exit: Pick<ExitedAttempt['exit'], 'startedAt' | 'endedAt'>;
}

export function receiptHook(deps: Deps): AttemptHook {
  return {
    name: 'receipt',
    async prepare({ assignment, directory }, { image }) {
      const { spec } = assignment;
      if (image !== undefined && (wantsReceipt(spec) || spec.output_changes))
        await deps.imageIds.save(directory, image);
    },
    async exited(attempt, report) {
      const { assignment, exit, isUnfinished } = attempt;
      const { spec } = assignment;
      const hasFiles = spec.receipt !== false && Boolean(report.outcome.outputs?.length);
      if (!(wantsReceipt(spec) || hasFiles) || exit.interrupted || isUnfinished) return report;
      return { ...report, outcome: await withReceipt(deps, attempt, report.outcome) };
    },
  };
}

/** Returns the outcome with a receipt. Rejects if the attempt's standard output cannot be read. */
export async function withReceipt(
  deps: Deps,
  { assignment, directory, exit }: EndedAttempt,
  outcome: AttemptOutcome,
): Promise<AttemptOutcome> {
  const { taskId, attempt, spec, received } = assignment;
  // An image file is an input, so the receipt has its digest already.
  const isFromRegistry = spec.image !== undefined && inputOfImage(spec.image) === null;
  const imageId = isFromRegistry ? await deps.imageIds.find(directory) : undefined;
  const [imageSha256] = /[0-9a-f]{64}/.exec(imageId ?? '') ?? [];
  const facts: ReceiptFacts = {
    version: 2,
    started_at: Math.max(0, Math.round(exit.startedAt)),
    ended_at: Math.max(0, Math.round(exit.endedAt)),
    stdout_sha256: await stdoutSha256(deps, directory, outcome),
    ...(imageSha256 !== undefined && { image_sha256: imageSha256 }),
    ...(received && {
      received_sha256: createHash('sha256').update(receivedIdentity(received)).digest('hex'),
    }),
    salt: randomBytes(16).toString('hex'),
  };
  const { identity } = deps;
  const statement = statementText(
    { taskId, attempt, nodeId: identity.nodeId, spec, outcome, facts },
    (key, text) => createHmac('sha256', key).update(text).digest('hex'),
  );
  const signature = Buffer.from(identity.sign(signedBytes(Buffer.from(statement))));
  return { ...outcome, receipt: { ...facts, signature: signature.toString('base64') } };
}

async function stdoutSha256({ readLog }: Deps, directory: string, outcome: AttemptOutcome) {
  const hash = createHash('sha256');
  const tail = Buffer.from(outcome.stdout?.tail_base64 ?? '', 'base64');
  if (tail.length === (outcome.stdout?.size_bytes ?? 0)) return hash.update(tail).digest('hex');
  const { body } = await readLog(directory, 'stdout', { offsetBytes: 0, ended: null });
  // The log is a stream of bytes.
  for await (const chunk of body) hash.update(chunk as Uint8Array);
  return hash.digest('hex');
}
