/** Creates, revokes and redeems single-use join codes. */

import {
  caFingerprintBytes,
  codeAddressesMax,
  codeIdBytes,
  codeSecretBytes,
  encodeJoinCode,
  type JoinCodeRecord,
  type JoinCodeVerdict,
  joinCodeMsDefault,
  joinCodeVerdict,
} from '../../../../domain/cluster/join-code.ts';
import type { JoinAnswer, JoinByCode } from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { nodeIdOfKey } from '../../../../domain/nodes/node-id.ts';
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
import { type Admission, type EnrolmentDeps, type Grant, sha256 } from './admission.ts';
import type { NodeRegistry } from './node-registry.ts';

export interface JoinCodeOptions extends Partial<Grant> {
  /** One to eight controller HTTPS addresses, as `host:port`. */
  readonly addresses: readonly string[];
  /** Lifetime of the code. Defaults to 10 minutes, and is at most one day. */
  readonly ttlMs?: number;
  /** The creator. Null or absent if the code is created locally on a controller. */
  readonly maker?: Creator | null;
}

export interface CreatedJoinCode {
  readonly id: string;
  /** The code itself. Only hashes are stored, so it cannot be shown again. */
  readonly code: string;
  /** Wall-clock time in ms. */
  readonly expiresAt: number;
}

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
    const { usable, expired } = await this.#partition(now);
    const { poolWorker } = options;
    if (!poolWorker && usable.length >= clusterLimits.joinCodesMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many active join codes', {
        details: `${usable.length} join codes are neither used nor expired`,
        suggestion: 'revoke some (muster nodes invites), or wait until they expire',
      });
    }
    const codeId = this.#deps.random.bytes(codeIdBytes);
    const secret = this.#deps.random.bytes(codeSecretBytes);
    const caFingerprint = Buffer.from(this.#deps.authority.fingerprint, 'hex');
    const code = encodeJoinCode({
      caFingerprint: caFingerprint.subarray(0, caFingerprintBytes),
      codeId,
      secret,
      addresses: options.addresses,
    });
    const record: JoinCodeRecord = {
      id: toHex(codeId),
      secretHash: toHex(sha256(secret)),
      textHash: toHex(sha256(Buffer.from(code))),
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
    return { id: record.id, code, expiresAt: record.expiresAt };
  }

  /** Deletes a join code in any state. */
  async discard(id: string): Promise<void> {
    await this.#deps.store.commit([{ kind: 'document.delete', collection, id }]);
  }

  /** Returns the usable join codes, newest first. The codes of pool workers are omitted. */
  async open(): Promise<readonly JoinCodeRecord[]> {
    const { usable } = await this.#partition(this.#deps.clock.wallNow());
    return usable.toSorted((a, b) => b.createdAt - a.createdAt);
  }

  /**
   * Returns writes that delete all join codes. Used for CA rotation, because each code pins the CA.
   */
  async revokeAllWrites(): Promise<readonly Write[]> {
    const documents = await this.#deps.store.documents(collection);
    return documents.map(({ id }) => ({ kind: 'document.delete', collection, id }));
  }

  /** Revokes a join code. Rejects with NOT_FOUND unless it is still usable. */
  async end(id: string, audit: AuditedCommit): Promise<JoinCodeRecord> {
    const record = (await this.open()).find((one) => one.id === id);
    if (record === undefined) {
      throw new MusterError('NOT_FOUND', 'join code not found', {
        details: 'the code may have been used or revoked, or may have expired',
        suggestion: 'see: muster nodes invites',
      });
    }
    await audit.commit(this.#deps.store, [{ kind: 'document.delete', collection, id }]);
    return record;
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
    if (verdict !== 'good' && verdict !== 'wrong') throw verdictError(verdict);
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
      const used = { ...record, usedBy: application.nodeId };
      const audit: AuditRecord = { ...auditFields, result: 'ok', details: application.name };
      const commit = commitWith(put(used), auditWrite(audit));
      return this.#admission.admit(application, record, commit, outbound);
    }
    if (record && verdict === 'wrong') {
      const wrong = { ...record, wrongTries: record.wrongTries + 1 };
      const audit: AuditRecord = { ...auditFields, result: 'denied', details: 'wrong secret' };
      await this.#deps.store.commit([put(wrong), auditWrite(audit)]);
    }
    throw verdictError(verdict);
  }

  async #get(id: string): Promise<JoinCodeRecord | undefined> {
    // Only `put` below writes this collection.
    const record = (await this.#deps.store.document(collection, id)) as JoinCodeRecord | undefined;
    return record && this.#isCreatorAuthorised(record) ? record : undefined;
  }

  /** A code is valid only while its creator is still allowed to invite nodes. */
  #isCreatorAuthorised({ maker }: JoinCodeRecord): boolean {
    return maker === undefined || this.#deps.mayInvite?.(maker) !== false;
  }

  async #partition(
    now: number,
  ): Promise<{ usable: readonly JoinCodeRecord[]; expired: readonly string[] }> {
    const documents = await this.#deps.store.documents(collection);
    // Only `put` below writes this collection.
    const records = documents.map(({ body }) => body as JoinCodeRecord);
    return {
      usable: records.filter(
        (record) =>
          record.usedBy === null &&
          record.poolWorker === undefined &&
          now < record.expiresAt &&
          record.wrongTries < clusterLimits.joinCodeAttemptsMax &&
          this.#isCreatorAuthorised(record),
      ),
      expired: records.filter((record) => now >= record.expiresAt).map((record) => record.id),
    };
  }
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
      'the lifetime of a join code must be positive and at most one day',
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

function verdictError(verdict: JoinCodeVerdict): MusterError {
  const [code, message] = verdictErrors[verdict];
  return new MusterError(code, message, {
    suggestion: 'create a new code on a cluster node: muster nodes invite',
  });
}
