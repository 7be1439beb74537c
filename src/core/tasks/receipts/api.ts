/** API schemas and endpoints for receipts, and for comparing the results of two tasks. */

import { InstalledPackages, Usage } from '../../../domain/tasks/outcome.ts';
import { Sha256 } from '../../../domain/tasks/spec.ts';
import { nullable, Texts, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { differenceKinds } from '../../scheduler/votes.ts';
import { Envelope } from './model/envelope.ts';

const Files = Type.Array(Type.Object({ path: Type.String(), sha256: Type.String() }));

export const Receipt = namedObject('Receipt', {
  task_id: Type.String({ description: 'the task that ran; for a reused result, the earlier task' }),
  attempt: Type.Integer({ minimum: 1 }),
  owner: Type.String(),
  node: Type.String({ description: 'name of the node that signed the receipt' }),
  node_id: Type.String(),
  command: Texts,
  installed_packages: Type.Optional(InstalledPackages),
  image: nullable(Type.String()),
  image_sha256: nullable(Type.String({ description: 'null for an image file, which is an input' })),
  inputs: Files,
  outputs: Files,
  stdout_sha256: Type.String(),
  exit_code: nullable(Type.Integer()),
  started_at: Time,
  ended_at: Time,
  usage: nullable(Usage),
  envelope: Envelope,
  public_key_pem: Type.String({ description: 'the node’s Ed25519 identity key' }),
  spec_salt: Type.String({
    description:
      'the key of `spec_hmac_sha256` in the statement; do not publish it with the receipt',
  }),
});
export type ReceiptView = Wire<typeof Receipt>;

export const Comparison = namedObject('Comparison', {
  task_id: Type.String(),
  other_task_id: Type.String(),
  differences: Type.Array(
    Type.Object({
      name: Type.String({
        description: 'path of an output file, `standard output` or `exit code`',
      }),
      kind: Type.Enum([...differenceKinds], { description: 'relative to the first task' }),
    }),
  ),
});
export type ComparisonView = Wire<typeof Comparison>;

const access = 'Only the owner of the task and admins can read a receipt.';

export const receipts = defineEndpoints('tasks', {
  show: endpoint({
    route: 'GET /tasks/:id/receipt',
    summary: 'Show the signed receipt of a task',
    description: `${access} The controller verifies the signature first.`,
    role: 'viewer',
    input: { id: Id },
    output: refTo(Receipt),
  }),
  find: endpoint({
    route: 'GET /receipts/:sha256',
    summary: 'Find the receipt of the newest task that produced a file, by the file’s SHA-256',
    description: access,
    role: 'viewer',
    input: { sha256: Sha256 },
    output: refTo(Receipt),
  }),
  compare: endpoint({
    route: 'GET /tasks/:id/compare',
    summary: 'List the differences between the results of two finished tasks',
    role: 'viewer',
    input: { id: Id, with: Id },
    output: refTo(Comparison),
  }),
});
