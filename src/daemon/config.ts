import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { musterHome } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import { type Config, type ConfigSources, loadConfig } from '../platform/config/model/config.ts';
import { settings } from '../platform/config/model/settings.ts';
import { readConfigFile } from '../platform/store/data-directory.ts';

/** MUSTER_HOME, absolute. Throws INVALID_CONFIG. */
export function ownHome(): string {
  return resolve(musterHome(process.env, process.getuid?.()));
}

/** What a daemon was started with. */
export interface DaemonArguments {
  /** Values of the flags of `settings`, by flag. */
  readonly flags: ConfigSources['flags'];
  readonly configPath: string | null;
  /** The data folder was moved here from another machine on purpose. */
  readonly isMoved: boolean;
  /** It is to join now: then it must not be a member already. */
  readonly isJoining: boolean;
  /** Sets the old identity aside: for a node that was removed from its cluster. */
  readonly isNewIdentity: boolean;
  /** Changes that a damage of the store has made unreadable are given up. */
  readonly acceptsLoss: boolean;
}

/** Throws INVALID_ARGUMENT. */
export function readArguments(argv: readonly string[]): DaemonArguments {
  const known = settings.flatMap(({ flag }) => flag ?? []);
  const own = ['moved', 'join', 'new-identity', 'accept-loss'];
  const options: Record<string, { type: 'string' | 'boolean' }> = {};
  for (const flag of ['--config', ...known]) options[flag.slice(2)] = { type: 'string' };
  for (const name of own) options[name] = { type: 'boolean' };
  try {
    const { values } = parseArgs({ args: [...argv], options, strict: true });
    const textAt = (flag: string) => values[flag.slice(2)]?.toString();
    return {
      flags: Object.fromEntries(known.map((flag) => [flag, textAt(flag)])),
      configPath: textAt('--config') ?? null,
      isMoved: values['moved'] === true,
      isJoining: values['join'] === true,
      isNewIdentity: values['new-identity'] === true,
      acceptsLoss: values['accept-loss'] === true,
    };
  } catch (error) {
    const details = error instanceof Error ? error.message : String(error);
    throw new MusterError('INVALID_ARGUMENT', 'the flags are not right', {
      details,
      suggestion: 'see: muster up --help',
      cause: error,
    });
  }
}

/** The settings of all sources. Rejects with INVALID_CONFIG, INVALID_ARGUMENT. */
export async function readConfig(
  home: string,
  { flags = {}, configPath = null }: Partial<DaemonArguments> = {},
): Promise<Config> {
  const file = await readConfigFile(home, configPath);
  return loadConfig({ flags, env: process.env, file });
}
