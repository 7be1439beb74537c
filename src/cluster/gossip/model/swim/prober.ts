import { swimLimits } from '../wire/limits.ts';
import {
  type Ack,
  accusation,
  ack,
  type IndirectPing,
  indirectPing,
  messageTypes,
  nack,
  type Ping,
  ping,
} from '../wire/messages.ts';
import { encodeMessage } from '../wire/struct.ts';
import { type Address, ipToText } from './address.ts';
import { isGone, type SwimMember } from './member.ts';
import type { SwimContext } from './swim-types.ts';
import type { Timer } from './timers.ts';

/** Versions from which a node answers pings on streams, and says when an indirect ping failed. */
const streamPingVersionMin = 3;
const nackVersionMin = 4;

/** One ping that waits for its answer. */
interface Awaited {
  acked(payload: Uint8Array): void;
  nacked(): void;
}

/** Finds out who is alive: one member after the other, directly, then through others, then by TCP. */
export class Prober {
  readonly #context: SwimContext;
  readonly #suspected: (member: SwimMember) => void;
  readonly #awaited = new Map<number, Awaited>();
  #sequence = 0;
  #relayed = 0;
  #isProbing = false;

  /** @param suspected told of a member that did not answer in any way */
  constructor(context: SwimContext, suspected: (member: SwimMember) => void) {
    this.#context = context;
    this.#suspected = suspected;
  }

  /** Probes the next member, unless one is still being probed. */
  probeNext(): void {
    if (this.#isProbing) return;
    const { members, name, timers, profile } = this.#context;
    const member = members.nextToProbe(
      (candidate) => candidate.name !== name && !isGone(candidate),
      (gone) => timers.now - gone.changedAt > profile.gossipToTheDeadMs,
    );
    if (member !== undefined) this.#probe(member);
  }

  #nextSequence(): number {
    this.#sequence = (this.#sequence + 1) >>> 0;
    return this.#sequence;
  }

