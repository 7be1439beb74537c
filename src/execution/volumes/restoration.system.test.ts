/** Tests backups and restores with real restic and rclone, on nodes whose system disk is too small. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { adminOf } from '../mounts/share-identity.ts';
import type { PathTarget, VolumeJob } from './model/jobs.ts';
import { backup, checkDirectRestore, newDisk, newNode, repository, shell } from './testing.ts';

/** Lists `PATH:CONTENT`. */
const contentOf = (directory: string) =>
  shell(
    "grep -r --exclude-dir='.muster-work-*' . | LC_ALL=C sort | paste -sd' '",
    directory,
  ).trim();

test('a peer stores only what has changed, and returns it to the disk of the data', async (t) => {
  const home = newNode(t, '4m');
  const nas = newNode(t);
  const disk = newDisk(t);
  const source = join(disk, 'shop');
  shell(
    `mkdir -p shop/photos shop/db shop/cache; cd shop; head -c 6M /dev/urandom >photos/a
    head -c 5M /dev/urandom >db/table; ln db/table db/link; touch cache/a db/é.tmp; chown -R 999:70 .; chmod 750 .`,
    disk,
  );
  const listing = () =>
    shell("find . -printf '%p %U:%G %m %n\\n' | sort; cksum db/table photos/a", source);
  const location = String(await nas.run({ action: 'prepare', repository }));
  const peer = { ...repository, kind: 'peer', location } as const;
  async function sentBy(job: VolumeJob): Promise<number> {
    const forward = new PassThrough();
    const back = new PassThrough();
    const serve = { action: 'serve', repository, is_writable: job.action === 'backup' } as const;
    const [sent] = await Promise.all([home.run(job, back, forward), nas.run(serve, forward, back)]);
    return sent.length;
  }
  const path = { source, project: 'shop', identity: adminOf(source) };
  const filter = { excluded: ['p/cache', 'p/**/?.tmp'], live: ['p/photos'] };
  const data = { id: 'c', names: [], paths: [{ name: 'p', ...path }], live: [], filter };
  async function backUp(parent = {}): Promise<number> {
    await home.run({ action: 'snapshot', ...data, must_be_idle: false, pause_ms_max: 60_000 });
    assert.equal(shell('cd .muster-work-c/stage/p; echo * */*', disk), 'db db/link db/table\n');
    const sent = await sentBy({ ...backup, at: Date.now(), repository: peer, data, ...parent });
    await home.run({ action: 'discard', id: 'c' });
    assert.equal(shell('ls -A', disk), 'shop\n');
    return sent;
  }
  const first = await backUp();
  const stored = join(nas.volumes.path, '.backups/shop');
  shell(`echo cut >index/${'a'.repeat(64)}; echo cut >data/aa/${'a'.repeat(64)}`, stored);
  // On tmpfs, this write changes no time, so restic would send the new content only if it read the file.
  const reverse = `python3 -c 'import mmap, os; m = mmap.mmap(os.open("photos/a", 2), 0); m[:] = m[::-1]'`;
  shell(reverse, source);
  assert.ok((await backUp({ parent: shell('ls snapshots', stored).trim() })) < first / 100);
  assert.equal(shell("find . -name 'aaaaaaaa*'", stored), '');

  shell(reverse, source);
  shell('rm -r cache db/é.tmp', source);
  const expected = listing();
  shell('rm -r shop', disk);
  const targets = [{ part: 'p', aside: 'old', is_file: false, ...path, identity: adminOf(disk) }];
  const restore = { action: 'restore', id: 'r', volumes: [], targets } as const;
  await home.run({ ...restore, phase: 'locate' });
  const parts = { into: 'r', parts: ['p'], filter: 'include', patterns: ['p'] } as const;
  await sentBy({ action: 'fetch', repository: peer, snapshot: 'latest', ...parts });
  for (const phase of ['check', 'prepare', 'apply'] as const) await home.run({ ...restore, phase });
  assert.equal(listing(), expected);
});

