/** Helpers for end-to-end tests of clusters with several controllers. */
import { describe } from 'node:test';
import type { ControllersView } from '../../../src/core/high-availability/api.ts';
import { isSoak } from '../../support/soak.ts';
import { until } from '../../support/until.ts';
import { throttleSkipReason } from './disk.ts';
import type { MusterNode, StartOptions } from './muster-node.ts';
import type { TestBed } from './test-bed.ts';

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

/** Defines a suite for one controller. The soak also runs it with three. */
export function describeForControllers(title: string, suite: (count: 1 | 3) => void): void {
  describe(title, () => suite(1));
  if (isSoak) describe(`${title}, with three controllers`, () => suite(3));
}

/** Gives a machine a slow CPU and a slow disk, before its node starts. */
export async function slowDown({ machine }: MusterNode): Promise<void> {
  machine.hasSlowCpu = true;
  if (!throttleSkipReason) await machine.disk?.setSlow(true);
}

/** Brings the cluster to `count` controllers. The added ones are drained, and one is a slow machine. */
export async function addFollowers(
  bed: TestBed,
  leader: MusterNode,
  count: 1 | 3,
  options: StartOptions = {},
): Promise<readonly MusterNode[]> {
  if (count === 1) return [];
  const pi = await bed.node('pi', { hasDisk: true });
  const followers = [await bed.node('desktop'), pi];
  await slowDown(pi);
  for (const node of followers) {
    const { code } = await (await leader.client()).request('POST /join/codes');
    await node.up({ ...options, join: code });
    await leader.expect('nodes', 'drain', node.name);
    await until(
      `${node.name} is online`,
      async () =>
        (await (await leader.client()).request('GET /nodes/:id', { id: node.name })).state ===
        'online',
    );
  }
  await leader.expect('controllers', 'add', 'desktop', 'pi');
  await untilRedundant(leader);
  return followers;
}
