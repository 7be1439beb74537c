import { limits } from '../../lib/limits.ts';
import { Count, Type, type Wire } from '../../lib/schema.ts';
import { Id, namedObject, refTo, verb, verbsOf } from '../../platform/http/api/endpoint.ts';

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
export const files = verbsOf('files', {
  kept: verb({
    at: 'GET /tasks/:id/kept',
    does: 'List the files that a task left on its node',
    more:
      'Where output files were asked for and are not here, the node keeps what the task left for a day: all but what was ' +
      'sent along, and hidden files.',
    needs: 'submitter of it',
    takes: { id: Id },
    gives: refTo(Kept),
  }),
  prunable: verb({
    at: 'GET /files/prunable',
    does: 'Say what pruning would delete',
    needs: 'operator',
    takes,
    gives: refTo(Prunable),
  }),
  prune: verb({
    at: 'POST /files/prune',
    does: 'Delete the files of ended tasks',
    more: 'What a waiting or running task needs stays. Answers with what was deleted.',
    needs: 'operator',
    takes,
    gives: refTo(Prunable),
    audit: () => ({ action: 'files.prune', subject: 'files of ended tasks' }),
  }),
});
