/** Handler for `muster upgrade --all`, which upgrades the other nodes to the leader's version. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../cli/cli.ts';
import { viewOf } from '../../cli/render/column.ts';
import { transferLeadership } from '../../cluster/controllers/cli/actions.ts';
import type { NodeView } from '../../cluster/nodes/api.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { UpgradeStatus } from '../model/link-messages.ts';

const pollMs = 500;
/** Allows for building the executable and downloading it over a slow network. */
const upgradeMsMax = 30 * 60_000;
/** How long a node or the controllers may take to return after a restart. */
const returnMsMax = 3 * 60_000;

interface Outcome {
  readonly name: string;
  readonly result: 'upgraded' | 'up to date' | 'skipped' | 'failed' | 'not attempted';
  readonly version: string | null;
  readonly reason: string | null;
}

const outcomeView = viewOf<Outcome>('name', {
  name: {},
  result: { tone: ({ result }) => (result === 'failed' ? 'danger' : 'plain') },
  version: {},
  reason: {},
});

/** Upgrades one node at a time and stops at the first failure, after which it returns 1. */
export async function upgradeAll(cli: Cli): Promise<number> {
  const nodes = await (await cli.client()).all('GET /nodes');
  const leaderId = await ensureNewestLeader(cli, nodes);
  const { survives_failure: isRedundant } = await cli.request('GET /controllers');
  const outcomes: Outcome[] = [];
  const hasFailed = () => outcomes.some(({ result }) => result === 'failed');
  for (const node of nodes) {
    const { id, name, version } = node;
    if (id === leaderId)
      outcomes.push({ name, version, result: 'up to date', reason: 'it is the leader' });
    else if (hasFailed()) outcomes.push({ name, version, result: 'not attempted', reason: null });
    else outcomes.push({ name, version, reason: null, ...(await attempt(cli, node, isRedundant)) });
  }
  await cli.showList(outcomeView, outcomes, 'no nodes');
  return hasFailed() ? 1 : 0;
}

/** Returns the leader's id. A controller loses the leadership when it restarts for its own upgrade. */
async function ensureNewestLeader(
  cli: Cli,
  nodes: readonly NodeView[],
): Promise<string | undefined> {
  const { controllers } = await cli.request('GET /controllers');
  const versionOf = (id: string) => nodes.find((node) => node.id === id)?.version ?? '0.0.0';
  const [newest] = controllers
    .filter(({ online }) => online)
    .toSorted(
      (a, b) =>
        Bun.semver.order(versionOf(b.id), versionOf(a.id)) || Number(b.leader) - Number(a.leader),
    );
  if (newest && !newest.leader) await transferLeadership(cli, [newest.id]);
  return newest?.id;
}

type Result = Pick<Outcome, 'result'> & Partial<Outcome>;

async function attempt(cli: Cli, node: NodeView, isRedundant: boolean): Promise<Result> {
  if (node.state !== 'online') return { result: 'skipped', reason: `it is ${node.state}` };
  if (!node.trusted)
    return { result: 'skipped', reason: 'it is untrusted; only its owner can upgrade it' };
  try {
    await cli.note(`upgrading ${printable(node.name)} …`);
    const result = await upgradeNode(cli, node.id);
    // Restarting the next controller before this one has caught up would cost the majority.
    if (isRedundant && result.result === 'upgraded') await untilRedundant(cli);
    return result;
  } catch (error) {
    return { result: 'failed', reason: toMusterError(error).message };
  }
}

async function upgradeNode(cli: Cli, id: string): Promise<Result> {
  const endMs = performance.now() + upgradeMsMax;
  let status: UpgradeStatus;
  // The node stays idle while the controller builds its executable.
  do status = await cli.request('POST /nodes/:id/upgrade', { id });
  while (status.state === 'idle' && performance.now() < endMs);
  const { boot } = status;
  let contactMs = performance.now();
  while (status.state === 'running' && status.boot === boot) {
    if (performance.now() > Math.min(endMs, contactMs + returnMsMax))
      throw new MusterError('TIMEOUT', 'the node did not finish in time; see its log');
    await delay(pollMs);
    const polled = await cli.request('GET /nodes/:id/upgrade', { id }).catch(() => null);
    if (polled) [status, contactMs] = [polled, performance.now()];
  }
  const { state, reason, version } = status;
  if (status.boot === boot) {
    if (state === 'up_to_date') return { result: 'up to date', version };
    return { result: state === 'skipped' ? 'skipped' : 'failed', reason };
  }
  const { node: leader } = await cli.request('GET /status');
  if (version === leader.version) return { result: 'upgraded', version };
  return {
    result: 'failed',
    version,
    reason: `it restarted, but not with version ${leader.version}`,
  };
}

async function untilRedundant(cli: Cli): Promise<void> {
  for (
    const endMs = performance.now() + returnMsMax;
    performance.now() < endMs;
    await delay(pollMs)
  ) {
    const view = await cli.request('GET /controllers').catch(() => null);
    if (view?.survives_failure) return;
  }
  throw new MusterError('TIMEOUT', 'the controllers did not recover; see: muster controllers list');
}
