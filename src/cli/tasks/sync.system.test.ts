/** Tests `--sync` and `--setup` with the real CLI and a real node. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, before, test } from 'node:test';
import { missingPackages } from '../../../tests/setup/system-packages.js';
import { until } from '../../../tests/support/until.ts';
import { connect, syncDirectory, type TaskView } from '../../client/client.ts';
import { specWithoutSecrets } from '../../core/tasks/controller/task-views.ts';
import { syncNode, writeTree } from '../../core/tasks/testing.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { attemptsRoot } from '../../lib/system/task-paths.ts';
import { tarEnd, tarHeader } from '../../lib/tar.ts';

const node = syncNode(71);
const { muster, succeed, project } = node;
const sandboxed = { skip: missingPackages(['bubblewrap']).length > 0 && 'needs bubblewrap' };
const connectLocally = () => connect({ socketPath: join(node.home, 'muster.sock') });
const shell = (script: string) => ['--', 'sh', '-c', script];
/** A setup command whose result differs each time it runs. */
const build = 'echo building; mkdir env; cp uv.lock env; cat /proc/sys/kernel/random/uuid >env/id';
const withSetup = (setup: string) => ['run', '--sync', '--no-network', '--setup', setup];

before(node.start);
after(node.stop);

test('--sync runs the command in a copy of the directory, and outputs come back', async () => {
  const long = 'n'.repeat(150);
  const root = project({
    '.gitignore': '*.log\n',
    '.git/config': '',
    'a.log': 'ignored',
    'data.txt': 'synced',
    'run.sh': '#!/bin/sh\nfind . -mindepth 1 | LC_ALL=C sort; cat link data.txt; echo made >out/r',
    [`src/${long}`]: 'long ',
  });
  mkdirSync(join(root, 'out'));
  symlinkSync(join(root, 'src', long), join(root, 'link'));
  symlinkSync('/etc/passwd', join(root, 'outside'));
  const other = project({ other: 'input' });
  const { stdout, stderr } = await succeed(
    root,
    ...['run', '--sync', '--input', `${other}/other:data.txt`, '--output', 'out', './run.sh'],
  );
  const paths = ['.gitignore', 'data.txt', 'link', 'out', 'run.sh', 'src', `src/${long}`];
  assert.equal(stdout, `${paths.map((path) => `./${path}\n`).join('')}long input`);
  assert.match(stderr, /links that leave this directory: outside/);
  assert.equal(readFileSync(join(root, 'out/r'), 'utf8'), 'made\n');
});

test('after one change, only a small part of a large directory is uploaded', async (t) => {
  const files = Array.from({ length: 5000 }, (_, at) => [`d${at % 50}/f${at}`, `${at}\n`] as const);
  const root = project(Object.fromEntries(files));
  const client = await connectLocally();
  t.after(() => client.close());
  const sync = (user = 'a') =>
    syncDirectory(client, root, { cacheDirectory: join(node.cacheHome, user) });
  const first = await sync();
  assert.equal((await sync()).uploadedBytes, 0);
  writeFileSync(join(root, 'd7/f7'), '8\n');
  const second = await sync();
  const known = new Set(first.sync.archives.map(({ sha256 }) => sha256));
  assert.equal(second.sync.archives.filter(({ sha256 }) => !known.has(sha256)).length, 1);
  assert.ok(second.uploadedBytes < first.uploadedBytes / 3);
  const command = ['sh', '-c', 'test "$(cat d7/f7) $(find . -type f | wc -l)" = "8 5000"'];
  const { id } = await client.submitTask({ command, sync: second.sync });
  const ended = await until('the task ends', async () => {
    const task = await client.waitTask(id, 10_000);
    return task.exit_code !== null && task;
  });
  assert.equal(ended.state, 'completed');
});

