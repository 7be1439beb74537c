/** The section of a node's page that shows its disks, and what fills them. */

import { useSignal } from '@preact/signals';
import type { NodeDetailView } from '../../../src/client/client.ts';
import { diskFailureTexts } from '../../../src/domain/nodes/disk-failure.ts';
import { pruneEffects } from '../../../src/observability/disks/model/kinds.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { ConfirmButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { FullnessMeter, FullnessText } from '../../components/meter.tsx';
import { Card } from '../../components/panel.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { Summary } from '../../components/summary.tsx';
import { percent, sanitise, size } from '../../model/format.ts';

/** A measurement walks all of the node's files. */
const refreshMs = 3_600_000;

export function NodeDisks({ node: { name, metrics } }: { readonly node: NodeDetailView }) {
  const isOpen = useSignal(false);
  const { disk_usage: usage, disk_free_bytes: free_bytes, file_systems: others = [] } = metrics;
  const own = usage === undefined ? [] : [{ mount_point: 'Data directory', usage, free_bytes }];
  return (
    <Card title="Disks">
      {others.map(
        ({ mount_point: path, failure }) =>
          failure && (
            <div key={path} class="device">
              <b>{sanitise(path)}</b> <span class="danger">{diskFailureTexts[failure]}</span>
            </div>
          ),
      )}
      {[...own, ...others.filter(({ failure }) => !failure)].map((disk) => (
        <div key={disk.mount_point} class="device">
          <b>{sanitise(disk.mount_point)}</b>{' '}
          <FullnessText usage={disk.usage}>
            {percent(disk.usage)} used
            {disk.free_bytes === undefined ? '' : `, ${size(disk.free_bytes)} free`}
          </FullnessText>
          <FullnessMeter label={`Usage of ${sanitise(disk.mount_point)}`} usage={disk.usage} />
        </div>
      ))}
      {isAdmin() && (
        <details
          class="more"
          onToggle={({ currentTarget }) => {
            isOpen.value = currentTarget.open;
          }}
        >
          <Summary>Disk space by use</Summary>
          {isOpen.value ? <DiskUsage id={name} /> : null}
        </details>
      )}
    </Card>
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
