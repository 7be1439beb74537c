/**
 * The failure detector of the SWIM gossip protocol.
 *
 * A probe starts with a direct UDP ping. If that times out, this node asks other members to ping
 * the target (indirect pings), and at the same time pings it over TCP. If no ack arrives by the end
 * of the probe interval, the member is marked as suspect. At most one probe runs at a time.
 */

import { type Address, ipToText } from '../../../../../lib/ip-address.ts';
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
import { isDeadOrLeft, type SwimMember } from './member.ts';
import type { SwimContext } from './swim-types.ts';
import type { Timer } from './timers.ts';

/**
 * The protocol versions that a peer needs to support pings over TCP, and to report a failed
 * indirect ping (a nack).
 */
const streamPingVersionMin = 3;
const nackVersionMin = 4;

/** Callbacks of a ping that awaits its ack. */
interface AckHandler {
  acked(): void;
  nacked(): void;
}

/** Probes members in turn, and handles pings from other nodes. */
export class Prober {
  readonly #context: SwimContext;
  readonly #suspected: (member: SwimMember) => void;
  readonly #ackHandlers = new Map<number, AckHandler>();
  #sequence = 0;
  #relayed = 0;
  #isProbing = false;

  /** @param suspected Called when a member fails all stages of a probe. */
  constructor(context: SwimContext, suspected: (member: SwimMember) => void) {
    this.#context = context;
    this.#suspected = suspected;
  }

  /** Probes the next member, unless a probe is in progress. */
  probeNext(): void {
    if (this.#isProbing) return;
    const { members, name, timers, profile } = this.#context;
    const member = members.nextToProbe(
      (candidate) => candidate.name !== name && !isDeadOrLeft(candidate),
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
      this.#ackHandlers.delete(seqNo);
      ackTimer.cancel();
      probeTimer.cancel();
    };
    const ackTimer = timers.after(profile.probeTimeoutMs, () => {
      failure = this.#probeIndirectly(member, seqNo, lengthMs - profile.probeTimeoutMs);
    });
    const probeTimer = timers.after(lengthMs, () => {
      done();
      this.#handleProbeTimeout(member, failure);
    });
    this.#isProbing = true;
    this.#ackHandlers.set(seqNo, {
      acked: () => {
        done();
        awareness.add(-1);
        if (failure === undefined) delegate.notifyPingComplete(member, timers.now - sentAt);
      },
      nacked: () => {
        if (failure !== undefined) failure.nacks += 1;
      },
    });
    this.#sendPing(member, seqNo);
  }

  /**
   * Pings a member. If this node suspects that the member has failed, the packet also contains the
   * suspect message. A member that is alive can then immediately announce that it is.
   */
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

  #probeIndirectly(member: SwimMember, seqNo: number, timeoutMs: number): FailedPing {
    const { members, profile, name, send, sendStreamRequest } = this.#context;
    const failure: FailedPing = { nacksExpected: 0, nacks: 0, isReachableOverTcp: false };
    const relays = members.pick(
      profile.indirectChecks,
      (other) => other.state === 'alive' && other.name !== name && other.name !== member.name,
    );
    for (const relay of relays) {
      const wantsNack = relay.versions.pMax >= nackVersionMin;
      if (wantsNack) failure.nacksExpected += 1;
      const request = {
        ...this.#ping(seqNo, member.name),
        target: member.ip,
        port: member.address.port,
        nack: wantsNack,
      };
      send(relay.address, encodeMessage(messageTypes.indirectPing, indirectPing, request));
    }
    if (member.versions.pMax >= streamPingVersionMin) {
      const message = encodeMessage(messageTypes.ping, ping, this.#ping(seqNo, member.name));
      sendStreamRequest(member.address, message, timeoutMs, (response) => {
        if (typeof response === 'string' || response.type !== 'ack') return;
        failure.isReachableOverTcp = response.ack.seqNo === seqNo;
      });
    }
    return failure;
  }

  /**
   * Ends a probe that got no UDP ack. The members that were asked to ping the target should each
   * have reported their failure with a nack. If those are missing too, this node's own network is
   * probably at fault, so its health score worsens (see `Awareness`).
   */
  #handleProbeTimeout(member: SwimMember, failure: FailedPing | undefined): void {
    const { awareness, counters } = this.#context;
    if (failure?.isReachableOverTcp === true) {
      awareness.add(-1);
      return;
    }
    counters.failedProbes += 1;
    const { nacksExpected = 0, nacks = 0 } = failure ?? {};
    awareness.add(nacksExpected > 0 ? Math.max(0, nacksExpected - nacks) : 1);
    this.#suspected(member);
  }

  /** Acks a ping, unless it is addressed to another node name. */
  handlePing(from: Address, message: Ping): void {
    const { name, counters, send } = this.#context;
    if (message.node !== '' && message.node !== name) {
      counters.pingsForOthers += 1;
      return;
    }
    const response = { seqNo: message.seqNo, payload: new Uint8Array(0) };
    send(replyAddress(message, from), encodeMessage(messageTypes.ack, ack, response));
  }

  /**
   * Pings a target on behalf of another node. Sends that node an ack if the target responds, and
   * otherwise a nack (negative acknowledgement) if it requested one.
   */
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
    const { seqNo: requestSeqNo } = request;
    const requester = replyAddress(request, from);
    this.#relayed += 1;
    const done = (): void => {
      this.#relayed -= 1;
      this.#ackHandlers.delete(seqNo);
      timeout.cancel();
    };
    const timeout: Timer = timers.after(profile.probeTimeoutMs, () => {
      done();
      if (request.nack) {
        send(requester, encodeMessage(messageTypes.nack, nack, { seqNo: requestSeqNo }));
      }
    });
    this.#ackHandlers.set(seqNo, {
      acked: () => {
        done();
        const response = { seqNo: requestSeqNo, payload: new Uint8Array(0) };
        send(requester, encodeMessage(messageTypes.ack, ack, response));
      },
      nacked: () => {},
    });
    const target = { host, port: request.port || this.#context.address.port };
    send(target, encodeMessage(messageTypes.ping, ping, this.#ping(seqNo, request.node)));
  }

  handleAck(message: Ack): void {
    this.#ackHandlers.get(message.seqNo)?.acked();
  }

  handleNack(seqNo: number): void {
    this.#ackHandlers.get(seqNo)?.nacked();
  }
}

/** The progress of the fallback probes after a direct ping timed out. */
interface FailedPing {
  nacksExpected: number;
  nacks: number;
  isReachableOverTcp: boolean;
}

/** The source address in the message, or the packet's source if the message has none. */
function replyAddress(
  message: { readonly sourceAddr: Uint8Array; readonly sourcePort: number },
  from: Address,
): Address {
  const host = ipToText(message.sourceAddr);
  return host === undefined || message.sourcePort === 0 ? from : { host, port: message.sourcePort };
}
