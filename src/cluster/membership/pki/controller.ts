/**
 * The controller's cluster CA: issues node certificates, drives CA rotation, and serves the CA
 * endpoints. The rotation state machine is in `src/domain/cluster/ca-rotation.ts`.
 */

import { X509Certificate } from 'node:crypto';
import {
  type CaState,
  caEndMs,
  caFacts,
  caNextSteps,
  caOverlapMsDefault,
  caOverlapMsMax,
  caOverlapMsMin,
  firstCa,
  isCaRotationComplete,
  mayReplaceCa,
  replaceCa,
  resumeCa,
  settleCa,
} from '../../../domain/cluster/ca-rotation.ts';
import { caPermitsName, caWarningMs } from '../../../domain/cluster/certificates.ts';
import type { ClusterFacts } from '../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import type { NodeState } from '../../../domain/nodes/liveness.ts';
import type { ClusterRecord } from '../../../domain/nodes/node-record.ts';
import type { AuditRecord } from '../../../domain/tasks/records.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { Mutex } from '../../../lib/mutex.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  commitWith,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';
import type { ClusterEvent } from '../../events/model/event-log.ts';
import type { Enrolment } from '../enrolment/controller/enrolment.ts';
import { keyRotationDue } from '../gossip/controller.ts';
import type {
  Authority,
  AuthorityKeys,
  CertificateSubject,
  IssuedCertificate,
  SigningAuthority,
} from '../identity/ports.ts';
import type { ca as endpoints } from './api.ts';

/** Interval for checking whether all nodes have switched to the new CA after a key compromise. */
const handoverCheckMs = 500;
/** Interval for checking whether the overlap period of a planned rotation has ended. */
const overlapCheckMs = 60_000;
const retryMs = 5000;

export interface ClusterCaDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  /** The stored cluster record. */
  readonly cluster: ClusterRecord;
  /** The CA whose fingerprint is in `cluster`. */
  readonly signing: SigningAuthority;
  readonly keys: AuthorityKeys;
  /** Rotates the CA while joins and renewals are blocked. See `Enrolment.replaceAuthority`. */
  replaceAuthority(replace: (alongside: readonly Write[]) => Promise<void>): Promise<void>;
  /** Whether any connected or reconnecting node still uses a certificate from a previous CA. */
  hasUnmigratedNodes(): boolean;
  /** Updates the local node's certificate and trusted CAs. */
  follow(): Promise<void>;
  /** Sends the current CA state to all connected nodes. */
  notifyNodes(): void;
  /** Returns the steps that revoke every credential that an attacker with the CA key could have obtained. */
  revokeCredentials(): readonly Step[];
  /** The number of API keys and logins. */
  keyCount(): number;
  /** Rotates the gossip key, which an attacker with the CA key could also have obtained. */
  changeGossipKey(): void;
  emitEvents(events: readonly ClusterEvent[]): void;
}

export interface CaRotationOptions {
  /** True if the CA key is compromised. */
  readonly isCompromised: boolean;
  /** Defaults to `caOverlapMsDefault`. Ignored if the key is compromised. */
  readonly overlapMs?: number;
}

/**
 * The cluster's current CA. The store is the source of truth: each rotation step is one commit, and
 * its side effects are repeated after a crash.
 */
export class ClusterCa implements Authority {
  readonly #deps: ClusterCaDeps;
  #cluster: ClusterRecord;
  #signing: SigningAuthority;
  #cancelTimer: () => void = () => {};
  /** Deadline of the current rotation phase on the monotonic clock. See `caEndMs`. */
  #endMs: number | undefined;
  readonly #steps = new Mutex(clusterLimits.enrolmentQueueMax, caQueueFull);
  #isStopped = false;

  constructor(deps: ClusterCaDeps) {
    this.#deps = deps;
    this.#cluster = deps.cluster;
    this.#signing = deps.signing;
  }

  get certificatePem(): string {
    return this.#signing.certificatePem;
  }

