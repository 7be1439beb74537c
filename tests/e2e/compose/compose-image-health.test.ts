/** End-to-end tests of the `HEALTHCHECK` and `VOLUME` of an image in a Compose project, on each runtime. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ProjectView } from '../../../src/apps/compose/api.ts';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const image = '127.0.0.1:5000/checked:1';
const Healthcheck = {
  Test: ['CMD-SHELL', 'test -e /etc/up || { echo not up; exit 1; }'],
  Interval: 3600e9,
  Retries: 1,
};
const base = { image, command: 'sleep 1000', stop_signal: 'SIGKILL' };
const app = {
  ...base,
  healthcheck: { disable: true },
  depends_on: { db: { condition: 'service_healthy' } },
};

describe('the health check and the volumes of an image', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  async function start(
    name: string,
    runtime: string,
    archive: string,
    db: object,
    secrets?: object,
  ) {
    const node = await bed.node(name);
    await serveImage(node.machine, archive);
    const env = (await runtimes[runtime]?.(node.machine)) ?? {};
    if (runtime === 'podman')
      await node.machine.execute('podman', ['pull', '--tls-verify=false', image], { env });
    await node.up({ env });
    await untilOnline(node, 1);
    const file = join(bed.directory, `${name}.yaml`);
    await writeFile(file, JSON.stringify({ name: 'shop', services: { db, app }, secrets }));
    return { node, env, file, deploy: ['deploy', '-f', file] };
  }

  test('a command and a check get a secret that the spec hides, also after a daemon restart', async (t) => {
    if (!needsBusybox(t)) return;
    await writeFile(join(bed.directory, '.env'), 'PW=Hunter2Secret\n');
    const db = {
      ...base,
      command: ['sh', '-c', 'echo "$$0" >/etc/given; sleep 1000', '${PW}'],
      healthcheck: {
        test: ['CMD', 'grep', '-x', '${PW}', '/etc/given'],
        interval: '500ms',
        retries: 1,
      },
    };
    const secrets = { pw: { environment: 'PW' } };
    const { node, env, deploy } = await start('secret', 'runc', await makeImage(t), db, secrets);
    const shown = () => node.expect('services', 'show', 'shop-db', '--format', 'json');
    const inside = (script: string) => node.expect('attach', 'shop-db', '--', 'sh', '-c', script);
    const untilReady = (count: number) =>
      until(`${count} replicas are ready`, async () => JSON.parse(await shown()).ready === count);
    await node.expect(...deploy);
    assert.match(await inside('cat /etc/given'), /^Hunter2Secret/);
    assert.doesNotMatch(await shown(), /Hunter2/);
    await inside('mv /etc/given /etc/away');
    await untilReady(0);
    await node.kill();
    await node.up({ env });
    await until('the database is reachable', () =>
      inside('mv /etc/away /etc/given').then(() => true),
    );
    await untilReady(1);
    await node.powerOff();
  });

  for (const runtime of Object.keys(runtimes)) {
    test(`work with ${runtime}, also after a daemon restart and an update`, {
      skip: runtimeSkipReason(runtime),
    }, async (t) => {
      if (!needsBusybox(t)) return;
      const archive = await makeImage(t, { config: { Healthcheck, Volumes: { '/state': {} } } });
      const command = [
        'sh',
        '-c',
        'until [ -e /etc/go ]; do sleep 0.1; done; touch /etc/up; sleep 1000',
      ];
      const db = { ...base, command, healthcheck: { interval: '500ms' } };
      const { node, env, file, deploy } = await start(runtime, runtime, archive, db);
      const untilShown = (pattern: RegExp) =>
        until(`the project matches ${pattern}`, async () => {
          const { services } = await node.json<ProjectView>('projects', 'show', 'shop');
          const lines = services.map(
            ({ key, service }) => `${key} ${service.state} ${service.reason}`,
          );
          return pattern.test(lines.toSorted().join('\n'));
        });

      await node.expect(...deploy, '--detach');
      await untilShown(/app starting blocked: .* is unhealthy\ndb failing .*not up/);
      await node.kill();
      await node.up({ env });
      await until('the database is reachable', () =>
        node.expect('attach', 'shop-db', '--', 'touch', '/etc/go').then(() => true),
      );
      await untilShown(/app running null\ndb running/);
      await node.expect('attach', 'shop-db', '--', 'rm', '/etc/up');
      await untilShown(/db failing .*not up/);

      await node.expect('attach', 'shop-db', '--', 'touch', '/state/rows');
      const updated = { ...base, healthcheck: { disable: true } };
      await writeFile(
        file,
        JSON.stringify({ name: 'shop', services: { db: updated, app: updated } }),
      );
      await node.expect(...deploy);
      assert.match(await node.expect('attach', 'shop-db', '--', 'ls', '/state'), /rows/);
      await node.expect('projects', 'remove', 'shop', '--yes', '--volumes');
      assert.deepEqual(await node.json('volumes', 'list'), []);
      await node.powerOff();
    });
  }

  test('a dependency without any check blocks its dependant', {
    skip: runtimeSkipReason('runc'),
  }, async (t) => {
    if (!needsBusybox(t)) return;
    const { node, deploy } = await start('unchecked', 'runc', await makeImage(t), base);
    const { exitCode, stderr } = await node.muster(deploy);
    assert.equal(exitCode, 1, stderr);
    assert.match(stderr, /app: blocked: the dependency shop-db has no health check, neither in/);
  });
});
