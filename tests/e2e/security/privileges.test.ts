/** End-to-end tests of privilege separation on a node that is started as root. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import {
  chmod,
  chown,
  copyFile,
  link,
  lstat,
  mkdir,
  readdir,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import { before, describe, test } from 'node:test';
import { driverDirectoryName } from '../../../src/execution/exec-driver/host/host.ts';
import type { Launch } from '../../../src/execution/ports.ts';
import { readControl } from '../../../src/lib/linux/cgroups.ts';
import { readProcessLimits } from '../../../src/lib/linux/process-limits.ts';
import { RpcChannel } from '../../../src/lib/rpc/channel.ts';
import { markLent } from '../../../src/lib/system/machine-mode.ts';
import { serviceUids } from '../../../src/lib/system/service-users.ts';
import { backUpAsRoot } from '../../../src/privileged/backup.ts';
import { withLenderChange } from '../../../src/privileged/lender-changes.ts';
import { privilegedSocketPath } from '../../../src/privileged/paths.ts';
import type { PrivilegedOperations } from '../../../src/privileged/protocol.ts';
import { builtExecutable } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const withMemory = { env: { MUSTER_MEMORY_LEND: '16m' } };

/** Returns each process that has a listening TCP socket or a UDP socket. */
function listeners({
  machine,
}: MusterNode): readonly { pid: number; uid: number; commandLine: string }[] {
  return machine.processes().flatMap(({ pid, commandLine }) => {
    try {
      const rows = (table: string) =>
        readFileSync(`/proc/${pid}/net/${table}`, 'latin1')
          .split('\n')
          .slice(1)
          .map((line) => line.trim().split(/\s+/))
          .filter(([, , , state]) => table.startsWith('udp') || state === '0A');
      const sockets = ['tcp', 'tcp6', 'udp', 'udp6']
        .flatMap(rows)
        .map((row) => `socket:[${row[9]}]`);
      const targets = readdirSync(`/proc/${pid}/fd`).map((fd) =>
        linkTarget(`/proc/${pid}/fd/${fd}`),
      );
      if (!targets.some((target) => sockets.includes(target))) return [];
      const [, ...uids] =
        /^Uid:\s+(\d+)\s+(\d+)\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1')) ?? [];
      return [{ pid, uid: Math.min(...uids.map(Number)), commandLine }];
    } catch {
      // The process exited during the scan.
      return [];
    }
  });
}

/** Asserts that the gateway and the memory server have a seccomp filter, and only their own TLS key. */
async function assertServersConfined(node: MusterNode): Promise<void> {
  for (const [kind, purpose] of [
    ['gw', 'gateway'],
    ['mem', 'memory'],
  ] as const) {
    const directory = join(node.home, 'run', kind);
    const findPid = () => readdirSync(directory).find((name) => /^\d+$/.test(name)) ?? '';
    await until(`the ${purpose} has saved its configuration`, () => findPid() !== '');
    const saved = readFileSync(join(directory, findPid()), 'utf8');
    assert.ok(saved.includes(JSON.stringify(node.tlsCredentials(purpose).key)), purpose);
    assert.ok(!saved.includes(JSON.stringify(node.tlsCredentials('daemon').key)), purpose);
    assert.match(await node.machine.expect('cat', `/proc/${findPid()}/status`), /^Seccomp:\s+2$/m);
  }
}

function linkTarget(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    // The descriptor was closed during the scan.
    return '';
  }
}

function privilegedPid({ machine }: MusterNode): number | undefined {
  const isPrivileged = (line: string) => line.includes(' __privileged ') && !line.includes('sh -c');
  return machine.processes().find(({ commandLine }) => isPrivileged(commandLine))?.pid;
}

