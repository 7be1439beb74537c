import { toHex } from '../../../lib/bytes.ts';

/** A beacon's fields as they travel. Snake case because it is wire data. */

/** Version of the messages; CoreLink's have none. */
export const beaconVersion = 2;
export const proofBytes = 16;
export const signatureBytes = 64;
export const nonceBytes = 8;
/** First bytes of the SHA-256 of a card. */
export const cardDigestBytes = 8;
export const clusterIdBytes = 16;

/** Who speaks. Empty `cluster`: a machine that is in none yet. */
export interface BeaconSender {
  readonly node_id: string;
  readonly cluster: string;
  /** Which start of the daemon, see `makeBoot`. */
  readonly boot: string;
  /** Raw Ed25519 key, hex; the node id is made of it. */
  readonly pub: string;
}

export interface BeaconGpu {
  readonly id: number;
  readonly model: string;
  /** What PCIe can do, `3.0 x 4`. */
  readonly limit: string;
}

/** Ports of the doors, 0: not open. */
export interface BeaconPorts {
  readonly https: number;
  readonly link: number;
  readonly gossip: number;
}

/** What a node says of itself at the moment. The first ten fields are CoreLink's. */
export interface BeaconFacts {
  readonly gpus: readonly BeaconGpu[];
  /** Kilobits per second that the node itself causes. */
  readonly net_kbps: number;
  /** Of its network interface, in Mbit/s; 0: unknown. */
  readonly link_speed: number;
  readonly link_speed_max: number;
  /** Its clock minus the right time, seconds; null: unknown. */
  readonly ntp_drift: number | null;
  readonly name: string;
  readonly cluster_name: string;
  readonly roles: readonly string[];
  readonly ver: string;
  /** IP addresses where it is reached. */
  readonly addr: readonly string[];
  readonly ports: BeaconPorts;
  /** Digest of its card; empty: it has none. */
  readonly card: string;
}

export interface BeaconRecord extends BeaconFacts {
  /** Grows with everything that the node says. Begins at the seconds of its start, for old listeners. */
  readonly seq: number;
  /** CoreLink's way of writing the time. */
  readonly timestamp: string;
  /** The same in seconds since 1970, to the millisecond. */
  readonly epoch: number;
  /** Average time between its heartbeats. */
  readonly every_ms: number;
}

/** A piece of a card: text of the canonical JSON. */
export interface CardPart {
  readonly digest: string;
  /** 0-based. */
  readonly part: number;
  readonly parts: number;
  readonly text: string;
}

export type BeaconMessage =
  | { readonly type: 'heartbeat'; readonly from: BeaconSender; readonly record: BeaconRecord }
  | {
      readonly type: 'digest_req';
      readonly from: BeaconSender;
      /** Node id of who is asked; empty: whoever it reaches. */
      readonly target: string;
      /** The newest `seq` known of it. */
      readonly seq: number;
      /** To be repeated in the answer. */
      readonly nonce: string;
      /** The card that is wanted; empty: none. */
      readonly card: string;
    }
  | {
      readonly type: 'digest_resp';
      readonly from: BeaconSender;
      readonly nonce: string;
      /** Of the sender itself, never of a third party. */
      readonly record: BeaconRecord | null;
      readonly part: CardPart | null;
    };

/** Hex digits of the start's wall time in ms, which last until the year 10889. */
const timeDigits = 12;
/** Random bytes that tell two starts within one millisecond apart. */
export const bootRandomBytes = 6;
/** Bytes that the text stands for. */
export const bootBytes = timeDigits / 2 + bootRandomBytes;

/**
 * Names one start of a daemon: its wall time, then randomness, so that of two starts the later one is the
 * greater text. The caller keeps it growing when the clock of the machine does not.
 */
export function makeBoot(startedAtMs: number, random: Uint8Array): string {
  return startedAtMs.toString(16).padStart(timeDigits, '0') + toHex(random);
}

/** When the start was, wall-clock ms of its machine. */
export function bootTimeMs(boot: string): number {
  return Number.parseInt(boot.slice(0, timeDigits), 16);
}