test('a full repository is pruned, and a missing pack fails its check', async (t) => {
  const { run, root, volumes } = newNode(t, '16m');
  const stored = join(volumes.path, '.backups/shop');
  const save = (text: string) =>
    run({ ...backup, at: Date.now(), repository }, new PassThrough().end(text));
  await run({ action: 'prepare', repository });
  await save('old');
  const snapshots = [shell('ls snapshots', stored).trim()];
  await save('new');
  shell('cat /dev/zero >ballast 2>&- || :', root);
  await run({ action: 'forget', repository, snapshots });
  assert.match(String(await run({ action: 'check', repository, subset: '1/12' })), /^\d+/);
  await assert.rejects(run({ action: 'serve', repository, is_writable: true }), /is full/);
  shell(`rm ${root}/ballast; echo unused >data/aa/${'a'.repeat(64)}`, stored);
  await run({ action: 'forget', repository, snapshots: [] });
  assert.equal(shell("find . -name 'aaaaaaaa*'", stored), '');
  shell('rm "$(ls -Sr data/*/* | head -1)"', stored);
  await assert.rejects(run({ action: 'check', repository }), { details: /contains errors/ });
});

test('a private directory in a mergerfs pool is saved and restored', async (t) => {
  const { run } = newNode(t);
  const disk = newDisk(t);
  shell('mkdir a pool; mergerfs -o allow_other,minfreespace=1M "$PWD/a" pool', disk);
  const source = join(disk, 'pool');
  shell('mkdir -m 700 db; echo then >db/table; chown -R 999:70 db', source);
  const path = { source, project: 'shop', identity: adminOf(source) };
  const data = { id: 'c', names: [], paths: [{ name: 'p', ...path }], live: ['p'] };
  await run({ action: 'prepare', repository });
  await run({ ...backup, at: Date.now(), repository, data });
  shell('echo now >db/table', source);
  const targets = [{ part: 'p', aside: 'old', is_file: false, ...path }];
  const restore = { action: 'restore', id: 'r', volumes: [], targets } as const;
  await run({ ...restore, phase: 'locate' });
  const parts = { into: 'r', parts: ['p'], filter: 'include', patterns: ['p'] } as const;
  await run({ action: 'fetch', repository, snapshot: 'latest', ...parts });
  for (const phase of ['check', 'prepare', 'apply'] as const) await run({ ...restore, phase });
  assert.equal(shell('cat db/table; stat -c %u:%g db/table', source), 'then\n999:70\n');
});

test('a backup includes a FUSE file system that is mounted inside its part', async (t) => {
  const { run } = newNode(t);
  const source = newDisk(t);
  const disk = newDisk(t);
  shell(`mkdir media ${disk}/a; bindfs ${disk}/a media; echo cat >media/photo`, source);
  const paths = [{ name: 'p', source, project: 'shop', identity: adminOf(source) }];
  await run({ action: 'prepare', repository });
  await run({
    ...backup,
    at: Date.now(),
    repository,
    data: { id: 'c', names: [], paths, live: ['p'] },
  });
  const files = await run({ action: 'list-files', repository, snapshot: 'latest', path: 'p' });
  assert.match(String(files), /media\/photo/);
});

test('a library that spans the disks of a pool is restored without room on the system disk', (t) =>
  checkDirectRestore(
    t,
    `for name in a b; do mkdir -p $name; mount -t tmpfs -o size=5m disk $name; mkdir $name/photos; done
    mergerfs -o allow_other,minfreespace=1M "$PWD/a:$PWD/b" shop`,
  ));

type Scope = Pick<PathTarget, 'subpaths' | 'kept' | 'in_place' | 'from'>;
const present = 'added:now db/table:now db/é.tmp:now logs/a[1].tmp:now';
const restored = 'db/table:then db/é.tmp:now logs/a[1].tmp:now lost/photo:then';
const kept = ['**/?.tmp', 'logs/a\\[[0-9]]*'];

