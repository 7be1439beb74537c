import type { Call } from '../../accounts/controller/audit.ts';
import type { Keys } from '../../accounts/controller/keys.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { Mutex } from '../../lib/mutex.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { isoTime, isoTimeOrNull } from '../../lib/wall-time.ts';
import type { ClusterEvent } from '../../observability/events/model/event-log.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import { type AuditedCommit, commitWith } from '../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../platform/store/ports.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { AuditRecord } from '../../tasks/model/records.ts';
import type { Enrolment } from '../enrolment/controller/enrolment.ts';
import type { ClusterFacts } from '../enrolment/model/join-messages.ts';
import { keyChangeDue } from '../gossip/controller/key-rotation.ts';
import type { ClusterRecord } from '../identity/model/node-record.ts';
import type {
  Authority,
  AuthorityKeys,
  CertificateSubject,
  IssuedCertificate,
  SigningAuthority,
} from '../identity/ports.ts';
import type { ca as endpoints } from './api.ts';
import {
  type CaState,
  caEndMs,
  caFacts,
  caOverlapMsDefault,
  caOverlapMsMax,
  caOverlapMsMin,
  caTodo,
  firstCa,
  isCaChangeOver,
  mayReplaceCa,
  replaceCa,
  resumeCa,
  settleCa,
} from './model/ca-rotation.ts';
import { mayVouchFor } from './model/certificates.ts';

/** How often it is looked whether all have moved on, while that is awaited. */
const handoverCheckMs = 500;
/** How often the end of an overlap is looked for, and what failed is tried again. */
const overlapCheckMs = 60_000;
const retryMs = 5000;

export interface ClusterCaDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  /** As the store has it. */
  readonly cluster: ClusterRecord;
  /** The CA that `cluster` names. */
  readonly signing: SigningAuthority;
  readonly keys: AuthorityKeys;
  /** As `Enrolment.replaceAuthority`. */
  replaceAuthority(replace: (alongside: readonly Write[]) => Promise<void>): Promise<void>;
  /** Is a node there, or expected back any moment, that still shows a certificate of an earlier CA? */
  isAnyoneBehind(): boolean;
  /** Takes a certificate for this node and trusts whom the cluster trusts now. */
  follow(): Promise<void>;
  /** Tells all nodes that are connected. */
  tell(): void;
  /** Whoever had the stolen key could have the key of gossip, too: it is changed. */
  changeGossipKey(): void;
  happened(events: readonly ClusterEvent[]): void;
}

export interface CaWish {
  /** The key was stolen. */
  readonly isCompromised: boolean;
  /** Default `caOverlapMsDefault`; means nothing for a stolen key. */
  readonly overlapMs?: number;
}

/**
 * The CA of the cluster, whichever it is now. What counts is what the store says of it: every step is one
 * commit, and what follows from it is done again after a crash.
 */
export class ClusterCa implements Authority {
  readonly #parts: ClusterCaDeps;
  #cluster: ClusterRecord;
  #signing: SigningAuthority;
  #cancelTimer: () => void = () => {};
  /** See `caEndMs`. */
  #endMs: number | undefined;
  readonly #steps = new Mutex(limits.enrolmentQueueMax);
  #isStopped = false;

  constructor(parts: ClusterCaDeps) {
    this.#parts = parts;
    this.#cluster = parts.cluster;
    this.#signing = parts.signing;
  }

