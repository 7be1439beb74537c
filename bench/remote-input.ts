/** Benchmark of a task input that travels to another node. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { programArguments } from '../src/lib/subprocess.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { median, spread } from './support/median.ts';
import { cpuMilliseconds, startPair } from './support/node.ts';
import { record } from './support/results.ts';

const execute = promisify(execFile);
const mebibytes = 256;
const rounds = 3;

/** sshd serves one connection on its standard streams. A private /run holds the directory that it needs. */
const sshConfig = (directory: string) => `IdentityFile ${directory}/key
UserKnownHostsFile /dev/null
StrictHostKeyChecking no
ProxyCommand unshare --mount sh -c 'mount -t tmpfs tmpfs /run && mkdir -m 755 /run/sshd && \
exec /usr/sbin/sshd -i -f /dev/null -h ${directory}/key -o StrictModes=no -o AuthorizedKeysFile=${directory}/key.pub'
`;

/** Times `muster run` with a new input on another node, in turns with rsync over SSH. It needs root. */
export async function run(): Promise<void> {
  await ensurePackages(['openssh-client', 'openssh-server', 'rsync']);
  await using cleanup = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rm(directory, { recursive: true }));
  // The first automatic backup would otherwise encrypt an input during the measurement.
  const { nas, rig } = await startPair(cleanup, { MUSTER_BACKUPS_FILES_MAX: '0' });
  const env = { PATH: '/usr/bin:/bin', HOME: directory, MUSTER_HOME: nas.home };
  const timed = async (program: string, ...args: readonly string[]) => {
    const startMs = performance.now();
    await execute(program, args, { env, cwd: directory });
    return Math.round(performance.now() - startMs);
  };
  const muster = programArguments(import.meta.resolve('../src/main.ts'));
  const runWith = (input: string) =>
    timed(process.execPath, ...muster, 'run', '--on', 'rig', '--input', input, 'true');
  await timed('ssh-keygen', '-t', 'ed25519', '-N', '', '-f', 'key');
  await writeFile(join(directory, 'config'), sshConfig(directory));
  // The first input starts the worker's helper processes.
  await runWith('config');

  const ratios = [];
  for (let round = 0; round < rounds; round++) {
    const name = `input-${round}`;
    await writeFile(join(directory, name), randomBytes(mebibytes << 20), { flush: true });
    const target = `rig:${directory}/${name}.copy`;
    const rsyncMs = await timed('rsync', '--fsync', '--rsh', 'ssh -F config', name, target);
    const cpuBeforeMs = cpuMilliseconds(rig.process.pid ?? 0);
    const ms = await runWith(name);
    const cpuMs = cpuMilliseconds(rig.process.pid ?? 0) - cpuBeforeMs;
    console.log(`${ms} ms, worker daemon CPU ${cpuMs} ms; rsync over SSH: ${rsyncMs} ms`);
    ratios.push(rsyncMs / ms);
  }
  console.log(`${spread(ratios)} × as fast as rsync over SSH`);
  const name = `A new ${mebibytes} MiB input to another node: throughput relative to \`rsync --fsync\` over SSH`;
  record(name, median(ratios), '×');
}