  /** When the CA expires, in wall-clock ms, and whether it is time to rotate it. */
  get expiry(): { readonly endsAt: number; readonly isExpiringSoon: boolean } {
    const endsAt = Date.parse(new X509Certificate(this.certificatePem).validTo);
    return { endsAt, isExpiringSoon: endsAt - this.#deps.clock.wallNow() <= caWarningMs };
  }

  get fingerprint(): string {
    return this.#signing.fingerprint;
  }

  get domain(): string {
    return this.#signing.domain;
  }

  get state(): CaState {
    return { ...firstCa(this.#cluster.caFingerprint), ...this.#cluster };
  }

  /** The CA information that is sent to every node. */
  get facts(): Required<Pick<ClusterFacts, 'ca_pem' | 'former_cas'>> {
    return caFacts(this.state, this.certificatePem);
  }

  checkRequest(requestPem: string): Promise<Uint8Array> {
    return this.#signing.checkRequest(requestPem);
  }

  /**
   * Issues a certificate, followed by cross-certificates for peers that know only a previous, still
   * trusted CA. Those peers would reject names outside the previous CA's constraints, so such names
   * go into a second certificate at the end of the PEM.
   */
  async issue(requestPem: string, subject: CertificateSubject): Promise<IssuedCertificate> {
    const previous = this.state.formerCas.filter((ca) => ca.isTrusted && ca.linkPem !== null);
    const names = (subject.names ?? []).filter((name) => caPermitsName(this.certificatePem, name));
    const known = names.filter((name) =>
      previous.every(({ certificatePem }) => caPermitsName(certificatePem, name)),
    );
    const issued = await this.#signing.issue(requestPem, { ...subject, names: known });
    const second =
      known.length < names.length ? [await this.#signing.issue(requestPem, subject)] : [];
    const chain = [
      issued.pem,
      ...previous.map(({ linkPem }) => linkPem),
      ...second.map(({ pem }) => pem),
    ];
    return { ...issued, pem: chain.map((pem) => `${pem?.trimEnd()}\n`).join('') };
  }

  /** Resumes any rotation that was in progress before a restart. */
  async start(): Promise<void> {
    const { keys, clock, follow } = this.#deps;
    this.#cluster = { ...this.#cluster, ...resumeCa(this.state, clock.wallNow()) };
    await keys.destroyAllExcept(this.fingerprint);
    await follow();
    this.#scheduleCheck();
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  /**
   * Rotates to a new CA. After a compromise, the same commit revokes all credentials. Resolves when the
   * change is durable and the old key is destroyed. Rejects with CONFLICT if a rotation is in progress, or
   * with INVALID_ARGUMENT.
   */
  async replace(
    { isCompromised, overlapMs = caOverlapMsDefault }: CaRotationOptions,
    audit: AuditedCommit,
  ) {
    const { keys, store, clock, replaceAuthority, revokeCredentials, keyCount, log } = this.#deps;
    if (!(overlapMs >= caOverlapMsMin && overlapMs <= caOverlapMsMax)) {
      throw badOverlap(overlapMs);
    }
    const change = async (alongside: readonly Write[]) => {
      if (!mayReplaceCa(this.state, isCompromised)) throw rotationInProgressError(this.state);
      const next = await keys.create();
      const linkPem = isCompromised ? null : await this.#signing.crossSign(next.certificatePem);
      const { certificatePem } = this;
      const replacement = { fingerprint: next.fingerprint, certificatePem, linkPem, overlapMs };
      const state = replaceCa(this.state, replacement, clock.wallNow());
      const revoked = isCompromised && { revokedKeyCount: keyCount() };
      const cluster = { ...this.#cluster, ...state, ...revoked };
      const commit = isCompromised ? audit.with(revokeCredentials) : audit;
      await commit.commit(store, [put(cluster), ...alongside]);
      this.#cluster = cluster;
      this.#endMs = undefined;
      this.#signing = next;
    };
    await this.#steps.run(() => replaceAuthority(change));
    log.warn('cluster CA rotated', { fingerprint: this.fingerprint });
    this.#emitEvent('ca_replaced', isCompromised ? 'the previous CA key was compromised' : null);
    await keys.destroyAllExcept(this.fingerprint);
    await this.#propagate();
  }

  /** Stops trusting the previous CAs. Rejects with CONFLICT if none is trusted. */
  async settle(audit: AuditedCommit): Promise<void> {
    const { store, log, changeGossipKey } = this.#deps;
    const wasStolen = await this.#steps.run(async () => {
      if (this.state.caPhase === 'settled') throw nothingToSettle();
      const isStolen = this.state.caPhase === 'handover';
      const cluster = { ...this.#cluster, ...settleCa(this.state) };
      await audit.commit(store, [put(cluster), ...(isStolen ? [keyRotationDue] : [])]);
      this.#cluster = cluster;
      return isStolen;
    });
    log.info('previous CAs are no longer trusted', {});
    this.#emitEvent('ca_settled', null);
    await this.#propagate();
    if (wasStolen) changeGossipKey();
  }

  /**
   * Distributes the CA state. Updates the other nodes before this one, because they must trust the
   * certificate that this node will then present.
   */
  async #propagate(): Promise<void> {
    this.#deps.notifyNodes();
    await this.#deps.follow();
    this.#scheduleCheck();
  }

  /** Schedules the next check for the end of the rotation. */
  #scheduleCheck(): void {
    this.#cancelTimer();
    const { caPhase } = this.state;
    if (this.#isStopped || caPhase === 'settled') return;
    const delayMs = caPhase === 'handover' ? handoverCheckMs : overlapCheckMs;
    const leftMs = Math.max(0, this.#readOverlapEndMs() - this.#deps.clock.now());
    this.#checkAfter(Math.min(delayMs, leftMs));
  }

  #readOverlapEndMs(): number {
    const { clock } = this.#deps;
    const moment = { nowMs: clock.now(), wallMs: clock.wallNow() };
    this.#endMs = caEndMs(this.state, moment, this.#endMs);
    return this.#endMs;
  }

  #checkAfter(delayMs: number): void {
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => {
      void this.#settleIfOver().catch((error: unknown) => {
        const problem = toMusterError(error).message;
        this.#deps.log.warn('CA rotation step failed', { problem });
        if (!this.#isStopped) this.#checkAfter(retryMs);
      });
    });
  }

  async #settleIfOver(): Promise<void> {
    const { clock, hasUnmigratedNodes: isAnyoneBehind } = this.#deps;
    const endMs = this.#readOverlapEndMs();
    if (!isCaRotationComplete(this.state, !isAnyoneBehind(), clock.now(), endMs))
      return this.#scheduleCheck();
    const audit: AuditRecord = {
      at: clock.wallNow(),
      actor: 'system',
      action: 'ca.settle',
      subject: this.fingerprint,
      source: 'local',
      result: 'ok',
      details: `the ${this.state.caPhase} is over`,
    };
    await this.settle(commitWith({ kind: 'audit.append', audit }));
  }

