/**
 * Upgrades all nodes to the version of the newest controller, for the CLI and the console. The client
 * drives the upgrade, because the controllers restart during it. This file must also run in browsers.
 *
 * The followers come first, because a controller can apply the commits of an older leader, but not
 * necessarily those of a newer one. The leader hands over before its own upgrade. Workers come last.
 */

import type { UpgradeStatus } from '../cluster/install/model/link-messages.ts';
import type { ControllerStateView, ControllersView } from '../core/high-availability/api.ts';
import type { NodeView } from '../core/nodes/api/nodes.ts';
import { majorityOf } from '../domain/cluster/controller-set.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import type { MusterClient } from './muster-client.ts';

type Api = Pick<MusterClient, 'request'>;

const transferMsMax = 30_000;
const pollMs = 500;
/** Allows for building the executable and downloading it over a slow network. */
const upgradeMsMax = 30 * 60_000;
/** How long a node or the controllers may take to return after a restart. */
const returnMsMax = 3 * 60_000;
/** How long nodes may take to reconnect, and the voters to settle, after a change of leader. */
const settleMsMax = 45_000;

export interface UpgradeOutcome {
  readonly name: string;
  /** A `skipped` node is reachable, but needs a step on the machine itself. An `off` node is not running. */
  readonly result: 'upgraded' | 'up to date' | 'off' | 'skipped' | 'failed' | 'not attempted';
  readonly version: string | null;
  readonly reason: string | null;
}

/** Whether the upgrade has failed, or has left a reachable node with another version. */
export function isLeftBehind({ result }: UpgradeOutcome): boolean {
  return result === 'skipped' || result === 'failed';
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
  const { controllers } = await api.request('GET /controllers');
  const [newest] = controllers
    .filter(({ online }) => online)
    .toSorted(
      (a, b) => compareVersions(b.version, a.version) || Number(b.leader) - Number(a.leader),
    );
  if (newest === undefined) throw new MusterError('UNAVAILABLE', 'no controller is online');
  const rankOf = ({ id }: NodeView) => {
    const controller = controllers.find((each) => each.id === id);
    return controller ? Number(controller.leader) : 2;
  };
  const outcomes: UpgradeOutcome[] = [];
  for (const node of nodes.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    const hasFailed = outcomes.some(({ result }) => result === 'failed');
    const result: Result =
      node.id === newest.id
        ? { result: 'up to date', reason: 'the other nodes get its version' }
        : hasFailed
          ? { result: 'not attempted' }
          : await attempt(api, node, newest, onNode).catch(failure);
    outcomes.push({ name: node.name, version: node.version, reason: null, ...result });
  }
  return outcomes;
}

type Result = Pick<UpgradeOutcome, 'result'> & Partial<UpgradeOutcome>;

function failure(error: unknown): Result {
  return { result: 'failed', reason: toMusterError(error).message };
}

async function attempt(
  api: Api,
  node: NodeView,
  newest: ControllerStateView,
  onNode: (name: string) => unknown,
): Promise<Result> {
  const { id, name, state, cause, trusted } = node;
  const skipped = (reason: string | null, version = node.version): Result =>
    version === newest.version ? { result: 'up to date' } : { result: 'skipped', version, reason };
  if (node.version_problem) return skipped(cause);
  if (state === 'offline' || state === 'left')
    return { result: 'off', reason: 'when it is back, run: muster upgrade --all' };
  if (!trusted) return skipped('it is untrusted; its owner can run: sudo muster upgrade');
  const untilConnected = () =>
    poll(settleMsMax, 'it is not connected to the leader', () =>
      api.request('GET /nodes/:id/upgrade', { id }),
    );
  // Workers are still reconnecting if the controller has only just been upgraded.
  const before = await untilConnected().catch(() => null);
  if (before === null) {
    const latest = await api.request('GET /nodes/:id', { id });
    if (latest.version_problem || latest.state === 'offline' || latest.state === 'left')
      return await attempt(api, latest, newest, onNode);
    return skipped(`it is not connected to the controller; run there: sudo muster doctor`);
  }
  if (before.state === 'skipped') return skipped(before.reason, before.version);
  await onNode(name);

  // The leader is read again for each node, because it can also change through a failure.
  const { controllers } = await api.request('GET /controllers');
  const controller = controllers.find((each) => each.id === id);
  const leader = controllers.find((each) => each.leader);
  const isLeaderOlder = compareVersions(leader?.version ?? null, newest.version) < 0;
  const isOlder = compareVersions(before.version, newest.version) < 0;
  const isBeforeLeader = isLeaderOlder && controller?.leader === false;
  if (!isOlder && (isBeforeLeader || controller?.leader)) return { result: 'up to date' };
  if (isLeaderOlder && !isBeforeLeader) {
    await transferLeadership(api, newest.id);
    await untilConnected();
  }
  if (controller) {
    const problem =
      'restarting it would interrupt the cluster, because another controller is not ready; see: muster controllers list';
    const isSpare = await untilControllers(api, settleMsMax, problem, (view) =>
      mayRestart(view, id),
    ).catch(() => false);
    if (!isSpare)
      return isOlder ? { result: 'failed', reason: problem } : skipped(problem, before.version);
  }
  const request = { id, ...(isBeforeLeader && { source: newest.id }) };
  const result = await upgradeNode(api, request, newest.version);
  if (controller && result.result === 'upgraded') {
    // Require the new version, which proves that the controller reported this status after its restart.
    const hasReturned = ({ id: other, version, problem }: ControllerStateView) =>
      other === id && version === newest.version && problem === null;
    const problem = 'it did not rejoin the controllers; see: muster controllers list';
    await untilControllers(api, returnMsMax, problem, (view) => view.controllers.some(hasReturned));
  }
  return result;
}

