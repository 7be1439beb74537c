/** End-to-end tests of who may use a node's network, and of whose tasks a non-root controller runs. */
import assert from 'node:assert/strict';
import { chown, mkdir } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

const nobody = 65_534;
const printNetwork = ['--', 'readlink', '/proc/self/ns/net'];

describe('the host network', () => {
  /** The controller. It runs without root and cannot open /dev/net/tun. */
  let laptop: MusterNode;
  /** Its commands use the key of a submitter. */
  let desktop: MusterNode;

  let key: string;
  const send = (from: MusterNode, args: readonly string[]) =>
    from.muster(args, from === desktop ? { env: { MUSTER_API_KEY: key } } : undefined);

  useTestBed(async (bed) => {
    [laptop, desktop] = [await bed.node('laptop'), await bed.node('desktop')];
    await laptop.machine.expect('mount', '-t', 'tmpfs', 'tmpfs', '/dev/net');
    await mkdir(laptop.home);
    await chown(laptop.home, nobody, nobody);
    await laptop.up({ uid: nobody });
    const { code } = await (await laptop.client()).request('POST /join/codes', {});
    ({ key } = await (await laptop.client()).request('POST /keys', {
      name: 'bob',
      role: 'submitter',
    }));
    await desktop.up({ join: code });
    await untilOnline(laptop, 2);
  });

  async function restart(node: MusterNode, env: Record<string, string>): Promise<void> {
    await node.stop();
    await node.up({ env, ...(node === laptop && { uid: nobody }) });
    await untilOnline(laptop, 2);
  }

  async function usesHostNetwork(from: MusterNode, on: MusterNode, flag: string): Promise<boolean> {
    const { stdout: inside } = await send(from, ['run', '--on', on.name, flag, ...printNetwork]);
    assert.match(inside, /^net:/);
    return inside === (await on.machine.expect('readlink', '/proc/self/ns/net'));
  }

  async function assertRejected(from: MusterNode, line: string, reason: RegExp): Promise<void> {
    const { exitCode, stderr } = await send(from, [...line.split(' '), '--', 'true']);
    assert.notEqual(exitCode, 0, line);
    assert.match(stderr, reason, line);
  }

  test('--network gives a task its own network, and only an admin gets the host network', async () => {
    assert.equal(await usesHostNetwork(desktop, desktop, '--network'), false);
    assert.equal(await usesHostNetwork(laptop, desktop, '--host-network'), true);
    for (const command of ['run', 'run --array 1-2', 'run --every @daily', 'deploy web']) {
      await assertRejected(desktop, `${command} --host-network`, /requires permission/);
    }
    await assertRejected(
      laptop,
      'run --host-network --link db:5432',
      /links need their own network/,
    );
  });

  test("a controller without root runs only admins' tasks, and their services work", async () => {
    await assertRejected(desktop, 'run --on laptop', /started without root.*worker\.min_role/s);
    assert.equal(await usesHostNetwork(laptop, laptop, '--network'), true);
    const server = ['python3', '-m', 'http.server', '$PORT'];
    await laptop.expect('deploy', 'files', '--on', 'laptop', '--port', 'http', '--', ...server);
    await laptop.expect('services', 'remove', 'files', '--yes');
  });

  test('--auth and --expose are rejected where the ports would be open on the network', async () => {
    for (const flags of ['--port 8081 --auth', '--port 8081 --model llama', '--expose 8081']) {
      const deploy = `deploy app ${flags} --on`;
      await assertRejected(laptop, `${deploy} laptop`, /bypasses --auth.*sudo muster setup/s);
      await assertRejected(laptop, `${deploy} desktop --host-network`, /remove --host-network/);
      await assertRejected(laptop, `${deploy} desktop --isolation none`, /--isolation sandbox/);
    }
  });

  test('turning on --auth ends the replicas on the host network', async () => {
    const server = ['--port', '8081', '--', 'python3', '-m', 'http.server', '8081'];
    const isOpen = async () => (await laptop.machine.expect('ss', '-Hltn')).includes(':8081 ');
    for (const replicas of ['each', '2']) {
      await laptop.expect('deploy', 'app', '--replicas', replicas, ...server);
      assert.ok(await isOpen());
      await laptop.expect('services', 'update', 'app', '--auth');
      assert.equal(await isOpen(), false);
      await laptop.expect('services', 'remove', 'app', '--yes');
    }
  });

  test('turning on --auth keeps a replica that has its own network', async () => {
    const server = ['--port', 'http', '--', 'python3', '-m', 'http.server', '$PORT'];
    const listTasks = () => laptop.expect('tasks', 'list', '--quiet');
    await laptop.expect('deploy', 'app', '--on', 'desktop', ...server);
    const before = await listTasks();
    await laptop.expect('services', 'update', 'app', '--auth');
    assert.equal(await listTasks(), before);
    await laptop.expect('services', 'remove', 'app', '--yes');
  });

  test('a node that cannot create a network does not give a submitter its own', async () => {
    await restart(laptop, { MUSTER_WORKER_MIN_ROLE: 'submitter' });
    assert.equal((await send(desktop, ['run', '--on', 'laptop', '--', 'true'])).exitCode, 0);
    for (const command of ['run --network', 'deploy web --port http']) {
      await assertRejected(
        desktop,
        `${command} --on laptop`,
        /cannot create a network.*requires permission/s,
      );
    }
  });

  test("a machine's owner can allow the host network for everyone, or forbid it", async () => {
    await restart(desktop, { MUSTER_WORKER_HOST_NETWORK: 'everyone' });
    assert.equal(await usesHostNetwork(desktop, desktop, '--host-network'), true);
    await assertRejected(desktop, 'run --on laptop --host-network', /requires permission/);
    await restart(desktop, { MUSTER_WORKER_HOST_NETWORK: 'forbid' });
    for (const flag of ['--host-network', '--isolation none']) {
      await assertRejected(laptop, `run --on desktop ${flag}`, /owner forbids the host network/);
    }
    assert.equal(await usesHostNetwork(laptop, desktop, '--network'), false);
  });

  test('without a sandbox, a managed node runs only the work of admins, and a lent node none', async () => {
    const bare = { MUSTER_WORKER_ISOLATION_MAX: 'limits' };
    const run = ['run', '--on', 'desktop', '--', 'true'];
    await restart(desktop, bare);
    await assertRejected(desktop, 'run --on desktop', /without a sandbox.*worker\.isolation_min/s);
    const own = await laptop.muster(run);
    assert.equal(own.exitCode, 0);
    assert.match(own.stderr, /your work runs without a sandbox on desktop/);
    await desktop.expect('lend', 'set', '--lent');
    await until('the mode is known', async () =>
      (await laptop.nodes()).some(({ mode }) => mode === 'lent'),
    );
    await assertRejected(laptop, 'run --on desktop --isolation none', /lent and has no sandbox/);
    await restart(desktop, { ...bare, MUSTER_WORKER_ISOLATION_MIN: 'none' });
    await laptop.expect(...run);
  });
});
