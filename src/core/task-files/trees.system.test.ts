/** Tests cached trees with the real driver and file process, both mounted and copied. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { ExecDriver } from '../../execution/exec-driver/exec-driver.ts';
import { withLaunchSteps } from '../../execution/launch-steps.ts';
import { accountPathOf } from '../../execution/mounts/work-overlay.ts';
import type { Driver, DriverExit } from '../../execution/ports.ts';
import { detachMount } from '../../lib/linux/mount-api.ts';
import { packTimes } from '../../lib/packed-times.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import { writeTree } from '../tasks/testing.ts';
import { FileAttemptDirectories } from './attempt-directories.ts';
import { workDirectoriesStep } from './launch-step.ts';
import { endedUser } from './testing/attempt-directories.ts';
import { ProcessWorkFiles } from './work-files.ts';

const account = 'ann';
const keyOf = (taskId: string) => ({ taskId, attempt: 1, account });

async function setUp(t: TestContext) {
  const scratch = fs.mkdtempSync(join(tmpdir(), 'muster-trees-'));
  fs.chmodSync(scratch, 0o711);
  const root = join(scratch, 'attempts');
  const system = createSystemClock();
  const ahead = { ms: 0 };
  const clock = { ...system, wallNow: () => system.wallNow() + ahead.ms };
  const log = {
    debug() {},
    info() {},
    warn() {},
    error: (message: string) => assert.fail(message),
  };
  const directories = new FileAttemptDirectories({ root, clock });
  const exec = new ExecDriver({ attemptsDirectory: root, clock: system, log });
  const driver = withLaunchSteps(exec, [workDirectoriesStep(directories)]);
  const files = new ProcessWorkFiles({ directories, clock: system });
  t.after(async () => {
    files.stop();
    await driver.stop();
    directories.stop();
    assert.ok(!fs.readFileSync('/proc/self/mountinfo', 'utf8').includes(scratch));
    fs.rmSync(scratch, { recursive: true, force: true });
  });
  await directories.start();
  let onExit = (_exit: DriverExit) => {};
  const { isolationLevels } = await driver.start({
    started() {},
    exited: (_, exit) => onExit(exit),
  });

  const counts = { fetches: 0 };
  const blobOf = (content: Buffer) => {
    const sha256 = createHash('sha256').update(content).digest('hex');
    fs.writeFileSync(join(scratch, sha256), content);
    const fetch = async () => {
      counts.fetches += 1;
      return join(scratch, sha256);
    };
    return { sha256, fetch };
  };
  const source = join(scratch, 'source');
  writeTree(source, {
    'lib/deep/a': 'a',
    'old/b': 'b',
    log: '1',
    gone: '',
    tool: '',
    kept: 'kept',
  });
  const archive = blobOf(execFileSync('tar', ['c', '.'], { cwd: source }));
  const large = { ...blobOf(randomBytes(8 << 20)), path: 'lib/large', mode: 0o644 };
  const trees = async (taskId: string) => [
    await files.inputTree(endedUser(keyOf(taskId)), large),
    await files.syncTree(endedUser(keyOf(taskId)), [archive]),
  ];

  /** Runs a script on the trees, and checks that it succeeds. */
  async function run(taskId: string, isMounted: boolean, script: string): Promise<void> {
    const key = keyOf(taskId);
    const sync = { archives: [{ sha256: archive.sha256, size_bytes: 1 }] };
    const spec = { command: ['sh', '-ec', script], outputs: ['*'], sync };
    const directory = await directories.create({ ...key, spec, leaseMs: 1 });
    const names = await trees(taskId);
    if (!isMounted) await files.copyTrees(key, names);
    const exited = new Promise<DriverExit>((resolve) => (onExit = resolve));
    await driver.launch({
      key,
      directory,
      account,
      command: spec.command,
      env: {},
      stdin: false,
      leased: false,
      network: 'none',
      outputBytes: 4096,
      ...(isMounted && { trees: names }),
      isolationLevel: isolationLevels.includes('sandbox') ? 'sandbox' : 'none',
    });
    const { exitCode, reason } = await exited;
    const { tail_base64: stderr } = await directories.tail(directory, 'stderr');
    assert.equal(exitCode, 0, `${reason} ${atob(stderr)}`);
  }
  const contentOf = async (taskId: string, globs: readonly string[]) => {
    const lines = [];
    for (const file of await files.collect(keyOf(taskId), globs)) {
      const content = await text(files.stream(keyOf(taskId), [file], false).body);
      lines.push(`${file.path} ${file.mode.toString(8)} ${content.length < 9 ? content : 'large'}`);
    }
    return lines;
  };
  const cached = () => fs.readdirSync(join(root, accountPathOf(account), 'trees')).length;
  const canMount = await files.canMountTrees(keyOf('any'));
  return {
    root,
    blobOf,
    archive,
    ahead,
    directories,
    files,
    counts,
    canMount,
    run,
    contentOf,
    cached,
  };
}

