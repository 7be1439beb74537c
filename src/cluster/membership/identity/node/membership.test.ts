/** Tests the order in which controller addresses are tried. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ControllerAddress } from '../../../../domain/cluster/join-messages.ts';
import { controllerCandidates } from './membership.ts';

const at = (node_id: string, host: string): ControllerAddress => ({
  node_id,
  link: `${host}:7947`,
  https: `${host}:7443`,
});

test('a controller is tried at its current address, then at its recorded one', () => {
  const known = [at('a', '10.0.0.1'), at('b', '10.0.0.2')];
  const current = new Map([['a', at('a', '10.0.0.9')]]);
  assert.deepEqual(
    controllerCandidates(known, (id) => current.get(id)).map(({ link }) => link),
    ['10.0.0.9:7947', '10.0.0.1:7947', '10.0.0.2:7947'],
  );
});

test('a controller that has not moved is tried once', () => {
  const known = [at('a', '10.0.0.1')];
  assert.deepEqual(
    controllerCandidates(known, () => ({ ...at('a', '10.0.0.1'), gossip: '10.0.0.1:7946' })),
    known,
  );
});
