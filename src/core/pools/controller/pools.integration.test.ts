/** Tests of a pool's loop and the provider module, with a real controller and a provider in memory. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { joinByCode } from '../../../cluster/membership/enrolment/node.ts';
import { testApplicant } from '../../../cluster/membership/enrolment/testing.ts';
import { isClientOnly } from '../../../cluster/membership/identity/node/membership.ts';
import { testCluster } from '../../../daemon/testing/cluster.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { decodeJoinCode } from '../../../domain/cluster/join-code-text.ts';
import { admitted } from '../../../domain/testing.ts';
import { toHex } from '../../../lib/bytes.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { consentTo } from '../../../platform/removals/testing.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { providersModule } from '../node/providers.ts';
import { testOffer } from '../testing.ts';
import { Pools, type PoolsDeps } from './pools.ts';

const clock = createSystemClock();
const random = {
  bytes: (count: number) => crypto.getRandomValues(new Uint8Array(count)),
  uint32: () => 0,
};

/** @param ownerMax The maximum in the definition on the provider's node. The controller's is 3. */
async function setUp(t: TestContext, ownerMax: number) {
  const cluster = await testCluster();
  const { store, queue, enrolment, log, joined } = cluster;
  /** The join code of each machine that exists. */
  const machines = new Map<string, string>();
  const definition = { args: ['provider'], program: ['muster'], env: {}, worker_env: {} };
  const context = { ...definition, offer: { ...testOffer, max: ownerMax }, pool: 'p', scope: '' };
  const node = providersModule(
    { clock, log },
    {
      providers: {
        read: async (pool) => (pool === 'p' ? { ...context, logDirectory: '', muster: [] } : null),
        async run(_context, { argv: [, operation, id = ''], stdin = '' }) {
          if (operation === 'start') machines.set(id, /MUSTER_JOIN=(.*)/.exec(stdin)?.[1] ?? '');
          if (operation === 'stop') machines.delete(id);
          return { failure: null, stdout: [...machines.keys()].join('\n'), stderr: '' };
        },
      },
    },
  );
  const request: PoolsDeps['request'] = async (_nodeId, data) => {
    const result = await node.linkHandlers?.pool_call_request?.(data);
    assert.ok(result);
    return result;
  };
  const leaders: Pools[] = [];
  async function lead(send = request): Promise<Pools> {
    const joinAddresses = () => ['127.0.0.1:7443'];
    const { nodeDirectory, links } = cluster;
    const deps = {
      store,
      clock,
      random,
      log,
      enrolment,
      nodeDirectory,
      links,
      queue,
      joinAddresses,
    };
    const pools = new Pools({
      ...deps,
      removeNode: cluster.modules.pools.removeNode,
      request: send,
    });
    leaders.push(pools);
    await pools.start();
    return pools;
  }
  t.after(async () => {
    await Promise.all(leaders.map((pools) => pools.stop()));
    await node.stop?.();
    await cluster.stop();
  });
  void new TestWorker(cluster, joined);
  const spec = {
    command: ['true'],
    requirements: { node: 'pool=p' },
    queue_if_unsatisfiable: true,
  };
  await queue.submit(
    'local',
    Array.from({ length: 20 }, () => admitted(spec)),
  );
  const add = (pools: Pools, nodeId = joined.nodeId) =>
    pools.save(
      {
        name: 'p',
        nodeId,
        offer: testOffer,
        isUntrusted: false,
        state: 'active',
        createdAt: 0,
        failures: 0,
        lastFailure: null,
      },
      commitWith(),
    );
  return { cluster, machines, request, lead, add };
}

test('a pool stays within its maximum when the controller fails during every start', async (t) => {
  const { cluster, machines, request, lead, add } = await setUp(t, 100);
  for (let count = 1; count <= testOffer.max; count++) {
    const started = Promise.withResolvers<void>();
    const pools = await lead(async (nodeId, data) => {
      if (data.operation !== 'start') return await request(nodeId, data);
      assert.ok(await cluster.store.document('pool_workers', data.worker ?? ''));
      await request(nodeId, data);
      started.resolve();
      return await Promise.withResolvers<never>().promise;
    });
    if (count === 1) await add(pools);
    await started.promise;
    await pools.stop();
    assert.equal(machines.size, count);
  }
  const before = [...machines.keys()];
  // A restored backup can lack a worker.
  machines.set('p-0123abcd', '');
  const pools = await lead();
  await until(
    'the unknown worker is stopped',
    () => pools.workersOf('p').length === 3 && machines.size === 3,
  );
  assert.deepEqual([...machines.keys()], before);
  assert.equal(pools.obstacleOf(pools.all[0] ?? assert.fail()), 'is at its maximum of 3');
});

