/**
 * Polls one other controller. If that controller is the leader, its responses bring this one up to
 * date. If it is unreachable or rejects this node, its controller set may be newer, and is fetched.
 */
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { ControllerSet } from '../../domain/cluster/controller-set.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { RpcChannel } from '../../lib/rpc/channel.ts';
import { peerProtocols } from './model/peer-protocols.ts';
import {
  type PeerOperations,
  type PollResponse,
  pollWaitMs,
  type Report,
} from './peer-operations.ts';
import type { Peers } from './peers.ts';

/** The delay between polls. It lets entries accumulate, so that a busy leader sends them in batches. */
const pollIntervalMs = 25;
const retryMs = 500;
/** A controller responds within `pollWaitMs`, so a connection that is idle for longer has failed. */
const pollIdleMs = pollWaitMs + 3000;
/**
 * The idle timeout of a snapshot. It is long, because the leader copies its whole store before it sends
 * anything.
 */
const snapshotIdleMs = 300_000;

export interface PollerDeps {
  readonly peerId: string;
  readonly peers: Peers;
  readonly clock: Clock;
  report(): Promise<Report>;
  /** Handles the response to a report. Resolves with the minimum delay before the next poll. */
  onResponse(
    report: Report,
    response: PollResponse,
    snapshot: () => Promise<Readable>,
  ): Promise<number>;
  onControllerSet(set: ControllerSet): Promise<void>;
}

export class Poller {
  readonly #deps: PollerDeps;
  readonly #loop: Repeater;
  readonly #contacted = Promise.withResolvers<void>();
  #channel: RpcChannel<PeerOperations> | null = null;
  #isStopped = false;

  constructor(deps: PollerDeps) {
    this.#deps = deps;
    this.#loop = repeat(
      deps.clock,
      () => this.#poll(),
      () => retryMs,
    );
  }

  /** Resolves after the first attempt to fetch the peer's controller set, even if it failed. */
  get contacted(): Promise<void> {
    return this.#contacted.promise;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#contacted.resolve();
    this.#channel?.close();
    await this.#loop.stop();
  }

  async #poll(): Promise<number> {
    if (this.#channel === null || this.#channel.isClosed) {
      const wasConnected = this.#channel !== null;
      this.#channel = null;
      try {
        await this.#fetchControllerSet().finally(this.#contacted.resolve);
      } catch (error) {
        // Disconnect only once, because a peer with a new address may still be able to connect to this node.
        if (wasConnected) this.#deps.peers.disconnect(this.#deps.peerId);
        throw error;
      }
      this.#channel = await this.#deps.peers.connect(this.#deps.peerId, pollIdleMs);
    }
    if (this.#isStopped) this.#channel.close();
    const report = await this.#deps.report();
    const response = await this.#channel.call('poll', report);
    const delayMs = await this.#deps.onResponse(report, response, () => this.#snapshot());
    return Math.max(pollIntervalMs, delayMs);
  }

  async #fetchControllerSet(): Promise<void> {
    const { peers, peerId, onControllerSet } = this.#deps;
    const socket = await peers.dial(peerId, peerProtocols.controllerSet);
    // The peer is one of this node's controllers, so its response is trusted.
    await onControllerSet(JSON.parse(await text(socket.setTimeout(pollIdleMs))) as ControllerSet);
  }

  /** Uses a separate connection, because the timeout of the polling one is too short. */
  async #snapshot(): Promise<Readable> {
    const channel = await this.#deps.peers.connect(this.#deps.peerId, snapshotIdleMs);
    try {
      const { body } = await channel.call('snapshot', {});
      return body.once('close', () => channel.close());
    } catch (error) {
      channel.close();
      throw toMusterError(error);
    }
  }
}
