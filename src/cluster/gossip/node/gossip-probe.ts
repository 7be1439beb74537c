import { concatBytes } from '../../../lib/bytes.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Datagrams, Endpoint } from '../../../lib/ports/network.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import {
  doctorQuery,
  encodeDoctorQuestion,
  type PeerFacts,
  parseDoctorAnswer,
} from '../../doctor/model/facts.ts';
import {
  type QueryResponseMessage,
  query,
  queryFlags,
  queryResponse,
  serfTypes,
} from '../model/serf/messages.ts';
import { type Address, ipToBytes } from '../model/swim/address.ts';
import { ack, indirectPing, messageTypes, nack } from '../model/wire/messages.ts';
import { makePacket, openPacket, type WireSettings } from '../model/wire/packet.ts';
import { decode, encodeMessage } from '../model/wire/struct.ts';

/** When each question is asked again, as datagrams get lost. */
const askAgainMs = [0, 400, 1000];
const answerMsDefault = 2500;
const nanosecondsPerMs = 1e6;
/** Of the large datagram: memberlist sends no larger ones. */
const largeBytes = 1400;
/** What encryption and the query around the padding take, about. */
const overheadBytes = 300;
/** An answer that gets lost on its direct way may come through so many others. */
const relays = 2;

export interface ProbeTarget {
  readonly name: string;
  readonly address: Address;
  /** It is our own node: there is no need to ask whether it reaches itself. */
  readonly isOwn?: boolean;
}

/** What came back from a member. */
export type ProbeResult = Pick<PeerFacts, 'answers' | 'answersLarge' | 'reachesUs' | 'hearsUs'>;

export interface GossipProbeDeps {
  readonly datagrams: Datagrams;
  readonly wire: WireSettings;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly self: {
    readonly name: string;
    readonly nodeId: string;
    /** Where answers are to be sent: the address of `datagrams`. */
    readonly address: Address;
    /** Where our own node listens for gossip; null: it does not run. */
    readonly gossipPort: number | null;
  };
  /** Lamport time of the queries: about that of the cluster, else they are taken for old ones. */
  readonly queryTime: number;
  /** When those that have not answered are given up. */
  readonly answerMs?: number;
}

type Mutable = { -readonly [Key in keyof ProbeResult]: ProbeResult[Key] };

type Question = 'small' | 'large' | 'back';

/**
 * Asks members over gossip's own datagrams, from a socket of its own: who answers, how large datagrams may
 * be, and who reaches our node unasked. It takes part in nothing, and needs no node that runs here.
 */
export class GossipProbe {
  readonly #deps: GossipProbeDeps;
  readonly #results = new Map<string, Mutable>();
  /** What was asked of whom, by the number that comes back. */
  readonly #asked = new Map<
    number,
    { readonly target: ProbeTarget; readonly question: Question }
  >();
  readonly #hosts = new Set<string>();
  readonly #answerMs: number;
  #finish: () => void = () => {};

  constructor(deps: GossipProbeDeps) {
    this.#deps = deps;
    this.#answerMs = deps.answerMs ?? answerMsDefault;
  }

