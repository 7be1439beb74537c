/** Relays container images between nodes when no registry provides them. */

import { createHash } from 'node:crypto';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { hasRole } from '../../../domain/roles.ts';
import { parseImageName } from '../../../domain/runtimes/image-reference.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { inputOfImage } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Caller, requireNode } from '../../../platform/http/api/caller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import type { NodeStatus } from '../../scheduler/node-status.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import { isAttemptOf } from './attempt-access.ts';
import type { Logs } from './logs/logs.ts';
import type { TaskReader } from './task-reader.ts';

/** A transfer slower than 1 MiB per minute is aborted, because another node may have the image. */
const progressIntervalMs = 60_000;
const progressBytesMin = 1 << 20;
/** On a node with a transfer cap, an image may get only this fraction of the cap. */
const capFractionMin = 1 / 64;
/**
 * After a trusted node has offered the image, how long to wait for the responses of the other
 * nodes. The wait is limited because a stalled node never responds.
 */
const otherNodesTimeoutMs = 1000;

/** How long a permit outlives its last renewal. */
const permitMs = 60_000;

/** A task, or a replica that is about to be created. */
type Work = Pick<TaskRecord, 'spec' | 'owner' | 'attempt'>;

interface ImagesDeps {
  readonly nodeDirectory: Pick<NodeDirectory, 'list' | 'live'>;
  readonly links: Pick<Links, 'request'>;
  readonly logs: Pick<Logs, 'receive'>;
  readonly tasks: Pick<TaskReader, 'find'>;
  readonly dispatcher: Pick<DispatcherView, 'demandFor'>;
  readonly clock: Clock;
  readonly identities: Pick<Identities, 'loginsByNode' | 'isController'>;
}

interface ImageSource {
  readonly node: NodeStatus;
  readonly digest: string;
  readonly sizeBytes: number;
}

/** An image whose source node has been chosen. */
export interface ImageTransfer extends ImageSource {
  /**
   * Streams the image once the source node has a free transfer slot. Rejects if the transfer fails.
   */
  send(onChunk: (chunk: Uint8Array) => Promise<void>, signal: AbortSignal): Promise<void>;
}

/** Finds a node that has a task's image, and streams the image from that node. */
export class Images {
  readonly #deps: ImagesDeps;
  /** Active transfers and their waiters, by id of the source node. */
  readonly #senders = new Map<string, { count: number; readonly waiting: (() => void)[] }>();
  readonly #permits = new Map<
    string,
    Work & { readonly nodeId: string; readonly cancel: () => void }
  >();

  constructor(deps: ImagesDeps) {
    this.#deps = deps;
  }

  /**
   * Lets a node open the image of work that it does not have yet, or renews that permit.
   * @returns An id that stands in for that of a task.
   */
  permit(nodeId: string, { spec, owner }: Omit<Work, 'attempt'>): string {
    const id = createHash('sha256')
      .update(JSON.stringify([nodeId, owner, spec.image]))
      .digest('hex')
      .slice(0, 32);
    this.#permits.get(id)?.cancel();
    const cancel = this.#deps.clock.after(permitMs, () => this.#permits.delete(id));
    this.#permits.set(id, { nodeId, spec, owner, attempt: 1, cancel });
    return id;
  }

