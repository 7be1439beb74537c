/** Tests consistent copies with real rsync, busy writers and both kinds of freezer. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { newGroupName } from '../../lib/linux/cgroup-freezer.ts';
import { locateCgroup } from '../../lib/linux/cgroups.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { readProcessStat } from '../../lib/system/process-table.ts';
import { adminOf } from '../mounts/share-identity.ts';
import { keepFrozen, thawListed, whileFrozen } from './freezer.ts';
import { newNode, shell } from './testing.ts';

const clock = createSystemClock();
const names = ['a', 'b'];
const data = { id: 'c', names, paths: [], live: [] };
const snapshot = {
  action: 'snapshot',
  ...data,
  must_be_idle: false,
  pause_ms_max: 60_000,
} as const;
const activation = {
  action: 'activate',
  id: 'c',
  phase: 'apply',
  targets: [],
  volumes: names.map((name) => ({ part: name, name, aside: `${name}-aside` })),
} as const;
const unified = locateCgroup(fs.readFileSync('/proc/self/mounts', 'utf8'), '', '')?.mountPoint;

async function setUp(t: TestContext) {
  const from = newNode(t);
  const to = newNode(t);
  await from.volumes.open(names, 'w.1', undefined);
  from.volumes.adopt(names, 'w.1', [from.volumes.filesOf('a')]);
  const times: number[] = [];
  const transfer = async (isLast: boolean) => {
    const forward = new PassThrough();
    const back = new PassThrough();
    await Promise.all([
      to.run({ action: 'receive', id: 'c', is_last: isLast, versions: [] }, forward, back),
      from.run(
        { action: 'send', ...data, ...(!isLast && { changed_since: times.at(-2) ?? 0 }) },
        back,
        forward,
      ),
    ]);
  };
  /** Returns the directory of the new generation. */
  const round = async () => {
    await from.run(snapshot);
    const at = Date.now();
    for (const isLast of [false, true]) await transfer(isLast);
    times.push(at);
    return join(to.copy, String(times.length));
  };
  return { from, to, round, transfer, files: from.volumes.filesOf('a') };
}

/** Starts a Python program, and waits for its first output. */
async function startWriter(t: TestContext, program: string, cwd: string, group?: string) {
  const child = spawn('python3', ['-uc', program], { cwd });
  t.after(async () => {
    child.kill('SIGKILL');
    await once(child, 'exit');
    if (group) fs.rmdirSync(group);
  });
  await once(child.stdout, 'data');
  if (group) shell(`mkdir ${group}; echo ${child.pid} >${group}/cgroup.procs`, '/');
  return child.pid ?? 0;
}

/** Stores a counter in a database, through a mapping, and in another volume. */
const counterProgram = `
import itertools, mmap, os, sqlite3
db = sqlite3.connect('db')
db.executescript('pragma journal_mode=wal; pragma wal_autocheckpoint=20; create table t(id integer primary key, n, pad)')
db.executemany('insert into t values (?, 0, randomblob(900))', ((i,) for i in range(3000)))
open('mapped', 'w').write(' ' * 9)
mapped, plain = mmap.mmap(os.open('mapped', os.O_RDWR), 0), os.open('../../b/files/plain', os.O_RDWR | os.O_CREAT)
for n in itertools.count(1):
    db.execute('update t set n = n + 1 where id = ?', (n * 37 % 3000,)); db.commit()
    mapped[:] = b'%9d' % n; os.pwrite(plain, b'%9d' % n, 0)
    if n == 1: print()`;

test('each copy shows a database, a mapped file and a second volume at one instant', async (t) => {
  const { from, to, round, files } = await setUp(t);
  const pid = await startWriter(t, counterProgram, files);
  await assert.rejects(round(), /rsync failed/, 'a copy of a writer that is not frozen must fail');
  from.pids.push(pid);
  const query = `import sqlite3; print(*sqlite3.connect('a/db').execute('select (select * from pragma_integrity_check), sum(n) from t').fetchone())`;
  for (let count = 0; count < 6; count++) {
    const script = `rm -rf check; cp -a ${await round()} check; cd check; python3 -c "${query}"; cat a/mapped b/plain`;
    const [integrity, ...counters] = shell(script, to.root).split(/\s+/);
    assert.equal(integrity, 'ok');
    assert.ok(
      Math.max(...counters.map(Number)) - Math.min(...counters.map(Number)) <= 1,
      counters.join(),
    );
  }
});

