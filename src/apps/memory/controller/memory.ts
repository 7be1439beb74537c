/**
 * The controller's side of remote memory: authenticates callers, locates regions, places new
 * regions and backups, and issues access tickets.
 */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { NodeStatus } from '../../../core/scheduler/node-status.ts';
import { parseNodeSelector } from '../../../core/scheduler/placement/selector.ts';
import { isTrustedFor } from '../../../core/scheduler/placement/trust.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { memoryLimits } from '../../../domain/memory/limits.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { hasRole, scopesAllow } from '../../../domain/roles.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { outboundOnlyError } from '../../../lib/reach.ts';
import { formatSize } from '../../../lib/size.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type Operations, pageOf } from '../../../platform/http/api/endpoint.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { DataOf, LinkResponse } from '../../../platform/link/model/messages.ts';
import { requiresTrust } from '../../../platform/link/model/protocol.ts';
import type { memory as endpoints, MemoryAccessView, NodeMemoryView } from '../api.ts';
import { gpuKeyMin, parseHandle } from '../model/frames.ts';
import { type ReplicaClaim, replicaPrefix } from '../model/replica-record.ts';
import type { ReplicaRecords } from './replica-records.ts';
import { memoryReports } from './usage.ts';

/** How long to wait for a failover. The backup normally takes over within a few seconds. */
const failoverTimeoutMs = 15_000;
const failoverPollMs = 300;
/** Timeout for a request to a node that may have failed. */
const nodeTimeoutMs = 2000;
/**
 * To place a region, the controller queries at most this many nodes: those with the most free
 * memory.
 */
const candidatesMax = 8;

/** With a node id, the owner of the regions that the node's anonymous clients have on other nodes. */
const anonymousPrefix = 'anonymous:';

interface MemoryDeps {
  readonly access: Authoriser;
  readonly tasks: Pick<DispatcherView, 'task' | 'node'>;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Pick<Links, 'request'>;
  readonly identities: Pick<Identities, 'findByKey' | 'memoryNameOf' | 'roleOfMemoryName'>;
  readonly replicas: ReplicaRecords;
  readonly clock: Clock;
  record(nodeId: string): NodeRecord | undefined;
  /** Includes the removed nodes, which the directory lacks. */
  records(): readonly NodeRecord[];
  caPem(): string;
  /** The id of this controller's node, or null if another controller can take over automatically. */
  soleController(): string | null;
}

type NodeGpu = NodeStatus['gpus'][number];

type TicketHolder = Pick<DataOf<'memory_access_request'>, 'principal' | 'key_id'>;
/** For a query whose ticket is not used. */
const nobody: TicketHolder = { principal: '' };

interface FindOptions {
  readonly isGpu: boolean;
  /** Whether a new region may be placed on an untrusted node. */
  readonly allowUntrusted?: boolean | undefined;
  /** Restricts the GPUs that may hold a new region. */
  readonly gpuTest?: ((gpu: NodeGpu) => boolean) | undefined;
}

interface Found {
  readonly node: NodeStatus;
  readonly host: string;
  readonly access: LinkResponse<'memory_access_request'>;
}

/**
 * Directs clients to the nodes that lend memory. Reads and writes never pass through a controller.
 */
export class Memory {
  readonly #deps: MemoryDeps;
  /** Promises that resolve when a region has a primary again after a failover, by region handle. */
  readonly #failovers = new Map<string, Promise<void>>();
  /**
   * Records which owners were granted access to which node's memory, as `NODE_ID\nOWNER`. A node
   * may create replicated regions only for the owners recorded for it.
   */
  readonly #admitted = new Set<string>();

