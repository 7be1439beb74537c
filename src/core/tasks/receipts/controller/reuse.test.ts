/** Tests when an earlier result may be reused. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { signedTask, signingNode } from '../testing.ts';
import { Reuse, type ReuseDeps } from './reuse.ts';

/** The earlier task started at the time 1000. */
async function isReused(spec: Partial<TaskSpec>, softwareChangedAt: number): Promise<boolean> {
  const task = await signedTask(spec);
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const deps = {
    store: { document: async () => task.id, task: async () => task },
    clock: { after: () => () => {} },
    accountOf: (owner: string) => owner,
    nodeOf: () => ({ ...signingNode, state: 'active', isUntrusted: false }),
    fileSize: async () => 1,
    softwareChangedAt: async () => softwareChangedAt,
    onLookup: (_id: string, earlier: unknown) => resolve(earlier !== null),
  };
  // A lookup uses only these members.
  const reuse = new Reuse(deps as unknown as ReuseDeps);
  reuse.start();
  reuse.lookUp([task]);
  return await promise;
}

test('a result is not reused after its node’s software has changed, unless it used an image', async () => {
  assert.equal(await isReused({}, 999), true);
  assert.equal(await isReused({}, 1001), false);
  assert.equal(await isReused({ image: `python@sha256:${'c'.repeat(64)}` }, 1001), true);
});
