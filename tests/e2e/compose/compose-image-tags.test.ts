/** Tests which image a tag means in a project, on a machine whose engine already has images. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { createProject } from '../support/compose-suite.ts';
import type { Running } from '../support/execute.ts';
import { serveImage } from '../support/image-registry.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const image = '127.0.0.1:5000/db:latest';

describe('image tags in projects', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  for (const [runtime, program, pull] of [
    ['dockerd', 'docker', 'pull'],
    ['podman', 'podman', 'pull --tls-verify=false'],
  ] as const) {
    const skip = runtimeSkipReason(runtime);
    test(`a take-over from ${program} keeps the image until a pull`, { skip }, async (t) => {
      const node = await bed.node(runtime);
      t.after(() => node.powerOff());
      const env = (await runtimes[runtime]?.(node.machine)) ?? {};
      await node.up({ env });
      await untilOnline(node, 1);
      const cwd = await createProject({ node }, 'shop');
      let registry: Running | undefined;
      async function publish(version: string) {
        registry?.signal('SIGKILL');
        await registry?.ended;
        registry = await serveImage(node.machine, await makeImage(t, { files: { version } }));
      }
      async function engine(line: string) {
        const { exitCode, stderr } = await node.machine.execute(program, line.split(' '), { env });
        assert.equal(exitCode, 0, stderr);
      }
      function define(keys: object) {
        const db = { command: ['sleep', '600'], stop_signal: 'SIGKILL', ...keys };
        return writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services: { db } }));
      }
      async function versionAfter(line: string, login = {}) {
        const { exitCode, stderr } = await node.muster(line.split(' '), {
          cwd,
          env: { ...env, ...login },
        });
        assert.equal(exitCode, 0, stderr);
        return await until('the service runs', () =>
          node.expect('exec', 'shop-db', 'cat', '/version'),
        );
      }
      async function remove() {
        const { exitCode, stderr } = await node.muster(['projects', 'remove', 'shop', '--yes'], {
          cwd,
          env,
        });
        assert.equal(exitCode, 0, stderr);
      }

      await publish('16');
      await engine(`${pull} ${image}`);
      await engine(`tag ${image} 127.0.0.1:1/local`);
      await publish('17');
      await define({ image, volumes: ['./out:/data'] });
      assert.equal(await versionAfter('deploy --yes'), '16');
      assert.equal(await versionAfter('deploy --yes --force-recreate'), '16');
      assert.equal(await versionAfter('deploy --yes --pull'), '17');

      await publish('18');
      assert.equal(await versionAfter('deploy --yes'), '17');
      await remove();
      assert.equal(await versionAfter('deploy --yes'), '17');
      await engine(`${pull} ${image}`);
      assert.equal(await versionAfter('projects restart shop'), '17');
      assert.equal(await versionAfter('deploy --yes'), '18');
      await remove();

      // No registry has this name.
      await define({ image: '127.0.0.1:1/local' });
      assert.equal(await versionAfter('deploy --yes'), '16');
      assert.equal(await versionAfter('deploy --yes --pull'), '16');
      await engine(`tag ${image} 127.0.0.1:1/local`);
      assert.equal(await versionAfter('projects restart shop'), '16');
      await (await node.client()).request('POST /secrets', {
        name: 'RESTIC_PASSWORD',
        value: 'pw',
      });
      await node.expect('backup', 'shop', `--to=${node.name}`);
      assert.equal(await versionAfter('deploy --yes'), '18');
      await until('the files of the old container are deleted', async () => {
        const { stdout } = await node.machine.execute(program, ['images'], { env });
        return !stdout.includes('muster-container');
      });
      // Since the pull, only the node has known the digest.
      assert.equal(await versionAfter('restore shop'), '16');
      await remove();

      await publish('19');
      await define({ image });
      const { key } = await (await node.client()).request('POST /keys', {
        name: 'bob',
        role: 'submitter',
      });
      const submitter = { MUSTER_SERVER: 'https://127.0.0.1:7443', MUSTER_API_KEY: key };
      assert.equal(await versionAfter('deploy --yes', submitter), '19');
    });
  }
});