async function setUp(
  t: TestContext,
  kind: 'volume' | 'directory' | 'mount point' | "grantee's share",
) {
  const { run, volumes } = newNode(t, '4m');
  const disk = newDisk(t);
  await volumes.open(['v'], 'a.1', undefined);
  await volumes.close(['v'], 'a.1');
  const source =
    kind === 'volume' ? volumes.filesOf('v') : join(disk, kind === 'directory' ? 'shop' : '');
  shell(
    `mkdir -p ${source}/db ${source}/logs; cd ${source}
    echo now | tee added db/table db/é.tmp 'logs/a[1].tmp'; chown -R 1234:1234 .`,
    '/',
  );
  const admin = adminOf(source);
  const rights =
    kind === "grantee's share"
      ? ({ identity: { ...admin, kind: 'writer' } } as const)
      : { identity: admin, project: 'shop' };
  /** Runs the phases after the commit twice, as after a lost response. Returns what was set aside. */
  async function restore(
    id: string,
    scope: Scope,
    meanwhile?: (apply: () => Promise<unknown>) => Promise<void>,
  ): Promise<string> {
    const target = { part: 'p', aside: `${id}-aside`, ...scope };
    const job = {
      action: 'restore',
      id,
      volumes: kind === 'volume' ? [{ ...target, name: 'v' }] : [],
      targets: kind === 'volume' ? [] : [{ ...target, ...rights, source, is_file: false }],
    } as const;
    const fetch = () =>
      shell(
        'mkdir -p fetched/p/db fetched/p/lost; cd fetched/p; echo then | tee db/table lost/photo',
        kind === 'volume' ? join(volumes.path, '.copies', id) : join(disk, `.muster-work-${id}`),
      );
    await run({ ...job, phase: 'locate' });
    if (!scope.in_place && !scope.from) fetch();
    for (const phase of ['check', 'prepare', 'clear'] as const) await run({ ...job, phase });
    if (scope.in_place) {
      assert.equal(shell(`find ${disk} ${volumes.path} -name table`, '/'), '');
      assert.equal(
        contentOf(source),
        restored.replace(/ ?\S+:then/g, '').trim(),
        'kept files have moved',
      );
      fetch();
    }
    await meanwhile?.(() => run({ ...job, phase: 'apply' }));
    for (const phase of ['apply', 'clear'] as const) await run({ ...job, phase });
    const asides = await run({ ...job, phase: 'apply' });
    await run({ action: 'discard', id });
    return String(asides).trim();
  }
  return { run, volumes, disk, source, restore };
}

for (const kind of ['volume', 'directory', 'mount point', "grantee's share"] as const)
  test(`a ${kind} keeps its excluded and unselected files through a restore and its undo`, async (t) => {
    const { run, volumes, disk, source, restore } = await setUp(t, kind);
    const from = await restore('all', { kept });
    assert.equal(contentOf(source), restored);
    assert.match(String(await run({ action: 'export', name: from })), /added/);
    const undone = await restore('undo', { kept, from });
    assert.equal(contentOf(source), present);
    assert.equal(shell('stat -c %u . logs', source), '1234\n1234\n');
    const one = await restore('one', { subpaths: ['lost/photo'] });
    assert.equal(contentOf(source), `${present} lost/photo:then`);
    for (const name of [from, undone, one].filter(Boolean)) await volumes.remove(name);
    assert.doesNotMatch(shell('ls -A', disk), /muster/);
  });

for (const kind of ['volume', 'directory', "grantee's share"] as const)
  test(`in a ${kind}, a restored database never meets the present log`, async (t) => {
    const { source, restore } = await setUp(t, kind);
    shell('echo now >db/table-wal; chown 1234:1234 db/table-wal', source);
    const before = contentOf(source);
    await assert.rejects(restore('alone', { subpaths: ['db/table'] }), /present \S+table-wal/);
    const subpaths = ['db/table', 'db/table-wal'];
    const from = await restore('both', { subpaths });
    assert.equal(contentOf(source), present.replace('table:now', 'table:then'));
    await restore('undo', { subpaths, from });
    assert.equal(contentOf(source), before);
  });

for (const kind of ['volume', 'mount point'] as const)
  test(`a ${kind} that is restored in place first loses all but its excluded files`, async (t) => {
    const { source, restore } = await setUp(t, kind);
    assert.equal(await restore('all', { kept, in_place: 'delete' }), '');
    assert.equal(contentOf(source), restored);
  });