test('a copy keeps metadata, follows hidden changes, and reuses unchanged files', async (t) => {
  const { to, round, files } = await setUp(t);
  const listing = (directory: string) =>
    shell(
      `find . -printf '%p %y %U:%G %m %n %l\\n' | sort; find . -type f -printf '%p %T@ ' -exec cksum {} \\; | sort; getfattr -dm- tool db`,
      directory,
    );
  shell(
    `mkdir -m 700 db kind; touch kind/x; echo 1 >db/secret; chmod 0 db/secret; chown -R 999:70 db; echo x >tool; chmod 4755 tool
    setfattr -n user.a -v b tool; setfacl -m u:7:r db; ln -s /etc/shadow link; mkfifo pipe; truncate -s 30M sparse
    setfattr -n security.capability -v 0sAQAAAgAgAAAAAAAAAAAAAAAAAAA= tool
    echo 1 >one; ln one two; ln one three; seq 9000 >zeroed; echo 1 >'#odd name'; chown 5:6 .; chmod 750 .`,
    files,
  );
  const first = await round();
  assert.equal(listing(join(first, 'a')), listing(files));
  await round();
  const { ino, blocks } = fs.statSync(join(to.copy, 'incoming/a/sparse'));
  assert.ok(blocks < 100, `a sparse file has ${blocks} blocks`);
  shell(
    `for file in db/secret '#odd name'; do touch -r "$file" time; echo 2 >"$file"; touch -r time "$file"; done
    rm -r time two kind link; echo 2 >two; touch kind; mkdir link; touch link/x; head -c 50000 /dev/zero >zeroed`,
    files,
  );
  assert.equal(fs.statSync(join(await round(), 'a/sparse')).ino, ino);
  for (let count = 0; count < 2; count++) await to.run(activation);
  assert.equal(listing(to.volumes.filesOf('a')), listing(files));
  assert.equal(fs.statSync(join(to.volumes.path, 'a')).mode & 0o777, 0o700);
});

test('the older generation is updated in place, while the newer one stays intact', async (t) => {
  const { from, to, round, transfer, files } = await setUp(t);
  shell('seq 9000 >db', files);
  const { ino } = fs.statSync(join(await round(), 'a/db'));
  await round();
  shell('echo changed >>db', files);
  await from.run(snapshot);
  await transfer(false);
  assert.equal(shell('tail -qn1 incoming/a/db 2/a/db', to.copy), 'changed\n9000\n');
  assert.equal(fs.statSync(join(await round(), 'a/db')).ino, ino);
});

test('files that replace those of a share get its owner and no privileges, and the old ones are kept', async (t) => {
  const { to, round, files } = await setUp(t);
  shell('touch tool; chmod 4755 tool', files);
  await round();
  shell('mkdir share; touch share/old; chown -R 7:7 share', to.root);
  const share = join(to.root, 'share');
  const job = {
    ...activation,
    volumes: [],
    targets: [
      { part: 'a', source: share, identity: adminOf(share), aside: 'kept', is_file: false },
    ],
  };
  await to.run({ ...job, phase: 'prepare' });
  assert.deepEqual(fs.readdirSync(share), ['old']);
  for (let count = 0; count < 2; count++) await to.run(job);
  assert.equal(shell('stat -c "%n %u %a" *', share), 'tool 7 755\n');
  assert.deepEqual(fs.readdirSync(to.volumes.filesOf('kept')), ['old']);
});

test('the files of a container keep their owners in a share, but get no privileges', async (t) => {
  const { to, round, files } = await setUp(t);
  shell('touch tool; chown -R 999:999 .; chmod 6755 tool; chmod 700 .', files);
  await round();
  shell('install -do 7 share; install -do 999 -m 700 share/db; touch share/db/old', to.root);
  const share = join(to.root, 'share');
  const source = join(to.root, 'share/db');
  const target = {
    part: 'a',
    source,
    identity: adminOf(share),
    aside: 'kept',
    is_file: false,
    keeps_owners: true,
  };
  await to.run({ ...activation, volumes: [], targets: [target] });
  assert.equal(shell('stat -c "%n %u:%g %a" . *', source), '. 999:999 700\ntool 999:999 755\n');
});

test('a return changes only the writable mounts inside a read-only path', async (t) => {
  const { to, round, files } = await setUp(t);
  shell('mkdir data; touch data/new hook', files);
  await round();
  shell('mkdir -p home/data; touch home/edited home/data/old', to.root);
  const source = join(to.root, 'home');
  const target = { part: 'a', source, identity: adminOf(source), aside: 'kept', is_file: false };
  await to.run({
    ...activation,
    volumes: [],
    targets: [{ ...target, project: 'p', subpaths: ['data'] }],
  });
  assert.equal(shell('find . -type f | sort', source), './data/new\n./edited\n');
});

