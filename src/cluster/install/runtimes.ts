/** Provides the Bun runtime that goes into the executable of each platform. */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import manifest from '../../../package.json' with { type: 'json' };
import { executableSuffix, type Platform } from '../../lib/executable.ts';
import { currentBuild } from '../../lib/system/build-info.ts';
import {
  findProgram,
  helperEnvironment,
  ProgramError,
  runProgram,
} from '../../lib/system/programs.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

interface RuntimePackage {
  readonly name: keyof typeof manifest.optionalDependencies;
  /**
   * The package's hash, copied from package-lock.json because Muster's npm package does not include
   * that file. A test checks that the two match.
   */
  readonly integrity: string;
}

export const runtimePackages: Readonly<Record<Platform, RuntimePackage>> = {
  'linux-x64': {
    name: '@oven/bun-linux-x64',
    integrity:
      'sha512-D42dKQKqEJGGJ7ECSHkF8BV2M/nTP6ZJPr1p1ph3LHo79R4WPicLRDewd9O7yLRnExExNmr033YebWE8INHAPg==',
  },
  'linux-arm64': {
    name: '@oven/bun-linux-aarch64',
    integrity:
      'sha512-2wuCl4uzDRyEcce91YcO/znzgCJPHNQ4tWp8tA24hreFW0jVlOwochNZ4ikPQ7rLFuh13ZpnWj766m3JcrVYhQ==',
  },
  'linux-x64-musl': {
    name: '@oven/bun-linux-x64-musl',
    integrity:
      'sha512-GMoAjsyAqgmE/8oOvyzs836TnfCbdzm3lH1ydY8W3SfttCw8WyfgrN/NSGep9umWH9wNYsjxHNv/IBXpDgTarA==',
  },
  'linux-arm64-musl': {
    name: '@oven/bun-linux-aarch64-musl',
    integrity:
      'sha512-uHMFw7IYa4SdOzGx2VOspHzhfnokhjDzijTBIXmLDLMlhruztINa8fPrglLXcO+NW72EczF1u/Uh6mFKs+tizQ==',
  },
  'android-arm64': {
    name: '@oven/bun-linux-aarch64-android',
    integrity:
      'sha512-tnhkoNPprz7dD40k/1fr9r1Q0M22TxVM6dAveeiGUjN+BSPCAWz3rIpgxjKTdR2LOWWOfo7lght/jlIsj8THYg==',
  },
  'windows-x64': {
    name: '@oven/bun-windows-x64',
    integrity:
      'sha512-9iCXtcNoh0fpbjttB6ee1m2nAJ2RNQSWbL4gW9DYW5NQfn61Twx/y3E3Ht5vlyD5eN3DKd5DaNJjkhy/IZ3+Fg==',
  },
  'darwin-arm64': {
    name: '@oven/bun-darwin-aarch64',
    integrity:
      'sha512-4TxAYZCfVYcbjWLSCJQHnSHy6MO+XcVeyntguKYiUZfuYsQAVb3M0urLb4e6GkUosL6r3hfbZUwvjKTiG3uNNQ==',
  },
  'darwin-x64': {
    name: '@oven/bun-darwin-x64',
    integrity:
      'sha512-89GflEv5byPV6J6z+Zxu0l6HOxoNp69bY1gDezNp9Cxjb1Oy+ZHf8+9XrOfEdPxgAItKGsQBzaJTGtHdFYEJRg==',
  },
};

/** Whether this process runs from source, on the platform's runtime from `node_modules`. */
export function isOwnRuntime(platform: Platform): boolean {
  return process.execPath.endsWith(`/${pathInPackages(platform)}`);
}

function pathInPackages(platform: Platform): string {
  return join(runtimePackages[platform].name, 'bin', `bun${executableSuffix(platform)}`);
}

/**
 * Returns the path of the runtime for a platform: the running one, or one that is downloaded into
 * `directory`. The bundler could download it too, but would not verify it.
 *
 * @param env Environment of the download, with any proxy and registry settings.
 */
export async function runtimeFor(
  platform: Platform,
  directory: string,
  env: Environment,
): Promise<string> {
  const own = await currentBuild();
  // An executable with machine code has only a part of the runtime, without the package manager.
  if (isOwnRuntime(platform) || (own?.platform === platform && !own.isMachineCode))
    return process.execPath;
  await mkdir(directory);
  const prepare = own?.isMachineCode ? npmInstaller : bunInstaller;
  await install(await prepare(runtimePackages[platform], directory), directory, env);
  return join(directory, 'node_modules', pathInPackages(platform));
}

/**
 * A command that installs a runtime from a lock file, and so rejects a package with another hash. The entry
 * has no `os` or `cpu` restriction, so the package is installed on every platform. The cache is empty,
 * because cached packages are not verified again.
 */
interface Installer {
  readonly program: string;
  readonly args: readonly string[];
  readonly env: Environment;
}

async function bunInstaller(
  { name, integrity }: RuntimePackage,
  directory: string,
): Promise<Installer> {
  const version = manifest.optionalDependencies[name];
  const project = { dependencies: { [name]: version } };
  const packages = { [name]: [`${name}@${version}`, '', {}, integrity] };
  const lock = { lockfileVersion: 1, workspaces: { '': project }, packages };
  await writeFile(join(directory, 'package.json'), JSON.stringify(project));
  await writeFile(join(directory, 'bun.lock'), JSON.stringify(lock));
  return {
    program: process.execPath,
    args: ['install', '--frozen-lockfile', '--ignore-scripts'],
    env: { BUN_BE_BUN: '1', BUN_INSTALL_CACHE_DIR: join(directory, 'cache') },
  };
}

/** A signed release builds no executables, so only the owner of a clone needs npm for this. */
async function npmInstaller(
  { name, integrity }: RuntimePackage,
  directory: string,
): Promise<Installer> {
  const program = findProgram('npm');
  if (program === undefined) throw new Error('an executable with machine code needs npm for this');
  const version = manifest.optionalDependencies[name];
  const project = { dependencies: { [name]: version } };
  const packages = { '': project, [`node_modules/${name}`]: { version, integrity } };
  await writeFile(join(directory, 'package.json'), JSON.stringify(project));
  await writeFile(
    join(directory, 'package-lock.json'),
    JSON.stringify({ lockfileVersion: 3, packages }),
  );
  const args = ['ci', '--ignore-scripts', '--no-audit', '--cache', join(directory, 'cache')];
  return { program, args, env: helperEnvironment };
}

async function install(
  { program, args, env }: Installer,
  directory: string,
  inherited: Environment,
): Promise<void> {
  const stopping = new AbortController();
  const stop = () => stopping.abort();
  process.once('SIGTERM', stop);
  try {
    await runProgram(program, args, {
      cwd: directory,
      env: { ...inherited, ...env },
      timeoutMs: null,
      signal: stopping.signal,
    });
  } catch (cause) {
    const output = cause instanceof ProgramError ? cause.output.stderr : '';
    const [, reason = 'the download failed'] =
      /^(?:error:|npm error(?! code)) (.*)$/m.exec(output) ?? [];
    throw new Error(reason, { cause });
  } finally {
    process.off('SIGTERM', stop);
  }
}
