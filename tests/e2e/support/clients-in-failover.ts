/** Commands that run while the leader loses power, for the failover test in controllers.test.ts. */
import assert from 'node:assert/strict';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import type { Running } from './execute.ts';
import type { MusterNode } from './muster-node.ts';
import type { TestBed } from './test-bed.ts';

const clients = join(import.meta.dirname, '../../../clients');
const python = `import muster, sys
with muster.connect() as c:
    print(c.rspawn(["true"], cpus=0.01, node="worker").wait(), flush=True)
    sys.stdin.readline()
    print(c.rspawn(["false"], cpus=0.01, node="worker").wait())
`;

async function outputOf(running: Running): Promise<string> {
  const { exitCode, stdout, stderr } = await running.ended;
  assert.equal(exitCode, 0, stderr);
  return stdout;
}

/**
 * Starts commands on the worker's machine. Call `duringFault` when the leader has been cut off, and
 * `check` once another controller has taken over.
 */
export async function startClients(bed: TestBed, leader: MusterNode, worker: MusterNode) {
  const directory = await bed.sharedDirectory('clients');
  const small = ['--on', worker.name, '--cpus', '0.01'];
  const open = (stdin: string) => ({ stdin, keepStdinOpen: true });
  const key = (
    await leader.expect('keys', 'create', '--name', 'laptop', '--role', 'admin', '-q')
  ).trim();
  await mkdir(join(directory, 'laptop'));
  const env = { XDG_CONFIG_HOME: join(directory, 'laptop') };
  const login = ['login', bed.lan.addressOf(leader.machine), '--cluster', 'lab'];
  await outputOf(worker.start(login, { env, stdin: key }));

  const local = worker.start(['run', ...small, '--name', 'local', '--', 'cat'], open('before\n'));
  // This command is connected to the leader itself.
  const remote = worker.start(['run', '--cluster', 'lab', ...small, '--', 'cat'], {
    ...open('before\n'),
    env,
  });
  const events = worker.start(['events', '--follow', '--kind', 'cluster'], { isLongRunning: true });
  const library = worker.machine.start('python3', ['-c', python], {
    ...open(''),
    env: { ...worker.env, PYTHONPATH: join(clients, 'python') },
  });
  await until('the commands are running', () =>
    [local, remote, library].every(({ stdout }) => stdout !== ''),
  );
  const logs = worker.start(['tasks', 'logs', 'local', '--follow']);
  await until('the log is being followed', () => logs.stdout !== '');
  await writeFile(join(directory, 'input'), 'input\n');
  let later: Promise<readonly string[]>;

  return {
    duringFault() {
      library.child.stdin?.end('\n');
      const files = [
        '--input',
        'input',
        '--output',
        'output',
        '--',
        'sh',
        '-c',
        'cat input - | tee output',
      ];
      later = Promise.all([
        outputOf(
          worker.start(['run', ...small, '--name', 'during', ...files], {
            cwd: directory,
            stdin: 'stdin\n',
          }),
        ),
        worker.expect(
          'run',
          '--array',
          '1-2',
          '--keep-order',
          '--no-stdin',
          ...small,
          '--',
          'echo',
          'element',
        ),
        worker.expect('deploy', 'idle', ...small, '-q', '--', 'sleep', '600'),
      ]);
      later.catch(() => {});
    },
    async check() {
      for (const { child } of [local, remote]) child.stdin?.end('after\n');
      for (const running of [local, remote, logs])
        assert.equal(await outputOf(running), 'before\nafter\n');
      assert.equal(await outputOf(library), '0\n1\n');
      const [run, array] = await later;
      assert.deepEqual([run, array], ['input\nstdin\n', 'element\nelement\n']);
      assert.equal(await readFile(join(directory, 'output'), 'utf8'), run);
      const tasks = await (await worker.client()).all('GET /tasks');
      assert.equal(tasks.filter(({ name }) => name === 'during').length, 1);
      await until('the event stream has resumed', () => events.stdout.includes('took over from'));
      events.signal('SIGKILL');
      await worker.expect('services', 'stop', 'idle');
      // The saved server is down.
      assert.match(
        await outputOf(worker.start(['status', '--cluster', 'lab'], { env })),
        /2 of 3 online/,
      );
    },
  };
}
