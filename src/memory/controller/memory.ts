import type { Call } from '../../accounts/controller/audit.ts';
import { type Identities, roleOfAnyOwner } from '../../accounts/controller/identities.ts';
import { hasRole, scopesAllow } from '../../accounts/model/roles.ts';
import type { NodeRecord } from '../../cluster/identity/model/node-record.ts';
import { findNode } from '../../cluster/nodes/controller.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { formatSize } from '../../lib/size.ts';
import type { KnownCaller } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { AnswerTo } from '../../platform/link/api.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { DispatcherView, Queue } from '../../tasks/controller/queue.ts';
import type { NodeStatus } from '../../tasks/model/scheduler/fleet-node.ts';
import type { memory as endpoints, MemoryAccessView } from '../api.ts';
import { gpuKeyMin, parseHandle } from '../model/frames.ts';
import { type ReplicaClaim, replicaMark } from '../model/replica-record.ts';
import type { ReplicaRecords } from './replica-records.ts';

/** Another machine takes over in a few seconds, unless that one is gone, too. */
const takeOverMs = 15_000;
const lookMs = 300;
/** For a machine that may be gone. */
const answerMs = 2000;
/** So many nodes with most free memory are asked, when one is looked for. */
const askedMax = 8;

interface MemoryDeps {
  readonly tasks: Pick<DispatcherView, 'task'>;
  readonly queue: Pick<Queue, 'nodes'>;
  readonly links: Pick<Links, 'request'>;
  readonly identities: Pick<Identities, 'ofKey' | 'roleOfOwner'>;
  readonly replicas: ReplicaRecords;
  readonly clock: Clock;
  record(nodeId: string): NodeRecord | undefined;
  members(): readonly NodeRecord[];
  caPem(): string;
}

interface Found {
  readonly node: NodeStatus;
  readonly host: string;
  readonly way: AnswerTo<'memory_access_request'>;
}

/** Leads programs to the memory that nodes lend. What they do there, no controller hears of. */
export class Memory {
  readonly #deps: MemoryDeps;
  /** Regions whose machine does not answer, until one does. */
  readonly #coming = new Map<string, Promise<void>>();
  /** Who has come to the memory of which node: no node has regions copied for anybody else. */
  readonly #guests = new Set<string>();

  constructor(deps: MemoryDeps) {
    this.#deps = deps;
  }

