/** API schemas and endpoints for retained task files and for pruning stored files. */

import { CheckpointContent } from '../../../domain/tasks/checkpoint.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Count, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

export const Prunable = namedObject('Prunable', {
  files: Count,
  bytes: Type.Integer({ minimum: 0, description: 'disk space used by the files' }),
  as_of_ms: Type.Optional(Type.Integer({ description: 'the Unix time of a preview' })),
});
export type PrunableView = Wire<typeof Prunable>;

export const RetainedFiles = namedObject('RetainedFiles', {
  node: Type.String({ description: 'node that holds the files' }),
  files: Type.Array(Type.Object({ path: Type.String(), size_bytes: Count }), {
    description: 'may be truncated; see `files_total`',
  }),
  files_total: Count,
});

/** The results of one task that a client has saved or consumed. */
export const FetchedFiles = Type.Object({
  id: Type.String({ pattern: '^[0-9a-z]{1,64}$', description: 'the full id of the task' }),
  outputs: Type.Array(Count, {
    maxItems: taskLimits.outputsListedMax,
    description: 'positions in the task’s `outputs`, from 0',
  }),
  stdout_bytes: Type.Optional(
    Type.Integer({
      minimum: 0,
      description:
        'how much of stdout the client has read, from its start; it counts as fetched if that is all',
    }),
  ),
  retained_files: Type.Optional(
    Type.Boolean({ description: 'the client has saved all files of /tasks/{id}/retained-files' }),
  ),
  is_missing: Type.Optional(
    Type.Boolean({
      description:
        'neither the cluster nor the client has all outputs, so a retry of the job array must recreate them',
    }),
  ),
});
export type FetchedFiles = Wire<typeof FetchedFiles>;

const pruneInput = {
  unused_ms: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: taskLimits.keyLifetimeMsMax,
      description:
        'only files unused for at least this long; default: all inputs, and fetched outputs unused for 30 minutes',
    }),
  ),
};

/**
 * Endpoints for task inputs and outputs. Uploads and downloads are streaming routes, defined
 * elsewhere.
 */
export const files = defineEndpoints('files', {
  kept: endpoint({
    route: 'GET /tasks/:id/retained-files',
    summary: 'List the files of a task that are retained on its node',
    description:
      'The node retains the results that did not reach the controller until they are fetched, and by-products ' +
      'for up to one day. The list omits inputs and hidden files. For a running task, lists the files as they are now.',
    role: 'owner',
    input: { id: Id },
    output: refTo(RetainedFiles),
  }),
  checkpoint: endpoint({
    route: 'GET /tasks/:id/checkpoint',
    summary: 'List the files of a task’s latest checkpoint',
    description:
      'Paths are relative to the working directory. The lists are empty until the first save.',
    role: 'owner',
    input: { id: Id },
    output: CheckpointContent,
  }),
  prunable: endpoint({
    route: 'GET /files/prunable',
    summary: 'Show what pruning would delete',
    role: 'admin',
    input: pruneInput,
    output: refTo(Prunable),
  }),
  prune: endpoint({
    route: 'POST /files/prune',
    summary: 'Delete the files of finished tasks',
    description:
      'Files needed by waiting or running tasks are kept. Returns the number and size of the deleted files.',
    role: 'admin',
    input: {
      ...pruneInput,
      as_of_ms: Type.Optional(
        Type.Integer({
          minimum: 0,
          description: 'from a preview; keeps the files that have become old enough since',
        }),
      ),
    },
    output: refTo(Prunable),
    audit: () => ({ action: 'files.prune', subject: 'files of ended tasks' }),
  }),
});
