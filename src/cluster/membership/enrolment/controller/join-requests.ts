/**
 * Tracks pending requests to join by approval.
 *
 * A request moves from `opened` to `revealed` and then to `approved`. Before approval it can become
 * `denied` or `expired`. The last three states are final (see `joinRequestTransitions`).
 */

import {
  type JoinAnswer,
  type JoinPoll,
  type JoinProgress,
  type JoinRequestState,
  type JoinReveal,
  joinRequestMs,
  joinRequestTransitions,
  joinSilenceMs,
} from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { equalBytes, fromHex, toHex } from '../../../../lib/bytes.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { addressGroup, FairShare, networkOf } from '../../../../lib/fair-share.ts';
import { approvalDigits, commitmentTo, nonceBytes } from '../model.ts';
import {
  type CheckedApplication,
  type EnrolmentDeps,
  type JoinRequestInfo,
  sha256,
} from './admission.ts';

const requestIdBytes = 16;

interface JoinRequest {
  readonly id: string;
  readonly application: CheckedApplication;
  readonly source: string;
  readonly commitment: Uint8Array;
  readonly controllerNonce: Uint8Array;
  readonly requestedAt: number;
  /** Monotonic time in ms. */
  readonly deadlineMs: number;
  state: JoinRequestState;
  digits: string | null;
  response: JoinAnswer | null;
  /** Monotonic time in ms at which the request was opened or its last poll ended. */
  lastPollMs: number;
  /** Ends the current long poll. */
  wake: (() => void) | null;
}

/**
 * Pending join requests. They are held only in memory, because a node can simply request again.
 * Each request gives a man in the middle one chance to match the six verification digits, so
 * requests are rate limited. An evicted request counts towards the limit until its deadline.
 */
export class JoinRequests {
  readonly #deps: EnrolmentDeps;
  readonly #requests = new Map<string, JoinRequest>();
  readonly #slots = new FairShare<JoinRequest>(clusterLimits.joinRequestsMax);

  constructor(deps: EnrolmentDeps) {
    this.#deps = deps;
  }

