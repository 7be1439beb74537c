/** End-to-end tests of how Compose projects own services, volumes and secrets. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../src/services/api.ts';
import type { MusterNode } from './support/muster-node.ts';
import { useTestBed } from './support/test-bed.ts';

const idle = { command: ['sleep', '1000'] };
const withVolume = (volume: string) => ({ ...idle, volumes: [`${volume}:/data`] });

describe('Compose projects', () => {
  let controller: MusterNode;
  let directory: string;

  useTestBed(async (bed) => {
    directory = bed.directory;
    [controller] = await bed.cluster(['controller']);
  });

  async function deploy(name: string, file: object, ...flags: string[]) {
    const path = join(directory, name, 'compose.yaml');
    await mkdir(join(directory, name), { recursive: true });
    await writeFile(path, JSON.stringify(file));
    return await controller.muster(['deploy', '-f', path, ...flags]);
  }
  async function accepted(...args: Parameters<typeof deploy>) {
    const { exitCode, stderr } = await deploy(...args);
    assert.equal(exitCode, 0, stderr);
  }
  async function rejected(reason: RegExp, ...args: Parameters<typeof deploy>) {
    const state = async () => [
      (await controller.json<ServiceView[]>('services', 'list')).map((it) => [it.name, it.version]),
      await controller.json('secrets', 'list'),
    ];
    const before = await state();
    const { exitCode, stderr } = await deploy(...args);
    assert.notEqual(exitCode, 0);
    assert.match(stderr, reason);
    assert.deepEqual(await state(), before);
  }
  const projectOf = async (name: string) =>
    (await controller.json<ServiceView>('services', 'show', name)).project;

  test('a file that conflicts with another project is rejected as a whole', async () => {
    const secrets = { password: { file: 'compose.yaml' } };
    const db = { ...withVolume('data'), secrets: ['password'] };
    const photos = { name: 'photos', services: { db }, secrets };
    await accepted('photos', photos);
    const wiki = (services: object) => ({
      name: 'wiki',
      services: { first: idle, ...services },
      secrets,
    });
    await rejected(/service db belongs to the Compose project photos/, 'wiki', wiki({ db }));
    await rejected(/volume data belongs to .* photos/, 'wiki', wiki({ store: withVolume('data') }));
    const store = { ...idle, secrets: ['password'] };
    await rejected(/secret password belongs to .* photos/, 'wiki', wiki({ store }));
    const plain = await controller.muster(['deploy', 'db', '--', 'true']);
    assert.match(plain.stderr, /service db belongs to the Compose project photos/);
    await accepted('moved', { ...photos, services: { db: { ...db, environment: ['A=1'] } } }, '-d');
  });

  test('a volume stays in its project after its service is removed', async () => {
    const file = { services: { notes: withVolume('notes') } };
    await accepted('a/My App', file);
    await controller.expect('services', 'remove', 'notes', '--yes');
    await rejected(/volume notes belongs to the Compose project myapp/, 'other', file);
    await accepted('a/My App', file, '-d');
  });

  test('directories with the same base name are different projects', async () => {
    const file = { services: { queue: idle } };
    await accepted('one/app', file, '-d');
    await rejected(/project app in .*one\/app.*add `name: app`/s, 'two/app', file);
    await accepted('two/app', { name: 'app', ...file }, '-d');
  });

  test('a service without a project is adopted only with --adopt', async () => {
    const client = await controller.client();
    const spec = { ...idle, env: {}, volumes: { old: '/data' } };
    await client.request('POST /services', { name: 'old', spec });
    await controller.expect('services', 'start', 'old');
    const old = withVolume('old');
    const changed = { services: { old: { ...old, environment: ['A=1'] } } };
    await rejected(/service old .* no Compose project.*--adopt/s, 'legacy', changed);
    await rejected(/no Compose project/, 'legacy', { services: { old } });
    await accepted('legacy', { services: { old } }, '--adopt', '-d');
    assert.equal(await projectOf('old'), 'legacy');
    await accepted('renamed', changed, '--adopt', '-d');
    await controller.expect('services', 'remove', 'old', '--yes');
    await rejected(/volume old belongs to the Compose project renamed/, 'legacy', changed);
  });
});
