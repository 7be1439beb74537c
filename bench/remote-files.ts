/** Benchmark of large files that travel between machines. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { startPair } from './support/node.ts';
import { record } from './support/results.ts';
import { sshConfig } from './support/ssh.ts';

const execute = promisify(execFile);
const mebibytes = 512;
const rounds = 3;

/** Times `muster run` with a large remote input or output, in turns with rsync over SSH. It needs root. */
export async function run(): Promise<void> {
  await ensurePackages(['openssh-client', 'openssh-server', 'rsync']);
  await using cleanup = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rm(directory, { recursive: true }));
  // The first automatic backup would otherwise encrypt an input during the measurement.
  const muster = buildMuster(directory);
  const { nas } = await startPair(cleanup, { MUSTER_BACKUPS_FILES_MAX: '0' });
  const env = { PATH: '/usr/bin:/bin', HOME: directory, MUSTER_HOME: nas.home };
  const timed = async (program: string, ...args: readonly string[]) => {
    const startMs = performance.now();
    await execute(program, args, { env, cwd: directory });
    return Math.round(performance.now() - startMs);
  };
  await timed('ssh-keygen', '-t', 'ed25519', '-N', '', '-f', 'key');
  await writeFile(join(directory, 'config'), sshConfig(directory));
  const { key } = await nas.client.request('POST /keys', { name: 'bench', role: 'admin' });
  const overTls = ['MUSTER_SERVER=127.0.77.1', `MUSTER_API_KEY=${key}`];
  const runOn = (node: string, args: readonly string[], variables: readonly string[] = []) =>
    timed('env', ...variables, muster, 'run', '--no-stdin', '--on', node, ...args);
  const rsync = (from: string, to: string) =>
    timed('rsync', '--fsync', '--rsh', 'ssh -F config', from, to);
  const push = (name: string) => rsync(name, `rig:${directory}/copy`);
  // The first input starts a worker's helper processes.
  for (const node of ['nas', 'rig']) await runOn(node, ['--input', 'config', 'true']);

  const comparisons = [
    {
      what: 'input over TLS',
      min: 1.1,
      peer: push,
      own: (name: string) => runOn('nas', ['--input', name, 'true'], overTls),
    },
    {
      what: 'input to another node',
      min: 0.9,
      peer: push,
      own: (name: string) => runOn('rig', ['--input', name, 'true']),
    },
    {
      what: 'output from another node',
      min: 0.9,
      peer: (name: string) => rsync(`rig:${directory}/${name}`, 'copy'),
      async own() {
        // A command that named the local file would receive it as an input.
        const write = `yes ${randomBytes(8).toString('hex')} | head -c ${mebibytes}M >out`;
        const ms = await runOn('rig', ['--output', 'out', 'sh', '-c', write]);
        // The time in which the task writes its output is not a part of the transfer.
        const { items } = await nas.client.request('GET /tasks');
        return ms - (items[0]?.execution_ms ?? 0);
      },
    },
  ];
  for (const { what, min, peer, own } of comparisons) {
    const ratios = [];
    for (let round = 0; round < rounds; round++) {
      const name = await writeLarge(directory);
      const rsyncMs = await peer(name);
      const ms = await own(name);
      console.log(`${what}: ${ms} ms; rsync over SSH: ${rsyncMs} ms`);
      ratios.push(rsyncMs / ms);
      await timed('rm', '-f', name, 'copy', 'out');
      await timed('sync', '-f', '.');
    }
    console.log(`${what}: ${spread(ratios)} × as fast as rsync over SSH`);
    const name = `A new ${mebibytes} MiB ${what}: throughput relative to \`rsync --fsync\` over SSH`;
    record(name, median(ratios), '×', { min });
  }
}

/** Returns the name of a file whose content no cache has. */
async function writeLarge(directory: string): Promise<string> {
  const block = randomBytes(1 << 20);
  const name = `large-${block.toString('hex', 0, 8)}`;
  await using file = await open(join(directory, name), 'w');
  for (let at = 0; at < mebibytes; at++) await file.appendFile(block);
  await file.sync();
  return name;
}
