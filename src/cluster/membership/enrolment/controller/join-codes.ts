/** Creates, revokes and redeems single-use join codes. */

import {
  caFingerprintBytes,
  codeAddressesMax,
  codeIdBytes,
  codeSecretBytes,
  invitationKind,
  type JoinCodeRecord,
  type JoinCodeVerdict,
  joinCodeMsDefault,
  joinCodeVerdict,
  type LoginGrant,
} from '../../../../domain/cluster/join-code.ts';
import { encodeJoinCode } from '../../../../domain/cluster/join-code-text.ts';
import type { JoinAnswer, JoinByCode } from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { cleanNodeName, nodeIdOfKey } from '../../../../domain/nodes/node-id.ts';
import { defaultRoles } from '../../../../domain/nodes/node-record.ts';
import type { Creator } from '../../../../domain/roles.ts';
import type { AuditRecord } from '../../../../domain/tasks/records.ts';
import { fromHex, toHex } from '../../../../lib/bytes.ts';
import { type ErrorCode, MusterError } from '../../../../lib/errors.ts';
import { isServerAddress } from '../../../../lib/ip-address.ts';
import type { OutboundCause } from '../../../../lib/reach.ts';
import {
  type AuditedCommit,
  commitWith,
} from '../../../../platform/store/controller/collection.ts';
import type { Write } from '../../../../platform/store/ports.ts';
import { checkTrustAllows } from '../../identity/model/trust.ts';
import type { LoginByCode } from '../api.ts';
import { type Admission, type EnrolmentDeps, type Grant, sha256 } from './admission.ts';
import type { NodeRegistry } from './node-registry.ts';

export interface JoinCodeOptions extends Partial<Grant> {
  /** One to eight controller HTTPS addresses, as `host:port`. */
  readonly addresses: readonly string[];
  /** Lifetime of the code. Defaults to 10 minutes, and is at most three days. */
  readonly ttlMs?: number;
  readonly login?: LoginGrant;
  /** The creator. Null or absent if the code is created locally on a controller. */
  readonly maker?: Creator | null;
}

export interface CreatedJoinCode {
  readonly id: string;
  /** The code itself. Only hashes are stored, so it cannot be shown again. */
  readonly code: string;
  /** The short form of the secret. See `decodeJoinCode`. */
  readonly token: string;
  readonly record: JoinCodeRecord;
  /** Wall-clock time in ms. */
  readonly expiresAt: number;
}

/** Creates a login with `commit`, which also marks the invitation as used. */
export type IssueLogin<Login> = (
  grant: LoginGrant,
  nodeId: string | null,
  commit: AuditedCommit,
) => Promise<Login>;

const collection = 'join_codes';

/** Manages join codes and admits nodes that present one. The caller must serialise calls. */
export class JoinCodes {
  readonly #deps: EnrolmentDeps;
  readonly #admission: Admission;
  readonly #registry: NodeRegistry;

  constructor(deps: EnrolmentDeps, admission: Admission, registry: NodeRegistry) {
    this.#deps = deps;
    this.#admission = admission;
    this.#registry = registry;
  }

