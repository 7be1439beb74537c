/** Tests which of an engine's local images a task can use. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { Engine } from './engine.ts';
import { EngineImages } from './engine-images.ts';

function imagesWith(fields: object | null, inspected: string[] = []): EngineImages {
  const engine = {
    program: 'docker',
    inspect(_kind: string, name: string) {
      inspected.push(name);
      return Promise.resolve(fields && { Id: 'sha256:ab', Size: 1, Config: {}, ...fields });
    },
    follow: () => Promise.reject(new Error('no registry')),
  };
  // These are the only members that a lookup by name uses.
  return new EngineImages(engine as unknown as Engine, '/unused', createSystemClock());
}

test('the files of a kept container are not available as an image', async () => {
  const pull = (images: EngineImages) =>
    images.pullImage({ name: 'ab', isolationLevel: 'container' }, () => {});
  assert.equal(await pull(imagesWith({ RepoTags: ['tool:1'] })), 'sha256:ab');
  for (const fields of [
    { RepoTags: [`localhost/muster-container:${'0'.repeat(64)}`] },
    { Config: { Labels: { 'muster.attempt': '/attempts/layers/a-1.0' } } },
  ]) {
    await assert.rejects(pull(imagesWith(fields)), /no registry/);
    assert.equal(await imagesWith(fields).find('ab'), null);
  }
});

test('an image of a registry with a port is not looked up under localhost/, which Podman rejects', async () => {
  const inspected: string[] = [];
  for (const name of ['nas:5000/app:1', 'app:1']) await imagesWith(null, inspected).find(name);
  assert.deepEqual(inspected, ['nas:5000/app:1', 'docker.io/library/app:1', 'localhost/app:1']);
});
