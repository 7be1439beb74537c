import { limits } from '../../../lib/limits.ts';
import type { ClusterFacts } from '../../enrolment/model/join-messages.ts';
import type { NodeState } from '../../nodes/model/liveness.ts';

/**
 * The CA of a cluster can be replaced while the cluster runs. One CA signs at any moment; those before
 * it are trusted for a while beside it.
 */
export type CaPhase = 'settled' | 'overlap' | 'handover';

/** From each phase, the phases that may follow, with what makes it happen. */
export const caTransitions: Readonly<Record<CaPhase, Readonly<Partial<Record<CaPhase, string>>>>> =
  {
    settled: {
      overlap: '`muster ca regen`: nodes and clients that know the old CA only keep working',
      handover: '`muster ca regen --compromised`: the old CA vouches for nothing any more',
    },
    overlap: {
      settled: 'its end has come: the old CA is no longer trusted',
      handover: '`muster ca regen --compromised`: it cannot wait',
    },
    handover: {
      settled: 'every node that is connected has moved on, or two minutes have passed',
    },
  };

/** How long nodes and clients have to move on, unless told otherwise: machines may be off for weeks. */
export const caOverlapMsDefault = 30 * 24 * 3600 * 1000;
/** What is connected moves on within minutes; less would only lock out what is busy or asleep. */
export const caOverlapMsMin = 3600 * 1000;
/** Certificates of nodes live no longer, so that nobody could still move on after it. */
export const caOverlapMsMax = 90 * 24 * 3600 * 1000;
/** How long nodes that are connected have to move on after the key was stolen. */
export const caHandoverMs = 2 * 60 * 1000;

/** Whoever comes back together with the controller has this long to move on, however late it is. */
const caReturnMs = 3600 * 1000;

/** A CA that signed before. */
interface FormerCa {
  /** SHA-256 of its certificate (DER), lower-case hex. */
  readonly fingerprint: string;
  readonly certificatePem: string;
  /**
   * The key of the CA after it in a certificate that it signed: proves that one to who knows only this
   * one. Null: its key was stolen, so nothing that it signed proves anything.
   */
  readonly linkPem: string | null;
  /** What it signed opens the doors of the cluster. */
  readonly isTrusted: boolean;
}

/** Which CA signs, which others count, and until when. Times are wall-clock ms. */
export interface CaState {
  /** Of the CA that signs. */
  readonly caFingerprint: string;
  readonly caPhase: CaPhase;
  /** When it began to sign; null: with the cluster. */
  readonly caSince: number | null;
  /** When the phase ends at last; null: never. */
  readonly caUntil: number | null;
  /** API keys made before name a CA whose key was stolen, and find their cluster no more; null: none. */
  readonly keysVoidBefore: number | null;
  /** Newest first. */
  readonly formerCas: readonly FormerCa[];
}

/** The state of a cluster whose CA was never replaced. */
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
  /** Of the new CA. */
  readonly fingerprint: string;
  /** Of the one that signs until now. */
  readonly certificatePem: string;
  /** Its certificate for the new one; null: its key was stolen. */
  readonly linkPem: string | null;
  readonly overlapMs: number;
}

/** May the CA be replaced now? */
export function mayReplaceCa({ caPhase }: CaState, isStolen: boolean): boolean {
  return caTransitions[caPhase][isStolen ? 'handover' : 'overlap'] !== undefined;
}

/** The new CA signs from now on. The caller has asked `mayReplaceCa`. */
export function replaceCa(state: CaState, next: CaReplacement, wallNow: number): CaState {
  const { certificatePem, linkPem } = next;
  const isStolen = linkPem === null;
  const replaced = { fingerprint: state.caFingerprint, certificatePem, linkPem, isTrusted: true };
  // Who has the stolen key also has a proof for any CA of his own that leads through it.
  const others = isStolen
    ? state.formerCas.map((former) => ({ ...former, linkPem: null }))
    : state.formerCas;
  return {
    caFingerprint: next.fingerprint,
    caPhase: isStolen ? 'handover' : 'overlap',
    caSince: wallNow,
    caUntil: wallNow + (isStolen ? caHandoverMs : next.overlapMs),
    keysVoidBefore: isStolen ? wallNow : state.keysVoidBefore,
    formerCas: [replaced, ...others].slice(0, limits.formerCasMax),
  };
}

/** Now by the clock that only goes on, and by the one that people and time servers set. */
interface Moment {
  readonly nowMs: number;
  readonly wallMs: number;
}