  /**
   * Opens a request. Rejects with RESOURCE_EXHAUSTED above the per-address, per-network or total
   * limit. If too many are pending, evicts one from the source that has the most.
   */
  open(
    application: CheckedApplication,
    commitment: Uint8Array,
    source: string,
  ): { readonly id: string; readonly controllerNonce: Uint8Array } {
    this.#sweep();
    this.#checkRate(addressGroup(source));
    const request: JoinRequest = {
      id: toHex(this.#deps.random.bytes(requestIdBytes)),
      application,
      source,
      commitment,
      controllerNonce: this.#deps.random.bytes(nonceBytes),
      requestedAt: this.#deps.clock.wallNow(),
      deadlineMs: this.#deps.clock.now() + joinRequestMs,
      state: 'opened',
      digits: null,
      response: null,
      lastPollMs: this.#deps.clock.now(),
      wake: null,
    };
    this.#requests.set(request.id, request);
    for (const excess of this.#slots.take(addressGroup(source), request)) {
      transition(excess, 'expired');
      excess.wake?.();
    }
    if (isUndecided(request)) return request;
    throw tooMany('from many networks');
  }

  #checkRate(group: string): void {
    const now = this.#deps.clock.now();
    const guesses = [...this.#requests.values()]
      .filter(
        ({ state, deadlineMs }) => state !== 'denied' && state !== 'approved' && now < deadlineMs,
      )
      .map(({ source }) => addressGroup(source));
    const fromGroup = guesses.filter((other) => other === group).length;
    const network = networkOf(group);
    const fromNetwork = guesses.filter((other) => networkOf(other) === network).length;
    if (fromGroup >= clusterLimits.joinRequestsPerAddressMax) throw tooMany('from this address');
    if (fromNetwork >= clusterLimits.joinRequestsPerNetworkMax) throw tooMany('from this network');
    if (guesses.length >= clusterLimits.joinRequestsTotalMax) throw tooMany('from many networks');
  }

  /** Accepts the node's nonce, after which both sides can compute the verification digits. */
  reveal(message: JoinReveal): void {
    const { request, nodeNonce } = this.#authenticate(message);
    if (request.state === 'revealed') return;
    transition(request, 'revealed');
    request.digits = approvalDigits(sha256, {
      caFingerprint: Buffer.from(this.#deps.authority.fingerprint, 'hex'),
      identityPublicKey: request.application.publicKey,
      requestDigest: request.application.requestDigest,
      nodeNonce,
      controllerNonce: request.controllerNonce,
    });
    this.#deps.onRequest?.(toInfo(request));
  }

  /** Resolves when the request is decided or expires, or after `wait_ms` at the latest. */
  async poll(message: JoinPoll): Promise<JoinProgress> {
    const { request } = this.#authenticate(message);
    if (isUndecided(request)) {
      const leftMs = request.deadlineMs - this.#deps.clock.now();
      await this.#waitForDecision(request, Math.min(message.wait_ms, leftMs));
      request.lastPollMs = this.#deps.clock.now();
      this.#sweep();
    }
    if (request.response) return { state: 'approved', answer: request.response };
    const { state } = request;
    return { state: state === 'denied' || state === 'expired' ? state : 'waiting' };
  }

  /** Returns the undecided requests whose node is still polling, oldest first. */
  list(): readonly JoinRequestInfo[] {
    this.#sweep();
    return [...this.#requests.values()]
      .filter((request) => isUndecided(request) && this.#isPolling(request))
      .map(toInfo);
  }

  /**
   * Returns the application to approve. Throws NOT_FOUND, or CONFLICT if it cannot be approved now.
   */
  approvable(id: string): CheckedApplication {
    const request = this.#find(id);
    checkTransition(request, 'approved');
    if (!this.#isPolling(request)) throw abandonedError(request);
    return request.application;
  }

  approve(id: string, answer: JoinAnswer): void {
    const request = this.#find(id);
    // The commit has made the node a member, so mark the request approved even if it expired
    // meanwhile.
    request.state = 'approved';
    this.#slots.release(request);
    request.response = answer;
    request.wake?.();
  }

  deny(id: string): void {
    const request = this.#find(id);
    transition(request, 'denied');
    this.#slots.release(request);
    request.wake?.();
  }

  /**
   * Expires all undecided requests after a CA rotation, because their verification digits are
   * derived from the old CA's fingerprint.
   */
  expire(): void {
    for (const request of this.#requests.values()) {
      if (!isUndecided(request)) continue;
      transition(request, 'expired');
      this.#slots.release(request);
      request.wake?.();
    }
  }

  /** Ends all long polls. The nodes retry with this or another controller. */
  stop(): void {
    for (const request of this.#requests.values()) {
      this.#slots.release(request);
      request.wake?.();
    }
    this.#requests.clear();
  }

  #waitForDecision(request: JoinRequest, waitMs: number): Promise<void> {
    // Allow one poll per request. End any earlier poll, whose connection may be dead.
    request.wake?.();
    return new Promise((resolve) => {
      const wake = () => {
        cancel();
        if (request.wake === wake) request.wake = null;
        resolve();
      };
      const cancel = this.#deps.clock.after(waitMs, wake);
      request.wake = wake;
    });
  }

  #find(id: string): JoinRequest {
    this.#sweep();
    const request = this.#requests.get(id);
    if (request) return request;
    throw new MusterError('NOT_FOUND', 'join request not found', {
      suggestion: 'list the pending requests: muster nodes requests',
    });
  }

  /**
   * Finds a request and authenticates the caller by the nonce, which only the joining node knows.
   */
  #authenticate(message: JoinReveal): { request: JoinRequest; nodeNonce: Uint8Array } {
    const request = this.#find(message.request_id);
    const nodeNonce = fromHex(message.nonce) ?? new Uint8Array();
    if (equalBytes(commitmentTo(sha256, nodeNonce), request.commitment)) {
      return { request, nodeNonce };
    }
    throw new MusterError('PERMISSION_DENIED', 'the nonce does not match this join request', {
      suggestion: 'start again: muster join',
    });
  }

  /** Whether the node is still polling. An abandoned request still counts towards the limits. */
  #isPolling({ wake, lastPollMs }: JoinRequest): boolean {
    return wake !== null || this.#deps.clock.now() - lastPollMs < joinSilenceMs;
  }

  /**
   * Expires requests at their deadline, and deletes them once the node has had time to see the
   * result.
   */
  #sweep(): void {
    const now = this.#deps.clock.now();
    for (const request of this.#requests.values()) {
      if (isUndecided(request) && now >= request.deadlineMs) {
        transition(request, 'expired');
        this.#slots.release(request);
      }
      if (now >= request.deadlineMs + joinRequestMs) this.#requests.delete(request.id);
    }
  }
}

function isUndecided(request: JoinRequest): boolean {
  return Object.keys(joinRequestTransitions[request.state]).length > 0;
}

function checkTransition(request: JoinRequest, next: JoinRequestState): void {
  if (joinRequestTransitions[request.state][next] !== undefined) return;
  throw new MusterError('CONFLICT', `a join request that is ${request.state} cannot be ${next}`, {
    details: `request ${request.id} from ${request.application.name}`,
  });
}

function transition(request: JoinRequest, next: JoinRequestState): void {
  checkTransition(request, next);
  request.state = next;
}

function toInfo(request: JoinRequest): JoinRequestInfo {
  const { id, application, source, state, digits, requestedAt } = request;
  const { nodeId, name } = application;
  const expiresAt = requestedAt + joinRequestMs;
  return { id, nodeId, name, source, state, digits, requestedAt, expiresAt };
}

function abandonedError({ application, source }: JoinRequest): MusterError {
  return new MusterError('CONFLICT', 'the node is no longer waiting to join', {
    details: `${application.name} at ${source}`,
    suggestion: 'run muster join on that machine again',
  });
}

function tooMany(where: string): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many join requests', {
    details: `too many requests arrived ${where} within ten minutes`,
    suggestion:
      'approve or deny the pending requests, wait, or use a join code: muster nodes invite',
  });
}