test('another user can neither compute nor see the hashes of synced files', async (t) => {
  const root = project({ 'guessable.txt': 'yes' });
  const client = await connectLocally();
  t.after(() => client.close());
  const syncAs = async (user: string) =>
    (await syncDirectory(client, root, { cacheDirectory: join(node.cacheHome, user) })).sync;
  const sync = await syncAs('a');
  assert.notDeepEqual(await syncAs('b'), sync);
  assert.doesNotMatch(JSON.stringify(specWithoutSecrets({ command: [], sync })), /[0-9a-f]{64}/);
});

test('without a terminal, likely secrets are sent only if .musterignore includes them', async () => {
  const root = project({ '.env': 'TOKEN=1', '.env.example': 'TOKEN=' });
  const refused = await muster(root, 'run', '--sync', 'true');
  assert.notEqual(refused.code, 0);
  assert.match(refused.stderr, /may contain secrets.*\.env; nothing was sent.*'!\.env'/s);
  writeTree(root, { '.musterignore': '!.env\n' });
  assert.equal((await succeed(root, 'run', '--sync', 'cat', '.env')).stdout, 'TOKEN=1');
});

test('--input . is rejected in favour of --sync', async () => {
  const { code, stderr } = await muster(project({}), 'run', '--input', '.', 'true');
  assert.notEqual(code, 0);
  assert.match(stderr, /use --sync/);
});

test('fetching retained files does not overwrite synced files that the task left alone', async () => {
  const root = project({ 'code.py': 'old' });
  const { stderr } = await muster(root, 'run', '--sync', '-o', 'typo', ...shell('echo 1 >made'));
  const [, id = ''] = /muster fetch (\S+?)\)/.exec(stderr) ?? [];
  writeTree(root, { 'code.py': 'edited' });
  await until('the files are retained', async () => (await muster(root, 'fetch', id)).code === 0);
  assert.equal(readFileSync(join(root, 'made'), 'utf8'), '1\n');
  assert.equal(readFileSync(join(root, 'code.py'), 'utf8'), 'edited');
});

test(
  'concurrent and later tasks share one environment until a file that it read changes',
  sandboxed,
  async () => {
    const root = project({ 'uv.lock': '1', 'code.py': '1' });
    const flags = withSetup(build).slice(1);
    const swept = await succeed(
      root,
      'map',
      ...flags,
      'cat env/id; echo {} >env/id',
      ':::',
      '1',
      '2',
      '3',
    );
    const ids = new Set(swept.stdout.trim().split('\n'));
    assert.equal(ids.size, 1, swept.stdout);
    assert.equal(swept.stderr.match(/building/g)?.length, 1);
    const idNow = async () =>
      (await succeed(root, ...withSetup(build), 'cat', 'env/id')).stdout.trim();
    writeTree(root, { 'code.py': '2' });
    assert.ok(ids.has(await idNow()));
    writeTree(root, { 'uv.lock': '2' });
    assert.ok(!ids.has(await idNow()));
  },
);

test(
  'the task that builds an environment gets its stdin and returns its outputs',
  sandboxed,
  async () => {
    const root = project({ 'setup.sh': 'cat; cp -p setup.sh copy; ln -s /usr/bin/env link' });
    const args = [
      ...withSetup('sh setup.sh'),
      '-o',
      'result',
      ...shell('./link cat copy - >result'),
    ];
    await node.succeedWithStdin(root, ' and stdin', ...args);
    assert.match(readFileSync(join(root, 'result'), 'utf8'), /^cat; cp.* and stdin$/);
  },
);

test('only the setup command has network access, unless a flag changes that', {
  skip:
    missingPackages(['bubblewrap', 'slirp4netns']).length > 0 && 'needs bubblewrap and slirp4netns',
}, async () => {
  const count = 'grep -c : /proc/net/dev';
  const interfaces = async (...flags: readonly string[]) => {
    const args = ['run', ...flags, '--setup', `${count} >count`, ...shell(`cat count; ${count}`)];
    return (await succeed(project({}), ...args)).stdout.trim().split('\n').map(Number);
  };
  const [inSetup = 0, inCommand = 0] = await interfaces();
  assert.ok(inSetup > inCommand);
  assert.deepEqual(await interfaces('--no-network'), [inCommand, inCommand]);
});

