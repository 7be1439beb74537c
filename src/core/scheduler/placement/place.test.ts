/** Tests of placement rules, node scoring, explanations and node selectors. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import type { Resources } from '../../../domain/nodes/resources.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { policyOf, rule as policyRule } from '../../policy/testing.ts';
import { addResources, type Candidate, noResources, subtractResources } from './candidate.ts';
import { demandKey, demandOf } from './demand.ts';
import { NodeGpus } from './node-gpus.ts';
import { defaultPolicy } from './node-policy.ts';
import { blockersText, couldEverFit, explain, place } from './place.ts';
import { rules } from './rules.ts';
import { VolumeLocations } from './volume-locations.ts';

const gib = 2 ** 30;

function node(id: string, of: Partial<Candidate> = {}): Candidate {
  return {
    id,
    name: `name-${id}`,
    online: true,
    draining: false,
    closedReason: null,
    capacity: { milliCpus: 4000, memoryBytes: 8 * gib },
    reserved: noResources,
    memoryFreeBytes: Number.POSITIVE_INFINITY,
    diskFreeBytes: 100 * gib,
    gpus: new NodeGpus(),
    platform: 'linux',
    architecture: 'x64',
    tags: new Set(['fast', 'ssd']),
    drivers: new Set(['exec']),
    features: new Set(),
    isolationLevels: new Set(['none', 'limits', 'sandbox']),
    policy: { ...defaultPolicy, host_network: 'everyone' },
    attemptCount: 0,
    wasLastAttemptLost: false,
    ...of,
  };
}

function demand(spec: Partial<TaskSpec> = {}) {
  return demandOf({ command: ['x'], ...spec });
}

function reserving(milliCpus: number, attemptCount = 0): Partial<Candidate> {
  return { reserved: { milliCpus, memoryBytes: 0 }, attemptCount };
}

/** Returns the name of the first rule that fails, or `fits`. */
function verdict(of: Partial<Candidate>, spec: Partial<TaskSpec>): string {
  const [only] = explain([node('a', of)], demand(spec)).nodes;
  return only?.rules.find(({ pass }) => !pass)?.rule ?? 'fits';
}

test('a packed task goes to the fullest node that fits', () => {
  const large = node('a', { capacity: { milliCpus: 16_000, memoryBytes: 64 * gib } });
  const nodes = [
    large,
    node('b', reserving(1000)),
    node('c', reserving(3000)),
    node('d', reserving(4000)),
  ];
  assert.equal(place(nodes, demand({ placement: 'pack' }))?.id, 'c');
  assert.equal(place(nodes, demand({ placement: 'pack', resources: { cpus: 3 } }))?.id, 'b');
  assert.equal(place(nodes, demand({ placement: 'spread' }))?.id, 'a');
});

test('a task waits for the node that has its volume, and the explanation gives the reason', () => {
  const volumes = new VolumeLocations();
  const of = { volumes, features: new Set(['volumes']) };
  const request = demand({ volumes: { data: '/data' } });
  const a = node('a', of);
  const b = node('b', of);
  volumes.hold('first', request, 'b');
  assert.equal(place([a, b], request), null);
  const why = 'name-b has volume data but cannot run the task now: ';
  assert.equal(explain([a, b], request).summary, `${why}task first is using volume data`);
  volumes.release('first', ['data']);
  assert.equal(place([a, b], request), b);
  const away = node('b', { ...of, online: false });
  assert.equal(place([a, away], request), null);
  assert.equal(explain([a, away], request).summary, `${why}the node is not connected`);
  assert.equal(place([node('c', { volumes })], demand({ volumes: { new: '/data' } })), null);
});

test('a task requests one CPU and 64 MiB by default', () => {
  const { resources, driver, diskBytes, isolationLevels } = demand();
  assert.deepEqual(resources, { milliCpus: 1000, memoryBytes: 64 * 2 ** 20 });
  assert.deepEqual(
    [driver, diskBytes, isolationLevels],
    ['exec', taskLimits.diskFreeBytesMin, null],
  );
});

