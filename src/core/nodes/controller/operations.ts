/** Controller handlers for the node endpoints, and the API views of nodes. */

import type { Audit } from '../../../cluster/accounts/controller/audit.ts';
import { nodeTarget } from '../../../cluster/accounts/controller/dependants.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import {
  trustNotes,
  untrustNotes,
  withGatewayRole,
} from '../../../cluster/membership/identity/model/trust.ts';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { networkRateOf } from '../../../domain/nodes/inventory.ts';
import { lentMachineError } from '../../../domain/nodes/lending-change.ts';
import { cleanNodeName } from '../../../domain/nodes/node-id.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { levelNumber } from '../../../domain/runtimes/isolation.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import { type Caller, requireNode } from '../../../platform/http/api/caller.ts';
import { type Operations, pageOf } from '../../../platform/http/api/endpoint.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { Removals, Target } from '../../../platform/removals/controller.ts';
import type { LossAcceptance, RemovalView } from '../../../platform/removals/model.ts';
import type { AuditedCommit } from '../../../platform/store/controller/collection.ts';
import type { NodeStatus } from '../../scheduler/node-status.ts';
import { parseNodeSelector } from '../../scheduler/placement/selector.ts';
import {
  type nodes as endpoints,
  type GpuView,
  type HistoryView,
  lendingView,
  type NodeMetricsView,
  type NodeTrustView,
  type NodeView,
} from '../api/nodes.ts';
import { type HistoryPart, type NodeHistory, seriesOf } from '../inventory/model/node-history.ts';
import type { NodeDirectory } from './directory.ts';
import type { NodeMetrics } from './metrics.ts';

/** Dependencies of `nodeOperations`. */
export interface NodeOperationsDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly clock: Clock;
  readonly metrics: NodeMetrics;
  readonly enrolment: Enrolment;
  readonly links: Links;
  readonly identities: Identities;
  readonly removals: Removals;
  /** Counts the attempts on the node that may not run on an untrusted node. */
  readonly countRequiringTrust: (nodeId: string) => number;
}

interface DepartureDeps
  extends Pick<NodeOperationsDeps, 'enrolment' | 'identities' | 'nodeDirectory' | 'removals'> {
  readonly audit: Audit;
}

/** Returns a predicate for the nodes that match an `--on` selector. Throws INVALID_ARGUMENT. */
function selectorPredicate(
  nodeDirectory: NodeDirectory,
  text: string | undefined,
): (node: NodeStatus) => boolean {
  if (text === undefined) return () => true;
  const { problem, missing } = parseNodeSelector(text);
  if (problem !== null) {
    throw new MusterError('INVALID_ARGUMENT', 'invalid node selector in the field where', {
      details: problem,
    });
  }
  return ({ id }) => {
    const node = nodeDirectory.live(id);
    return node !== undefined && missing(node) === undefined;
  };
}

