/** Tests for the order of admission steps, and for the type of their result. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Admission, type AdmissionRequest, type CheckStep } from './admission.ts';

const request: AdmissionRequest = {
  caller: {
    principal: { kind: 'local', id: 'local/0', actor: 'local', role: 'admin' },
    source: 'local',
  },
};
const spec = { command: ['true'] };

/** Each check records its stage and the name in the spec. The `policy` stage rejects the name `bad!`. */
function recording(...access: readonly CheckStep[]) {
  const seen: string[] = [];
  const record =
    (stage: string): CheckStep =>
    ({ name = '' }) =>
      void seen.push(`${stage} ${name}`);
  const admission = new Admission({
    restart: [record('restart')],
    quota: [record('quota')],
    policy: [({ name }) => assert.notEqual(name, 'bad!'), record('policy')],
    access: [record('access'), ...access],
    validation: [record('validation')],
    defaults: [(one) => ({ name: 'job', ...one }), (one) => ({ ...one, name: `${one.name}!` })],
  });
  return { admission, seen };
}

test('the checks run in the order of the stages, on the spec with its defaults', () => {
  const { admission, seen } = recording();
  assert.deepEqual(admission.admit(spec, request), { ...spec, name: 'job!' });
  assert.deepEqual(seen, ['validation job!', 'access job!', 'policy job!', 'quota job!']);
});

test('a step that rejects the spec ends admission', () => {
  const { admission, seen } = recording();
  assert.throws(() => admission.admit({ ...spec, name: 'bad' }, request));
  assert.deepEqual(seen, ['validation bad!', 'access bad!']);
});

test('a refusal lists the problems of all access steps', () => {
  const missing = (name: string) => () => {
    throw new MusterError('NOT_FOUND', `no such ${name}`, { suggestion: 'create it' });
  };
  const { admission } = recording(missing('secret'), missing('share'), missing('share'));
  assert.throws(() => admission.admit(spec, request), {
    message: 'no such secret',
    details: 'also: no such share; create it',
  });
});

test('the access stage runs even if all other stages are skipped', () => {
  const { admission, seen } = recording();
  assert.equal(admission.admit(spec, request, ['defaults', 'validation', 'policy', 'quota']), spec);
  assert.deepEqual(seen, ['access ']);
});

test('neither a requested spec nor a changed copy of an admitted one has the admitted type', () => {
  const changed = { ...recording().admission.admit(spec, request), name: 'other' };
  // The compiler checks these types.
  const isAdmitted: [
    typeof spec extends AdmittedSpec ? true : false,
    typeof changed extends AdmittedSpec ? true : false,
  ] = [false, false];
  assert.deepEqual([isAdmitted, changed.name], [[false, false], 'other']);
});
