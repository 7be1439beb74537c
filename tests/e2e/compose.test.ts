/** End-to-end tests of deploying a Compose file. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../src/services/api.ts';
import type { MusterNode } from './support/muster-node.ts';
import { useTestBed } from './support/test-bed.ts';

const compose = `services:
  web:
    command: python3 -m http.server --directory /run/secrets 8000
    ports: [8000:8000]
    depends_on: [db]
    secrets: [page]
    healthcheck: { test: curl http://localhost:8000/page }
  db:
    command: [sh, -c, 'echo "$$GREETING" >>/data/log; exec sleep 1000']
    environment: { GREETING: "\${GREETING}" }
    volumes: [data:/data]
volumes: { data: }
secrets: { page: { file: page.txt } }
`;

describe('deploying a Compose file', () => {
  let controller: MusterNode;
  let directory: string;

  useTestBed(async (bed) => {
    directory = bed.directory;
    [controller] = await bed.cluster(['controller']);
    await writeFile(join(directory, 'compose.yaml'), compose);
    await writeFile(join(directory, '.env'), 'GREETING=hello\n');
    await writeFile(join(directory, 'page.txt'), 'a page');
  });

  test('starts each service after its dependencies', async () => {
    const path = join(directory, 'compose.yaml');
    const services = await controller.json<ServiceView[]>('deploy', '-f', path);
    const states = services.map(({ name, state, ready }) => [name, state, ready]);
    assert.deepEqual(states, [
      ['db', 'running', 1],
      ['web', 'running', 1],
    ]);
    await controller.expect('services', 'remove', 'db', '--yes');
    const flags = ['--volume', 'data:/data', '--', 'cat', '/data/log'];
    assert.equal(await controller.expect('run', ...flags), 'hello\n');
  });

  test('changes nothing if the file has an unsupported key', async () => {
    const path = join(directory, 'wrong.yaml');
    await writeFile(path, `${compose}configs: {}\nmodels: {}\n`);
    const { exitCode, stderr } = await controller.muster(['deploy', '--file', path]);
    assert.equal(exitCode, 2);
    assert.match(stderr, /line 14: configs: unsupported key\n {2}line 15: models: /);
    assert.equal((await controller.json<ServiceView[]>('services', 'list')).length, 1);
  });
});
