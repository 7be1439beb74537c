import { toHex } from '../../../lib/bytes.ts';
import { limits } from '../../../lib/limits.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Address } from '../../gossip/model/swim/address.ts';
import type { JsonObject } from './canonical-json.ts';
import { type BeaconSeal, encodeBeacon } from './codec.ts';
import { noCard, type PackedCard, packCard } from './descriptor.ts';
import {
  type BeaconFacts,
  type BeaconMessage,
  type BeaconRecord,
  type BeaconSender,
  bootTimeMs,
} from './messages.ts';
import type { BeaconTiming } from './timing.ts';

/** Who this node is, as it changes: its cluster gets new keys, the machine another address. */
export interface BeaconSelf {
  readonly nodeId: string;
  /** Raw Ed25519 key. */
  readonly publicKey: Uint8Array;
  /** Empty: in none. */
  cluster(): string;
  seal(): BeaconSeal;
  facts(): Omit<BeaconFacts, 'card'>;
  /** All about this node that does not change from second to second; null: nothing. */
  card(): JsonObject | null;
}

/** A datagram to be sent; null: to everybody on the LAN. */
export interface Outgoing {
  readonly to: Address | null;
  readonly bytes: Uint8Array;
}

type Question = Extract<BeaconMessage, { type: 'digest_req' }>;

/** What a node says: puts it into words, signs it, and sees that it fits. */
export class Announcer {
  readonly #self: BeaconSelf;
  readonly #boot: string;
  readonly #everyMs: number;
  readonly #outbox: Outgoing[] = [];
  #seq: number;
  #card: { readonly source: JsonObject | null; readonly packed: PackedCard } = {
    source: null,
    packed: noCard,
  };
  #unfit = 0;

  constructor(self: BeaconSelf, boot: string, timing: BeaconTiming) {
    this.#self = self;
    this.#boot = boot;
    this.#everyMs = timing.heartbeatMs;
    // A restarted node goes on above its old numbers, also for listeners that know of no boots.
    this.#seq = Math.floor(bootTimeMs(boot) / 1000);
  }

  /** What could not be said, because it would not fit even when shortened. */
  get unfit(): number {
    return this.#unfit;
  }

  drain(): readonly Outgoing[] {
    return this.#outbox.splice(0);
  }

  heartbeat(wallNow: number): void {
    this.#say(null, { type: 'heartbeat', from: this.#sender(), record: this.#record(wallNow) });
  }

  ask(to: Address, question: Omit<Question, 'type' | 'from'>): void {
    this.#say(to, { type: 'digest_req', from: this.#sender(), ...question });
  }

  /** @param card the digest of the card that is wanted, too; empty: none */
  answer(to: Address, wallNow: number, { nonce, card }: Pick<Question, 'nonce' | 'card'>): void {
    const head = { type: 'digest_resp', from: this.#sender(), nonce } as const;
    this.#say(to, { ...head, record: this.#record(wallNow), part: null });
    const { packed } = this.#card;
    if (card === '' || card !== packed.digest) return;
    for (const part of packed.parts) this.#say(to, { ...head, record: null, part });
  }

  #sender(): BeaconSender {
    const { nodeId, publicKey } = this.#self;
    const cluster = this.#self.cluster();
    return { node_id: nodeId, cluster, boot: this.#boot, pub: toHex(publicKey) };
  }

  #record(wallNow: number): BeaconRecord {
    const source = this.#self.card();
    if (source !== this.#card.source) {
      const packed = source === null ? noCard : packCard(this.#self.seal().crypto.sha256, source);
      this.#card = { source, packed };
    }
    this.#seq += 1;
    return {
      ...this.#self.facts(),
      seq: this.#seq,
      timestamp: beaconTimestamp(wallNow),
      epoch: Math.floor(wallNow) / 1000,
      every_ms: this.#everyMs,
      card: this.#card.packed.digest,
    };
  }

  /** What does not fit is left out: GPUs, of which the card has all, then addresses. */
  #say(to: Address | null, message: BeaconMessage): void {
    const seal = this.#self.seal();
    let rest: BeaconMessage | undefined = message;
    while (rest !== undefined) {
      const bytes = encodeBeacon(rest, seal);
      if (bytes.length <= limits.beaconBytesMax) {
        this.#outbox.push({ to, bytes });
        return;
      }
      rest = shortened(rest);
    }
    this.#unfit += 1;
  }
}

function shortened(message: BeaconMessage): BeaconMessage | undefined {
  if (message.type === 'digest_req' || message.record === null) return undefined;
  const { record } = message;
  const { gpus, addr } = record;
  if (gpus.length > 0) return { ...message, record: { ...record, gpus: gpus.slice(0, -1) } };
  if (addr.length > 0) return { ...message, record: { ...record, addr: addr.slice(0, -1) } };
  return undefined;
}

const months = ['JAN', 'FEB', 'MAR', 'APR', 'MAY', 'JUN', 'JUL', 'AUG', 'SEP', 'OCT', 'NOV', 'DEC'];

/** CoreLink's way of writing a time: `20FEB26 01:02:03utc`. Here it really is UTC. */
export function beaconTimestamp(wallMs: number): string {
  const date = new Date(wallMs);
  const two = (value: number): string => String(value).padStart(2, '0');
  const day =
    two(date.getUTCDate()) + (months[date.getUTCMonth()] ?? '') + two(date.getUTCFullYear() % 100);
  return `${day} ${isoTime(wallMs).slice(11, 19)}utc`;
}