const change = `umask 022; test -O log; test -O lib/deep; test "$(cat log)" = 1; printf 2 >>log
  perl -e 'rename "lib", "moved" or die $!'; rm gone; rm -r old; mkdir old; test ! -g old
  chmod 700 tool; ln moved/deep/a linked; printf b >>linked`;
const changed = [
  'kept 644 kept',
  'linked 644 ab',
  'log 644 12',
  'moved/deep/a 644 ab',
  'moved/large 644 large',
  'tool 700 ',
];

for (const isMounted of [true, false]) {
  const kind = isMounted ? 'mounted' : 'copied';
  test(`a task can change ${kind} trees in every way, without affecting the next`, async (t) => {
    const { directories, files, counts, canMount, run, contentOf } = await setUp(t);
    if (isMounted && !canMount) return t.skip('needs root and ID-mapped overlays');
    const calls = (['lendWork', 'startFileProcess'] as const).map((name) =>
      t.mock.method(directories, name),
    );
    for (const taskId of ['first', 'second']) {
      await run(taskId, isMounted, change);
      assert.deepEqual(await contentOf(taskId, ['*']), changed);
    }
    assert.deepEqual(
      calls.map(({ mock }) => mock.callCount()),
      [0, 0],
      'privileged calls and process starts',
    );
    assert.equal(counts.fetches, 2, 'a cached tree needs no blob');
    const directory = (await directories.locate(keyOf('first'))) ?? '';
    const snapshot = await files.openSnapshot(directory, { pattern: 'kept', isCheckpoint: true });
    assert.equal(await text(files.readSnapshot(snapshot.id, 0).body), 'kept');
    await directories.retire(keyOf('first'), { output: false, work: true });
    const { files: fetched } = await files.retainedFiles(keyOf('first'), '[kl]*', true);
    assert.deepEqual(
      fetched.map(({ path }) => path),
      ['linked', 'log'],
    );
  });
}

