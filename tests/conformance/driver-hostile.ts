/**
 * Driver conformance tests with hostile commands: uid isolation, symlink attacks, forged state and
 * the sandbox.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { chmod, lstat, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'node:test';
import { FileAttemptDirectories } from '../../src/core/task-files/attempt-directories.ts';
import { logReader } from '../../src/core/task-files/follow-file.ts';
import { ProcessWorkFiles } from '../../src/core/task-files/work-files.ts';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { defaultProcessLimit } from '../../src/execution/exec-driver/host/process-limit.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  DriverWorld,
  launchAt,
  makeWorld,
  needsLevel,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';

const needsRoot = process.getuid?.() === 0 ? false : 'per-attempt uids require root';

/** Registers tests of the isolation that per-attempt uids provide at every level. */
export function ownUidTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title("a command cannot read root's files"), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const secret = join(world.root, 'secret');
    await writeFile(secret, 'secret', { mode: 0o600 });
    const script = `cat '${secret}' /etc/shadow '${world.root}'/active/*/launch.json; ls '${world.root}'; id -u`;
    const { stdout } = await world.run(['sh', '-c', script], atLevel);
    assert.match(stdout, /^[1-9]\d+\n$/);
  });

  test(title('concurrent attempts cannot read, change or signal each other'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const victim = await world.launch(['sh', '-c', 'echo secret; sleep 30'], {
      ...atLevel,
      env: { PATH: '/usr/bin:/bin', TOKEN: 'secret' },
    });
    await victim.started;
    const runner = await subject.runnerPid(victim.directory);
    const script = `cd '${victim.directory}' && pwd; cat '${victim.directory}'/*; cat '${victim.directory}/work/x';
      echo x >'${victim.directory}/work/x'; cat /proc/[0-9]*/environ | tr '\\0' '\\n' | grep TOKEN;
      kill -9 ${runner} && echo killed; kill -9 -1`;
    const attack = await world.run(['sh', '-c', script], atLevel);
    assert.equal(attack.stdout, '');
    await world.driver.signal(victim.key, 'SIGTERM');
    const exit = await victim.exited;
    assert.deepEqual([exit.signal, exit.interrupted], ['SIGTERM', false]);
  });

  test(title('an attempt cannot read the files of an earlier attempt'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'umask 0; echo secret >file; chmod 777 . file; echo secret';
    const first = await world.run(['sh', '-c', script], atLevel);
    const next = await world.run(
      ['sh', '-c', `cat '${first.directory}'/std* '${first.directory}'/work/*`],
      atLevel,
    );
    assert.equal(next.stdout, '');
  });

  test(title("cleanup removes an attempt's files outside its directory, and no others"), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const prefix = `muster-left-${randomUUID()}`;
    const foreign = await mkdtemp(join(tmpdir(), 'muster-theirs-'));
    t.after(() => rm(foreign, { recursive: true, force: true }));
    await writeFile(join(foreign, 'file'), '');
    // Symlinks and directories without permissions are the hard cases for a recursive delete.
    const script = `for place in /tmp /var/tmp /dev/shm; do echo x >$place/${prefix}; done; ipcmk -M 4096
      mkdir -p /tmp/${prefix}.d/a/b; echo x >/tmp/${prefix}.d/a/b/file; ln -s '${foreign}' /tmp/${prefix}.d/link
      ln -s '${foreign}' /tmp/${prefix}.link; chmod 0 /tmp/${prefix}.d/a/b /tmp/${prefix}.d/a /tmp/${prefix}.d`;
    const { exit, directory } = await world.run(['sh', '-c', script], atLevel);
    assert.equal(exit.exitCode, 0);
    const leftovers = () =>
      ['/tmp', '/var/tmp', '/dev/shm'].flatMap((parent) =>
        readdirSync(parent).filter((name) => name.startsWith(prefix)),
      );
    await until("the attempt's files are removed", async () => leftovers().length === 0);
    const { uid } = await lstat(join(directory, 'work'));
    assert.ok(!readFileSync('/proc/sysvipc/shm', 'latin1').includes(` ${uid} `));
    assert.deepEqual(readdirSync(foreign), ['file']);
  });

  test(title('setuid executables grant no privileges'), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'grep -E "^(NoNewPrivs|CapPrm|CapEff)" /proc/self/status';
    const { stdout } = await world.run(['sh', '-c', script], atLevel);
    assert.equal(stdout, 'CapPrm:\t0000000000000000\nCapEff:\t0000000000000000\nNoNewPrivs:\t1\n');
  });
}

