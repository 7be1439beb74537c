/** Starts a private Docker daemon for container driver tests. */
import { execFile, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from './until.ts';

const run = promisify(execFile);

export interface TestEngine {
  /** The environment that points Docker clients at this daemon. */
  readonly env: NodeJS.ProcessEnv;
  /** Runs a program in the daemon's network namespace, where container ports are published. */
  runInNamespace(...command: readonly string[]): Promise<string>;
  /** Restarts the daemon, as an upgrade would, and waits until it responds. */
  restart(containers: 'end' | 'live on'): Promise<void>;
  stop(): Promise<void>;
}

/** Returns why Docker cannot be started here, or null if it can. */
export function engineSkipReason(): string | null {
  if (process.getuid?.() !== 0) return 'needs root';
  return existsSync('/usr/sbin/dockerd') ? null : 'docker.io is not installed';
}

/**
 * Starts dockerd in new network and mount namespaces, with its data on tmpfs, so the host is
 * unaffected.
 */
export async function startEngine(): Promise<TestEngine> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-engine-'));
  const socket = join(directory, 'docker.sock');
  const memory = join(directory, 'memory');
  await mkdir(memory);
  const settings = {
    'data-root': join(memory, 'data'),
    'exec-root': join(memory, 'exec'),
    pidfile: join(directory, 'pid'),
    hosts: ['fd://'],
    bip: '10.87.0.1/24',
    'default-address-pools': [{ base: '10.88.0.0/16', size: 24 }],
    'exec-opts': ['native.cgroupdriver=cgroupfs'],
  };
  const settingsFile = join(directory, 'daemon.json');
  await writeFile(settingsFile, JSON.stringify(settings));
  const script = 'ip link set lo up && mount -t tmpfs engine "$1" && exec python3 "$2" "$3" "$4"';
  const starter = join(import.meta.dirname, 'socket-activation.py');
  const scriptArguments = [memory, starter, socket, settingsFile];
  const command = ['--net', '--mount', '--', 'sh', '-c', script, 'sh', ...scriptArguments];
  const daemon = spawn('unshare', command, { stdio: 'ignore' });
  const exited = new Promise((resolve) => daemon.on('exit', resolve).on('error', resolve));
  const env = { ...process.env, DOCKER_HOST: `unix://${socket}` };
  const isResponding = async () => {
    await run('docker', ['version'], { env });
    return true;
  };
  await until('Docker responds', isResponding);
  const pid = async () => Number(await readFile(settings.pidfile, 'utf8'));
  return {
    env,
    runInNamespace: async (...args) =>
      (await run('nsenter', [`--net=/proc/${daemon.pid}/ns/net`, '--', ...args])).stdout,
    async restart(containers) {
      await writeFile(
        settingsFile,
        JSON.stringify({ ...settings, 'live-restore': containers === 'live on' }),
      );
      const before = await pid();
      // SIGHUP reloads the live-restore setting.
      process.kill(before, 'SIGHUP');
      await until('Docker has reloaded its settings', async () => {
        const { stdout } = await run('docker', ['info', '--format', '{{.LiveRestoreEnabled}}'], {
          env,
        });
        return stdout.trim() === String(containers === 'live on');
      });
      process.kill(before, 'SIGTERM');
      await until('a new dockerd is running', async () => (await pid()) !== before);
      await until('Docker responds', isResponding);
    },
    async stop() {
      await rm(settingsFile);
      process.kill(await pid(), 'SIGTERM');
      await exited;
      await rm(directory, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}
