/** The short path through the guest that CI runs: limits, freezing, and restarts with running work. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { builtExecutable } from '../support/muster-program.ts';
import { restartTests, UnitNode } from './scenario.ts';
import { Guest } from './support/guest.ts';
import { runTests, sources } from './support/run-tests.ts';

describe('a node with a current systemd and cgroup v2', () => {
  let guest: Guest;
  before(async () => {
    const current = builtExecutable ?? assert.fail('run: npm run test:system -- tests/guest');
    guest = await Guest.boot({ mounts: { ...sources, current } });
  });
  after(() => guest.remove());

  test('cgroups are found, limited, frozen and killed', () =>
    runTests(guest, 'tests/guest/inside/cgroups.ts'));
  restartTests(new UnitNode(() => guest, 'system'));
});
