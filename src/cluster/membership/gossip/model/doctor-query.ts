/** The gossip query with which `muster doctor` tests its peers, and the facts that it gathers. */

/** How a beacon was received. `none` means that it was not received. */
export type BeaconReception = 'multicast' | 'unicast' | 'none';

/** The result of connecting to one TCP port of a peer. */
export interface ServerFacts {
  readonly port: number;
  /** Null if the connection succeeded. */
  readonly problem: string | null;
  /** The peer's wall clock minus the local one, in ms. Null if the peer did not report its time. */
  readonly clockAheadMs: number | null;
  /** Whether the cluster works without this port. */
  readonly isOptional?: boolean;
}

/** Connectivity with another member, in both directions. */
export interface PeerFacts {
  readonly name: string;
  readonly host: string;
  /** Gossip status, or null if unknown. */
  readonly status: string | null;
  /** How this node receives the peer's beacons. */
  readonly inboundBeacons: BeaconReception;
  /** How the peer reports receiving this node's beacons, or null if it did not report. */
  readonly outboundBeacons: BeaconReception | null;
  /**
   * How the response to a UDP probe arrived: directly, only through another member, or not at all.
   */
  readonly probeResponse: 'directly' | 'relayed' | 'no';
  /** Whether the peer responds to the largest datagram that gossip sends. */
  readonly respondsToLargeProbe: boolean;
  /**
   * Whether the peer's unsolicited datagrams reach the local gossip port. Null if unknown, or if
   * nothing listens on that port.
   */
  readonly canReachLocalPort: boolean | null;
  /** Results by port name: gossip, https, link. */
  readonly servers: Readonly<Record<string, ServerFacts>>;
}

/** Name of the gossip query that checks whether another node receives this node's beacons. */
export const doctorQuery = 'muster-doctor';
const nodeIdPattern = /^[0-9a-f]{32}$/;

/**
 * Returns the node id in a query payload, ignoring any padding. Undefined if the payload is
 * invalid.
 */
export function parseDoctorQuery(payload: Uint8Array): string | undefined {
  const id = new TextDecoder().decode(payload.subarray(0, 32));
  return nodeIdPattern.test(id) ? id : undefined;
}

/**
 * Encodes a query payload.
 * @param paddingBytes Enlarges the datagram to test the path MTU.
 */
export function encodeDoctorQuery(nodeId: string, paddingBytes: number): Uint8Array {
  const payload = new Uint8Array(32 + paddingBytes);
  payload.set(new TextEncoder().encode(nodeId.slice(0, 32)));
  return payload;
}

export function encodeDoctorResponse(reception: BeaconReception): Uint8Array {
  return new TextEncoder().encode(reception);
}

/** Parses a query response. Returns undefined if the payload is invalid. */
export function parseDoctorResponse(payload: Uint8Array): BeaconReception | undefined {
  const text = new TextDecoder().decode(payload.subarray(0, 16));
  return text === 'multicast' || text === 'unicast' || text === 'none' ? text : undefined;
}