test('a failed setup command fails the task, and nothing of it is reused', sandboxed, async () => {
  const root = project({ 'uv.lock': 'failing' });
  const args = [...withSetup(`${build}; test -e fixed || exit 3`), 'echo', 'ran'];
  const { code, stdout, stderr } = await muster(root, ...args);
  assert.deepEqual({ code, stdout }, { code: 3, stdout: '' });
  assert.match(stderr, /building.*the setup command failed: exit code 3/s);
  assert.equal((await muster(root, ...args)).code, 3);
  assert.match((await muster(root, ...withSetup('true'), 'true')).stderr, /created no files/);
});

test(
  'a frozen Python client in the requirements is named, with the remedy',
  sandboxed,
  async () => {
    const hintFor = async (requirements: string) => {
      const root = project({ 'requirements.txt': requirements });
      return (await muster(root, ...withSetup('false -r requirements.txt'), 'true')).stderr;
    };
    assert.match(
      await hintFor('numpy==2\nmuster-client @ file:///tmp/muster_client-0.1.0-py3-none-any.whl\n'),
      /hint: .* pip freeze --exclude muster-client > requirements.txt/,
    );
    assert.doesNotMatch(await hintFor('numpy==2\n'), /hint/);
  },
);

test(
  'a setup command that is stopped is not reused, even if it exits with 0',
  sandboxed,
  async (t) => {
    const root = project({ 'uv.lock': 'stopped', slow: '' });
    const setup = `trap 'exit 0' TERM; ${build}; echo waiting; while ls s?ow; do sleep 1; done`;
    const client = await connectLocally();
    t.after(() => client.close());
    const id = (await succeed(root, ...withSetup(setup), '--detach', 'true')).stdout.trim();
    await until('the setup waits', async () =>
      /waiting/.test((await muster(root, 'logs', id)).stderr),
    );
    await succeed(root, 'cancel', id);
    writeTree(root, { '.musterignore': 'slow' });
    assert.match((await succeed(root, ...withSetup(setup), 'true')).stderr, /building/);
  },
);

test('the timeout also ends the setup command of a task with a terminal', sandboxed, async (t) => {
  const client = await connectLocally();
  t.after(() => client.close());
  const spec = { command: ['sh'], terminal: true, network: false, timeout_ms: 1000 };
  const { id } = await client.submitTask({ ...spec, setup: 'sleep 600' });
  const state = async () => (await client.request('GET /tasks/:id', { id })).state;
  await until('the task times out', async () => (await state()) === 'timeout');
});

test('a link in an archive redirects no checkpoint, cache or environment', sandboxed, async (t) => {
  const client = await connectLocally();
  t.after(() => client.close());
  const outside = project({ keep: 'kept' });
  const run = async (name: string, fields: Partial<TaskSpec>) => {
    const link = { name: Buffer.from(name), link: Buffer.from(outside), sizeBytes: 0, mode: 0o777 };
    const archive = Buffer.concat([tarHeader({ ...link, type: '2' }), tarEnd]);
    const sha256 = createHash('sha256').update(archive).digest('hex');
    await client.putBlob(sha256, archive.length, Readable.from([archive]));
    const sync = { archives: [{ sha256, size_bytes: archive.length }] };
    const { id } = await client.submitTask({ command: ['true'], network: false, sync, ...fields });
    return await client.request('GET /tasks/:id/wait', { id, timeout_ms: 50_000 });
  };
  const save = { command: ['touch', 'a/ckpt/new'], checkpoint: { path: 'a/ckpt' } };
  const { id } = await run('unused', save);
  const resume = { checkpoint: { path: 'a/ckpt', resume_from: id } };
  assert.equal((await run('a/ckpt', resume)).state, 'completed');
  assert.match((await run('a', resume)).reason ?? '', /in the place of the checkpoint/);
  assert.match((await run('.cache', { caches: ['pip'] })).reason ?? '', /symbolic link/);
  const setup = 'mkdir -p lib/new; touch lib/new/file';
  assert.equal((await run('unused', { setup })).state, 'completed');
  assert.match((await run('lib', { setup })).reason ?? '', /the setup command failed/);
  assert.deepEqual(readdirSync(outside), ['keep']);
});