  constructor(deps: MemoryDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves an API key or node id to an owner name, or checks that `name` is still authorised.
   * Throws PERMISSION_DENIED otherwise.
   * @param at Id of the node that sent the request.
   */
  callerOf(
    { key, node_id: nodeId, name, key_id: keyId }: DataOf<'auth_request'>,
    at: string,
  ): LinkResponse<'auth_request'> {
    const { identities } = this.#deps;
    // An untrusted node admits clients only by ticket, and must not be able to test API keys.
    if (this.#deps.record(at)?.isUntrusted && (key ?? nodeId) !== undefined)
      throw requiresTrust('auth_request');
    const primary = name?.startsWith(replicaPrefix) ? name.slice(replicaPrefix.length) : '';
    const source = this.#deps.record(primary);
    if (name !== undefined && source?.state === 'active' && !source.isUntrusted) return { name };
    if (name !== undefined && hasRole(identities.roleOfMemoryName(name, keyId), 'submitter'))
      return { name };
    if (name?.startsWith(anonymousPrefix) && this.#isManaged(name.slice(anonymousPrefix.length)))
      return { name };
    const identity = key === undefined ? undefined : identities.findByKey(key);
    const isInScope = identity?.scopes === undefined || scopesAllow(identity.scopes, 'memory');
    if (identity && isInScope && hasRole(identity.role, 'submitter')) {
      const owner = identities.memoryNameOf(identity.actsAs ?? `key:${identity.name}`);
      this.#admit(owner, at);
      return { name: owner };
    }
    if (nodeId !== undefined && this.#isManaged(nodeId)) return { name: anonymousPrefix + nodeId };
    throw new MusterError('PERMISSION_DENIED', 'the caller is not allowed to use remote memory', {
      suggestion:
        'an admin can create an API key with: muster keys create --role submitter --name NAME',
    });
  }

  #isManaged(nodeId: string): boolean {
    const node = this.#deps.record(nodeId);
    return node?.state === 'active' && !node.isLent && !node.isEphemeral;
  }

  #admit(owner: string, nodeId: string): void {
    const entry = `${nodeId}\n${owner}`;
    this.#admitted.delete(entry);
    this.#admitted.add(entry);
    const [oldest] = this.#admitted;
    if (this.#admitted.size > memoryLimits.memoryClientRecordsMax && oldest !== undefined)
      this.#admitted.delete(oldest);
  }

  /**
   * Returns the address of the memory server that holds a region, or that has capacity for a new
   * one.
   */
  async routeFor({
    node,
    size_bytes: size,
    handle,
    is_gpu: isGpu = false,
  }: DataOf<'memory_route_request'>) {
    const region = handle ?? (node === 0 ? null : digitsOf(node));
    const { node: found, host, access } = await this.find(region, size, null, nobody, { isGpu });
    // Never return the address of an untrusted node, because the client would send its API key there.
    if (found.isUntrusted) throw untrustedNode(found);
    return { address: `${host.includes(':') ? `[${host}]` : host}:${access.port}` };
  }

  /**
   * Issues a ticket with which a task's attempt can read an input region, or allocate regions for
   * its outputs, on behalf of the task's owner. The ticket is limited to that one region, or to new
   * regions.
   */
  async accessFor(
    { task_id: taskId, attempt, handle, size_bytes: size }: DataOf<'region_access_request'>,
    nodeId: string,
  ): Promise<MemoryAccessView> {
    const task = this.#deps.tasks.task(taskId);
    const { memory_inputs: inputs = {}, memory_outputs: outputs } = task?.spec ?? {};
    const isNamed =
      handle === undefined ? outputs !== undefined : Object.values(inputs).includes(handle);
    const isRunning = task?.nodeId === nodeId && task.attempt === attempt;
    if (!isRunning || !isNamed || !isTrustedFor(this.#deps.record(nodeId) ?? {}, task.spec))
      throw new MusterError('PERMISSION_DENIED', 'the attempt is not running on this node');
    const principal = `${this.#deps.identities.memoryNameOf(task.owner)}\n${handle ?? ''}`;
    return this.#accessTo(
      await this.find(handle ?? null, size, null, { principal }, { isGpu: isOnGpu(handle) }),
    );
  }

  /**
   * Issues a ticket for the clients on a node's loopback interface that have no API key. They share
   * one owner, and the node keeps them apart.
   */
  async localAccessFor(
    request: DataOf<'local_memory_request'>,
    nodeId: string,
  ): Promise<MemoryAccessView> {
    const { handle = null, size_bytes: size = 0, node: selector } = request;
    const { name } = this.callerOf({ node_id: nodeId }, nodeId);
    const options = { isGpu: false, allowUntrusted: request.allow_untrusted };
    const only = this.#matching(selector);
    return this.#accessTo(await this.find(handle, size, only, { principal: name }, options));
  }

  /** Returns the nodes that match a selector, or null without one. Throws if none match. */
  #matching(selector: string | undefined): readonly NodeStatus[] | null {
    if (selector === undefined) return null;
    const { nodeDirectory, tasks } = this.#deps;
    const { problem, missing } = parseNodeSelector(selector);
    if (problem !== null)
      throw new MusterError('INVALID_ARGUMENT', 'invalid node selector', { details: problem });
    const nodes = nodeDirectory.list().filter(({ id, state }) => {
      const node = tasks.node(id);
      return state !== 'removed' && node !== undefined && missing(node) === undefined;
    });
    if (nodes.length > 0) return nodes;
    // For a plain name, `findNode` throws an error that suggests similar names.
    if (/^\w[\w.-]*$/.test(selector)) return [nodeDirectory.find(selector)];
    throw new MusterError('UNSATISFIABLE', `no node matches the selector '${selector}'`, {
      suggestion: 'list the nodes that lend memory: muster mem nodes',
    });
  }

  /** Selects a node for the backup of a region, and grants the region's primary access to it. */
  async backupFor(
    { handle, size_bytes: size, owner: named }: DataOf<'replica_placement_request'>,
    nodeId: string,
  ): Promise<MemoryAccessView> {
    const record = this.#deps.replicas.get(handle);
    if (record === null) this.#checkNew(handle, named, nodeId);
    else if (record.primary !== nodeId) throw notPrimary();
    const { epoch, owner } = record ?? { epoch: 0, owner: named };
    const others = this.#nodes().filter(({ id }) => id !== nodeId);
    const principal = `${replicaPrefix}${nodeId}\n${handle}\n${epoch}\n${owner}`;
    const candidates = await this.#byFreeCapacity(mostFree(others, freeBytes), {
      principal,
      handle,
    });
    const [best] = this.#replicaHolders(candidates, size);
    if (best !== undefined) return this.#accessTo(best);
    throw noCapacity(size, candidates[0], false);
  }

  /**
   * Returns the nodes that have room for a replica, best first. A sole controller comes last,
   * because a failover needs a controller, and so cannot happen when its machine fails.
   */
  #replicaHolders(found: readonly Found[], size: number): readonly Found[] {
    const controllerId = this.#deps.soleController();
    const rank = ({ node }: Found) => Number(node.id === controllerId);
    return found.filter((each) => freeCapacity(each) >= size).toSorted((a, b) => rank(a) - rank(b));
  }

