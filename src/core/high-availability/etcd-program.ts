/** Finds the etcd program, and checks that a machine is fit to run it. */

import { existsSync } from 'node:fs';
import { mkdir, open, readFile, rename, rm, statfs, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import { bundledEtcdDirectory, bundledEtcdVersion } from '../../cluster/install/built-files.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { syncPath } from '../../lib/system/private-files.ts';
import { runProgram, userEnvironment } from '../../lib/system/programs.ts';

/**
 * The free disk space required. etcd preallocates two write-ahead log files of 64 MB, and the replica
 * needs space too.
 */
const freeBytesMin = 256 << 20;
/** The slowest acceptable fsync. etcd loses elections if an fsync takes much of its election timeout. */
const fsyncMsMax = 250;
const fsyncSamples = 9;

/** etcd's directory in the data directory. */
export const etcdDirectory = 'etcd';
export const recordName = 'member.json';
const bundledMinor = bundledEtcdVersion.replace(/\.\d+$/, '');

/** Where the bundled etcd is unpacked. The daemon can replace this file, so root must never run it. */
const unpackedPath = (home: string) => join(home, etcdDirectory, 'bin', 'etcd');

/**
 * The environment of etcd. It omits `ETCD_*` variables, which would conflict with the flags.
 * @param home Prefer the program that `selectEtcd` has unpacked there.
 */
export function etcdEnvironment(home?: string): NodeJS.ProcessEnv {
  // etcd 3.4 starts on these architectures only if the variable names them.
  const isExperimental = process.arch === 'arm64' || process.arch === 'arm';
  return {
    PATH: [home && dirname(unpackedPath(home)), userEnvironment()['PATH']]
      .filter(Boolean)
      .join(':'),
    ...(isExperimental && { ETCD_UNSUPPORTED_ARCH: process.arch }),
  };
}

/**
 * Returns the minor version, such as `3.4`. Rejects with UNSATISFIABLE if etcd is missing, too old, or
 * not the `needed` version.
 */
export async function etcdVersion(env = etcdEnvironment(), needed?: string): Promise<string> {
  const output = await runProgram('etcd', ['--version'], { env, timeoutMs: 8000 }).catch(() => '');
  const [, found, minor] = /^etcd Version: (3\.(\d+))/m.exec(output) ?? [];
  if (found && Number(minor) >= 4 && found === (needed ?? found)) return found;
  const version = needed ?? bundledMinor;
  throw new MusterError('UNSATISFIABLE', `etcd ${version} is not installed`, {
    details: `${found ? `the machine has etcd ${found}; ` : ''}releases of Muster contain etcd ${bundledMinor} for Linux with glibc 2.34 or later`,
    suggestion: `put etcd ${version} from your distribution or https://etcd.io on the daemon's PATH, without starting it`,
  });
}

/**
 * Selects the bundled etcd if it runs here and has the `needed` minor version, and otherwise the installed
 * one. An existing member keeps its program, because another version may be unable to read its data.
 */
export async function selectEtcd(
  home: string,
  needed?: string,
  bundle = bundledEtcdDirectory,
): Promise<string> {
  const path = unpackedPath(home);
  const archive = join(bundle, `${process.arch}.gz`);
  if (existsSync(join(home, etcdDirectory, recordName)))
    return await etcdVersion(etcdEnvironment(home), needed);
  if ((needed ?? bundledMinor) === bundledMinor && existsSync(archive)) {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    const program = await promisify(gunzip)(await readFile(archive));
    await writeFile(`${path}.new`, program, { mode: 0o700, flush: true });
    await rename(`${path}.new`, path);
    await syncPath(dirname(path));
    if (await succeeds(runProgram(path, ['--version'], { env: etcdEnvironment() })))
      return bundledMinor;
  }
  await rm(path, { force: true });
  return await etcdVersion(etcdEnvironment(), needed);
}

/** Rejects like `etcdVersion` if a controller has lost its etcd. */
export async function checkEtcd(home: string): Promise<void> {
  if (!existsSync(unpackedPath(home))) await etcdVersion();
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