  /** Who shows this key, or which node that is, as owners are called; with a name, whether they may still. */
  callerOf(
    { key, node_id: nodeId, name }: DataOf<'auth_request'>,
    at: string,
  ): AnswerTo<'auth_request'> {
    const { identities, members } = this.#deps;
    const primary = name?.startsWith(replicaMark) ? name.slice(replicaMark.length) : '';
    if (name !== undefined && this.#deps.record(primary)?.state === 'active') return { name };
    if (name !== undefined && hasRole(roleOfAnyOwner(name, identities, members()), 'submitter'))
      return { name };
    const identity = key === undefined ? undefined : identities.ofKey(key);
    const isFor = identity?.scopes === undefined || scopesAllow(identity.scopes, 'memory');
    if (identity && isFor && hasRole(identity.role, 'submitter')) {
      const owner = `key:${identity.name}`;
      this.#letIn(owner, at);
      return { name: owner };
    }
    const node = nodeId === undefined ? undefined : this.#deps.record(nodeId);
    const isMember = node?.state === 'active' && node.localRole !== 'none';
    if (isMember && hasRole(node.localRole, 'submitter')) return { name: `node:${node.name}` };
    throw new MusterError('PERMISSION_DENIED', 'who asks may not use memory of the cluster', {
      suggestion: 'an admin makes a key for it: muster keys create --role submitter --name NAME',
    });
  }

  #letIn(owner: string, nodeId: string): void {
    const guest = `${nodeId}\n${owner}`;
    this.#guests.delete(guest);
    this.#guests.add(guest);
    const [oldest] = this.#guests;
    if (this.#guests.size > limits.memoryGuestsMax && oldest !== undefined)
      this.#guests.delete(oldest);
  }

  /** Where to go with a handle, or for so much memory. */
  async placeFor({
    node,
    size_bytes: size,
    handle,
    is_gpu: isGpu = false,
  }: DataOf<'memory_route_request'>) {
    const region = handle ?? (node === 0 ? null : digitsOf(node));
    const { host, way } = await this.find(region, size, null, '', isGpu);
    return { address: `${host.includes(':') ? `[${host}]` : host}:${way.port}` };
  }

  /**
   * For an attempt, in the name of its owner: to a region that its task names, or to room for what it leaves.
   * The node gets no more than that: its ticket is for one region, or for new ones.
   */
  async accessFor(
    { task_id: taskId, attempt, handle, size_bytes: size }: DataOf<'region_access_request'>,
    nodeId: string,
  ): Promise<MemoryAccessView> {
    const task = this.#deps.tasks.task(taskId);
    const { memory_inputs: inputs = {}, memory_outputs: outputs } = task?.spec ?? {};
    const isNamed =
      handle === undefined ? outputs !== undefined : Object.values(inputs).includes(handle);
    if (task?.nodeId !== nodeId || task.attempt !== attempt || !isNamed)
      throw new MusterError('PERMISSION_DENIED', 'this node does not run that attempt');
    const principal = `${task.owner}\n${handle ?? ''}`;
    return this.#accessTo(await this.find(handle ?? null, size, null, principal, isOnGpu(handle)));
  }

  /** For the machine that answers for a region, or is to: to another one that can have it, too. */
  async backupFor(
    { handle, size_bytes: size, owner: named }: DataOf<'replica_placement_request'>,
    nodeId: string,
  ): Promise<MemoryAccessView> {
    const record = this.#deps.replicas.get(handle);
    if (record === null) this.#checkNew(handle, named, nodeId);
    else if (record.primary !== nodeId) throw notItsOwn();
    const { epoch, owner } = record ?? { epoch: 0, owner: named };
    const others = this.#nodes().filter(({ id }) => id !== nodeId);
    const principal = `${replicaMark}${nodeId}\n${handle}\n${epoch}\n${owner}`;
    const found = await this.#roomiest(mostFree(others, freeBytes), { principal, handle });
    const best = found.find(({ way }) => way.holding !== undefined);
    if (best !== undefined && roomAt(best) >= size) return this.#accessTo(best);
    throw noRoom(size, best, false);
  }

  /** Who may answer for a region that is on two machines. */
  async claim({ handle, ...asked }: DataOf<'replica_claim_request'>, nodeId: string) {
    const { replicas } = this.#deps;
    const isNew = replicas.get(handle) === null && asked.kind === 'join' && asked.epoch === 0;
    const { kind, epoch, backup = '', owner = '' } = asked;
    if (isNew) this.#checkNew(handle, owner, nodeId);
    const claim: ReplicaClaim = kind === 'join' ? { kind, epoch, backup, owner } : { kind, epoch };
    return { record: await replicas.claim(handle, nodeId, claim) };
  }

  /** Could this owner have allocated such a region there? */
  #checkNew(handle: string, owner: string, nodeId: string): void {
    if (this.#firstOf(handle) !== nodeId) throw notItsOwn();
    if (this.#guests.has(`${nodeId}\n${owner}`)) return;
    throw new MusterError(
      'PERMISSION_DENIED',
      'this owner has not come to the memory of that node',
    );
  }

  /** The node that regions with such handles were allocated at. */
  #firstOf(handle: string): string | undefined {
    return this.#nodes().find(({ id }) => id.startsWith(handle.slice(0, 4)))?.id;
  }

  /** Those that can have regions. */
  #nodes(): readonly NodeStatus[] {
    return namedByHandles(this.#deps.queue.nodes()).filter(({ state }) => state === 'online');
  }

  #accessTo({ node, host, way: { port, ticket } }: Found): MemoryAccessView {
    return {
      node: node.name,
      node_id: node.id,
      host,
      port,
      ticket,
      ca_pem: this.#deps.caPem(),
    };
  }

