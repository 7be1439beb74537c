/**
 * The state machine for rotating the cluster CA without downtime.
 *
 * States: `settled` (only the current CA is trusted), `overlap` (after a planned rotation) and
 * `handover` (after a key compromise). In the last two, previous CAs are also trusted until a
 * deadline.
 *
 * Invariants: exactly one CA signs; `caUntil` is null exactly when settled; no cross-certificate
 * from a compromised CA, or from any CA before it, is retained.
 */

import type { NodeState } from '../nodes/liveness.ts';
import type { ClusterFacts } from './join-messages.ts';
import { clusterLimits } from './limits.ts';

/** The phase of a CA rotation. */
export type CaPhase = 'settled' | 'overlap' | 'handover';

/** The allowed transitions from each phase, with the cause of each. */
export const caTransitions: Readonly<Record<CaPhase, Readonly<Partial<Record<CaPhase, string>>>>> =
  {
    settled: {
      overlap: '`muster ca regen`: nodes and clients that know only the old CA keep working',
      handover: '`muster ca regen --compromised`: the old CA does not cross-sign the new one',
    },
    overlap: {
      settled: 'the overlap ended, and the old CA is no longer trusted',
      handover: '`muster ca regen --compromised`: a compromised CA ends the overlap early',
    },
    handover: {
      settled: 'every connected node has migrated, or two minutes have passed',
    },
  };

/**
 * Default time for nodes and clients to migrate. It is long because machines may be off for weeks.
 */
export const caOverlapMsDefault = 30 * 24 * 3600 * 1000;
/**
 * Shortest allowed overlap period. Connected nodes migrate within minutes, but a shorter overlap
 * would lock out busy or sleeping ones.
 */
export const caOverlapMsMin = 3600 * 1000;
/**
 * Longest allowed overlap period. It equals the lifetime of node certificates, after which no node
 * could migrate anyway.
 */
export const caOverlapMsMax = 90 * 24 * 3600 * 1000;
/** Time for connected nodes to migrate after a key compromise. */
export const caHandoverMs = 2 * 60 * 1000;

/**
 * Minimum time that nodes get to migrate after a controller restart, even if the overlap period has
 * already expired.
 */
const caReturnMs = 3600 * 1000;

/** A previous CA. */
interface PreviousCa {
  /** SHA-256 of its certificate (DER), lower-case hex. */
  readonly fingerprint: string;
  readonly certificatePem: string;
  /**
   * The cross-certificate that this CA signed for its successor, for peers that know only this CA.
   * Null if its key was compromised, which makes its signatures worthless.
   */
  readonly linkPem: string | null;
  /** Whether the cluster still accepts certificates from this CA. */
  readonly isTrusted: boolean;
}

/** The signing CA, the other trusted CAs and the rotation deadline. Times are wall-clock ms. */
export interface CaState {
  /** Fingerprint of the signing CA. */
  readonly caFingerprint: string;
  readonly caPhase: CaPhase;
  /** When the signing CA took over, or null if it is the cluster's first CA. */
  readonly caSince: number | null;
  /** Deadline of the current phase, or null if it has none. */
  readonly caUntil: number | null;
  /** When a CA was last replaced as compromised, which revoked all credentials. Null if none was. */
  readonly keysVoidBefore: number | null;
  /** The number of API keys and logins that were revoked at that time. */
  readonly revokedKeyCount?: number;
  /** Newest first. */
  readonly formerCas: readonly PreviousCa[];
}

/** Returns the state of a cluster whose CA was never rotated. */
export function firstCa(caFingerprint: string): CaState {
  return {
    caFingerprint,
    caPhase: 'settled',
    caSince: null,
    caUntil: null,
    keysVoidBefore: null,
    formerCas: [],
  };
}

interface CaReplacement {
  /** Fingerprint of the new CA. */
  readonly fingerprint: string;
  /** Certificate of the outgoing CA. */
  readonly certificatePem: string;
  /** The outgoing CA's cross-certificate for the new one, or null if its key is compromised. */
  readonly linkPem: string | null;
  readonly overlapMs: number;
}

/** Returns whether a rotation may start now. */
export function mayReplaceCa({ caPhase }: CaState, isStolen: boolean): boolean {
  return caTransitions[caPhase][isStolen ? 'handover' : 'overlap'] !== undefined;
}

/** Makes the new CA the signing CA. The caller must check `mayReplaceCa` first. */
export function replaceCa(state: CaState, next: CaReplacement, wallNow: number): CaState {
  const { certificatePem, linkPem } = next;
  const isStolen = linkPem === null;
  const replaced = { fingerprint: state.caFingerprint, certificatePem, linkPem, isTrusted: true };
  // After a compromise, drop the cross-certificates of all earlier CAs too. They chain to the
  // compromised key, with which an attacker could extend the chain to a CA of their own.
  const others = isStolen
    ? state.formerCas.map((former) => ({ ...former, linkPem: null }))
    : state.formerCas;
  return {
    caFingerprint: next.fingerprint,
    caPhase: isStolen ? 'handover' : 'overlap',
    caSince: wallNow,
    caUntil: wallNow + (isStolen ? caHandoverMs : next.overlapMs),
    keysVoidBefore: isStolen ? wallNow : state.keysVoidBefore,
    formerCas: [replaced, ...others].slice(0, clusterLimits.formerCasMax),
  };
}