test('fractional CPUs are rounded up to thousandths, never down to zero', () => {
  const milliCpus = (cpus: number) => demand({ resources: { cpus } }).resources.milliCpus;
  assert.deepEqual([0.5, 0.0001, 1.0001, 4096].map(milliCpus), [500, 1, 1001, 4_096_000]);
  const { resources } = demand({ lifetime: 'service' });
  assert.equal(resources.milliCpus, 0, 'a service reserves no CPU by default');
});

test('an isolation level below the minimum of a node is explained by the setting', () => {
  const [only] = explain(
    [node('a', { isolationLevels: new Set(['sandbox']) })],
    demand({ isolation: 'none' }),
  ).nodes;
  const { detail = '' } = only?.rules.find(({ pass }) => !pass) ?? {};
  assert.match(detail, /needs isolation none, the node has sandbox \(worker\.isolation_min/);
});

test('each rule rejects the nodes that violate it', () => {
  const cases: readonly (readonly [Partial<Candidate>, Partial<TaskSpec>, string])[] = [
    [{}, {}, 'fits'],
    [{}, { requirements: { node: 'a' } }, 'fits'],
    [{}, { requirements: { node: 'name-a' } }, 'fits'],
    [{}, { requirements: { node: 'b' } }, 'node'],
    [{ drivers: new Set() }, {}, 'driver'],
    [{}, { isolation: 'sandbox' }, 'fits'],
    [{}, { isolation: 'microvm' }, 'isolation'],
    [{ features: new Set(['ports']) }, { ports: { http: { number: 80 } } }, 'system port'],
    [{ features: new Set(['ports', 'links']) }, { ports: { http: { number: 80 } } }, 'fits'],
    [{}, { requirements: { platform: 'darwin' } }, 'platform'],
    [{}, { requirements: { architecture: 'arm64' } }, 'platform'],
    [{}, { requirements: { platform: 'linux', architecture: 'x64' } }, 'fits'],
    [{}, { requirements: { tags: ['ssd', 'fast'] } }, 'fits'],
    [{}, { requirements: { tags: ['ssd', 'gpu'] } }, 'tags'],
    [{}, { resources: { cpus: 4.001 } }, 'size'],
    [{}, { resources: { memory_bytes: 9 * gib } }, 'size'],
    [{}, { resources: { gpus: 1 } }, 'gpu-kind'],
    [{ online: false }, {}, 'online'],
    [{ draining: true }, {}, 'drain'],
    [{ isolationLevels: new Set() }, {}, 'isolation'],
    [reserving(3001), {}, 'cpus'],
    [reserving(3000), {}, 'fits'],
    [{ reserved: { milliCpus: 0, memoryBytes: 8 * gib } }, {}, 'memory'],
    [{ memoryFreeBytes: 2 * gib }, { resources: { memory_bytes: 2 * gib } }, 'fits'],
    [{ memoryFreeBytes: 2 * gib }, { resources: { memory_bytes: 3 * gib } }, 'memory'],
    [{}, { resources: { disk_bytes: 101 * gib } }, 'disk'],
    [{}, { resources: { disk_bytes: 100 * gib } }, 'fits'],
    [{ diskFreeBytes: taskLimits.diskFreeBytesMin - 1 }, {}, 'disk'],
    [{ diskFreeBytes: taskLimits.diskFreeBytesMin }, {}, 'fits'],
    [{ attemptCount: taskLimits.attemptsPerNodeMax }, {}, 'attempts'],
    [{ attemptCount: taskLimits.attemptsPerNodeMax - 1 }, {}, 'fits'],
  ];
  for (const [of, spec, expected] of cases) {
    assert.equal(verdict(of, spec), expected, JSON.stringify([of, spec]));
  }
});

test('a node that cannot provide links is reported as needing root, not an upgrade', () => {
  const rule = rules.find(({ name }) => name === 'features');
  const reason = rule?.describe(node('a', { features: new Set() }), {
    ...demand(),
    features: ['links'],
  });
  assert.match(reason ?? '', /links require a node that runs as root/);
});

test('the least loaded node is chosen, measured by its fullest resource', () => {
  const nodes = [
    node('a', reserving(2000)),
    node('b', reserving(1000)),
    node('c', reserving(3000)),
  ];
  assert.equal(place(nodes, demand())?.id, 'b');
  const memory = { reserved: { milliCpus: 0, memoryBytes: 7 * gib } };
  assert.equal(place([node('a', memory), node('b', reserving(2000))], demand())?.id, 'b');
});

test('a node whose last attempt was lost is chosen only when no other admits the task', () => {
  const doubtful = node('a', { wasLastAttemptLost: true });
  assert.equal(place([doubtful, node('b', reserving(3000))], demand())?.id, 'b');
  assert.equal(place([doubtful, node('b', reserving(3001))], demand())?.id, 'a');
});

test('ties go to fewer attempts, then to the first node', () => {
  assert.equal(place([node('b'), node('a')], demand())?.id, 'b');
  assert.equal(place([node('a', reserving(0, 2)), node('b', reserving(0, 1))], demand())?.id, 'b');
});

test('no node is chosen when none admits it', () => {
  assert.equal(place([], demand()), null);
  assert.equal(place([node('a', { online: false })], demand()), null);
});

test('couldEverFit ignores the current state of nodes', () => {
  const busy = node('a', {
    online: false,
    draining: true,
    ...reserving(4000, 9),
    diskFreeBytes: 0,
  });
  assert.equal(couldEverFit([busy], demand({ resources: { disk_bytes: gib } })), true);
  assert.equal(couldEverFit([busy], demand({ resources: { cpus: 5 } })), false);
  assert.equal(couldEverFit([busy], demand({ requirements: { tags: ['gpu'] } })), false);
  assert.equal(couldEverFit([], demand()), false);
});

test('an explanation lists every rule for every node and has a summary', () => {
  assert.equal(explain([], demand()).summary, 'the cluster has no worker yet');
  const nodes = [node('a'), node('b', { draining: true }), node('c', { online: false })];
  const fits = explain(nodes, demand({ resources: { cpus: 2 } }));
  assert.equal(fits.summary, '1 of 3 nodes can run the task now');
  assert.deepEqual(
    fits.nodes.map((each) => [each.node, each.fits, each.score]),
    [
      ['name-a', true, 0.5],
      ['name-b', false, undefined],
      ['name-c', false, undefined],
    ],
  );
  // The policy rules are listed only if the cluster has a policy.
  const listed = rules.filter(({ name }) => !name.startsWith('policy'));
  assert.ok(fits.nodes.every((each) => each.rules.length === listed.length));
  const full = explain(nodes, demand({ resources: { cpus: 5 } }));
  assert.match(full.summary, /^name-a, name-b, name-c: needs 5 CPUs, /);
  const [size] = full.nodes[0]?.rules.filter(({ pass }) => !pass) ?? [];
  assert.match(size?.detail ?? '', /^needs 5 CPUs, 64 MiB; the node lends 4 CPUs, 8192 MiB$/);
});

test('a summary does not present the figures of one node as those of all', () => {
  const verdicts = [1, 2].map((count) => ({
    node: `n${count}`,
    fits: false,
    rules: [{ rule: 'gpus', pass: false, detail: `usable GPUs: ${count}` }],
  }));
  assert.equal(blockersText(verdicts), 'n1, n2: usable GPUs: 1 (on n1; the others differ)');
});

test('two tasks have the same demand key exactly when their placement requirements are equal', () => {
  const key = (spec: Partial<TaskSpec>) => demandKey(demand(spec));
  assert.equal(key({ command: ['a'] }), key({ command: ['b'], env: { A: '1' } }));
  const different = [
    key({}),
    key({ resources: { cpus: 2 } }),
    key({ resources: { memory_bytes: gib } }),
    key({ resources: { gpus: 1 } }),
    key({ resources: { gpu_memory_bytes: gib } }),
    key({ resources: { gpu_compute_capability: 8 } }),
    key({ resources: { disk_bytes: gib } }),
    key({ placement: 'pack' }),
    key({ isolation: 'none' }),
    key({ requirements: { node: 'x' } }),
    key({ requirements: { platform: 'x' } }),
    key({ requirements: { architecture: 'x' } }),
    key({ requirements: { tags: ['x'] } }),
    key({ requirements: { tags: ['x', 'y'] } }),
  ];
  assert.equal(new Set(different).size, different.length);
});

test('a crafted node name cannot collide with the key of another demand', () => {
  const forged = demand({ requirements: { node: 'x\nlinux', architecture: 'x64' } });
  const honest = demand({ requirements: { node: 'x', platform: 'linux', tags: ['x64'] } });
  assert.notEqual(demandKey(forged), demandKey(honest));
});

test('the chosen node admits the task and has the lowest score', async () => {
  const amount = fc.integer({ min: 0, max: 4000 });
  const shape = fc.record({
    used: amount,
    online: fc.boolean(),
    draining: fc.boolean(),
    count: fc.nat(3),
  });
  await fc.assert(
    fc.property(
      fc.array(shape, { maxLength: 8 }),
      fc.integer({ min: 1, max: 5000 }),
      (shapes, milli) => {
        const nodes = shapes.map(({ used, online, draining, count }, index) =>
          node(String(index), { ...reserving(used, count), online, draining }),
        );
        const requested = demand({ resources: { cpus: milli / 1000 } });
        const chosen = place(nodes, requested);
        const fitting = explain(nodes, requested).nodes.filter(({ fits }) => fits);
        assert.equal(chosen === null, fitting.length === 0);
        if (!chosen) return;
        assert.ok(chosen.online && !chosen.draining);
        assert.ok(chosen.reserved.milliCpus + milli <= chosen.capacity.milliCpus);
        const [mine] = fitting.filter(({ node: name }) => name === chosen.name);
        assert.ok(fitting.every(({ score = 0 }) => score >= (mine?.score ?? 1)));
      },
    ),
  );
});

test('adding and subtracting resources is exact', async () => {
  const amount = fc.maxSafeInteger().map((value) => Math.floor(value / 4));
  const resources = fc
    .tuple(amount, amount)
    .map(([milliCpus, memoryBytes]) => ({ milliCpus, memoryBytes }));
  await fc.assert(
    fc.property(resources, resources, (a: Resources, b: Resources) => {
      assert.deepEqual(subtractResources(addResources(a, b), b), a);
    }),
  );
});

const gpu = (id: number, model: string, gibs: number) => ({
  id,
  model,
  uuid: `GPU-${id}`,
  // A GPU reports slightly less memory than its advertised size.
  memory_total_bytes: gibs * gib - 12 * 2 ** 20,
});

function gpus(...all: Parameters<NodeGpus['recordMeasurement']>[0]): NodeGpus {
  const found = new NodeGpus();
  found.recordMeasurement(all);
  return found;
}

test('--on accepts the filter syntax of the console', () => {
  const rig = {
    os: 'linux debian Debian GNU/Linux 13',
    labels: new Set(['Rack=12', 'ssd=yes', 'old-name']),
    gpus: gpus(gpu(0, 'RTX 4090', 24), gpu(1, 'GTX 1070', 8)),
  };
  const on = (where: string) => verdict(rig, { requirements: { node: where } }) === 'fits';
  const right = [
    ...['a', 'name-a', 'old-name', '-other', 'name:name', 'os:debian', 'tags:ssd', 'platform:x64'],
    ...['rack=12', 'rack:12', 'rack>2', '-rack:2', 'ssd:yes', 'cpus>=4', 'memory>7g', '-nix:1'],
    ...['vram>8g', 'vram>=24g', 'model:4090', 'model:1070 vram:8g', '-model:4090', 'a vram>8g'],
  ];
  const wrong = [
    ...['name', '-a', 'os:arch', 'rack:1', 'rack:2', '-rack:12', 'nix:1', 'cpus>4', 'b vram>8g'],
    ...['vram>24g', 'model:1070 vram>8g', 'model:3090'],
  ];
  assert.deepEqual(
    right.filter((where) => !on(where)),
    [],
  );
  assert.deepEqual(wrong.filter(on), []);
  const [only] = explain([node('a', rig)], demand({ requirements: { node: 'os:arch a' } })).nodes;
  assert.equal(only?.rules.find(({ pass }) => !pass)?.detail, 'the node does not match os:arch');
});

test('--on tags=NAME matches one of a node’s tags exactly', () => {
  const rig = { tags: new Set(['gpu', 'ffmpeg']) };
  const on = (where: string) => verdict(rig, { requirements: { node: where } }) === 'fits';
  const terms = ['tags=gpu', 'tags=gp', 'tags:gp', 'tags!=gpu', 'tags!=gp', '-tags=ffmpeg'];
  assert.deepEqual(terms.filter(on), ['tags=gpu', 'tags:gp', 'tags!=gp']);
});

test('a task gets only GPUs that match its --on selector', () => {
  const of = { gpus: gpus(gpu(0, 'RTX 4090', 24), gpu(1, 'GTX 1070', 8), gpu(2, 'RTX 4090', 24)) };
  const request = (count: number, where: string) =>
    demand({ resources: { gpus: count }, requirements: { node: where } });
  const picked = (count: number, where: string) =>
    of.gpus.pick(
      request(count, where).gpus ?? { count, memoryBytes: null, computeCapability: null },
    );
  assert.deepEqual(picked(1, 'model:1070'), ['GPU-1']);
  assert.deepEqual(picked(2, 'vram>8g'), ['GPU-0', 'GPU-2']);
  assert.equal(place([node('a', of)], request(3, 'vram>8g')), null);
  assert.equal(
    verdict(of, { resources: { gpus: 2 }, requirements: { node: 'vram:8g' } }),
    'gpu-kind',
  );
});

test('container settings and privileges select only nodes that can honour them', () => {
  const policyWith = (...oci_features: ('container' | 'init')[]) => ({
    ...defaultPolicy,
    oci_features,
  });
  const features = new Set(['image', 'container']);
  const nodes = [
    node('bubblewrap', { features }),
    node('runc', { features, policy: policyWith('container'), isLent: true }),
    node('tini', { features, policy: policyWith('container', 'init') }),
    node('docker', { features, isolationLevels: new Set(['sandbox', 'container']) }),
    node('old', {
      features: new Set(['image']),
      isolationLevels: new Set(['sandbox', 'container']),
    }),
  ];
  const keys = new Set<string>();
  const fitting = (spec: Partial<TaskSpec>, role: 'admin' | 'submitter' = 'admin') => {
    const wanted = demandOf({ command: [], image: 'a', ...spec }, null, { account: 'a', role });
    keys.add(demandKey(wanted));
    const fit = nodes.filter((one) => rules.every((rule) => rule.passes(one, wanted)));
    return fit.map(({ id }) => id).join(' ');
  };
  const privileged = { container: { privileged: true } };
  assert.equal(fitting({}), 'bubblewrap runc tini docker old');
  assert.equal(fitting({ container: { user: '1' } }), 'runc tini docker');
  assert.equal(fitting({ container: { user: '1' }, isolation: 'sandbox' }), 'runc tini');
  assert.equal(fitting({ container: { init: true } }), 'tini docker');
  assert.equal(fitting(privileged), 'tini docker');
  assert.equal(fitting(privileged, 'submitter'), '');
  assert.equal(keys.size, 6);
  assert.equal(fitting({ container: { user: '1' } }, 'submitter'), 'runc tini');
});

test('a node with only an engine runs only the images of admins, and states the next step', () => {
  const docker = node('docker', {
    features: new Set(['image', 'engine_networks']),
    isolationLevels: new Set(['none', 'container']),
  });
  const failure = (spec: Partial<TaskSpec>, role: 'admin' | 'submitter') => {
    const wanted = demandOf({ command: [], image: 'a', ...spec }, null, { account: 'a', role });
    return rules.find((rule) => !rule.passes(docker, wanted))?.describe(docker, wanted) ?? 'fits';
  };
  const network = { project: 'shop', names: ['db'], networks: ['default'], engine: true };
  const cases: [Partial<TaskSpec>, RegExp][] = [
    [{}, /only the work of admins: run sudo muster setup/],
    [{ project_network: network }, /only the work of admins: run sudo muster setup/],
    [{ isolation: 'container' }, /only the work of admins: remove --isolation/],
  ];
  for (const [spec, reason] of cases) {
    assert.equal(failure(spec, 'admin'), 'fits');
    assert.match(failure({ ...spec, role_max: 'admin' }, 'submitter'), reason);
    assert.match(failure({ ...spec, role_max: 'submitter' }, 'admin'), reason);
  }
});

const bare = { isolationLevels: new Set(['none', 'limits'] as const), policy: defaultPolicy };

test('a task gets less isolation only on request, with consent, or as an admin’s on a managed node', () => {
  const firstFailure = (
    of: Partial<Candidate>,
    spec: Partial<TaskSpec>,
    role: 'submitter' | 'admin' = 'submitter',
  ) => {
    const request = demandOf({ command: ['x'], ...spec }, null, {
      account: '',
      role,
      hasHostNetwork: true,
    });
    const features = new Set(['ports', 'host_network']);
    const [only] = explain([node('a', { features, ...of })], request).nodes;
    return only?.rules.find(({ pass }) => !pass)?.rule ?? 'fits';
  };
  const without = (feature: 'ports' | 'outbound') => ({
    policy: {
      ...defaultPolicy,
      network_features: [feature === 'ports' ? ('outbound' as const) : ('ports' as const)],
    },
  });
  const cases: readonly [
    missing: string,
    Partial<Candidate>,
    Partial<TaskSpec>,
    Partial<TaskSpec>,
  ][] = [
    ['bubblewrap', bare, {}, { isolation: 'limits' }],
    ['bubblewrap', bare, { host_network: true }, { isolation: 'none' }],
    ['root', without('ports'), { ports: { http: {} } }, { host_network: true }],
    ['slirp4netns', without('outbound'), { network: true }, { host_network: true }],
  ];
  for (const [missing, of, spec, request] of cases) {
    const policy = { ...defaultPolicy, ...of.policy, allow_unisolated: true };
    assert.equal(firstFailure(of, spec), 'consent', missing);
    const isUnconfined = missing === 'bubblewrap';
    assert.equal(firstFailure(of, spec, 'admin'), isUnconfined ? 'consent' : 'fits', missing);
    for (const means of [{ is_confined: true }, { allow_unconfined: true }]) {
      const served = { ...of, policy: { ...defaultPolicy, ...of.policy, ...means } };
      assert.equal(firstFailure(served, spec, 'admin'), 'fits', missing);
      assert.equal(firstFailure(served, spec), 'consent', missing);
    }
    assert.equal(firstFailure({ ...of, isLent: true }, spec, 'admin'), 'consent', missing);
    assert.equal(firstFailure(of, { ...spec, ...request }), 'fits', missing);
    assert.equal(firstFailure({ ...of, policy }, spec), 'fits', missing);
  }
  const open = { ...defaultPolicy, host_network: 'everyone', allow_unisolated: false } as const;
  assert.equal(firstFailure({ ...bare, policy: open }, {}), 'consent');
  assert.equal(firstFailure({ policy: open }, { network: true }), 'fits');
});

test('a policy against the host network also excludes nodes that would fall back to it', () => {
  const spec = { command: ['x'] };
  const nodes = [node('a', { ...bare, policy: { ...defaultPolicy, allow_unisolated: true } })];
  for (const kind of ['admit', 'place']) {
    const policy = policyOf(policyRule(kind, '!task.host_network')).forTask(spec, 'local', 'admin');
    const request = demandOf(spec, null, undefined, policy);
    assert.equal(couldEverFit(nodes, request), false, kind);
    assert.equal(place([...nodes, node('b')], request)?.id, 'b', kind);
  }
});

test('a node that cannot read its uptime gets no task with a lease', () => {
  const phone = node('phone', { policy: { ...defaultPolicy, lacks_uptime: true } });
  const passes = (spec: Partial<TaskSpec>) =>
    rules.find(({ name }) => name === 'features')?.passes(phone, demand(spec));
  assert.deepEqual([passes({}), passes({ on_disconnect: 'exclusive' })], [true, false]);
  assert.notEqual(demandKey(demand()), demandKey(demand({ on_disconnect: 'exclusive' })));
});