/**
 * When the phase ends at last, by the clock that only goes on. The other one may be wrong for a while: an end
 * that it brings all at once is put off, as if the controller came back.
 * @param knownMs what this said last; undefined: the phase begins, or the controller has started
 */
export function caEndMs(
  { caPhase, caUntil }: CaState,
  { nowMs, wallMs }: Moment,
  knownMs?: number,
): number {
  // Whoever has the stolen key gets no more time by it either.
  if (caPhase === 'handover') return knownMs ?? nowMs + caHandoverMs;
  const leftMs = (caUntil ?? 0) - wallMs;
  return leftMs > 0 ? nowMs + leftMs : Math.min(knownMs ?? Infinity, nowMs + caReturnMs);
}

/**
 * Is it time for `settleCa`?
 * @param hasEveryoneMoved every node that is there shows a new certificate
 * @param endMs as `caEndMs` says it
 */
export function isCaChangeOver(
  { caPhase }: CaState,
  hasEveryoneMoved: boolean,
  nowMs: number,
  endMs: number,
): boolean {
  if (caPhase === 'settled') return false;
  return (caPhase === 'handover' && hasEveryoneMoved) || nowMs >= endMs;
}

/** The state after a restart of the controller: while it was away, nobody could move on. */
export function resumeCa(state: CaState, wallNow: number): CaState {
  if (state.caUntil === null) return state;
  const graceMs = state.caPhase === 'handover' ? caHandoverMs : caReturnMs;
  return { ...state, caUntil: Math.max(state.caUntil, wallNow + graceMs) };
}

/** Only the CA that signs is trusted from now on. Those before stay known, to lead to it or be forgotten. */
export function settleCa(state: CaState): CaState {
  return {
    ...state,
    caPhase: 'settled',
    caUntil: null,
    formerCas: state.formerCas.map((former) => ({ ...former, isTrusted: false })),
  };
}

const namesMax = 10;

/** How it stands with replacing a CA, in the words of the API. */
interface CaFacts {
  readonly phase: CaPhase;
  readonly since: string | null;
  readonly until: string | null;
  readonly nodes_pending: readonly { readonly name: string; readonly state: NodeState }[];
  readonly invalid_api_keys: number;
}

/** What people still have to do after the CA was replaced. */
export function caTodo(ca: CaFacts): readonly string[] {
  const { phase, since, until, nodes_pending: behind, invalid_api_keys: keys } = ca;
  if (since === null) return [];
  const end = until?.slice(0, 16).replace('T', ' ');
  const away = behind.filter(({ state }) => state !== 'online').map(({ name }) => name);
  const shown = away.slice(0, namesMax).join(', ');
  const names = away.length > namesMax ? `${shown} and ${away.length - namesMax} more` : shown;
  return [
    ...(away.length > 0 && phase === 'overlap'
      ? [`start these before ${end} UTC, or they have to join again: ${names}`]
      : []),
    ...(away.length > 0 && phase === 'settled'
      ? [`join these again (there: muster leave --force, then muster join): ${names}`]
      : []),
    ...(phase === 'overlap'
      ? [
          `have browsers and programs trust the new certificate before ${end} UTC: /trust on any node, or muster ca trust`,
          `make a new backup: those of before are of no use after ${end} UTC`,
        ]
      : []),
    ...(keys > 0
      ? [`make API keys of before the theft anew (muster keys list), they are of no use: ${keys}`]
      : []),
  ];
}

type ToldCas = Pick<ClusterFacts, 'ca_pem' | 'former_cas'>;

/** What every member is told of the CAs. `caPem`: certificate of the one that signs. */
export function caFacts({ formerCas }: CaState, caPem: string): Required<ToldCas> {
  return {
    ca_pem: caPem,
    // What neither opens a door nor leads to another is nothing to a node.
    former_cas: formerCas
      .filter((ca) => ca.isTrusted || ca.linkPem !== null)
      .map(({ certificatePem, linkPem, isTrusted }) => ({
        ca_pem: certificatePem,
        link_pem: linkPem,
        is_trusted: isTrusted,
      })),
  };
}

/** The CAs whose certificates open doors, the one that signs first. */
export function trustedCas({ ca_pem: caPem, former_cas: former = [] }: ToldCas): readonly string[] {
  const others = former.filter((ca) => ca.is_trusted).map((ca) => ca.ca_pem);
  return [...(caPem === undefined ? [] : [caPem]), ...others];
}
