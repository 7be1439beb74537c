/**
 * Beacon message types and boot ids. Field names are in snake case because they are the wire
 * format.
 */
import { toHex } from '../../../../lib/bytes.ts';

/**
 * Protocol version. Beacons extend the heartbeats of the CoreLink project, which have no version
 * field.
 */
export const beaconVersion = 2;
export const proofBytes = 16;
export const signatureBytes = 64;
export const nonceBytes = 8;
/**
 * Length of the hash that identifies a node's hardware profile (descriptor). It is a truncated
 * SHA-256.
 */
export const descriptorDigestBytes = 8;
export const clusterIdBytes = 16;

/** The sender of a message. `cluster` is empty if the sender has not joined a cluster. */
export interface BeaconSender {
  readonly node_id: string;
  readonly cluster: string;
  /** Boot id, which identifies one run of the daemon. See `makeBoot`. */
  readonly boot: string;
  /** Raw Ed25519 public key in hex. The node id is derived from it. */
  readonly pub: string;
}

export interface BeaconGpu {
  readonly id: number;
  readonly model: string;
  /** PCIe limit as generation and lane count, such as `3.0 x 4`. */
  readonly limit: string;
}

/** Listening ports. 0 means that the listener is not open. */
export interface BeaconPorts {
  readonly https: number;
  readonly link: number;
  readonly gossip: number;
}

/**
 * A node's current self-reported state. The fields up to `ntp_drift` come from the heartbeat format
 * of the CoreLink project, which beacons extend.
 */
export interface BeaconFacts {
  readonly gpus: readonly BeaconGpu[];
  /** Network traffic of the machine, in both directions, in kbit/s. */
  readonly net_kbps: number;
  /** Speed of the network interface in Mbit/s, or 0 if unknown. */
  readonly link_speed: number;
  readonly link_speed_max: number;
  /** The node's clock minus the reference time, in seconds, or null if unknown. */
  readonly ntp_drift: number | null;
  readonly name: string;
  readonly cluster_name: string;
  readonly roles: readonly string[];
  readonly ver: string;
  /** IP addresses at which the node is reachable. */
  readonly addr: readonly string[];
  readonly ports: BeaconPorts;
  /**
   * Hash of the node's hardware profile (descriptor), or empty if there is none. A peer fetches the
   * profile when this hash changes.
   */
  readonly card: string;
}

export interface BeaconRecord extends BeaconFacts {
  /**
   * Sequence number, which increases with every record. It starts at the boot time in seconds, so
   * that it also increases across restarts for receivers that ignore `boot`.
   */
  readonly seq: number;
  /** Send time as text, such as `20FEB26 01:02:03utc`. */
  readonly timestamp: string;
  /** Send time in Unix seconds, with millisecond precision. */
  readonly epoch: number;
  /** The node's average heartbeat interval. */
  readonly every_ms: number;
}

/**
 * One part of the JSON of a node's hardware profile (descriptor), which can be too large for one
 * datagram.
 */
export interface DescriptorPart {
  readonly digest: string;
  /** Index of this part, starting at 0. */
  readonly part: number;
  readonly parts: number;
  readonly text: string;
}

export type BeaconMessage =
  | { readonly type: 'heartbeat'; readonly from: BeaconSender; readonly record: BeaconRecord }
  | {
      readonly type: 'digest_req';
      readonly from: BeaconSender;
      /** Id of the node that should respond, or empty for any recipient. */
      readonly target: string;
      /** The highest `seq` that the sender has seen from the target. */
      readonly seq: number;
      /** A random value that the response must echo. */
      readonly nonce: string;
      /**
       * Hash of the hardware profile (descriptor) that the target should also send, or empty for
       * none.
       */
      readonly card: string;
    }
  | {
      readonly type: 'digest_resp';
      readonly from: BeaconSender;
      readonly nonce: string;
      /**
       * The responder's own state, or null in a message that carries `part`. Nodes never forward
       * the state of others.
       */
      readonly record: BeaconRecord | null;
      readonly part: DescriptorPart | null;
    };

/** Hex digits for the start time in Unix ms. Twelve are enough until the year 10889. */
const timeDigits = 12;
/** Random bytes that distinguish two starts within the same millisecond. */
export const bootRandomBytes = 6;
/** Length of a boot id in bytes, before hex encoding. */
export const bootBytes = timeDigits / 2 + bootRandomBytes;

/**
 * Builds a boot id: the daemon's wall-clock start time followed by random bytes, so that later
 * starts sort higher as strings. The caller must keep `startedAtMs` increasing even if the clock
 * goes back.
 */
export function makeBoot(startedAtMs: number, random: Uint8Array): string {
  return startedAtMs.toString(16).padStart(timeDigits, '0') + toHex(random);
}

/** The start time in a boot id, in Unix ms by the clock of the node that started. */
export function bootTimeMs(boot: string): number {
  return Number.parseInt(boot.slice(0, timeDigits), 16);
}
