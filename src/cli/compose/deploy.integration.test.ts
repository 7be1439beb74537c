/** Tests the arguments of `muster deploy`, and its approval of what the client reads. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ProjectView } from '../../apps/compose/api.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { runCli } from '../testing.ts';

const { cluster } = await startCluster();

test('outside files and shell variables are approved once, by name', async (t) => {
  t.after(new TestWorker(cluster, await cluster.join('nas'), forServices).stayOnline());
  const home = join(cluster.home, 'shop');
  mkdirSync(home);
  writeFileSync(join(cluster.home, 'private.env'), 'A=canary-of-file');
  const app = {
    command: ['echo', '$TOKEN'],
    env_file: '../private.env',
    volumes: ['/srv/absent:/data'],
  };
  writeFileSync(join(home, 'compose.yaml'), JSON.stringify({ services: { app } }));
  const deploy = (...flags: string[]) =>
    runCli(['deploy', '-f', home, '--detach', ...flags], {
      home: cluster.home,
      env: { TOKEN: 'canary-of-shell' },
    });
  const items = ['write:/srv/absent', `file:${cluster.home}/private.env`, 'env:TOKEN'];
  const allow = items.flatMap((item) => ['--allow', item]);
  for (const flags of [[], ['--dry-run'], ['--yes']]) {
    const { code, stdout, stderr } = await deploy(...flags);
    assert.equal(code, 7, stderr);
    assert.ok((stdout + stderr).includes(allow.join(' ')), stdout + stderr);
  }
  for (const flags of [allow, []]) {
    const { code, stderr } = await deploy(...flags);
    assert.equal(code, 0, stderr);
  }
});

test('arguments of docker compose up are not taken for a service and its command', async () => {
  const { home } = cluster;
  const cwd = join(home, 'blog');
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'compose.yaml'), 'services: {db: {image: a}, web: {image: b}}');
  for (const [words, message] of [
    ['db web', /muster deploy -f \. db web;/],
    ['web --cpus 1 --gpus 1', /--cpus, --gpus cannot be used with a Compose file/],
    ['--copy web -- ./db', /needs a Compose file/],
  ] as const) {
    const { code, stderr } = await runCli(['deploy', '-d', ...words.split(' ')], { home, cwd });
    assert.match(stderr, message);
    assert.equal(code, 2);
  }
});

test('up --scale and --no-deps change only the named services', async (t) => {
  t.after(new TestWorker(cluster, await cluster.join('tower'), forServices).stayOnline());
  const { home } = cluster;
  const cwd = join(home, 'wiki');
  mkdirSync(cwd);
  const run = (line: string) => runCli(line.split(' '), { home, cwd });
  const up = async (flags: string, seconds: number) => {
    const db = { command: `sleep ${seconds}` };
    const services = { db, web: { ...db, depends_on: ['db'] } };
    writeFileSync(join(cwd, 'compose.yaml'), JSON.stringify({ services }));
    const { code, stdout, stderr } = await run(`deploy -d --json ${flags}`);
    assert.equal(code, 0, stderr);
    assert.doesNotMatch(stdout, /blocked:/);
    return (JSON.parse(stdout) as ProjectView).services
      .map(({ key, service }) => `${key} v${service.version} x${service.replicas}`)
      .toSorted();
  };
  assert.deepEqual(await up('--no-deps web', 1), ['web v1 x1']);
  assert.deepEqual(await up('--no-deps', 1), ['db v1 x1', 'web v1 x1']);
  assert.deepEqual(await up('--no-deps web', 2), ['db v1 x1', 'web v2 x1']);
  assert.deepEqual(await up('--scale web=3 --scale=db=0', 2), ['db v2 x0', 'web v2 x3']);
  assert.deepEqual(await up('web', 2), ['db v2 x1', 'web v2 x1']);
  for (const [line, message] of [
    ['up --scale web', /use SERVICE=N/],
    ['up --scale db=2 --no-deps web', /"db" is not defined, or not selected/],
    ['deploy --no-deps other -- sleep 1', /--no-deps needs a Compose file/],
  ] as const)
    assert.match((await run(line)).stderr, message);
});

test('services create does not replace a service', async (t) => {
  t.after(new TestWorker(cluster, await cluster.join('mini'), forServices).stayOnline());
  const create = (line: string) => runCli(line.split(' '), { home: cluster.home });
  const first = await create('services create bot -d -- sleep 1');
  assert.equal(first.code, 0, first.stderr);
  const { stderr } = await create('services create bot -d -- sleep 2');
  assert.match(stderr, /the service bot already exists/);
});

test('a new command does not replace the other files of a service', async (t) => {
  t.after(new TestWorker(cluster, await cluster.join('desk'), forServices).stayOnline());
  const { home } = cluster;
  for (const name of ['a.py', 'b.py', 'data']) writeFileSync(join(home, name), name);
  const run = async (line: string) => {
    const { code, stdout, stderr } = await runCli(line.split(' '), { home, cwd: home });
    assert.equal(code, 0, stderr);
    return stdout;
  };
  await run('deploy both -d --input data -- python3 a.py');
  assert.doesNotMatch(await run('update both --dry-run -- python3 a.py -v'), /inputs/);
  await run('deploy single -d -- python3 a.py');
  assert.match(await run('update single --dry-run -- python3 b.py'), /inputs\.b\.py/);
});
