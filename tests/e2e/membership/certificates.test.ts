/** End-to-end tests of recovery from node certificates that are expired or not yet valid. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { JoinCodeView } from '../../../src/cluster/membership/enrolment/api.ts';
import { fakeClock } from '../support/fake-clock.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

describe('invalid node certificates', () => {
  let first: MusterNode;
  let nas: MusterNode;

  useTestBed(async (bed) => {
    [first, nas] = await bed.cluster(['first', 'nas']);
  });

  /** Restarts both nodes with the given environment, which sets their clocks. */
  const restartBoth = async (env: Record<string, string>) => {
    for (const node of [nas, first]) await node.down();
    await first.up({ env });
    await nas.up({ env });
    await untilOnline(first, 2);
    assert.deepEqual((await first.nodes()).map(({ name }) => name).toSorted(), ['first', 'nas']);
  };

  test('a node whose certificate expired while it was off recovers automatically', async (t) => {
    const env = await fakeClock('+100d');
    if (env === undefined) return t.skip('libfaketime is not installed');
    await restartBoth(env);
  });

  test('a cluster whose clocks were months ahead works after they are corrected', async () => {
    await restartBoth({});
  });

  test('a member cannot join again unless its membership file is corrupt', async () => {
    await nas.down();
    const { code } = await first.json<JoinCodeView>('nodes', 'invite');
    await assert.rejects(nas.up({ join: code }), { code: 'CONFLICT', message: /a member/ });
    await writeFile(join(nas.home, 'identity', 'membership.json'), '{');
    await assert.rejects(nas.up(), { code: 'INVALID_CONFIG' });
    await nas.up({ join: code });
    await untilOnline(first, 2);
  });
});
