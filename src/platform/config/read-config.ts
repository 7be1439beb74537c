/** Reads the daemon's arguments, configuration and data directory. */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { musterHome } from '../../lib/data-directory.ts';
import { MusterError } from '../../lib/errors.ts';
import { readConfigFile } from './config-file.ts';
import { type Config, type ConfigSources, loadConfig } from './model/config.ts';
import { settings } from './model/settings.ts';

export { useStandardUmask } from '../../lib/system/current-process.ts';
export { assertDataFormat } from '../../lib/system/data-format.ts';
export { isLentMachine, markLent } from '../../lib/system/machine-mode.ts';
export { externalAttemptsDirectory } from '../../lib/system/task-paths.ts';

/** Returns the absolute path of the data directory (MUSTER_HOME). Throws INVALID_CONFIG. */
export function ownHome(): string {
  return resolve(musterHome(process.env, process.getuid?.()));
}

/** The daemon's parsed command-line arguments. */
export interface DaemonArguments {
  /** The value of each flag that sets a configuration setting, keyed by flag, such as `--bind`. */
  readonly flags: ConfigSources['flags'];
  readonly configPath: string | null;
  /** The data directory was deliberately moved here from another machine. */
  readonly isMoved: boolean;
  /** The node must join a cluster now, and fails if it is already a member. */
  readonly isJoining: boolean;
  /** Archives the old identity, so that a node that was removed from its cluster can join again. */
  readonly isNewIdentity: boolean;
  /**
   * Allows starting from a corrupt store, at the cost of the changes that can no longer be read.
   */
  readonly acceptsLoss: boolean;
  /** A signal stops the workloads and servers too, as the user of `npm start` expects. */
  readonly isTrial: boolean;
}

/** Throws INVALID_ARGUMENT. */
export function readArguments(argv: readonly string[]): DaemonArguments {
  const known = settings.flatMap(({ flag }) => flag ?? []);
  const switches = ['moved', 'join', 'new-identity', 'accept-loss', 'trial'];
  const options: Record<string, { type: 'string' | 'boolean' }> = {};
  for (const flag of ['--config', ...known]) options[flag.slice(2)] = { type: 'string' };
  for (const name of switches) options[name] = { type: 'boolean' };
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
      isTrial: values['trial'] === true,
    };
  } catch (error) {
    const details = error instanceof Error ? error.message : String(error);
    throw new MusterError('INVALID_ARGUMENT', 'invalid daemon arguments', {
      details,
      suggestion: 'see: muster up --help',
      cause: error,
    });
  }
}

/**
 * Merges flags, environment variables and the configuration file. Rejects with INVALID_CONFIG or
 * INVALID_ARGUMENT.
 */
export async function readConfig(
  home: string,
  { flags = {}, configPath = null }: Partial<DaemonArguments> = {},
): Promise<Config> {
  const file = await readConfigFile(home, configPath);
  return loadConfig({ flags, env: process.env, file });
}
