/** The flags of `muster deploy` that apply to a Compose project. */

import { gatewayLimits } from '../../apps/gateway/limits.ts';
import type { IsolationLevel } from '../../domain/runtimes/isolation.ts';
import { MusterError } from '../../lib/errors.ts';
import { invalidFlagValue, type MusterCommand } from '../command.ts';
import type { GatewayFlags } from '../services/gateway-flags.ts';

export interface ComposeOptions extends GatewayFlags {
  readonly file?: readonly string[];
  readonly project?: string;
  readonly profile?: readonly string[];
  readonly envFile?: readonly string[];
  readonly dryRun?: boolean;
  readonly plan?: string;
  readonly allow?: readonly string[];
  readonly yes?: boolean;
  readonly pull?: boolean;
  readonly forceRecreate?: boolean;
  readonly scale?: readonly string[];
  readonly deps?: boolean;
  readonly copy?: boolean;
  readonly nodeDirectory?: string;
  readonly skipImport?: boolean;
  readonly skipBackup?: boolean;
  readonly node?: string;
  readonly detach?: boolean;
  readonly allowUntrusted?: boolean;
  readonly isolation?: IsolationLevel;
}

export function defineComposeFlags(command: MusterCommand): void {
  command
    .optionsGroup('Compose:')
    .repeated(
      '-f, --file <compose>',
      'a Compose file, or a directory with compose.yaml and its override file (default: .)',
    )
    .option(
      '--project <name>',
      'project name (default: the name in the file, or that of its directory)',
    )
    .repeated('--profile <name>', 'also deploy the services of this profile')
    .repeated(
      '--env-file <file>',
      'read variables for interpolation from this file instead of .env',
    )
    .repeated('--scale <service=n>', 'run n replicas of a service, until its next deployment')
    .option('--no-deps', 'do not start or update the dependencies of the named services')
    .option('--force-recreate', 'discard the files that containers wrote outside their mounts')
    .option('--node-directory <path>', 'mount relative paths from this directory of the node')
    .option('--copy', 'mount copies of relative paths, even on this machine')
    .option('--skip-backup', 'take no snapshot before an image changes')
    .option('--skip-import', 'create empty volumes instead of importing Docker’s');
}

/** Parses the values of `--scale`. */
export function parseScale(values: readonly string[]): Record<string, number> {
  const max = gatewayLimits.serviceReplicasMax;
  return Object.fromEntries(
    values.map((text) => {
      const [, key, count] = /^([^=]+)=(\d+)$/.exec(text) ?? [];
      if (key !== undefined && Number(count) <= max) return [key, Number(count)];
      throw invalidFlagValue('--scale', text, {
        suggestion: `use SERVICE=N, with N from 0 to ${max}`,
      });
    }),
  );
}

export const flagName = (option: string): string =>
  `--${option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** Throws if a deploy without a Compose file has a flag that needs one. */
export function rejectComposeFlags(options: ComposeOptions): void {
  const option =
    (
      [
        'project',
        'profile',
        'envFile',
        'forceRecreate',
        'scale',
        'copy',
        'nodeDirectory',
        'skipImport',
      ] as const
    ).find((name) => options[name] !== undefined) ??
    (options.deps === false ? 'noDeps' : undefined);
  if (option === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `${flagName(option)} needs a Compose file`, {
    suggestion:
      option === 'envFile'
        ? 'to give a service the variables of a file, use --env-from'
        : 'add -f compose.yaml',
  });
}