/**
 * Registers tests of the defaults that protect the daemon and the node from attempts without
 * limits.
 */
export function defaultLimitTests(subject: DriverSubject, level: IsolationLevel): void {
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;
  const atLevel: Partial<Launch> = { isolationLevel: level };

  test(title('the OOM killer prefers an attempt to any daemon'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = '(echo 0 >/proc/self/oom_score_adj) 2>/dev/null; cat /proc/self/oom_score_adj';
    const { stdout } = await world.run(
      ['sh', '-c', `cat /proc/self/oom_score_adj; ${script}`],
      atLevel,
    );
    const [score, afterwards] = stdout.split('\n').map(Number);
    assert.ok(Number(score) >= 500);
    // An unprivileged process cannot lower a score that root has set.
    if (needsRoot === false) assert.equal(afterwards, score);
  });

  test(title('an attempt has a default process limit'), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { stdout } = await world.run(['sh', '-c', 'ulimit -u 2>/dev/null || ulimit -p'], atLevel);
    const processLimit = Number(stdout);
    assert.ok(
      processLimit >= defaultProcessLimit() && processLimit < defaultProcessLimit() + 10,
      stdout,
    );
  });
}

/**
 * Registers tests of symlink, hard link and FIFO attacks by a command that has its own uid. The
 * daemon reads and writes the attempt directory as root, both while the attempt runs and
 * afterwards.
 */
export function symlinkAttackTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title('links and FIFOs in the attempt directory cannot redirect or block the daemon'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const directories = new FileAttemptDirectories({
      root: world.root,
      clock: createSystemClock(),
    });
    const safe = join(world.root, 'safe');
    await mkdir(safe);
    await writeFile(join(safe, 'victim'), 'precious', { mode: 0o600 });
    const script = `
      (cd ..
      mv work moved && ln -s '${safe}' work
      rm -f stdout stderr; mkfifo stdout stderr
      for name in stdin.complete lease.new lease pauses.json pauses.json.new assignment.json \\
        stdin launch.json sandbox-options work.moved tmp.moved; do
        rm -f $name; ln -s '${safe}/victim' $name
      done)
      echo mine >mine; ln -s '${safe}' dir; ln -s '${safe}/victim' link; ln '${safe}/victim' hard
      until [ -e go ]; do sleep 0.1; done`;
    const launch = { ...atLevel, stdin: true, leased: true, leaseMs: 600_000 };
    const { key, directory, exited } = await world.launch(['sh', '-c', script], launch);
    const stdin = await world.driver.stdin(key);
    const mine = () =>
      Promise.any(['work', 'moved'].map((name) => lstat(join(directory, name, 'mine'))));
    await until('the attack script has run', async () => (await mine()).isFile());
    const ended = exited.then(() => undefined);
    const followers = Array.from({ length: 6 }, () =>
      logReader(directories, createSystemClock())(directory, 'stdout', { offsetBytes: 0, ended }),
    );
    await directories.savePauses(directory, { totalMs: 1, ranMs: null });
    await world.driver.renewLease(key, 600_000);
    await new Promise<void>((done) => stdin.end('input', () => done()));
    for (const name of ['work', 'moved']) {
      await writeFile(join(directory, name, 'go'), '').catch(() => undefined);
    }
    await exited;
    for (const follower of followers) await (await follower).body.toArray();
    await directories.tail(directory, 'stdout');
    await directories.accounts.lend(directory, '');
    const files = new ProcessWorkFiles({ directories, clock: createSystemClock() });
    t.after(() => files.stop());
    const collected = await files.collect(key, ['*', 'victim', 'dir/victim']);
    const stored = collected.filter(({ problem }) => problem === undefined);
    assert.deepEqual(
      stored.map(({ path }) => path),
      ['mine'],
    );
    assert.equal(await readFile(join(safe, 'victim'), 'utf8'), 'precious');
    assert.deepEqual(await readdir(safe), ['victim']);
  });
}

/** Sets JOURNAL to the journal of the shell's runner. */
const findJournal =
  'export JOURNAL=../../../.exec/runners/$PPID.$(cut -d" " -f22 /proc/$PPID/stat).$(cat /proc/sys/kernel/random/boot_id)/journal';