  #emitEvent(what: 'ca_replaced' | 'ca_settled', cause: string | null): void {
    const at = this.#deps.clock.wallNow();
    const nothing = { node: null, nodeId: null, taskId: null };
    this.#deps.emitEvents([{ kind: 'cluster', what, ...nothing, cause, at }]);
  }
}

function put(cluster: ClusterRecord): Write {
  return { kind: 'document.put', collection: 'settings', id: 'cluster', body: cluster };
}

function badOverlap(overlapMs: number): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid overlap duration', {
    details: `the overlap is ${overlapMs} ms, but must be between one hour and 90 days`,
  });
}

function rotationInProgressError({ caPhase, caUntil }: CaState): MusterError {
  const end = isoTime(caUntil ?? 0);
  return new MusterError('CONFLICT', 'a CA rotation is already in progress', {
    details: `the ${caPhase} ends by ${end}`,
    suggestion:
      caPhase === 'overlap'
        ? 'list the nodes that have not migrated: muster ca show; or end it now: muster ca retire'
        : 'wait for the rotation to finish: muster ca show',
  });
}

function nothingToSettle(): MusterError {
  return new MusterError('CONFLICT', 'only one CA is trusted', {
    suggestion: 'see: muster ca show',
  });
}

/** Lists the nodes, each of which must get a certificate from a new CA. */
export interface NodeList {
  list(): readonly { readonly id: string; readonly name: string; readonly state: NodeState }[];
}

interface CaOperationsDeps {
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly nodeDirectory: NodeList;
}

/** Creates the handlers that show, rotate and retire the cluster CA. */
export function caOperations(deps: CaOperationsDeps): Operations<typeof endpoints, Call> {
  const { ca } = deps;
  return {
    show: () => caView(deps),
    /** Rotates the CA. Rejects with CONFLICT if a rotation is in progress. */
    async replace({ compromised: isCompromised = false, overlap_ms: overlapMs }, { commit }) {
      const audited = commit.withAuditFields({ subject: ca.fingerprint });
      await ca.replace({ isCompromised, ...(overlapMs !== undefined && { overlapMs }) }, audited);
      return caView(deps);
    },
    /** Stops trusting the previous CAs. Rejects with CONFLICT if none is trusted. */
    async settle(_input, { commit }) {
      await ca.settle(commit.withAuditFields({ subject: ca.fingerprint }));
      return caView(deps);
    },
  };
}

function caView({ ca, enrolment, nodeDirectory }: CaOperationsDeps) {
  const { caFingerprint, caPhase, caSince, caUntil, formerCas, revokedKeyCount = 0 } = ca.state;
  const nodes = nodeDirectory.list().filter(({ state }) => state !== 'removed');
  const behind = nodes.filter(({ id }) => caSince !== null && !enrolment.usesCurrentCa(id));
  const facts = {
    fingerprint: caFingerprint,
    phase: caPhase,
    since: isoTimeOrNull(caSince),
    until: isoTimeOrNull(caUntil),
    previous: formerCas.map(({ fingerprint, isTrusted, linkPem }) => ({
      fingerprint,
      is_trusted: isTrusted,
      api_keys_valid: linkPem !== null,
    })),
    invalid_api_keys: revokedKeyCount,
    nodes_total: nodes.length,
    nodes_pending: behind.map(({ id, name, state }) => ({ id, name, state })),
  };
  return { ...facts, next_steps: caNextSteps(facts) };
}

function caQueueFull(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many CA operations are in progress', {
    suggestion: 'try again in a few seconds',
  });
}