  async create(options: JoinCodeOptions, audit: AuditedCommit): Promise<CreatedJoinCode> {
    const ttlMs = options.ttlMs ?? joinCodeMsDefault;
    checkOptions(options.addresses, ttlMs);
    if (options.roles?.includes('controller')) throw secondController();
    const { isUntrusted = false } = options;
    checkTrustAllows(isUntrusted, options);
    const now = this.#deps.clock.wallNow();
    const { poolWorker, name, login, roles = defaultRoles } = options;
    if (name !== undefined) this.#checkName(name);
    const all = await this.#all();
    // Each user has separate limits, so that one user can neither block nor evict other invitations.
    const group = all.filter(
      (it) => !it.poolWorker && invitedUser(it) === invitedUser({ ...options, roles }),
    );
    const usable = group.filter((it) => this.#problemOf(it) === undefined);
    const expired = [
      ...all.filter((it) => now >= forgottenAt(it)),
      ...group.filter((it) => !it.firstUse && !usable.includes(it)),
      ...group
        .filter((it) => it.firstUse && !it.login?.isNewUser)
        .slice(clusterLimits.usedJoinCodesMax),
    ].map(({ id }) => id);
    if (!poolWorker && usable.length >= clusterLimits.joinCodesMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many active join codes', {
        details: `${usable.length} join codes are neither used nor expired`,
        suggestion:
          'revoke some (muster nodes invites, muster users invites), or wait until they expire',
      });
    }
    const codeId = this.#deps.random.bytes(codeIdBytes);
    const secret = this.#deps.random.bytes(codeSecretBytes);
    const caFingerprint = Buffer.from(this.#deps.authority.fingerprint, 'hex');
    const fields = {
      caFingerprint: caFingerprint.subarray(0, caFingerprintBytes),
      codeId,
      addresses: options.addresses,
    };
    const code = encodeJoinCode({ ...fields, secret });
    const token = toHex(codeId) + toHex(secret);
    const record: JoinCodeRecord = {
      id: toHex(codeId),
      secretHash: toHex(sha256(secret)),
      tokenHash: toHex(sha256(Buffer.from(token))),
      publicCode: encodeJoinCode({ ...fields, secret: new Uint8Array(codeSecretBytes) }),
      ...(name !== undefined && { name }),
      ...(login && { login }),
      createdAt: now,
      expiresAt: now + ttlMs,
      wrongTries: 0,
      usedBy: null,
      roles: options.roles ?? defaultRoles,
      ...(isUntrusted && { isUntrusted }),
      ...(poolWorker && { poolWorker }),
      ...(options.maker && { maker: options.maker }),
    };
    await audit.commit(this.#deps.store, [
      ...expired.map((id): Write => ({ kind: 'document.delete', collection, id })),
      put(record),
    ]);
    return { id: record.id, code, token, record, expiresAt: record.expiresAt };
  }

  #checkName(name: string): void {
    const free = this.#admission.freeName(cleanNodeName(name), '');
    if (free === name) return;
    const isValid = cleanNodeName(name) === name;
    throw new MusterError(
      isValid ? 'CONFLICT' : 'INVALID_ARGUMENT',
      `the node name ${name} is ${isValid ? 'in use' : 'invalid'}`,
      {
        suggestion: `choose another name, such as ${free}`,
      },
    );
  }

  /** Deletes a join code in any state. */
  async discard(id: string): Promise<void> {
    await this.#deps.store.commit([{ kind: 'document.delete', collection, id }]);
  }

  /** Returns the open and the used join codes, newest first. The codes of pool workers are omitted. */
  async list(): Promise<readonly JoinCodeRecord[]> {
    const now = this.#deps.clock.wallNow();
    return (await this.#all()).filter(
      (it) => !it.poolWorker && now < forgottenAt(it) && (it.firstUse || !this.#problemOf(it)),
    );
  }

  /** Returns a code, and why it cannot be used. Rejects with UNAUTHENTICATED if the id is unknown. */
  async inspect(id: string): Promise<{ record: JoinCodeRecord; problem: MusterError | undefined }> {
    const record = await this.#get(id);
    if (record === undefined) throw verdictError('unknown');
    if (record.poolWorker) throw verdictError('unknown');
    return { record, problem: this.#problemOf(record) };
  }

  #problemOf(record: JoinCodeRecord): MusterError | undefined {
    if (record.firstUse) return verdictError('used', record);
    if (this.#deps.clock.wallNow() >= record.expiresAt) return verdictError('expired', record);
    if (record.wrongTries >= clusterLimits.joinCodeAttemptsMax) return verdictError('void', record);
    return this.#isCreatorAuthorised(record) ? undefined : verdictError('unknown');
  }

  /**
   * Returns writes that delete all join codes. Used for CA rotation, because each code pins the CA.
   */
  async revokeAllWrites(): Promise<readonly Write[]> {
    const documents = await this.#deps.store.documents(collection);
    return documents.map(({ id }) => ({ kind: 'document.delete', collection, id }));
  }

  /** Deletes a join code. Rejects with CONFLICT if it was used since the caller read it. */
  async end({ id, usedBy, loginId }: JoinCodeRecord, audit: AuditedCommit): Promise<void> {
    const current = await this.#get(id);
    if (current && (current.usedBy !== usedBy || current.loginId !== loginId))
      throw new MusterError('CONFLICT', 'the invitation has just been used', {
        suggestion: 'try again',
      });
    await audit.commit(this.#deps.store, [{ kind: 'document.delete', collection, id }]);
  }

  /** Returns the invitation whose login this message may get now. Rejects with UNAUTHENTICATED. */
  async screenLogin({ code_id: id, secret }: LoginByCode, { mayBeUsed = false } = {}) {
    const record = await this.#get(id);
    const secretHash = sha256(fromHex(secret) ?? new Uint8Array());
    const verdict = joinCodeVerdict(
      record,
      secretHash,
      record?.usedBy ?? '',
      this.#deps.clock.wallNow(),
    );
    if (!record || verdict !== 'good') throw verdictError(verdict, record);
    if (record.loginId !== undefined && !mayBeUsed) throw verdictError('used', record);
    if (!record.login) {
      throw new MusterError('UNAUTHENTICATED', 'this invitation signs no user in', {
        suggestion: 'ask an admin to run: muster users invite NAME',
      });
    }
    // Such a login belongs to its node, and ends when the node is removed.
    if (
      invitationKind(record) !== 'user' &&
      this.#registry.get(record.usedBy)?.state !== 'active'
    ) {
      throw new MusterError('UNAUTHENTICATED', 'the invited machine has not joined the cluster', {
        suggestion: 'first run: muster join --detach',
      });
    }
    return { record, grant: record.login };
  }

  async redeemLogin<Login extends { readonly id: string }>(
    message: LoginByCode,
    source: string,
    issue: IssueLogin<Login>,
  ): Promise<Login> {
    const { record, grant } = await this.screenLogin(message);
    const at = this.#deps.clock.wallNow();
    const used = { firstUse: { at, source }, ...record, loginId: '' };
    const audit = auditWrite({
      at,
      actor: `code:${record.id}`,
      action: 'login.create',
      subject: grant.user,
      source,
      result: 'ok',
      details: message.device,
    });
    const login = await issue(grant, record.usedBy, commitWith(put(used), audit));
    await this.#deps.store.commit([put({ ...used, loginId: login.id })]);
    return login;
  }

  /**
   * A cheap pre-check that rejects with UNAUTHENTICATED unless the code id is usable. It runs
   * outside the mutex, so that clients without a code cannot block other operations.
   * Resolves with whether the secret is correct.
   */
  async screen(message: JoinByCode): Promise<boolean> {
    const claimed = nodeIdOfKey(sha256, Buffer.from(message.identity_public_key, 'base64'));
    const secretHash = sha256(fromHex(message.secret) ?? new Uint8Array());
    const record = await this.#get(message.code_id);
    const verdict = joinCodeVerdict(record, secretHash, claimed, this.#deps.clock.wallNow());
    if (verdict !== 'good' && verdict !== 'wrong') throw verdictError(verdict, record);
    if (record && invitationKind(record) === 'user') {
      throw new MusterError(
        'UNAUTHENTICATED',
        'this invitation is for a user, and admits no machine',
        {
          suggestion: 'sign in with: MUSTER_JOIN=CODE muster login',
        },
      );
    }
    return verdict === 'good';
  }

  /**
   * Admits a node. Rejects with UNAUTHENTICATED if the code is invalid, and counts wrong secrets.
   */
  async redeem(
    message: JoinByCode,
    source: string,
    outbound: OutboundCause | undefined,
  ): Promise<JoinAnswer> {
    const application = await this.#admission.check(message, source);
    const now = this.#deps.clock.wallNow();
    const record = await this.#get(message.code_id);
    const secretHash = sha256(fromHex(message.secret) ?? new Uint8Array());
    const verdict = joinCodeVerdict(record, secretHash, application.nodeId, now);
    const auditFields = {
      at: now,
      actor: `code:${message.code_id}`,
      action: 'node.join',
      subject: application.nodeId,
      source,
    };
    if (record && verdict === 'good') {
      // Reject a used code whose node has no record. An ephemeral worker's record can be purged before
      // its code expires.
      if (record.usedBy !== null && !this.#registry.get(record.usedBy)) throw verdictError('used');
      const used = { firstUse: { at: now, source }, ...record, usedBy: application.nodeId };
      const audit: AuditRecord = { ...auditFields, result: 'ok', details: application.name };
      const commit = commitWith(put(used), auditWrite(audit));
      return this.#admission.admit(application, record, commit, outbound);
    }
    if (record && verdict === 'wrong') {
      const wrong = { ...record, wrongTries: record.wrongTries + 1 };
      const audit: AuditRecord = { ...auditFields, result: 'denied', details: 'wrong secret' };
      await this.#deps.store.commit([put(wrong), auditWrite(audit)]);
    }
    throw verdictError(verdict, record);
  }

  async #get(id: string): Promise<JoinCodeRecord | undefined> {
    // Only `put` below writes this collection.
    const record = (await this.#deps.store.document(collection, id)) as JoinCodeRecord | undefined;
    return record && this.#isCreatorAuthorised(record) ? record : undefined;
  }

  /** A code is valid only while its creator is still allowed to invite nodes. */
  #isCreatorAuthorised(record: JoinCodeRecord): boolean {
    return !record.maker || this.#deps.mayInvite?.(record.maker, invitedUser(record)) !== false;
  }

  /** Newest first. */
  async #all(): Promise<readonly JoinCodeRecord[]> {
    const documents = await this.#deps.store.documents(collection);
    // Only `put` below writes this collection.
    const records = documents.map(({ body }) => body as JoinCodeRecord);
    return records.toSorted((a, b) => b.createdAt - a.createdAt);
  }
}

/** Undefined for the invitation of a machine. */
function invitedUser(record: Pick<JoinCodeRecord, 'roles' | 'login'>): string | undefined {
  return invitationKind(record) === 'user' ? record.login?.user : undefined;
}

function forgottenAt({ expiresAt, firstUse, poolWorker }: JoinCodeRecord): number {
  return expiresAt + (firstUse && !poolWorker ? clusterLimits.usedJoinCodeMsMax : 0);
}

function put(record: JoinCodeRecord): Write {
  return { kind: 'document.put', collection, id: record.id, body: record };
}

function auditWrite(audit: AuditRecord): Write {
  return { kind: 'audit.append', audit };
}

function checkOptions(addresses: readonly string[], ttlMs: number): void {
  const usable = addresses.length >= 1 && addresses.length <= codeAddressesMax;
  if (!usable || !addresses.every(isServerAddress)) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'the controller addresses for the join code are missing or invalid',
      {
        details: `expected 1 to ${codeAddressesMax} addresses in the form host:port`,
      },
    );
  }
  if (!(ttlMs > 0 && ttlMs <= clusterLimits.joinCodeMsMax)) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'the lifetime of a join code must be positive and at most three days',
      {
        details: `requested ${ttlMs} ms`,
      },
    );
  }
}

