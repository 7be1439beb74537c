/** Tests how the controller admits outbound-only nodes, and which addresses it dials back. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeJoinCode } from '../../../../domain/cluster/join-code-text.ts';
import { consentTo } from '../../../../platform/removals/testing.ts';
import { type Applicant, joinByCode } from '../node.ts';
import { audit, testApplicant, testController, testServer } from '../testing.ts';
import type { JoinCodeOptions } from './join-codes.ts';

const dialBackRequest = { dial_back: { port: 7946, token: 'ab'.repeat(16) } };

async function setUp(isReachable = true) {
  const controller = await testController();
  const dialled: string[] = [];
  const enrolment = await controller.restart(undefined, {
    ownAddress: () => '10.0.0.1',
    async succeeds({ host }) {
      dialled.push(host);
      return isReachable;
    },
  });
  async function join(
    addresses: readonly string[],
    source: string,
    options: { reach?: Applicant['reach']; isWrong?: boolean } & Partial<JoinCodeOptions> = {},
  ) {
    const created = await enrolment.createJoinCode({ addresses: ['a:1'], ...options }, audit);
    const code = decodeJoinCode(created.code);
    assert.ok(code.ok);
    const secret = options.isWrong ? new Uint8Array(12) : code.value.secret;
    const applicant = {
      ...testApplicant('far', addresses),
      reach: options.reach ?? dialBackRequest,
    };
    const server = testServer({ ...controller, enrolment }, source);
    return await joinByCode(applicant, { ...code.value, secret }, server);
  }
  return { store: controller.store, enrolment, dialled, join };
}

test('the controller dials back only the source of a request with a valid join code', async () => {
  const { dialled, join } = await setUp();
  await assert.rejects(join(['10.0.0.9'], '10.0.0.9', { isWrong: true }), /incorrect/);
  assert.equal((await join(['169.254.169.254', '127.0.0.1'], '203.0.113.7')).outbound, 'nat');
  assert.equal((await join(['10.0.0.7'], '127.0.0.1')).outbound, 'nat');
  assert.equal((await join(['127.0.0.2'], '127.0.0.1')).outbound, undefined);
  assert.deepEqual(dialled, []);
  const joined = await join(['10.0.0.5', '10.0.0.9'], '::ffff:10.0.0.9');
  assert.deepEqual(dialled, ['10.0.0.9']);
  assert.deepEqual([joined.outbound, joined.joined_from], [undefined, '10.0.0.9']);
  assert.notEqual(joined.gossip_key, '');
});

test('an outbound-only node gets no gossip key, and its removal rotates none', async () => {
  const { store, enrolment, join } = await setUp(false);
  const rotation = () => store.document('settings', 'gossip_key_change');
  const joined = await join(['10.0.0.9'], '10.0.0.9');
  assert.deepEqual([joined.outbound, joined.gossip_key], ['unreachable', '']);
  await enrolment.removeNode(joined.node.id, await consentTo('node', joined.node.id), audit);
  assert.equal(await rotation(), undefined);

  const { node } = await join(['10.0.0.8'], '10.0.0.8', { reach: { outbound: 'setting' } });
  await enrolment.applyConfiguredReach(node.id, 'direct');
  await enrolment.applyConfiguredReach(node.id, 'outbound');
  await enrolment.removeNode(node.id, await consentTo('node', node.id), audit);
  assert.notEqual(await rotation(), undefined, 'this node has held the key');
});

test('a node without the worker role cannot be outbound-only', async () => {
  const { join } = await setUp();
  await assert.rejects(join(['10.9.0.2'], '10.0.0.9', { roles: ['memory'] }), /must be a worker/);
});

test('a machine that joins through a trusted worker is not taken to be behind NAT', async () => {
  const { dialled, join } = await setUp();
  const trusted = await join(['10.0.0.2'], '10.0.0.2');
  const untrusted = await join(['10.0.0.3'], '10.0.0.3', { isUntrusted: true });
  const through = async ({ node }: typeof trusted, address: string) =>
    (await join([address], `${address} via ${node.name}`)).outbound;
  assert.equal(await through(trusted, '10.0.0.8'), undefined);
  assert.equal(await through(untrusted, '10.0.0.9'), 'nat');
  assert.deepEqual(dialled, ['10.0.0.2', '10.0.0.3', '10.0.0.8']);
});
