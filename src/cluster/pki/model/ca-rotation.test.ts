import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { limits } from '../../../lib/limits.ts';
import {
  type CaState,
  caEndMs,
  caHandoverMs,
  firstCa,
  isCaChangeOver,
  mayReplaceCa,
  replaceCa,
  resumeCa,
  settleCa,
} from './ca-rotation.ts';

const dayMs = 86_400_000;

type Step =
  | { readonly kind: 'replace'; readonly isStolen: boolean; readonly overlapMs: number }
  | { readonly kind: 'wait'; readonly ms: number; readonly hasEveryoneMoved: boolean };

const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({
    kind: fc.constant('replace' as const),
    isStolen: fc.boolean(),
    overlapMs: fc.integer({ min: 1, max: 90 * dayMs }),
  }),
  fc.record({
    kind: fc.constant('wait' as const),
    ms: fc.integer({ min: 0, max: 100 * dayMs }),
    hasEveryoneMoved: fc.boolean(),
  }),
);

const numberOf = (fingerprint: string) => Number(fingerprint.slice(2));

/** By clocks that agree, and begin with the phase. */
function isOver(state: CaState, now: number, hasEveryoneMoved = false): boolean {
  const since = state.caSince ?? 0;
  const endMs = caEndMs(state, { nowMs: since, wallMs: since });
  return isCaChangeOver(state, hasEveryoneMoved, now, endMs);
}

/** Takes the step if it is allowed. A certificate is the name of its CA; a link says from where to where. */
function take(state: CaState, wanted: Step, now: number): CaState {
  if (wanted.kind === 'wait') {
    return isOver(state, now, wanted.hasEveryoneMoved) ? settleCa(state) : state;
  }
  if (!mayReplaceCa(state, wanted.isStolen)) return state;
  const fingerprint = `ca${numberOf(state.caFingerprint) + 1}`;
  const linkPem = wanted.isStolen ? null : `${state.caFingerprint}>${fingerprint}`;
  const { overlapMs } = wanted;
  return replaceCa(
    state,
    { fingerprint, certificatePem: state.caFingerprint, linkPem, overlapMs },
    now,
  );
}

/** Every state that a life of a cluster leads through, with the step before it. */
function walk(
  steps: readonly Step[],
  look: (before: CaState, wanted: Step, after: CaState) => void,
) {
  let now = 0;
  let state = firstCa('ca0');
  for (const wanted of steps) {
    if (wanted.kind === 'wait') now += wanted.ms;
    const after = take(state, wanted, now);
    look(state, wanted, after);
    state = after;
  }
}

const life = fc.array(step, { maxLength: 40 });

test('whoever knows an earlier CA is led to the one that signs, unless a key was stolen since', () => {
  fc.assert(
    fc.property(life, (steps) => {
      let stolen = 0;
      walk(steps, (before, wanted, after) => {
        const { formerCas, caFingerprint } = after;
        const isStolen = after !== before && wanted.kind === 'replace' && wanted.isStolen;
        if (isStolen) stolen = numberOf(before.caFingerprint);
        for (const [index, former] of formerCas.entries()) {
          const next = formerCas[index - 1]?.fingerprint ?? caFingerprint;
          const isVoid = after.keysVoidBefore !== null && numberOf(former.fingerprint) <= stolen;
          assert.equal(former.linkPem, isVoid ? null : `${former.fingerprint}>${next}`);
        }
      });
    }),
  );
});

test('a CA whose key was stolen vouches for nothing, nor does any before it', () => {
  fc.assert(
    fc.property(life, (steps) => {
      walk(steps, (before, wanted, after) => {
        if (wanted.kind !== 'replace' || !wanted.isStolen || after === before) return;
        assert.ok(after.formerCas.every(({ linkPem }) => linkPem === null));
        assert.equal(after.formerCas[0]?.fingerprint, before.caFingerprint);
        assert.ok(settleCa(after).formerCas.every((ca) => ca.linkPem === null && !ca.isTrusted));
      });
    }),
  );
});

test('no planned change cuts off what was trusted, and none begins while another is under way', () => {
  fc.assert(
    fc.property(life, (steps) => {
      walk(steps, (before, wanted, after) => {
        if (wanted.kind !== 'replace' || wanted.isStolen) return;
        if (before.caPhase !== 'settled') return assert.equal(after, before);
        const trusted = after.formerCas.filter(({ isTrusted }) => isTrusted);
        assert.deepEqual(
          trusted.map(({ fingerprint }) => fingerprint),
          [before.caFingerprint],
        );
      });
    }),
  );
});

test('when it is settled only the CA that signs is trusted, and the list of former ones is bounded', () => {
  fc.assert(
    fc.property(life, (steps) => {
      walk(steps, (_before, _wanted, after) => {
        const isSettled = after.caPhase === 'settled';
        assert.equal(
          after.formerCas.some(({ isTrusted }) => isTrusted),
          !isSettled,
        );
        assert.equal(after.caUntil === null, isSettled);
        assert.ok(after.formerCas.length <= limits.formerCasMax);
      });
    }),
  );
});

test('a change does not end before those had time who come back together with the controller', () => {
  const change = { fingerprint: 'ca1', certificatePem: 'ca0', overlapMs: dayMs };
  for (const linkPem of ['ca0>ca1', null]) {
    const state = replaceCa(firstCa('ca0'), { ...change, linkPem }, 0);
    assert.equal(isOver(state, 40 * dayMs), true);
    const resumed = resumeCa(state, 40 * dayMs);
    const endMs = caEndMs(resumed, { nowMs: 0, wallMs: 40 * dayMs });
    assert.equal(isCaChangeOver(resumed, false, 60_000, endMs), false);
    assert.equal(isCaChangeOver(resumed, false, dayMs, endMs), true);
    assert.deepEqual(resumeCa(settleCa(state), 40 * dayMs), settleCa(state));
  }
});

test('an overlap lasts to its end, a handover until all have moved on or two minutes have passed', () => {
  const change = { fingerprint: 'ca1', certificatePem: 'ca0', overlapMs: dayMs };
  const overlap = replaceCa(firstCa('ca0'), { ...change, linkPem: 'ca0>ca1' }, 0);
  assert.equal(isOver(overlap, dayMs - 1, true), false);
  assert.equal(isOver(overlap, dayMs), true);
  const handover = replaceCa(firstCa('ca0'), { ...change, linkPem: null }, 0);
  assert.equal(isOver(handover, caHandoverMs - 1), false);
  assert.equal(isOver(handover, 1, true), true);
  assert.equal(isOver(handover, caHandoverMs), true);
  assert.equal(isOver(firstCa('ca0'), dayMs, true), false);
});
