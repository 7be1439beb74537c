/** Property tests for the CA rotation state machine. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import {
  type CaState,
  caEndMs,
  caHandoverMs,
  firstCa,
  isCaRotationComplete,
  mayReplaceCa,
  replaceCa,
  resumeCa,
  settleCa,
} from './ca-rotation.ts';
import { clusterLimits } from './limits.ts';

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

/** Evaluates `isCaRotationComplete` with identical monotonic and wall clocks. */
function isOver(state: CaState, now: number, hasEveryoneMoved = false): boolean {
  const since = state.caSince ?? 0;
  const endMs = caEndMs(state, { nowMs: since, wallMs: since });
  return isCaRotationComplete(state, hasEveryoneMoved, now, endMs);
}

/**
 * Applies a step if it is allowed. Certificates are modelled as CA names, cross-certificates as
 * `a>b`.
 */
function applyStep(state: CaState, action: Step, now: number): CaState {
  if (action.kind === 'wait') {
    return isOver(state, now, action.hasEveryoneMoved) ? settleCa(state) : state;
  }
  if (!mayReplaceCa(state, action.isStolen)) return state;
  const fingerprint = `ca${numberOf(state.caFingerprint) + 1}`;
  const linkPem = action.isStolen ? null : `${state.caFingerprint}>${fingerprint}`;
  const { overlapMs } = action;
  return replaceCa(
    state,
    { fingerprint, certificatePem: state.caFingerprint, linkPem, overlapMs },
    now,
  );
}

/** Runs the steps, and calls back with the state before and after each one. */
function walk(
  steps: readonly Step[],
  check: (before: CaState, action: Step, after: CaState) => void,
) {
  let now = 0;
  let state = firstCa('ca0');
  for (const action of steps) {
    if (action.kind === 'wait') now += action.ms;
    const after = applyStep(state, action, now);
    check(state, action, after);
    state = after;
  }
}

const history = fc.array(step, { maxLength: 40 });

test('each previous CA chains to the signing CA, unless a key was compromised since', async () => {
  await fc.assert(
    fc.property(history, (steps) => {
      let stolen = 0;
      walk(steps, (before, action, after) => {
        const { formerCas, caFingerprint } = after;
        const isStolen = after !== before && action.kind === 'replace' && action.isStolen;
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

test('a compromise drops the cross-certificates of that CA and all earlier ones', async () => {
  await fc.assert(
    fc.property(history, (steps) => {
      walk(steps, (before, action, after) => {
        if (action.kind !== 'replace' || !action.isStolen || after === before) return;
        assert.ok(after.formerCas.every(({ linkPem }) => linkPem === null));
        assert.equal(after.formerCas[0]?.fingerprint, before.caFingerprint);
        assert.ok(settleCa(after).formerCas.every((ca) => ca.linkPem === null && !ca.isTrusted));
      });
    }),
  );
});

test('a planned rotation keeps the old CA trusted, and cannot start during another rotation', async () => {
  await fc.assert(
    fc.property(history, (steps) => {
      walk(steps, (before, action, after) => {
        if (action.kind !== 'replace' || action.isStolen) return;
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

test('only the signing CA is trusted when settled, and the list of previous CAs is bounded', async () => {
  await fc.assert(
    fc.property(history, (steps) => {
      walk(steps, (_before, _wanted, after) => {
        const isSettled = after.caPhase === 'settled';
        assert.equal(
          after.formerCas.some(({ isTrusted }) => isTrusted),
          !isSettled,
        );
        assert.equal(after.caUntil === null, isSettled);
        assert.ok(after.formerCas.length <= clusterLimits.formerCasMax);
      });
    }),
  );
});

test('nodes get a grace period to migrate after a controller restart', () => {
  const change = { fingerprint: 'ca1', certificatePem: 'ca0', overlapMs: dayMs };
  for (const linkPem of ['ca0>ca1', null]) {
    const state = replaceCa(firstCa('ca0'), { ...change, linkPem }, 0);
    assert.equal(isOver(state, 40 * dayMs), true);
    const resumed = resumeCa(state, 40 * dayMs);
    const endMs = caEndMs(resumed, { nowMs: 0, wallMs: 40 * dayMs });
    assert.equal(isCaRotationComplete(resumed, false, 60_000, endMs), false);
    assert.equal(isCaRotationComplete(resumed, false, dayMs, endMs), true);
    assert.deepEqual(resumeCa(settleCa(state), 40 * dayMs), settleCa(state));
  }
});

test('an overlap lasts until its deadline, a handover until all nodes migrate or two minutes pass', () => {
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
