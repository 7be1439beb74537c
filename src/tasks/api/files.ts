import { limits } from '../../lib/limits.ts';
import { Count, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';

export const Prunable = namedObject('Prunable', {
  files: Count,
  bytes: Type.Integer({ minimum: 0, description: 'what they take of the disk' }),
});
export type PrunableView = Wire<typeof Prunable>;

export const Kept = namedObject('KeptFiles', {
  node: Type.String({ description: 'who keeps them' }),
  files: Type.Array(Type.Object({ path: Type.String(), size_bytes: Count }), {
    description: 'the first of them',
  }),
  files_total: Count,
});

const takes = {
  unused_ms: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: limits.keyLifeMsMax,
      description:
        'only files that nobody has used for so long; default: inputs of any age, and outputs of half an hour',
    }),
  ),
};

/** Inputs and outputs of tasks, at the controller. What uploads and downloads them is written by hand. */
export const files = defineEndpoints('files', {
  kept: endpoint({
    route: 'GET /tasks/:id/kept',
    summary: 'List the files that a task left on its node',
    description:
      'Where output files were asked for and are not here, the node keeps what the task left for a day: all but what was ' +
      'sent along, and hidden files.',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Kept),
  }),
  prunable: endpoint({
    route: 'GET /files/prunable',
    summary: 'Say what pruning would delete',
    role: 'operator',
    input: takes,
    output: refTo(Prunable),
  }),
  prune: endpoint({
    route: 'POST /files/prune',
    summary: 'Delete the files of ended tasks',
    description: 'What a waiting or running task needs stays. Answers with what was deleted.',
    role: 'operator',
    input: takes,
    output: refTo(Prunable),
    audit: () => ({ action: 'files.prune', subject: 'files of ended tasks' }),
  }),
});
