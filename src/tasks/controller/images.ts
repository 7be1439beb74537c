import { hasRole } from '../../accounts/model/roles.ts';
import type { NodeRecord } from '../../cluster/identity/model/node-record.ts';
import { parseImageName } from '../../drivers/images/model/reference.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type Caller, requireNode } from '../../platform/http/api/caller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { TaskRecord } from '../model/records.ts';
import type { NodeStatus } from '../model/scheduler/fleet-node.ts';
import { inputOfImage } from '../model/spec.ts';
import type { Logs } from './logs/logs.ts';
import type { DispatcherView, Queue } from './queue.ts';
import type { TaskOperations } from './tasks.ts';

/** Who sends less than a MiB in a minute is given up: others may have the image, too. */
const lookMs = 60_000;
const lookBytes = 1 << 20;
/** Once one has it, the others are waited for so long: a machine that stands still does not answer. */
const othersMs = 1000;

interface ImagesDeps {
  readonly queue: Pick<Queue, 'nodes'> & { readonly dispatcher: Pick<DispatcherView, 'node'> };
  readonly links: Pick<Links, 'request'>;
  readonly logs: Pick<Logs, 'receive'>;
  readonly tasks: Pick<TaskOperations, 'find'>;
  readonly clock: Clock;
  /** Of the machine of this controller. */
  node(): { readonly id: string };
  record(nodeId: string): NodeRecord | undefined;
}

interface Held {
  readonly node: NodeStatus;
  readonly digest: string;
  readonly sizeBytes: number;
}

/** An image that is about to be sent. */
export interface ImageOnItsWay extends Held {
  /** Hands over all of it, once its sender has time for that. Rejects when it breaks off. */
  send(take: (piece: Uint8Array) => Promise<void>, signal: AbortSignal): Promise<void>;
}

/** Images that machines of the cluster have from each other, since no registry gives them. */
export class Images {
  readonly #deps: ImagesDeps;
  /** Who sends how many now, and who waits for that to end. */
  readonly #senders = new Map<string, { count: number; readonly waiting: (() => void)[] }>();

  constructor(deps: ImagesDeps) {
    this.#deps = deps;
  }

  /** For the node that runs this attempt now, and for nothing but what its task runs. */
  async open(caller: Caller, taskId: string, attempt: number): Promise<ImageOnItsWay> {
    const nodeId = requireNode(caller);
    const task = await this.#deps.tasks.find(taskId);
    const { image: name, inputs = [] } = task.spec;
    const isFile = name !== undefined && inputs.some(({ path }) => path === inputOfImage(name));
    if (task.nodeId !== nodeId || task.attempt !== attempt || name === undefined || isFile) {
      throw new MusterError('PERMISSION_DENIED', 'this node runs no such image now');
    }
    const held = await this.#find(task, name, nodeId);
    return { ...held, send: (take, signal) => this.#send(held.node.id, name, take, signal) };
  }

  /** Whoever may run tasks may run what the others have: so only who lends its machine is asked. */
  async #find(task: TaskRecord, name: string, nodeId: string): Promise<Held> {
    const { queue, links, clock } = this.#deps;
    const nodes = queue.nodes();
    const asks = nodes.find(({ id }) => id === nodeId);
    const others = nodes.filter((node) => {
      const isSame = node.profile?.architecture === asks?.profile?.architecture;
      const isLent = queue.dispatcher.node(node.id)?.closedBecause === null;
      const isOpen = isLent || this.#rank(node, task) === 0;
      return node.id !== nodeId && node.state === 'online' && isSame && isOpen;
    });
    const wanted = parseImageName(name)?.digest ?? null;
    const found: Held[] = [];
    const enough = Promise.withResolvers<void>();
    const asked = others.map(async (node) => {
      // Who does not answer, or knows no such question, has none.
      const answer = await links.request(node.id, 'image_asked', { name }).catch(() => null);
      const { digest = null, size_bytes: sizeBytes = 0 } = answer ?? {};
      if (digest === null || (wanted !== null && digest !== wanted)) return;
      found.push({ node, digest, sizeBytes });
      const isBelieved = wanted !== null || Number.isFinite(this.#rank(node, task));
      if (isBelieved) clock.after(othersMs, enough.resolve);
    });
    await Promise.race([Promise.all(asked), enough.promise]);
    const held = found.toSorted(
      (a, b) =>
        this.#rank(a.node, task) - this.#rank(b.node, task) ||
        others.indexOf(a.node) - others.indexOf(b.node),
    );
    const [best] = held;
    if (best === undefined) {
      throw new MusterError('NOT_FOUND', 'no other machine of the cluster has it');
    }
    // What a digest names can come from anybody: the next attempt asks the next.
    if (wanted !== null) return held[(task.attempt - 1) % held.length] ?? best;
    if (Number.isFinite(this.#rank(best.node, task))) return best;
    throw new MusterError('NOT_FOUND', `${best.node.name} has an image of that name`, {
      details: `if it is the one that you want, say so: --image ${name}@${best.digest}`,
    });
  }

  /**
   * What a tag means, a machine says for the tasks of its own people; for those of others, one that may
   * handle them anyway. Infinity: it is not believed.
   */
  #rank({ id, name }: NodeStatus, { owner }: TaskRecord): number {
    const [ownerNode] = owner.startsWith('node:') ? owner.slice('node:'.length).split('/') : [];
    const { localRole = 'none', formerNames = [] } = this.#deps.record(id) ?? {};
    if (ownerNode !== undefined && [name, ...formerNames].includes(ownerNode)) return 0;
    if (id === this.#deps.node().id) return 1;
    return localRole !== 'none' && hasRole(localRole, 'operator') ? 2 : Number.POSITIVE_INFINITY;
  }

  async #send(
    nodeId: string,
    name: string,
    take: (piece: Uint8Array) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, logs } = this.#deps;
    await this.#turn(nodeId, signal);
    const slow = new AbortController();
    let bytes = 0;
    const look = () => {
      if (bytes < lookBytes) slow.abort();
      bytes = 0;
      cancel = clock.after(lookMs, look);
    };
    let cancel = clock.after(lookMs, look);
    const ask = (id: string) =>
      ({ message_type: 'image_request', data: { name, stream_id: id } }) as const;
    try {
      const life = AbortSignal.any([signal, slow.signal]);
      await logs.receive(nodeId, ask, life, async (piece) => {
        bytes += piece.length;
        await take(piece);
      });
    } finally {
      cancel();
      this.#done(nodeId);
    }
  }

  /** Resolves when the node sends few enough others. */
  async #turn(nodeId: string, signal: AbortSignal): Promise<void> {
    const sender = this.#senders.get(nodeId) ?? { count: 0, waiting: [] };
    this.#senders.set(nodeId, sender);
    if (sender.count >= limits.imagesSentMax) {
      const { promise, resolve } = Promise.withResolvers<void>();
      sender.waiting.push(resolve);
      signal.addEventListener('abort', () => resolve(), { once: true });
      await promise;
      const at = sender.waiting.indexOf(resolve);
      if (at >= 0) sender.waiting.splice(at, 1);
      signal.throwIfAborted();
    }
    sender.count += 1;
  }

  #done(nodeId: string): void {
    const sender = this.#senders.get(nodeId);
    if (sender === undefined) return;
    sender.count -= 1;
    sender.waiting.shift()?.();
    if (sender.count === 0 && sender.waiting.length === 0) this.#senders.delete(nodeId);
  }
}
