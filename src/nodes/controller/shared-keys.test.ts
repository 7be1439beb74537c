/** Tests the list of nodes with a shared key. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { join, testApplicant, testController } from '../../cluster/enrolment/testing/cluster.ts';
import { sharedKeyNodes } from './shared-keys.ts';

test('only a node of an earlier release is listed, until it has replaced its key', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const old = testApplicant('old');
  const makeRequest = () => old.makeRequest(old.identity.sharedKeyPem ?? '');
  await join(controller, { ...old, makeRequest });
  await join(controller, testApplicant('new'));
  const published: string[][] = [];
  const list = sharedKeyNodes(
    () => enrolment.listNodes(),
    clock,
    () => void published.push(list.ids()),
  );
  assert.deepEqual(list.ids(), [old.identity.nodeId]);
  for (const node of enrolment.listNodes()) list.update({ ...node, hasProcessKeys: true });
  clock.advance(1000);
  assert.deepEqual(published, [[]]);
});