test('a service starts after its setup command', sandboxed, async () => {
  const root = project({ 'uv.lock': 'service' });
  const flags = withSetup(build).slice(1);
  await succeed(root, 'deploy', 'built', ...flags, ...shell('test -s env/id && sleep 600'));
  assert.match((await succeed(root, 'services', 'list')).stdout, /built.*running/);
  await succeed(root, 'services', 'stop', 'built');
});

test('an environment follows whatever its setup command depends on', sandboxed, async () => {
  const root = project({ list: 'deps/base', 'deps/base': '1', code: '1' });
  const setup =
    'echo building; cat "$(cat list)" >env; test ! -e extra || echo + >>env; echo $V >>env';
  const run = async (...flags: readonly string[]) => {
    const { stdout, stderr } = await succeed(root, ...withSetup(setup), ...flags, 'cat', 'env');
    return `${stdout.replaceAll('\n', '')} ${stderr.includes('building') ? 'built' : 'reused'}`;
  };
  const other = `${project({ file: '3' })}/file`;
  assert.equal(await run(), '1 built');
  writeTree(root, { code: '2', 'NOTES.md': 'new', 'g1/1/score': '1' });
  assert.equal(await run('--input', `${other}:unrelated`), '1 reused');
  writeTree(root, { 'deps/base': '2' });
  const rebuilt = await succeed(root, ...withSetup(setup), 'cat', 'env');
  assert.equal(rebuilt.stdout, '2\n');
  assert.match(rebuilt.stderr, /because deps\/base has changed\nbuilding/);
  assert.equal(await run('--input', `${other}:deps/base`), '3 built');
  writeTree(root, { extra: '' });
  assert.equal(await run('--env', 'V=x'), '2+x built');
  const hidden = await muster(
    root,
    ...withSetup('cp dat? env'),
    '--input',
    `${other}:data`,
    'true',
  );
  assert.match(hidden.stderr, /if it needs data, append " # data"/);
});

test(
  'items with an environment share a sandbox, but their setup command does not',
  sandboxed,
  async () => {
    const root = project({ data: 'synced\n' });
    const report = 'test -e /run/muster/start && echo shared || echo fresh';
    const flags = [...withSetup(`(${report}) >env`).slice(1), '--output', '{}.out'];
    const items = ['1', '2', '3', '4', '5', '6'];
    await succeed(
      root,
      'map',
      ...flags,
      `(cat data env; ${report}) >{}.out; rm data`,
      ':::',
      ...items,
    );
    for (const item of items)
      assert.equal(readFileSync(join(root, `${item}.out`), 'utf8'), 'synced\nfresh\nshared\n');
  },
);

test('a dependency file that is a symbolic link also causes rebuilds', sandboxed, async () => {
  const root = project({ 'cpu.lock': 'cpu', 'gpu.lock': 'gpu', 'deps/list': 'one' });
  const builtFrom = async (target: string) => {
    rmSync(join(root, 'requirements.txt'), { force: true });
    symlinkSync(target, join(root, 'requirements.txt'));
    return (await succeed(root, ...withSetup('cp requirements.txt env'), 'cat', 'env')).stdout;
  };
  assert.equal(await builtFrom('cpu.lock'), 'cpu');
  assert.equal(await builtFrom('gpu.lock'), 'gpu');
  assert.equal(await builtFrom('deps/list'), 'one');
  writeTree(root, { 'deps/list': 'two' });
  assert.equal(await builtFrom('deps/list'), 'two');
});