/** Creates the handlers that list, inspect and manage nodes. */
export function nodeOperations(deps: NodeOperationsDeps): Operations<typeof endpoints, Call> {
  const { nodeDirectory, clock, metrics, enrolment, links, identities, removals } = deps;
  const find = (nameOrId: string) => nodeDirectory.find(nameOrId);
  /** Only admins learn which machines are worth stealing. */
  const viewFor = ({ principal }: Caller): typeof nodeView => {
    if (principal?.role !== 'admin') return nodeView;
    const logins = identities.loginsByNode();
    return (node) => {
      const admins = logins.get(node.id)?.filter(({ role }) => role === 'admin') ?? [];
      return { ...nodeView(node), admin_logins: [...new Set(admins.map(({ user }) => user))] };
    };
  };
  return {
    /** Sorted by name. */
    list: ({ state, role, where, ...page }, { caller }) =>
      pageOf(
        nodeDirectory
          .list()
          .filter((node) => state === undefined || node.state === state)
          .filter((node) => role === undefined || node.roles.includes(role))
          .filter(selectorPredicate(nodeDirectory, where))
          .toSorted((a, b) => compareNames(a.name, b.name))
          .map(viewFor(caller)),
        page,
      ),
    async show({ id }, { caller }) {
      const node = find(id);
      const removal =
        caller.principal.role === 'admin' && (await removals.preview([nodeTarget(node)]));
      const { machine, loads } = node;
      const {
        link,
        reliability = 1,
        signedState,
      } = nodeDirectory.live(node.id)?.observations ?? {};
      return {
        ...viewFor(caller)(node),
        machine,
        metrics: node.metrics,
        gpus: gpuViews(node),
        loads,
        addresses: nodeDirectory.live(node.id)?.registration?.addresses ?? [],
        observed: {
          latency_ms: link?.latencyMs ?? null,
          jitter_ms: link?.jitterMs ?? null,
          loss_percent: link?.lossPercent ?? null,
          reliability,
          state_verified_at: isoTimeOrNull(signedState?.verifiedAt ?? null),
        },
        ...(removal && {
          only_here: removal.loses.map(({ description }) => description),
          loss_id: removal.loss_id,
          other_logins: otherLoginsOf(identities, node),
          dependent_keys: identities
            .keysCreatedBy({ kind: 'node', id: node.id })
            .map(({ name }) => name),
        }),
        signed_state: signedState
          ? { statement: signedState.statement, signature: signedState.signature }
          : null,
      };
    },
    /**
     * Returns a node's metrics. Also makes the node report every second for a short time, because
     * the client is likely to poll again.
     */
    async metrics({ id, range }) {
      const node = find(id);
      metrics.watch(node.id);
      const view = metricsView(node, metrics.history(node.id), clock.wallNow());
      if (range === undefined) return view;
      const { stepMs, summaries } = await metrics.downsampled(node.id, range);
      const mean = historyView(seriesOf(summaries, 'mean'));
      const max = historyView(seriesOf(summaries, 'max'));
      return { ...view, downsampled: { step_ms: stepMs, mean, max } };
    },
    /** Sorted by node name, then by GPU index. */
    gpus({ node, ...page }) {
      const nodes = node === undefined ? nodeDirectory.list() : [find(node)];
      const sorted = nodes.toSorted((a, b) => compareNames(a.name, b.name));
      return pageOf(sorted.flatMap(gpuViews), page);
    },
    async drain({ id: nameOrId, enabled }, { commit }) {
      const { id } = find(nameOrId);
      await enrolment.updateNode(id, () => ({ draining: enabled }), commit);
      return nodeView(find(id));
    },
    async label({ id: nameOrId, labels }, { commit }) {
      const { id } = find(nameOrId);
      const change = (node: NodeRecord) => ({ labels: withLabelChanges(node.labels, labels) });
      await enrolment.updateNode(id, change, commit);
      return nodeView(find(id));
    },
    async setPrice({ id: nameOrId, price }, { commit }) {
      const { id } = find(nameOrId);
      await enrolment.updateNode(id, () => ({ price }), commit);
      return nodeView(find(id));
    },
    async rename({ id: nameOrId, name }, { commit }) {
      const { id, isLent } = find(nameOrId);
      const configuredName = isLent ? undefined : nodeDirectory.live(id)?.registration?.name;
      if (configuredName !== undefined && cleanNodeName(configuredName) !== name)
        throw configuredNameError(configuredName);
      await enrolment.renameNode(id, name, commit);
      return nodeView(find(id));
    },
    async setGateway({ id: nameOrId, enabled }, { commit }) {
      const { id } = find(nameOrId);
      await enrolment.updateNode(id, (node) => ({ roles: withGatewayRole(node, enabled) }), commit);
      return nodeView(find(id));
    },
    async lend({ id, ...change }, { caller }) {
      if (find(id).isLent) throw lentMachineError();
      const { actor } = caller.principal;
      const requested = { change, actor, source: caller.source };
      return lendingView(await links.request(find(id).id, 'lending_request', requested));
    },
    setTrust: ({ id, trusted }, { commit }) => setTrust(deps, find(id).id, trusted, commit),
    previewRemoval: ({ id, share }) => removals.preview([targetOn(find(id), share)]),
    async remove({ id: nameOrId, ...acceptance }, { commit }) {
      const node = find(nameOrId);
      const consent = await removals.consent([nodeTarget(node)], acceptance);
      await enrolment.removeNode(
        node.id,
        consent,
        withCredentialRevocation(identities, node.id, commit),
      );
      return nodeView({ ...node, state: 'removed', cause: 'removed from the cluster' });
    },
  };
}

