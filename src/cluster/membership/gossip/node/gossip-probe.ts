/** The gossip connectivity check that `muster doctor` runs against other members. */
import { concatBytes } from '../../../../lib/bytes.ts';
import { type Address, ipToBytes } from '../../../../lib/ip-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Datagrams, Endpoint } from '../../../../lib/ports/network.ts';
import type { RandomSource } from '../../../../lib/ports/random.ts';
import {
  doctorQuery,
  encodeDoctorQuery,
  type PeerFacts,
  parseDoctorResponse,
} from '../model/doctor-query.ts';
import {
  type QueryResponseMessage,
  query,
  queryFlags,
  queryResponse,
  serfTypes,
} from '../model/serf/messages.ts';
import { ack, indirectPing, messageTypes, nack } from '../model/wire/messages.ts';
import { makePacket, openPacket } from '../model/wire/packet.ts';
import type { WireSettings } from '../model/wire/settings.ts';
import { decode, encodeMessage } from '../model/wire/struct.ts';

/**
 * When to send the checks, in ms from the start of the probe. Checks without a response are sent
 * again at each of these times, to tolerate packet loss and busy machines.
 */
const sendDelaysMs = [0, 400, 1000, 2500, 4000];
const timeoutMsDefault = 6000;
const nanosecondsPerMs = 1e6;
/**
 * Size of the large test datagram. It equals the largest packet that the gossip protocol normally
 * sends.
 */
const largeBytes = 1400;
/**
 * Approximate bytes that encryption and the query's fields add. The rest of the large datagram is
 * padding.
 */
const overheadBytes = 300;
/**
 * Number of other members that also relay each response, so that it can arrive even if the direct
 * path fails.
 */
const relays = 2;

export interface ProbeTarget {
  readonly name: string;
  readonly address: Address;
  /**
   * True if the target is the local node. The check that the target can reach the local node is
   * then skipped.
   */
  readonly isOwn?: boolean;
}

/** The probe results for one member. */
export type ProbeResult = Pick<
  PeerFacts,
  'probeResponse' | 'respondsToLargeProbe' | 'canReachLocalPort' | 'outboundBeacons'
>;

export interface GossipProbeDeps {
  readonly datagrams: Datagrams;
  readonly wire: WireSettings;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly self: {
    readonly name: string;
    readonly nodeId: string;
    /** The reply address, which is the address of `datagrams`. */
    readonly address: Address;
    /** The local node's gossip port, or null if the node is not running. */
    readonly gossipPort: number | null;
  };
  /**
   * The logical timestamp (Lamport time) to put in the queries. Members drop a query whose
   * timestamp is far behind their own clock, so this must be close to the cluster's current value.
   */
  readonly queryTime: number;
  /** How long to wait for responses. */
  readonly responseTimeoutMs?: number;
}

type Mutable = { -readonly [Key in keyof ProbeResult]: ProbeResult[Key] };

type CheckKind = 'small' | 'large' | 'back';

/**
 * Checks which members respond, whether large datagrams get through, and whether members can reach
 * the local node. Uses a separate socket, does not join the cluster, and works without a running
 * daemon.
 */
export class GossipProbe {
  readonly #deps: GossipProbeDeps;
  readonly #results = new Map<string, Mutable>();
  /** Sent checks by query id or sequence number. */
  readonly #sent = new Map<
    number,
    { readonly target: ProbeTarget; readonly checkKind: CheckKind }
  >();
  readonly #hosts = new Set<string>();
  readonly #timeoutMs: number;
  #finish: () => void = () => {};

  constructor(deps: GossipProbeDeps) {
    this.#deps = deps;
    this.#timeoutMs = deps.responseTimeoutMs ?? timeoutMsDefault;
  }

