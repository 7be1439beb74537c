/** Control link messages for remote upgrades. */
import { platforms } from '../../lib/executable.ts';
import { nullable, Type, type Wire } from '../../lib/schema.ts';
import { defineMessages, text } from '../../platform/link/model/define-messages.ts';

/** Where a node's remote upgrade stands. A node that has restarted is `idle` again. */
export const UpgradeStatus = Type.Object({
  state: Type.Enum(['idle', 'running', 'up_to_date', 'skipped', 'failed'], {
    description: '`skipped` means that the node cannot be upgraded remotely',
  }),
  reason: nullable(text(2048)),
  version: text(64),
  /** Null unless the node runs the single executable. */
  platform: Type.Union([Type.Enum([...platforms]), Type.Null()]),
  /** Changes when the daemon restarts. */
  boot: text(64),
});
export type UpgradeStatus = Wire<typeof UpgradeStatus>;

/** The messages by type. */
export const upgradeMessages = defineMessages({
  upgrade_status_request: { data: {}, response: UpgradeStatus },
  /** Starts an upgrade to the controller's executable, which has this hash. */
  upgrade_request: {
    data: { sha256: Type.String({ pattern: '^[0-9a-f]{64}$' }) },
    response: UpgradeStatus,
  },
});
