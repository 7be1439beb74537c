import { execFile, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from './until.ts';

const run = promisify(execFile);

export interface TestEngine {
  /** With what its clients find it. */
  readonly env: NodeJS.ProcessEnv;
  /** Runs a program in its network, where the ports of containers are. */
  inside(...command: readonly string[]): Promise<string>;
  /** As an upgrade does it. Resolves when it answers again. */
  restart(containers: 'end' | 'live on'): Promise<void>;
  stop(): Promise<void>;
}

/** Why there can be no engine here; null: there can. */
export function noEngineBecause(): string | null {
  if (process.getuid?.() !== 0) return 'needs root';
  return existsSync('/usr/sbin/dockerd') ? null : 'docker.io is not installed';
}

/** A Docker of its own, in a network of its own: nothing of the machine's is touched, its disk neither. */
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
  const places = [memory, starter, socket, settingsFile];
  const command = ['--net', '--mount', '--', 'sh', '-c', script, 'sh', ...places];
  const daemon = spawn('unshare', command, { stdio: 'ignore' });
  const ended = new Promise((resolve) => daemon.on('exit', resolve).on('error', resolve));
  const env = { ...process.env, DOCKER_HOST: `unix://${socket}` };
  const answers = async () => {
    await run('docker', ['version'], { env });
    return true;
  };
  await until('the engine answers', answers);
  const pid = async () => Number(await readFile(settings.pidfile, 'utf8'));
  return {
    env,
    inside: async (...words) =>
      (await run('nsenter', [`--net=/proc/${daemon.pid}/ns/net`, '--', ...words])).stdout,
    async restart(containers) {
      await writeFile(
        settingsFile,
        JSON.stringify({ ...settings, 'live-restore': containers === 'live on' }),
      );
      const before = await pid();
      // It reads again what is to become of them.
      process.kill(before, 'SIGHUP');
      await until('the engine has read its settings', async () => {
        const { stdout } = await run('docker', ['info', '--format', '{{.LiveRestoreEnabled}}'], {
          env,
        });
        return stdout.trim() === String(containers === 'live on');
      });
      process.kill(before, 'SIGTERM');
      await until('another engine runs', async () => (await pid()) !== before);
      await until('the engine answers', answers);
    },
    async stop() {
      await rm(settingsFile);
      process.kill(await pid(), 'SIGTERM');
      await ended;
      await rm(directory, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}