  /**
   * Selects the primary of a new replicated region, which later requests its backup. Adds a warning
   * if one of the two will be on a sole controller.
   */
  async #placeReplicated(
    size: number,
    only: readonly NodeStatus[] | null,
    holder: TicketHolder,
  ): Promise<MemoryAccessView> {
    const found = await this.#byFreeCapacity(mostFree(this.#nodes(), freeBytes), holder);
    const holders = this.#replicaHolders(found, size);
    const primary =
      (only === null ? holders[0] : undefined) ??
      (await this.find(null, size, only, holder, { isGpu: false }));
    const backup = holders.find(({ node }) => node.id !== primary.node.id);
    const controllerId = this.#deps.soleController();
    const controller = [primary, backup].find((each) => each?.node.id === controllerId);
    return {
      ...this.#accessTo(primary),
      ...(controller && { warning: controllerWarning(controller.node) }),
    };
  }

  /** Applies a node's claim to a replicated region and returns the resulting record. */
  async claim({ handle, ...fields }: DataOf<'replica_claim_request'>, nodeId: string) {
    const { replicas } = this.#deps;
    const isNew = replicas.get(handle) === null && fields.kind === 'join' && fields.epoch === 0;
    const { kind, epoch, backup = '', owner = '' } = fields;
    if (isNew) this.#checkNew(handle, owner, nodeId);
    const claim: ReplicaClaim = kind === 'join' ? { kind, epoch, backup, owner } : { kind, epoch };
    return { record: await replicas.claim(handle, nodeId, claim) };
  }

  /** Throws PERMISSION_DENIED unless this owner could have allocated the region on this node. */
  #checkNew(handle: string, owner: string, nodeId: string): void {
    if (this.#allocatorOf(handle) !== nodeId) throw notPrimary();
    if (this.#admitted.has(`${nodeId}\n${owner}`)) return;
    throw new MusterError(
      'PERMISSION_DENIED',
      "the owner has not been granted access to this node's memory",
    );
  }

  /** Returns the id of the node that allocated the region, according to the handle's prefix. */
  #allocatorOf(handle: string): string | undefined {
    return this.#nodes().find(({ id }) => id.startsWith(handle.slice(0, 4)))?.id;
  }

  /** Returns the online nodes that can hold new regions. */
  #nodes(allowUntrusted = false): readonly NodeStatus[] {
    return addressableNodes(this.#deps.nodeDirectory.list()).filter(
      ({ state, isUntrusted, isOutbound }) =>
        state === 'online' && !isOutbound && (allowUntrusted || !isUntrusted),
    );
  }

  #accessTo({ node, host, access }: Found): MemoryAccessView {
    const { port, ticket, certificate_sha256: pin } = access;
    return {
      node: node.name,
      node_id: node.id,
      host,
      port,
      ticket,
      ca_pem: this.#deps.caPem(),
      // A memory process outlasts upgrades, and the pin spares it from reading a later form of certificate.
      ...(pin !== undefined && { certificate_sha256: pin }),
    };
  }

  /**
   * Finds the node for a region and obtains a ticket from it.
   * @param handle A handle or its prefix. Null to place a new region of `size` bytes.
   * @param only The nodes to consider, or null for all.
   * @param holder The account that will access the region.
   */
  async find(
    handle: string | null,
    size: number,
    only: readonly NodeStatus[] | null,
    holder: TicketHolder,
    { isGpu, allowUntrusted = false, gpuTest }: FindOptions,
  ): Promise<Found> {
    if (handle !== null && this.#deps.replicas.get(handle) !== null)
      return await this.#findPrimary(handle, holder);
    const ids = only && new Set(only.map(({ id }) => id));
    const isCandidate = ({ id }: NodeStatus) => ids?.has(id) !== false;
    const query = { ...holder, ...(isGpu && { is_gpu: true }) };
    if (handle !== null) {
      const named = addressableNodes(this.#deps.nodeDirectory.list()).filter(isCandidate);
      const home = named.find(({ id }) => id.startsWith(handle.slice(0, 4)));
      if (home) return await this.#findAt(home, query);
      const former = this.#deps.records().find(({ id }) => id.startsWith(handle.slice(0, 4)));
      throw former?.state === 'removed' ? nodeRemoved(former) : regionNotFound();
    }
    if (only?.[0] && only.every((node) => node.isOutbound))
      throw outboundOnlyError(only[0].name, 'hold remote memory');
    if (only?.[0] && !allowUntrusted && only.every((node) => node.isUntrusted))
      throw untrustedNode(only[0]);
    const nodes = this.#nodes(allowUntrusted).filter(isCandidate);
    const [best] = await this.#byFreeCapacity(
      mostFree(nodes, isGpu ? (node) => freeGpuBytes(node, gpuTest) : freeBytes),
      query,
      isGpu ? gpuTest : undefined,
    );
    // Compare the size with the total that the node lends, not with what is free now. The node
    // itself checks its free memory when the client allocates.
    if (best !== undefined && best.access.lent_bytes >= size) return best;
    throw noCapacity(size, best, isGpu, only !== null);
  }

  async #findAt(node: NodeStatus, query: DataOf<'memory_access_request'>): Promise<Found> {
    if (node.isOutbound) throw outboundOnlyError(node.name, 'serve remote memory');
    // The node may still have the region: in its memory server, or on disk if it is persistent.
    if (node.state !== 'online' || node.address === null) throw nodeUnresponsive(node);
    try {
      const access = await this.#deps.links.request(node.id, 'memory_access_request', query);
      return { node, host: node.address, access };
    } catch (error) {
      // Report an unresponsive node as UNAVAILABLE, because it may still have the region. For GPU
      // memory, report NOT_FOUND, because UNAVAILABLE can also mean that the node lends no GPU
      // memory.
      const isUnresponsive = toMusterError(error).code === 'UNAVAILABLE' && query.is_gpu !== true;
      throw isUnresponsive ? error : regionNotFound();
    }
  }

  /** Finds the primary of a replicated region. Waits for a failover if necessary. */
  async #findPrimary(handle: string, holder: TicketHolder): Promise<Found> {
    const found = await this.#primaryOf(handle, holder);
    if (found !== null) return found;
    // All callers that wait for the same region share one polling loop.
    const failover =
      this.#failovers.get(handle) ??
      this.#waitForPrimary(handle).finally(() => this.#failovers.delete(handle));
    this.#failovers.set(handle, failover);
    await failover;
    const late = await this.#primaryOf(handle, holder);
    if (late !== null) return late;
    throw regionLost(this.#holdersOf(handle), false);
  }

  async #waitForPrimary(handle: string): Promise<void> {
    const { clock } = this.#deps;
    const endMs = clock.now() + failoverTimeoutMs;
    while ((await this.#primaryOf(handle, nobody)) === null) {
      if (clock.now() >= endMs) throw regionLost(this.#holdersOf(handle), false);
      await new Promise<void>((resolve) => void clock.after(failoverPollMs, resolve));
    }
  }

  /**
   * Returns null if no primary is serving the region. Rejects with NOT_FOUND if the region was freed, and
   * with DATA_LOSS if it is lost.
   */
  async #primaryOf(handle: string, holder: TicketHolder): Promise<Found | null> {
    const { replicas } = this.#deps;
    const record = replicas.get(handle);
    if (record === null) throw regionNotFound();
    const nodes = this.#holdersOf(handle);
    const responses = await Promise.all(
      nodes.map((node) => this.#queryWithTimeout(node, holder, handle)),
    );
    const primary = responses.find(
      (each) => each?.node.id === record.primary && each.access.holding === 'primary',
    );
    if (primary) return primary;
    const isSame = replicas.get(handle) === record;
    const isNowhere = responses.every((each) => each?.access.holding === 'none');
    if (isSame && isNowhere) throw regionLost(nodes, true);
    return null;
  }

  #holdersOf(handle: string): readonly NodeStatus[] {
    const { primary, backup } = this.#deps.replicas.get(handle) ?? {};
    return this.#deps.nodeDirectory.list().filter(({ id }) => id === primary || id === backup);
  }

  async #queryWithTimeout(
    node: NodeStatus,
    holder: TicketHolder,
    handle: string,
  ): Promise<Found | null> {
    if (node.state !== 'online' || node.isUntrusted) return null;
    const { promise, resolve } = Promise.withResolvers<null>();
    const cancel = this.#deps.clock.after(nodeTimeoutMs, () => resolve(null));
    return await Promise.race([this.#query(node, { ...holder, handle }), promise]).finally(cancel);
  }

  /**
   * Queries the nodes and returns those that respond, sorted by free capacity in descending order.
   */
  async #byFreeCapacity(
    nodes: readonly NodeStatus[],
    query: DataOf<'memory_access_request'>,
    gpuTest?: FindOptions['gpuTest'],
  ): Promise<readonly Found[]> {
    const responses = await Promise.all(
      nodes.map((node) => {
        const buses = gpuTest && node.gpus.filter(gpuTest).flatMap(({ bus }) => bus ?? []);
        return this.#query(node, { ...query, ...(buses && { gpu_buses: buses }) });
      }),
    );
    return responses
      .filter((each) => each !== null)
      .toSorted((a, b) => freeCapacity(b) - freeCapacity(a));
  }

  async #query(node: NodeStatus, query: DataOf<'memory_access_request'>): Promise<Found | null> {
    try {
      const access = await this.#deps.links.request(node.id, 'memory_access_request', query);
      return node.address === null ? null : { node, host: node.address, access };
    } catch {
      // Skip a node that lends no memory or is unreachable.
      return null;
    }
  }

  #onlineByName(): readonly NodeStatus[] {
    return this.#deps.nodeDirectory
      .list()
      .filter(({ state }) => state === 'online')
      .toSorted((a, b) => compareNames(a.name, b.name));
  }

  /** Requests the regions in the main memory and the GPU memory that a node lends. Never rejects. */
  async #memoriesOf(
    { id, name, gpus }: NodeStatus,
    caller: AuthenticatedCaller,
  ): Promise<NodeMemoryView[]> {
    const responses = (gpus.some(isNvidia) ? [false, true] : [false]).map(async (isGpu) => {
      try {
        const filter = isGpu ? { is_gpu: true } : {};
        const { regions, ...use } = await this.#deps.links.request(
          id,
          'region_list_request',
          filter,
        );
        const visible = regions.map((region) => ({
          ...region,
          handle: this.#deps.access.may(caller, 'region.readHandle', region) ? region.handle : null,
        }));
        return [{ node: name, is_gpu: isGpu, ...use, regions: visible }];
      } catch {
        // An error from one node must not hide the other nodes.
        return [];
      }
    });
    return (await Promise.all(responses)).flat().filter((each) => each.lent_bytes > 0);
  }

  operations(): Operations<typeof endpoints, Call> {
    return {
      list: async (_input, { caller }) => {
        const responses = this.#onlineByName().map((node) => this.#memoriesOf(node, caller));
        return (await Promise.all(responses)).flat();
      },
      search: async (input, { caller }) => {
        const text = input.node?.toLowerCase() ?? '';
        const matching = this.#onlineByName().filter(
          ({ name, roles, isOutbound }) =>
            roles.includes('memory') && !isOutbound && name.toLowerCase().includes(text),
        );
        const { items, total } = pageOf(matching, input);
        const responses = items.map(async (node) => ({
          node: node.name,
          memories: await this.#memoriesOf(node, caller),
        }));
        return { items: await Promise.all(responses), total };
      },
      nodes: async () => {
        const reports = await memoryReports(this.#deps, { includesGpus: false });
        return reports.map(({ node, port, lent_bytes: lent, used_bytes: used }) => ({
          node: node.name,
          node_id: node.id,
          host: node.address ?? '',
          port,
          trusted: !node.isUntrusted,
          lent_bytes: lent,
          free_bytes: Math.max(0, lent - used),
          cpus: node.capacity.milliCpus / 1000,
          gpus: node.gpuCount,
          last_seen_at: isoTime(node.lastSeenAt ?? 0),
        }));
      },
      open: async (input, { caller }) => {
        const { handle, size_bytes: size = 0, node: selector, gpu = false } = input;
        if (input.gpu_id !== undefined && !gpu)
          throw new MusterError('INVALID_ARGUMENT', 'gpu_id requires gpu to be true');
        const region = handle?.toLowerCase() ?? null;
        const only = this.#matching(selector);
        const actor = this.#deps.identities.memoryNameOf(caller.principal.actor);
        const holder = {
          principal: actor,
          ...(caller.principal.kind === 'key' && { key_id: caller.principal.keyId }),
          ...(caller.principal.kind === 'session' && { key_id: caller.principal.sessionId }),
        };
        const isGpu = handle === undefined ? gpu : isOnGpu(handle);
        const gpuTest = gpuTestOf(selector, input.gpu_id);
        const options = { isGpu, allowUntrusted: input.allow_untrusted, gpuTest };
        const access =
          region === null && input.replicas === 2 && !isGpu
            ? await this.#placeReplicated(size, only, holder)
            : this.#accessTo(await this.find(region, size, only, holder, options));
        this.#admit(actor, access.node_id);
        return access;
      },
    };
  }
}

