/** Tests the arguments of `muster deploy`, and what it sends to the controller before the user confirms. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { runCli } from '../testing.ts';

const { cluster } = await startCluster();

test('outside files and shell variables reach the controller only after the confirmation', async (t) => {
  t.after(new TestWorker(cluster, await cluster.join('nas')).stayOnline());
  const home = join(cluster.home, 'shop');
  mkdirSync(home, { mode: 0o700 });
  let sent = '';
  const proxy = createServer((socket) => {
    socket.on('data', (chunk) => (sent += String(chunk))).on('error', () => {});
    socket.pipe(connect(join(cluster.home, 'muster.sock')).on('error', () => {})).pipe(socket);
  });
  await once(proxy.listen(join(home, 'muster.sock')), 'listening');
  t.after(() => proxy.close());
  writeFileSync(join(cluster.home, 'private.env'), 'A=canary-of-file');
  const app = {
    command: ['echo', '$TOKEN'],
    env_file: '../private.env',
    volumes: ['/srv/absent:/data'],
  };
  writeFileSync(join(home, 'compose.yaml'), JSON.stringify({ services: { app } }));
  const deploy = (...flags: string[]) =>
    runCli(['deploy', '-f', home, ...flags], { home, env: { TOKEN: 'canary-of-shell' } });
  for (const flags of [[], ['--dry-run']]) {
    const { code, stdout, stderr } = await deploy(...flags);
    assert.equal(code, 7, stderr);
    assert.match(stdout + stderr, /private\.env on this machine.*TOKEN.*absent on the node.*--yes/);
  }
  assert.doesNotMatch(sent, /canary/);
  await deploy('--dry-run', '--yes');
  assert.match(sent, /canary-of-file.*canary-of-shell/);
});

test('arguments of docker compose up are not taken for a service and its command', async () => {
  const { home } = cluster;
  const cwd = join(home, 'blog');
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'compose.yaml'), 'services: {db: {image: a}, web: {image: b}}');
  for (const [words, message] of [
    ['db web', /muster deploy -f \. db web;/],
    ['web', /muster deploy -f \. web;/],
    ['--pull always', /--pull takes no value/],
    ['--copy web -- ./db', /needs a Compose file/],
  ] as const) {
    const { code, stderr } = await runCli(['deploy', '-d', ...words.split(' ')], { home, cwd });
    assert.match(stderr, message);
    assert.equal(code, 2);
  }
});
