/** Gives the loader access to this machine, and records what it reads for the controller. */

import { readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { readEnvFile } from '../../apps/compose/model/loader/env-file.ts';
import { loadProject } from '../../apps/compose/model/loader/load.ts';
import { Diagnostics } from '../../apps/compose/model/loader/value.ts';
import { invalidProject } from '../../apps/compose/model/refusal.ts';
import type { LocalPath, ProjectSource } from '../../apps/compose/model/translate/draft.ts';
import { serviceLimits } from '../../apps/services/limits.ts';
import { readSmallFile } from '../../client/small-file.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { decodeText } from '../../lib/text.ts';
import type { Environment } from '../environment.ts';
import { composeFileNames, projectDirectory } from './compose-directory.ts';

/** Returns undefined for a path that is missing or that this user cannot see. */
function statOf(path: string) {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
}

export class LocalSource implements ProjectSource {
  readonly directory: string;
  readonly files = new Map<string, string>();
  readonly paths = new Map<string, LocalPath>();
  /** Only the variables that the project refers to leave this machine. */
  readonly variables = new Map<string, string>();
  readonly #env: Environment;

  constructor(directory: string, env: Environment) {
    this.directory = directory;
    this.#env = env;
  }

  readonly variable = (name: string): string | undefined => {
    const value = Object.hasOwn(this.#env, name) ? this.#env[name] : undefined;
    if (value !== undefined) this.variables.set(name, value);
    return value;
  };

  read(path: string, isSecret = false): string | undefined {
    const stats = statOf(path);
    if (this.files.has(path) || stats === undefined || stats.isDirectory())
      return this.files.get(path);
    if (stats.size > serviceLimits.composeFileBytesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', `${path} is too large`, {
        details: `the limit is ${serviceLimits.composeFileBytesMax} bytes`,
      });
    }
    const bytes = readSmallFile(path, serviceLimits.composeFileBytesMax);
    // As in Docker, a secret is a copy of its file. The translation rejects one that is not text.
    this.files.set(path, isSecret ? bytes.toString() : decodeText(bytes, path));
    return this.files.get(path);
  }

  describe(path: string): LocalPath | undefined {
    const stats = this.paths.has(path) ? undefined : statOf(path);
    if (stats !== undefined) {
      const canCopy = stats.isDirectory()
        ? isSmall(path)
        : stats.isFile() && stats.size <= serviceLimits.copiedBytesMax;
      this.paths.set(path, {
        type: stats.isDirectory() ? 'directory' : 'file',
        ...(!canCopy && { is_too_large: true }),
      });
    }
    return this.paths.get(path);
  }
}

/** Whether this user can copy the whole directory within the limits. */
function isSmall(directory: string): boolean {
  let entries = 0;
  let bytes = 0;
  const pending = [directory];
  try {
    for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
      for (const name of readdirSync(next)) {
        const stats = statOf(join(next, name));
        if (stats?.isDirectory()) pending.push(join(next, name));
        else bytes += stats?.size ?? 0;
        entries += 1;
        if (entries > serviceLimits.copiedFilesMax || bytes > serviceLimits.copiedBytesMax)
          return false;
      }
    }
    return true;
  } catch {
    return false;
  }
}

/** Returns the override file that Docker Compose applies to a file that it found by itself. */
export function overrideOf(path: string): string | undefined {
  if (!composeFileNames.includes(basename(path))) return undefined;
  const candidates = ['yml', 'yaml'].map((suffix) => path.replace(/ya?ml$/, `override.${suffix}`));
  return candidates.find((candidate) => statOf(candidate)?.isFile());
}

/** The absolute paths of the files that replace `.env`, if any. */
export function envFilesOf(env: Environment, flags?: readonly string[]): string[] | undefined {
  return (flags ?? env['COMPOSE_ENV_FILES']?.match(/[^,]+/g))?.map((path) => resolve(path));
}

/** Returns the absolute paths of the files that `-f` selects, and the project directory. */
export function findComposeFiles(
  flags: readonly string[],
  env: Environment,
  suggestion = 'name a file with -f, or run: muster deploy NAME -- COMMAND',
) {
  const files = flags.flatMap((flag) => {
    const stats = statOf(flag);
    if (stats === undefined)
      throw new MusterError('INVALID_ARGUMENT', `the file ${flag} does not exist`);
    if (!stats.isDirectory()) return join(realpathSync(dirname(flag)), basename(flag));
    const directory = realpathSync(flag);
    const variables = new Map<string, string>();
    const text = new LocalSource(directory, env).read(join(directory, '.env')) ?? '';
    readEnvFile({ file: '.env', text }, variables, (name) => env[name], new Diagnostics());
    const listed = env['COMPOSE_FILE'] ?? variables.get('COMPOSE_FILE');
    if (listed) return listed.split(':').map((name) => resolve(directory, name));
    const found = composeFileNames
      .map((name) => join(directory, name))
      .find((path) => statOf(path)?.isFile());
    if (found === undefined) {
      throw new MusterError('INVALID_ARGUMENT', `there is no Compose file in ${directory}`, {
        details: `looked for ${composeFileNames.join(', ')}`,
        suggestion,
      });
    }
    return [found, overrideOf(found) ?? []].flat();
  });
  return { files, directory: dirname(files[0] ?? '/') };
}

/**
 * Rejects `muster deploy db web` if the Compose file of the working directory has these services. It would
 * otherwise create a service `db` that runs the program `web`.
 */
export function rejectServiceKeys(words: readonly string[], env: Environment): void {
  if (new Set(words).size < words.length || !areServiceKeys(words, env)) return;
  throw new MusterError('INVALID_ARGUMENT', 'deploying some services of a Compose file needs -f', {
    details: `the Compose file in this directory defines ${words.join(', ')}`,
    suggestion: `run muster deploy -f . ${shellWords(words)}; to run a program as a service, give its path after --`,
  });
}

/**
 * Identifies the project of the working directory. `directory` is set if the name comes from it.
 * @param isExact Sets it in any case, because every checkout of a file with a `name` has that name.
 */
export function localProject(env: Environment, isExact = false) {
  const { files, directory } = findComposeFiles(
    [projectDirectory(env) ?? '.'],
    env,
    'name the project, or go to its directory',
  );
  const { name, isNameDerived } = loadProject(new LocalSource(directory, env), {
    files,
    envFiles: envFilesOf(env),
  });
  return { id: name, ...((isNameDerived || isExact) && { directory }) };
}

function loadServices(keys: readonly string[], env: Environment) {
  const { files, directory } = findComposeFiles([projectDirectory(env) ?? '.'], env);
  return loadProject(new LocalSource(directory, env), {
    files,
    envFiles: envFilesOf(env),
    services: keys,
  });
}

/** The images that the working directory's project does not build. No keys mean all services. */
export function localImages(keys: readonly string[], env: Environment) {
  const { services, diagnostics } = loadServices(keys, env);
  if (diagnostics.problems.length > 0) throw invalidProject(diagnostics.problems);
  return [...services].flatMap(([key, at]) => {
    const image = at.get('image')?.text();
    const isLocal =
      at.get('build') || at.get('pull_policy')?.text() === 'never' || image?.startsWith('.');
    return image && !isLocal && (keys.length === 0 || keys.includes(key)) ? { key, image } : [];
  });
}

export function areServiceKeys(words: readonly string[], env: Environment): boolean {
  try {
    const { services } = loadServices(words, env);
    return words.every((word) => services.has(word));
  } catch {
    // A missing or unreadable Compose file must not prevent the deployment of a single service.
    return false;
  }
}
