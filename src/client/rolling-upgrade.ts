/**
 * Upgrades all nodes to the leader's version, for the CLI and the console. The client drives the upgrade,
 * because the controllers restart during it. This file must also run in browsers.
 */
import type { NodeView } from '../cluster/nodes/api.ts';
import type { UpgradeStatus } from '../install/model/link-messages.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import type { MusterClient } from './muster-client.ts';

type Api = Pick<MusterClient, 'request'>;

const transferMsMax = 30_000;
const pollMs = 500;
/** Allows for building the executable and downloading it over a slow network. */
const upgradeMsMax = 30 * 60_000;
/** How long a node or the controllers may take to return after a restart. */
const returnMsMax = 3 * 60_000;

export interface UpgradeOutcome {
  readonly name: string;
  readonly result: 'upgraded' | 'up to date' | 'skipped' | 'failed' | 'not attempted';
  readonly version: string | null;
  readonly reason: string | null;
}

/**
 * Upgrades one node at a time, and stops at the first failure.
 * @param onNode Called with a node's name before its upgrade starts.
 */
export async function upgradeNodes(
  api: Api,
  nodes: readonly NodeView[],
  onNode: (name: string) => unknown,
): Promise<readonly UpgradeOutcome[]> {
  const leaderId = await ensureNewestLeader(api, nodes);
  const { survives_failure: isRedundant } = await api.request('GET /controllers');
  const outcomes: UpgradeOutcome[] = [];
  const hasFailed = () => outcomes.some(({ result }) => result === 'failed');
  for (const node of nodes) {
    const { id, name, version } = node;
    if (id === leaderId)
      outcomes.push({ name, version, result: 'up to date', reason: 'it is the leader' });
    else if (hasFailed()) outcomes.push({ name, version, result: 'not attempted', reason: null });
    else
      outcomes.push({
        name,
        version,
        reason: null,
        ...(await attempt(api, node, isRedundant, onNode)),
      });
  }
  return outcomes;
}

/** Returns the leader's id. A controller loses the leadership when it restarts for its own upgrade. */
async function ensureNewestLeader(
  api: Api,
  nodes: readonly NodeView[],
): Promise<string | undefined> {
  const { controllers } = await api.request('GET /controllers');
  const versionOf = (id: string) => nodes.find((node) => node.id === id)?.version ?? '0.0.0';
  const [newest] = controllers
    .filter(({ online }) => online)
    .toSorted(
      (a, b) =>
        compareVersions(versionOf(b.id), versionOf(a.id)) || Number(b.leader) - Number(a.leader),
    );
  if (newest && !newest.leader) await transferLeadership(api, newest.id);
  return newest?.id;
}

type Result = Pick<UpgradeOutcome, 'result'> & Partial<UpgradeOutcome>;

async function attempt(
  api: Api,
  node: NodeView,
  isRedundant: boolean,
  onNode: (name: string) => unknown,
): Promise<Result> {
  if (node.state !== 'online') return { result: 'skipped', reason: `it is ${node.state}` };
  if (!node.trusted)
    return { result: 'skipped', reason: 'it is untrusted; only its owner can upgrade it' };
  try {
    await onNode(node.name);
    const result = await upgradeNode(api, node.id);
    // Restarting the next controller before this one has caught up would cost the majority.
    if (isRedundant && result.result === 'upgraded') await untilRedundant(api);
    return result;
  } catch (error) {
    return { result: 'failed', reason: toMusterError(error).message };
  }
}

async function upgradeNode(api: Api, id: string): Promise<Result> {
  const endMs = performance.now() + upgradeMsMax;
  let status: UpgradeStatus;
  // The node stays idle while the controller builds its executable.
  do status = await api.request('POST /nodes/:id/upgrade', { id });
  while (status.state === 'idle' && performance.now() < endMs);
  const { boot } = status;
  let contactMs = performance.now();
  while (status.state === 'running' && status.boot === boot) {
    if (performance.now() > Math.min(endMs, contactMs + returnMsMax))
      throw new MusterError('TIMEOUT', 'the node did not finish in time; see its log');
    await delay(pollMs);
    const polled = await api.request('GET /nodes/:id/upgrade', { id }).catch(() => null);
    if (polled) [status, contactMs] = [polled, performance.now()];
  }
  const { state, reason, version } = status;
  if (status.boot === boot) {
    if (state === 'up_to_date') return { result: 'up to date', version };
    return { result: state === 'skipped' ? 'skipped' : 'failed', reason };
  }
  const { node: leader } = await api.request('GET /status');
  if (version === leader.version) return { result: 'upgraded', version };
  return {
    result: 'failed',
    version,
    reason: `it restarted, but not with version ${leader.version}`,
  };
}

async function untilRedundant(api: Api): Promise<void> {
  for (
    const endMs = performance.now() + returnMsMax;
    performance.now() < endMs;
    await delay(pollMs)
  ) {
    const view = await api.request('GET /controllers').catch(() => null);
    if (view?.survives_failure) return;
  }
  throw new MusterError('TIMEOUT', 'the controllers did not recover; see: muster controllers list');
}

/** Resolves with the controller's name once it is the leader. Rejects with TIMEOUT. */
export async function transferLeadership(api: Api, node: string): Promise<string> {
  const { id, name } = await api.request('POST /controllers/:id/transfer', { id: node });
  for (const endMs = performance.now() + transferMsMax; performance.now() < endMs; ) {
    const view = await api.request('GET /controllers').catch(() => null);
    if (view?.controllers.some((each) => each.id === id && each.leader)) return name;
    await delay(pollMs);
  }
  throw new MusterError('TIMEOUT', `${name} did not take over`, {
    suggestion: `see: muster controllers list, and muster logs on ${name}`,
  });
}

/** Orders semantic versions. A pre-release such as 1.0.0-rc.1 comes before its release. */
function compareVersions(a: string, b: string): number {
  const keyOf = (version: string) => (version.includes('-') ? version : `${version}-z`);
  return keyOf(a).localeCompare(keyOf(b), 'en', { numeric: true });
}

function delay(ms: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, ms));
}