  /**
   * Resolves with the results by member name, once all checks have passed or the timeout expires.
   */
  async probe(targets: readonly ProbeTarget[]): Promise<ReadonlyMap<string, ProbeResult>> {
    if (targets.length === 0) return new Map();
    const { datagrams, clock, self } = this.#deps;
    for (const { name, address, isOwn = false } of targets) {
      this.#results.set(name, {
        probeResponse: 'no',
        respondsToLargeProbe: false,
        canReachLocalPort: isOwn ? true : null,
        outboundBeacons: null,
      });
      this.#hosts.add(address.host);
    }
    this.#hosts.add(self.address.host);
    await datagrams.start((from, bytes) => this.#receive(from, bytes));
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#finish = resolve;
    const cancels = sendDelaysMs.map((delayMs) =>
      clock.after(delayMs, () => this.#sendChecks(targets)),
    );
    cancels.push(clock.after(this.#timeoutMs, resolve));
    await promise;
    for (const cancel of cancels) cancel();
    await datagrams.stop();
    return this.#results;
  }

  #sendChecks(targets: readonly ProbeTarget[]): void {
    for (const target of targets) {
      const result = this.#results.get(target.name);
      if (result?.probeResponse !== 'directly' || result.outboundBeacons === null)
        this.#query(target, 'small');
      if (result?.respondsToLargeProbe !== true) this.#query(target, 'large');
      if (result?.canReachLocalPort !== true) this.#requestIndirectPing(target);
    }
  }

  #register(target: ProbeTarget, checkKind: CheckKind): number {
    const number = this.#deps.random.uint32() >>> 1;
    this.#sent.set(number, { target, checkKind });
    return number;
  }

  #query(target: ProbeTarget, checkKind: 'small' | 'large'): void {
    const { self, queryTime } = this.#deps;
    const paddingBytes = checkKind === 'large' ? largeBytes - overheadBytes : 0;
    const message = encodeMessage(serfTypes.query, query, {
      lTime: queryTime,
      id: this.#register(target, checkKind),
      addr: ipToBytes(self.address.host) ?? new Uint8Array(0),
      port: self.address.port,
      sourceNode: self.name,
      filters: [],
      flags: queryFlags.ack | queryFlags.noBroadcast,
      relayFactor: checkKind === 'small' ? relays : 0,
      timeout: this.#timeoutMs * nanosecondsPerMs,
      name: doctorQuery,
      payload: encodeDoctorQuery(self.nodeId, paddingBytes),
    });
    this.#send(target.address, concatBytes(Uint8Array.of(messageTypes.user), message));
  }

  /**
   * Checks whether a member can reach the local node, by asking it to ping that node. The member
   * responds with an ack on success and a nack on failure.
   */
  #requestIndirectPing(target: ProbeTarget): void {
    const { self } = this.#deps;
    const ip = ipToBytes(self.address.host);
    if (self.gossipPort === null || ip === undefined) return;
    const message = encodeMessage(messageTypes.indirectPing, indirectPing, {
      seqNo: this.#register(target, 'back'),
      target: ip,
      port: self.gossipPort,
      node: self.name,
      nack: true,
      sourceAddr: ip,
      sourcePort: self.address.port,
      sourceNode: self.name,
    });
    this.#send(target.address, message);
  }

  #send(to: Address, message: Uint8Array): void {
    const { datagrams, wire } = this.#deps;
    datagrams.send(to, makePacket(message, wire, false));
  }

  #receive(from: Endpoint, bytes: Uint8Array): void {
    const messages = openPacket(bytes, this.#deps.wire);
    if (typeof messages === 'string') return;
    for (const message of messages) this.#handleMessage(from, message);
    const isComplete = [...this.#results.values()].every(
      ({ probeResponse: answers, respondsToLargeProbe, canReachLocalPort, outboundBeacons }) =>
        answers === 'directly' &&
        respondsToLargeProbe &&
        outboundBeacons !== null &&
        (canReachLocalPort === true || this.#deps.self.gossipPort === null),
    );
    if (isComplete) this.#finish();
  }

  #handleMessage(from: Endpoint, message: Uint8Array): void {
    const [type, inner] = message;
    if (type === messageTypes.ack) {
      const decoded = decode(ack, message, 1);
      if (decoded.problem === undefined) this.#handlePingResult(decoded.value.seqNo, true);
    } else if (type === messageTypes.nack) {
      const decoded = decode(nack, message, 1);
      if (decoded.problem === undefined) this.#handlePingResult(decoded.value.seqNo, false);
    } else if (type === messageTypes.user && inner === serfTypes.queryResponse) {
      const decoded = decode(queryResponse, message, 2);
      if (decoded.problem === undefined) this.#handleResponse(from, decoded.value);
    }
  }

  #handlePingResult(number: number, canReachLocalPort: boolean): void {
    const sent = this.#sent.get(number);
    const result = sent === undefined ? undefined : this.#results.get(sent.target.name);
    if (sent?.checkKind === 'back' && result !== undefined)
      result.canReachLocalPort ||= canReachLocalPort;
  }

  #handleResponse(from: Endpoint, { id, flags, payload }: QueryResponseMessage): void {
    const sent = this.#sent.get(id);
    const result = sent === undefined ? undefined : this.#results.get(sent.target.name);
    if (sent === undefined || result === undefined) return;
    const isRelayed = from.host !== sent.target.address.host && this.#hosts.has(from.host);
    if (!isRelayed) result.probeResponse = 'directly';
    else if (result.probeResponse === 'no') result.probeResponse = 'relayed';
    if (sent.checkKind === 'large') result.respondsToLargeProbe = true;
    if ((flags & queryFlags.ack) === 0)
      result.outboundBeacons ??= parseDoctorResponse(payload) ?? null;
  }
}