function runAs(uid: number, { machine }: MusterNode, script: string) {
  const ids = [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
  return machine.execute('setpriv', [...ids, 'sh', '-c', script]);
}

/** Freezes the daemon, restarts the privileged process, and connects to it in the daemon's place. */
async function takeDaemonsPlace(node: MusterNode): Promise<RpcChannel<PrivilegedOperations>> {
  await node.pause();
  const pid = privilegedPid(node);
  assert.ok(pid !== undefined);
  process.kill(pid, 'SIGKILL');
  const channel = await until('the privileged process has restarted', async () => {
    const socket = connect(privilegedSocketPath(node.home));
    const opened = new RpcChannel<PrivilegedOperations>({
      input: socket,
      output: socket,
      peer: 'it',
    });
    await opened.call('files.start', {});
    return opened;
  });
  await channel.call('driver.start', {});
  return channel;
}

/** Starts a task that runs until the returned function is called, and then prints `done`. */
async function startWaitingTask(bed: TestBed, node: MusterNode, name: string) {
  const flag = join(await bed.sharedDirectory(name), 'go');
  const script = `until [ -e ${flag} ]; do sleep 0.1; done; echo done`;
  const id = await node.submit(['--isolation', 'none'], 'sh', '-c', script);
  await node.untilTask(id, 'runs', ({ state }) => state === 'running');
  return async () => {
    await writeFile(flag, '');
    const task = await node.untilTask(id, 'completes', ({ state }) => state === 'completed');
    assert.equal(task.attempt, 1);
    assert.equal(await node.expect('tasks', 'logs', id), 'done\n');
  };
}

describe('privilege separation', () => {
  let bed: TestBed;
  let node: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [node] = await bed.cluster(['root'], withMemory);
  });

  test('no process with a listening socket runs as root', async () => {
    const server = ['python3', '-m', 'http.server', '8000'];
    await node.expect('deploy', 'web', '--port', '8000', '--', ...server);
    await node.expect('mem', 'alloc', '1m');
    // slirp4netns holds a UDP socket on the host for the task's datagrams, even if they have no route.
    const sender = `import socket, time
client = socket.socket(type=socket.SOCK_DGRAM)
while True: client.sendto(b'x', ('192.0.2.1', 9)); time.sleep(0.2)`;
    const task = await node.submit(['--network'], 'python3', '-c', sender);
    const all = await until('the gateway and slirp4netns listen', () => {
      const found = listeners(node);
      const has = (name: string) => found.some(({ commandLine }) => commandLine.includes(name));
      return has('__gateway') && has('slirp4netns') && found;
    });
    assert.deepEqual(
      all.filter(({ uid }) => uid === 0),
      [],
    );
    const uidOf = (name: string) => all.find(({ commandLine }) => commandLine.includes(name))?.uid;
    const { daemon, gateway, memory, egress } = serviceUids;
    assert.deepEqual(['__daemon', '__gateway', '__memory'].map(uidOf), [daemon, gateway, memory]);
    const router = all.find(({ commandLine }) => commandLine.includes('slirp4netns'));
    const status = readFileSync(`/proc/${router?.pid}/status`, 'latin1');
    assert.match(status, new RegExp(`^Uid:\\t\\d+(\\t${egress}){3}\\nGid:(\\t${egress}){4}$`, 'm'));
    // Capabilities in another user namespace do not apply to the host.
    assert.notEqual(
      readlinkSync(`/proc/${router?.pid}/ns/user`),
      readlinkSync('/proc/self/ns/user'),
    );
    await node.expect('tasks', 'cancel', task);
    await node.expect('services', 'remove', 'web', '--yes');
  });

  test("the daemon's user cannot change the files that root relies on", async () => {
    await writeFile(join(node.home, 'muster.toml'), '');
    for (const attack of [
      'echo >>muster.toml',
      'mv muster.toml x',
      'mv attempts x',
      'mv run x',
      'mv logs x',
      'touch attempts/active/x',
      'touch run/x',
      'ln -s 1:1:1 ports/1',
    ]) {
      const { stderr } = await runAs(serviceUids.daemon, node, `cd ${node.home} && ${attack}`);
      assert.match(stderr, /Permission denied|not permitted/, attack);
    }
  });

  test("other users can reach neither the node's keys nor the privileged process", async () => {
    const paths = ['ca', 'identity', 'secrets', 'store.sqlite', 'muster.sock', 'run/daemon'];
    const script = `cd ${node.home} && for p in ${paths.join(' ')}; do [ -r $p -o -w $p ] && echo $p; done; echo end`;
    for (const uid of [serviceUids.gateway, serviceUids.memory, serviceUids.files, 65_534])
      assert.equal((await runAs(uid, node, script)).stdout, 'end\n', `uid ${uid}`);
  });

  test('the gateway and the memory server can read no private file, and write only their own', async () => {
    await node.expect('mem', 'alloc', '1m', '--persist');
    // Root lists the paths, because these users can enter directories that they cannot list.
    const find = [
      '-path',
      join(node.home, 'attempts'),
      '-prune',
      '-o',
      '-type',
      'f,s',
      '-printf',
      '%P ',
    ];
    const paths = (await node.machine.expect('find', node.home, ...find)).split(' ');
    const script = `cd ${node.home} && for p in ${paths.join(' ')}; do [ -r $p -o -w $p ] && echo $p; done`;
    const reachable = async (uid: number) =>
      (await runAs(uid, node, script)).stdout
        .split('\n')
        .filter((path) => !['', 'muster.toml', 'node.json'].includes(path));
    const othersThan = async (uid: number, restartFiles: string) =>
      (await reachable(uid)).filter((path) => !path.startsWith(restartFiles));
    assert.deepEqual(await othersThan(serviceUids.gateway, 'run/gw/'), ['run/net-gw']);
    const regionFiles = paths.filter((path) => path.startsWith('memory/'));
    assert.ok(regionFiles.length > 0);
    assert.deepEqual(await othersThan(serviceUids.memory, 'run/mem/'), regionFiles);
  });

  test('a crash of the privileged process restarts it, and no task', async () => {
    const finish = await startWaitingTask(bed, node, 'crash');
    const pid = privilegedPid(node);
    assert.ok(pid !== undefined);
    process.kill(pid, 'SIGKILL');
    assert.equal(await node.expect('run', '--', 'echo', 'again'), 'again\n');
    assert.notEqual(privilegedPid(node), pid);
    await finish();
  });

  test('a gateway and a memory server that crash while the daemon is down are restarted', async () => {
    await node.expect(
      'deploy',
      'web',
      '--port',
      '8000',
      '--',
      'python3',
      '-m',
      'http.server',
      '8000',
    );
    const handle = (await node.expect('mem', 'alloc', '1m', '--persist')).trim();
    const ca = join(node.machine.directory, 'ca.pem');
    await node.machine.expect('curl', '-sk', '-o', ca, 'https://127.0.0.1:7443/ca.pem');
    const curl = [
      '-sf',
      '--cacert',
      ca,
      '--resolve',
      'web.local:443:127.0.0.1',
      'https://web.local/',
    ];
    const isServed = async () => (await node.machine.execute('curl', curl)).exitCode === 0;
    const serverPids = () => [
      ...new Set(
        listeners(node)
          .filter(({ commandLine }) => / __(gateway|memory) /.test(commandLine))
          .map(({ pid }) => pid),
      ),
    ];
    await until('the service is served', isServed);
    await assertServersConfined(node);
    await node.stop();
    for (let crash = 0; crash < 2; crash++) {
      const old = serverPids();
      assert.equal(old.length, 2);
      for (const pid of old) process.kill(pid, 'SIGKILL');
      await until(
        'both servers listen again',
        () => serverPids().filter((pid) => !old.includes(pid)).length === 2,
      );
      await until('the service is served again', isServed);
    }
    const restarted = serverPids();
    await node.up(withMemory);
    assert.match(
      await until('the region is found', () => node.expect('mem', 'stat', handle)),
      /1 MiB/,
    );
    assert.deepEqual(serverPids(), restarted);
    await node.down('--kill-tasks');
    await until('the privileged process exits', () => privilegedPid(node) === undefined);
    assert.deepEqual(serverPids(), []);
    await node.up(withMemory);
    await node.expect('services', 'remove', 'web', '--yes');
  });

  test('join and doctor do not listen on the network as root', async () => {
    const newcomer = await bed.node('newcomer');
    // Hide the cluster, so that each command listens for several seconds.
    const env = { MUSTER_BEACON_PORT: '47200', MUSTER_NTP_SERVERS: '10.77.0.99' };
    for (const command of [['join', '--yes'], ['doctor']]) {
      const running = newcomer.start(command, { env });
      await until('the beacon socket is open', async () =>
        (await newcomer.machine.expect('ss', '-Hlun')).includes(':47200 '),
      );
      assert.deepEqual(
        listeners(newcomer).map(({ uid }) => uid),
        [serviceUids.daemon],
      );
      running.signal('SIGKILL');
      await until('the listener exits with the command', () => listeners(newcomer).length === 0);
    }
  });

  test('a data directory that belongs to root is migrated, and its task keeps running', async () => {
    const finish = await startWaitingTask(bed, node, 'migration');
    await node.stop();
    await writeFile(join(node.home, 'unrelated'), '');
    const names = (await readdir(node.home)).filter((name) => name !== 'attempts');
    await node.machine.expect('chown', '-hR', '0:0', ...names.map((name) => join(node.home, name)));
    await node.machine.expect('sh', '-c', 'chown 0:0 "$0" && chmod 00711 "$0"', node.home);
    await node.up(withMemory);
    await finish();
    assert.equal((await lstat(join(node.home, 'unrelated'))).uid, 0);
  });

  test('the privileged process of a lent machine rejects what a compromised daemon could request', async (t) => {
    const victim = await bed.node('victim');
    const env = { MUSTER_WORKER_ISOLATION_MIN: 'sandbox' };
    await victim.up({ env });
    await markLent(victim.home);
    t.after(() => victim.resume());
    const channel = await takeDaemonsPlace(victim);
    const key = { taskId: 'hostile', attempt: 1 };
    const directory = join(victim.home, 'attempts/active/hostile.1');
    await mkdir(join(directory, 'work'), { recursive: true });
    const launch = {
      key,
      directory,
      command: ['true'],
      env: {},
      stdin: false,
      isolationLevel: 'sandbox' as const,
      network: 'none' as const,
      outputBytes: 100,
      leased: false,
    };
    const attacks: Record<string, () => Promise<unknown>> = {
      'another directory': () => channel.call('driver.launch', { ...launch, directory: '/etc' }),
      'no sandbox': () => channel.call('driver.launch', { ...launch, isolationLevel: 'none' }),
      'a disk device': () => channel.call('driver.launch', { ...launch, devices: ['/dev/mem'] }),
      'an unshared directory': () =>
        channel.call('driver.launch', { ...launch, mounts: { '/m': '/etc' } }),
      'the path of a project': () =>
        channel.call('driver.launch', {
          ...launch,
          mounts: { '/m': '/etc' },
          mountOptions: { '/m': { project: 'shop' } },
        }),
      'a volume path': () =>
        channel.call('driver.launch', { ...launch, volumes: { '/v': '../..' } }),
      'a volume removal': () => channel.call('driver.removeVolume', { name: '../../ca' }),
      'a root shell': () => channel.call('terminal.isMainCommand', { command: ['id'] }),
      'a password guess': () =>
        channel.call('accounts.verify', { account: 'root', password: 'x', remoteHost: '' }),
      'a parent directory': () => channel.call('files.clearWork', { directory: `${directory}/..` }),
      'a tree outside the cache': () =>
        channel.call('driver.launch', { ...launch, trees: ['../../../../../../etc'] }),
      'a snapshot of a host directory': () => {
        const query = { pattern: '*', isCheckpoint: false };
        return channel.call('files.startSnapshot', { directory: '/etc', query, socket: 0 });
      },
    };
    for (const [name, attack] of Object.entries(attacks))
      await assert.rejects(attack(), { name: 'MusterError' }, name);
    const container = { host_paths: [{ source: '/', target: '/host' }] };
    await assert.rejects(
      channel.call('driver.launch', { ...launch, image: 'a.oci', container }),
      /a lent machine allows neither/,
    );
    // The unmodified request is valid, so each rejection above was caused by its attack.
    await channel.call('driver.launch', launch);
    channel.close();
  });

  test('a compromised daemon cannot start attempts outside the lending rules', async (t) => {
    const victim = await bed.node('lender');
    await victim.up();
    await victim.expect('lend', 'set', '--cpus', '0.5', '--memory', '256m');
    await markLent(victim.home);
    for (const attack of ['rm -f lent', 'mv lending.json x', 'echo {} >lending.json']) {
      const { stderr } = await runAs(serviceUids.daemon, victim, `cd ${victim.home} && ${attack}`);
      assert.match(stderr, /Permission denied|not permitted/, attack);
    }
    t.after(() => victim.resume());
    let channel = await takeDaemonsPlace(victim);
    t.after(() => channel.close());
    const keyOf = (taskId: string) => ({ taskId, attempt: 1 });
    const launch = async (taskId: string, limits: Partial<Launch> = {}) => {
      const directory = join(victim.home, `attempts/active/${taskId}.1`);
      await mkdir(join(directory, 'work'), { recursive: true });
      await channel.call('driver.launch', {
        key: keyOf(taskId),
        directory,
        command: ['sleep', '601'],
        env: {},
        stdin: false,
        isolationLevel: 'sandbox',
        network: 'none',
        outputBytes: 100,
        leased: false,
        ...limits,
      });
    };
    const sleeper = async (seconds: number) =>
      (await victim.machine.execute('pgrep', ['-xf', `sleep ${seconds}`])).stdout.trim() ||
      undefined;
    await launch('unlimited', { command: ['sleep', '602'] });
    const pid = await until('the attempt runs', () => sleeper(602));
    const membership = await victim.machine.expect('cat', `/proc/${pid}/cgroup`);
    const limits = readProcessLimits((path) =>
      path.endsWith('self/cgroup') ? membership : readControl('/', path),
    );
    assert.deepEqual([limits.cpus, limits.memoryBytes], [0.5, 256 << 20]);
    await launch('first', { cpus: 0.4 });
    await until('the attempt runs', () => sleeper(601));

    // A new privileged process knows the reservations, although the attempts are not adopted.
    channel = await takeDaemonsPlace(victim);
    await assert.rejects(launch('second', { cpus: 0.2 }), { details: /free CPUs/ });
    await assert.rejects(launch('second', { memoryBytes: 200 << 20 }), { details: /free memory/ });
    await channel.call('files.retire', {
      keys: [keyOf('first')],
      keep: { output: false, work: false },
    });
    await until('the retired attempt is killed', async () => (await sleeper(601)) === undefined);
    await launch('second', { cpus: 0.2 });

    const day =
      ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'][(new Date().getDay() + 3) % 7] ?? '';
    await withLenderChange(victim.home, { hours: day }, async () => {});
    await assert.rejects(launch('third'), { details: /outside lending hours/ });
    await withLenderChange(victim.home, { hours: null, is_on: false }, async () => {});
    await assert.rejects(launch('third'), { details: /turned off/ });
  });

  test('adopting a finished attempt with a forged claim gives no access as root', async (t) => {
    const canaries = await bed.sharedDirectory('claim');
    const supervisor = node.machine.start('sh', ['-c', 'echo $$; sleep 600; :']);
    const pid = Number(
      await until(
        'the root process has started',
        () => Number(supervisor.stdout) > 0 && supervisor.stdout,
      ),
    );
    t.after(() => node.resume());
    const channel = await takeDaemonsPlace(node);
    t.after(() => channel.close());
    const key = { taskId: 'forged', attempt: 1 };
    const directory = join(node.home, 'attempts/active/forged.1');
    await mkdir(join(directory, 'work'), { recursive: true });
    // The launch record and the claim in the journal both name a root process as the runner.
    const script = `ticks=$(cut -d' ' -f22 /proc/${pid}/stat) boot=$(cat /proc/sys/kernel/random/boot_id)
      runner=${node.home}/attempts/${driverDirectoryName}/runners/${pid}.$ticks.$boot
      mkdir -p $runner; { echo claim active/forged.1; times; } >$runner/journal
      printf '{"runner":{"pid":${pid},"startTicks":%s,"bootId":"%s"},"journalOffsetBytes":0,"launchedAt":0,
        "isolationLevel":"none","outputBytes":100}' $ticks $boot >${directory}/launch.json`;
    await node.machine.expect('sh', '-c', script);
    assert.equal(await channel.call('driver.adopt', { key, directory }), 'running');
    const command = ['touch', join(canaries, 'entered')];
    await channel.call('driver.check', { key, command, timeoutMs: 10_000 });
    await channel.call('driver.signal', { key, signal: 'SIGKILL' });
    assert.deepEqual(await readdir(canaries), []);
    await node.machine.expect('pgrep', '-P', String(pid), 'sleep');
  });

  test('the daemon cannot type into the terminal from which root started it', async () => {
    const status = readFileSync(`/proc/${await node.pid()}/status`, 'latin1');
    assert.match(status, /^Seccomp:\s+2$/m);
    const filter = join(import.meta.dirname, '../../../src/lib/linux/restrict-syscalls.ts');
    const inject = 'import fcntl, termios; fcntl.ioctl(0, termios.TIOCSTI, b"x")';
    const script = `(await import(${JSON.stringify(filter)})).forbidTerminalInjection();
      process.execve('/usr/bin/env', ['env', 'python3', '-c', ${JSON.stringify(inject)}], process.env)`;
    const { stderr } = await node.machine.execute(process.execPath, ['-e', script]);
    assert.match(stderr, /Operation not permitted/);
  });

  describe("files that the daemon's user has planted", () => {
    let victim: MusterNode;
    let canary: string;
    const attack = async (script: string) => {
      const { exitCode, stderr } = await runAs(
        serviceUids.daemon,
        victim,
        `cd ${victim.home} && ${script}`,
      );
      assert.equal(exitCode, 0, stderr);
    };

    before(async () => {
      victim = await bed.node('planted');
      await victim.up();
      canary = join(victim.machine.directory, 'canary');
      await writeFile(canary, 'canary\n', { mode: 0o644 });
    });

    test('the daemon cannot create the configuration file', async () => {
      await assert.rejects(attack(`echo 'pam.enabled = "on"' >muster.toml`), /Permission denied/);
    });

    test('a restarted privileged process rejects a configuration file of any other user', async () => {
      const path = join(victim.home, 'muster.toml');
      await writeFile(path, 'pam.enabled = "on"');
      // The daemon can obtain files of an attempt's uid.
      await chown(path, 2_000_000_000, 0);
      const env = { MUSTER_HOME: victim.home, MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };
      const restarted = victim.start(['__privileged', '0'], { env });
      const { stderr } = await restarted.ended;
      await writeFile(path, '');
      await chown(path, 0, 0);
      assert.match(stderr, /muster\.toml must belong to root/);
    });

    test("a backup has neither root's files nor the daemon's version of the settings", async () => {
      const hidden = join(victim.machine.directory, 'private/project');
      await mkdir(dirname(hidden), { mode: 0o700 });
      await mkdir(hidden, { mode: 0o755 });
      await writeFile(join(hidden, 'store.sqlite'), 'canary', { mode: 0o644 });
      const backUp = (name: string, script: string, files: string[]) =>
        backUpAsRoot(victim.home, join(victim.machine.directory, name), async (directory) => {
          await attack(`staged=${directory}; ${script}`);
          return { directory, files };
        });
      await assert.rejects(backUp('linked', `ln -s ${hidden} $staged`, ['store.sqlite']));
      const script = 'mkdir -p $staged/run && echo x | tee $staged/muster.toml $staged/run/planted';
      const { directory, files } = await backUp('forged', script, ['muster.toml', 'run/planted']);
      assert.deepEqual(files, ['muster.toml']);
      assert.equal(readFileSync(join(directory, 'muster.toml'), 'utf8'), '');
    });

    test('doctor does not follow links as root', async () => {
      await attack(`mv identity/membership.json kept && ln -s ${canary} identity/membership.json`);
      await victim.muster(['doctor']);
      await attack('mv kept identity/membership.json');
      assert.equal((await stat(canary)).mode & 0o777, 0o644);
    });

    test("a start neither gives away root's files nor approves shares", async () => {
      await victim.stop();
      // Root creates what the daemon could obtain from a container, or without fs.protected_hardlinks.
      await link(canary, join(victim.home, 'identity.old-1'));
      await markLent(victim.home);
      await rm(join(victim.home, 'lending.json'));
      await attack(`echo '{"directories":["/etc"]}' >lending.json`);
      await victim.up();
      assert.deepEqual(
        [
          (await stat(canary)).uid,
          readFileSync(join(victim.home, 'lending.json'), 'utf8').includes('/etc'),
        ],
        [0, false],
      );
    });

    test('a start does not open a log file that is a second name for another file', async () => {
      await victim.stop();
      await rm(victim.logPath);
      await link(canary, victim.logPath);
      await victim.expect('up', '--detach');
      await victim.expect('down');
      assert.equal(readFileSync(canary, 'utf8'), 'canary\n');
    });
  });

  test('a node starts from a directory that only root can read, and leaves it private', async () => {
    const machine = await bed.machine('private');
    await chmod(machine.directory, 0o700);
    const source = join(import.meta.dirname, '../../..');
    // Keep the public copy out of the host's /var/lib.
    await machine.expect('mount', '-t', 'tmpfs', '-o', 'mode=755', 'tmpfs', '/var/lib');
    const program = join(machine.directory, 'muster');
    if (builtExecutable) await copyFile(builtExecutable, program);
    else
      await machine.expect(join(source, 'muster'), '__program', `linux-${process.arch}`, program);
    const env = { MUSTER_HOME: join(machine.directory, 'home'), MUSTER_MEMORY_LEND: '0' };
    const daemon = machine.start(program, ['up'], { env });
    await until('the node is up', () => daemon.stdout.includes('is up'));
    const { stdout } = await machine.execute(program, ['run', '--', 'echo', 'hello'], { env });
    assert.equal(stdout, 'hello\n');
    const backup = join(machine.directory, 'backup');
    assert.equal(
      (await machine.execute(program, ['admin', 'backup', backup], { env })).exitCode,
      0,
    );
    assert.equal((await stat(join(backup, 'store.sqlite'))).uid, 0);
    assert.equal((await stat(machine.directory)).mode & 0o777, 0o700);
    await machine.execute(program, ['down'], { env });
    assert.equal((await daemon.ended).exitCode, 0);
  });
});
