/** Signs the receipt of an attempt on the node that ran it. */
import { createHash, createHmac, randomBytes } from 'node:crypto';
import type { DriverExit } from '../../drivers/ports.ts';
import type { Assignment } from '../model/assignment.ts';
import type { AttemptOutcome, ReceiptFacts } from '../model/outcome.ts';
import { inputOfImage } from '../model/spec.ts';
import type { WorkerDeps } from '../node/worker-deps.ts';
import { signedBytes } from './model/envelope.ts';
import { statementText } from './model/statement.ts';

export interface EndedAttempt {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly exit: Pick<DriverExit, 'startedAt' | 'endedAt'>;
  readonly outcome: AttemptOutcome;
}

type Deps = Pick<WorkerDeps, 'directories' | 'identity'>;

/** Returns the outcome with a receipt. Rejects if the attempt's standard output cannot be read. */
export async function withReceipt(deps: Deps, ended: EndedAttempt): Promise<AttemptOutcome> {
  const { assignment, exit, outcome } = ended;
  const { taskId, attempt, spec } = assignment;
  // An image file is an input, so the receipt has its digest already.
  const isFromRegistry = spec.image !== undefined && inputOfImage(spec.image) === null;
  const imageId = isFromRegistry ? await deps.directories.imageIdOf(ended.directory) : undefined;
  const [imageSha256] = /[0-9a-f]{64}/.exec(imageId ?? '') ?? [];
  const facts: ReceiptFacts = {
    started_at: Math.max(0, Math.round(exit.startedAt)),
    ended_at: Math.max(0, Math.round(exit.endedAt)),
    stdout_sha256: await stdoutSha256(deps, ended),
    ...(imageSha256 !== undefined && { image_sha256: imageSha256 }),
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

async function stdoutSha256({ directories }: Deps, { directory, outcome }: EndedAttempt) {
  const hash = createHash('sha256');
  const tail = Buffer.from(outcome.stdout?.tail_base64 ?? '', 'base64');
  if (tail.length === (outcome.stdout?.size_bytes ?? 0)) return hash.update(tail).digest('hex');
  const { body } = await directories.readLog(directory, 'stdout', { offsetBytes: 0, ended: null });
  // The log is a stream of bytes.
  for await (const chunk of body) hash.update(chunk as Uint8Array);
  return hash.digest('hex');
}