  async #workOf(caller: Caller, id: string, attempt: number): Promise<Work | undefined> {
    const permit = this.#permits.get(id);
    if (permit?.nodeId === requireNode(caller)) return permit;
    const task = await this.#deps.tasks.find(id);
    return isAttemptOf(caller, task, attempt) ? task : undefined;
  }

  /** Opens the task's image. Only the node that runs the attempt, or that has a permit, may call this. */
  async open(caller: Caller, taskId: string, attempt: number): Promise<ImageTransfer> {
    const nodeId = requireNode(caller);
    const task = await this.#workOf(caller, taskId, attempt);
    const { image: name, inputs = [] } = task?.spec ?? {};
    const isFile = name !== undefined && inputs.some(({ path }) => path === inputOfImage(name));
    if (task === undefined || name === undefined || isFile) {
      throw new MusterError(
        'PERMISSION_DENIED',
        'this node is not running an attempt that needs this image',
      );
    }
    const source = await this.#find(task, name, nodeId);
    return {
      ...source,
      send: (onChunk, signal) =>
        this.#send(
          source.node.id,
          name,
          this.#progressIntervalMs([source.node.id, nodeId]),
          onChunk,
          signal,
        ),
    };
  }

  /** Returns the time within which a transfer between these nodes must move `progressBytesMin`. */
  #progressIntervalMs(nodeIds: readonly string[]): number {
    const caps = nodeIds.map(
      (id) => this.#deps.nodeDirectory.live(id)?.policy.transfer_bytes_per_second ?? Infinity,
    );
    return Math.max(
      progressIntervalMs,
      (1000 * progressBytesMin) / (capFractionMin * Math.min(...caps)),
    );
  }

  /**
   * Chooses the node to copy the image from. Running an image exposes its contents. The search
   * therefore covers only the node from which the task was submitted, and the nodes that currently accept
   * tasks and let the task's owner use their private images.
   */
  async #find(task: Work, name: string, nodeId: string): Promise<ImageSource> {
    const { nodeDirectory, links, clock } = this.#deps;
    const nodes = nodeDirectory.list();
    const requester = nodes.find(({ id }) => id === nodeId);
    const { role } = this.#deps.dispatcher.demandFor(task.spec, task.owner);
    const others = nodes.filter((node) => {
      const isSameArchitecture = node.profile?.architecture === requester?.profile?.architecture;
      const live = nodeDirectory.live(node.id);
      const isAllowed =
        (hasRole(role, 'admin') && !node.isLent) || live?.policy.shares_private_images;
      const isOpen = isAllowed && (live?.closedReason === null || this.#rank(node, task) === 0);
      return node.id !== nodeId && node.state === 'online' && isSameArchitecture && isOpen;
    });
    const requiredDigest = parseImageName(name)?.digest ?? null;
    const found: ImageSource[] = [];
    const enough = Promise.withResolvers<void>();
    const queries = others.map(async (node) => {
      // Treat a timeout or an unsupported request as a missing image.
      const response = await links
        .request(node.id, 'image_info_request', { name })
        .catch(() => null);
      const { digest = null, size_bytes: sizeBytes = 0 } = response ?? {};
      if (digest === null || (requiredDigest !== null && digest !== requiredDigest)) return;
      found.push({ node, digest, sizeBytes });
      const isTrusted = requiredDigest !== null || Number.isFinite(this.#rank(node, task));
      if (isTrusted) clock.after(otherNodesTimeoutMs, enough.resolve);
    });
    await Promise.race([Promise.all(queries), enough.promise]);
    const sources = found.toSorted(
      (a, b) =>
        this.#rank(a.node, task) - this.#rank(b.node, task) ||
        others.indexOf(a.node) - others.indexOf(b.node),
    );
    const [best] = sources;
    if (best === undefined) {
      throw new MusterError('NOT_FOUND', 'no other node in the cluster has the image');
    }
    // An image that is pinned by digest can be verified, so any node may supply it. Each attempt of
    // the task uses a different source node, in case the previous one failed.
    if (requiredDigest !== null) return sources[(task.attempt - 1) % sources.length] ?? best;
    if (Number.isFinite(this.#rank(best.node, task))) return best;
    throw new MusterError('NOT_FOUND', `${best.node.name} has an image of that name`, {
      details: `to use that image, pin its digest: --image ${name}@${best.digest}`,
    });
  }

  /**
   * Ranks a node as the source of an image that is named only by tag; lower is more trusted. Such
   * an image cannot be verified, so the source decides what the task runs. A node with the submitter's login
   * comes first, then the controller's, then nodes with an admin's login. Infinity means that the
   * node may not supply the image. Untrusted nodes are never queried at all.
   */
  #rank({ id }: NodeStatus, { owner }: Work): number {
    const logins = this.#deps.identities.loginsByNode().get(id) ?? [];
    if (logins.some(({ user }) => owner === `user:${user}`)) return 0;
    if (this.#deps.identities.isController(id)) return 1;
    return logins.some(({ role }) => hasRole(role, 'admin')) ? 2 : Number.POSITIVE_INFINITY;
  }

  async #send(
    nodeId: string,
    name: string,
    intervalMs: number,
    onChunk: (chunk: Uint8Array) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, logs } = this.#deps;
    await this.#acquireSlot(nodeId, signal);
    const slow = new AbortController();
    let bytes = 0;
    const checkProgress = () => {
      if (bytes < progressBytesMin) slow.abort();
      bytes = 0;
      cancel = clock.after(intervalMs, checkProgress);
    };
    let cancel = clock.after(intervalMs, checkProgress);
    const buildRequest = (id: string) =>
      ({ message_type: 'image_request', data: { name, stream_id: id } }) as const;
    try {
      const transferSignal = AbortSignal.any([signal, slow.signal]);
      await logs.receive(nodeId, buildRequest, transferSignal, async (chunk) => {
        bytes += chunk.length;
        await onChunk(chunk);
      });
    } finally {
      cancel();
      this.#releaseSlot(nodeId);
    }
  }

  /** Waits until the node has a free transfer slot, and takes it. */
  async #acquireSlot(nodeId: string, signal: AbortSignal): Promise<void> {
    const sender = this.#senders.get(nodeId) ?? { count: 0, waiting: [] };
    this.#senders.set(nodeId, sender);
    if (sender.count >= taskLimits.imageTransfersMax) {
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

  #releaseSlot(nodeId: string): void {
    const sender = this.#senders.get(nodeId);
    if (sender === undefined) return;
    sender.count -= 1;
    sender.waiting.shift()?.();
    if (sender.count === 0 && sender.waiting.length === 0) this.#senders.delete(nodeId);
  }
}