/**
 * Returns the nodes that may hold regions. A region's handle identifies its node by the first four
 * digits of the node id, and a node can choose its own id. If several ids start with the same
 * digits, only the node that joined first may hold regions, even while it is offline.
 */
export function addressableNodes<Node extends Pick<NodeStatus, 'id' | 'joinedAt'>>(
  nodes: readonly Node[],
): readonly Node[] {
  const named = new Map<string, Node>();
  for (const node of nodes) {
    const digits = node.id.slice(0, 4);
    const other = named.get(digits);
    if (other === undefined || node.joinedAt < other.joinedAt) named.set(digits, node);
  }
  return [...named.values()];
}

function freeBytes({ capacity, metrics }: NodeStatus): number {
  return capacity.memoryBytes * (1 - (metrics.memory_usage ?? 0) / 100);
}

/** Returns the most free memory on any NVIDIA GPU of the node, or -1 if it has none. */
function freeGpuBytes({ gpus }: NodeStatus, gpuTest: FindOptions['gpuTest']): number {
  const usable = gpus.filter((gpu) => isNvidia(gpu) && gpuTest?.(gpu) !== false);
  return Math.max(-1, ...usable.map((gpu) => gpu.memory_free_bytes ?? 0));
}

/** Combines the GPU terms of a selector with a GPU id. Returns undefined if any GPU may be used. */
function gpuTestOf(selector: string | undefined, id: number | undefined): FindOptions['gpuTest'] {
  const matches = selector === undefined ? null : parseNodeSelector(selector).gpu;
  if (matches === null && id === undefined) return undefined;
  return (gpu) =>
    (id ?? gpu.id) === gpu.id &&
    matches?.({ ...gpu, memoryBytes: gpu.memory_total_bytes ?? 0 }) !== false;
}