test('a controller can neither exceed the owner’s maximum nor inject a command', async (t) => {
  const { machines, request } = await setUp(t, 1);
  let count = 0;
  const start = (worker: string, code = 'muster1-abcd', pool = 'p') =>
    request('', { call_id: `${++count}`, pool, operation: 'start', worker, join_code: code });
  await assert.rejects(start('q-00000000', undefined, 'q'), /has not defined/);
  assert.match((await start('--wrap=reboot')).output, /id is not valid/);
  assert.match((await start('p-00000000', 'muster1-a\nreboot')).output, /code is not valid/);
  const results = await Promise.all([start('p-00000001'), start('p-00000002')]);
  assert.deepEqual(
    results.map(({ state }) => state),
    ['done', 'failed'],
  );
  assert.equal(machines.size, 1);
});

test('the join code of a pool admits one ephemeral worker, once', async (t) => {
  const { cluster, machines, lead, add } = await setUp(t, 100);
  await add(await lead());
  const [id, text] = await until('a worker is started', () => [...machines][0]);
  const code = decodeJoinCode(text);
  assert.ok(code.ok);
  const { enrolment } = cluster;
  const client = {
    address: '',
    fetchCa: async () => cluster.caPem,
    send: (_step: string, body: never) => enrolment.redeemJoinCode(body, '127.0.0.1'),
  };
  const reach = { outbound: 'setting', ephemeral: true } as const;
  const join = (applicant: Parameters<typeof joinByCode>[0]) =>
    joinByCode(applicant, code.value, client);
  await assert.rejects(join(testApplicant('lasting')), /cannot join in this mode/);
  const applicant = { ...testApplicant('chosen'), reach };
  const { node, gossip_key: gossipKey, certificate_pem: pem } = await join(applicant);
  assert.deepEqual([node.name, node.roles, gossipKey], [id, ['worker'], '']);
  assert.ok(isClientOnly(new X509Certificate(pem)));
  await enrolment.setTrust(node.id, false, commitWith());
  await assert.rejects(enrolment.setTrust(node.id, true, commitWith()), /cannot become trusted/);
  await assert.rejects(join({ ...testApplicant('second'), reach }), /used by another machine/);
  await enrolment.removeNode(node.id, await consentTo('node', node.id), commitWith());
  await assert.rejects(join(applicant), /removed from the cluster|unknown join code/);
  assert.deepEqual(enrolment.revocations.all(), []);
});

test('a rotation of the CA replaces the queued workers without counting failures', async (t) => {
  const { cluster, machines, lead, add } = await setUp(t, 100);
  const pools = await lead();
  await add(pools);
  await until('all workers are started', () => machines.size === testOffer.max);
  await cluster.modules.pki.ca.replace({ isCompromised: false }, commitWith());
  const pinsNewCa = (text: string) => {
    const code = decodeJoinCode(text);
    return code.ok && cluster.enrolment.caFingerprint.startsWith(toHex(code.value.caFingerprint));
  };
  await until(
    'all workers have new join codes',
    () => [...machines.values()].filter(pinsNewCa).length === testOffer.max,
  );
  assert.equal(pools.get('p')?.lastFailure, null);
});

test('removing the node of a provider revokes the join codes and the workers of its pool', async (t) => {
  const { cluster, machines, lead, add } = await setUp(t, 100);
  const { enrolment } = cluster;
  const login = await cluster.join('login');
  void new TestWorker(cluster, login);
  const pools = await lead();
  await add(pools, login.nodeId);
  await until('all workers are started', () => machines.size === testOffer.max);
  const [first = '', second = ''] = machines.values();
  const client = {
    address: '',
    fetchCa: async () => cluster.caPem,
    send: (_step: string, body: never) => enrolment.redeemJoinCode(body, '127.0.0.1'),
  };
  const join = (text: string) => {
    const code = decodeJoinCode(text);
    assert.ok(code.ok);
    const reach = { outbound: 'setting', ephemeral: true } as const;
    return joinByCode({ ...testApplicant('worker'), reach }, code.value, client);
  };
  const { node } = await join(first);

  await enrolment.removeNode(login.nodeId, await consentTo('node', login.nodeId), commitWith());
  await until('all workers are stopping', () =>
    pools.workersOf('p').every(({ state }) => state === 'stopping'),
  );
  assert.equal(enrolment.node(node.id)?.state, 'removed');
  await assert.rejects(join(second), /unknown join code/);
});
