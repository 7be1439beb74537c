/** Follows the guides that deploy an application, back it up and restore it. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { applicationImage } from '../../support/application-image.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';
import { followGuide } from '../support/transcript.ts';
import { codeBlocks } from '../support/tutorial.ts';

const dockerHub = 'registry-1.docker.io';

/** One image stands in for both `postgres` and `nginx`. */
const standIn = {
  config: {
    Cmd: [
      'sh',
      '-c',
      'exec /entrypoint $([ "$POSTGRES_PASSWORD" ] && echo postgres || echo nginx)',
    ],
  },
  executables: { 'bin/pg_isready': '#!/bin/sh\nexec psql "$@" -U postgres -c ""\n' },
};

describe('the guides to applications', () => {
  let desktop: MusterNode;
  let shop: string;
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));

  useTestBed(async (bed) => {
    const registry = await bed.machine('registry');
    const address = bed.lan.addressOf(registry);
    const archive = await applicationImage({ after: (clean) => cleaners.push(clean) }, standIn);
    await serveImage(registry, archive, 80, address);
    const env = { MUSTER_WORKER_INSECURE_REGISTRIES: dockerHub };
    [desktop] = await bed.cluster(['desktop', 'laptop', 'nas'], { env }, async ({ machine }) => {
      const hosts = join(machine.directory, 'hosts');
      await writeFile(hosts, `127.0.0.1 localhost\n${address} ${dockerHub}\n`, { mode: 0o644 });
      await machine.expect('mount', '--bind', hosts, '/etc/hosts');
    });
    shop = join(desktop.machine.directory, 'shop');
    await mkdir(shop);
    const blocks = await codeBlocks('docs/guides/compose.md');
    const file = blocks.find(({ language }) => language === 'yaml');
    await writeFile(join(shop, 'compose.yaml'), file?.code ?? '');
  });

  test('services', async () => {
    const cwd = join(desktop.machine.directory, 'empty');
    await mkdir(cwd);
    await followGuide(desktop.machine, 'services', { home: desktop.home, cwd });
  });

  test('compose', async () => {
    // The next guide backs the project up to nas, so it must not run there.
    for (const name of ['laptop', 'nas']) await desktop.expect('nodes', 'drain', name);
    await followGuide(desktop.machine, 'compose', { home: desktop.home, cwd: shop });
    for (const name of ['laptop', 'nas']) await desktop.expect('nodes', 'undrain', name);
  });

  test('application-backups restores the project of the previous guide', async () => {
    await followGuide(desktop.machine, 'application-backups', {
      home: desktop.home,
      cwd: shop,
      env: { RESTIC_PASSWORD: 'correct horse' },
    });
    const query = ['psql', '-U', 'postgres', '-Atc', 'table orders'];
    assert.equal(await desktop.expect('exec', 'shop-db', '--', ...query), 'teapot\n');
  });
});
