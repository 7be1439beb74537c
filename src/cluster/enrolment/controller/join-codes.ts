import type { Creator } from '../../../accounts/model/roles.ts';
import { fromHex, toHex } from '../../../lib/bytes.ts';
import { type ErrorCode, MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { type AuditedCommit, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Write } from '../../../platform/store/ports.ts';
import type { AuditRecord } from '../../../tasks/model/records.ts';
import { nodeIdOfKey } from '../../identity/model/node-id.ts';
import { defaultLocalRole, defaultRoles } from '../../identity/model/node-record.ts';
import {
  caFingerprintBytes,
  codeAddressesMax,
  codeIdBytes,
  codeSecretBytes,
  encodeJoinCode,
  isServerAddress,
  type JoinCodeRecord,
  type JoinCodeVerdict,
  joinCodeMsDefault,
  joinCodeVerdict,
} from '../model/join-code.ts';
import type { JoinAnswer, JoinByCode } from '../model/join-messages.ts';
import { type Admission, type EnrolmentDeps, type Grant, sha256 } from './admission.ts';
import type { NodeRegistry } from './node-registry.ts';

export interface JoinCodeOptions extends Partial<Grant> {
  /** `host:port` of the HTTPS doors of controllers, 1 to 4. */
  readonly addresses: readonly string[];
  /** Default 10 minutes, at most a day. */
  readonly ttlMs?: number;
  /** Null or absent: it is made at the machine of a controller. */
  readonly maker?: Creator | null;
}

export interface CreatedJoinCode {
  readonly id: string;
  /** The only time that it is shown. */
  readonly code: string;
  /** Wall-clock ms. */
  readonly expiresAt: number;
}

const collection = 'join_codes';

/** Makes join codes and lets in who shows one. Callers run its methods exclusively. */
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
    const now = this.#deps.clock.wallNow();
    const { usable, expired } = await this.#sort(now);
    if (usable.length >= limits.joinCodesMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many join codes are open', {
        details: `${usable.length} are neither used nor expired`,
        suggestion: 'end some of them (muster nodes invites), or wait until they expire',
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
      localRole: options.localRole ?? defaultLocalRole,
      ...(options.maker && { maker: options.maker }),
    };
    await audit.commit(this.#deps.store, [
      ...expired.map((id): Write => ({ kind: 'document.delete', collection, id })),
      put(record),
    ]);
    return { id: record.id, code, expiresAt: record.expiresAt };
  }

  /** Those that still let a machine in, the newest first. */
  async open(): Promise<readonly JoinCodeRecord[]> {
    const { usable } = await this.#sort(this.#deps.clock.wallNow());
    return usable.toSorted((a, b) => b.createdAt - a.createdAt);
  }

  /** What voids them all: they name a CA that signs no more. */
  async ending(): Promise<readonly Write[]> {
    const documents = await this.#deps.store.documents(collection);
    return documents.map(({ id }) => ({ kind: 'document.delete', collection, id }));
  }

  /** Nobody joins with it any more. Rejects with NOT_FOUND when it is not open. */
  async end(id: string, audit: AuditedCommit): Promise<JoinCodeRecord> {
    const record = (await this.open()).find((one) => one.id === id);
    if (record === undefined) {
      throw new MusterError('NOT_FOUND', 'there is no such join code', {
        details: 'it was used, has expired, or was ended',
        suggestion: 'see: muster nodes invites',
      });
    }
    await audit.commit(this.#deps.store, [{ kind: 'document.delete', collection, id }]);
    return record;
  }

  /**
   * Rejects with UNAUTHENTICATED when there is no such code that is open. Need not run exclusively, and costs
   * little: strangers without a code must not keep others waiting.
   */
  async screen(message: JoinByCode): Promise<void> {
    const claimed = nodeIdOfKey(sha256, Buffer.from(message.identity_public_key, 'base64'));
    const secretHash = sha256(fromHex(message.secret) ?? new Uint8Array());
    const record = await this.#get(message.code_id);
    const verdict = joinCodeVerdict(record, secretHash, claimed, this.#deps.clock.wallNow());
    if (verdict !== 'good' && verdict !== 'wrong') throw refusal(verdict);
  }

  /** Rejects with UNAUTHENTICATED when the code is not good (any more), and counts wrong secrets. */
  async redeem(message: JoinByCode, source: string): Promise<JoinAnswer> {
    const application = await this.#admission.check(message, source);
    const now = this.#deps.clock.wallNow();
    const record = await this.#get(message.code_id);
    const secretHash = sha256(fromHex(message.secret) ?? new Uint8Array());
    const verdict = joinCodeVerdict(record, secretHash, application.nodeId, now);
    const line = {
      at: now,
      actor: `code:${message.code_id}`,
      action: 'node.join',
      subject: application.nodeId,
      source,
    };
    if (record && verdict === 'good') {
      const used = { ...record, usedBy: application.nodeId };
      const audit: AuditRecord = { ...line, result: 'ok', details: application.name };
      const commit = commitWith(put(used), auditWrite(audit));
      return this.#admission.admit(application, record, commit);
    }
    if (record && verdict === 'wrong') {
      const wrong = { ...record, wrongTries: record.wrongTries + 1 };
      const audit: AuditRecord = { ...line, result: 'denied', details: 'wrong secret' };
      await this.#deps.store.commit([put(wrong), auditWrite(audit)]);
    }
    throw refusal(verdict);
  }

  async #get(id: string): Promise<JoinCodeRecord | undefined> {
    // Only `put` below writes this collection.
    const record = (await this.#deps.store.document(collection, id)) as JoinCodeRecord | undefined;
    return record && this.#isVouchedFor(record) ? record : undefined;
  }

  /** Who was removed lets nobody in any more. */
  #isVouchedFor({ maker }: JoinCodeRecord): boolean {
    if (maker === undefined) return true;
    if (maker.kind !== 'node') return this.#deps.mayInvite?.(maker) !== false;
    const node = this.#registry.get(maker.id);
    return node?.state === 'active' && node.localRole === 'admin';
  }

  async #sort(
    now: number,
  ): Promise<{ usable: readonly JoinCodeRecord[]; expired: readonly string[] }> {
    const documents = await this.#deps.store.documents(collection);
    // Only `put` below writes this collection.
    const records = documents.map(({ body }) => body as JoinCodeRecord);
    return {
      usable: records.filter(
        (record) =>
          record.usedBy === null &&
          now < record.expiresAt &&
          record.wrongTries < limits.joinCodeTriesMax &&
          this.#isVouchedFor(record),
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
    throw new MusterError('INVALID_ARGUMENT', 'a join code needs addresses of controllers', {
      details: `1 to ${codeAddressesMax} of the form host:port`,
    });
  }
  if (!(ttlMs > 0 && ttlMs <= limits.joinCodeMsMax)) {
    throw new MusterError('INVALID_ARGUMENT', 'a join code lives a day at most', {
      details: `${ttlMs} ms was asked for`,
    });
  }
}

function secondController(): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'a cluster has one controller', {
    details: 'a machine that joins cannot be another one yet',
    suggestion: 'invite it as a worker: --role worker',
  });
}

const refusals: Readonly<Record<JoinCodeVerdict, readonly [ErrorCode, string]>> = {
  good: ['INTERNAL', 'a good join code was refused'],
  unknown: ['UNAUTHENTICATED', 'this cluster knows no such join code'],
  expired: ['UNAUTHENTICATED', 'the join code has expired'],
  void: ['UNAUTHENTICATED', 'the join code is void after too many wrong tries'],
  wrong: ['UNAUTHENTICATED', 'the join code is not right'],
  used: ['UNAUTHENTICATED', 'the join code has been used by another machine'],
};

function refusal(verdict: JoinCodeVerdict): MusterError {
  const [code, message] = refusals[verdict];
  return new MusterError(code, message, {
    suggestion: 'make a new one on a machine of the cluster: muster nodes invite',
  });
}
