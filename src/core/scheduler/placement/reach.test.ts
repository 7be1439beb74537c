/** Tests which work may run on an outbound-only node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { SchedulerNode } from '../scheduler-node.ts';
import { demandOf } from './demand.ts';
import { rules } from './rules.ts';

test('an outbound-only node runs ordinary tasks, but no multi-node job', () => {
  const member = { id: 'far', name: 'far', draining: false, outbound: 'nat' } as const;
  const node = new SchedulerNode(member, 0, defaultTiming, true);
  const rule = rules.find(({ name }) => name === 'reach');
  const job = demandOf({ command: ['true'], nodes: 2 });
  assert.equal(rule?.passes(node, demandOf({ command: ['true'] })), true);
  assert.equal(rule.passes(node, job), false);
  assert.match(rule.describe(node, job), /outbound-only, and a multi-node job needs/);
});
