/** Handler for `muster upgrade --all`, which upgrades all nodes to the newest controller's version. */

import { isLeftBehind, type UpgradeOutcome, upgradeNodes } from '../../client/rolling-upgrade.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { viewOf } from '../render/column.ts';

const outcomeView = viewOf<UpgradeOutcome>('name', {
  name: {},
  result: { tone: (outcome) => (isLeftBehind(outcome) ? 'danger' : 'plain') },
  version: {},
  reason: {},
});

/** Returns 1 if a reachable node still has another version. */
export async function upgradeAll(cli: Cli): Promise<number> {
  const client = await cli.client();
  const all = await client.all('GET /nodes');
  const nodes = all.filter(({ ephemeral }) => !ephemeral);
  if (nodes.length < all.length)
    await cli.note('skipping ephemeral workers; update the image or the program that starts them');
  const outcomes = await upgradeNodes(client, nodes, (name) =>
    cli.note(`upgrading ${printable(name)} …`),
  );
  await cli.showList(outcomeView, outcomes, 'no nodes');
  return outcomes.some(isLeftBehind) ? 1 : 0;
}