  get certificatePem(): string {
    return this.#signing.certificatePem;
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

  /** What every member is told. */
  get facts(): Required<Pick<ClusterFacts, 'ca_pem' | 'former_cas'>> {
    return caFacts(this.state, this.certificatePem);
  }

  checkRequest(requestPem: string): Promise<Uint8Array> {
    return this.#signing.checkRequest(requestPem);
  }

  /**
   * With what leads those to it who know only an earlier CA, while that is trusted. They would refuse a
   * certificate with names that the earlier CA may not vouch for: such names are in a second one, the last.
   */
  async issue(requestPem: string, subject: CertificateSubject): Promise<IssuedCertificate> {
    const former = this.state.formerCas.filter((ca) => ca.isTrusted && ca.linkPem !== null);
    const names = (subject.names ?? []).filter((name) => mayVouchFor(this.certificatePem, name));
    const known = names.filter((name) =>
      former.every(({ certificatePem }) => mayVouchFor(certificatePem, name)),
    );
    const issued = await this.#signing.issue(requestPem, { ...subject, names: known });
    const second =
      known.length < names.length ? [await this.#signing.issue(requestPem, subject)] : [];
    const parts = [
      issued.pem,
      ...former.map(({ linkPem }) => linkPem),
      ...second.map(({ pem }) => pem),
    ];
    return { ...issued, pem: parts.map((pem) => `${pem?.trimEnd()}\n`).join('') };
  }

  /** Takes up what an earlier start left. */
  async start(): Promise<void> {
    const { keys, clock, follow } = this.#parts;
    this.#cluster = { ...this.#cluster, ...resumeCa(this.state, clock.wallNow()) };
    await keys.keepOnly(this.fingerprint);
    await follow();
    this.#look();
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  /**
   * A new CA signs from now on. Resolves when that is durable and the key of the old one is destroyed.
   * Rejects with CONFLICT while another replacement is under way, INVALID_ARGUMENT.
   */
  async replace({ isCompromised, overlapMs = caOverlapMsDefault }: CaWish, audit: AuditedCommit) {
    const { keys, store, clock, replaceAuthority, log } = this.#parts;
    if (!(overlapMs >= caOverlapMsMin && overlapMs <= caOverlapMsMax)) {
      throw badOverlap(overlapMs);
    }
    const change = async (alongside: readonly Write[]) => {
      if (!mayReplaceCa(this.state, isCompromised)) throw underWay(this.state);
      const next = await keys.create();
      const linkPem = isCompromised ? null : await this.#signing.vouchFor(next.certificatePem);
      const { certificatePem } = this;
      const replacement = { fingerprint: next.fingerprint, certificatePem, linkPem, overlapMs };
      const state = replaceCa(this.state, replacement, clock.wallNow());
      const cluster = { ...this.#cluster, ...state };
      await audit.commit(store, [put(cluster), ...alongside]);
      this.#cluster = cluster;
      this.#endMs = undefined;
      this.#signing = next;
    };
    await this.#steps.run(() => replaceAuthority(change));
    log.warn('the CA of the cluster was replaced', { fingerprint: this.fingerprint });
    this.#tellPeople('ca_replaced', isCompromised ? 'the key of the old one was stolen' : null);
    await keys.keepOnly(this.fingerprint);
    await this.#spread();
  }

  /** The earlier CAs are no longer trusted, from now on. Rejects with CONFLICT when none is. */
  async settle(audit: AuditedCommit): Promise<void> {
    const { store, log, changeGossipKey } = this.#parts;
    const wasStolen = await this.#steps.run(async () => {
      if (this.state.caPhase === 'settled') throw nothingToSettle();
      const isStolen = this.state.caPhase === 'handover';
      const cluster = { ...this.#cluster, ...settleCa(this.state) };
      await audit.commit(store, [put(cluster), ...(isStolen ? [keyChangeDue] : [])]);
      this.#cluster = cluster;
      return isStolen;
    });
    log.info('the CAs before the one of now are no longer trusted', {});
    this.#tellPeople('ca_settled', null);
    await this.#spread();
    if (wasStolen) changeGossipKey();
  }

  /** Others first: they must trust what this node is about to show. */
  async #spread(): Promise<void> {
    this.#parts.tell();
    await this.#parts.follow();
    this.#look();
  }

  /** Looks whether it is over, now or later. */
  #look(): void {
    this.#cancelTimer();
    const { caPhase } = this.state;
    if (this.#isStopped || caPhase === 'settled') return;
    const delayMs = caPhase === 'handover' ? handoverCheckMs : overlapCheckMs;
    const leftMs = Math.max(0, this.#readEnd() - this.#parts.clock.now());
    this.#lookAfter(Math.min(delayMs, leftMs));
  }

  #readEnd(): number {
    const { clock } = this.#parts;
    const moment = { nowMs: clock.now(), wallMs: clock.wallNow() };
    this.#endMs = caEndMs(this.state, moment, this.#endMs);
    return this.#endMs;
  }

  #lookAfter(delayMs: number): void {
    this.#cancelTimer = this.#parts.clock.after(delayMs, () => {
      void this.#settleIfOver().catch((error: unknown) => {
        const problem = toMusterError(error).message;
        this.#parts.log.warn('the replacement of the CA could not go on', { problem });
        if (!this.#isStopped) this.#lookAfter(retryMs);
      });
    });
  }

  async #settleIfOver(): Promise<void> {
    const { clock, isAnyoneBehind } = this.#parts;
    const endMs = this.#readEnd();
    if (!isCaChangeOver(this.state, !isAnyoneBehind(), clock.now(), endMs)) return this.#look();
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

  #tellPeople(what: 'ca_replaced' | 'ca_settled', cause: string | null): void {
    const at = this.#parts.clock.wallNow();
    const nothing = { node: null, nodeId: null, taskId: null };
    this.#parts.happened([{ kind: 'cluster', what, ...nothing, cause, at }]);
  }
}

