/** The dialog that upgrades all nodes to the newest controller's version. */
import { useSignal } from '@preact/signals';
import type { NodeView } from '../../src/client/client.ts';
import { type UpgradeOutcome, upgradeNodes } from '../../src/client/rolling-upgrade.ts';
import { request } from '../api/api.ts';
import { Confirm, Dialog } from '../components/dialog.tsx';
import { PlainTable } from '../components/plain-table.tsx';
import { sanitise } from '../model/format.ts';

export function UpgradeNodes({
  nodes,
  onClose,
}: {
  readonly nodes: readonly NodeView[];
  readonly onClose: () => void;
}) {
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
            { title: 'Reason', cell: ({ reason }) => sanitise(reason ?? '') },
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
          { request: (route, ...[input]) => request(route, input) },
          nodes,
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