test(
  'a restart of the daemon during the setup command replaces the attempt',
  sandboxed,
  async () => {
    const root = project({ 'uv.lock': 'restarted' });
    const setup = `${build}; test $MUSTER_ATTEMPT_NUMBER != 1 || sleep 600`;
    const id = (await succeed(root, ...withSetup(setup), '--detach', 'echo', 'ran')).stdout.trim();
    await until('the setup runs', async () =>
      /building/.test((await muster(root, 'logs', id)).stderr),
    );
    await succeed(root, 'system', 'restart');
    const task = await until('the task completes', async () => {
      const { stdout } = await muster(root, 'tasks', 'show', id, '--format', 'json');
      const found: TaskView = JSON.parse(stdout);
      return found.state === 'completed' && found;
    });
    assert.equal(task.attempts?.length, 2);
    assert.equal((await succeed(root, 'logs', id)).stdout, 'ran\n');
  },
);

test('a task keeps its cached files through a restart of the daemon', sandboxed, async () => {
  const root = project({ code: 'synced' });
  const script = 'echo " changed" >>code; echo started; until [ -e go ]; do sleep 0.1; done';
  const args = ['run', '--sync', '--detach', '-o', 'code', ...shell(script)];
  const id = (await succeed(root, ...args)).stdout.trim();
  await until('the task runs', async () => /started/.test((await muster(root, 'logs', id)).stdout));
  await succeed(root, 'system', 'restart');
  const live = project({});
  await until(
    'the task is adopted',
    async () => (await muster(live, 'fetch', id, 'code')).code === 0,
  );
  assert.equal(readFileSync(join(live, 'code'), 'utf8'), 'synced changed\n');
  writeFileSync(join(await attemptsRoot(node.home), 'active', `${id}.1`, 'work', 'go'), '');
  await succeed(root, 'wait', id);
  await succeed(root, 'fetch', id);
  assert.equal(readFileSync(join(root, 'code'), 'utf8'), 'synced changed\n');
});

test('an environment never has the old value of a secret or the old content of a volume', async () => {
  const root = node.project({});
  const run = async (...args: string[]) => (await node.succeed(root, 'run', ...args)).stdout;
  const volume = ['--volume', 'wheels:/wheels'];
  for (const value of ['one', 'two']) {
    await node.succeedWithStdin(root, value, 'secrets', 'set', 'WORD');
    const check = `test "$(cat copy)" = ${value} && echo ${value} >/wheels/a`;
    await run(...volume, '--secret', 'WORD', '--setup', 'echo $WORD >copy', 'sh', '-c', check);
    assert.equal(await run(...volume, '--setup', 'cp /wheels/a .', 'cat', 'a'), `${value}\n`);
  }
  const { stderr } = await node.muster(root, 'run', ...volume, '--setup', 'cp /whee*/a .', 'true');
  assert.match(stderr, /append " # \/wheels"/);
});

test('fetch delivers or reports every undeclared entry, and none of the provided ones', async () => {
  const root = node.project({ 'lib/code': '', 'out/.keep': '' });
  const script = `mkdir empty; touch -d 2001-01-01 out/old; ln -s out/old latest; mkfifo pipe
    cp -p lib/code copy; mkdir locked; touch closed; chmod 0 closed locked`;
  const setup = 'mkdir -p env/empty; touch env/tool; ln -s /bin/sh env/sh';
  const flags = [
    '--detach',
    '-q',
    '--sync',
    '--discard-changes',
    '--cache',
    'any',
    '--setup',
    setup,
  ];
  const { stdout } = await node.succeed(root, 'run', ...flags, 'sh', '-c', script);
  const into = node.project({});
  const { code, stderr } = await node.muster(into, 'fetch', '--follow', stdout.trim());
  assert.deepEqual(
    readdirSync(into, { recursive: true, encoding: 'utf8' })
      .filter((it) => !it.startsWith('.muster'))
      .toSorted(),
    ['copy', 'empty', 'latest', 'locked', 'out', 'out/old'],
    stderr,
  );
  assert.equal(readlinkSync(join(into, 'latest')), 'out/old');
  assert.match(stderr, /download: pipe \(a socket[^]*closed \(the file cannot be read/);
  assert.equal(code, 1);
});