  /** Resolves when all have answered everything, or the time is up; by name. */
  async probe(targets: readonly ProbeTarget[]): Promise<ReadonlyMap<string, ProbeResult>> {
    if (targets.length === 0) return new Map();
    const { datagrams, clock, self } = this.#deps;
    for (const { name, address, isOwn = false } of targets) {
      this.#results.set(name, {
        answers: 'no',
        answersLarge: false,
        reachesUs: isOwn ? true : null,
        hearsUs: null,
      });
      this.#hosts.add(address.host);
    }
    this.#hosts.add(self.address.host);
    await datagrams.start((from, bytes) => this.#receive(from, bytes));
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#finish = resolve;
    const cancels = askAgainMs.map((delayMs) => clock.after(delayMs, () => this.#askAll(targets)));
    cancels.push(clock.after(this.#answerMs, resolve));
    await promise;
    for (const cancel of cancels) cancel();
    await datagrams.stop();
    return this.#results;
  }

  #askAll(targets: readonly ProbeTarget[]): void {
    for (const target of targets) {
      const known = this.#results.get(target.name);
      if (known?.answers !== 'directly' || known.hearsUs === null) this.#query(target, 'small');
      if (known?.answersLarge !== true) this.#query(target, 'large');
      if (known?.reachesUs !== true) this.#askToPingUs(target);
    }
  }

  #number(target: ProbeTarget, question: Question): number {
    const number = this.#deps.random.uint32() >>> 1;
    this.#asked.set(number, { target, question });
    return number;
  }

  #query(target: ProbeTarget, question: 'small' | 'large'): void {
    const { self, queryTime } = this.#deps;
    const paddingBytes = question === 'large' ? largeBytes - overheadBytes : 0;
    const message = encodeMessage(serfTypes.query, query, {
      lTime: queryTime,
      id: this.#number(target, question),
      addr: ipToBytes(self.address.host) ?? new Uint8Array(0),
      port: self.address.port,
      sourceNode: self.name,
      filters: [],
      flags: queryFlags.ack | queryFlags.noBroadcast,
      relayFactor: question === 'small' ? relays : 0,
      timeout: this.#answerMs * nanosecondsPerMs,
      name: doctorQuery,
      payload: encodeDoctorQuestion(self.nodeId, paddingBytes),
    });
    this.#send(target.address, concatBytes(Uint8Array.of(messageTypes.user), message));
  }

  /** The member pings our node, and tells us how that went. */
  #askToPingUs(target: ProbeTarget): void {
    const { self } = this.#deps;
    const ip = ipToBytes(self.address.host);
    if (self.gossipPort === null || ip === undefined) return;
    const message = encodeMessage(messageTypes.indirectPing, indirectPing, {
      seqNo: this.#number(target, 'back'),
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
    for (const message of messages) this.#take(from, message);
    const isComplete = [...this.#results.values()].every(
      ({ answers, answersLarge, reachesUs, hearsUs }) =>
        answers === 'directly' &&
        answersLarge &&
        hearsUs !== null &&
        (reachesUs === true || this.#deps.self.gossipPort === null),
    );
    if (isComplete) this.#finish();
  }

  #take(from: Endpoint, message: Uint8Array): void {
    const [type, inner] = message;
    if (type === messageTypes.ack) {
      const decoded = decode(ack, message, 1);
      if (decoded.problem === undefined) this.#pinged(decoded.value.seqNo, true);
    } else if (type === messageTypes.nack) {
      const decoded = decode(nack, message, 1);
      if (decoded.problem === undefined) this.#pinged(decoded.value.seqNo, false);
    } else if (type === messageTypes.user && inner === serfTypes.queryResponse) {
      const decoded = decode(queryResponse, message, 2);
      if (decoded.problem === undefined) this.#answered(from, decoded.value);
    }
  }

  #pinged(number: number, reachesUs: boolean): void {
    const asked = this.#asked.get(number);
    const known = asked === undefined ? undefined : this.#results.get(asked.target.name);
    if (asked?.question === 'back' && known !== undefined) known.reachesUs ||= reachesUs;
  }

  #answered(from: Endpoint, { id, flags, payload }: QueryResponseMessage): void {
    const asked = this.#asked.get(id);
    const known = asked === undefined ? undefined : this.#results.get(asked.target.name);
    if (asked === undefined || known === undefined) return;
    const isRelayed = from.host !== asked.target.address.host && this.#hosts.has(from.host);
    if (!isRelayed) known.answers = 'directly';
    else if (known.answers === 'no') known.answers = 'relayed';
    if (asked.question === 'large') known.answersLarge = true;
    if ((flags & queryFlags.ack) === 0) known.hearsUs ??= parseDoctorAnswer(payload) ?? null;
  }
}