function secondController(): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'a machine cannot join as a controller', {
    suggestion: 'invite it with --role worker, then run: muster controllers add NODE',
  });
}

const verdictErrors: Readonly<Record<JoinCodeVerdict, readonly [ErrorCode, string]>> = {
  good: ['INTERNAL', 'a valid join code was rejected'],
  unknown: ['UNAUTHENTICATED', 'unknown join code'],
  expired: ['UNAUTHENTICATED', 'the join code has expired'],
  void: ['UNAUTHENTICATED', 'the join code was invalidated after too many failed attempts'],
  wrong: ['UNAUTHENTICATED', 'the join code is incorrect'],
  used: ['UNAUTHENTICATED', 'the join code has been used by another machine'],
};

/** Returns a text such as `9 January 2027 at 01:42 UTC`. */
function readableTime(atMs: number): string {
  const style = { dateStyle: 'long', timeStyle: 'short', timeZone: 'UTC' } as const;
  return `${new Date(atMs).toLocaleString('en-GB', style)} UTC`;
}

function verdictError(verdict: JoinCodeVerdict, record?: JoinCodeRecord): MusterError {
  const [code, message] = verdictErrors[verdict];
  const user = record && invitedUser(record);
  if (verdict === 'used' && record?.firstUse) {
    return new MusterError(code, message, {
      details: `first used from ${record.firstUse.source} on ${readableTime(record.firstUse.at)}`,
      suggestion: `if that was not you, ask the inviter to run: muster ${user ? 'users' : 'nodes'} uninvite ${record.id}`,
    });
  }
  return new MusterError(code, message, {
    suggestion: `ask an admin for a new invitation: muster ${user ? `users invite ${user}` : 'nodes invite'}`,
  });
}
