/** Control link messages for remote upgrades. */
import { platforms } from '../../../lib/executable.ts';
import { nullable, Type, type Wire } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';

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

/** Starts an upgrade to the leader's executable, or to that of `source`. */
const UpgradeRequest = Type.Object({
  /** The hash of the leader's executable. A node that already runs it does nothing. */
  sha256: Type.Optional(Type.String({ pattern: '^[0-9a-f]{64}$' })),
  /** The id of another controller, from which a controller downloads the executable instead. */
  source: Type.Optional(text(64)),
});
export type UpgradeRequest = Wire<typeof UpgradeRequest>;

/** The messages by type. */
export const upgradeMessages = defineMessages({
  upgrade_status_request: { data: {}, response: UpgradeStatus },
  upgrade_request: {
    data: UpgradeRequest.properties,
    response: UpgradeStatus,
  },
});