/** Returns a node, or one of its shares, as the target of a removal. */
const targetOn = (node: NodeStatus, share: string | undefined): Target =>
  share === undefined ? nodeTarget(node) : { kind: 'share', id: node.id, name: share };

/** Returns the logins that may be on the node's machine, and that removing the node does not revoke. */
export const otherLoginsOf = (identities: Identities, node: NodeStatus): readonly string[] =>
  identities
    .loginsOutliving(node.id, [node.name, node.profile?.hostname ?? node.name])
    .map(({ name }) => name);

async function setTrust(
  { countRequiringTrust, enrolment, identities }: NodeOperationsDeps,
  nodeId: string,
  trusted: boolean,
  commit: AuditedCommit,
): Promise<NodeTrustView> {
  const stopped = trusted ? 0 : countRequiringTrust(nodeId);
  const audited = trusted ? commit : withCredentialRevocation(identities, nodeId, commit);
  const node = await enrolment.setTrust(nodeId, trusted, audited);
  const notes = trusted ? trustNotes(node) : untrustNotes(node.name, stopped);
  return { node: node.name, trusted, tasks_stopped: stopped, notes };
}

/** Applies `KEY=VALUE` changes to the labels. Throws CONFLICT above the limit. */
function withLabelChanges(labels: NodeRecord['labels'], changes: readonly string[]) {
  const all = new Map(Object.entries(labels ?? {}));
  for (const change of changes) {
    const [key = '', value = ''] = change.split('=');
    if (value === '') all.delete(key);
    else all.set(key, value);
  }
  if (all.size <= clusterLimits.nodeLabelsMax) return Object.fromEntries(all);
  throw new MusterError('CONFLICT', 'the node has too many labels', {
    details: `the limit is ${clusterLimits.nodeLabelsMax}`,
    suggestion: 'remove a label: muster nodes label NODE KEY=',
  });
}

function configuredNameError(name: string): MusterError {
  return new MusterError('CONFLICT', 'the node name is set in its configuration file', {
    details: `name = ${JSON.stringify(name)}`,
    suggestion: 'change `name` in muster.toml on that node, then run there: muster system restart',
  });
}

/**
 * Removes the calling node. Its tasks are rescheduled; `exclusive` tasks only after its lease
 * expires.
 */
export async function leaveCluster(
  caller: Caller,
  acceptance: LossAcceptance,
  { enrolment, identities, audit, nodeDirectory, removals }: DepartureDeps,
): Promise<void> {
  const node = nodeDirectory.find(requireNode(caller));
  // A lender can always take the machine back, and could not move the cluster's data.
  const consent = await removals.consent(
    [nodeTarget(node)],
    node.isLent ? { accept_loss: true } : acceptance,
  );
  const commit = audit.auditedCommit(caller, { action: 'node.leave', subject: node.name });
  await enrolment.removeNode(
    node.id,
    consent,
    withCredentialRevocation(identities, node.id, commit),
  );
}

/** Previews the removal of the calling node, or of one of its shares. */
export async function previewOwnRemoval(
  caller: Caller,
  share: string | undefined,
  { nodeDirectory, removals }: DepartureDeps,
): Promise<RemovalView> {
  const node = nodeDirectory.find(requireNode(caller));
  // A node has no role, so it does not learn the names of other machines' logins.
  return { ...(await removals.preview([targetOn(node, share)])), remains: [] };
}

