/** Finds the etcd program, and checks that a machine is fit to run it. */

import { open, readFile, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { runProgram, userEnvironment } from '../lib/system/programs.ts';

/**
 * The free disk space required. etcd preallocates two write-ahead log files of 64 MB, and the replica
 * needs space too.
 */
const freeBytesMin = 256 << 20;
/** The slowest acceptable fsync. etcd loses elections if an fsync takes much of its election timeout. */
const fsyncMsMax = 250;
const fsyncSamples = 9;

const installCommands: readonly (readonly [RegExp, string])[] = [
  [/debian|ubuntu/, 'sudo apt install etcd-server && sudo systemctl disable --now etcd'],
  [/fedora|rhel|centos/, 'sudo dnf install etcd'],
  [/suse/, 'sudo zypper install etcd'],
  [/alpine/, 'sudo apk add etcd'],
  [/nixos/, 'nix profile install nixpkgs#etcd'],
];

/** Returns the command that installs etcd, given the content of /etc/os-release. */
export function etcdInstallCommand(osRelease: string): string {
  const ids = osRelease.match(/^ID(_LIKE)?=.*$/gm)?.join(' ') ?? '';
  const [, command] = installCommands.find(([pattern]) => pattern.test(ids)) ?? [];
  return command ?? 'download it from https://etcd.io and put it on the PATH of the daemon';
}

/** The environment of etcd. It omits `ETCD_*` variables, which would conflict with the flags. */
export function etcdEnvironment(): NodeJS.ProcessEnv {
  // etcd 3.4 starts on these architectures only if the variable names them.
  const isExperimental = process.arch === 'arm64' || process.arch === 'arm';
  return {
    PATH: userEnvironment()['PATH'],
    ...(isExperimental && { ETCD_UNSUPPORTED_ARCH: process.arch }),
  };
}

/** Returns the minor version, such as `3.4`. Rejects with UNSATISFIABLE if etcd is missing or too old. */
export async function etcdVersion(env = etcdEnvironment()): Promise<string> {
  const options = { env, timeoutMs: 8000 };
  const output = await runProgram('etcd', ['--version'], options).catch(() => '');
  const [, minor] = /^etcd Version: 3\.(\d+)/m.exec(output) ?? [];
  if (Number(minor) >= 4) return `3.${minor}`;
  const command = etcdInstallCommand(await readFile('/etc/os-release', 'utf8').catch(() => ''));
  throw new MusterError('UNSATISFIABLE', 'etcd 3.4 or later is not installed', {
    details: 'several controllers need etcd on each of their machines; Muster starts it itself',
    suggestion: `install etcd on that machine: ${command}`,
  });
}

/** Rejects with STORAGE_FULL or UNSATISFIABLE if the disk is too full or too slow for etcd. */
export async function checkDisk(directory: string, clock: Clock): Promise<void> {
  const { bavail, frsize } = await statfs(directory);
  if (bavail * frsize < freeBytesMin) {
    throw new MusterError('STORAGE_FULL', 'the disk has too little free space for etcd', {
      details: `${directory} needs ${freeBytesMin >> 20} MiB`,
      suggestion: 'free some space, then try again',
    });
  }
  const medianMs = await medianFsyncMs(join(directory, 'fsync-check'), clock);
  if (medianMs <= fsyncMsMax) return;
  throw new MusterError('UNSATISFIABLE', 'the disk is too slow for etcd', {
    details: `an fsync in ${directory} takes ${Math.round(medianMs)} ms; the limit is ${fsyncMsMax} ms`,
    suggestion: 'move MUSTER_HOME to a faster disk, or choose another machine',
  });
}

async function medianFsyncMs(path: string, clock: Clock): Promise<number> {
  await using file = await open(path, 'w', 0o600);
  await rm(path);
  const times: number[] = [];
  while (times.length < fsyncSamples) {
    const startMs = clock.now();
    await file.write(Buffer.alloc(4096));
    await file.datasync();
    times.push(clock.now() - startMs);
  }
  return times.toSorted((a, b) => a - b)[fsyncSamples >> 1] ?? 0;
}
