import { equalBytes, fromHex, toHex } from '../../../lib/bytes.ts';
import { MusterError } from '../../../lib/errors.ts';
import { addressGroup, FairShare, networkOf } from '../../../lib/fair-share.ts';
import { limits } from '../../../lib/limits.ts';
import { approvalDigits, commitmentTo, nonceBytes } from '../model/approval.ts';
import {
  type JoinAnswer,
  type JoinPoll,
  type JoinProgress,
  type JoinRequestState,
  type JoinReveal,
  joinRequestMs,
  joinRequestTransitions,
  joinSilenceMs,
} from '../model/join-messages.ts';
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
  /** Monotonic ms. */
  readonly deadlineMs: number;
  state: JoinRequestState;
  digits: string | null;
  answer: JoinAnswer | null;
  /** Monotonic ms: when its node asked last, or was answered. */
  heardMs: number;
  /** Ends the long poll under way. */
  wake: (() => void) | null;
}

/**
 * The machines that wait for approval: soft state, since one that is forgotten asks again. Each request is a
 * guess at the six digits, so that there can be only a few: one that expired, or had to make room, counts
 * until its time is over.
 */
export class JoinRequests {
  readonly #deps: EnrolmentDeps;
  readonly #requests = new Map<string, JoinRequest>();
  readonly #places = new FairShare<JoinRequest>(limits.joinRequestsMax);

  constructor(deps: EnrolmentDeps) {
    this.#deps = deps;
  }

  /**
   * Rejects with RESOURCE_EXHAUSTED when there were too many, from this address, its network or in all; when
   * too many wait, one from where most of them came has to go.
   */
  open(
    application: CheckedApplication,
    commitment: Uint8Array,
    source: string,
  ): { readonly id: string; readonly controllerNonce: Uint8Array } {
    this.#age();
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
      answer: null,
      heardMs: this.#deps.clock.now(),
      wake: null,
    };
    this.#requests.set(request.id, request);
    for (const excess of this.#places.take(addressGroup(source), request)) {
      become(excess, 'expired');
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
    if (fromGroup >= limits.joinRequestsPerAddressMax) throw tooMany('from this address');
    if (fromNetwork >= limits.joinRequestsPerNetworkMax) throw tooMany('from this network');
    if (guesses.length >= limits.joinRequestsOpenedMax) throw tooMany('from many networks');
  }