function put(cluster: ClusterRecord): Write {
  return { kind: 'document.put', collection: 'settings', id: 'cluster', body: cluster };
}

function badOverlap(overlapMs: number): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the overlap is not possible', {
    details: `${overlapMs} ms; it lasts an hour at least, and 90 days at most`,
  });
}

function underWay({ caPhase, caUntil }: CaState): MusterError {
  const end = isoTime(caUntil ?? 0);
  return new MusterError('CONFLICT', 'the CA is being replaced already', {
    details: `its ${caPhase} ends ${end} at the latest`,
    suggestion:
      caPhase === 'overlap'
        ? 'see who has not moved on: muster ca show; end it now with: muster ca retire'
        : 'wait for it: muster ca show',
  });
}

function nothingToSettle(): MusterError {
  return new MusterError('CONFLICT', 'only one CA is trusted', {
    suggestion: 'see: muster ca show',
  });
}

interface CaOperationsDeps {
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly keys: Keys;
  readonly queue: Queue;
}

/** What people do with the certificate authority of the cluster. */
export function caOperations(parts: CaOperationsDeps): Operations<typeof endpoints, Call> {
  const { ca } = parts;
  return {
    show: () => caView(parts),
    /** Another CA signs from now on. Rejects with CONFLICT while it is being replaced already. */
    async replace({ compromised: isCompromised = false, overlap_ms: overlapMs }, { commit }) {
      const told = commit.saying({ subject: ca.fingerprint });
      await ca.replace({ isCompromised, ...(overlapMs !== undefined && { overlapMs }) }, told);
      return caView(parts);
    },
    /** The CAs before are no longer trusted. Rejects with CONFLICT when none is. */
    async settle(_input, { commit }) {
      await ca.settle(commit.saying({ subject: ca.fingerprint }));
      return caView(parts);
    },
  };
}

function caView({ ca, enrolment, queue, keys }: CaOperationsDeps) {
  const { caFingerprint, caPhase, caSince, caUntil, formerCas, keysVoidBefore } = ca.state;
  const nodes = queue.nodes().filter(({ state }) => state !== 'removed');
  const behind = nodes.filter(({ id }) => caSince !== null && !enrolment.hasMoved(id));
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
    invalid_api_keys: keys.list().filter(({ createdAt }) => createdAt < (keysVoidBefore ?? 0))
      .length,
    nodes_total: nodes.length,
    nodes_pending: behind.map(({ id, name, state }) => ({ id, name, state })),
  };
  return { ...facts, next_steps: caTodo(facts) };
}
