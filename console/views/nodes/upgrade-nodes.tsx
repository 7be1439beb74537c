/** The dialog that upgrades all nodes to the newest controller's version. */
import { useSignal } from '@preact/signals';
import type { NodeView } from '../../../src/client/client.ts';
import { type UpgradeOutcome, upgradeNodes } from '../../../src/client/rolling-upgrade.ts';
import { forwardRequest, request } from '../../api/api.ts';
import { Confirm, Dialog } from '../../components/dialog.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { escapeInvisible, sanitise } from '../../model/format.ts';

/** Fetches every page of the node list. */
async function allNodes(): Promise<readonly NodeView[]> {
  const nodes = new Map<string, NodeView>();
  for (let page = 1; ; page += 1) {
    const { items, total } = await request('GET /nodes', { page });
    for (const node of items) nodes.set(node.id, node);
    if (items.length === 0 || nodes.size >= total) return [...nodes.values()];
  }
}

export function UpgradeNodes({ onClose }: { readonly onClose: () => void }) {
  const current = useSignal<string | null>(null);
  const outcomes = useSignal<readonly UpgradeOutcome[] | null>(null);
  if (outcomes.value !== null) {
    return (
      <Dialog title="Upgrade results" done="Done" onClose={onClose}>
        <PlainTable
          label="Upgrade results"
          rows={outcomes.value}
          keyOf={({ name }) => name}
          columns={[
            { title: 'Node', cell: ({ name }) => sanitise(name) },
            { title: 'Result', cell: ({ result }) => result },
            { title: 'Version', cell: ({ version }) => sanitise(version ?? '–') },
            { title: 'Reason', cell: ({ reason }) => escapeInvisible(reason ?? '') },
          ]}
          empty={<p class="muted">No nodes.</p>}
        />
      </Dialog>
    );
  }
  return (
    <Confirm
      title="Upgrade all nodes?"
      action="Upgrade"
      onClose={() => (outcomes.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        outcomes.value = await upgradeNodes(
          { request: (route, ...[input]) => forwardRequest(route, input) },
          await allNodes(),
          (name) => (current.value = name),
        );
      }}
    >
      <p>
        Each node in turn installs the version of the newest controller and restarts its daemon.
        Workloads keep running. Keep this page open until the upgrade has finished.
      </p>
      <p role="status">{current.value === null ? '' : `Upgrading ${sanitise(current.value)}…`}</p>
    </Confirm>
  );
}
