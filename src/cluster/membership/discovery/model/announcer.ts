/** Builds and signs outgoing beacon messages. */

import type { BeaconTiming } from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { toHex } from '../../../../lib/bytes.ts';
import type { Address } from '../../../../lib/ip-address.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import type { JsonObject } from './canonical-json.ts';
import { type BeaconSigner, encodeBeacon } from './codec.ts';
import { noDescriptor, type PackedDescriptor, packDescriptor } from './descriptor.ts';
import {
  type BeaconFacts,
  type BeaconMessage,
  type BeaconRecord,
  type BeaconSender,
  bootTimeMs,
} from './messages.ts';

/** The local node. Methods return current values, because keys and addresses change at run time. */
export interface BeaconSelf {
  readonly nodeId: string;
  /** Raw Ed25519 public key. */
  readonly publicKey: Uint8Array;
  /** Cluster id, or empty if the node has not joined a cluster. */
  cluster(): string;
  signer(): BeaconSigner;
  facts(): Omit<BeaconFacts, 'card'>;
  /**
   * This node's hardware profile, which peers fetch separately from heartbeats. Null if there is
   * none.
   */
  descriptor(): JsonObject | null;
}

/** A datagram to send. If `to` is null, it is multicast to the LAN. */
export interface Outgoing {
  readonly to: Address | null;
  readonly bytes: Uint8Array;
}

type DigestRequest = Extract<BeaconMessage, { type: 'digest_req' }>;

/** Encodes and signs a node's messages, and truncates them to fit in one datagram. */
export class Announcer {
  readonly #self: BeaconSelf;
  readonly #boot: string;
  readonly #intervalMs: number;
  readonly #outbox: Outgoing[] = [];
  #seq: number;
  #descriptor: { readonly source: JsonObject | null; readonly packed: PackedDescriptor } = {
    source: null,
    packed: noDescriptor,
  };
  #oversized = 0;

  constructor(self: BeaconSelf, boot: string, timing: BeaconTiming) {
    this.#self = self;
    this.#boot = boot;
    this.#intervalMs = timing.heartbeatMs;
    // Some receivers detect old messages by `seq` alone and ignore the boot id. Start `seq` at the
    // daemon's start time in seconds, so that it keeps increasing across restarts.
    this.#seq = Math.floor(bootTimeMs(boot) / 1000);
  }

  /** Number of messages dropped because they were too large even after truncation. */
  get oversizedCount(): number {
    return this.#oversized;
  }

  drain(): readonly Outgoing[] {
    return this.#outbox.splice(0);
  }

  heartbeat(wallNow: number): void {
    this.#enqueue(null, { type: 'heartbeat', from: this.#sender(), record: this.#record(wallNow) });
  }

  sendDigestRequest(to: Address, request: Omit<DigestRequest, 'type' | 'from'>): void {
    this.#enqueue(to, { type: 'digest_req', from: this.#sender(), ...request });
  }

  /**
   * Responds to a peer's unicast request with this node's current state (its record). If `card` is
   * the hash of this node's current hardware profile (descriptor), the profile is sent too.
   */
  sendDigestResponse(
    to: Address,
    wallNow: number,
    { nonce, card }: Pick<DigestRequest, 'nonce' | 'card'>,
  ): void {
    const header = { type: 'digest_resp', from: this.#sender(), nonce } as const;
    this.#enqueue(to, { ...header, record: this.#record(wallNow), part: null });
    const { packed } = this.#descriptor;
    if (card === '' || card !== packed.digest) return;
    for (const part of packed.parts) this.#enqueue(to, { ...header, record: null, part });
  }

  #sender(): BeaconSender {
    const { nodeId, publicKey } = this.#self;
    const cluster = this.#self.cluster();
    return { node_id: nodeId, cluster, boot: this.#boot, pub: toHex(publicKey) };
  }

  #record(wallNow: number): BeaconRecord {
    const source = this.#self.descriptor();
    if (source !== this.#descriptor.source) {
      const packed =
        source === null ? noDescriptor : packDescriptor(this.#self.signer().crypto.sha256, source);
      this.#descriptor = { source, packed };
    }
    this.#seq += 1;
    return {
      ...this.#self.facts(),
      seq: this.#seq,
      timestamp: beaconTimestamp(wallNow),
      epoch: Math.floor(wallNow) / 1000,
      every_ms: this.#intervalMs,
      card: this.#descriptor.packed.digest,
    };
  }

  /**
   * Queues a message. If it does not fit in a datagram, entries are dropped from its GPU list and
   * then from its address list. Peers can still get the full GPU list from this node's hardware
   * profile.
   */
  #enqueue(to: Address | null, message: BeaconMessage): void {
    const seal = this.#self.signer();
    let candidate: BeaconMessage | undefined = message;
    while (candidate !== undefined) {
      const bytes = encodeBeacon(candidate, seal);
      if (bytes.length <= clusterLimits.beaconBytesMax) {
        this.#outbox.push({ to, bytes });
        return;
      }
      candidate = truncate(candidate);
    }
    this.#oversized += 1;
  }
}

function truncate(message: BeaconMessage): BeaconMessage | undefined {
  if (message.type === 'digest_req' || message.record === null) return undefined;
  const { record } = message;
  const { gpus, addr } = record;
  if (gpus.length > 0) return { ...message, record: { ...record, gpus: gpus.slice(0, -1) } };
  if (addr.length > 0) return { ...message, record: { ...record, addr: addr.slice(0, -1) } };
  return undefined;
}

const months = ['JAN', 'FEB', 'MAR', 'APR', 'MAY', 'JUN', 'JUL', 'AUG', 'SEP', 'OCT', 'NOV', 'DEC'];

/**
 * Formats a time in UTC as `20FEB26 01:02:03utc`. This is the format of CoreLink, the project whose
 * heartbeat messages beacons extend.
 */
export function beaconTimestamp(wallMs: number): string {
  const date = new Date(wallMs);
  const two = (value: number): string => String(value).padStart(2, '0');
  const day =
    two(date.getUTCDate()) + (months[date.getUTCMonth()] ?? '') + two(date.getUTCFullYear() % 100);
  return `${day} ${isoTime(wallMs).slice(11, 19)}utc`;
}