test('a fetch that meets damage reports it and leaves no files, and a broken cache is replaced', async (t) => {
  const { run, volumes } = newNode(t);
  const source = newDisk(t);
  shell('head -c 3M /dev/urandom >a; head -c 3M /dev/urandom >b', source);
  const path = { name: 'p', source, project: 'shop', identity: adminOf(source) };
  const data = { id: 'c', names: [], paths: [path], live: ['p'] };
  const backUp = () => run({ ...backup, at: Date.now(), repository, data });
  await run({ action: 'prepare', repository });
  await backUp();
  const versions = () => shell("find . -name version -printf '%s'", volumes.path);
  shell('find . -name version -exec truncate -s0 {} +', volumes.path);
  assert.equal(versions(), '0');
  await backUp();
  assert.equal(versions(), '');

  shell(
    'printf damage | dd of=$(ls -S data/*/* | head -1) bs=1 seek=999 conv=notrunc status=none',
    join(volumes.path, '.backups/shop'),
  );
  const damaged = { reason: { code: 'repository_damaged' } };
  const parts = { parts: ['p'], filter: 'include', patterns: ['p'] } as const;
  await assert.rejects(
    run({ action: 'fetch', repository, snapshot: 'latest', into: 'r', ...parts }),
    damaged,
  );
  assert.equal(shell('find .copies/r -type f', volumes.path), '');
  await assert.rejects(run({ action: 'check', repository, subset: '1/1' }), damaged);
});

test('a survey recognises a SQLite file with a write-ahead log, and a tree without files', async (t) => {
  const disk = newDisk(t);
  shell(
    `mkdir -p bare/inner; python3 -c 'import sqlite3
for mode in "wal", "delete": sqlite3.connect(mode).executescript(f"pragma journal_mode={mode}; create table t(n)")'`,
    disk,
  );
  const measured = ['wal', 'delete', 'bare'];
  const rights = { project: 'shop', identity: adminOf(disk) };
  const paths = measured.map((name) => ({ name, source: join(disk, name), ...rights }));
  const scope = { names: [], paths, measured, omitted: [], may_be_missing: false };
  assert.partialDeepStrictEqual(
    JSON.parse(String(await newNode(t).run({ action: 'survey', ...scope }))),
    [{ is_wal_database: true }, { is_wal_database: false }, { has_files: false }],
  );
});

test('a survey reports the files whose other hard links would keep their space', async (t) => {
  const { run, source } = await setUp(t, 'directory');
  shell('head -c 1M /dev/urandom | tee a >b; ln a inside; ln b ../outside', source);
  const paths = [{ name: 'p', source, project: 'shop', identity: adminOf(source) }];
  const scope = { names: [], paths, measured: ['p'], omitted: [], may_be_missing: false };
  assert.match(String(await run({ action: 'survey', ...scope })), /"linked_bytes":1048576,/);
});

test('a link in place of a parent does not lead a restored file out of its part', async (t) => {
  const { source, disk, restore } = await setUp(t, 'directory');
  shell(`ln -s ${disk} lost`, source);
  await assert.rejects(restore('one', { subpaths: ['lost/photo'] }), /is not a directory/);
});

test('a directory that takes the name of a set-aside one is neither read nor deleted', async (t) => {
  const { run, volumes, disk, restore } = await setUp(t, 'directory');
  const name = await restore('all', {});
  shell(
    `mkdir -m 700 other other/files; mv .muster-work-${name} away; mv other .muster-work-${name}`,
    disk,
  );
  await assert.rejects(run({ action: 'export', name }), /another program has changed it/);
  await assert.rejects(volumes.remove(name), /another program has changed it/);
});

test("another user's directory fails a grantee's restore early, and a retry deletes no new file", async (t) => {
  const { source, restore } = await setUp(t, "grantee's share");
  shell('chown 5 logs', source);
  await assert.rejects(restore('early', {}), { details: /logs.*Permission denied/ });
  assert.equal(contentOf(source), present);
  shell('chown 1234 logs', source);
  await restore('late', {}, async (apply) => {
    shell('chown 5 logs', source);
    await assert.rejects(apply(), /cannot replace/);
    shell('chown 1234 logs; echo precious >new', source);
    await assert.rejects(apply(), { details: /has since written ..new/ });
    shell('rm new', source);
  });
  assert.equal(contentOf(source), 'db/table:then lost/photo:then');
});
