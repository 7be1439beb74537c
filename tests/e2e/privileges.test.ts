/** End-to-end tests of privilege separation on a node that is started as root. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { chmod, copyFile, lstat, mkdir, readdir, stat, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { RpcChannel } from '../../src/lib/rpc/channel.ts';
import { serviceUids } from '../../src/lib/system/service-users.ts';
import { privilegedSocketPath } from '../../src/privileged/paths.ts';
import type { PrivilegedOperations } from '../../src/privileged/protocol.ts';
import { builtExecutable } from '../support/muster-program.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';

const withMemory = { env: { MUSTER_MEMORY_LEND: '16m' } };

/** Returns the uid and command line of each process that has a listening TCP socket or a UDP socket. */
function listeners({ machine }: MusterNode): readonly { uid: number; commandLine: string }[] {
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
      return [{ uid: Math.min(...uids.map(Number)), commandLine }];
    } catch {
      // The process exited during the scan.
      return [];
    }
  });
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
    const all = await until('the gateway listens', () => {
      const found = listeners(node);
      return found.some(({ commandLine }) => commandLine.includes('__gateway')) && found;
    });
    assert.deepEqual(
      all.filter(({ uid }) => uid === 0),
      [],
    );
    const uidOf = (name: string) => all.find(({ commandLine }) => commandLine.includes(name))?.uid;
    const { daemon, gateway, memory } = serviceUids;
    assert.deepEqual(['__daemon', '__gateway', '__memory'].map(uidOf), [daemon, gateway, memory]);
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
        .filter((path) => !['', 'muster.toml'].includes(path));
    assert.deepEqual(await reachable(serviceUids.gateway), ['run/net-gw']);
    const regionFiles = paths.filter((path) => path.startsWith('memory/'));
    assert.ok(regionFiles.length > 0);
    assert.deepEqual(await reachable(serviceUids.memory), regionFiles);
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

  test('the privileged process rejects what a compromised daemon could request', async (t) => {
    const victim = await bed.node('victim');
    const env = { MUSTER_WORKER_ISOLATION_MIN: 'sandbox' };
    await victim.up({ env });
    // Take the frozen daemon's place when the privileged process restarts.
    await victim.pause();
    t.after(() => victim.resume());
    process.kill(privilegedPid(victim) ?? 0, 'SIGKILL');
    const channel = await until('the privileged process has restarted', async () => {
      const socket = connect(privilegedSocketPath(victim.home));
      const opened = new RpcChannel<PrivilegedOperations>({
        input: socket,
        output: socket,
        peer: 'it',
      });
      await opened.call('files.start', {});
      return opened;
    });
    await channel.call('driver.start', {});
    const key = { taskId: 'hostile', attempt: 1 };
    const directory = join(victim.home, 'attempts/active/hostile.1');
    await mkdir(join(directory, 'work'), { recursive: true });
    await victim.machine.expect('ln', '-s', '/etc', join(directory, 'work/link'));
    const launch = {
      key,
      directory,
      command: ['true'],
      env: {},
      stdin: false,
      isolationLevel: 2,
      network: 'none' as const,
      outputBytes: 100,
      leased: false,
    };
    const readFile = async (source: string) => {
      const files = [{ path: 'x', source, sizeBytes: 100, mode: 0o600 }];
      const { body } = await channel.call('files.stream', { directory, files, isPacked: false });
      assert.fail(`${source} was readable: ${String(await body.toArray())}`);
    };
    const attacks: Record<string, () => Promise<unknown>> = {
      'another directory': () => channel.call('driver.launch', { ...launch, directory: '/etc' }),
      'no sandbox': () => channel.call('driver.launch', { ...launch, isolationLevel: 0 }),
      'a disk device': () => channel.call('driver.launch', { ...launch, devices: ['/dev/mem'] }),
      'an unshared directory': () =>
        channel.call('driver.launch', { ...launch, mounts: { '/m': '/etc' } }),
      'a volume path': () =>
        channel.call('driver.launch', { ...launch, volumes: { '/v': '../..' } }),
      'a volume removal': () => channel.call('driver.removeVolume', { name: '../../ca' }),
      'a root shell': () => channel.call('terminal.isMainCommand', { command: ['id'] }),
      'a password guess': () =>
        channel.call('accounts.verify', { account: 'root', password: 'x', remoteHost: '' }),
      'a parent directory': () => channel.call('files.clearWork', { directory: `${directory}/..` }),
      'a relative source': () => readFile('../../../../../../../../etc/passwd'),
      'a linked source': () => readFile('work/link/passwd'),
    };
    for (const [name, attack] of Object.entries(attacks))
      await assert.rejects(attack(), { name: 'MusterError' }, name);
    // The unmodified request is valid, so each rejection above was caused by its attack.
    await channel.call('driver.launch', launch);
    channel.close();
  });

  test("a configuration file that the daemon's user created is rejected", async () => {
    const planted = await bed.node('planted');
    await planted.up();
    await planted.stop();
    await until('the privileged process has exited', () => privilegedPid(planted) === undefined);
    await runAs(
      serviceUids.daemon,
      planted,
      `echo 'worker.shell = "on"' >${planted.home}/muster.toml`,
    );
    await assert.rejects(planted.up(), { code: 'INVALID_CONFIG', message: /muster\.toml/ });
  });

  test('a node starts from a directory that only root can read, and leaves it private', async () => {
    const machine = await bed.machine('private');
    await chmod(machine.directory, 0o700);
    const source = join(import.meta.dirname, '../..');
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
    assert.equal((await machine.execute(program, ['backup', backup], { env })).exitCode, 0);
    assert.equal((await stat(join(backup, 'store.sqlite'))).uid, 0);
    assert.equal((await stat(machine.directory)).mode & 0o777, 0o700);
    await machine.execute(program, ['down'], { env });
    assert.equal((await daemon.ended).exitCode, 0);
  });
});
