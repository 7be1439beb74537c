/**
 * Runs tests/e2e/support/compose-rows.ts under Docker Compose and on a node with Docker, and moves a project.
 */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { findProgram } from '../../../src/lib/system/programs.ts';
import { systemPath } from '../../setup/system-packages.js';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import {
  apply,
  compare,
  createProject,
  createSubject,
  execute,
  image,
  type Subject,
} from '../support/compose-suite.ts';
import { serveImage } from '../support/image-registry.ts';
import { runtimeSkipReason, startDocker } from '../support/runtimes.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const skip =
  runtimeSkipReason('dockerd') ||
  (!findProgram('docker-compose', systemPath()) && 'docker-compose is not installed');

describe('Compose projects and Docker', { skip }, () => {
  let bed: TestBed;
  let docker: Subject;
  useTestBed(async (created) => {
    bed = created;
    docker = await createSubject(bed, 'compose');
  });

  test('the tables describe the real Docker Compose', async (t) => {
    if (needsBusybox(t)) await compare(t, docker);
  });

  test('a project moves from Docker with its data, and survives a reboot', async (t) => {
    const { node } = docker;
    t.after(() => node.powerOff());
    await serveImage(node.machine, await makeImage(t));
    const muster = { ...docker, kind: 'runc' } as const;
    const cwd = await createProject(docker, 'moved');
    const script = `cd /data; [ -e log ] || { touch log; ln log twin; chown 70:71 . log; chmod 700 .; }
      echo >>log; stat -c '%u:%g %a' . >>/out/log; stat -c '%u %s' twin >>/out/log; exec sleep 600`;
    const volumes = ['data:/data', './out:/out'];
    const db = {
      image,
      command: ['sh', '-c', script],
      stop_signal: 'SIGKILL',
      restart: 'always',
      volumes,
    };
    await writeFile(
      join(cwd, 'compose.yaml'),
      JSON.stringify({ services: { db }, volumes: { data: {} } }),
    );
    const untilStarted = (count: number) =>
      until(`start ${count} has found the earlier data`, async () =>
        (await readFile(join(cwd, 'out/log'), 'utf8')).endsWith(`70:71 700\n70 ${count}\n`),
      );
    await apply(docker, cwd, 'up');
    await untilStarted(1);
    assert.match((await execute(muster, cwd, 'up')).stderr, /Docker is still using this project/);
    await apply(docker, cwd, 'down');
    const { stderr } = await node.muster(['deploy'], { cwd, env: docker.env });
    assert.match(stderr, /starts with a copy of the Docker volume moved_data.*--yes/);
    await apply(muster, cwd, 'up');
    await untilStarted(2);
    await node.powerOff();
    await bed.powerOn(node);
    await node.up();
    await untilStarted(3);
  });

  test('a container keeps its files when Docker appears or disappears', async (t) => {
    const subject = await createSubject(bed, 'runc');
    const { node } = subject;
    t.after(() => node.powerOff());
    await serveImage(node.machine, await makeImage(t));
    const cwd = await createProject(subject, 'kept');
    const command = ['sh', '-c', 'printf x >>/starts; exec sleep 600'];
    const app = { image, command, stop_signal: 'SIGKILL', restart: 'always' };
    await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services: { app } }));
    const untilStarts = (marks: string) =>
      until(
        `/starts has ${marks}`,
        async () => (await node.expect('exec', 'kept-app', 'cat', '/starts')) === marks,
      );
    async function restartNode(env: Record<string, string>) {
      await apply(subject, cwd, 'stop');
      await node.down();
      await node.up({ env: { MUSTER_WORKER_ISOLATION_MAX: 'container', ...env } });
      await (await node.client()).request('POST /projects/:id/start', { id: 'kept' });
    }
    await apply(subject, cwd, 'up');
    await untilStarts('x');
    const engine = await startDocker(node.machine);
    await restartNode(engine);
    await untilStarts('xx');
    await apply(subject, cwd, 'recreate');
    await untilStarts('x');
    await restartNode({ MUSTER_WORKER_ISOLATION_MAX: 'sandbox' });
    await until('the service waits for Docker', async () =>
      (await node.expect('services', 'show', 'kept-app')).includes(
        'engine has the container’s files',
      ),
    );
    await restartNode(engine);
    await untilStarts('xx');
  });

  test('a node with Docker differs only as listed', async (t) => {
    if (needsBusybox(t)) await compare(t, await createSubject(bed, 'dockerd'));
  });
});
