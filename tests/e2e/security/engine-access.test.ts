/** Tests whose work Docker and Podman run, on a node that also has runc. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { makeImage } from '../../support/images.ts';
import { createProject, image } from '../support/compose-suite.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { serveOnSlirpRange } from '../support/slirp-range.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

const probe = '-- cat /proc/self/uid_map';
const hostRoot = /^ +0 +0 /m;
const mappedRoot = /^ +0 +[1-9]\d* /m;

for (const runtime of ['dockerd', 'podman']) {
  describe(`access to ${runtime}`, { skip: runtimeSkipReason(runtime) }, () => {
    let node: MusterNode;
    let cwd: string;
    const keys = new Map<string, string>();
    const cleanups: (() => Promise<void>)[] = [];
    after(() => Promise.all(cleanups.map((clean) => clean())));

    useTestBed(async (bed) => {
      node = await bed.node(runtime);
      await node.up({ env: (await runtimes[runtime]?.(node.machine)) ?? {} });
      await untilOnline(node, 1);
      await serveImage(node.machine, await makeImage({ after: (clean) => cleanups.push(clean) }));
      const client = await node.client();
      for (const role of ['submitter', 'admin'] as const)
        keys.set(role, (await client.request('POST /keys', { name: role, role })).key);
      cwd = await createProject({ node }, 'shop');
    });

    async function as(role: string, line: string): Promise<string> {
      const env = { MUSTER_SERVER: 'https://127.0.0.1:7443', MUSTER_API_KEY: keys.get(role) ?? '' };
      const { stdout, stderr } = await node.muster(line.split(' '), { env, cwd });
      return stdout + stderr;
    }

    test('a rank never runs in the engine, where any machine could reach it', async () => {
      const run = `run --nodes 1 --image ${image}`;
      const ofRank = await as('admin', `${run} ${probe}`);
      assert.match(ofRank.replace('[0] ', ''), mappedRoot);
      assert.match(
        await as('admin', `${run} --isolation container ${probe}`),
        /any machine could reach a rank/,
      );
    });

    test('only the work of admins runs as the root of the host', async () => {
      const run = `run --image ${image}`;
      assert.match(await as('admin', `${run} ${probe}`), hostRoot);
      assert.match(await as('submitter', `${run} ${probe}`), mappedRoot);
      assert.match(
        await as('submitter', `${run} --isolation container ${probe}`),
        /only the work of admins/,
      );
      const db = { image, command: ['sleep', '600'], stop_signal: 'SIGKILL' };
      await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services: { db } }));
      const deployed = await as('submitter', 'deploy --yes');
      assert.match(deployed + (await as('submitter', `exec shop-db ${probe}`)), mappedRoot);
    });

    test('a container reaches a LAN in the default range of slirp4netns', async () => {
      await using lan = await serveOnSlirpRange(node.machine);
      const flags = ['--image', image, '--isolation', 'container', '--network'];
      assert.equal(await node.expect('run', ...flags, '--', 'sh', '-c', lan.script), lan.expected);
    });
  });
}
