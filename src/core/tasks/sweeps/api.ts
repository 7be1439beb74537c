/** API schemas and endpoints for the table of a sweep, and the inputs of a run. */

import { Count, nullable, optional, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { sweepLimits } from './limits.ts';
import { type Cell, columnKinds, columnUnits } from './model/table.ts';

const SweepTable = namedObject('SweepTable', {
  arrays: Type.Array(Type.String(), { description: 'the job arrays of the rows, oldest first' }),
  columns: Type.Array(
    Type.Object({
      name: Type.String(),
      kind: Type.Enum([...columnKinds]),
      unit: Type.Optional(Type.Enum([...columnUnits])),
    }),
  ),
  rows: Type.Array(Type.Array(Type.Unsafe<Cell>({ type: ['string', 'number', 'null'] })), {
    description: 'each has a cell for every column',
  }),
  total: Type.Integer({ description: 'the number of rows that match the filter' }),
  totals: Type.Object(
    {
      duration_ms: Count,
      cpu_ms: Count,
      gpu_ms: Type.Integer({ description: 'each duration, multiplied by the number of its GPUs' }),
    },
    { description: 'the sums over the rows that match the filter, without reused results' },
  ),
});
export type SweepTableView = Wire<typeof SweepTable>;

const queryText = (description: string) => Type.String({ maxLength: 1000, description });

export const sweeps = defineEndpoints('tasks', {
  table: endpoint({
    route: 'GET /arrays/:id/table',
    summary:
      'Show the items of a job array as a table, with their values, figures and resource usage',
    description:
      'There is a row for each item whose task is in the history. Its figures are the numbers in the last line of its stdout that is a JSON object. ' +
      `A response has at most ${sweepLimits.cellsPerResponseMax} cells; continue with \`offset\` until you have \`total\` rows. ` +
      'A name instead of an id implies `same_name`.',
    role: 'viewer',
    input: {
      id: Id,
      ...optional({
        same_name: Type.Boolean({
          description: 'include the other job arrays that have its name and owner',
        }),
        sort: queryText('columns, separated by commas; a leading `-` sorts in descending order'),
        filter: queryText(
          'conditions such as `auc>0.8`, separated by commas; the operators are `=`, `!=`, `<`, `<=`, `>`, `>=` and `~` (contains)',
        ),
        offset: Count,
        limit: Count,
      }),
    },
    output: refTo(SweepTable),
  }),
  inputs: endpoint({
    route: 'GET /tasks/:id/inputs',
    summary: 'Show how long the cluster keeps the inputs of a task',
    description:
      'The task’s `spec` lists them. Download each with `GET /tasks/{id}/inputs/{sha256}`.',
    role: 'owner',
    input: { id: Id },
    output: Type.Object({
      kept_until: nullable({
        ...Time,
        description:
          'the earliest time at which they expire, unless the store is full before; each use extends it; null without inputs',
      }),
    }),
  }),
});
