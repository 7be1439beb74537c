/** End-to-end tests of `--isolation microvm`, with real guests under QEMU. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { NodeView } from '../../../src/core/nodes/api/nodes.ts';
import { openScreen } from '../../conformance/screen.ts';
import { missingPackages, testKernel } from '../../setup/system-packages.js';
import { makeImage } from '../../support/images.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { serveOnSlirpRange } from '../support/slirp-range.ts';
import { useTestBed } from '../support/test-bed.ts';

const missing = missingPackages(['busybox', 'linux-image-amd64', 'qemu-system-x86']);
const skip = missing.length > 0 && `not installed: ${missing.join(', ')}`;
const env = {
  MUSTER_WORKER_ISOLATION_MAX: 'microvm',
  MUSTER_WORKER_MICROVM_KERNEL: testKernel() ?? '',
};

describe('microVMs', { skip }, () => {
  let node: MusterNode;
  let directory: string;
  let vm: readonly string[];
  /** A guest that hangs. It starts first, because a hang takes a minute to detect. */
  let hanging: string;
  /** The replica of the service `web`. */
  let replica: string;
  const cleanups: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleanups.map((clean) => clean())));

  useTestBed(async (bed) => {
    [node] = await bed.cluster(['host'], { env });
    directory = await bed.sharedDirectory('files');
    const image = await makeImage(
      { after: (clean) => void cleanups.push(clean) },
      {
        files: { 'www/index.html': 'from the guest', 'data/seed': 'seeded\n', private: 'x' },
        links: { linked: '/data' },
        attributes: { private: [33, 34, 0o4710] },
      },
    );
    vm = ['--isolation', 'microvm', '--image', image];
    const small = [...vm, '--cpus', '0.5', '--memory', '64m'];
    hanging = await node.submit(small, 'busybox', 'halt', '-f');
  });

  const run = (flags: readonly string[], script: string, stdin: string | Buffer = '') =>
    node.muster(['run', ...vm, ...flags, '--', 'sh', '-c', script], { cwd: directory, stdin });
  const terminal = (t: Parameters<typeof openScreen>[0], ...args: readonly string[]) =>
    openScreen(t, {
      argv: [...musterCommand, ...args],
      env: { PATH: process.env['PATH'] ?? '', MUSTER_HOME: node.home, TERM: 'xterm' },
      directory,
    });

  test('a guest saves its checkpoint while it runs, and resumes from it', async () => {
    const flags = [...vm, '--checkpoint', 'ckpt', '--checkpoint-interval', '1s'];
    const script = 'cat ckpt/step 2>/dev/null && exit; echo 7 >ckpt/step; sleep 600';
    const id = await node.submit(flags, 'sh', '-c', script);
    await node.untilTask(id, 'has saved', ({ checkpoint }) => checkpoint?.files === 1);
    await node.expect('cancel', id);
    await node.muster(['wait', id]);
    const resumed = await run(['--checkpoint', 'ckpt', '--resume', id], script);
    assert.equal(resumed.stdout, '7\n', resumed.stderr);
  });

  test('settings that a microVM cannot honour are rejected', async () => {
    const cases = [
      [['--isolation', 'microvm'], /a microVM needs an image/],
      [[...vm, '--gpus', '1'], /a microVM cannot use a GPU/],
      [[...vm, '--host-network'], /a microVM cannot use the host network/],
      [[...vm, '--read-only'], /container\/read_only[^]*cannot apply this setting/],
    ] as const;
    for (const [flags, expected] of cases)
      assert.match((await node.muster(['run', ...flags, '--', 'true'])).stderr, expected);
  });

  test('a task has its own kernel, and its files, streams, secrets and exit code', async () => {
    // The task would wait too, but three boots in a row can exceed one timeout on a busy machine.
    await until('the test boot has ended', async () => {
      const [view] = await node.json<NodeView[]>('nodes', 'list');
      return view?.microvm !== 'testing';
    });
    writeFileSync(join(directory, 'in.txt'), 'input\n');
    await node.muster(['secrets', 'set', 'TOKEN'], { stdin: "it's secret" });
    const stdin = randomBytes(300_000);
    const flags = [
      ...['--input', 'in.txt', '-o', 'out.txt', '--volume', 'data:/linked', '-e', 'a.b=c d'],
      ...['--secret', 'TOKEN', '--workdir', '/www'],
    ];
    const script = `uname -r; id -u; stat -c '%u %g %a' /private; cat /data/seed; echo "$TOKEN"
      grep -ao 'a.b=c d' /proc/$$/environ; touch /etc/new && cat /work/in.txt >out.txt; echo kept >/data/new; md5sum
      echo error >/dev/stderr; head -c 1000000 /dev/zero; exit 7`;
    const { exitCode, stdout, stderr } = await run(flags, script, stdin);
    const release = testKernel()?.split('vmlinuz-')[1];
    const md5 = createHash('md5').update(stdin).digest('hex');
    const lines = [release, '0', '33 34 4710', 'seeded', "it's secret", 'a.b=c d', `${md5}  -`, ''];
    assert.equal(stdout.replaceAll('\0', ''), lines.join('\n'), stderr);
    assert.equal(stdout.length - lines.join('\n').length, 1_000_000);
    assert.match(stderr, /^error$/m);
    assert.equal(exitCode, 7);
    assert.equal(readFileSync(join(directory, 'out.txt'), 'utf8'), 'input\n');
    const inSandbox = ['run', '--volume', 'data:/data', '--', 'cat', '/data/new'];
    assert.equal(await node.expect(...inSandbox), 'kept\n');
  });

  test('a guest reaches a LAN in the default range of QEMU', async () => {
    await using lan = await serveOnSlirpRange(node.machine);
    assert.equal((await run(['--network'], lan.script)).stdout, lan.expected);
  });

  test('nodes show and doctor report how microVMs run', async () => {
    const [view] = await node.json<NodeView[]>('nodes', 'list');
    assert.ok(view?.isolation_levels.includes(4));
    assert.match(await node.expect('nodes', 'show', 'host'), /microvm +(kvm|emulated)/i);
    const kernel = { MUSTER_WORKER_MICROVM_KERNEL: '/nowhere/vmlinuz-1' };
    const { stdout } = await node.muster(['doctor'], { env: kernel });
    assert.match(stdout, /microVMs are not available: worker.microvm_kernel/);
  });

  test('a service is ready when its guest listens, and can reach a linked service', async () => {
    const serve = (root: string) => `busybox httpd -f -p 127.0.0.1:$PORT -h ${root}`;
    const backend = `echo linked >index.html; exec ${serve('.')}`;
    await node.expect('deploy', 'db', '--port', '5432', '--', 'sh', '-c', backend);
    const script = `trap 'echo stopping; exit 0' TERM; touch /tmp/up; ${serve('/www')} & wait`;
    const flags = ['--port', '80', '--link', 'db:5432', '--user', 'web', '--grace', '2m'];
    const secret = ['--secret', 'TOKEN=/run/secrets/token'];
    await node.expect('deploy', 'web', ...vm, ...flags, ...secret, '--', 'sh', '-c', script);
    const { tasks } = await node.json<{ tasks: { id: string }[] }>('services', 'show', 'web');
    replica = tasks[0]?.id ?? '';
    const fetchPage = ['--link', 'web', '--', 'busybox', 'wget', '-qO-', 'http://web:80/'];
    assert.equal(await node.expect('run', ...fetchPage), 'from the guest');
    const inside = 'busybox wget -qO- http://db:5432/; cat /run/secrets/token';
    const output = await node.expect('attach', replica, '--', 'sh', '-c', inside);
    assert.match(output, /linked\s+it's secret/);
  });

  test('exec passes bytes through a guest unchanged, also after an unread input', async () => {
    const stdin = Array.from({ length: 300_000 }, (_, at) => String.fromCodePoint(at % 127)).join(
      '',
    );
    assert.equal((await node.muster(['exec', replica, 'sh', '-c', ':'], { stdin })).exitCode, 0);
    const script = 'cat; echo problem >/dev/stderr; exit 7';
    const { stdout, stderr, exitCode } = await node.muster(['exec', replica, 'sh', '-c', script], {
      stdin,
    });
    assert.deepEqual([stdout === stdin, stderr, exitCode], [true, 'problem\n', 7]);
  });

  test('QEMU is unprivileged and sandboxed, and a guest cannot change what it shares', async () => {
    const read = (pid: string, name: string) => readFile(`/proc/${pid}/${name}`, 'utf8');
    const isQemuOfReplica = async (pid: string) =>
      (await read(pid, 'comm')).startsWith('qemu') &&
      (await read(pid, 'environ')).includes(replica);
    const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
    const matches = await Promise.all(pids.map((pid) => isQemuOfReplica(pid).catch(() => false)));
    const qemu = pids[matches.indexOf(true)] ?? '';
    assert.doesNotMatch(await read(qemu, 'environ'), /MUSTER_TASK|PORT/);
    assert.match(await read(qemu, 'status'), /^Uid:\s+[1-9][^]*^CapEff:\s+0+$[^]*^Seccomp:\s+2$/m);
    // The console is a root shell outside the task's root directory.
    const script = `mount -o remount,rw /lower; for f in /lower/new /host/task /host/sessions/new
      do echo x >$f && echo wrote; done 2>/dev/null; echo "$(ls /host | xargs) $((40+2))"; exit\n`;
    const { stdout } = await node.muster(['attach', replica, '--console'], { stdin: script });
    assert.match(stdout, /secret-variables secrets sessions task work 42/);
    assert.doesNotMatch(stdout, /^wrote/m);
  });

  test('a guest survives a restart of the daemon, and attach opens a terminal in it', async (t) => {
    await node.stop();
    await node.up({ env });
    await until('the replica is adopted', async () => {
      const { stdout } = await node.muster(['attach', replica, '--', 'ls', '/tmp']);
      return stdout.includes('up');
    });
    const screen = await terminal(t, 'attach', replica);
    await screen.waitFor(/\$ /);
    screen.type('stty size; id -u\r');
    await screen.waitFor(/30 90\s+33/);
    screen.pty.resize({ columns: 111, rows: 33 });
    const resized = 'until stty size | grep -q 111; do sleep 1; done';
    screen.type(`${resized}; sh -c "echo up$((40+2)); exec sleep 600"\r`);
    await screen.waitFor(/up42/);
    screen.type('\x03');
    await screen.waitFor(/\$ /);
    screen.type('exit 9\r');
    assert.equal((await screen.ended).exitCode, 9);
    assert.equal((await node.task(replica)).attempt, 1);
  });

  test('a stop signal reaches the command in the guest', async () => {
    await node.expect('services', 'stop', 'web');
    await node.untilTask(replica, 'has ended', ({ state }) => state === 'cancelled');
    assert.match(await node.expect('logs', replica), /stopping/);
  });

  test('a command health check and a task with a terminal run in the guest', async (t) => {
    const check = ['--health', 'cmd:test -e /tmp/ready', '--health-timeout', '1m'];
    const command = ['--', 'sh', '-c', 'touch /tmp/ready; exec sleep 600'];
    const deployed = node.expect('deploy', 'checked', ...vm, ...check, ...command);
    const script = 'read -r line; echo "got $line"; exit 6';
    const screen = await terminal(
      t,
      'run',
      '-it',
      ...vm,
      '--',
      'sh',
      '-c',
      `echo name?; ${script}`,
    );
    await screen.waitFor(/name\?/);
    screen.type('one\r');
    await screen.waitFor(/got one/);
    assert.equal((await screen.ended).exitCode, 6);
    await deployed;
    await node.expect('services', 'stop', 'checked');
  });

  test('a guest that panics, exhausts its memory or lacks its command has a clear reason', async () => {
    const [panicked, exhausted, filled, unknown] = await Promise.all([
      run([], 'echo c >/proc/sysrq-trigger'),
      run(['--memory', '16m'], 'exec busybox dd if=/dev/zero of=/dev/null bs=64M count=1'),
      run(['--memory', '16m'], 'exec busybox dd if=/dev/zero of=/big bs=4k count=50000'),
      node.muster(['run', ...vm, '--', 'nothing']),
    ]);
    assert.match(panicked.stderr, /the microVM crashed: Kernel panic/);
    for (const { stderr } of [exhausted, filled])
      assert.match(stderr, /OOM killed: the attempt used more than its 16 MiB/);
    assert.match(unknown.stderr, /the image has no program nothing/);
    assert.equal(unknown.exitCode, 127);
  });

  test('a guest that hangs ends its task', async () => {
    const task = await node.untilTask(hanging, 'has failed', ({ state }) => state === 'failed');
    assert.match(JSON.stringify(task), /the microVM hung/);
  });
});