/** Extends a commit to also revoke the logins on the node, and the credentials that they created. */
function withCredentialRevocation(
  identities: Identities,
  id: string,
  commit: AuditedCommit,
): AuditedCommit {
  return commit.with(() => identities.revokeCreatedBy({ kind: 'node', id }));
}

function metricsView(
  node: NodeStatus,
  history: NodeHistory | undefined,
  nowMs: number,
): NodeMetricsView {
  return {
    node: node.name,
    node_id: node.id,
    now_ms: Math.round(nowMs),
    metrics: node.metrics,
    gpus: gpuViews(node),
    loads: node.loads,
    recent: historyView(history?.recent(nowMs)),
  };
}

function historyView(part: HistoryPart = { at: [], series: {} }): HistoryView {
  return { at_ms: part.at, series: part.series };
}

function gpuViews(node: NodeStatus): GpuView[] {
  const { nic_mbps, nic_max_mbps, clock_drift_s, network_bytes_per_s } = nodeView(node);
  return node.gpus.map((gpu) => ({
    ...gpu,
    node: node.name,
    node_id: node.id,
    node_state: node.state,
    reserved_by: node
      .holdersOf(gpu.uuid)
      .map(({ taskId, memoryBytes }) => ({ task_id: taskId, memory_bytes: memoryBytes })),
    nic_mbps,
    nic_max_mbps,
    clock_drift_s,
    network_bytes_per_s,
  }));
}

/** Builds the API view of a node. */
export function nodeView(node: NodeStatus): NodeView {
  const nic = node.machine?.interfaces.find((each) => each.is_default);
  return {
    id: node.id,
    name: node.name,
    state: node.state,
    cause: node.cause,
    draining: node.draining,
    mode: node.isLent ? 'lent' : 'managed',
    trusted: !node.isUntrusted,
    ephemeral: node.isEphemeral === true,
    outbound_only: node.isOutbound,
    lending: node.lending && lendingView(node.lending),
    roles: node.roles,
    address: node.address,
    ...(node.virtualIp && { virtual_ip: node.virtualIp }),
    gateway_port: node.gatewayPort,
    version: node.version,
    ...(node.versionProblem && { version_problem: node.versionProblem }),
    platform: node.profile?.platform ?? null,
    os: node.profile?.os ?? null,
    architecture: node.profile?.architecture ?? null,
    hostname: node.profile?.hostname ?? null,
    cpus: node.capacity.milliCpus / 1000,
    ...(node.speed !== undefined && { speed: node.speed }),
    memory_bytes: node.capacity.memoryBytes,
    cpus_reserved: node.reserved.milliCpus / 1000,
    memory_reserved_bytes: node.reserved.memoryBytes,
    gpu_count: node.gpuCount,
    gpus_reserved: node.gpusHeld,
    cpu_usage: node.metrics.cpu_usage ?? null,
    memory_usage: node.metrics.memory_usage ?? null,
    disk_usage: node.metrics.disk_usage ?? null,
    file_systems: (node.metrics.file_systems ?? []).map(({ mount_point, usage, failure }) => ({
      mount_point,
      usage: Math.round(usage),
      ...(failure && { failure }),
    })),
    temperature: node.metrics.temperature ?? null,
    nic_mbps: nic?.speed_mbps ?? null,
    nic_max_mbps: nic?.speed_max_mbps ?? null,
    clock_drift_s: node.metrics.clock_drift_s ?? null,
    network_bytes_per_s: networkRateOf(node.metrics),
    tasks_running: node.attemptCount,
    replicas_running: node.replicaCount,
    tags: node.tags ?? [],
    drivers: node.profile?.drivers ?? [],
    isolation_levels: node.profile?.isolationLevels.map(levelNumber) ?? [],
    transfer_bytes_per_second: node.profile?.transferBytesPerSecond ?? null,
    ...(node.profile?.microvm && { microvm: node.profile.microvm }),
    uptime_s: node.metrics.uptime ?? null,
    last_seen_at: isoTimeOrNull(node.lastSeenAt),
    joined_at: isoTime(node.joinedAt),
    labels: node.labels,
    price: node.price,
  };
}
