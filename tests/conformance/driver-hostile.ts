import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { chmod, lstat, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'node:test';
import type { Launch } from '../../src/drivers/ports.ts';
import { limits } from '../../src/lib/limits.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { FileAttemptDirectories } from '../../src/tasks/files/attempt-directories.ts';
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

const needsRoot = process.getuid?.() === 0 ? false : 'own uids need root';

/** What a hostile command cannot do at any level, where each attempt has its own uid. */
export function ownUidTests(subject: DriverSubject, level: number): void {
  const at = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title("a command cannot read what is root's"), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const secret = join(world.root, 'secret');
    await writeFile(secret, 'secret', { mode: 0o600 });
    const script = `cat '${secret}' /etc/shadow '${world.root}'/active/*/start; ls '${world.root}'; id -u`;
    const { stdout } = await world.run(['sh', '-c', script], at);
    assert.match(stdout, /^[1-9]\d+\n$/);
  });

  test(title('concurrent attempts cannot read, change or signal each other'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const victim = await world.launch(['sh', '-c', 'echo secret; sleep 30'], {
      ...at,
      env: { PATH: '/usr/bin:/bin', TOKEN: 'secret' },
    });
    await victim.started;
    const supervisor = await subject.supervisorPid(victim.directory);
    const script = `cd '${victim.directory}' && pwd; cat '${victim.directory}'/*; cat '${victim.directory}/work/x';
      echo x >'${victim.directory}/work/x'; cat /proc/[0-9]*/environ | tr '\\0' '\\n' | grep TOKEN;
      kill -9 ${supervisor} && echo killed; kill -9 -1`;
    const attack = await world.run(['sh', '-c', script], at);
    assert.equal(attack.stdout, '');
    await world.driver.signal(victim.key, 'SIGTERM');
    const exit = await victim.exited;
    assert.deepEqual([exit.signal, exit.interrupted], ['SIGTERM', false]);
  });

  test(title('a later attempt cannot read what an earlier one left'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'umask 0; echo secret >file; chmod 777 . file; echo secret';
    const first = await world.run(['sh', '-c', script], at);
    const next = await world.run(
      ['sh', '-c', `cat '${first.directory}'/std* '${first.directory}'/work/*`],
      at,
    );
    assert.equal(next.stdout, '');
  });

  test(title('what it leaves outside its folder goes with it, and nothing else'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const mark = `muster-left-${randomUUID()}`;
    const theirs = await mkdtemp(join(tmpdir(), 'muster-theirs-'));
    t.after(() => rm(theirs, { recursive: true, force: true }));
    await writeFile(join(theirs, 'file'), '');
    // The link and the closed folders are what a deletion could stumble over.
    const script = `for place in /tmp /var/tmp /dev/shm; do echo x >$place/${mark}; done; ipcmk -M 4096
      mkdir -p /tmp/${mark}.d/a/b; echo x >/tmp/${mark}.d/a/b/file; ln -s '${theirs}' /tmp/${mark}.d/link
      ln -s '${theirs}' /tmp/${mark}.link; chmod 0 /tmp/${mark}.d/a/b /tmp/${mark}.d/a /tmp/${mark}.d`;
    const { exit, directory } = await world.run(['sh', '-c', script], at);
    assert.equal(exit.exitCode, 0);
    const left = () =>
      ['/tmp', '/var/tmp', '/dev/shm'].flatMap((place) =>
        readdirSync(place).filter((name) => name.startsWith(mark)),
      );
    await until('its files are gone', async () => left().length === 0);
    const { uid } = await lstat(join(directory, 'work'));
    assert.ok(!readFileSync('/proc/sysvipc/shm', 'latin1').includes(` ${uid} `));
    assert.deepEqual(readdirSync(theirs), ['file']);
  });

  test(title('a privileged program gives no privilege'), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'grep -E "^(NoNewPrivs|CapPrm|CapEff)" /proc/self/status';
    const { stdout } = await world.run(['sh', '-c', script], at);
    assert.equal(stdout, 'CapPrm:\t0000000000000000\nCapEff:\t0000000000000000\nNoNewPrivs:\t1\n');
  });
}

