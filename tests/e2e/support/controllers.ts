/** Helpers for end-to-end tests of clusters with several controllers. */
import type { ControllersView } from '../../../src/controllers/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from './muster-node.ts';

/** Returns the controllers as `node` sees them, or null while the cluster has no leader. */
export async function controllersOf(node: MusterNode): Promise<ControllersView | null> {
  return await (await node.client()).request('GET /controllers').catch(() => null);
}

/** Waits until one of the candidates is the leader, and returns it. */
export async function untilLeader(
  observer: MusterNode,
  candidates: readonly MusterNode[],
): Promise<MusterNode> {
  return await until('one of the candidates is the leader', async () => {
    const leader = (await controllersOf(observer))?.controllers.find((each) => each.leader);
    return candidates.find(({ name }) => name === leader?.name);
  });
}

/** Waits until the cluster would survive the loss of any one controller. */
export async function untilRedundant(observer: MusterNode): Promise<void> {
  await until(
    'the cluster survives a failure',
    async () => (await controllersOf(observer))?.survives_failure === true,
  );
}