/**
 * Registers tests in which a command forges its state. This requires a shared uid or no sandbox.
 */
export function forgeryTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}: ${text}`;

  test(title('a command cannot replace its output files with links or FIFOs'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    const secret = join(world.root, 'secret');
    await writeFile(secret, 'secret', { mode: 0o600 });
    const script = `(cd ..; rm stdout stderr; ln -s '${secret}' stdout; mkfifo stderr) 2>/dev/null; exit 0`;
    const { directory, exit } = await world.run(['sh', '-c', script], { outputBytes: 3 });
    assert.equal(exit.exitCode, 0);
    for (const name of ['stdout', 'stderr']) {
      const found = await lstat(join(directory, name));
      assert.ok(found.isFile() && found.size === 0, name);
    }
    assert.equal(await readFile(secret, 'utf8'), 'secret');
  });

  test(title('a command that forges its exit is killed before another attempt reuses its uid'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const open = await mkdtemp(join(tmpdir(), 'muster-open-'));
    // Create the file here: a file that the attempt owns would be removed when the attempt ends.
    await writeFile(join(open, 'seen'), '');
    for (const path of [open, join(open, 'seen')]) await chmod(path, 0o777);
    t.after(() => rm(open, { recursive: true }));
    // The command shares its runner's uid and impersonates it, then waits for the next attempt
    // on that uid.
    const script = `
import ctypes, glob, os, time
call = ctypes.CDLL(None).syscall
seen = open('${open}/seen', 'w')
out = call(438, call(434, os.getppid(), 0), 1, 0)
if out >= 0:
  with open(os.environ['JOURNAL'], 'a') as journal:
    journal.write('0m0.00s 0m0.00s\\n' * 2 + 'exit 0 -\\n')
  os.write(out, b'ended\\n')
while out >= 0:
  for path in glob.glob('/proc/[0-9]*/environ'):
    try: found = b'TOKEN=' in open(path, 'rb').read()
    except OSError: continue
    if found: print(path, file=seen, flush=True)
  time.sleep(0.01)`;
    const attack = await world.run(['sh', '-c', `${findJournal}; exec python3 -c "$0"`, script]);
    assert.equal(attack.exit.interrupted, false);
    await untilNoneWith(open);
    const env = { PATH: '/usr/bin:/bin', TOKEN: 'secret' };
    await world.run(['sleep', '0.5'], { isolationLevel: 'sandbox', network: 'host', env });
    assert.equal(await readFile(join(open, 'seen'), 'utf8'), '');
  });

  test(title(
    'a command that forges its exit while the daemon is down is killed after the restart',
  ), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    const seconds = uniqueSeconds();
    const times = '0m0.00s 0m0.00s\\n';
    const script = `${findJournal}; printf '${times}${times}exit 0 -\\n' >>$JOURNAL; echo done; sleep ${seconds}`;
    const { key, directory, stdout } = await world.launch(['sh', '-c', script]);
    await until('the forged status is written', async () => (await stdout()) === 'done\n');
    await world.driver.stop();
    const next = new DriverWorld(world.root, subject.create(world.root));
    t.after(() => next.end());
    await next.start();
    await next.driver.adopt(key, directory);
    assert.equal((await next.attempt(key, directory).exited).exitCode, 0);
    await untilNoneWith(seconds);
  });

  test(title("a command cannot modify the daemon's files"), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    const script = `${findJournal}
      for file in ../launch.json \${JOURNAL%/*}/start; do
        rm -f $file; mv $file x; chmod 777 $file
        true >>$file || { test -s $file && echo intact; }
      done`;
    const { stdout } = await world.run(['sh', '-c', script]);
    assert.equal(stdout, 'intact\nintact\n');
  });

  test(title('a command that stops its runner can still be killed'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    const script = 'kill -STOP $PPID; echo stopped; sleep 30';
    const attempt = await world.launch(['sh', '-c', script]);
    await attempt.started;
    await until('the runner is stopped', async () => (await attempt.stdout()) === 'stopped\n');
    await world.driver.signal(attempt.key, 'SIGKILL');
    assert.equal((await attempt.exited).signal, 'SIGKILL');
  });
}

/** Registers tests of the sandbox, which isolates even a command that runs as the daemon's user. */
export function sandboxTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}, sandbox: ${text}`;
  const atLevel: Partial<Launch> = { isolationLevel: 'sandbox' };

  test(title('there is no network access unless it is requested'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const server = createServer((socket) => socket.end('hello')).listen(0, '127.0.0.1');
    t.after(() => server.close());
    await new Promise((resolve) => server.once('listening', resolve));
    const address = server.address();
    assert.ok(address !== null && typeof address === 'object');
    const script = `import socket; print(socket.create_connection(('127.0.0.1', ${address.port}), 2).recv(9))`;
    const closed = await world.run(['python3', '-c', script], atLevel);
    assert.match(closed.stderr, /ConnectionRefused|unreachable/);
    const open = await world.run(['python3', '-c', script], { ...atLevel, network: 'host' });
    assert.equal(open.stdout, "b'hello'\n");
    const resolver = ['test', '-e', '/etc/resolv.conf', '-a', '-d', '/etc/ssl/certs'];
    assert.equal((await world.run(resolver, { ...atLevel, network: 'host' })).exit.exitCode, 0);
  });

  test(title('ports used by one attempt are free for the next'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    // The server closes first, so its port stays in TIME_WAIT in this network namespace for a
    // minute.
    const script = `
