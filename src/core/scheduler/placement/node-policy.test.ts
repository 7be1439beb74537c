/** Tests the choice of a task's network, and that a node enforces its policy without the scheduler. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NodePolicy } from '../../../domain/nodes/policy.ts';
import type { ApiRole } from '../../../domain/roles.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { NetworkFeature } from '../../../domain/runtimes/network-mode.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { Executor } from '../../worker/model/executor.ts';
import { assignDraft } from '../outbox.ts';
import { message, newRecord } from '../testing/cluster.ts';
import { demandOf } from './demand.ts';
import { chooseLevel, chooseNetwork, defaultPolicy, networkDemandOf } from './node-policy.ts';

const ports = { http: {} };

test('a task gets the host network only on request, or if the node cannot create its network', () => {
  const nodes: readonly [IsolationLevel, readonly NetworkFeature[]][] = [
    ['sandbox', ['outbound', 'ports']],
    ['sandbox', ['outbound']],
    ['sandbox', ['ports']],
    ['container', []],
  ];
  const cases: readonly [Partial<TaskSpec>, string][] = [
    [{}, 'none none none none'],
    [{ network: true }, 'outbound outbound host outbound'],
    [{ ports }, 'none host none outbound'],
    [{ ports, image: 'nginx' }, 'outbound host host outbound'],
    [{ ports, image: 'nginx', network: false }, 'none host none outbound'],
    [{ host_network: true }, 'host host host host'],
  ];
  for (const [spec, expected] of cases) {
    const demand = networkDemandOf({ command: ['x'], ...spec });
    const modes = nodes.map(([level, features]) => chooseNetwork(demand, level, features));
    assert.equal(modes.join(' '), expected, JSON.stringify(spec));
  }
});

/** Returns the reason with which a node rejects the assignment, or `launch`. */
function responseTo(policy: Partial<NodePolicy>, role: ApiRole, spec: Partial<TaskSpec>): string {
  const executor = new Executor({
    capacity: { milliCpus: 1000, memoryBytes: 2 ** 32 },
    closedReason: null,
    whenClosed: 'finish',
    drivers: new Set(['exec']),
    isolationLevels: new Set(['none', 'limits', 'sandbox']),
    policy: { ...defaultPolicy, allow_unisolated: true, ...policy },
  });
  const draft = assignDraft(
    { ...newRecord('a', spec), attempt: 1 },
    { leaseMs: 1, account: 'a', role },
  );
  executor.handle(0, { type: 'message', message: message(draft) });
  const [command] = executor.drain();
  const isRejection = command?.type === 'send' && command.draft.message_type === 'task_rejected';
  return isRejection ? JSON.stringify(command.draft.data) : String(command?.type);
}

test('restricted ports never run on the host network, whatever the role and the policy', () => {
  const open = { host_network: 'everyone' } as const;
  const root: Partial<NodePolicy> = { ...open, network_features: ['ports'] };
  const specs: readonly Partial<TaskSpec>[] = [
    { ports, host_network: false },
    { ports: { ...ports, db: { private: true } } },
    { ports: { db: { publish: 5432, publish_address: '127.0.0.1' } } },
  ];
  for (const spec of specs) {
    assert.equal(responseTo(root, 'admin', spec), 'launch');
    assert.match(responseTo(open, 'admin', spec), /bypasses --auth.*sudo muster setup/);
    assert.match(responseTo(root, 'admin', { ...spec, network: true }), /install slirp4netns/);
    assert.match(responseTo(root, 'admin', { ...spec, isolation: 'none' }), /--isolation sandbox/);
  }
  const onHost = { ...specs[1], host_network: true };
  assert.match(responseTo(root, 'admin', onHost), /remove --host-network/);
  assert.equal(responseTo({}, 'admin', { ports }), 'launch');
});

test('a node rejects an assignment that breaks its policy', () => {
  const host = { host_network: true };
  const cases: readonly [...Parameters<typeof responseTo>, RegExp][] = [
    [{}, 'admin', host, /^launch$/],
    [{}, 'submitter', host, /requires permission/],
    [{}, 'submitter', { network: true }, /cannot create a network.*requires permission/],
    [{}, 'submitter', { ports }, /cannot create a network/],
    [{}, 'admin', { ports: { smtp: { publish: 25 } } }, /from 127\.0\.0\.1.*--host-network/],
    [{}, 'admin', { ports: { smtp: { publish: 25 } }, ...host }, /^launch$/],
    [{}, 'admin', { links: { db: 5432 } }, /links do not work on the host network/],
    [{ network_features: ['outbound'] }, 'submitter', { network: true }, /^launch$/],
    [{ host_network: 'everyone' }, 'submitter', host, /^launch$/],
    [{ host_network: 'forbid' }, 'admin', host, /forbids the host network/],
    [{ host_network: 'forbid' }, 'admin', { isolation: 'none' }, /without a sandbox.*forbids/],
    [{ host_network: 'forbid' }, 'submitter', {}, /^launch$/],
    [{ min_role: 'admin' }, 'submitter', {}, /worker\.min_role/],
    [{ min_role: 'admin' }, 'admin', {}, /^launch$/],
  ];
  for (const [policy, role, spec, expected] of cases) {
    assert.match(responseTo(policy, role, spec), expected, JSON.stringify([policy, role, spec]));
  }
});

test('an engine without an isolated network runs only the tasks that need none, or that need it', () => {
  const node = {
    isolationLevels: ['none', 'sandbox', 'container'],
    policy: { lacks_engine_egress: true },
  } as const;
  const levelFor = (spec: Partial<TaskSpec>) =>
    chooseLevel(
      node,
      demandOf({ command: ['x'], image: 'a', ...spec }, null, { account: '', role: 'admin' }),
    );
  assert.equal(levelFor({}), 'container');
  assert.equal(levelFor({ host_network: true }), 'container');
  assert.equal(levelFor({ network: true }), 'sandbox');
  assert.equal(levelFor({ network: true, isolation: 'container' }), 'container');
});