  /**
   * @param handle of a region, or how it begins; null: a new region of this size
   * @param principal the account that will access the region
   */
  async find(
    handle: string | null,
    size: number,
    only: NodeStatus | null,
    principal: string,
    isGpu: boolean,
  ): Promise<Found> {
    if (handle !== null && this.#deps.replicas.get(handle) !== null)
      return await this.#findPrimary(handle, principal);
    const isMeant = ({ id }: NodeStatus) => only === null || only.id === id;
    const wanted = { principal, ...(isGpu && { is_gpu: true }) };
    if (handle !== null) {
      const named = namedByHandles(this.#deps.queue.nodes()).filter(isMeant);
      const home = named.find(({ id }) => id.startsWith(handle.slice(0, 4)));
      return await this.#findAt(home, wanted);
    }
    const nodes = this.#nodes().filter(isMeant);
    const [best] = await this.#roomiest(mostFree(nodes, isGpu ? freeGpuBytes : freeBytes), wanted);
    // What is free there now, the node knows better.
    if (best !== undefined && best.way.lent_bytes >= size) return best;
    throw noRoom(size, best, isGpu);
  }

  async #findAt(
    node: NodeStatus | undefined,
    wanted: DataOf<'memory_access_request'>,
  ): Promise<Found> {
    if (node?.state === 'suspect') throw awayJustNow(node);
    if (node?.state !== 'online' || node.address === null) throw noSuchRegion();
    try {
      const way = await this.#deps.links.request(node.id, 'memory_access_request', wanted);
      return { node, host: node.address, way };
    } catch (error) {
      // Who is silent may have it all the same. Of a GPU this also says that none of it is lent.
      const isSilent = toMusterError(error).code === 'UNAVAILABLE' && wanted.is_gpu !== true;
      throw isSilent ? error : noSuchRegion();
    }
  }

  /** Where a region is that is on two machines. When one of them ends, that takes some seconds. */
  async #findPrimary(handle: string, principal: string): Promise<Found> {
    const found = await this.#primaryOf(handle, principal);
    if (found !== null) return found;
    // However many wait for it, it is looked for once.
    const coming =
      this.#coming.get(handle) ??
      this.#untilPrimary(handle).finally(() => this.#coming.delete(handle));
    this.#coming.set(handle, coming);
    await coming;
    const late = await this.#primaryOf(handle, principal);
    if (late !== null) return late;
    throw lost(this.#holdersOf(handle), false);
  }

  async #untilPrimary(handle: string): Promise<void> {
    const { clock } = this.#deps;
    const endMs = clock.now() + takeOverMs;
    while ((await this.#primaryOf(handle, '')) === null) {
      if (clock.now() >= endMs) throw lost(this.#holdersOf(handle), false);
      await new Promise<void>((resolve) => void clock.after(lookMs, resolve));
    }
  }

  /** Null: it does not answer now. Rejects with NOT_FOUND: the region is gone. */
  async #primaryOf(handle: string, principal: string): Promise<Found | null> {
    const { replicas } = this.#deps;
    const record = replicas.get(handle);
    if (record === null) throw noSuchRegion();
    const nodes = this.#holdersOf(handle);
    const asked = await Promise.all(nodes.map((node) => this.#askSoon(node, principal, handle)));
    const primary = asked.find(
      (each) => each?.node.id === record.primary && each.way.holding === 'primary',
    );
    if (primary) return primary;
    const isSame = replicas.get(handle) === record;
    const isNowhere = asked.every((each) => each?.way.holding === 'none');
    if (isSame && isNowhere) throw lost(nodes, true);
    return null;
  }

  #holdersOf(handle: string): readonly NodeStatus[] {
    const { primary, backup } = this.#deps.replicas.get(handle) ?? {};
    return this.#deps.queue.nodes().filter(({ id }) => id === primary || id === backup);
  }

  async #askSoon(node: NodeStatus, principal: string, handle: string): Promise<Found | null> {
    if (node.state !== 'online') return null;
    const { promise, resolve } = Promise.withResolvers<null>();
    const cancel = this.#deps.clock.after(answerMs, () => resolve(null));
    return await Promise.race([this.#ask(node, { principal, handle }), promise]).finally(cancel);
  }

  /** Those of them that answer, the one with most room first. */
  async #roomiest(
    nodes: readonly NodeStatus[],
    wanted: DataOf<'memory_access_request'>,
  ): Promise<readonly Found[]> {
    const asked = await Promise.all(nodes.map((node) => this.#ask(node, wanted)));
    return asked.filter((each) => each !== null).toSorted((a, b) => roomAt(b) - roomAt(a));
  }

  async #ask(node: NodeStatus, wanted: DataOf<'memory_access_request'>): Promise<Found | null> {
    try {
      const way = await this.#deps.links.request(node.id, 'memory_access_request', wanted);
      return node.address === null ? null : { node, host: node.address, way };
    } catch {
      // It lends none, or is not there: others may.
      return null;
    }
  }

  operations(): Operations<typeof endpoints, Call> {
    const { queue, links } = this.#deps;
    return {
      list: async (_input, { caller }) => {
        const nodes = queue
          .nodes()
          .filter(({ state }) => state === 'online')
          .toSorted((a, b) => compareNames(a.name, b.name));
        const memories = nodes.flatMap(({ id, name, gpus }) =>
          [false, ...(gpus.some(isNvidia) ? [true] : [])].map((isGpu) => ({ id, name, isGpu })),
        );
        const asked = memories.map(async ({ id, name, isGpu }) => {
          try {
            const about = isGpu ? { is_gpu: true } : {};
            const { regions, ...use } = await links.request(id, 'region_list_request', about);
            const shown = regions.map((region) => {
              const isShown = maySee(caller, region.owner);
              const usual = {
                is_persistent: false,
                replicas: 1,
                replicas_in_sync: 1,
                is_backup: false,
              };
              return { ...usual, ...region, handle: isShown ? region.handle : null };
            });
            return [{ node: name, is_gpu: isGpu, ...use, regions: shown }];
          } catch {
            // Whatever one machine says instead, the others are shown.
            return [];
          }
        });
        return (await Promise.all(asked)).flat().filter((each) => each.lent_bytes > 0);
      },
      open: async ({ handle, size_bytes: size = 0, node: name, gpu = false }, { caller }) => {
        const region = handle?.toLowerCase() ?? null;
        const only = name === undefined ? null : findNode(queue, name);
        const { actor } = caller.principal;
        const isGpu = handle === undefined ? gpu : isOnGpu(handle);
        const found = await this.find(region, size, only, actor, isGpu);
        this.#letIn(actor, found.node.id);
        return this.#accessTo(found);
      },
    };
  }
}

/**
 * A handle names its node by the first digits of the id, and who makes an id can choose these. Of several
 * nodes with the same ones the first to join is meant, also while it is away, and no other has regions.
 */
export function namedByHandles<Node extends Pick<NodeStatus, 'id' | 'joinedAt'>>(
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

function maySee({ principal }: KnownCaller, owner: string | null): boolean {
  return principal.actor === owner || hasRole(principal.role, 'operator');
}

function freeBytes({ capacity, metrics }: NodeStatus): number {
  return capacity.memoryBytes * (1 - (metrics.memory_usage ?? 0) / 100);
}

/** Of the card that has most; below 0: it has none. */
function freeGpuBytes({ gpus }: NodeStatus): number {
  return Math.max(-1, ...gpus.filter(isNvidia).map((gpu) => gpu.memory_free_bytes ?? 0));
}

function isNvidia({ vendor, state = 'ok' }: NodeStatus['gpus'][number]): boolean {
  return vendor === 'nvidia' && state === 'ok';
}

function mostFree(
  nodes: readonly NodeStatus[],
  of: (node: NodeStatus) => number,
): readonly NodeStatus[] {
  return nodes
    .filter((node) => of(node) >= 0)
    .toSorted((a, b) => of(b) - of(a))
    .slice(0, askedMax);
}

function isOnGpu(handle = ''): boolean {
  return (parseHandle(handle)?.key ?? 0) >= gpuKeyMin;
}

function roomAt({ way }: Found): number {
  return way.lent_bytes - way.used_bytes;
}

/** @param isSure both machines are there, and have it no more */
function lost(nodes: readonly NodeStatus[], isSure: boolean): MusterError {
  const names = nodes.map(({ name }) => name).join(' and ') || 'the machines that had it';
  if (isSure) {
    return new MusterError('NOT_FOUND', 'this region is lost', {
      details: `${names} had it, and ended before another machine had all of it`,
      suggestion: 'allocate a new one: muster mem alloc',
    });
  }
  return new MusterError('UNAVAILABLE', 'this region is lost, unless its machines come back', {
    details: `${names} had it, and nobody answers for it now`,
    suggestion: 'if they were only cut off, it is there again with them: muster nodes list',
  });
}

function notItsOwn(): MusterError {
  return new MusterError('PERMISSION_DENIED', 'another machine answers for this region');
}

function digitsOf(node: number): string {
  return node.toString(16).padStart(4, '0');
}

function noSuchRegion(): MusterError {
  return new MusterError('NOT_FOUND', 'there is no such region', {
    details: 'no node that is online has a region with this handle',
    suggestion: 'see: muster mem list',
  });
}

function awayJustNow({ name }: NodeStatus): MusterError {
  return new MusterError('UNAVAILABLE', 'the machine of this region does not answer', {
    details: `${name} was there a moment ago`,
    suggestion: 'try again soon, or see: muster nodes list',
  });
}

function noRoom(size: number, best: Found | undefined, isGpu: boolean): MusterError {
  const most = best && `${best.node.name} lends ${formatSize(best.way.lent_bytes)} in all`;
  const [what, setting] = isGpu
    ? ['memory of a GPU', 'memory.lend_gpu']
    : ['memory', 'memory.lend'];
  return new MusterError('RESOURCE_EXHAUSTED', `no node lends ${formatSize(size)} of ${what}`, {
    details: most ?? `no node that is online lends ${what} to programs`,
    suggestion: `free some (muster mem list), or have owners lend more: ${setting} in muster.toml`,
  });
}