function isNvidia({ vendor, state = 'ok' }: NodeGpu): boolean {
  return vendor === 'nvidia' && state === 'ok';
}

function mostFree(
  nodes: readonly NodeStatus[],
  of: (node: NodeStatus) => number,
): readonly NodeStatus[] {
  return nodes
    .filter((node) => of(node) >= 0)
    .toSorted((a, b) => of(b) - of(a))
    .slice(0, candidatesMax);
}

function isOnGpu(handle = ''): boolean {
  return (parseHandle(handle)?.key ?? 0) >= gpuKeyMin;
}

function freeCapacity({ access }: Found): number {
  return access.lent_bytes - access.used_bytes;
}

/**
 * Returns the error for a replicated region that no node is serving.
 * @param isConfirmed Whether the primary and the backup both reported that they no longer hold the
 *   region.
 */
function regionLost(nodes: readonly NodeStatus[], isConfirmed: boolean): MusterError {
  const names = nodes.map(({ name }) => name).join(' and ') || 'its former nodes';
  if (isConfirmed) {
    return new MusterError('DATA_LOSS', 'the region is lost', {
      details: `the region was held by ${names}, which failed before another node had a complete copy`,
      suggestion: 'allocate a new region: muster mem alloc',
    });
  }
  return new MusterError('UNAVAILABLE', 'the region is unavailable until its nodes come back', {
    details: `the region was held by ${names}, and no primary is serving it now`,
    suggestion:
      'after a network partition the region returns with its nodes; check: muster nodes list',
  });
}

