/** Driver conformance tests for the items of a job array, which share a sandbox. */

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { accountPathOf, canMountTrees } from '../../src/execution/mounts/work-overlay.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { serviceUids } from '../../src/lib/system/service-users.ts';
import { temporaryDirectory } from '../../src/platform/store/testing/sqlite-store.ts';
import { until } from '../support/until.ts';
import { recordOf } from './driver-exec.ts';
import { memoryEater } from './driver-limits.ts';
import {
  type DriverSubject,
  DriverWorld,
  makeWorld,
  needsLevel,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';

const item = { isolationLevel: 'sandbox', account: 'ada', series: 'g1' } as const;

/** Identifies the sandbox of an attempt by the first item that ran in it. */
async function sandboxOf({ directory }: { readonly directory: string }) {
  return (await recordOf(directory)).sharedSandbox?.groupName;
}

export function sharingTests(subject: DriverSubject): void {
  type Run = (script: string, extra?: Partial<Launch>) => ReturnType<DriverWorld['run']>;
  const sharing = (
    title: string,
    body: (run: Run, world: DriverWorld, t: TestContext) => Promise<void>,
  ) =>
    void test(`${subject.name}, shared sandbox: ${title}`, async (t) => {
      const world = await makeWorld(t, subject);
      if (!needsLevel(t, world, 'sandbox')) return;
      await body(
        (script, extra) => world.run(['sh', '-c', script], { ...item, ...extra }),
        world,
        t,
      );
    });

  sharing('each item has its own files, variables, output and status', async (run, world) => {
    const first = await run(
      'echo a >.a; mkdir -p d/e; echo t >/tmp/t; echo out; echo err >&2; exit 3',
      {
        env: { FIRST: '1' },
      },
    );
    const { key, directory } = await world.makeDirectory();
    await writeFile(join(directory, 'work', 'input'), 'given');
    const script = 'ls -A ~ /tmp; cat input; echo "$FIRST" >/dev/stdout; echo b >>input';
    const second = await world.launchIn(key, directory, ['sh', '-c', script], item);
    const { exitCode, isSandboxShared } = await second.exited;
    assert.deepEqual([first.exit.exitCode, first.stdout, first.stderr], [3, 'out\n', 'err\n']);
    assert.deepEqual([exitCode, isSandboxShared], [0, true]);
    assert.equal(await second.stdout(), '/tmp:\n\n/work:\ninput\ngiven\n');
    assert.deepEqual((await readdir(join(first.directory, 'work'))).toSorted(), ['.a', 'd']);
    assert.equal(await readFile(join(directory, 'work', 'input'), 'utf8'), 'givenb\n');
    assert.equal(await sandboxOf(second), await sandboxOf(first));
  });

  sharing('a script sees what it would see in a new sandbox', async (run, world) => {
    const script = `pwd; id; umask; ulimit -a; env | sort | grep -v MUSTER_ATTEMPT; ls /proc/$$/fd; cat
      stat -c '%a %u' . /tmp; grep -E '^(Sig(Blk|Ign)|Cap|NoNew|Seccomp)' /proc/self/status; echo $PPID`;
    const launch = { env: { PATH: '/usr/bin:/bin', TEXT: "it's\n$x" }, fileSizeBytes: 1 << 20 };
    const fresh = await world.run(['sh', '-c', script], { ...launch, isolationLevel: 'sandbox' });
    assert.equal(fresh.exit.isSandboxShared, undefined);
    for (const _ of ['first', 'later'])
      assert.equal((await run(script, launch)).stdout, fresh.stdout);
    for (const [program, status] of [
      ['missing', 127],
      ['/etc/passwd', 126],
    ] as const) {
      const { exit, stderr } = await world.run([program], item);
      assert.deepEqual([exit.exitCode, exit.neverRan, stderr], [status, true, ''], exit.reason);
    }
    assert.equal((await run('kill -SEGV $$')).exit.signal, 'SIGSEGV');
  });

  sharing('whatever an item leaves behind ends the sandbox, and its result stays', async (run) => {
    const seconds = uniqueSeconds();
    const leftovers = [
      `setsid sleep ${seconds} &`,
      ': >/dev/shm/.file;',
      ': >/dev/shm/hidden; chmod 300 /dev/shm;',
      `python3 -c 'import os; os.setxattr("/work", "user.note", b"x")';`,
      'ipcmk -Q >/dev/null;',
      'chmod 500 /tmp;',
      'seq 200 | xargs touch;',
      `python3 -c 'import socket as s; l = s.create_server(("", 5000)); c = s.create_connection(("127.0.0.1", 5000)); l.accept()[0].close()';`,
    ];
    for (const leftover of leftovers) {
      const dirty = await run(`${leftover} echo kept >result; exit 5`);
      assert.deepEqual([dirty.exit.exitCode, dirty.stderr], [5, ''], leftover);
      assert.equal(await readFile(join(dirty.directory, 'work', 'result'), 'utf8'), 'kept\n');
      assert.notEqual(await sandboxOf(await run('true')), await sandboxOf(dirty), leftover);
    }
    await untilNoneWith(seconds);
  });

  sharing('items share a mount until its source is replaced', async (run, _world, t) => {
    const parent = temporaryDirectory(t);
    await chmod(parent, 0o755);
    const source = join(parent, 'data');
    await mkdir(join(source, 'old'), { recursive: true });
    const list = () => run('ls /data; ! touch /data/x', { mounts: { '/data': source } });
    const first = await list();
    const second = await list();
    assert.deepEqual(
      [second.stdout, second.exit.exitCode, second.exit.isSandboxShared],
      ['old\n', 0, true],
    );
    assert.equal(await sandboxOf(second), await sandboxOf(first));
    await rename(source, `${source}.old`);
    await mkdir(join(source, 'new'), { recursive: true });
    assert.equal((await list()).stdout, 'new\n');
  });

  sharing('an item is killed when its lease expires', async (run) => {
    assert.ok((await run('true', { leased: true, leaseMs: 3000 })).exit.isSandboxShared);
    const { exit } = await run('sleep 600', { leased: true, leaseMs: 3000 });
    assert.deepEqual([exit.interrupted, exit.reason], [true, 'the lease of the attempt expired']);
  });

  sharing('an item can neither kill nor impersonate the item runner', async (run) => {
    const script = `kill -KILL 1; kill -STOP 1; kill -TERM 1; true >>/run/muster/start && echo script
      for fd in 0 1 4; do true >>/proc/1/fd/$fd && echo $fd; done; true </proc/1/mem && echo memory; exit 9`;
    const attack = await run(script);
    assert.deepEqual([attack.exit.exitCode, attack.stdout], [9, '']);
    assert.equal(await sandboxOf(await run('true')), await sandboxOf(attack));
  });

  sharing('other arrays, accounts and limits get other sandboxes', async (run) => {
    const others = [{}, { series: 'g2' }, { account: 'ben' }, { pids: 50 }, { leased: true }];
    const sandboxes = new Set<string | undefined>();
    for (const other of others) sandboxes.add(await sandboxOf(await run('true', other)));
    assert.equal(sandboxes.size, others.length);
    for (const own of [{ secrets: { RANDOM: 'x' } }, { env: { OLDPWD: '/' } }])
      assert.equal((await run('true', own)).exit.isSandboxShared, undefined, Object.keys(own)[0]);
  });

  sharing(
    'each item has the whole memory limit, and only its own OOM kills',
    async (run, world) => {
      const limits = { memoryBytes: 32 << 20 };
      await run('true', limits);
      const greedy = await run(memoryEater, limits);
      assert.notEqual(greedy.exit.exitCode, 0);
      if (world.capabilities?.limits !== 'rlimit')
        assert.match(greedy.exit.reason ?? '', /OOM killed/);
      const { exit } = await run('true', limits);
      assert.deepEqual(
        [exit.exitCode, exit.reason, exit.usage.oom_kills],
        [0, undefined, undefined],
      );
    },
  );

  sharing(
    'items share secrets until a value changes, and they are deleted with the sandbox',
    async (run) => {
      const secrets = { status: "it's", '/run/secrets/key': 'file' };
      const script = 'echo "$status"; cat /run/secrets/key';
      const first = await run(script, { secrets });
      const second = await run(script, { secrets });
      assert.equal(second.stdout, "it's\nfile");
      assert.ok(second.exit.isSandboxShared);
      assert.equal(await sandboxOf(second), await sandboxOf(first));
      const rotated = await run('echo "$status"; : >/dev/shm/end', { secrets: { status: 'new' } });
      assert.equal(rotated.stdout, 'new\n');
      for (const { directory } of [first, rotated]) {
        const { secretsDirectory = '/' } = (await recordOf(directory)).sharedSandbox ?? {};
        await until('the secrets are deleted', () => !existsSync(secretsDirectory));
      }
    },
  );

  sharing('an item sees only its own devices', async (run) => {
    const list = (device: string) => run('ls /dev/kmsg /dev/fuse', { devices: [device] });
    const first = await list('/dev/kmsg');
    const second = await list('/dev/kmsg');
    const other = await list('/dev/fuse');
    assert.deepEqual([second.stdout, other.stdout], ['/dev/kmsg\n', '/dev/fuse\n']);
    assert.ok(second.exit.isSandboxShared);
    assert.equal(await sandboxOf(second), await sandboxOf(first));
  });

  sharing(
    'items share outbound access, also after a connection or a replaced sandbox',
    async (run, world) => {
      if (!world.capabilities?.networkFeatures?.includes('outbound')) return;
      const connect = `python3 -c 'import socket as s; l = s.socket(); l.bind(("", 5000)); l.listen(); c = s.create_connection(("127.0.0.1", 5000)); l.accept()[0].close()'`;
      const sandboxes = [];
      for (const script of [connect, connect, ': >/dev/shm/end', connect]) {
        const ended = await run(`${script} && grep -c tap0 /proc/net/dev`, { network: 'outbound' });
        assert.equal(ended.stdout, '1\n', ended.stderr);
        sandboxes.push(await sandboxOf(ended));
      }
      assert.equal(new Set(sandboxes).size, 2);
    },
  );

  sharing(
    'each item gets unchanged cached trees, and keeps what it changed',
    async (run, world) => {
      if (process.getuid?.() !== 0 || !(await canMountTrees(world.root))) return;
      for (const name of ['a', 'b']) {
        const files = join(world.root, accountPathOf(item.account), 'trees', name, 'files');
        await mkdir(files, { recursive: true });
        await writeFile(join(files, 'data'), name);
        for (const path of [files, join(files, 'data')])
          await chown(path, serviceUids.files, serviceUids.files);
      }
      const script =
        'pwd -P; ls -A . /tmp; cat data; echo + >>data; touch new /tmp/t; grep -c "/work overlay" /proc/mounts';
      const sandboxes = new Set();
      for (const name of ['a', 'a', 'b']) {
        const ended = await run(script, { trees: [name] });
        assert.equal(ended.stdout, `/work\n.:\ndata\n\n/tmp:\n${name}1\n`, ended.stderr);
        assert.equal(await readFile(join(ended.directory, 'work', 'data'), 'utf8'), `${name}+\n`);
        assert.ok(ended.exit.isSandboxShared);
        sandboxes.add(await sandboxOf(ended));
      }
      assert.equal(sandboxes.size, 1);
    },
  );

  sharing('a later item can be entered, terminated and killed', async (run, world) => {
    for (const [signal, status] of [
      ['SIGTERM', 8],
      ['SIGKILL', null],
    ] as const) {
      await run('true');
      const script =
        "trap 'exit 8' TERM; echo ready >state; echo ready; while sleep 0.1; do :; done; sleep 600";
      const { key, exited, stdout } = await world.launch(['sh', '-c', script], item);
      await until('the item is ready', async () => (await stdout()) === 'ready\n');
      assert.equal(await world.driver.check(key, ['grep', 'ready', 'state'], 60_000), null);
      await world.driver.signal(key, signal);
      const { exitCode, interrupted } = await exited;
      assert.deepEqual([exitCode, interrupted], [status, false]);
    }
  });

  sharing(
    'the next daemon adopts running and ended items with their files',
    async (run, world, t) => {
      const ended = await run('echo 1 >one; echo 2 >two; exit 4');
      const running = await world.launch(
        ['sh', '-c', 'until [ -e go ]; do sleep 0.1; done; exit 6'],
        item,
      );
      await running.started;
      assert.equal(await sandboxOf(running), await sandboxOf(ended));
      await world.driver.stop();
      // Simulate a crash while the files of the ended item were being moved.
      await mkdir(join(ended.directory, 'work.moved'));
      await rename(
        join(ended.directory, 'work', 'one'),
        join(ended.directory, 'work.moved', 'one'),
      );
      const next = new DriverWorld(world.root, subject.create(world.root));
      t.after(() => next.end());
      await next.start();
      for (const { key, directory } of [ended, running])
        assert.equal(await next.driver.adopt(key, directory), 'running');
      assert.equal((await next.attempt(ended.key, ended.directory).exited).exitCode, 4);
      assert.deepEqual((await readdir(join(ended.directory, 'work'))).toSorted(), ['one', 'two']);
      await writeFile(join(running.directory, 'work', 'go'), '');
      assert.equal((await next.attempt(running.key, running.directory).exited).exitCode, 6);
    },
  );
}
