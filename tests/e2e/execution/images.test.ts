/** End-to-end tests of running container images from archives, registries and other nodes. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { WebSocket } from 'ws';
import { type MusterHome, startMuster } from '../../browser/muster-home.ts';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { startRegistry } from '../../support/test-registry.ts';

describe('container images', () => {
  let home: MusterHome;
  before(async () => {
    home = await startMuster('127.0.27.11');
  });
  after(() => home.stop());

  test('an image archive runs as a task and as a service', async (t) => {
    if (!needsBusybox(t)) return;
    const archive = await makeImage(t, { files: { 'www/index.html': 'from the image' } });
    const run = ['run', '--image', archive] as const;
    assert.equal(await home.muster(...run), 'its own\n');
    assert.equal(await home.muster(...run, '--', 'cat', '/www/index.html'), 'from the image');

    const server = 'exec httpd -f -p "127.0.0.1:$PORT" -h /www';
    const options = ['--image', archive, '--port', 'http'];
    await home.muster('deploy', 'site', ...options, '--', 'sh', '-c', server);
    const [site] = JSON.parse(await home.muster('services', 'list', '--format', 'json'));
    // The replica's port is in its own network namespace, so it is reachable only through the
    // gateway.
    const port = Number(new URL(site.url).port || 443);
    const target = { host: '127.0.27.11', port, servername: 'site.local', path: '/index.html' };
    const headers = { host: 'site.local' };
    const [response] = await once(
      request({ ...target, headers, rejectUnauthorized: false }).end(),
      'response',
    );
    assert.equal(await text(response), 'from the image');

    // An update to an image that no node can pull or run fails, and the service stays available.
    const other = await makeImage(t, { architecture: 's390x' });
    const cases = [
      ['127.0.0.1:9/none:1', /the registry 127\.0\.0\.1:9 cannot be reached/],
      [other, /is for linux\/s390x/],
    ] as const;
    for (const [image, expectedError] of cases) {
      await assert.rejects(
        home.muster('services', 'update', 'site', '--image', image),
        expectedError,
      );
    }
    const [{ state, ready }] = JSON.parse(
      await home.muster('services', 'list', '--format', 'json'),
    );
    assert.deepEqual([state, ready], ['running', 1]);
  });

  test('a secret pulls and pins a private image, and does not reach the container', async (t) => {
    if (!needsBusybox(t)) return;
    const archive = await makeImage(t, { isOci: true, files: { private: '' } });
    const registry = await startRegistry(t, archive);
    registry.login = 'ann:hunter2';
    const {
      argv: [program, ...args],
      env,
    } = home.terminalCommand('secrets', 'set', 'login');
    execFileSync(program, args, { env, input: registry.login });
    const run = (host = '') =>
      home.muster(
        'run',
        '--image',
        registry.name,
        '--secret',
        `login=registry:${host}`,
        '--',
        'sh',
        '-c',
        'env; cat /run/secrets/*; true',
      );
    await assert.rejects(run('other.example'), /is not the image's registry/);
    assert.doesNotMatch(await run(registry.name.split('/')[0]), /hunter2/);
    const service = {
      image: registry.name,
      command: 'sleep 600',
      stop_grace_period: '1s',
      'x-muster': { name: 'private', registry_secret: 'login' },
    };
    await writeFile(`${archive}.yaml`, JSON.stringify({ name: 'closed', services: { service } }));
    await home.muster('deploy', '-f', `${archive}.yaml`, '--allow=secret:login');
    registry.requests.length = 0;
    await home.muster('services', 'restart', 'private');
    assert.deepEqual(registry.requests, [], 'a replica with a pinned image resolves no tag');
    assert.match(await home.muster('services', 'outdated'), /private +closed .* current/);
    await home.muster('projects', 'remove', 'closed');
  });

  test("a container's users can change a cached input and environment, and return outputs", async (t) => {
    if (!needsBusybox(t)) return;
    const directory = await mkdtemp(join(tmpdir(), 'muster-image-files-'));
    t.after(() => rm(directory, { recursive: true }));
    await writeFile(join(directory, 'large'), 'x'.repeat(2 << 20));
    const run = ['run', '--image', await makeImage(t), '--no-network'];
    const files = [
      '--input',
      `${directory}/large:large`,
      '--output',
      'out',
      '--output-dir',
      directory,
    ];
    const setup = ['--setup', 'mkdir env; echo built >env/state'];
    const script =
      'stat -c %u large; mv env out; echo changed >>out/state; chown 33 out/state; rm large';
    for (let round = 0; round < 2; round++) {
      const stdout = await home.muster(...run, ...files, ...setup, '--', 'sh', '-ec', script);
      assert.equal(stdout, '0\n');
      assert.equal(await readFile(join(directory, 'out/state'), 'utf8'), 'built\nchanged\n');
    }
  });

  test('container flags apply to a task, and invalid ones are rejected', async (t) => {
    if (!needsBusybox(t)) return;
    const run = ['run', '--image', await makeImage(t)] as const;
    const flags =
      '--user web --hostname app --read-only --tmpfs /cache:size=1m -e a.b=c --ulimit nofile=99 --add-host nas:10.0.0.9';
    const script =
      'echo $$ $(id -u) $(hostname) $(ulimit -n) $(grep nas /etc/hosts); touch /cache/a && ! touch /a';
    const output = await home.muster(...run, ...flags.split(' '), '--', 'sh', '-c', script);
    assert.equal(output, '1 33 app 99 10.0.0.9 nas\n');
    assert.match(await home.muster(...run, '-e', 'a.b=c', '--', 'env'), /^a\.b=c$/m);
    await assert.rejects(home.muster(...run, '--tmpfs', '/a:suid'), /--tmpfs/);
    await assert.rejects(home.muster(...run, '--sysctl', 'vm.swappiness=1'), /set it on the node/);
    await assert.rejects(home.muster('run', '--user', '1', '--', 'id'), /require an image/);
  });

  test('a privileged container needs an admin', async (t) => {
    if (!needsBusybox(t)) return;
    const flags = ['--image', await makeImage(t), '--cap-add', 'NET_ADMIN'];
    const command = ['--', 'sh', '-c', 'ip link set lo mtu 1500 && echo changed'];
    assert.equal(await home.muster('run', ...flags, ...command), 'changed\n');

    await home.muster('deploy', 'tool', ...flags, '--grace', '1s', '--', 'sleep', '600');
    const json = async (...args: string[]) =>
      JSON.parse(await home.muster(...args, '--format', 'json'));
    const { spec, tasks } = await json('services', 'show', 'tool');
    const { key } = await json('keys', 'create', '--name', 'submitter', '--role', 'submitter');
    const post = async (path: string, body: object) => {
      const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' };
      const options = { method: 'POST', headers, rejectUnauthorized: false };
      const sent = request(`${home.origin}/api/v1${path}`, options).end(JSON.stringify(body));
      const [response] = await once(sent, 'response');
      return await text(response);
    };
    await home.muster('services', 'grant', 'tool', 'key:submitter', '--write');
    const task = { image: 'alpine', command: ['id'], container: spec.container };
    const requests = {
      '/tasks': task,
      '/arrays': { spec: task, array: { first: 1, last: 2 } },
      '/schedules': { spec: task, cron: '0 3 * * *' },
      '/services': { name: 'other', spec: task },
      '/services/tool/update': { change: { command: ['id'] } },
      '/services/tool/restart': {},
      '/services/tool/scale': { replicas: 2 },
      [`/tasks/${tasks[0].id}/retry`]: {},
    };
    for (const [path, body] of Object.entries(requests))
      assert.match(await post(path, body), /requires the admin role/, path);
    const headers = { authorization: `Bearer ${key}` };
    const url = `${home.origin.replace('https', 'wss')}/api/v1/attach?task=${tasks[0].id}`;
    const terminal = new WebSocket(url, { headers, rejectUnauthorized: false });
    const [message] = await once(terminal, 'message');
    terminal.close();
    assert.match(String(message), /requires the admin role/);
    assert.match(await post('/services/tool/stop', {}), /"stopp/);
  });

  test('a node that cannot pull from the registry gets the image from another node', async (t) => {
    if (!needsBusybox(t)) return;
    const { code } = JSON.parse(await home.muster('nodes', 'invite', '--format', 'json'));
    const worker = await startMuster('127.0.27.12', code);
    t.after(() => worker.stop());
    await worker.started();
    const nodes: readonly { name: string; address: string }[] = JSON.parse(
      await home.muster('nodes', 'list', '--format', 'json'),
    );
    const nameAt = (at: string) => nodes.find(({ address }) => address === at)?.name ?? '';
    const registry = await startRegistry(t, await makeImage(t, { isOci: true }));
    const { name, digest } = registry;
    const runAt = (address: string, image: string) =>
      home.muster('run', '--on', nameAt(address), '--image', image);
    assert.equal(await runAt('127.0.27.12', name), 'its own\n');
    registry.fault = 'empty';
    // Content pinned by digest is accepted from any node. A worker's tag resolution is trusted only
    // on that worker.
    const hint = new RegExp(`to use that image, pin its digest: --image ${name}@${digest}`);
    await assert.rejects(runAt('127.0.27.11', name), hint);
    assert.equal(await runAt('127.0.27.11', `${name}@${digest}`), 'its own\n');
  });
});