function nodeRemoved({ name }: NodeRecord): MusterError {
  return new MusterError('DATA_LOSS', 'the region is lost, unless it was freed earlier', {
    details: `its node ${name} was removed from the cluster`,
    suggestion: 'allocate a new region: muster mem alloc',
  });
}

function controllerWarning({ name }: NodeStatus): string {
  return (
    `one replica is on ${name}, the only active controller, so the region is unavailable while that machine is down. ` +
    'To avoid this, use two other nodes, or add controllers: muster controllers add'
  );
}

function untrustedNode({ name }: NodeStatus): MusterError {
  return new MusterError('PERMISSION_DENIED', `node ${name} is untrusted`, {
    details: 'an untrusted node holds only regions that allow it and are not replicated',
    suggestion:
      'allocate with --allow-untrusted (allow_untrusted in the API), or choose another node',
  });
}

function notPrimary(): MusterError {
  return new MusterError('PERMISSION_DENIED', 'this node is not the primary of the region');
}

function digitsOf(node: number): string {
  return node.toString(16).padStart(4, '0');
}

function regionNotFound(): MusterError {
  return new MusterError('NOT_FOUND', 'region not found', {
    details: 'no node has a region with this handle',
    suggestion: 'list regions: muster mem list',
  });
}

function nodeUnresponsive({ name, state }: NodeStatus): MusterError {
  return new MusterError('UNAVAILABLE', "the region's node is not responding", {
    details: `node ${name} is ${state}; the region may be available again when the node returns`,
    suggestion: 'retry shortly, or check: muster nodes list',
  });
}

function noCapacity(
  size: number,
  best: Found | undefined,
  isGpu: boolean,
  isSelected = false,
): MusterError {
  const most = best && `${best.node.name} lends ${formatSize(best.access.lent_bytes)} in total`;
  const [what, setting] = isGpu ? ['GPU memory', 'memory.lend_gpu'] : ['memory', 'memory.lend'];
  const nodes = isSelected ? 'selected node that is online' : 'online node';
  const note = isGpu && isSelected ? '; a node lends the memory of one GPU at a time' : '';
  return new MusterError('RESOURCE_EXHAUSTED', `no node lends ${formatSize(size)} of ${what}`, {
    details:
      most ??
      `no ${nodes} lends ${what}, apart from any untrusted nodes (see --allow-untrusted)${note}`,
    suggestion: `free regions (see muster mem list), or raise ${setting} in a node's muster.toml`,
  });
}
