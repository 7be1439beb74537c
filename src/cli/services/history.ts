/** Handler for `muster services history` and `muster projects history`. */

import type { HistoryView } from '../../apps/services/api.ts';
import type { Cli } from '../cli.ts';
import { changeLines, changeText, valueFields } from '../plan.ts';
import { viewOf } from '../render/column.ts';

const entryView = viewOf<HistoryView[number]>('at', {
  at: {},
  by: {},
  service: {},
  action: {},
  changes: { value: ({ changes }) => changeLines(changes).join('; ') },
});

export function historyHandler(kind: 'services' | 'projects') {
  return async (cli: Cli, [id = '']: readonly string[]): Promise<void> => {
    const entries = await cli.request(`GET /${kind}/:id/history`, { id, ...valueFields(cli) });
    if (cli.format !== 'table' || cli.quiet || entries.length === 0)
      return await cli.showList(entryView, entries, 'no changes have been recorded');
    for (const { at, by, service, action, changes } of entries) {
      const title = `${at} ${action} ${service} (${by ?? 'automatic rollback'})`;
      await cli.out.write(`${changeText(title, changes)}\n`);
    }
  };
}
