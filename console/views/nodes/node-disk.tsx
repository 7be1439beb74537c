/** The section of the node panel that shows what fills the node's disk. */
import { useSignal } from '@preact/signals';
import { pruneEffects } from '../../../src/observability/disks/model/kinds.ts';
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { ConfirmButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { Summary } from '../../components/summary.tsx';
import { sanitise, size } from '../../model/format.ts';

/** A measurement walks all of the node's files. */
const refreshMs = 3_600_000;

export function NodeDisk({ nodeId }: { readonly nodeId: string }) {
  const isOpen = useSignal(false);
  return (
    <details
      class="more"
      onToggle={({ currentTarget }) => {
        isOpen.value = currentTarget.open;
      }}
    >
      <Summary>Disk space</Summary>
      {isOpen.value ? <DiskUsage id={nodeId} /> : null}
    </details>
  );
}

async function measure(id: string, signal: AbortSignal) {
  for (;;) {
    const { usage } = await request('GET /nodes/:id/disk', { id }, { signal });
    if (usage) return usage;
  }
}

function DiskUsage({ id }: { readonly id: string }) {
  const { data, error, refresh } = useLive(id, (signal) => measure(id, signal), refreshMs);
  if (data.value === null || error.value) return <LoadingOrError error={error.value} />;
  const { free_bytes: free, total_bytes: total, items } = data.value;
  return (
    <>
      <div class="chart-heading">
        <span>
          {size(free)} of {size(total)} free
        </span>
        <ConfirmButton
          label="Prune…"
          title="Free disk space?"
          action="Prune"
          onConfirm={() => request('POST /nodes/:id/prune', { id })}
          onClosed={refresh}
        >
          <p>{pruneEffects}</p>
        </ConfirmButton>
      </div>
      <PlainTable
        label="Disk usage"
        rows={items}
        keyOf={(item) => String(items.indexOf(item))}
        columns={[
          {
            title: 'Kind',
            cell: ({ kind, is_unused: isUnused }) => (isUnused ? `unused ${kind}` : kind),
          },
          { title: 'Name', isLong: true, cell: ({ name }) => sanitise(name ?? '–') },
          { title: 'Size', cell: ({ bytes }) => size(bytes) },
        ]}
        empty={null}
      />
    </>
  );
}
