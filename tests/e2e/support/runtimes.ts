/** Prepares a test machine to run images: without an engine, with Docker or with Podman. */
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import type { Machine } from './machine.ts';

/** Starts Docker with the data that it had before the machine was powered off. */
export async function startDocker(machine: Machine): Promise<Record<string, string>> {
  const directory = join(machine.directory, 'docker');
  await machine.expect('sh', '-c', 'mkdir -p "$0"; rm -rf "$0/exec" "$0/pid"', directory);
  const env = { DOCKER_HOST: `unix://${directory}/socket` };
  machine.start(
    'dockerd',
    [
      ...[`--data-root=${directory}/data`, `--exec-root=${directory}/exec`],
      ...[`--pidfile=${directory}/pid`, `--host=${env.DOCKER_HOST}`],
      '--exec-opt=native.cgroupdriver=cgroupfs',
    ],
    { isLongRunning: true },
  );
  await until(
    'Docker responds',
    async () => (await machine.execute('docker', ['info'], { env })).exitCode === 0,
  );
  return env;
}

/** Each function prepares the machine, and returns the environment of its node. */
export const runtimes: Readonly<
  Record<string, (machine: Machine) => Promise<Record<string, string>>>
> = {
  runc: () => Promise.resolve({}),
  async dockerd(machine) {
    const directory = join(machine.directory, 'docker');
    await mkdir(directory);
    await machine.expect('mount', '-t', 'tmpfs', 'engine', directory);
    const env = await startDocker(machine);
    return { ...env, MUSTER_WORKER_ISOLATION_MAX: 'container' };
  },
  async podman(machine) {
    const directory = join(machine.directory, 'podman');
    await mkdir(directory);
    await machine.expect('mount', '-t', 'tmpfs', 'engine', directory);
    const settings = `${directory}.conf`;
    const storage = `${directory}-storage.conf`;
    const ulimits = 'default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]';
    const engine = `cgroup_manager = "cgroupfs"\nevents_logger = "file"\nruntime = "runc"\ntmp_dir = "${directory}/work"`;
    await writeFile(settings, `[containers]\n${ulimits}\n[engine]\n${engine}\n`);
    const paths = `graphroot = "${directory}/root"\nrunroot = "${directory}/run"`;
    await writeFile(storage, `[storage]\ndriver = "vfs"\n${paths}\n`);
    return {
      CONTAINERS_CONF: settings,
      CONTAINERS_STORAGE_CONF: storage,
      DOCKER_HOST: `unix://${directory}/none`,
      MUSTER_WORKER_ISOLATION_MAX: 'container',
    };
  },
};

/** The reason to skip a test of this runtime, or false. */
export function runtimeSkipReason(runtime: string): string | false {
  const isInstalled = ['/usr/bin', '/usr/sbin'].some((path) => existsSync(join(path, runtime)));
  return !isInstalled && `${runtime} is not installed`;
}
