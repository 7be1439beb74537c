/**
 * API handlers for enrolment: managing join requests, and the endpoints for joining
 * nodes.
 */

import { codeAddressesMax } from '../../../../domain/cluster/join-code.ts';
import type {
  ControllerAddress,
  JoinAnswer,
  JoinByApproval,
  JoinByCode,
  JoinOffer,
  JoinPoll,
  JoinProgress,
  JoinReveal,
  NodeRenewal,
  NodeRenewed,
} from '../../../../domain/cluster/join-messages.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import type { Call } from '../../../../platform/controller.ts';
import type { Caller } from '../../../../platform/http/api/caller.ts';
import type { Operations } from '../../../../platform/http/api/endpoint.ts';
import type { joining as endpoints, JoinRequestView } from '../api.ts';
import type { JoinRequestInfo } from './admission.ts';
import type { Enrolment } from './enrolment.ts';

/** Creates the handlers that manage join requests. */
export function joiningOperations(enrolment: Enrolment): Operations<typeof endpoints, Call> {
  const requestOf = (id: string): JoinRequestInfo => {
    const request = enrolment.listRequests().find((other) => other.id === id);
    if (request !== undefined) return request;
    throw new MusterError('NOT_FOUND', 'join request not found', {
      details: 'the request may have been approved or denied, or may have expired',
      suggestion: 'see: muster nodes requests',
    });
  };
  return {
    requests: () => enrolment.listRequests().map(requestView),
    /**
     * Approves a join request. If `digits` is given, it must match the request's verification
     * digits.
     */
    async approve({ id, digits, lent: isUntrusted = false }, { commit }) {
      const request = requestOf(id);
      if (digits !== undefined && digits !== request.digits) throw digitsMismatchError(request);
      const node = await enrolment.approve(id, commit, { isUntrusted });
      return { ...requestView(request), name: node.name, state: 'approved' };
    },
    async deny({ id }, { commit }) {
      const request = requestOf(id);
      await enrolment.deny(id, commit);
      return { ...requestView(request), state: 'denied' };
    },
  };
}

/** The main address of every controller, then their second addresses, and so on. */
export function invitationAddresses(controllers: readonly ControllerAddress[]): readonly string[] {
  const ranked = controllers.flatMap(({ https, other_https: others = [] }) =>
    [https, ...others].map((address, rank) => ({ address, rank })),
  );
  const sorted = ranked.toSorted((a, b) => a.rank - b.rank).map(({ address }) => address);
  return [...new Set(sorted)].slice(0, codeAddressesMax);
}

function requestView(request: JoinRequestInfo): JoinRequestView {
  return {
    id: request.id,
    name: request.name,
    address: request.source,
    digits: request.digits,
    requested_at: isoTime(request.requestedAt),
    expires_at: isoTime(request.expiresAt),
    state: request.state,
  };
}

function digitsMismatchError(request: JoinRequestInfo): MusterError {
  return new MusterError('CONFLICT', 'the digits do not match the join request', {
    details:
      request.digits === null
        ? 'the join request has no confirmation digits yet'
        : `the confirmation digits of the join request are ${request.digits}`,
    suggestion: 'check the digits on the joining machine; if they differ, deny the request',
  });
}

/**
 * Handlers for joining nodes. These need no sign-in; `Enrolment` verifies the credentials in the
 * body.
 */
export class JoinOperations {
  readonly #enrolment: Enrolment;

  constructor(enrolment: Enrolment) {
    this.#enrolment = enrolment;
  }

  redeem(caller: Caller, message: JoinByCode): Promise<JoinAnswer> {
    return this.#enrolment.redeemJoinCode(message, caller.source);
  }

  renew(message: NodeRenewal): Promise<NodeRenewed> {
    return this.#enrolment.renewWithoutLink(message);
  }

  open(caller: Caller, message: JoinByApproval): Promise<JoinOffer> {
    return this.#enrolment.openRequest(message, caller.source);
  }

  reveal(id: string, message: JoinReveal): void {
    checkId(id, message);
    this.#enrolment.reveal(message);
  }

  async poll(id: string, message: JoinPoll): Promise<JoinProgress> {
    checkId(id, message);
    return await this.#enrolment.poll(message);
  }
}

function checkId(id: string, message: JoinReveal): void {
  if (message.request_id === id) return;
  throw new MusterError('INVALID_ARGUMENT', 'the request ids in the path and body differ');
}
