/**
 * API handlers for enrolment: managing join codes and requests, and the endpoints for joining
 * nodes.
 */

import { createHash } from 'node:crypto';
import { codeAddressesMax, type JoinCodeRecord } from '../../../../domain/cluster/join-code.ts';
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
import { defaultRoles } from '../../../../domain/nodes/node-record.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { Platform } from '../../../../lib/executable.ts';
import type { ExecutableFile } from '../../../../lib/ports/process.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import type { Call } from '../../../../platform/controller.ts';
import { type Caller, creatorOfCaller } from '../../../../platform/http/api/caller.ts';
import type { Operations } from '../../../../platform/http/api/endpoint.ts';
import {
  buildInstallCommand,
  buildPowerShellCommand,
  type ExecutableOperations,
} from '../../../install/controller.ts';
import { checkGatewayIsWorker } from '../../identity/model/trust.ts';
import type { ActiveJoinCodeView, joining as endpoints, JoinRequestView } from '../api.ts';
import type { JoinRequestInfo } from './admission.ts';
import type { Enrolment } from './enrolment.ts';

export interface JoiningDeps {
  readonly enrolment: Enrolment;
  /** The controllers, the leader first. */
  controllers(): readonly ControllerAddress[];
}

/** Creates the handlers that manage join codes and join requests. */
export function joiningOperations({
  enrolment,
  controllers,
}: JoiningDeps): Operations<typeof endpoints, Call> {
  const requestOf = (id: string): JoinRequestInfo => {
    const request = enrolment.listRequests().find((other) => other.id === id);
    if (request !== undefined) return request;
    throw new MusterError('NOT_FOUND', 'join request not found', {
      details: 'the request may have been approved or denied, or may have expired',
      suggestion: 'see: muster nodes requests',
    });
  };
  return {
    async invite(input, { caller, commit }) {
      const { ttl_ms: ttlMs, roles = defaultRoles, untrusted: isUntrusted = false } = input;
      const addresses = invitationAddresses(controllers());
      const options = {
        addresses,
        ...(ttlMs !== undefined && { ttlMs }),
        roles: input.gateway ? [...new Set([...roles, 'gateway' as const])] : roles,
        isUntrusted,
        maker: creatorOfCaller(caller),
      };
      checkGatewayIsWorker(options.roles);
      const created = await enrolment.createJoinCode(options, commit);
      const origins = addresses.map((address) => `https://${address}`);
      const portableFlags = input.allow_unisolated ? ['--allow-unisolated'] : [];
      const joinFlags = [...(input.allow_upgrades ? ['--allow-upgrades'] : []), ...portableFlags];
      return {
        id: created.id,
        code: created.code,
        expires_at: isoTime(created.expiresAt),
        command: ['muster join', created.code, ...joinFlags].join(' '),
        install_command: buildInstallCommand(origins, created.id, created.code, joinFlags),
        powershell_command: buildPowerShellCommand(
          origins,
          created.id,
          created.code,
          portableFlags,
        ),
        trusted: !isUntrusted,
      };
    },
    /** Newest first. */
    invitations: async () => (await enrolment.openJoinCodes()).map(openJoinCodeView),
    endInvitation: async ({ id }, { commit }) =>
      openJoinCodeView(await enrolment.endJoinCode(id, commit)),
    requests: () => enrolment.listRequests().map(requestView),
    /**
     * Approves a join request. If `digits` is given, it must match the request's verification
     * digits.
     */
    async approve({ id, digits, untrusted: isUntrusted = false }, { commit }) {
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

function openJoinCodeView(record: JoinCodeRecord): ActiveJoinCodeView {
  return {
    id: record.id,
    created_at: isoTime(record.createdAt),
    expires_at: isoTime(record.expiresAt),
    roles: record.roles,
    trusted: record.isUntrusted !== true,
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
  readonly #programs: ExecutableOperations;

  constructor(enrolment: Enrolment, programs: ExecutableOperations) {
    this.#enrolment = enrolment;
    this.#programs = programs;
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

  /**
   * Returns the SHA-256 digest of the Muster executable for a platform, with a proof that it comes
   * from this cluster. The proof is keyed by the join code, because the machine trusts no
   * certificate yet. Returns null while the executable is being prepared; the client should retry.
   * @param invitation Id of a usable join code; otherwise rejects with UNAUTHENTICATED.
   */
  async program(
    invitation: string,
    platform: Platform,
  ): Promise<{ readonly sha256: string; readonly proof: string } | null> {
    const key = await this.#keyOf(invitation);
    const file = await this.#programs.waitForFile(platform);
    if (file === null) return null;
    // Both inputs have a fixed length, which prevents a length extension attack.
    const proof = createHash('sha256').update(key + file.sha256);
    return { sha256: file.sha256, proof: proof.digest('hex') };
  }

  async openProgram(invitation: string, platform: Platform): Promise<ExecutableFile> {
    await this.#keyOf(invitation);
    return await this.#programs.file(platform);
  }

  async #keyOf(invitation: string): Promise<string> {
    const codes = await this.#enrolment.openJoinCodes();
    const key = codes.find(({ id }) => id === invitation)?.textHash;
    if (key !== undefined) return key;
    throw new MusterError('UNAUTHENTICATED', 'invalid invitation', {
      details: 'the join code may have been used, expired or revoked',
      suggestion: 'create a new code on a cluster node: muster nodes invite',
    });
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