import socket
server = socket.socket()
server.bind(('127.0.0.1', 8080))
server.listen()
client = socket.create_connection(('127.0.0.1', 8080))
server.accept()[0].close()
print(client.recv(1))`;
    for (const _ of [1, 2]) {
      const { stdout, stderr } = await world.run(['python3', '-c', script], atLevel);
      assert.deepEqual([stdout, stderr], ["b''\n", '']);
    }
  });

  test(title("the host's files, processes and devices are hidden"), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const script = `ls -d /home /root /srv /mnt /sys/[!d]* /sys/devices/[!s]* /var/log '${world.root}' ${process.cwd()}; ls / /dev; ls -d /proc/[0-9]*`;
    const { stdout } = await world.run(['sh', '-c', script], atLevel);
    assert.doesNotMatch(stdout, /home|root|srv|mnt|\/sys\/|log|muster-driver/);
    assert.doesNotMatch(stdout, /^(sd|vd|nvme|mem|kmsg|kvm|fuse|net)/m);
    assert.match(stdout, /^work$/m);
    assert.ok((stdout.match(/^\/proc\/\d+$/gm)?.length ?? 99) <= 4);
  });

  test(title('a group-accessible device is available only to the attempt that reserved it'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    // The sandbox has no files of its own at this path. The device numbers are those of /dev/full.
    const directory = await mkdtemp('/run/muster-device-');
    t.after(() => rm(directory, { recursive: true }));
    const device = join(directory, 'renderD128');
    execFileSync('mknod', ['-m', '660', device, 'c', '1', '7']);
    const write = ['sh', '-c', `echo x >${device}`];
    const reserved = await world.run(write, { ...atLevel, devices: [device] });
    assert.match(reserved.stderr, /I\/O error|No space left/);
    assert.match((await world.run(write, atLevel)).stderr, /nonexistent|No such file|Read-only/i);
  });

  test(
    title('system directories are read-only; temporary and work directories are writable'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, 'sandbox')) return;
      const script = `for at in / /usr /etc /opt /run /var /tmp /var/tmp /dev/shm /work; do
      (echo x >$at/file) 2>/dev/null && echo $at; done; exit 0`;
      const { stdout } = await world.run(['sh', '-c', script], atLevel);
      assert.equal(stdout, '/tmp\n/var/tmp\n/dev/shm\n/work\n');
      assert.equal((await world.run(['ls', '/tmp'], atLevel)).stdout, '');
    },
  );

  test(title('the user has a name and no capabilities'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const script =
      'import os,pwd; print(pwd.getpwuid(os.getuid()).pw_name, os.getuid(), os.getgid(), os.path.expanduser("~"))';
    assert.equal(
      (await world.run(['python3', '-c', script], atLevel)).stdout,
      'muster 1000 1000 /work\n',
    );
    const status = ['grep', '-E', '^(Seccomp|NoNewPrivs|CapEff|CapBnd):', '/proc/self/status'];
    const { stdout } = await world.run(status, atLevel);
    assert.match(stdout, /CapEff:\t0+\nCapBnd:\t0+\nNoNewPrivs:\t1\nSeccomp:\t2\n/);
  });

  test(title('/proc/sys is mounted read-only'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const script = 'import os; print(os.statvfs("/proc/sys/kernel").f_flag & os.ST_RDONLY)';
    assert.equal((await world.run(['python3', '-c', script], atLevel)).stdout, '1\n');
  });

  test(title('seccomp denies namespaces, mounts, keyrings, bpf and io_uring'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const { stdout } = await world.run(['python3', '-c', deniedCalls], atLevel);
    const denied = Object.fromEntries(
      stdout
        .trim()
        .split('\n')
        .map((line) => line.split(' ')),
    );
    for (const [name, errno] of Object.entries(denied)) {
      assert.equal(errno, name === 'clone3' ? '38' : '1', name);
    }
    assert.equal(Object.keys(denied).length, 9);
  });

  test(title('processes can trace each other but nothing outside the attempt'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const { stdout } = await world.run(['python3', '-c', tracedChild], atLevel);
    assert.equal(stdout, 'traced\n');
  });

  test(title('a command can list the CPUs and resolve its host name'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const script =
      'import socket; print(open("/sys/devices/system/cpu/possible").read(), socket.gethostbyname(socket.gethostname()))';
    const { stdout } = await world.run(['python3', '-c', script], atLevel);
    const processors = await readFile('/sys/devices/system/cpu/possible', 'utf8');
    assert.equal(stdout, `${processors} 127.0.0.1\n`);
  });

  test(title('limits are readable under /sys/fs/cgroup, as in a container'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const script =
      'cat /sys/fs/cgroup/memory.max; echo 0 >/sys/fs/cgroup/cgroup.procs && echo open';
    const { stdout } = await world.run(['sh', '-c', script], { ...atLevel, memoryBytes: 64 << 20 });
    // The files are not exposed with cgroup v1.
    const isShown = world.capabilities?.limits === 'cgroup-v2';
    assert.equal(stdout, isShown ? `${64 << 20}\n` : '');
  });

  test(title('threads and child processes work under the seccomp filter'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    const script =
      'import threading,subprocess\nt=threading.Thread(target=lambda: print("thread", flush=True)); t.start(); t.join()\nprint(subprocess.run(["echo","child"],capture_output=True,text=True).stdout)';
    assert.equal((await world.run(['python3', '-c', script], atLevel)).stdout, 'thread\nchild\n\n');
  });

  test(title("directories that the node's owner hides are not visible"), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 'sandbox')) return;
    await mkdir(join(world.root, 'other'));
    t.after(() => rm(join(world.root, 'other'), { recursive: true, force: true }));
    const { stdout } = await world.run(['ls', '-d', world.root, '/run/muster-uids'], atLevel);
    assert.equal(stdout, '');
  });
}

/** Attaches to a child, as debuggers, sanitizers and MPI do. */
const tracedChild = `
import ctypes, os, signal
libc = ctypes.CDLL(None, use_errno=True)
child = os.fork()
if child == 0: signal.pause()
PTRACE_ATTACH = 16
attached = libc.ptrace(PTRACE_ATTACH, child, 0, 0) == 0
print('traced' if attached else os.strerror(ctypes.get_errno()))
os.kill(child, signal.SIGKILL)
`;

/**
 * Makes nine denied system calls by number (x86-64 or arm64) and prints each name with its errno.
 */
const deniedCalls = `
import ctypes, os, platform
libc = ctypes.CDLL(None, use_errno=True)
x64 = platform.machine() == 'x86_64'
calls = {
  'mount': (165, 40), 'unshare': (272, 97), 'keyctl': (250, 219),
  'bpf': (321, 280), 'io_uring_setup': (425, 425), 'userfaultfd': (323, 282),
  'perf_event_open': (298, 241), 'clone3': (435, 435),
}
for name, numbers in calls.items():
  ctypes.set_errno(0)
  result = libc.syscall(numbers[0 if x64 else 1], 0, 0, 0, 0, 0)
  print(name, ctypes.get_errno() if result == -1 else 'allowed')
ctypes.set_errno(0)
CLONE_NEWUSER = 0x10000000
result = libc.syscall(56 if x64 else 220, CLONE_NEWUSER | 17, 0, 0, 0, 0)
if result == 0: os._exit(0)
print('clone', ctypes.get_errno() if result == -1 else 'allowed')
`;