/** What protects the daemon and the machine from an attempt that nobody has set limits for. */
export function unlimitedTests(subject: DriverSubject, level: number): void {
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;
  const at: Partial<Launch> = { isolationLevel: level };

  test(title('the kernel takes it before any daemon when there is no memory left'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = '(echo 0 >/proc/self/oom_score_adj) 2>/dev/null; cat /proc/self/oom_score_adj';
    const { stdout } = await world.run(['sh', '-c', `cat /proc/self/oom_score_adj; ${script}`], at);
    const [score, afterwards] = stdout.split('\n').map(Number);
    assert.ok(Number(score) >= 500);
    // What root has set stays.
    if (needsRoot === false) assert.equal(afterwards, score);
  });

  test(title('it cannot fill the machine with processes'), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { stdout } = await world.run(['sh', '-c', 'ulimit -u 2>/dev/null || ulimit -p'], at);
    const most = Number(stdout);
    assert.ok(most >= limits.processesDefault && most < limits.processesDefault + 10, stdout);
  });
}

/**
 * What a hostile command cannot make the daemon do by the names in its folder, where each attempt has its
 * own uid: the daemon reads and writes there with the rights of root, while the attempt runs and after.
 */
export function nameTests(subject: DriverSubject, level: number): void {
  const at = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title('no name in its folder leads the daemon elsewhere, or keeps it waiting'), {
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
      for name in stdin.complete lease.next lease pauses.json pauses.json.new assignment.json \\
        stdin start sandbox-options runner/status runner/expired runner/failed runner/sandbox; do
        rm -f $name; ln -s '${safe}/victim' $name
      done)
      echo mine >mine; ln -s '${safe}' folder; ln -s '${safe}/victim' link; ln '${safe}/victim' hard
      until [ -e go ]; do sleep 0.1; done`;
    const launch = { ...at, stdin: true, leased: true, leaseMs: 600_000 };
    const { key, directory, exited } = await world.launch(['sh', '-c', script], launch);
    const stdin = await world.driver.stdin(key);
    const mine = () =>
      Promise.any(['work', 'moved'].map((name) => lstat(join(directory, name, 'mine'))));
    await until('it has done its worst', async () => (await mine()).isFile());
    const ended = exited.then(() => undefined);
    const followers = Array.from({ length: 6 }, () =>
      directories.read(directory, 'stdout', 0, ended),
    );
    await directories.savePauses(directory, { totalMs: 1, ranMs: null });
    await world.driver.renewLease(key, 600_000);
    await new Promise<void>((done) => stdin.end('input', () => done()));
    for (const name of ['work', 'moved']) {
      await writeFile(join(directory, name, 'go'), '').catch(() => undefined);
    }
    await exited;
    for (const follower of followers) await follower.toArray();
    await directories.tail(directory, 'stdout');
    const collected = await directories.collect(directory, ['*', 'victim', 'folder/victim']);
    const stored = collected.filter(({ problem }) => problem === undefined);
    assert.deepEqual(
      stored.map(({ path }) => path),
      ['mine'],
    );
    assert.equal(await readFile(join(safe, 'victim'), 'utf8'), 'precious');
    assert.deepEqual(await readdir(safe), ['victim']);
  });
}

/** What only a shared uid's or no sandbox lets a command try: to forge what the daemon believes. */
export function forgeryTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}: ${text}`;

  test(title('links in the place of the output lead nowhere'), { skip: needsRoot }, async (t) => {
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

  test(title('a command that feigns its end is ended, and meets nobody else'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const open = await mkdtemp(join(tmpdir(), 'muster-open-'));
    // Not its own, or it would go with it.
    await writeFile(join(open, 'seen'), '');
    for (const path of [open, join(open, 'seen')]) await chmod(path, 0o777);
    t.after(() => rm(open, { recursive: true }));
    // It has the uid of its supervisor, and speaks in its name; then it waits for the next on that uid.
    const script = `
import ctypes, glob, os, time
call = ctypes.CDLL(None).syscall
seen = open('${open}/seen', 'w')
out = call(438, call(434, os.getppid(), 0), 1, 0)
if out >= 0: os.write(out, b'0m0.00s 0m0.00s\\n' * 2 + b'exit 0\\n')
while out >= 0:
  for path in glob.glob('/proc/[0-9]*/environ'):
    try: found = b'TOKEN=' in open(path, 'rb').read()
    except OSError: continue
    if found: print(path, file=seen, flush=True)
  time.sleep(0.01)`;
    const attack = await world.run(['python3', '-c', script]);
    assert.equal(attack.exit.interrupted, false);
    await untilNoneWith(open);
    const env = { PATH: '/usr/bin:/bin', TOKEN: 'secret' };
    await world.run(['sleep', '0.5'], { isolationLevel: 2, network: true, env });
    assert.equal(await readFile(join(open, 'seen'), 'utf8'), '');
  });

  test(title('a command that feigns its end while there is no daemon is ended by the next'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    const seconds = uniqueSeconds();
    const times = '0m0.00s 0m0.00s\\n';
    const script = `printf '${times}${times}exit 0\\n' >../runner/status; echo done; sleep ${seconds}`;
    const { key, directory, stdout } = await world.launch(['sh', '-c', script]);
    await until('it has written', async () => (await stdout()) === 'done\n');
    await world.driver.stop();
    const next = new DriverWorld(world.root, subject.create(world.root));
    t.after(() => next.end());
    await next.start();
    await next.driver.adopt(key, directory);
    assert.equal((await next.attempt(key, directory).exited).exitCode, 0);
    await untilNoneWith(seconds);
  });

  test(title('a command cannot change what the daemon wrote'), { skip: needsRoot }, async (t) => {
    const world = await sharedWorld(t, subject);
    const script = 'cd ..; rm -f start; mv start x; echo x >>start; chmod 777 start; ls';
    const { stdout } = await world.run(['sh', '-c', script]);
    assert.match(stdout, /^start$/m);
  });

  test(title('a command that stops its supervisor can still be ended'), {
    skip: needsRoot,
  }, async (t) => {
    const world = await makeWorld(t, subject);
    const script = 'kill -STOP $PPID; echo stopped; sleep 30';
    const attempt = await world.launch(['sh', '-c', script]);
    await attempt.started;
    await until('its supervisor is stopped', async () => (await attempt.stdout()) === 'stopped\n');
    await world.driver.signal(attempt.key, 'SIGKILL');
    assert.equal((await attempt.exited).signal, 'SIGKILL');
  });
}

/** What a sandbox keeps away even from a command of the daemon's own user. */
export function sandboxTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}, sandbox: ${text}`;
  const at: Partial<Launch> = { isolationLevel: 2 };

  test(title('there is no network unless asked for'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const server = createServer((socket) => socket.end('hello')).listen(0, '127.0.0.1');
    t.after(() => server.close());
    await new Promise((resolve) => server.once('listening', resolve));
    const address = server.address();
    assert.ok(address !== null && typeof address === 'object');
    const script = `import socket; print(socket.create_connection(('127.0.0.1', ${address.port}), 2).recv(9))`;
    const closed = await world.run(['python3', '-c', script], at);
    assert.match(closed.stderr, /ConnectionRefused|unreachable/);
    const open = await world.run(['python3', '-c', script], { ...at, network: true });
    assert.equal(open.stdout, "b'hello'\n");
    const resolver = ['test', '-e', '/etc/resolv.conf', '-a', '-d', '/etc/ssl/certs'];
    assert.equal((await world.run(resolver, { ...at, network: true })).exit.exitCode, 0);
  });

  test(title('the ports of one attempt are free for the next'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    // The server closes first: its port stays taken in this network for a minute.
    const script = `
import socket
server = socket.socket()
server.bind(('127.0.0.1', 8080))
server.listen()
client = socket.create_connection(('127.0.0.1', 8080))
server.accept()[0].close()
print(client.recv(1))`;
    for (const _ of [1, 2]) {
      const { stdout, stderr } = await world.run(['python3', '-c', script], at);
      assert.deepEqual([stdout, stderr], ["b''\n", '']);
    }
  });

  test(title("the host's files, processes and devices are out of sight"), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const script = `ls -d /home /root /srv /mnt /sys/[!d]* /sys/devices/[!s]* /var/log '${world.root}' ${process.cwd()}; ls / /dev; ls -d /proc/[0-9]*`;
    const { stdout } = await world.run(['sh', '-c', script], at);
    assert.doesNotMatch(stdout, /home|root|srv|mnt|\/sys\/|log|muster-driver/);
    assert.doesNotMatch(stdout, /^(sd|vd|nvme|mem|kmsg|kvm|fuse|net)/m);
    assert.match(stdout, /^work$/m);
    assert.ok((stdout.match(/^\/proc\/\d+$/gm)?.length ?? 99) <= 4);
  });

  test(title(
    'a device that is open to a group is open to who has it reserved, and to nobody else',
  ), {
    skip: needsRoot,
  }, async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    // Where a sandbox shows nothing of its own. It is the device of /dev/full.
    const directory = await mkdtemp('/run/muster-device-');
    t.after(() => rm(directory, { recursive: true }));
    const device = join(directory, 'renderD128');
    execFileSync('mknod', ['-m', '660', device, 'c', '1', '7']);
    const write = ['sh', '-c', `echo x >${device}`];
    const reserved = await world.run(write, { ...at, devices: [device] });
    assert.match(reserved.stderr, /I\/O error|No space left/);
    assert.match((await world.run(write, at)).stderr, /nonexistent|No such file|Read-only/i);
  });

  test(title('the system is read-only, /tmp and the work folder are not'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const script = `for at in / /usr /etc /opt /run /var /tmp /var/tmp /dev/shm /work; do
      (echo x >$at/file) 2>/dev/null && echo $at; done; exit 0`;
    const { stdout } = await world.run(['sh', '-c', script], at);
    assert.equal(stdout, '/tmp\n/var/tmp\n/dev/shm\n/work\n');
    assert.equal((await world.run(['ls', '/tmp'], at)).stdout, '');
  });

  test(title('the user has a name and no power'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const script =
      'import os,pwd; print(pwd.getpwuid(os.getuid()).pw_name, os.getuid(), os.getgid(), os.path.expanduser("~"))';
    assert.equal(
      (await world.run(['python3', '-c', script], at)).stdout,
      'muster 1000 1000 /work\n',
    );
    const status = ['grep', '-E', '^(Seccomp|NoNewPrivs|CapEff|CapBnd):', '/proc/self/status'];
    const { stdout } = await world.run(status, at);
    assert.match(stdout, /CapEff:\t0+\nCapBnd:\t0+\nNoNewPrivs:\t1\nSeccomp:\t2\n/);
  });

  test(title('the filter refuses namespaces, mounts, keys, bpf and io_uring'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const { stdout } = await world.run(['python3', '-c', deniedCalls], at);
    const refused = Object.fromEntries(
      stdout
        .trim()
        .split('\n')
        .map((line) => line.split(' ')),
    );
    for (const [name, errno] of Object.entries(refused)) {
      assert.equal(errno, name === 'clone3' ? '38' : '1', name);
    }
    assert.equal(Object.keys(refused).length, 9);
  });

  test(title('its processes can look into each other, and into no others'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const { stdout } = await world.run(['python3', '-c', tracedChild], at);
    assert.equal(stdout, 'traced\n');
  });

  test(title('it finds its processors, its own name, and who it is'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const script =
      'import socket; print(open("/sys/devices/system/cpu/possible").read(), socket.gethostbyname(socket.gethostname()))';
    const { stdout } = await world.run(['python3', '-c', script], at);
    const processors = await readFile('/sys/devices/system/cpu/possible', 'utf8');
    assert.equal(stdout, `${processors} 127.0.0.1\n`);
  });

  test(title('it reads its limits where container engines show them'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const script =
      'cat /sys/fs/cgroup/memory.max; echo 0 >/sys/fs/cgroup/cgroup.procs && echo open';
    const { stdout } = await world.run(['sh', '-c', script], { ...at, memoryBytes: 64 << 20 });
    // Of version 1 of control groups they show nothing.
    const isShown = world.capabilities?.limits === 'cgroup-v2';
    assert.equal(stdout, isShown ? `${64 << 20}\n` : '');
  });

  test(title('threads and children work under the filter'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    const script =
      'import threading,subprocess\nt=threading.Thread(target=lambda: print("thread", flush=True)); t.start(); t.join()\nprint(subprocess.run(["echo","child"],capture_output=True,text=True).stdout)';
    assert.equal((await world.run(['python3', '-c', script], at)).stdout, 'thread\nchild\n\n');
  });

  test(title('folders that the owner hides stay hidden'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, 2)) return;
    await mkdir(join(world.root, 'other'));
    t.after(() => rm(join(world.root, 'other'), { recursive: true, force: true }));
    const { stdout } = await world.run(['ls', '-d', world.root, '/run/muster-uids'], at);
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

/** Makes nine forbidden calls by number (x86-64, else arm64) and prints each with its errno. */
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