/** The current time on the monotonic clock and on the wall clock. */
interface ClockReading {
  readonly nowMs: number;
  readonly wallMs: number;
}

/**
 * Returns the deadline of the phase on the monotonic clock. The wall clock may be temporarily
 * wrong, so if it jumps past the deadline, the phase gets the same grace period as after a
 * controller restart.
 * @param knownMs The previous result. Undefined when the phase begins or the controller starts.
 */
export function caEndMs(
  { caPhase, caUntil }: CaState,
  { nowMs, wallMs }: ClockReading,
  knownMs?: number,
): number {
  // Ignore the wall clock, so that a clock change cannot give an attacker more time.
  if (caPhase === 'handover') return knownMs ?? nowMs + caHandoverMs;
  const leftMs = (caUntil ?? 0) - wallMs;
  return leftMs > 0 ? nowMs + leftMs : Math.min(knownMs ?? Infinity, nowMs + caReturnMs);
}

/**
 * Whether the rotation can end, so that the caller should call `settleCa`.
 * @param hasEveryoneMoved Whether every connected node uses a certificate from the new CA.
 * @param endMs The result of `caEndMs`.
 */
export function isCaRotationComplete(
  { caPhase }: CaState,
  hasEveryoneMoved: boolean,
  nowMs: number,
  endMs: number,
): boolean {
  if (caPhase === 'settled') return false;
  return (caPhase === 'handover' && hasEveryoneMoved) || nowMs >= endMs;
}

/**
 * Extends the deadline after a controller restart, because no node could migrate during the
 * downtime.
 */
export function resumeCa(state: CaState, wallNow: number): CaState {
  if (state.caUntil === null) return state;
  const graceMs = state.caPhase === 'handover' ? caHandoverMs : caReturnMs;
  return { ...state, caUntil: Math.max(state.caUntil, wallNow + graceMs) };
}

/**
 * Ends a rotation, so that only the signing CA is trusted. Previous CAs stay in the state, because
 * their cross-certificates are still needed.
 */
export function settleCa(state: CaState): CaState {
  return {
    ...state,
    caPhase: 'settled',
    caUntil: null,
    formerCas: state.formerCas.map((former) => ({ ...former, isTrusted: false })),
  };
}

const namesMax = 10;

/** The rotation state in its API representation. */
interface CaFacts {
  readonly phase: CaPhase;
  readonly since: string | null;
  readonly until: string | null;
  readonly nodes_pending: readonly { readonly name: string; readonly state: NodeState }[];
}

/** Lists the steps that admins still have to take after a rotation. */
export function caNextSteps(ca: CaFacts): readonly string[] {
  const { phase, since, until, nodes_pending: behind } = ca;
  if (since === null) return [];
  const end = until?.slice(0, 16).replace('T', ' ');
  const away = behind.filter(({ state }) => state !== 'online').map(({ name }) => name);
  const shown = away.slice(0, namesMax).join(', ');
  const names = away.length > namesMax ? `${shown} and ${away.length - namesMax} more` : shown;
  return [
    ...(away.length > 0 && phase === 'overlap'
      ? [`start these nodes before ${end} UTC, or they must join again: ${names}`]
      : []),
    ...(away.length > 0 && phase === 'settled'
      ? [`join these nodes again (on each: muster leave --force, then muster join): ${names}`]
      : []),
    ...(phase === 'overlap'
      ? [
          `install the new CA in clients before ${end} UTC: /trust on any node, or muster ca trust`,
          `create a new backup: earlier backups are unusable after ${end} UTC`,
        ]
      : []),
    ...(phase === 'handover'
      ? [
          'as root on the controller, run muster logout if it has a saved login, and then the following commands',
          'save the new recovery key: muster recovery-key',
          'remove the users that you do not know (muster users list), and invite the others again: muster users invite NAME',
          'create new API keys: muster keys create',
        ]
      : []),
  ];
}

type ClusterCas = Pick<ClusterFacts, 'ca_pem' | 'former_cas'>;

/**
 * Returns the CA information that is sent to every node. `caPem` is the signing CA's certificate.
 */
export function caFacts({ formerCas }: CaState, caPem: string): Required<ClusterCas> {
  return {
    ca_pem: caPem,
    // Nodes do not need a CA that is neither trusted nor part of a chain to the current one.
    former_cas: formerCas
      .filter((ca) => ca.isTrusted || ca.linkPem !== null)
      .map(({ certificatePem, linkPem, isTrusted }) => ({
        ca_pem: certificatePem,
        link_pem: linkPem,
        is_trusted: isTrusted,
      })),
  };
}

/** Returns the certificates of the trusted CAs, starting with the signing CA. */
export function trustedCas({
  ca_pem: caPem,
  former_cas: former = [],
}: ClusterCas): readonly string[] {
  const others = former.filter((ca) => ca.is_trusted).map((ca) => ca.ca_pem);
  return [...(caPem === undefined ? [] : [caPem]), ...others];
}
