/** Handlers for `tasks orphans` and `tasks stop-orphans`. */

import type { OrphanView } from '../../core/tasks/api/orphans.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { confirm } from '../prompt.ts';
import { columnsOf, type View } from '../render/column.ts';
import { forEach } from './actions.ts';

const orphanView: View<OrphanView> = {
  id: (orphan) => orphan.task_id,
  columns: columnsOf<OrphanView>({
    task_id: {},
    attempt: { align: 'right' },
    state: {},
    node: { mayShrink: true },
    title: { mayShrink: true },
  }),
};

export async function listOrphans(cli: Cli): Promise<void> {
  const client = await cli.client();
  await cli.showList(orphanView, await client.all('GET /orphans'), 'no orphans');
}

export async function stopOrphans(
  cli: Cli,
  ids: readonly string[],
  { all, yes }: { readonly all?: boolean; readonly yes?: boolean },
): Promise<number> {
  if (all ? ids.length > 0 : ids.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'specify either the orphans to stop or --all', {
      details: all ? 'both were given' : 'neither was given',
      suggestion: 'list orphans with: muster tasks orphans',
    });
  }
  const client = await cli.client();
  const selection = all ? (await client.all('GET /orphans')).map(({ task_id: id }) => id) : ids;
  const isConfirmationDue = all && !yes && selection.length > 0;
  if (isConfirmationDue && !(await confirm(cli, `Stop ${selection.length} orphans?`, true)))
    return 1;
  const stop = (id: string) => client.request('POST /orphans/:id/stop', { id });
  // With --all, ignore orphans that ended between listing and stopping.
  const { done, failure } = await forEach(selection, stop, {
    ignored: all ? 'NOT_FOUND' : undefined,
  });
  if (done.length > 0 || !failure)
    await cli.showChanges(orphanView, done, `stopping ${counted(done.length, 'orphan')}`);
  if (failure) throw failure;
  return 0;
}
