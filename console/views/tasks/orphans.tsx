/** The orphans on the Tasks page: running work that the controller has no record of. */

import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { ConfirmButton } from '../../components/dialog.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { Summary } from '../../components/summary.tsx';
import { plural, sanitise } from '../../model/format.ts';

/** A list of orphans, each with a button to stop it. */
export function Orphans() {
  const { data, refresh } = useLive('orphans', (abort) =>
    request('GET /orphans', {}, { signal: abort }),
  );
  if (data.value === null || data.value.items.length === 0) return null;
  return (
    <details class="box" aria-label="Orphans" open>
      <Summary>
        {plural(data.value.total, 'orphan')}{' '}
        <span class="muted">
          running without a record, usually after a restore from a backup. An admin can stop them.
        </span>
      </Summary>
      <PlainTable
        label="Orphans"
        rows={data.value.items}
        keyOf={({ task_id: id, attempt, node_id: nodeId }) => `${nodeId}/${id}/${attempt}`}
        columns={[
          { title: 'Task', cell: ({ title, task_id: id }) => sanitise(title ?? id) },
          { title: 'Node', cell: ({ node }) => sanitise(node) },
          { title: 'State', cell: ({ state }) => state },
        ]}
        actions={({ task_id: id, title }) =>
          isAdmin() && (
            <ConfirmButton
              label="Stop…"
              title={`Stop ${sanitise(title ?? id)}?`}
              action="Stop"
              onClosed={refresh}
              onConfirm={() => request('POST /orphans/:id/stop', { id })}
            >
              <p>The process receives SIGTERM, then SIGKILL after its grace period.</p>
            </ConfirmButton>
          )
        }
      />
    </details>
  );
}
