/** End-to-end tests of `muster policy` on a cluster of two nodes. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { hypercorePolicy, rule } from '../../../src/core/policy/testing.ts';
import type { PlanView } from '../../../src/core/tasks/api/tasks.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('policies', () => {
  let bed: TestBed;
  let controller: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller] = await bed.cluster(['controller', 'other']);
  });

  const file = async (name: string, source: string) => {
    await writeFile(join(bed.directory, name), source);
    return join(bed.directory, name);
  };
  const lab =
    rule('admit', 'task.cpus <= 0.5', 'small') +
    rule('admit', 'task.timeout_ms > 0', 'limited', 'warn') +
    rule('place', 'node.name == "other"', 'elsewhere');

  test('a policy is tested, applied and explained', async () => {
    await controller.expect('run', '--', 'true');
    const typo = await controller.muster([
      'policy',
      'apply',
      await file('typo.toml', lab.replace('cpus', 'cpsu')),
    ]);
    assert.equal(typo.exitCode, 2);
    assert.match(
      typo.stderr,
      /line 5: rule small: unknown field task.cpsu[\s\S]*did you mean task.cpus/,
    );
    const path = await file('lab.toml', lab);
    assert.match(await controller.expect('policy', 'test', path), /of 1 recent task: 1 rejected/);
    await controller.expect('policy', 'apply', path);
    assert.match(await controller.expect('policy', 'list'), /lab +toml +small, limited, elsewhere/);
    assert.equal(await controller.expect('policy', 'show', 'lab', '--source'), lab);

    const rejected = await controller.muster(['run', '--', 'true']);
    assert.match(rejected.stderr, /rejected by policy[\s\S]*message of small/);
    const warned = await controller.muster(['run', '--cpus', '0.5', '--', 'true']);
    assert.deepEqual(
      [warned.exitCode, /warning: message of limited/.test(warned.stderr)],
      [0, true],
    );
    const plan = await controller.expect('plan', '--cpus', '0.5');
    assert.match(plan, /would run on other/);
    assert.match(plan, /^controller +lab +elsewhere +place +fail/m);
    assert.match(plan, /^\* +lab +limited +admit +warning/m);
  });

  test('a schedule that predates a policy is held, also after a restart, until the policy is removed', async () => {
    const schedule = (
      await controller.expect('run', '--cpus', '0.5', '--every', '@yearly', '--', 'true')
    ).trim();
    await controller.expect(
      'policy',
      'apply',
      await file('lab.toml', rule('place', 'node.cpu_usage < 0', 'nowhere')),
    );
    const id = (await controller.expect('schedules', 'run', schedule)).trim();
    await controller.down();
    await controller.up();
    await until('both nodes are online', async () =>
      (await controller.nodes()).every(({ state }) => state === 'online'),
    );
    assert.match(await controller.expect('why', id), /message of nowhere/);
    assert.equal((await controller.task(id)).attempt, 0);
    await controller.expect('policy', 'remove');
    await controller.untilTask(id, 'the task completes', ({ state }) => state === 'completed');
  });

  test('a Hypercore policy ranks nodes by their price and measured latency', async () => {
    await controller.expect('nodes', 'price', 'controller', '0.9');
    await controller.expect('nodes', 'price', 'other', '0.1');
    await controller.expect(
      'policy',
      'apply',
      await file('any.json', hypercorePolicy({}, [0.1, 0.9, 0, 0])),
    );
    const plan = () => controller.json<PlanView>('plan');
    await until('both nodes are measured', async () =>
      (await plan()).nodes.every(({ fits }) => fits),
    );
    const { node, nodes } = await plan();
    const { preference = 0 } = nodes.find((one) => one.node === node) ?? {};
    assert.equal(node, 'other');
    assert.ok(preference >= 0.81 && preference < 0.91, String(preference));
    assert.match(await controller.expect('policy', 'show', 'imported'), /node\.latency_ms/);
  });
});