/** Whether the cluster can still commit, and store two copies of a file, without this controller. */
export function mayRestart(
  { engine, controllers }: Pick<ControllersView, 'engine' | 'controllers'>,
  id: string,
): boolean {
  const others = controllers.filter((each) => each.id !== id && each.problem === null);
  const readyVoters = others.filter(({ voter }) => voter).length;
  const voters = controllers.filter(({ voter }) => voter).length;
  return (
    others.some(({ leader }) => leader) &&
    (engine !== 'etcd' || readyVoters >= majorityOf(voters)) &&
    (controllers.length < 3 || others.length >= 2)
  );
}

async function upgradeNode(
  api: Api,
  request: { readonly id: string; readonly source?: string },
  wanted: string | null,
): Promise<Result> {
  const { id } = request;
  const endMs = performance.now() + upgradeMsMax;
  let status: UpgradeStatus;
  // Repeat the request while the state is `idle`, which means that the controller is still building the
  // executable.
  do status = await api.request('POST /nodes/:id/upgrade', request);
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
  if (version === wanted) return { result: 'upgraded', version };
  return { result: 'failed', version, reason: `it restarted, but not with version ${wanted}` };
}

function untilControllers(
  api: Api,
  timeoutMs: number,
  problem: string,
  isMet: (view: ControllersView) => boolean,
): Promise<boolean> {
  return poll(timeoutMs, problem, async () => isMet(await api.request('GET /controllers')));
}

/** Repeats `read` while it rejects or returns false. Rejects with TIMEOUT and the given message. */
async function poll<Value>(
  timeoutMs: number,
  problem: string,
  read: () => Promise<Value | false>,
): Promise<Value> {
  for (const endMs = performance.now() + timeoutMs; performance.now() < endMs;) {
    const value = await read().catch(() => false as const);
    if (value !== false) return value;
    await delay(pollMs);
  }
  throw new MusterError('TIMEOUT', problem);
}

/** Resolves with the controller's name once it is the leader. Rejects with TIMEOUT. */
export async function transferLeadership(api: Api, node: string): Promise<string> {
  const { id, name } = await api.request('POST /controllers/:id/transfer', { id: node });
  let leader: string | undefined;
  for (const endMs = performance.now() + transferMsMax; performance.now() < endMs;) {
    const view = await api.request('GET /controllers').catch(() => null);
    if (view?.controllers.some((each) => each.id === id && each.leader)) return name;
    leader = view?.controllers.find((each) => each.leader)?.name;
    await delay(pollMs);
  }
  throw new MusterError('TIMEOUT', `${name} did not take over`, {
    details: leader === undefined ? 'no leader is reachable' : `the leader is ${leader}`,
    suggestion: `if ${name} has just reconnected, try again; otherwise see: muster controllers list, and muster logs on ${name}`,
  });
}

/**
 * Orders versions. A pre-release such as 1.0.0-rc.1 comes before its release. Builds of untagged commits
 * are in the order of their commit times, and come before the release with the same number.
 */
export function compareVersions(a: string | null, b: string | null): number {
  const partsOf = (version: string | null) => {
    const [release = '', commit = 'z'] = (version ?? '0.0.0').split('+');
    return { release: release.includes('-') ? release : `${release}-z`, commit };
  };
  const compare = (part: 'release' | 'commit') =>
    partsOf(a)[part].localeCompare(partsOf(b)[part], 'en', { numeric: true });
  return compare('release') || compare('commit');
}

function delay(ms: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, ms));
}
