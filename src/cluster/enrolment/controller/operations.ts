import { createHash } from 'node:crypto';
import type { Call } from '../../../accounts/controller/audit.ts';
import { installLine, type ProgramOperations } from '../../../install/controller.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Platform } from '../../../lib/executable.ts';
import type { ProgramFile } from '../../../lib/ports/process.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { type Caller, makerOf } from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { ControllerView } from '../../api.ts';
import { defaultLocalRole } from '../../identity/model/node-record.ts';
import type { ActiveJoinCodeView, joining as endpoints, JoinRequestView } from '../api.ts';
import type { JoinCodeRecord } from '../model/join-code.ts';
import type {
  JoinAnswer,
  JoinByApproval,
  JoinByCode,
  JoinOffer,
  JoinPoll,
  JoinProgress,
  JoinReveal,
  MemberRenewal,
  MemberRenewed,
} from '../model/join-messages.ts';
import type { JoinRequestInfo } from './admission.ts';
import type { Enrolment } from './enrolment.ts';

/** Addresses that fit in a join code. */
const codeAddressesMax = 4;

export interface JoiningDeps {
  readonly enrolment: Enrolment;
  controllers(): readonly ControllerView[];
}

/** What members do about machines that join. */
export function joiningOperations({
  enrolment,
  controllers,
}: JoiningDeps): Operations<typeof endpoints, Call> {
  const requestOf = (id: string): JoinRequestInfo => {
    const request = enrolment.listRequests().find((other) => other.id === id);
    if (request !== undefined) return request;
    throw new MusterError('NOT_FOUND', 'there is no such request', {
      details: 'it may have been decided, or have expired',
      suggestion: 'see: muster nodes requests',
    });
  };
  return {
    async invite(wanted, { caller, commit }) {
      const { ttl_ms: ttlMs, roles, local_role: localRole = defaultLocalRole } = wanted;
      const addresses = controllers().map(({ https }) => https);
      const options = {
        addresses: addresses.slice(0, codeAddressesMax),
        ...(ttlMs !== undefined && { ttlMs }),
        ...(roles !== undefined && { roles }),
        localRole,
        maker: makerOf(caller),
      };
      const made = await enrolment.createJoinCode(options, commit);
      return {
        id: made.id,
        code: made.code,
        expires_at: isoTime(made.expiresAt),
        command: `muster join ${made.code}`,
        install_command: installLine(`https://${addresses[0]}`, made.id, made.code),
        local_role: localRole,
      };
    },
    /** The newest first. */
    invitations: async () => (await enrolment.openJoinCodes()).map(openJoinCodeView),
    endInvitation: async ({ id }, { commit }) =>
      openJoinCodeView(await enrolment.endJoinCode(id, commit)),
    requests: () => enrolment.listRequests().map(requestView),
    /** With digits, only when they are those of the request. */
    async approve({ id, digits, local_role: localRole = defaultLocalRole }, { commit }) {
      const request = requestOf(id);
      if (digits !== undefined && digits !== request.digits) throw otherDigits(request);
      const node = await enrolment.approve(id, commit, { localRole });
      return { ...requestView(request), name: node.name, state: 'approved' };
    },
    async deny({ id }, { commit }) {
      const request = requestOf(id);
      await enrolment.deny(id, commit);
      return { ...requestView(request), state: 'denied' };
    },
  };
}

function openJoinCodeView(record: JoinCodeRecord): ActiveJoinCodeView {
  return {
    id: record.id,
    created_at: isoTime(record.createdAt),
    expires_at: isoTime(record.expiresAt),
    roles: record.roles,
    local_role: record.localRole,
  };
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

function otherDigits(request: JoinRequestInfo): MusterError {
  return new MusterError('CONFLICT', 'the request shows other digits', {
    details: request.digits === null ? 'it shows none yet' : `it shows ${request.digits}`,
    suggestion: 'compare them with the machine that joins; if they differ there too, deny it',
  });
}

/** What a machine does that is no member yet: nobody signs in for it, enrolment judges what it shows. */
export class JoinOperations {
  readonly #enrolment: Enrolment;
  readonly #programs: ProgramOperations;

  constructor(enrolment: Enrolment, programs: ProgramOperations) {
    this.#enrolment = enrolment;
    this.#programs = programs;
  }

  redeem(caller: Caller, message: JoinByCode): Promise<JoinAnswer> {
    return this.#enrolment.redeemJoinCode(message, caller.source);
  }

  renew(message: MemberRenewal): Promise<MemberRenewed> {
    return this.#enrolment.renewWithoutLink(message);
  }

  open(caller: Caller, message: JoinByApproval): Promise<JoinOffer> {
    return this.#enrolment.openRequest(message, caller.source);
  }

  reveal(id: string, message: JoinReveal): void {
    checkId(id, message);
    this.#enrolment.reveal(message);
  }

  /**
   * Which bytes are Muster for that machine, and the proof that this cluster says so: the machine has the
   * join code, and trusts no certificate yet. Null: they are being made, ask again.
   * @param invitation id of a join code that is open; else rejects with UNAUTHENTICATED
   */
  async program(
    invitation: string,
    platform: Platform,
  ): Promise<{ readonly sha256: string; readonly proof: string } | null> {
    const key = await this.#keyOf(invitation);
    const file = await this.#programs.within(platform);
    if (file === null) return null;
    // Both have a fixed length, so that nothing can be put behind them.
    const proof = createHash('sha256').update(key + file.sha256);
    return { sha256: file.sha256, proof: proof.digest('hex') };
  }

  async openProgram(invitation: string, platform: Platform): Promise<ProgramFile> {
    await this.#keyOf(invitation);
    return await this.#programs.file(platform);
  }

  async #keyOf(invitation: string): Promise<string> {
    const codes = await this.#enrolment.openJoinCodes();
    const key = codes.find(({ id }) => id === invitation)?.textHash;
    if (key !== undefined) return key;
    throw new MusterError('UNAUTHENTICATED', 'nobody is invited by this', {
      details: 'the join code was used, has expired, or was ended',
      suggestion: 'make a new one on a machine of the cluster: muster nodes invite',
    });
  }

  async poll(id: string, message: JoinPoll): Promise<JoinProgress> {
    checkId(id, message);
    return await this.#enrolment.poll(message);
  }
}

function checkId(id: string, message: JoinReveal): void {
  if (message.request_id === id) return;
  throw new MusterError('INVALID_ARGUMENT', 'the path and the body name different requests');
}