test('a warm start with overlays writes less than 1 MB', async (t) => {
  const { root, canMount, run } = await setUp(t);
  if (!canMount) return t.skip('needs root and ID-mapped overlays');
  const usedBytes = () => {
    const paths = fs.readdirSync(root, { recursive: true, encoding: 'utf8' });
    // Skip the views, which show the trees again.
    const stored = paths.filter((path) => !/^accounts\/\w+\/work\//.test(path));
    return stored.reduce((sum, path) => sum + 512 * fs.lstatSync(join(root, path)).blocks, 0);
  };
  await run('cold', true, 'true');
  const before = usedBytes();
  await run('warm', true, 'test -s lib/large');
  assert.ok(usedBytes() - before < 1e6);
});

test('retained files keep their trees, and are readable after the mounts are lost', async (t) => {
  const { root, ahead, directories, files, canMount, run, contentOf, cached } = await setUp(t);
  if (!canMount) return t.skip('needs root and ID-mapped overlays');
  await run('a', true, change);
  await directories.retire(keyOf('a'), { output: false, work: true });
  assert.deepEqual(await contentOf('a', ['*']), changed);
  detachMount(join(root, accountPathOf(account), 'work', 'a.1'));
  ahead.ms = 3_600_000;
  await files.evictTrees('all');
  assert.deepEqual(await contentOf('a', ['*']), changed);
  await directories.delete(keyOf('a'));
  await files.evictTrees('all');
  assert.equal(cached(), 0);
});

/** Entries are `directory/`, `file=content` or `link>target`. All entries of an archive have its time. */
async function syncedTrees(t: TestContext) {
  const { root, blobOf, files, directories, counts } = await setUp(t);
  const trees = join(root, accountPathOf(account), 'trees');
  const entryOf = (line: string) => {
    const [name = '', value = ''] = line.split(/[=>]/);
    const header = { name: Buffer.from(name), mode: 0o644, sizeBytes: 0 };
    if (line.endsWith('/')) return [tarHeader({ ...header, type: '5' })];
    if (line.includes('>')) return [tarHeader({ ...header, type: '2', link: Buffer.from(value) })];
    const content = Buffer.alloc(paddedBytes(value.length));
    return [tarHeader({ ...header, sizeBytes: content.write(value) }), content];
  };
  const specOf = (parts: readonly (readonly [number, string])[]) => ({
    archives: parts.map(([, line]) =>
      blobOf(Buffer.concat([...line.split(' ').flatMap(entryOf), tarEnd])),
    ),
    times: blobOf(packTimes(parts.map(([time, line]) => line.split(' ').map(() => time)))),
  });
  /** Returns a description of the tree, and the number of archives that were extracted. */
  async function build(parts: readonly (readonly [number, string])[], taskId = 'a') {
    const { archives, times } = specOf(parts);
    counts.fetches = 0;
    const name = await files.syncTree(endedUser(keyOf(taskId)), archives, times);
    const script = `find . -mindepth 1 -printf '%p %y %n %l %T@\\n' | sort; grep -r '' . | sort; ls ..`;
    const cwd = join(trees, name, 'files');
    const listing = execFileSync('sh', ['-c', script], { cwd }).toString();
    return { name, listing, extracted: counts.fetches - 1 };
  }
  return { trees, directories, build };
}

const unchangedParts = [
  [1000, 'a/ a/1=one'],
  [2000, 'b/ b/1=one b/empty/'],
  [3000, 'c/ c/1=one'],
] as const;

test('an unused tree is changed in place, with the same result as an extraction', async (t) => {
  const { trees, build } = await syncedTrees(t);
  const versions = [
    [
      [4000, 'c/2=two c/d/ c/d/1=deep link>a'],
      [5000, 'c/d/2=deep e=file'],
    ],
    [
      [4000, 'c/2=new c/d/ link/ link/1=one'],
      [5000, 'c/d/2=deep e=file'],
    ],
    [
      [6000, 'c/d=file e/'],
      [7000, 'e/1=one'],
    ],
    [
      [8000, 'c/d=file e/'],
      [7000, 'e/1=one'],
    ],
  ] as const;
  const counts = [];
  for (const version of versions) {
    const patched = await build([...unchangedParts, ...version]);
    assert.deepEqual(fs.readdirSync(trees), [patched.name]);
    counts.push(patched.extracted);
    fs.rmSync(join(trees, patched.name), { recursive: true });
    const fresh = await build([...unchangedParts, ...version]);
    assert.equal(fresh.extracted, 5);
    assert.equal(patched.listing, fresh.listing);
    fs.writeFileSync(join(trees, fresh.name, 'valid-env'), '');
  }
  assert.deepEqual(counts, [5, 1, 2, 1]);
});

test('a tree stays as it is if an attempt needs it, or if its archives overlap', async (t) => {
  const { trees, directories, build } = await syncedTrees(t);
  const first = [...unchangedParts, [4000, 'd=first']] as const;
  const { name } = await build(first, 'kept');
  await directories.create({ ...keyOf('kept'), spec: { command: ['true'] }, leaseMs: 1 });
  await directories.retire(keyOf('kept'), { output: false, work: true });
  assert.equal((await build([...unchangedParts, [4000, 'd=second']])).extracted, 4);
  assert.equal(fs.readFileSync(join(trees, name, 'files/d'), 'utf8'), 'first');

  // The first archive with a path provides it.
  const overlapping = await build([[500, 'a/ a/1=earlier'], ...unchangedParts]);
  assert.match(overlapping.listing, /a\/1:earlier/);
  assert.match((await build([...unchangedParts, [4000, 'd=third']])).listing, /a\/1:one/);
});

test('a tree is not completed if a part of it was deleted while it was being built', async (t) => {
  const { root, files, archive } = await setUp(t);
  const trees = join(root, accountPathOf(account), 'trees');
  const extracted = () =>
    fs.readdirSync(trees).find((name) => fs.existsSync(join(trees, name, 'files/log')));
  const fetch = async () => {
    fs.rmSync(join(trees, await until('the first archive is extracted', extracted)), {
      recursive: true,
    });
    return await archive.fetch();
  };
  await assert.rejects(files.syncTree(endedUser(keyOf('a')), [archive, { ...archive, fetch }]));
  assert.deepEqual(fs.readdirSync(trees), []);
});

test('an attempt that has exited is adopted with its working directory in place', async (t) => {
  const { directories, canMount, run, contentOf } = await setUp(t);
  await run('a', canMount, change);
  const directory = (await directories.locate(keyOf('a'))) ?? '';
  const adopt = async () => (directories.accounts.isLent(directory) ? 'unknown' : 'running');
  // No other method of the driver is called.
  const driver = withLaunchSteps({ adopt } as unknown as Driver, [
    workDirectoriesStep(directories),
  ]);
  assert.equal(await driver.adopt(keyOf('a'), directory), 'running');
  assert.deepEqual(await contentOf('a', ['*']), changed);
});

test('many small inputs are placed in batches', async (t) => {
  const { root, directories, files } = await setUp(t);
  const blob = join(root, 'blob');
  fs.writeFileSync(blob, 'x');
  const inputs = Array.from({ length: 100 }, (_, at) => {
    return { sha256: '', fetch: async () => blob, path: `d/${at}`, mode: 0o644 };
  });
  // Together, the attempts send more descriptors than a socket holds.
  const place = async (_: unknown, at: number) => {
    const key = keyOf(`t${at}`);
    await directories.create({ ...key, spec: { command: ['x'] }, leaseMs: 1 });
    await files.placeInputs(key, inputs);
    assert.equal((await files.collect(key, ['d'])).length, inputs.length);
  };
  await Promise.all(Array.from({ length: 16 }, place));
});