test('a workload that is paused during a snapshot stays frozen', {
  skip: unified === undefined && 'needs cgroup v2',
}, async (t) => {
  const name = newGroupName('w.1');
  const group = join(unified ?? '', name);
  const pid = await startWriter(t, 'import time; print(); time.sleep(999)', '/', group);
  const limits = { listFile: join(newNode(t).root, 'frozen'), limitMs: 60_000, clock };
  await whileFrozen([{ name, pids: [pid] }], limits, async () => keepFrozen(group));
  assert.equal(shell('cat cgroup.freeze', group), '1\n');
});

test('a partial transfer, a full disk and a missing source leave the last copy as it is', async (t) => {
  const { from, to, round, transfer, files } = await setUp(t);
  shell('echo 1 >file', files);
  await round();
  shell('echo 22 >file', files);
  await from.run(snapshot);
  await transfer(false);
  shell('fallocate -l 70M full', to.root);
  await assert.rejects(round(), /no disk space/);
  fs.rmSync(files, { recursive: true });
  await assert.rejects(round(), /the volume a is missing/);
  await to.run(activation);
  assert.equal(shell('cat file', to.volumes.filesOf('a')), '1\n');
});

test('a hostile sender can neither write outside its copy nor make a volume of a link', async (t) => {
  const { from, to, transfer } = await setUp(t);
  await from.run(snapshot);
  const stage = join(from.copy, 'stage');
  shell('mknod b/disk b 8 0', stage);
  for (const isLast of [false, true]) await transfer(isLast);
  // Only a modified sender can send a link in place of a part.
  shell(`rmdir 1/a; ln -s ${to.root} 1/a`, to.copy);
  assert.deepEqual(fs.readdirSync(join(to.copy, '1', 'b')), []);
  for (const phase of ['check', 'apply'] as const)
    await assert.rejects(to.run({ ...activation, phase }), /missing/);
  // A sender that has taken over rsync can leave a link in place of the destination.
  fs.symlinkSync(to.root, join(to.copy, 'incoming'));
  shell('touch a/escaped', stage);
  await transfer(true).catch(() => undefined);
  assert.deepEqual(fs.readdirSync(to.root), ['volumes']);
  assert.equal(fs.statSync(join(to.copy, '..')).mode & 0o777, 0o700);
});

for (const kind of ['signal', 'cgroup']) {
  const skip = kind === 'cgroup' && unified === undefined && 'needs cgroup v2';
  test(`a workload frozen by ${kind} thaws at the limit, and if the daemon hangs or dies`, {
    skip,
  }, async (t) => {
    const name = newGroupName('w.1');
    const group = kind === 'cgroup' ? join(unified ?? '', name) : undefined;
    const pid = await startWriter(t, 'import time; print(); time.sleep(999)', '/', group);
    const writers = [{ name, pids: [pid] }];
    const listFile = join(newNode(t).root, 'frozen');
    const isFrozen = () =>
      group
        ? shell('cat cgroup.events', group).includes('frozen 1')
        : readProcessStat(pid)?.isStopped;
    const slow = async (expired: AbortSignal) =>
      void (expired.aborted || (await once(expired, 'abort')));
    await assert.rejects(
      whileFrozen(writers, { listFile, limitMs: 300, clock }, slow),
      /a pause of over/,
    );
    await until('the workload runs', async () => !isFrozen());

    for (const failure of ['dies', 'dies with its guard', 'hangs']) {
      const limits = JSON.stringify({ listFile, limitMs: failure === 'hangs' ? 4000 : 600_000 });
      const script = `import { whileFrozen } from './freezer.ts';
        import { createSystemClock } from '../../lib/system/clock.ts';
        await whileFrozen(${JSON.stringify(writers)}, { ...${limits}, clock: createSystemClock() },
          () => new Promise(() => console.log()));`;
      const daemon = spawn(process.execPath, ['-e', script], { cwd: import.meta.dirname });
      t.after(() => void daemon.kill('SIGKILL'));
      await once(daemon.stdout, 'data');
      daemon.kill('SIGSTOP');
      assert.ok(isFrozen());
      if (failure === 'dies with its guard') shell(`kill -9 $(pgrep -P ${daemon.pid})`, '/');
      if (failure !== 'hangs') daemon.kill('SIGKILL');
      if (failure === 'dies with its guard') await thawListed(listFile);
      await until(`the workload runs after the daemon ${failure}`, async () => !isFrozen());
      daemon.kill('SIGKILL');
      await until('the guard has ended', async () => !fs.existsSync(listFile));
    }
  });
}
