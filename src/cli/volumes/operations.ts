/** Lists, follows and cancels operations on data. */

import { restoreCommand } from '../../apps/backups/model/restore-text.ts';
import type { ServiceView } from '../../apps/services/api.ts';
import type { DataOperationView } from '../../apps/volumes/api.ts';
import { outcomeText, progressText } from '../../apps/volumes/model/progress.ts';
import { requireSuccess, waitForOperation } from '../../client/operations.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, changing, listing } from '../cli.ts';
import { showStatus } from '../progress.ts';
import { type Fields, viewOf } from '../render/column.ts';
import { withInterruptNote } from '../services/deployment.ts';

const fields: Fields<DataOperationView> = {
  id: [],
  name: {},
  kind: { title: 'operation', text: ({ kind, undoes }) => (undoes ? `undo of ${undoes}` : kind) },
  undoes: [],
  state: { tone: ({ state }) => (state === 'failed' ? 'danger' : 'plain') },
  started_at: [],
  progress: [],
  owner: [],
  services: [],
  volumes: [],
  is_committed: [],
  error: [],
  warnings: [],
  undo: [],
  oversized: [],
  ended_at: [],
};

export const operationView = viewOf('id', fields);

export const listOperations = listing(
  viewOf<DataOperationView>('id', {
    ...fields,
    id: {},
    started_at: { title: 'started' },
    progress: {
      title: 'details',
      value: ({ progress, error }) => (progress ? progressText(progress) : error),
      mayShrink: true,
    },
  }),
  (cli) => cli.request('GET /data-operations'),
  'no recent backups, restores, moves or other operations',
);

export const waitOperation = changing(
  operationView,
  async (cli, id) =>
    untilSucceeded(cli, (await cli.request('GET /data-operations/:id', { id })).id),
  (it) => `the ${outcomeText(it)}`,
);

export const cancelOperation = changing(
  operationView,
  async (cli, id) =>
    untilEnded(cli, (await cli.request('POST /data-operations/:id/cancel', { id })).id),
  (it) => `the ${outcomeText(it)}`,
);

async function untilEnded(cli: Cli, id: string): Promise<DataOperationView> {
  const status = showStatus(cli);
  const show = (it: DataOperationView | null) =>
    it?.progress
      ? status.set(
          it.progress.step,
          printable(`${it.kind} of ${it.name}: ${progressText(it.progress)}`),
        )
      : status.set('lost', 'muster: the controller is unreachable; waiting for the outcome');
  const note = `\nmuster: stopped waiting, but the operation continues; run \`muster volumes wait ${id}\` or \`muster volumes cancel ${id}\``;
  const client = await cli.client();
  try {
    return await withInterruptNote(cli, note, () => waitForOperation(client, id, show));
  } finally {
    await status.end();
  }
}

/**
 * Shows the progress and the warnings of an operation, which continues if this command is interrupted.
 * @param suggestion The next step if it fails.
 */
export async function untilSucceeded(cli: Cli, id: string, suggestion?: string) {
  const operation = await untilEnded(cli, id);
  requireSuccess(operation, suggestion);
  await printWarnings(cli, operation);
  const { kind, undo } = operation;
  if (undo)
    await cli.note(
      printable(
        `muster: to undo this ${kind} together with its data, run \`${restoreCommand(undo)}\``,
      ),
    );
  return operation;
}

export async function printWarnings(cli: Cli, { warnings }: DataOperationView): Promise<void> {
  for (const warning of warnings) await cli.note(`muster: warning: ${warning}`);
}

/** The service with the version that the operation has deployed, even if that is already rolled back. */
export function asDeployedBy(
  { started_at: startedAt }: DataOperationView,
  service: ServiceView,
): ServiceView {
  const { failure } = service;
  return failure && failure.at >= startedAt ? { ...service, version: failure.version } : service;
}

/** Waits until the change of a service has taken effect, if a snapshot precedes it. */
export async function untilApplied(cli: Cli, response: ServiceView): Promise<ServiceView> {
  if (response.operation_id === undefined) return response;
  const operation = await untilSucceeded(cli, response.operation_id);
  const service = await cli.request('GET /services/:id', { id: response.name });
  return operation.kind === 'update' ? asDeployedBy(operation, service) : service;
}