  #ping(seqNo: number, node: string): Ping {
    const { ip, address, name } = this.#context;
    return { seqNo, node, sourceAddr: ip, sourcePort: address.port, sourceNode: name };
  }

  #probe(member: SwimMember): void {
    const { timers, profile, awareness, delegate } = this.#context;
    const seqNo = this.#nextSequence();
    const sentAt = timers.now;
    const lengthMs = awareness.scale(profile.probeIntervalMs);
    let failure: FailedPing | undefined;
    const done = (): void => {
      this.#isProbing = false;
      this.#awaited.delete(seqNo);
      slow.cancel();
      end.cancel();
    };
    const slow = timers.after(profile.probeTimeoutMs, () => {
      failure = this.#askOthers(member, seqNo, lengthMs - profile.probeTimeoutMs);
    });
    const end = timers.after(lengthMs, () => {
      done();
      this.#conclude(member, failure);
    });
    this.#isProbing = true;
    this.#awaited.set(seqNo, {
      acked: (payload) => {
        done();
        awareness.add(-1);
        if (failure === undefined) delegate.pinged(member, timers.now - sentAt, payload);
      },
      nacked: () => {
        if (failure !== undefined) failure.nacks += 1;
      },
    });
    this.#sendPing(member, seqNo);
  }

  /** A suspect is told of the suspicion in the same packet, so that it can contradict at once. */
  #sendPing(member: SwimMember, seqNo: number): void {
    const { name, send, sendTo } = this.#context;
    const message = encodeMessage(messageTypes.ping, ping, this.#ping(seqNo, member.name));
    if (member.state === 'alive') {
      send(member.address, message);
      return;
    }
    const { incarnation } = member;
    const suspicion = { incarnation, node: member.name, from: name };
    sendTo(member, [message, encodeMessage(messageTypes.suspect, accusation, suspicion)]);
  }

  #askOthers(member: SwimMember, seqNo: number, timeoutMs: number): FailedPing {
    const { members, profile, name, send, ask } = this.#context;
    const failure: FailedPing = { nacksExpected: 0, nacks: 0, isReachedByStream: false };
    const helpers = members.pick(
      profile.indirectChecks,
      (other) => other.state === 'alive' && other.name !== name && other.name !== member.name,
    );
    for (const helper of helpers) {
      const wantsNack = helper.versions.pMax >= nackVersionMin;
      if (wantsNack) failure.nacksExpected += 1;
      const request = {
        ...this.#ping(seqNo, member.name),
        target: member.ip,
        port: member.address.port,
        nack: wantsNack,
      };
      send(helper.address, encodeMessage(messageTypes.indirectPing, indirectPing, request));
    }
    if (member.versions.pMax >= streamPingVersionMin) {
      const message = encodeMessage(messageTypes.ping, ping, this.#ping(seqNo, member.name));
      ask(member.address, message, timeoutMs, (answer) => {
        if (typeof answer === 'string' || answer.type !== 'ack') return;
        failure.isReachedByStream = answer.ack.seqNo === seqNo;
      });
    }
    return failure;
  }

  /** Nothing came by UDP. Helpers that are silent too say that the trouble is with us. */
  #conclude(member: SwimMember, failure: FailedPing | undefined): void {
    const { awareness, counters } = this.#context;
    if (failure?.isReachedByStream === true) {
      awareness.add(-1);
      return;
    }
    counters.failedProbes += 1;
    const { nacksExpected = 0, nacks = 0 } = failure ?? {};
    awareness.add(nacksExpected > 0 ? Math.max(0, nacksExpected - nacks) : 1);
    this.#suspected(member);
  }

  /** Another node asks whether we are there. */
  handlePing(from: Address, message: Ping): void {
    const { name, counters, delegate, send } = this.#context;
    if (message.node !== '' && message.node !== name) {
      counters.pingsForOthers += 1;
      return;
    }
    const answer = { seqNo: message.seqNo, payload: delegate.ackPayload() };
    send(replyAddress(message, from), encodeMessage(messageTypes.ack, ack, answer));
  }

  /** Another node asks us to ping a third one. */
  handleIndirectPing(from: Address, request: IndirectPing): void {
    const { timers, profile, counters, send } = this.#context;
    const host = ipToText(request.target);
    if (host === undefined) {
      counters.malformedMessages += 1;
      return;
    }
    if (this.#relayed >= swimLimits.relayedPingsMax) {
      counters.tooManyRelays += 1;
      return;
    }
    const seqNo = this.#nextSequence();
    const { seqNo: askedSeqNo } = request;
    const asker = replyAddress(request, from);
    this.#relayed += 1;
    const done = (): void => {
      this.#relayed -= 1;
      this.#awaited.delete(seqNo);
      timeout.cancel();
    };
    const timeout: Timer = timers.after(profile.probeTimeoutMs, () => {
      done();
      if (request.nack) {
        send(asker, encodeMessage(messageTypes.nack, nack, { seqNo: askedSeqNo }));
      }
    });
    this.#awaited.set(seqNo, {
      acked: () => {
        done();
        const answer = { seqNo: askedSeqNo, payload: new Uint8Array(0) };
        send(asker, encodeMessage(messageTypes.ack, ack, answer));
      },
      nacked: () => {},
    });
    const target = { host, port: request.port || this.#context.address.port };
    send(target, encodeMessage(messageTypes.ping, ping, this.#ping(seqNo, request.node)));
  }

  handleAck(message: Ack): void {
    this.#awaited.get(message.seqNo)?.acked(message.payload);
  }

  handleNack(seqNo: number): void {
    this.#awaited.get(seqNo)?.nacked();
  }
}

/** What is known of a ping that was not answered in time. */
interface FailedPing {
  nacksExpected: number;
  nacks: number;
  isReachedByStream: boolean;
}

/** Where the sender says it is reached, else where the packet came from. */
function replyAddress(
  message: { readonly sourceAddr: Uint8Array; readonly sourcePort: number },
  from: Address,
): Address {
  const host = ipToText(message.sourceAddr);
  return host === undefined || message.sourcePort === 0 ? from : { host, port: message.sourcePort };
}