  /** The node shows its nonce; from now on both sides know the digits. */
  reveal(message: JoinReveal): void {
    const { request, nodeNonce } = this.#own(message);
    if (request.state === 'revealed') return;
    become(request, 'revealed');
    request.digits = approvalDigits(sha256, {
      caFingerprint: Buffer.from(this.#deps.authority.fingerprint, 'hex'),
      identityPublicKey: request.application.publicKey,
      requestDigest: request.application.requestDigest,
      nodeNonce,
      controllerNonce: request.controllerNonce,
    });
    this.#deps.onRequest?.(describe(request));
  }

  /** Resolves when the request is decided or expired, at last after the time asked for. */
  async poll(message: JoinPoll): Promise<JoinProgress> {
    const { request } = this.#own(message);
    if (isUndecided(request)) {
      const leftMs = request.deadlineMs - this.#deps.clock.now();
      await this.#decision(request, Math.min(message.wait_ms, leftMs));
      request.heardMs = this.#deps.clock.now();
      this.#age();
    }
    if (request.answer) return { state: 'approved', answer: request.answer };
    const { state } = request;
    return { state: state === 'denied' || state === 'expired' ? state : 'waiting' };
  }

  /** Those that are not decided and whose machine still asks, oldest first. */
  list(): readonly JoinRequestInfo[] {
    this.#age();
    return [...this.#requests.values()]
      .filter((request) => isUndecided(request) && this.#isThere(request))
      .map(describe);
  }

  /** The application a person may approve. Throws NOT_FOUND, or CONFLICT when it is not ready. */
  approvable(id: string): CheckedApplication {
    const request = this.#find(id);
    checkStep(request, 'approved');
    if (!this.#isThere(request)) throw gone(request);
    return request.application;
  }

  approve(id: string, answer: JoinAnswer): void {
    const request = this.#find(id);
    // The node is a member by now, even if its request expired while it was written down.
    request.state = 'approved';
    this.#places.giveBack(request);
    request.answer = answer;
    request.wake?.();
  }

  deny(id: string): void {
    const request = this.#find(id);
    become(request, 'denied');
    this.#places.giveBack(request);
    request.wake?.();
  }

  /** Nobody can decide on them any more: their digits are for a CA that signs no more. */
  expire(): void {
    for (const request of this.#requests.values()) {
      if (!isUndecided(request)) continue;
      become(request, 'expired');
      this.#places.giveBack(request);
      request.wake?.();
    }
  }

  /** Ends all long polls; the nodes ask another controller, or this one again. */
  stop(): void {
    for (const request of this.#requests.values()) {
      this.#places.giveBack(request);
      request.wake?.();
    }
    this.#requests.clear();
  }

  #decision(request: JoinRequest, waitMs: number): Promise<void> {
    // One poll for each request: an older one, whose connection may be gone, is answered now.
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
    this.#age();
    const request = this.#requests.get(id);
    if (request) return request;
    throw new MusterError('NOT_FOUND', 'there is no such join request', {
      suggestion: 'see what waits: muster nodes requests',
    });
  }

  /** The request, for the node that made it: nobody else knows the nonce. */
  #own(message: JoinReveal): { request: JoinRequest; nodeNonce: Uint8Array } {
    const request = this.#find(message.request_id);
    const nodeNonce = fromHex(message.nonce) ?? new Uint8Array();
    if (equalBytes(commitmentTo(sha256, nodeNonce), request.commitment)) {
      return { request, nodeNonce };
    }
    throw new MusterError('PERMISSION_DENIED', 'the nonce does not fit this join request', {
      suggestion: 'start again: muster join',
    });
  }

  /** It keeps its place all the same: see above. */
  #isThere({ wake, heardMs }: JoinRequest): boolean {
    return wake !== null || this.#deps.clock.now() - heardMs < joinSilenceMs;
  }

  /** Requests expire at their deadline, and are forgotten when their node has had time to hear of it. */
  #age(): void {
    const now = this.#deps.clock.now();
    for (const request of this.#requests.values()) {
      if (isUndecided(request) && now >= request.deadlineMs) {
        become(request, 'expired');
        this.#places.giveBack(request);
      }
      if (now >= request.deadlineMs + joinRequestMs) this.#requests.delete(request.id);
    }
  }
}

function isUndecided(request: JoinRequest): boolean {
  return Object.keys(joinRequestTransitions[request.state]).length > 0;
}

function checkStep(request: JoinRequest, next: JoinRequestState): void {
  if (joinRequestTransitions[request.state][next] !== undefined) return;
  throw new MusterError('CONFLICT', `a join request that is ${request.state} cannot be ${next}`, {
    details: `request ${request.id} of ${request.application.name}`,
  });
}

function become(request: JoinRequest, next: JoinRequestState): void {
  checkStep(request, next);
  request.state = next;
}

function describe(request: JoinRequest): JoinRequestInfo {
  const { id, application, source, state, digits, requestedAt } = request;
  const { nodeId, name } = application;
  const expiresAt = requestedAt + joinRequestMs;
  return { id, nodeId, name, source, state, digits, requestedAt, expiresAt };
}

function gone({ application, source }: JoinRequest): MusterError {
  return new MusterError('CONFLICT', 'the machine that asked to join does so no longer', {
    details: `${application.name} at ${source}`,
    suggestion: 'start there again: muster join',
  });
}

function tooMany(where: string): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many machines have asked to join', {
    details: `${where}, in ten minutes`,
    suggestion: 'approve or deny them, wait, or use a join code: muster nodes invite',
  });
}
